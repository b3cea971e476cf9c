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

test("mixed times warn at the push, the put and the merge, and keep their result", () => {
  for (const times of MISORDERED) {
    const values = times.map((at) => ({ x: { at } }));
    const rule = typeof times[0] === "number" ? 'each(newest("at"))' : "each(record({ at: max }))";
    assert.match(ruled(rule, values).warnings, /^at \.\*\.at, .*(maxTime|one unit)/);
    const script = ruled(rule, [values[0]]);
    assert.equal(script.warnings, "");
    assert.equal(script.merge([values[0]]), "");
    assert.match(script.merge([values[1]]), /^warning: at \.\*\.at/);
    assert.deepEqual(script.merge(values), values[0]);
    assert.match(script.logged().join(), /maxTime|one unit/);
  }
  assert.match(ruled("(a, b) => min(a, b)", MISORDERED[0]).warnings, /minTime/);
  assert.match(ruled("max").merge([MISORDERED[0][0]]), /maxTime/);
});

test("times of one form, and other numbers, get no warning", () => {
  const values = [
    { a: "2026-01-15T10:00:00.100Z", b: 1768471200, c: 5, d: { at: MISORDERED[0][0] } },
    { a: "2026-11-15T10:00:00.150Z", b: 1768471300, c: 1768471200000, d: { at: MISORDERED[0][1] } },
  ];
  for (const examples of [values, undefined]) {
    const script = ruled('record({ a: max, b: max, c: max, d: newest("at") })', examples);
    script.merge(values);
    assert.deepEqual([script.warnings, script.merge([values[1]]), script.logged()], ["", "", []]);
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

test("a result of null gets a warning", () => {
  const warnings = (rule) => ruled(rule, [{ n: 1 }, { n: 2 }], 200).warnings;
  for (const rule of [
    "() => null",
    "(a, b) => (a?.n === b?.n ? a : null)",
    "(a, b) => (Math.max(a.n, b.n) > 500 ? null : each(max)(a, b))",
    "(a, b, { params }) => { if (params.strict) return null; return each(max)(a, b); }",
    "record({ n: (a, b) => (a === b ? a : null) })",
  ]) {
    assert.match(warnings(rule), /returns? null.*throw an error/, rule);
  }
  assert.equal(warnings("(a, b) => { const none = () => { return null; }; return { n: none() ?? max(a.n, b.n) }; }"), "");
});

test("the search finds numbers that tie", () => {
  const isCaught = (size, n) => ruled(`(a, b) => { const size = (n) => ${size}; return size(a.n) >= size(b.n) ? a : b; }`, [{ n }, { n: 80 }], 500).isDone;
  for (const size of ["Math.abs(n)", "n * n", "Math.round(n)", "Math.fround(n)", "n >>> 0"]) {
    for (const n of [37, -37]) assert.ok(isCaught(size, n), `${size} with ${n}`);
  }
  assert.ok(!isCaught("n", -37));
});
