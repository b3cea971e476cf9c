// What a push makes of a script, and what the packed script then answers.

import assert from "node:assert/strict";
import { test } from "node:test";
import { push } from "./push.mjs";

const IMPORT = 'import { record, steps, union, each, max, byId, newest, same, edited } from "rejoin";\n';
const ruled = (rule, rest = "") => `${IMPORT}export const merge = ${rule};\n${rest}`;

test("rule that keeps siblings names the path and the remedy", () => {
  const { merge, warnings } = push(ruled('record({ status: steps("new", "done"), items: byId("sku", newest("at")) })'));
  assert.equal(warnings, "");
  assert.deepEqual(merge([{ status: "done", note: null }, { status: "new", note: "x" }]), { status: "done", note: "x" });
  assert.throws(() => merge([{ updatedAt: 1 }, { updatedAt: 2 }]), /\.updatedAt is 1 .* no rule; give it one in `record`, such as `max`/);
  assert.throws(() => merge([{ items: [{ sku: "a", at: "soon" }] }]), /\.items\[sku="a"\] has "soon" as "at"/);
  assert.throws(() => merge([{ status: "lost" }]), /does not fit the rules in rule.js: .status is "lost"/);
});

test("misused module is refused with the remedy", () => {
  const type = "export const operations = [1, 2]; export const apply = (state, n) => ({ best: n, by: n });";
  for (const [source, reason] of [
    [ruled("record({ a: newest })"), /needs its arguments: newest.*rule.js:2/],
    [ruled("record({ a: (a, b, was) => (a === was ? b : a) })", "export const examples = [{ a: 1 }];"), /for .a is not the ancestor itself/],
    [ruled("newest"), /needs its arguments/],
    [ruled("record({ a: union() })"), /without parentheses.*rule.js:2/],
    [ruled("record({ a: { b: max } })"), /write record/],
    [ruled("record({ a: Math.max })"), /import `max` instead/],
    [ruled('byId("id", max)'), /merges whole objects/],
    [ruled('steps("a", "a")'), /each step once/],
    [ruled("record({ a: max, b: (x, y) => x + y })", "export const examples = [{ a: 1 }];"), /function for .b is your own/],
    [ruled("record({ a: union })", "export const examples = [{ a: 1 }];"), /\.a is 1, and `union` takes an array/],
    [ruled("record({ best: max })", type), /\.by .*no rule/],
    [ruled("record({ best: max, by: max, note: edited })", type), /data type gets no ancestor/],
    [ruled("max", "export const examples = [1], cases = { siblings: [1, 2], merged: 2 };"), /must be an array of cases/],
    [ruled("max", "export const examples = [1];\nfunction upgrade(n) { return n; }"), /`upgrade` has no effect/],
    ['import { total } from "rejoin";', /has no `total`; it exports \{ byId/],
    ['import { native } from "runtime/native.js";', /only the built-in module/],
    [ruled("max", "export const cases = [{ siblings: [1, 2], result: 2 }];"), /unknown field `result`/],
    [ruled("max", "export const cases = [{ siblings: [1, 2] }];"), /needs either `merged` or `keepSiblings`/],
    [ruled("max", "export const examples = [1]; export const upgrade = (n) => n * 100;"), /turns 100 into 10000/],
  ]) {
    assert.throws(() => push(source), reason, source);
  }
});

test("search reaches a function of the user's inside a rule", () => {
  const source = (own) => ruled(`record({ id: same, all: byId("id", record({ name: ${own} })) })`, 'export const examples = [{ all: [{ id: 1, name: "Ann" }] }];');
  assert.equal(push(source("(a, b) => (a.length > b.length ? a : b)"), 100).isDone, true);
  const lawful = push(source("(a, b) => (a.length - b.length || a.localeCompare(b)) > 0 ? a : b"), 100);
  assert.equal(lawful.isDone, false);
  assert.throws(() => lawful.merge([{ all: [{ id: 1, name: 5 }] }]), /name is 5, not a string/);
});

test("script gets the ancestor however it asks, and is searched with one", () => {
  const examples = "export const examples = [1, 2, 3];";
  const pick = "const pick = (a, b, old) => (a === old ? b : b === old ? a : Math.max(a, b));";
  for (const source of [
    ruled("edited"),
    ruled("(a, b, call) => edited(a, b, call)", examples),
    `${examples} ${pick} export function merge(a, b, { ancestor = -1 }) { return pick(a, b, ancestor); }`,
    `${examples} ${pick} export const merge = (...all) => pick(all[0], all[1], all[2].ancestor);`,
  ]) {
    const { merge, extras, warnings } = push(source);
    assert.deepEqual([extras("three-way").length, merge([1, 5], 5), warnings], [1, 1, ""], source);
  }
  const summing = push(`${examples} export const merge = (a, b, { ancestor }) => (ancestor ? a + b - ancestor : Math.max(a, b));`, 50);
  assert.equal(summing.extras("script-ancestor").length, 1);
  assert.deepEqual(push(ruled("(a, b, call) => max(a, b, call)", examples)).extras("three-way"), []);
  const tooDeep = JSON.parse(`${"[".repeat(200)}${"]".repeat(200)}`);
  assert.throws(() => push(ruled("record({ n: max }, edited)")).merge([{ n: 1 }, { n: 2 }], tooDeep), /cannot read the ancestor/);
  assert.deepEqual(push(ruled("record({ ancestor: max })")).extras("three-way"), []);
  assert.throws(() => push(`${examples} ${pick} export const merge = (a, b, base) => pick(a, b, base);`), /not the ancestor itself/);
  assert.throws(() => push(ruled("(a, b) => edited(a, b)", examples)), /`edited` gets no ancestor/);
});

test("old formats pass through upgrade before merge, apply and view", () => {
  const { merge, apply, view, warnings } = push(`
    export const examples = [{ high: 3 }];
    export const operations = [1, 2];
    export const upgrade = (state) => ({ low: state.high, ...state });
    export const apply = (state, n) => ({ high: n, low: Math.min(n, state?.low ?? n) });
    export const merge = (a, b) => ({ high: Math.max(a.high, b.high), low: Math.min(a.low, b.low) });`);
  assert.equal(warnings, "");
  assert.deepEqual(merge([{ high: 1 }, { high: 5, low: 4 }]), { high: 5, low: 1 });
  assert.deepEqual(apply({ high: 1 }, 7), { high: 7, low: 1 });
  assert.deepEqual(view({ high: 1 }), { high: 1, low: 1 });
  const partial = "export const operations = [1]; export const apply = (_, n) => ({ n }); export const upgrade = (s) => (s.v ? s : { v: 2, n: s.n * 100 });";
  assert.throws(() => push(ruled("each(max)", partial)), /takes the new state \{"n":1\} for an old one/);
  const own = push("export const examples = [1]; export const upgrade = (n) => -n; export const merge = (a, b) => (upgrade(a) < upgrade(b) ? a : b);");
  assert.equal(own.merge([1, 2]), 2);
  assert.match(own.warnings, /`upgrade` is not applied/);
});

test("data type with rules refuses a state that it could not merge", () => {
  const { apply, view } = push(ruled('byId("id", record({ n: max }))', "export const operations = [[{ id: 1, n: 1 }]]; export const apply = (_, items) => items;"));
  const twice = [{ id: 1, n: 1 }, { id: 1, n: 2 }];
  assert.throws(() => apply([], twice), /two items/);
  assert.throws(() => view(twice), /two items/);
  assert.throws(() => view([{ id: 1, n: "x" }]), /not a number/);
  assert.throws(() => view([{ id: 1, note: "x" }]), /unknown field "note"/);
});

const validator = (parameters, body, rest = "") => `export function validate(${parameters}) { ${body} }\n${rest}`;
const VIEWS = 'export const validates = "views";';

test("validator's level follows what it uses, not the words in it", () => {
  for (const [level, ...parts] of [
    ["views", "next", 'if (next.kind !== "native" || next.arguments) throw "arguments";'],
    ["views", "next, { params: { most, least } }", "if (next.n > most || next.n < least) throw 1;"],
    ["views", "next, write", 'if (next.write !== write?.key) throw "write";'],
    ["views", "next, call", "check(next, call);", "function check(next, { key }) { if (next.id !== key) throw 1; }"],
    ["stored", "next, write, old = write.previous", "if (old) throw 1;"],
    ["stored", "next, write", "const { caller } = write; if (caller === '') throw 1;"],
    ["stored", "next, write", "console.log(write, JSON.stringify(write), { ...write }.caller);"],
    ["stored", "next, c", "if (c.previous?.all?.some((c) => c.locked)) throw 1;"],
    ["stored", "next", "if (arguments[1].previous) throw 1;"],
    ["stored", "next", "if (next === undefined) throw 1;", 'export const validates = "writes";'],
    ["stored", "next", "", 'export const validates = "outcomes";'],
    ["stored", "next, { now = 7, expiresAt }", "if (expiresAt < now) throw 1;"],
    ["stored", "next, write", "if (write.previous ?? write.old) throw 1;"],
    ["stored", "next", "if (next === undefined) throw 1;"],
    ["stored", "next", 'if (!next) throw Error("orders are never deleted");'],
    ["views", "next", "if (next === undefined) return; if (next.n) throw 1;"],
    ["views", "next", 'if (next === undefined || next === null) throw Error("no object");'],
    ["views", "next", 'if (!next || typeof next !== "object") throw Error("no object");'],
    ["views", "next", "if (next.deleted) throw 1;"],
    ["views", "next", "if (!next || next.deleted) throw 1;", VIEWS],
    ["views", "step", "if (step.next && !step.action) throw 1;", 'export const cases = [{ next: { next: 1, action: "go" }, ok: true }];'],
  ]) {
    const { extras, warnings } = push(validator(...parts));
    assert.deepEqual([...extras("validates"), warnings], [level, ""], parts.join(" | "));
  }
});

test("validator's slip is refused at the push", () => {
  for (const [reason, ...parts] of [
    [/has 3 parameters/, "newDoc, oldDoc, userCtx", "if (oldDoc && oldDoc.owner !== userCtx.name) throw 1;"],
    [/reads `owner`/, "newDoc, oldDoc", "if (newDoc.x && oldDoc.owner) throw 1;"],
    [/reads `prev`/, "next, { prev }", "if (prev) throw 1;"],
    [/reads `old`/, "next, { old = {} }", "if (old.locked) throw 1;"],
    [/reads `owner`/, "doc, last", 'if ("owner" in last) throw 1;'],
    [/never "DELETE"/, "next, { action }", 'if (action === "DELETE") throw 1;'],
    [/never "update"/, "next, write", 'switch (write.action) { case "update": throw 1; }'],
    [/as a number/, "next, last", "if (next < last) throw 1;"],
    [/only with `export const validates = "stored"`/, "next, { previous }", "if (previous) throw 1;", VIEWS],
    [/must be "stored" or "views"/, "next", "", 'export const validates = "write";'],
    [/reads `most`/, "next, { most = 3 }", "if (next > most) throw 1;"],
    [/is the value itself/, "write", "if (write.next.n < write.previous?.n) throw 1;"],
    [/never "create"/, "next, { action }", 'if (["put", "create"].includes(action)) throw 1;'],
    [/sees deletes only with/, "next", "if (!next || next._deleted) throw 1;"],
    [/`shape` has no effect/, "next", "", "const shape = {};"],
    [/`validates` has no effect/, "next", "", 'const validates = "writes";'],
    [/not the previous value itself/, "next, old", "if (!old && next.n) throw 1;"],
  ]) {
    assert.throws(() => push(validator(...parts)), reason, parts.join(" | "));
  }
  assert.match(push(validator("next, { previous }", "if (next.n < previous?.n) throw 1;")).warnings, /deletes will be refused/);
});

test("script whose validator would never be called is refused", () => {
  const merge = 'export { max as merge } from "rejoin";\n';
  for (const rest of ["const validate = () => {};", "export function validator() {}", 'export const validates = "stored";']) {
    assert.throws(() => push(merge + rest), /`validat\w+` has no effect/, rest);
  }
  assert.equal(push("export const validated = (n) => n, examples = [1, 2], merge = (a, b) => validated(Math.max(a, b));").warnings, "");
});

test("validator's slip that the push cannot see refuses the write, even if it is caught", () => {
  const body = "if (next?.name) try { if (write[next.name]) throw 1; } catch {}";
  const { put } = push(validator("next, write", body));
  assert.equal(put({ name: "previous" }), "");
  assert.throws(() => put({ name: "oldDoc" }), /reads `oldDoc`/);
  assert.throws(() => push(validator("next, write", body, VIEWS)).put({ name: "previous" }), /only with/);
});

const STORED = 'export const validates = "stored";';
const OUTCOME_EXTRAS = {
  action: "put",
  "now-ms": "1700000000000",
  "expires-at-ms": "1700000000001",
  "content-type": "text/new",
  metadata: '{"by":"bert"}',
  "previous-expires-at-ms": "1700000000002",
  "previous-content-type": "text/old",
  "previous-metadata": '{"by":"anna"}',
};
const OUTCOME = {
  now: 1700000000000,
  expiresAt: 1700000000001,
  contentType: "text/new",
  metadata: { by: "bert" },
  previousExpiresAt: 1700000000002,
  previousContentType: "text/old",
  previousMetadata: { by: "anna" },
};

test("validator that sees the write gets the expiry, content type and metadata", () => {
  for (const [level, extras, parts] of [
    [STORED, OUTCOME_EXTRAS, OUTCOME],
    [STORED, { action: "put", "now-ms": "5" }, { now: 5, metadata: {}, previousMetadata: {} }],
    ["", OUTCOME_EXTRAS, OUTCOME],
  ]) {
    const { judge } = push(validator("next, write", "throw JSON.stringify(write);", level));
    assert.throws(() => judge("1", extras), { message: JSON.stringify({ key: "key", params: {}, action: "put", ...parts }) });
  }
});

test("part of the write that the level hides names the level that has it", () => {
  const named = /only with `export const validates = "stored"`/;
  assert.throws(() => push(validator("next, { expiresAt }", "if (expiresAt) throw 1;", VIEWS)), named);
  const { put } = push(validator("next, write", "if (next?.name) try { write[next.name]; } catch {}", VIEWS));
  for (const name of Object.keys(OUTCOME)) assert.throws(() => put({ name }), named);
  assert.throws(() => push(validator("next, { ttl }", "if (ttl) throw 1;", STORED)), /reads `ttl`.*expiresAt/);
});

test("validator that sees the write gets documents as bytes, and no other value that is not JSON", () => {
  const write = { action: "apply", previous: "1", operation: "\u0002", document: "" };
  const body = `console.log(next, previous);
    throw [next, previous, operation].map((bytes) => bytes instanceof Uint8Array && [bytes.length, ...bytes.slice(0, 1)]).join(" ");`;
  const { judge } = push(validator("next, { previous, operation }", body, STORED));
  assert.throws(() => judge("\u0003\u0000", write), { message: "2,3 1,49 1,2" });
  assert.throws(() => judge("", { action: "delete", previous: "1", document: "" }), { message: "false 1,49 false" });
  assert.throws(() => judge("\u0003", { action: "put" }), /cannot read the value/);
  assert.throws(() => push(validator("", "", VIEWS)).judge("\u0003", write), /cannot read the value/);
  const decoding = push(validator("next", "throw new TextDecoder().decode(structuredClone(next)) + new TextDecoder().decode(next);", STORED));
  assert.throws(() => decoding.judge("a", write), { message: "aa" });
});

test("rule that was written for JSON refuses a document", () => {
  const write = { action: "put", previous: "\u0001", document: "" };
  const locking = push(validator("next, { previous }", "try { if (previous?.locked) return false; } catch {}", STORED));
  assert.throws(() => locking.judge("\u0003", write), /reads `locked` of a binary document/);
  const shaped = push(validator("", "", `${STORED} export const shape = { n: "integer" };`));
  assert.throws(() => shaped.judge("\u0003", write), /does not fit `shape`/);
});

test("case gives the parts of an outcome, and documents", () => {
  const cases = `export const cases = [{ next: new Uint8Array([255]), previous: new Uint8Array(), ...${JSON.stringify(OUTCOME)}, ok: true }];`;
  assert.deepEqual(JSON.parse(push(validator("", "", STORED + cases)).extras("fixture")[0]), {
    name: "cases[0]",
    action: "put",
    caller: "",
    incoming: { value: { base64: "/w==" }, written_at_ms: OUTCOME.now, content_type: "text/new", metadata: { by: "bert" } },
    expires_at_ms: OUTCOME.expiresAt,
    previous: { base64: "" },
    previous_expires_at_ms: OUTCOME.previousExpiresAt,
    previous_content_type: "text/old",
    previous_metadata: { by: "anna" },
    document: true,
    expect: { ok: true },
  });
  assert.throws(() => push(validator("", "", `${VIEWS} export const cases = [{ next: 1, now: 1, ok: true }];`)), /has `now`.*"stored"/);
});

test("endless loop is reported with its line, wherever in a round it is interrupted", () => {
  for (let calls = 0; calls < 4; calls++) {
    assert.throws(() => push(`${"Math.abs(1);".repeat(calls)}\nfor (let i = 0; i >= 0; ) i = Math.abs(i);`), /runs too long \(rule.js:2\)/);
  }
});
