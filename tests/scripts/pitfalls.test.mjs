// Merges that look right, and give a result that their author did not mean.

import assert from "node:assert/strict";
import { test } from "node:test";
import { push } from "./push.mjs";

const IMPORT = 'import { record, steps, union, each, max, min, maxTime, minTime, byId, newest, same, edited, latest } from "rejoin";';
const ruled = (rule, examples, searches) =>
  push(`${IMPORT} export const merge = ${rule}; ${examples ? `export const examples = ${JSON.stringify(examples)};` : ""}`, searches);

/** The earlier time comes first. */
const MISORDERED = [
  ["2026-01-15T10:00:00.1Z", "2026-01-15T10:00:00.15Z"],
  ["2026-01-15T10:00:00Z", "2026-01-15T10:00:00.001Z"],
  ["2026-01-15T12:00:00+02:00", "2026-01-15T11:00:00+00:00"],
  ["2026-01-15T10:00:00Z", "2026-01-15 11:00:00Z"],
  ["Thu, 15 Jan 2026 10:00:00 GMT", "Fri, 16 Jan 2026 10:00:00 GMT"],
  [1768471200000, 1768471200.5],
  [1768471200000000, 1768471200001],
];

test("`newest` takes the later time in any form or unit, and `max` and `min` order timestamps by time", () => {
  const script = ruled('record({ last: max, first: min, edit: newest("at") })');
  for (const [first, last] of MISORDERED) {
    const value = (at) => ({ edit: { at }, ...(typeof at === "string" && { first: at, last: at }) });
    const merged = { ...value(last), ...(typeof first === "string" && { first }) };
    assert.deepEqual([script.merge([value(first), value(last)]), script.merge([value(last), value(first)])], [merged, merged]);
  }
});

test("numbers that may or may not be times keep the siblings, and the others compare by size", () => {
  const script = ruled('record({ n: max, edit: newest("at") })');
  assert.throws(() => script.merge([{ n: 1768471200000 }, { n: 1768471300 }]), /use `maxTime`/);
  assert.throws(() => script.merge([{ edit: { at: 9e10 } }, { edit: { at: 11e10 } }]), /different units/);
  for (const [less, more] of [[0, 1768471200000], [946684800000, 1768471200000], [39e8, 41e8], [1768471200, 1768471300000], [1768471200000, 253402300799000]]) {
    const [a, b] = [less, more].map((n) => ({ n, edit: { at: n } }));
    assert.deepEqual([script.merge([a, b]), script.merge([b, a])], [b, b]);
  }
});

test("times and other values that merge have one result in every order", () => {
  const numbers = [0, 5e8, 1.7e9, 1.8e9, 5e10, 2e11, 1.6e12, 1.75e12, 5e13, 1.72e15, 9e15];
  const texts = ["", "1.9", "2026-01-15T11", "2026-13-45T10:00:00Z", "z", ...MISORDERED.slice(0, 5).flat()];
  for (const [rule, values] of [['newest("at")', numbers.map((at) => ({ at }))], ["max", numbers], ["max", texts]]) {
    const script = ruled(`record({ x: ${rule} })`);
    const merged = (...siblings) => {
      try {
        return [JSON.stringify(script.merge(siblings.map((x) => ({ x }))))];
      } catch {
        return [];
      }
    };
    for (const [a, b, c] of values.flatMap((x, i) => values.slice(0, i).flatMap((y, j) => values.slice(0, j).map((z) => [x, y, z])))) {
      assert.ok(new Set([...merged(a, b, c), ...merged(b, c, a), ...merged(c, a, b)]).size <= 1, JSON.stringify([a, b, c]));
    }
  }
});

test("`maxTime` and `minTime` order all forms of a time", () => {
  const script = ruled("record({ last: maxTime, first: minTime })");
  const merge = (...times) => script.merge(times.map((time) => ({ first: time, last: time })));
  for (const [first, last] of [...MISORDERED, ["1768471200000000001", "2026-01-15T10:00:00.000000002Z"]]) {
    assert.deepEqual(merge(last, first), { first, last });
  }
  const all = MISORDERED.flat();
  const sorted = all.toSorted((a, b) => (merge(a, b).first === a ? -1 : 1));
  for (const [index, last] of sorted.entries()) {
    for (const first of sorted.slice(0, index)) assert.deepEqual([merge(first, last), merge(last, first)], Array(2).fill({ first, last }));
  }
  for (const odd of ["soon", "", true, -1, 1e30, {}]) assert.throws(() => merge(odd, 1), /takes a Unix time/);
});

test("a function that cannot see a removal gets a warning", () => {
  const own = "(a, b) => max(a, b)";
  const threeWay = "(a, b, { ancestor }) => (a === ancestor ? b : b === ancestor ? a : max(a, b))";
  const warning = /^without `--edits`, the function for .* the removal is undone/;
  for (const rule of [`each(${own})`, `record({}, ${threeWay})`, `record({ n: ${threeWay} })`]) assert.match(ruled(rule, [{ n: 1 }]).warnings, warning);
  assert.match(ruled('byId("id", (a, b) => same(a, b))', [[{ id: 1 }]]).warnings, warning);
  for (const rule of [`record({ n: ${own} })`, `record({ title: latest }, ${own})`]) assert.equal(ruled(rule, [{ n: 1 }]).warnings, "");
});

test("a result of null keeps the siblings", () => {
  for (const rule of ["(a, b) => (a.n === b.n ? a : null)", "record({ n: (a, b) => (a === b ? a : null) })"]) {
    const script = ruled(rule, [{ n: 1 }, { n: 2 }]);
    assert.throws(() => script.merge([{ n: 1 }, { n: 2 }]), /null.*would discard both/, rule);
    assert.deepEqual(script.merge([{ n: 1 }, { n: 1 }]), { n: 1 });
  }
});

test("the search finds numbers that tie", () => {
  const isCaught = (size, n) => ruled(`(a, b) => { const size = (n) => ${size}; return size(a.n) >= size(b.n) ? a : b; }`, [{ n }, { n: 80 }], 500).isDone;
  for (const size of ["Math.abs(n)", "n * n", "Math.round(n)", "Math.fround(n)", "n >>> 0"]) {
    for (const n of [37, -37]) assert.ok(isCaught(size, n), `${size} with ${n}`);
  }
  assert.ok(!isCaught("n", -37));
});
