// What the conformance script cannot ask of documents. Runs under `cluster.py --tls`.

import assert from "node:assert/strict";
import { randomUUID } from "node:crypto";
import { readFileSync } from "node:fs";
import { after, test } from "node:test";
import { z } from "zod";
import * as rejoin from "../src/node.ts";

const { REJOIN_NODES = "", REJOIN_CA = "", REJOIN_TOKEN: token } = process.env;
const client = await rejoin.connect({
  nodes: REJOIN_NODES.split(","),
  token,
  tls: { ca: readFileSync(REJOIN_CA) },
  timeoutMs: 10_000,
});
after(() => client.close());
const name = randomUUID();
await client.createBucket(name, { edits: true });
const texts = client.bucket(name, rejoin.text);

test("changes during a save are kept for the next", async () => {
  const document = await client.bucket(name, rejoin.json<Record<string, number>>()).open("busy");
  await texts.put("busy", '{"theirs":1}');
  document.value.milk = 1;
  const saving = document.save();
  await Promise.resolve();
  document.value = { jam: 1 };
  await saving;
  assert.match((await texts.open("busy")).value, /milk/);
  await document.save();
  assert.deepEqual(document.value, { theirs: 1, jam: 1 });
});

test("what a codec rounds, drops or adds is no change", async () => {
  type Known = { ids: number[]; set: number; unset: number };
  const codec = rejoin.json<Known>((value) => {
    const { ids = [], set = 0, unset = 0 } = value as Partial<Known>;
    return { ids, set, unset };
  });
  const bucket = client.session().bucket(name, codec);
  const change = (old?: Known) => ({ unset: 0, ...old, ids: [...(old?.ids ?? []), 3], set: 1 });
  const ways = {
    update: (key: string) => bucket.update(key, change),
    async session(key: string) {
      const read = await bucket.get(key);
      assert(read.kind === "value");
      await bucket.put(key, read.value);
      await bucket.put(key, change(read.value));
    },
    async document(key: string) {
      const document = await bucket.open(key);
      document.value = change(document.value);
      await document.save();
      document.value.ids.shift();
      await assert.rejects(document.save(), { reason: "UNCLEAR_EDIT" });
    },
  };
  for (const [key, edit] of Object.entries(ways)) {
    await texts.put(key, '{"ids":[9007199254740993,9007199254740992],"other":1.0}');
    await edit(key);
    assert.equal((await texts.open(key)).value, '{"ids":[9007199254740993,9007199254740992,3],"other":1.0,"set":1}');
  }
});

test("a session and an update that create a document leave other creators' values alone", async () => {
  const codec = rejoin.json((value) => ({ theme: "light", size: 12, ...(value as object) }));
  const [session, plain] = [client.session().bucket(name, codec), client.bucket(name, codec)];
  await session.get("settings");
  const late = await plain.open("settings");
  await plain.update("settings", () => ({ theme: "dark", size: 12 }));
  await session.put("settings", { theme: "light", size: 14 });
  await late.save();
  assert.deepEqual([late.value, late.siblings], [{ theme: "dark", size: 14 }, []]);
  await late.delete();
  late.value.size = 9;
  await late.save();
  assert.deepEqual(late.value, { theme: "light", size: 9 });
});

test("settling keeps what the codec drops, also of the sibling that is chosen", async () => {
  const { context } = await texts.apply("settled", { to: { tags: [], other: 1 } });
  for (const tag of ["a", "b"]) {
    const to = `{"tags":[{"tag":"${tag}","id":9007199254740993}],"other":1}`;
    await texts.apply("settled", `{"from":{"tags":[],"other":1},"to":${to}}`, { context });
  }
  const codec = rejoin.json((value) => ({
    tags: (value as { tags: { tag: string }[] }).tags.map(({ tag }) => ({ tag })),
  }));
  const document = await client.bucket(name, codec).open("settled");
  document.value = document.siblings[1] ?? assert.fail("no siblings");
  const tag = document.value.tags[0]?.tag;
  await document.settle();
  const { value } = await texts.open("settled");
  assert.deepEqual(JSON.parse(value), { tags: [{ tag, id: 2 ** 53 }], other: 1 });
  assert.match(value, /9007199254740993/);
});

test("a removed default member stays removed beside a concurrent addition", async () => {
  const rule = `import { record, each, union, latest } from "rejoin";
    export const merge = record({ tags: union, limits: each(latest) }, latest);`;
  const { digest } = await client.pushScript("mail.js", rule, { timeoutMs: 60_000 });
  await client.createBucket(`${name}-mail`, { edits: true, w: 3, resolver: digest });
  const mail = z.object({
    tags: z.array(z.string()).default(() => ["a", "b"]),
    limits: z.record(z.string(), z.number()).default(() => ({ a: 1, b: 2 })),
  });
  const bucket = client.bucket(`${name}-mail`, rejoin.json(mail.parse));
  for (const key of ["removal first", "addition first"]) {
    await client.bucket(bucket.name, rejoin.text).put(key, '{"title":"t"}');
    const [remover, adder] = [await bucket.open(key), await bucket.open(key)];
    remover.value.tags.shift();
    delete remover.value.limits.a;
    adder.value.tags.push("c");
    adder.value.limits.c = 3;
    for (const document of key === "removal first" ? [remover, adder] : [adder, remover]) await document.save();
    const { tags, limits } = (await bucket.open(key)).value;
    assert.deepEqual([tags.sort(), limits], [["b", "c"], { b: 2, c: 3 }], key);
  }
});
