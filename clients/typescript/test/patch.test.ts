// What a save sends, for codecs that lose something. Needs no cluster.

import assert from "node:assert/strict";
import { test } from "node:test";
import { z } from "zod";
import { type Codec, decodeText, encodeText, json, text } from "../src/codec.ts";
import type { Layout } from "../src/layout.ts";
import { Base } from "../src/save.ts";
import { firstSeed, generatorOf } from "./random.ts";

// biome-ignore lint/suspicious/noExplicitAny: the documents have any shape
type Any = any;

function saved(stored: string, edit: (value: Any) => unknown, codec: Codec<Any> = json(), layout: Layout = "auto") {
  const value = decodeText(codec, stored);
  edit(value);
  const { from, to } = new Base("context", [stored]).save(encodeText(codec, value), codec, layout);
  assert.equal(from, stored);
  return to;
}

const listOf = (show: (items: Any[]) => Any[]) => json((value: Any) => ({ l: show(value.l) }));
const names = listOf((items) => items.map(({ n }) => ({ n })));
const UNCLEAR = { name: "RefusedError", reason: "UNCLEAR_EDIT", message: /value\.l .*`byId`/ };

const LOSSES: Record<string, (value: Any) => Any> = {
  drop: (value) => (isFields(value) ? without(value, (name) => name === "extra") : value),
  default: (value) => (isFields(value) ? { note: "none", ...value } : value),
  time: (value) => (typeof value === "string" && value.startsWith("20") ? new Date(value).toISOString() : value),
  round: (value) => (typeof value === "number" ? Math.round(value) : value),
  omit: (value) => (isFields(value) ? without(value, (name) => !value[name]) : value),
  sort: (value) => (Array.isArray(value) ? value.toSorted((a, b) => ((a.name ?? a) < (b.name ?? b) ? -1 : 1)) : value),
  filter: (value) => (Array.isArray(value) ? value.filter((item) => !String(item.name).endsWith("7")) : value),
};

test("one edit changes one stored path, whatever the codec loses", () => {
  const first = firstSeed();
  for (let seed = first; seed < first + 2000; seed++) {
    const below = generatorOf(seed);
    let count = 0;
    const unique = () => below(90) * 1000 + count++;
    const time = () => new Date(1e12 + unique() * 1000).toISOString().replace(".000Z", below(2) ? "Z" : ".0+00:00");
    const some = (make: () => Any) => Array.from({ length: 1 + below(4) }, make);
    const record = (depth: number): Any => ({
      name: `n${unique()}`,
      at: time(),
      price: below(3) && below(50) / 10,
      ...(below(2) && { extra: unique() }),
      ...(depth > 0 && { child: record(depth - 1), items: some(() => record(depth - 1)), times: some(time) }),
    });
    const expected = record(2);
    const stored = JSON.stringify(expected);
    const losses = Object.keys(LOSSES).filter(() => below(2));
    const lose = (_: string, value: Any) => losses.reduce((part, loss) => LOSSES[loss]?.(part), value);
    const codec = json((value) => JSON.parse(JSON.stringify(value), lose));
    const layout = below(2) ? "auto" : { fields: { items: { by: "name" }, times: "set" } };

    // The same edit is made in what the codec shows, and directly in the stored document.
    const edit = (shown: Any, real: Any = expected): unknown => {
      const index = below(shown.items?.length || 1);
      const item = shown.items?.[index];
      const realIndex = real.items?.findIndex(({ name }: Any) => name === item?.name);
      const both = (change: (record: Any) => unknown) => [shown, real].map(change);
      const choice = below(item ? 10 : 3);
      if (choice === 0) return both((record) => Object.assign(record, { note: "mine" }));
      if (choice === 1) return both((record) => Object.assign(record, { price: 99 }));
      if (choice === 2) return both((record) => delete record.at);
      if (choice === 3) return both((record) => record.items.push({ name: "new" }));
      if (choice === 4) return [shown.items.splice(index, 1), real.items.splice(realIndex, 1)];
      if (choice === 5) {
        const [removed] = shown.times.splice(below(shown.times.length), 1);
        return Object.assign(real, {
          times: real.times.filter((at: string) => Date.parse(at) !== Date.parse(removed)),
        });
      }
      return choice === 6 ? edit(shown.child, real.child) : edit(item, real.items[realIndex]);
    };
    try {
      assert.deepEqual(JSON.parse(saved(stored, edit, codec, layout)), expected);
      assert.equal(
        saved(stored, () => {}, codec, layout),
        stored,
      );
    } catch (cause) {
      throw new Error(`REJOIN_SEED=${seed}, with ${losses}`, { cause });
    }
  }
});

