// Scripts in buckets that merge edits.

import assert from "node:assert/strict";
import { test } from "node:test";
import { push } from "./push.mjs";

const IMPORT = 'import { record, steps, union, each, max, min, maxTime, minTime, byId, newest, same, edited, latest } from "rejoin";';
const ruled = (rule, examples, searches) =>
  push(`${IMPORT} export const merge = ${rule}; ${examples ? `export const examples = ${JSON.stringify(examples)};` : ""}`, searches);

test("the rules declare how documents are split", () => {
  const layout = (...given) => JSON.parse(ruled(...given).extras("fields"));
  assert.deepEqual(layout('record({ a: byId("id", latest), b: union, c: each(same), d: edited, e: newest("at"), f: record({}, max) })'), {
    fields: { a: { by: "id", items: "latest" }, b: "set", c: { each: "single" }, d: "auto", e: "single", f: { fields: {}, others: "single" } },
    others: "auto",
  });
  assert.equal(layout("(a, b) => each(max)(a, b)", [{ n: 1 }]), "auto");
  assert.deepEqual(layout("each((a, b) => max(a, b))", [{ n: 1 }]), { each: "single" });
});

test("a field in no conflict keeps the siblings only in other buckets", () => {
  const rule = 'record({ items: byId("id", record({ n: max })), state: steps("a"), tags: union, seen: newest("at"), own: (a, b) => max(a, b) })';
  const script = ruled(rule, [{ own: 1 }]);
  for (const odd of ['"x":0.10000000000000001', '"x":[1e999]', '"state":"z"', '"tags":7', '"seen":{"at":null}', '"own":"text"']) {
    const texts = [1, 3, 2].map((n) => `{${odd},"items":[{"id":"z"},{"id":"a","n":${n},"note":null}]}`);
    const merged = script.mergeTexts(texts, true);
    assert.deepEqual(merged.items[1], { id: "a", n: 3, note: null });
    assert.equal(merged.x, undefined);
    assert.throws(() => script.mergeTexts(texts, false));
  }
});

test("a conflict that no rule decides is named by its path", () => {
  const script = ruled("record({ n: max, e: edited, own: (a, b) => max(a, b) })", [{ own: 1 }]);
  for (const [a, b, reason] of [
    ['{"n":0.10000000000000001}', '{"n":0.1}', /\.n has the number 0\.10000000000000001, /],
    ['{"x":{"y":null}}', '{"x":{"y":1}}', /\.x\.y is null .* no rule/],
    ['{"e":1}', '{"e":2}', /\.e was changed .*`latest`/],
    ['{"own":1}', '{"own":"2"}', /\.own cannot be merged.*not a number/],
  ]) {
    assert.throws(() => script.mergeTexts([a, b], true), reason);
  }
});

test("a function meets each concurrent value once", () => {
  const script = ruled("record({ n: max, sum: (a, b) => a + b })", [{ sum: 1 }]);
  assert.deepEqual(script.mergeTexts(['{"n":1,"sum":1}', '{"n":2,"sum":4}', '{"n":3,"sum":4}'], true), { n: 3, sum: 5 });
});

test("`latest` warns where the node cannot see it", () => {
  assert.match(ruled("(a, b) => each(latest)(a, b)", [{ n: 1 }]).warnings, /`latest` keeps the siblings/);
  assert.match(ruled("record({ n: (a, b) => latest(a, b) }, latest)", [{ n: 1 }]).warnings, /`latest` keeps the siblings/);
  assert.equal(ruled("each(latest)").warnings, "");
});
