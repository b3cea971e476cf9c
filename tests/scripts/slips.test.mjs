// The level "stored", and the mistakes by which a script would accept everything.

import assert from "node:assert/strict";
import { test } from "node:test";
import { push } from "./push.mjs";

const RULES = 'import { record, union, each, max, byId, newest } from "rejoin";';
const UPGRADE = `export const examples = [{ role: "member" }];
  export const upgrade = ({ role, ...rest }) => (role ? { ...rest, roles: [role.trim()] } : rest);`;
const PUT = { action: "put" };
const script = (body, rest = "", level = "stored") =>
  push(`${RULES} export const validates = "${level}"; ${rest}
  export function validate(next, { previous, action, caller, params, metadata, now }) { if (action === "delete") return; ${body} }`);
const ofValues = (body) => push(`export function validate(next, { params }) { ${body} }`);
/** No generated write has such a field, so the push does not reach what follows. */
const HIDDEN = "if (!/^z{3}$/.test(next.id)) return;";
const names = (warnings) => warnings.map((line) => /`params\.(.*?)`/.exec(line)[1]).sort();

test("stored judges both values in the current format, and shows an unusable previous one as it is", () => {
  const body = "throw JSON.stringify([next, previous]);";
  const { put, judge, upgrade, extras } = script(body, UPGRADE);
  assert.throws(() => put({ role: "a" }, { role: "b" }), { message: '[{"roles":["a"]},{"roles":["b"]}]' });
  assert.throws(() => put({}, { role: 1 }), { message: '[{},{"role":1}]' });
  assert.throws(() => judge("{}", { ...PUT, previous: "text" }), { message: '[{},"text"]' });
  assert.throws(() => put({ role: 1 }), /TypeError/);
  assert.deepEqual([extras("script-upgrade"), upgrade('{"role":"a","b":[2,1]}')], [["yes"], { roles: ["a"], b: [2, 1] }]);
  assert.throws(() => upgrade("{"), /not JSON/);
  assert.throws(() => script(body, UPGRADE, "outcomes"), /`upgrade` is not applied/);
  assert.throws(() => script("", "export const upgrade = (v) => v.old ?? v;").put({ old: { old: { owner: 1 } } }), /changes this value again/);
});

test("calling upgrade for validate leaves it on for merges", () => {
  for (const [body, helper] of [["if (upgrade(next).x) throw 1;", ""], ["if (roles(next)?.[2]) throw 1;", "const roles = (v) => upgrade(v).roles;"]]) {
    const { merge } = script(body, `${UPGRADE} ${helper} export const merge = record({ roles: union });`, "writes");
    assert.deepEqual(merge([{ role: "a" }, { role: "b" }]), { roles: ["a", "b"] });
  }
});

test("stored reads a write exactly or refuses it", () => {
  const { judge } = script("throw JSON.stringify(next);");
  for (const hex of ["22ff22", "22c0af22", "22eda0bdedb88022"]) assert.throws(() => judge(Buffer.from(hex, "hex"), PUT), /not UTF-8/);
  assert.throws(() => judge("1", PUT, {}, Buffer.from([255])), /the key/);
  assert.throws(() => judge("\ufeff1", PUT), { message: "1" });
  for (const text of ["1000.00000000000005", "1e999", "9".repeat(500)]) assert.throws(() => judge(text, PUT), /would round/);
  for (const text of ['{"__proto__":{"a":1}}', '"\\ud800"', '"한😀\\u0000"']) assert.throws(() => judge(text, PUT), { message: text });
  assert.equal(judge("", { action: "delete" }), "");
});

