// Open documents against a bucket whose answers are scripted. Needs no cluster.

import assert from "node:assert/strict";
import { test } from "node:test";
import type { ApplyOptions, Bucket } from "../src/bucket.ts";
import { type Codec, json, text } from "../src/codec.ts";
import { OpenDocument } from "../src/document.ts";
import { decodeDump } from "../src/dump.ts";
import { RefusedError, UnknownOutcomeError } from "../src/errors.ts";
import type { Layout } from "../src/layout.ts";
import type { Read } from "../src/values.ts";

// biome-ignore lint/suspicious/noExplicitAny: the documents have any shape
type Any = any;

/** Each save meets the next of `answers`: an error, or the merged document. */
function open(stored: string | undefined, codec: Codec<Any> = json(), layout: Layout = "auto") {
  const answers: (Error | string)[] = [];
  const sent: ({ operation: string } & ApplyOptions)[] = [];
  async function apply(_: unknown, operation: string, options: ApplyOptions) {
    sent.push({ operation, ...options });
    const answer = answers.shift();
    if (answer instanceof Error) throw answer;
    return { context: `after${sent.length}`, view: answer };
  }
  const home = { bucket: { name: "b", apply } as unknown as Bucket<string>, codec, layout: async () => layout };
  const read = { kind: stored ? "value" : "absent", value: stored, context: "read" } as Read<string>;
  const restore = (dump: string, type = codec) => OpenDocument.restore({ ...home, codec: type }, decodeDump("b", dump));
  const document = OpenDocument.open(home, text.encode("k"), read);
  async function merge(merged: string) {
    answers.push(merged);
    await document.save();
    assert.deepEqual(document.warnings, []);
  }
  return { document, answers, sent, restore, merge };
}

test("references at every depth stay current", async () => {
  const { document, merge } = open(
    '{"l":[{"id":1},{"id":2,"n":"a"}],"m":[{"a":true,"n":"a"},{"b":1},{"c":1}],"gone":1}',
  );
  const kept = document.value;
  const [list, [first, second], [a, b]] = [kept.l, kept.l, kept.m];
  const merged =
    '{"l":[{"id":3},{"id":4},{"id":2,"n":"b"}],"m":[{"a":false,"n":"a"},{"c":1},{"b":1}],"__proto__":{"x":1}}';
  await merge(merged);
  assert.equal(JSON.stringify(kept), merged);
  assert(document.value === kept && kept.l === list && list[2] === second && kept.m[0] === a && kept.m[2] === b);
  assert.deepEqual(first, { id: 1 });
});

test("a kept item never becomes another item", async () => {
  const { document, merge } = open('{"l":[{"n":"a","done":true},{"n":"b","done":false}]}');
  const { l } = document.value;
  const b = l[1];
  await merge('{"l":[{"n":"a","done":true},{"n":"new","done":false},{"n":"b","done":true}]}');
  assert.equal(l[2], b);
  await merge('{"l":[{"n":"a","done":true},{"n":"new","done":false},{"n":"jam","done":true}]}');
  assert.deepEqual([b.n, l[2].n], ["b", "jam"]);
});

test("a new or moved item takes nothing from the item that was in its place", async () => {
  const rows = json((value: Any) => ({ l: value.l.map(({ n, done = false }: Any) => ({ n, done })) }));
  async function saved(edit: (list: Any[]) => unknown, stored = '{"l":[{"n":"a","x":1},{"n":"b","x":2}]}') {
    const { document, sent, merge } = open(stored, rows);
    await merge(stored);
    edit(document.value.l);
    await document.save();
    return JSON.stringify(JSON.parse(sent[1]?.operation ?? "").to.l);
  }
  const replace = (list: Any[]) => list.splice(1, 1, { n: "new", done: false });
  await assert.rejects(saved(replace), { reason: "UNCLEAR_EDIT" });
  assert.equal(await saved(replace, '{"l":[{"n":"a"},{"n":"b"}]}'), '[{"n":"a"},{"n":"new","done":false}]');
  const rename = (list: Any[]) => list.reverse().map((row) => Object.assign(row, { n: `${row.n}!` }));
  assert.equal(await saved(rename), '[{"n":"b!","x":2},{"n":"a!","x":1}]');
  const copy = (list: Any[]) => list.splice(1, 1, { ...list[1], done: true });
  assert.equal(await saved(copy), '[{"n":"a","x":1},{"n":"b","x":2,"done":true}]');
});

