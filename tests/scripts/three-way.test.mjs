// The rules and the hook of three-way saves. The merge itself is the node's.

import assert from "node:assert/strict";
import { test } from "node:test";
import { push } from "./push.mjs";

const IMPORT = 'import { record, byId, union, max, latest, sum, text, first, movable } from "rejoin";';
const RULE = "export const merge = record({ n: sum }, latest);";
const pushed = (source) => push(`${IMPORT} ${source}`);
const layout = (source) => JSON.parse(pushed(source).extras("fields"));

test("`sum`, `text` and `first` are named in the layout", () => {
  assert.deepEqual(layout("export const merge = record({ n: sum, notes: text, owner: first }, latest);"), {
    fields: { n: "sum", notes: "text", owner: "first" },
    others: "latest",
  });
});

test("the places of one `movable` share a name, and its list is described once", () => {
  const { fields } = layout("const tags = movable(union); export const merge = record({ a: tags, b: tags, c: movable(union) });");
  assert.deepEqual(fields, { a: { movable: "list1", list: "set" }, b: { movable: "list1" }, c: { movable: "list2", list: "set" } });
});

test("a tree refers to itself by that name", () => {
  const { fields } = layout('export const merge = record({ tasks: movable((self) => byId("id", record({ steps: self }, latest))) });');
  const items = { fields: { steps: { movable: "list1" }, id: "single" }, others: "latest" };
  assert.deepEqual(fields.tasks, { movable: "list1", list: { by: "id", items } });
});

test("`movable` says what it takes", () => {
  for (const list of ["max", "movable(union)", "(self) => self", "() => {}", '"id"', ""]) {
    assert.throws(() => pushed(`export const merge = record({ a: movable(${list}) });`), /`movable` takes `union` or a `byId`/, list);
  }
  assert.throws(() => pushed("export const merge = record({ a: movable });"), /needs its arguments: movable/);
});

test("siblings are not merged by a rule that needs saves", () => {
  const script = pushed("export const merge = record({ sum, text, first });");
  for (const name of ["sum", "text", "first"]) {
    assert.throws(() => script.merge([{ [name]: 1 }, { [name]: 2 }]), new RegExp(`\`${name}\` merges only saves`));
  }
});

test("`finish` is declared, and gets the three documents of the save", () => {
  const script = pushed(`${RULE} export const finish = (doc, { stored, from, to }) => ({ ...doc, seen: [stored.n, from.n, to.n].join() });`);
  assert.deepEqual(script.extras("script-finish"), ["yes"]);
  assert.deepEqual(script.finish({ n: 6 }, { n: 4 }, { n: 1 }, { n: 3 }), { n: 6, seen: "4,1,3" });
  assert.deepEqual(pushed(RULE).extras("script-finish"), []);
});

test("`finish` refuses by throwing, and must return a document", () => {
  const script = pushed(`${RULE} export function finish(doc) { if (doc.n < 0) throw new Error("overdrawn"); return doc.n === 7 ? undefined : doc; }`);
  assert.throws(() => script.finish({ n: -1 }), /overdrawn/);
  assert.throws(() => script.finish({ n: 7 }), /`finish` in rule\.js must return the document to store/);
});

test("a push refuses a `finish` that could not work", () => {
  for (const [source, reason] of [
    [`${RULE} export const finish = async (doc) => doc;`, /`finish` must be a plain function/],
    [`${RULE}\nfunction finish(doc) { return doc; }`, /`finish` has no effect/],
    ["export function validate() {} export const finish = (doc) => doc;", /`finish` needs a rule beside it/],
    [`${RULE} export const examples = [{ n: 1 }]; export const finish = (doc) => ({ n: doc.n + 1 });`, /turns {"n":2} into {"n":3}/],
  ]) {
    assert.throws(() => pushed(source), reason);
  }
});

test("a push warns of slips that would go unnoticed", () => {
  const cards = 'movable(byId("id", latest))';
  for (const [source, warning] of [
    [`export const merge = record({ todo: ${cards}, done: ${cards} }, latest);`, /cannot move between \.todo and \.done/],
    [`${RULE} export const finish = (doc) => doc;`, /`finish` is untested/],
    [`${RULE} export const finalize = (doc) => doc;`, /nothing calls the export `finalize`/],
  ]) {
    assert.match(pushed(source).extras("warning").join(), warning);
  }
  assert.deepEqual(pushed(`const cards = ${cards}; export const merge = record({ todo: cards, done: cards }, latest);`).extras("warning"), []);
  assert.throws(() => pushed(`${RULE} export const finish = (doc, stored, from) => doc;`), /gets two arguments/);
});