test("stored refuses a value that merges only with its own kind", () => {
  const rule = 'export const merge = record({ n: max, seen: each(max), all: byId("id", newest("at")) });';
  const usual = { n: 1, seen: { a: 1 }, all: [{ id: 1, at: 1 }] };
  const bare = script("", rule);
  const shown = script("", `${rule} export const examples = [${JSON.stringify(usual)}];`);
  assert.match(bare.warnings, /chooses the kind of .n/);
  assert.equal(shown.warnings, "");
  for (const odd of [{ n: "1" }, { seen: { a: true } }, { all: [{ id: 1, at: "2026-01-01" }] }]) {
    assert.throws(() => bare.put(odd, usual), /could not merge/);
    assert.throws(() => shown.put(odd), /could not merge/);
    assert.equal(shown.put(usual, odd), "");
  }
  for (const odd of [{ n: [] }, { seen: 1 }, { all: [{ at: 1 }] }, { all: [{ id: 1 }] }, 5]) assert.throws(() => bare.merge([odd, odd]), /takes|without|lacks/);
});

test("binding names each param that is read but absent", () => {
  for (const [body, params, absent, rest] of [
    ["console.warn(1); if (next.total > params.limit) throw 1;", { limt: 1 }, ["limit"]],
    ["if (next.total > params.limit) throw 1;", { limit: 0 }, []],
    ["const { low, range: { high } } = params; if (next.n < low || next.n > high) throw 1;", { range: {} }, ["low", "range.high"]],
    [`if (typeof next.id !== "string") throw Error("id"); if (next.kind !== "order") return; if (!Array.isArray(next.items)) throw Error("items");
      for (const item of next.items) if (item.gift && item.count > params.most) throw 1;`, {}, ["most"]],
    ["if (previous && next.version === previous.version + 1 && next.n > params.step) throw 1;", {}, ["step"]],
    ['if (!params.kinds.includes(next.kind)) throw Error("kind"); if (next.n > params.most) throw 1;', { kinds: ["x"] }, ["most"]],
    ['if (next.unit === "kg" && next.n > params.most[next.unit]) throw 1;', { most: {} }, []],
    ["if (next.n > params[next.unit]) throw 1;", {}, ["kg"], 'export const cases = [{ next: { unit: "kg" }, params: { kg: 1 }, ok: true }];'],
    ["", {}, ["keep"], "export const examples = [[1], [2]]; export const merge = (a, b, call) => union(a, b).slice(0, call.params.keep);"],
    ["", {}, ["cap"], "export const merge = max, operations = [1], apply = (_, n, { params }) => (n > params.cap ? 0 : n);"],
  ]) {
    assert.deepEqual(names(script(body, rest).bind(params)), absent, body || rest);
  }
});

test("validator that remembers earlier writes is refused, and one with a cache is not", () => {
  const memory = "const seen = new Set();";
  assert.throws(() => script('if (seen.has(next.email)) throw Error("taken"); seen.add(next.email);', memory), /refuses the same one.*taken/);
  assert.throws(() => push(`${memory} export function validate(next) { if (seen.has(next.email)) throw 1; seen.add(next.email); }`), /refuses the same one/);
  assert.equal(script('if (!seen.has(next.id) && next.id === "root") throw 1; seen.add("checked");', memory).put({ id: "a" }), "");
});

test("merge, apply and view fail if they compare with an absent param", () => {
  const capped = "(n, { params }) => (n > params.cap ? 0 : n)";
  const type = push(`const capped = ${capped}; export const operations = [1, 2];
    export const merge = (a, b, call) => capped(Math.max(a, b), call), apply = (_, n, call) => capped(n, call), view = capped;`);
  for (const call of [() => type.merge([1, 2]), () => type.apply(1, 2), () => type.view(1)]) assert.throws(call, /`params.cap`/);
  assert.equal(push("export const examples = [1], merge = (a, b, { params }) => Math.min(Math.max(a, b), params.cap ?? 9);").merge([1, 20]), 9);
});

