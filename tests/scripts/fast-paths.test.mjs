// Compares the shortcuts of the engine with the code that they bypass, or with Node.

import assert from "node:assert/strict";
import { test } from "node:test";
import { Engine } from "./engine.mjs";

const DRIVER = `
import { prepare } from "./runtime/environment.js";
import { native } from "./runtime/native.js";
import { findMisfit } from "./runtime/shape.js";
import { each, max, min, same } from "./rules/rules.js";
prepare([]);
export function run(code) {
  return JSON.stringify(eval(code));
}
function attempt(work) {
  try {
    return work();
  } catch (error) {
    return error.message;
  }
}`;

function start() {
  const engine = new Engine().load("driver.js", DRIVER);
  return (code) => JSON.parse(engine.call("run", code));
}

const SCALARS = '[null, true, false, 0, -0, 1, -1, 1.5, -1.5, 2 ** 40, 2n ** 60n, -(2n ** 60n), "", "a", "2024-01-15"]';

test("quick check of a shape agrees with the full one on plain data", () => {
  const kinds = ["any", "null", "boolean", "integer", "number", "bigint", "string", "date"];
  const leaves = [{ words: ["a"] }, { number: false }, ...kinds.flatMap((kind) => [{ [kind]: true }, { [kind]: true, unsigned: true }])];
  const shapes = leaves.flatMap((leaf) => [
    leaf,
    { items: leaf },
    { fields: { a: leaf } },
    { fields: { a: { number: true } }, required: ["a"], rest: leaf },
    { fields: {}, rest: { items: leaf } },
  ]);
  const verdicts = start()(`
    const values = ${SCALARS}.flatMap((x) => [x, [x], [1, x], { a: x }, { 7: x }, { a: 1, constructor: x }, { b: [x] }]);
    ${JSON.stringify(shapes)}.flatMap((shape) => [[], {}, ...values].map((value) =>
      [native.fits(value, shape, findMisfit), !findMisfit(value, shape), native.write([value, shape])]))`);
  assert(verdicts.some(([quick]) => quick));
  for (const [quick, full, given] of verdicts) assert.equal(quick, full, given);
});

test("quick check of a shape leaves other objects to the full one, and runs none of their code", () => {
  const run = start();
  const fits = (value) => run(`native.fits(${value}, { fields: {}, rest: { number: true }, items: { number: true } }, findMisfit)`);
  assert(fits("{ a: 1 }"));
  for (const value of [
    "{ get a() { throw 1; } }",
    "Object.defineProperty([1], 0, { get() { throw 1; } })",
    "new Proxy({}, { ownKeys() { throw 1; } })",
    "new Proxy([], { get() { throw 1; } })",
    "Object.create({ a: 'inherited' })",
    "{ a: undefined }",
    "[, 1]",
    "new Date(0)",
    "(Object.prototype.b = 'inherited', { a: 1 })",
  ]) {
    assert(!fits(value), value);
  }
});

test("JSON is read and written alike wherever a special byte lies in a word", () => {
  const run = start();
  const rewritten = (bytes) => run(`attempt(() => native.write(native.parse(new Uint8Array([${[...Buffer.from(bytes)]}]).buffer, Number)))`);
  for (const length of [...Array(18).keys(), 39, 40, 63, 64]) {
    const before = "x".repeat(length);
    // In the order of their bytes. Latin-1 has for "Ã©" the bytes that UTF-8 has for "é".
    const names = [..."\0\n\x1f !\"#[\\]\x7f", "Ã©", "é", "\ud800", "😀"].flatMap((mark) => [before + mark, `${before}${mark}12345678`]);
    const json = (order) => JSON.stringify(Object.fromEntries(order.map((name) => [name, [name, -(2 ** 31), length]])));
    assert.equal(rewritten(json(names.toReversed())), json(names));
    assert.equal(rewritten(`{"${before}a":1,"${before}\\u0061":2}`), `it has the field "${`${before}a`.slice(0, 40)}" twice`);
    assert.equal(rewritten(`{"${before}":1, "${before}" :2}`), `it has the field "${before.slice(0, 40)}" twice`);
    assert.equal(rewritten(`{"${before}\x1f12345678":1}`), `it is not JSON: see byte ${length + 3}`);
    assert.equal(rewritten(`{"${before}`), "it is not JSON: it ends early");
    assert.equal(rewritten(Buffer.from(`"${before}\xff12345678"`, "latin1")), "it is not UTF-8");
  }
});

test("record gives a field what its rule would, also where it skips the rule", () => {
  const results = start()(`
    const values = [{}, ...[...${SCALARS}, undefined, [], {}].map((x) => ({ x }))];
    const shown = ({ x }) => Object.is(x, -0) ? "-0" : native.write({ x });
    [max, min, same].flatMap((rule) => values.flatMap((a) => values.map((b) =>
      [rule, (x, y) => rule(x, y)].map((inner) => attempt(() => shown(each(inner)(a, b)))))))`);
  for (const [quick, full] of results) assert.equal(quick, full);
});