const team = json((value: Any) => ({ l: value.l.map(({ name, role }: Any) => ({ name: name.trim(), role })) }));
const [anna, ben] = ['"name":"anna","role":"admin","token":"annas"', '"name":"ben","role":"user","token":"bens"'];

test("a new item inherits nothing from one that shares a value", async () => {
  for (const isCopy of [false, true]) {
    for (const bensRole of ["user", "guest"]) {
      const { document, sent } = open(`{"l":[{${anna}},{${ben}}]}`, team);
      const value = isCopy ? structuredClone(document.value) : document.value;
      value.l.shift();
      value.l[0].role = bensRole;
      value.l.push({ name: "carl", role: "admin" });
      await assert.rejects(isCopy ? document.saveCopy(value) : document.save(), { reason: "UNCLEAR_EDIT" });
      assert.equal(sent.length, 0);
    }
  }
});

test("an object keeps its own hidden fields beside a removal, even if it equals the removed one", async () => {
  const twin = anna.replace("annas", "other");
  const cases: [string, (list: Any[]) => unknown, string][] = [
    [ben, (list) => [list.shift(), Object.assign(list[0], { role: "guest" })], ben.replace("user", "guest")],
    [ben, (list) => Object.assign(list[0], list.pop()), ben.replace("bens", "annas")],
    [twin, (list) => list.shift(), twin],
    [twin, (list) => list.pop(), anna],
  ];
  for (const [second, edit, wanted] of cases) {
    const { document, sent } = open(`{"l":[{${anna}},{${second}}]}`, team);
    edit(document.value.l);
    await document.save();
    assert.equal(JSON.stringify(JSON.parse(sent[0]?.operation ?? "").to), `{"l":[{${wanted}}]}`);
  }
});

test("a change to a kept item that may have been replaced is refused", async () => {
  const { document, sent, merge } = open('{"l":[{"name":"milk","qty":1}]}');
  const [milk] = document.value.l;
  const jam = { name: "jam", qty: 1 };
  await merge(JSON.stringify({ l: [jam] }));
  milk.qty = 5;
  await assert.rejects(document.save(), { reason: "STALE_VALUE" });
  await document.save();
  milk.qty = 6;
  document.value.l.push(milk);
  await document.save();
  const lists = sent.slice(1).map(({ operation }) => JSON.parse(operation).to.l);
  assert.deepEqual(lists, [[jam], [jam, { name: "milk", qty: 6 }]]);
});

test("a kept item stays in the document if only the codec has tidied it", async () => {
  const { document, merge } = open('{"l":[{"name":"anna","role":"admin"}]}', team);
  const [kept] = document.value.l;
  kept.name = "ann ";
  await merge('{"l":[{"name":"ann ","role":"admin"}]}');
  assert(document.value.l[0] === kept && kept.name === "ann");
});

test("frozen and shared objects are replaced, and not changed", async () => {
  const defaults = { look: { size: 1 } };
  const { document, merge } = open(
    '{"ice":{"n":1}}',
    json((value) => ({ ...defaults, ...(value as object) })),
  );
  const kept = document.value;
  Object.freeze(kept.ice);
  kept.home = { city: "Oslo" };
  kept.work = kept.home;
  const merged = { look: { size: 2 }, ice: { n: 2 }, home: { city: "Oslo" }, work: { city: "Turku" } };
  await merge(JSON.stringify(merged));
  assert.deepEqual([kept, defaults], [merged, { look: { size: 1 } }]);
});