test("untouched numbers keep their digits and spelling, also in an item that changes or moves", () => {
  const item = '{"id":9007199254740993,"p":1.0,"n":"a"}';
  const stored = `{ "l": [${item}, {"id":2}], "m": [], "far": 1E2 }`;
  const renamed = item.replace('"a"', '"b"');
  const rename = (value: Any) => Object.assign(value.l[0], { n: "b" });
  assert.equal(saved(stored, rename), `{"l":[${renamed},{"id":2}],"m":[],"far":1E2}`);
  assert.match(
    saved(stored, (value) => value.m.push(value.l.shift())),
    /"m":\[\{"id":9007199254740993,/,
  );
  const both = saved(stored, (value) => [rename(value), value.l.pop()]);
  assert.equal(both, `{"l":[${renamed}],"m":[],"far":1E2}`);
});

test("items that are moved, or rebuilt with their fields in another order, keep what is not shown", () => {
  const stored = '{"l":[{"n":"a","x":1},{"n":"b","x":2},{"n":"c","x":3}]}';
  const moved = saved(stored, ({ l }) => l.splice(0, 0, l.pop(), { n: "d" }), names);
  assert.equal(moved, '{"l":[{"n":"c","x":3},{"n":"d"},{"n":"a","x":1},{"n":"b","x":2}]}');
  const spelled = '{"l":[{"a":1.0,"b":"\\u0041\\\\"}, 2]}';
  assert.equal(
    saved(spelled, ({ l }) => l.splice(0, 1, { b: "A\\", a: 1 })),
    spelled,
  );
});

test("an item that agrees with the stored one in its place is not taken for it, unless no other could be", () => {
  const reversed = listOf((items) => items.map(({ n, k }) => ({ n, k })).reverse());
  const mark = ({ l }: Any) => Object.assign(l[0], { m: 1 });
  const to = saved('{"l":[{"n":"a","x":1},{"n":"a","k":1,"x":2}]}', mark, reversed);
  assert.equal(to, '{"l":[{"n":"a","x":1},{"n":"a","k":1,"x":2,"m":1}]}');
  const ranked = listOf((items) => items.toReversed().map(({ n }, rank) => ({ n, rank: rank + 1 })));
  const renumbered = saved('{"l":[{"n":"a","rank":1},{"n":"b","rank":2}]}', mark, ranked);
  assert.equal(renumbered, '{"l":[{"n":"a","rank":1},{"n":"b","rank":2,"m":1}]}');
});

test("an unclear pairing is refused, unless the layout or the codec makes it needless", () => {
  const stored = '{"l":[{"n":"a","x":1},{"n":"b","x":2}]}';
  const edit = ({ l }: Any) => l.splice(0, 2, { n: "b", m: 1 });
  assert.throws(() => saved(stored, edit, names), UNCLEAR);
  assert.equal(saved(stored, edit, names, { fields: { l: { by: "n" } } }), '{"l":[{"n":"b","x":2,"m":1}]}');
  assert.equal(saved(stored, edit, names, { others: "set" }), '{"l":[{"n":"b","m":1}]}');
  assert.equal(saved(stored, edit), '{"l":[{"n":"b","m":1}]}');
  assert.throws(() => saved(stored.replace('"b"', '"a"'), ({ l }) => l.shift(), names), {
    reason: "UNCLEAR_EDIT",
    message: /two equal items of value\.l .*`json\(\)`/,
  });
  const sorted = listOf((items) => items.map(Math.round).sort());
  assert.throws(() => saved('{"l":[2.2,2.9,1.1]}', ({ l }) => l.shift(), sorted), UNCLEAR);
  assert.equal(
    saved('{"l":[2.2,2.9,1.1]}', ({ l }) => l.push(7), sorted),
    '{"l":[2.2,2.9,1.1,7]}',
  );
});

test("removing one of two numbers that round alike is refused, with advice that works", () => {
  const stored = '{"l":[1234567890123456789,1234567890123456790]}';
  assert.throws(() => saved(stored, ({ l }) => l.shift()), { reason: "UNCLEAR_EDIT", message: /`JSON\.rawJSON`/ });
  const keepLong = (_: string, value: unknown, context?: { source: string }) =>
    typeof value === "number" && String(value) !== context?.source ? (JSON as Any).rawJSON(context?.source) : value;
  const exact: Codec<Any> = {
    contentType: "application/json",
    encode: (value) => text.encode(JSON.stringify(value)),
    decode: (bytes) => JSON.parse(text.decode(bytes), keepLong),
  };
  assert.equal(
    saved(stored, ({ l }) => l.shift(), exact),
    '{"l":[1234567890123456790]}',
  );
  assert.equal(
    saved(stored, ({ l }) => l.pop(), exact),
    '{"l":[1234567890123456789]}',
  );
});

test("only the changed leaves of an object that the type filled in are written", () => {
  const codec = json((value: Any) => ({ a: { city: "", zip: "", tags: ["new"], ...value.a } }));
  for (const stored of ["{}", '{"a":null}']) {
    assert.equal(
      saved(stored, ({ a }) => Object.assign(a, { city: "Oslo" }), codec),
      '{"a":{"city":"Oslo"}}',
    );
    assert.equal(
      saved(stored, ({ a }) => a.tags.push("b"), codec),
      '{"a":{"tags":["new","b"]}}',
    );
  }
});

test("changed items are told apart by a value that no other item has", () => {
  const rows = listOf((items) => items.map(({ n }) => ({ n, done: false })));
  const tick = (row: Any) => Object.assign(row, { done: true });
  const reversed = saved('{"l":[{"n":"a","x":1},{"n":"b","x":2}]}', ({ l }) => l.reverse().map(tick), rows);
  assert.equal(reversed, '{"l":[{"n":"b","x":2,"done":true},{"n":"a","x":1,"done":true}]}');
  const longer = saved('{"l":[{"n":"a"},{"n":"b"}]}', ({ l }) => [tick(l[0]), l.push({ n: "c" })], rows);
  assert.equal(longer, '{"l":[{"n":"a","done":true},{"n":"b"},{"n":"c"}]}');
});

const typed = (shape: z.ZodRawShape) => json(z.object(shape).parse);
const NOT_READ_BACK = { reason: "UNCLEAR_EDIT", message: /would not be read back/ };

test("an object that the type filled in is written whole if its changed leaves would not read back", () => {
  const n = z.object({ email: z.boolean(), sms: z.boolean() }).default({ email: true, sms: false });
  const tick = (value: Any) => Object.assign(value.n, { sms: true });
  assert.equal(saved("{}", tick, typed({ n })), '{"n":{"email":true,"sms":true}}');
  const outer = typed({ o: z.object({ n, size: z.number().default(1) }).prefault({}) });
  assert.equal(
    saved("{}", ({ o }) => tick(o), outer),
    '{"o":{"n":{"email":true,"sms":true}}}',
  );
  const map = typed({ m: z.record(z.string(), z.number()).default(() => ({ a: 1, b: 2 })) });
  assert.equal(
    saved("{}", ({ m }) => Object.assign(m, { c: 3 }), map),
    '{"m":{"a":1,"b":2,"c":3}}',
  );
  assert.equal(
    saved("{}", ({ m }) => delete m.a, map),
    '{"m":{"b":2}}',
  );
  assert.throws(() => saved("{}", ({ m }) => Object.assign(m, { a: "x" }), map), z.ZodError);
});

test("an edit of a name that the type respells reaches the stored name, or is refused", () => {
  const map = typed({ m: z.record(z.string().toLowerCase(), z.number()) });
  assert.equal(
    saved('{"m":{"Ann":1}}', ({ m }) => delete m.ann, map),
    '{"m":{}}',
  );
  assert.equal(
    saved('{"m":{"Ann":1}}', ({ m }) => m.ann++, map),
    '{"m":{"Ann":2}}',
  );
  assert.throws(() => saved('{"m":{"Ann":1,"ann":1}}', ({ m }) => delete m.ann, map), NOT_READ_BACK);
  assert.equal(
    saved('{"N":0}', (value) => value.n++, typed({ n: z.number().default(0) })),
    '{"N":0,"n":1}',
  );
  const set = listOf((items) => [...new Set(items.map((item) => item.toLowerCase()))]);
  assert.throws(() => saved('{"l":["Red","red","blue"]}', ({ l }) => l.shift(), set), NOT_READ_BACK);
});

test("an edit that a one-way conversion would misread is refused, but not one that the type tidies", () => {
  const cents = typed({ n: z.number().transform((n) => n / 100) });
  assert.throws(() => saved('{"n":1000}', (value) => value.n++, cents), NOT_READ_BACK);
  const renamed = json((value: Any) => ({ n: value.count }));
  assert.throws(() => saved('{"count":1}', (value) => value.n++, renamed), NOT_READ_BACK);
  const trimmed = typed({ s: z.string().trim() });
  assert.equal(
    saved('{"s":" a"}', (value) => Object.assign(value, { s: " b" }), trimmed),
    '{"s":" b"}',
  );
});

const omitted = <Type extends z.ZodType<object>>(type: Type, nothing?: null) =>
  type.transform((part) => (Object.values(part).some((member) => member !== undefined) ? part : nothing)).nullish();
const counts = z.record(z.string(), z.number());
const sparse = z.object({
  cart: omitted(counts),
  tags: omitted(z.array(z.string())),
  votes: omitted(counts, null),
  rooms: omitted(z.record(z.string(), z.object({ cart: omitted(counts) }))),
  outer: omitted(z.object({ cart: omitted(counts) })),
  rows: z.array(z.object({ id: z.number(), cart: omitted(counts) })).optional(),
  owner: z.object({ id: z.number() }).optional(),
});

test("emptying what the type omits when it is empty removes only its members", () => {
  const cart = '{"cart":{"milk":1}}';
  const cases: [string, (value: Any) => unknown, string][] = [
    [cart, (value) => delete value.cart.milk, '{"cart":{}}'],
    ['{"tags":["a"]}', (value) => value.tags.pop(), '{"tags":[]}'],
    ['{"votes":{"a":1}}', (value) => delete value.votes.a, '{"votes":{}}'],
    [`{"outer":${cart}}`, (value) => delete value.outer.cart.milk, '{"outer":{"cart":{}}}'],
    [`{"rooms":{"a":${cart}}}`, (value) => delete value.rooms.a, '{"rooms":{}}'],
    [
      '{"rows":[{"id":1},{"id":2,"cart":{"milk":1}}]}',
      (value) => delete value.rows[1].cart.milk,
      '{"rows":[{"id":1},{"id":2,"cart":{}}]}',
    ],
    ['{"cart":{"milk":1},"owner":{"id":1}}', (value) => [delete value.cart.milk, delete value.owner], '{"cart":{}}'],
  ];
  const plain = json<Any>(sparse.parse);
  const codec = { ...plain, encode: (value: Any) => plain.encode(sparse.parse(value)) };
  for (const [stored, edit, wanted] of cases) assert.equal(saved(stored, edit, codec), wanted);
  assert.equal(
    saved(cart, (value) => delete value.cart),
    "{}",
  );
  const filled = { ...codec, decode: json((value: Any) => ({ cart: { milk: 1 }, ...value })).decode };
  for (const documents of [[], ["{}"]]) {
    assert.equal(new Base("context", documents).save("{}", filled, "auto").to, '{"cart":{}}');
  }
});

test("removing one entry of a large typed map reads back no more than an outline", () => {
  const entries = Object.fromEntries(Array.from({ length: 500 }, (_, index) => [`k${index}`, { id: index }]));
  const schema = z.object({ m: z.record(z.string(), z.object({ id: z.number() })) });
  const codec = json((value: Any) => {
    sizes.push(Object.keys(value.m).length);
    return schema.parse(value);
  });
  const sizes: number[] = [];
  const { k7: _, ...rest } = entries;
  const [stored, edited] = [JSON.stringify({ m: entries }), JSON.stringify({ m: rest })];
  assert.equal(new Base("context", [stored], stored).save(edited, codec, "auto").to, edited);
  assert.deepEqual(new Set(sizes), new Set([1]));
});

test("entries of a large map are changed, added and removed at any place, and the others keep their text", () => {
  const entries = Array.from({ length: 40 }, (_, index): [string, unknown] => [`k${index}`, { n: index }]);
  const stored = `{"x":1.0,"m":${JSON.stringify(Object.fromEntries(entries))}}`;
  for (const at of [0, 17, 39, 40]) {
    for (const [count, ...added] of [[1], [0, "new"], [1, `k${at}`], [40], [2, "new", "k3"]] as const) {
      const m = Object.fromEntries(entries.toSpliced(at, count, ...added.map((name): [string, unknown] => [name, {}])));
      const to = saved(stored, (value) => Object.assign(value, { m }));
      assert.deepEqual(JSON.parse(to), { x: 1, m });
      assert.match(to, /^\{"x":1\.0,/);
    }
  }
});

test("an ordinary save decodes nothing", () => {
  const codec = json(() => assert.fail());
  const { to } = new Base("context", ['{"n":1,"x":1}'], '{"n":1}').save('{"n":2,"m":1}', codec, "auto");
  assert.equal(to, '{"n":2,"x":1,"m":1}');
});

function isFields(value: unknown): boolean {
  return typeof value === "object" && value !== null && !Array.isArray(value);
}

function without(fields: object, isLeftOut: (name: string) => boolean): object {
  return Object.fromEntries(Object.entries(fields).filter(([name]) => !isLeftOut(name)));
}