test("validator refuses a write that was compared with an absent param, and defaults work", () => {
  for (const limit of ["params.limit", "params.limit * 100", "params.limit + 1", "params.limit?.high"]) {
    assert.throws(() => script(`if (next.n > (params.other ?? 9) || next.n > ${limit}) throw 1;`).put({ n: 5 }), /`params.limit`/);
  }
  for (const check of [
    "if (next.n > (params.limit ?? 10)) throw 1;",
    "if (next.n > (Number(params.limit) || 10)) throw 1;",
    "const { limit = 10 } = params; if (next.n > limit) throw 1;",
    "const most = params.limit; if (most !== undefined && next.n > most) throw 1;",
    "if (params.lenient) return;",
  ]) {
    assert.equal(script(`${check} if (next.optional > 3) throw 1;`).put({ n: 5 }), "", check);
  }
  assert.throws(() => ofValues("if (next.n > params.limit) throw 1;").put({ n: 5 }), /`params.limit`/);
});

test("unhandled rejection or pending job fails the call of every export", () => {
  const helper = 'async function check(n) { if (n === 7) throw Error("seven"); if (n === 8) await n; }';
  assert.throws(() => script("if (!check(next)) throw 1;", helper), /cannot wait for an `async` helper/);
  assert.throws(() => script(`${HIDDEN} if (!check(1)) throw 1;`, helper).put({ id: "zzz" }), /cannot wait for an `async` helper/);
  assert.throws(() => push(`${helper} export const examples = [1], merge = (a, b) => (check(a) ? a : b);`), /`merge` cannot wait/);
  const rarely = `${helper} const rarely = (n) => /^7\\.2\\d$/.test(n) && check(Math.round(n * 100) % 10);`;
  const type = push(`${rarely} export const operations = [1, 2], apply = (_, n) => (rarely(n), n), view = (n) => (rarely(n), n);
    export const merge = (a, b) => (rarely(a), Math.max(a, b));`);
  const { upgrade } = script("", `${rarely} export const upgrade = (n) => (rarely(n), n);`);
  for (const call of [type.view, (n) => type.apply(1, n), (n) => type.merge([n, 1]), (n) => upgrade(String(n))]) {
    assert.throws(() => call(7.27), /seven \(rule.js:1\)/);
    assert.throws(() => call(7.28), /before its asynchronous work/);
    assert.throws(() => call(7.21), /cannot wait for an `async` helper/);
    call(1);
  }
  assert.throws(() => script("", `${helper} check(7);`), /seven/);
});

test("change of an argument is refused at the push, or else fails the call", () => {
  const value = { id: "zzz", role: "admin", tags: [], text: "x".repeat(5_000) };
  for (const body of ['next.role = "member";', 'if (next.role === "admin") delete next.role;', 'next.tags?.push("x");']) {
    for (const packed of [script, ofValues]) {
      assert.throws(() => packed(body), /changes `next`/, body);
      assert.throws(() => packed(HIDDEN + body).put(value), /changes `next`/, body);
    }
  }
  for (const [body, problem] of [["if (previous) previous.n = 1;", /changes `previous`/], ['metadata.by = "ann";', /changes `metadata`/]]) {
    assert.throws(() => script(body), problem);
    assert.throws(() => script(HIDDEN + body).put(value), problem);
  }
  assert.throws(() => push("export function validate(next, write) { write.expiresAt = 0; }"), /changes `expiresAt`/);
  assert.equal(script("structuredClone(next).n = 1;").put(value), "");
});

test("push warns if valid data would fail a merge or a check", () => {
  for (const body of [
    'if (!previous && next.status !== "placed") throw 1;',
    'if (!["placed", "paid"].includes(next.status)) throw Error("status"); if (!previous && next.status !== "placed") throw Error("new");',
    'if (typeof next.n !== "number") throw Error("n"); if (next.n > 9) throw Error("large"); if (!previous && next.is === "paid") throw Error("new");',
    "if (!previous && next.balance > 0) throw 1;",
    "if (next.version !== (previous?.version ?? 0) + 1) throw 1;",
    "if (next.owner !== caller) throw 1;",
    'if (caller !== "billing") throw 1;',
  ]) {
    assert.match(script(body).warnings, /valid data will block merges.*bucket validate/, body);
    assert.equal(script(`if (action === "merge" || action === "check") return; ${body}`).warnings, "", body);
  }
  assert.match(script("if (next.n < previous.n) throw 1;").warnings, /new keys will be refused/);
  assert.equal(script('if (caller === "admin") return; if (typeof next.n !== "number") throw 1;').warnings, "");
});