test("a shared default in a long list or map is replaced, and the untouched members are decoded only once", async () => {
  for (const isMap of [false, true]) {
    for (const minimum of [0, 1000]) {
      const shared = { size: 1 };
      let decoded = 0;
      const codec = json(({ l }: Any) => {
        const rows: Any[] = Object.values(l);
        assert(rows.length >= minimum);
        decoded += rows.length;
        for (const row of rows) row.look ??= shared;
        return { l };
      });
      const documentWith = (look?: object) => {
        const rows = Array.from({ length: 1000 }, (_, id) => ({ id, look: id === 700 ? look : { size: 0 } }));
        return JSON.stringify({ l: isMap ? { ...rows } : rows });
      };
      const { document, merge } = open(documentWith(), codec);
      const row = document.value.l[700];
      decoded = 0;
      await merge(documentWith({ size: 2 }));
      assert.deepEqual([row.look, shared], [{ size: 2 }, { size: 1 }]);
      assert.equal(decoded, minimum === 0 ? 1001 : 2000);
    }
  }
});

test("what a merge has changed, added or removed is no edit of the next save", async () => {
  const { document, sent, merge } = open('{"same":[1],"changed":{"n":1},"gone":1,"own":1}');
  document.value.own = 2;
  const merged = '{"same":[1],"changed":{"n":2},"own":2,"new":1}';
  await merge(merged);
  assert.equal(decodeDump("b", document.dump()).seen, merged);
  document.value.changed.n = 1;
  await document.save();
  assert.equal(sent[1]?.operation, `{"from":${merged},"to":${merged.replace('"n":2', '"n":1')}}`);
});

test("a changed collection is named with its default, without the members that the codec fills in anyway", async () => {
  const long = "9007199254740993";
  const codec = json((value: Any) => ({
    ids: value.ids ?? [1, (JSON as Any).rawJSON(long)],
    limits: { a: 1, b: 2, ...value.limits },
  }));
  const { document, sent } = open("{}", codec, { fields: { ids: "set", limits: { each: "auto" } } });
  document.value.ids.pop();
  document.value.limits.b = 3;
  await document.save();
  const defaults = `[{"path":["ids"],"default":[1,${long}]},{"path":["limits"],"default":{"b":2}}]`;
  assert.equal(sent[0]?.operation, `{"from":{},"to":{"ids":[1],"limits":{"b":3}},"defaults":${defaults}}`);
});

test("a copy from before a merge is refused, but a copy of the merged object is not", async () => {
  const theirs = '{"title":"one","items":["jam"]}';
  const { document, sent, merge } = open('{"title":"","items":["milk"]}');
  const state = Object.freeze({ title: "one", items: Object.freeze(["milk"]) });
  document.value = state;
  await merge(theirs);
  document.value = { ...state, title: "two" };
  await assert.rejects(document.save(), { reason: "STALE_VALUE" });
  assert.throws(() => document.dump(), { reason: "STALE_VALUE" });
  assert.equal(sent.length, 1);

  const form = open('{"title":"one","items":["milk"]}');
  const kept = form.document.value;
  await form.merge(theirs);
  form.document.value = { ...kept, title: "two" };
  await form.merge('{"title":"two","items":["jam","tea"]}');
  form.document.value = { ...form.document.value, items: ["jam"] };
  await form.document.save();
  assert.deepEqual(JSON.parse(form.sent[2]?.operation ?? "").to, { title: "two", items: ["jam"] });
});

test("the defaults of an added object are named, except to a node that does not know of them", async () => {
  const withZip = ({ city, zip = "" }: Any) => ({ city: city.toString(), zip });
  const profile = json((value: Any) => ({ ...value, ...(value.address && { address: withZip(value.address) }) }));
  const { document, answers, sent } = open(JSON.stringify({ visits: Array(50_000).fill(1) }), profile);
  document.value.address = { city: "Oslo", zip: "" };
  answers.push(new RefusedError({ reason: "OPERATION_REFUSED", message: "unknown field" }));
  await document.save();
  const defaults = sent.map(({ operation }) => JSON.parse(operation).defaults);
  assert.deepEqual(defaults, [[["address", "zip"]], undefined]);
});