test("absent param is found through a copy of the params, unless the copy has a default", () => {
  const check = "if (p.lenient) return; if (next.optional > 3 || next.n > p.limit) throw 1;";
  for (const [copy, name] of [
    ["const p = { ...params };", "limit"],
    ["const p = Object.assign({ low: 1 }, params);", "limit"],
    ["const { range, ...p } = params;", "limit"],
    ["const p = { ...params.range };", "range.limit"],
  ]) {
    const { bind, judge } = script(copy + check);
    assert.deepEqual(names(bind({ range: {} })), [name], copy);
    assert.throws(() => judge('{"n":5}', PUT, { range: {} }), new RegExp(`params.${name}`));
    assert.equal(judge('{"n":5}', PUT, { limit: 9, range: { limit: 9 } }), "");
    assert.equal(judge('{"n":5}', PUT, { lenient: true, range: { lenient: true } }), "");
  }
  for (const copy of ["const p = { limit: 9, ...params };", "const p = { ...params }; p.limit ??= 9;"]) {
    const { bind, put } = script(copy + check);
    assert.deepEqual([bind({}), put({ n: 5 })], [[], ""], copy);
  }
});

test("binding is refused for a param that compares as NaN", () => {
  for (const [condition, wrong, right] of [
    ["next.n > params.limit", ["1,000", "10k", { most: 1 }], [1000, "1000", "2026-01-15", "09:00"]],
    ["next.n > { ...params }.limit * 100", ["1,000"], [1]],
    ["now > params.limit", ["2026-01-15"], [1]],
    ['params.limit !== "none" && next.n > params.limit', ["1,000"], ["none"]],
    ["next.n > parseInt(params.limit) || next.unit === params.limit", [], ["10k"]],
    ["now > new Date(params.limit)", [], ["2026-01-15"]],
  ]) {
    const { bind } = script(`if (${condition}) throw 1;`);
    for (const limit of wrong) assert.throws(() => bind({ limit }), /`validate` reads `params.limit`.*no number/, condition);
    for (const limit of right) assert.deepEqual(bind({ limit }), [], condition);
  }
});

test("push refuses code that has no effect, and not its correct relatives", () => {
  const warnings = (body) => script(`if (action !== "put") return; ${body}`).warnings;
  const generator = "function* check(value) { if (value.n > 5) throw 1; yield 1; }";
  for (const [body, problem] of [
    ['if (previous === null && next.status !== "placed") throw Error("new");', /not null.*new \(rule.js:2\)/],
    ['if (previous !== null) return; if (next.status === "paid") throw 1;', /not null/],
    ["metadata.by = caller;", /changes `metadata`/],
    ['if (action === "update" && previous.action !== next.action) throw 1;', /`action` is never "update"/],
    ['const copy = { ...next, role: "member" };', /copy is never stored/],
    ['if (!next.name) throw 1; next = { ...next, role: "member" };', /gives `next` a new value/],
    [`${generator} check(next);`, /generator `check`/],
    ["return { ...next };", /returned an object/],
  ]) {
    assert.throws(() => warnings(body), problem, body);
  }
  for (const body of [
    'if (previous == null && next.status !== "placed") throw 1;',
    'if (next === null || previous !== undefined) throw Error("immutable");',
    "if (next === null || (previous !== undefined && previous.owner !== caller)) throw 1;",
    'if (previous !== undefined && (previous === null || typeof previous !== "object")) throw Error("odd");',
    "if (metadata.by !== caller) throw 1;",
    "next = { n: 0, ...next }; if (next.n > 5) throw 1;",
    `${generator} for (const _ of check(next));`,
    `${generator} [...check(next)];`,
    "return { ...next }.n < 5;",
  ]) {
    assert.equal(warnings(body), "", body);
  }
  assert.throws(() => script(`${HIDDEN} return { ...next };`).put({ id: "zzz" }), /returned an object, which is never stored/);
});