test("an instance stays, unless its private fields are out of date", async () => {
  class Note {
    readonly #secret: number;
    title: string;
    constructor({ secret, title }: Any) {
      this.#secret = secret;
      this.title = title;
    }
    toJSON() {
      return { secret: this.#secret, title: this.title };
    }
  }
  const { document, merge } = open(
    '{"secret":1,"title":"a"}',
    json((value) => new Note(value)),
  );
  const kept = document.value;
  await merge('{"secret":1,"title":"b"}');
  assert(document.value === kept && kept.title === "b");
  await merge('{"secret":2,"title":"b"}');
  assert.equal(document.value.toJSON().secret, 2);
});

test("a copy goes on from the writer's own document and context", async () => {
  const { document, sent } = open('{"n":1.0}');
  await document.saveCopy({ n: 1, title: "a" });
  await document.saveCopy({ n: 1, title: "b" });
  const { operation, context, omitValue } = sent[1] ?? assert.fail();
  assert.equal(operation, '{"from":{"n":1.0,"title":"a"},"to":{"n":1.0,"title":"b"}}');
  assert.deepEqual([context, omitValue, document.value], ["after1", true, { n: 1, title: "b" }]);
});

test("a program's copy is never changed", async () => {
  const { document, merge } = open('{"l":[1]}');
  const state = { ...document.value, n: 1 };
  await document.saveCopy(state);
  await merge('{"l":[1,2],"n":1}');
  const next = document.value;
  await merge('{"l":[3],"n":1}');
  assert.deepEqual([state.l, next.l, document.value.l], [[1], [1, 2], [3]]);
});

test("a node that refuses defaults gets the save without them, under another id", async () => {
  const { document, answers, sent } = open(
    undefined,
    json((value) => ({ size: 0, ...(value as object) })),
  );
  answers.push(new RefusedError({ reason: "DOCUMENT_GONE", message: "" }));
  document.value.title = "t";
  await document.save();
  assert.deepEqual(
    sent.map(({ operation }) => JSON.parse(operation).from),
    [{ size: 0 }, null],
  );
  assert.notEqual(sent[0]?.requestId, sent[1]?.requestId);
});

test("a restored document repeats the save whose outcome was unknown, and then stores later changes", async () => {
  const { document, answers, sent, restore } = open('{"id":9007199254740993}');
  answers.push(new UnknownOutcomeError({ reason: "NO_ANSWER", message: "" }));
  document.value.n = 1;
  await assert.rejects(document.save(), UnknownOutcomeError);
  await restore(document.dump()).save();
  assert.deepEqual(sent[1], sent[0]);
  document.value.n = 2;
  await restore(document.dump()).save();
  assert.deepEqual(sent[2], { ...sent[0], omitValue: true });
  assert.equal(sent[3]?.operation, '{"from":{"id":9007199254740993,"n":1},"to":{"id":9007199254740993,"n":2}}');
});

test("a type that has changed since the dump adds no edits", async () => {
  const { document, sent, restore } = open('{"old":1,"n":1}');
  document.value.n = 2;
  await restore(
    document.dump(),
    json((value: Any) => ({ n: value.n, added: 0 })),
  ).save();
  assert.deepEqual(JSON.parse(sent[0]?.operation ?? "").to, { old: 1, n: 2 });
});

test("a dump that is damaged, newer or of another bucket is refused", () => {
  const dump = open('{"n":"tea"}').document.dump();
  for (const [bucket, given, message] of [
    ["b", dump.replace("tea", "tee"), /damaged/],
    ["b", dump.slice(0, -1), /damaged/],
    ["b", dump.replace(" 1 ", " 2 "), /format 2/],
    ["b", "{}", /not the dump/],
    ["c", dump, /bucket b, not c/],
  ] as const) {
    assert.throws(() => decodeDump(bucket, given), { reason: "BAD_DUMP", message });
  }
});
