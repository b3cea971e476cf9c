// Results, conditions and request ids of writes, over both transports. Runs under `cluster.py --tls`.

import assert from "node:assert/strict";
import { randomUUID } from "node:crypto";
import { readFileSync } from "node:fs";
import { after, describe, test } from "node:test";
import { Buckets } from "../src/gen/rejoin/v1/buckets_pb.js";
import * as rejoin from "../src/node.ts";
import * as web from "../src/web.ts";
import { fetchTrusting } from "./fetch.ts";

const ONE = { increment: 1 };
const FAILED = { reason: "CONDITION_FAILED" };

const { REJOIN_NODES = "", REJOIN_CA = "", REJOIN_TOKEN } = process.env;
const cluster = { nodes: REJOIN_NODES.split(","), token: REJOIN_TOKEN, timeoutMs: 20_000 };
const clients = {
  grpc: await rejoin.connect({ ...cluster, tls: { ca: readFileSync(REJOIN_CA) } }),
  web: await web.connect({ ...cluster, fetch: fetchTrusting(readFileSync(REJOIN_CA)) }),
};

function onlyResult<T>([item]: rejoin.BatchResult<T>[]): T {
  if (!item?.ok) throw item?.error;
  return item.result;
}

for (const [transport, client] of Object.entries(clients)) {
  const newBucket = async (properties: rejoin.BucketOptions = {}): Promise<string> => {
    const name = randomUUID();
    await client.createBucket(name, { w: 3, ...properties });
    return name;
  };

  describe(`operations over ${transport}`, { timeout: 300_000 }, () => {
    after(() => client.close());

    test("an update keeps the numbers that JavaScript rounds, or stores nothing", async () => {
      const name = await newBucket();
      const texts = client.bucket(name, rejoin.text);
      const orders = client.bucket(name, rejoin.json<object>());
      const pay = (key: string) => orders.update(key, (order) => ({ paid: 1, ...order }));
      const stored = async (key: string) => {
        const read = await texts.get(key);
        return read.kind === "value" && read.value;
      };
      const kept = '"id":9007199254740993,"rates":[-0.12345678901234567890123,1.5,1.5],"note":"9007199254740992"}';
      await texts.put("kept", `{${kept}`);
      await pay("kept");
      assert.equal(await stored("kept"), `{"paid":1,${kept}`);
      for (const refused of ['{"ids":[9007199254740992,9007199254740993]}', '{"far":1e400}', '{"near":1e-400}']) {
        await texts.put(refused, refused);
        await assert.rejects(pay(refused), refused.includes("far") ? /value\.far is Infinity/ : RangeError);
        assert.equal(await stored(refused), refused);
      }
    });

    test("a put keeps the long numbers that a get has rounded, and refuses those from elsewhere", async () => {
      const name = await newBucket();
      const texts = client.bucket(name, rejoin.text);
      const orders = () => client.bucket(name, rejoin.json<object>());
      const kept = '"id":9007199254740993,"rate":0.12345678901234567890123}';
      await texts.put("k", `{${kept}`);
      const read = await orders().get("k");
      assert(read.kind === "value");
      const { context } = await orders().put("k", { n: 1, ...read.value }, { context: read.context });
      await orders().batchPut([{ key: "k", value: { n: 2, ...read.value }, context }]);
      const stored = await texts.get("k");
      assert.equal(stored.kind === "value" && stored.value, `{"n":2,${kept}`);
      await texts.put("scanned", `{${kept}`, { w: 3 });
      for await (const entry of orders().scan({ prefix: "scanned" })) {
        if (entry.kind === "value") await orders().put(entry.key, { n: 3, ...entry.value }, { context: entry.context });
      }
      const scanned = await texts.get("scanned");
      assert.equal(scanned.kind === "value" && scanned.value, `{"n":3,${kept}`);
      await assert.rejects(orders().put("copy", read.value), /9007199254740992 is beyond 2\^53/);
      await assert.rejects(orders().apply("k", { from: read.value, to: {} }, { context }), RangeError);
      await orders().put("float", { mol: 6.02e23, third: 1 / 3, note: ":9007199254740993" });
    });

    test("an update keeps the spelling of the numbers that it leaves in their fields", async () => {
      const name = await newBucket();
      const texts = client.bucket(name, rejoin.text);
      const kept = '"price":1.0,"n":1,"big":1000000000000000000000000,"a":[{"z":-0.0,"e":1E2},[2.50],1.0,1],"s":"{[:"}';
      await texts.put("k", `{"sizes":[1.0,2.0],"rate":3.0,${kept}`);
      await client
        .bucket(name, rejoin.json<{ sizes: number[]; rate: number; paid?: number }>())
        .update("k", (order) => ({ paid: 1, ...order, sizes: [0, ...(order?.sizes ?? [])], rate: 4 }));
      const read = await texts.get("k");
      assert.equal(read.kind === "value" && read.value, `{"paid":1,"sizes":[0,1.0,2.0],"rate":4,${kept}`);
    });

    test("an existing bucket is refused if it lacks a rule, and warns of other properties", async (t) => {
      const warn = t.mock.method(console, "warn", () => {});
      const given = { type: "counter", exact: false, n: 3, ttlMs: 60_000, ack: "durable", changesMs: 0 } as const;
      const typed = await newBucket(given);
      const merged = await newBucket({ resolver: "shopping-cart", edits: false });
      await client.createBucket(typed, { ...given, ifAbsent: true });
      await client.createBucket(merged, { resolver: "shopping-cart", edits: false, exact: false, ifAbsent: true });
      assert.equal(warn.mock.callCount(), 0);
      for (const [name, options, message] of [
        [typed, { type: "set" }, /type="counter", not "set"/],
        [typed, { type: "counter", exact: true, n: 2 }, /n=3, not 2; exact=false, not true/],
        [merged, { type: "counter" }, /type=/],
        [merged, { edits: true }, /edits=.*, not true/],
        [merged, { resolver: "grow-only-set" }, /resolver.plugin="shopping-cart", not "grow-only-set"/],
        [merged, { validator: "cart-validator" }, /validator.plugin="", not "cart-validator"/],
      ] as const) {
        const refusal = { name: "RefusedError", reason: "BUCKET_DIFFERS", message };
        await assert.rejects(client.createBucket(name, { ...options, ifAbsent: true }), refusal);
      }
      for (const [name, options, warning] of [
        [typed, { requestIds: "shared" }, /requestIds="per-caller", not "shared"/],
        [typed, { ttlMs: 0, collectionSeparator: "/" }, /ttlMs="60000", not "0"; collectionSeparator=null, not "\/"/],
      ] as const) {
        warn.mock.resetCalls();
        await client.createBucket(name, { ...options, ifAbsent: true });
        assert.match(warn.mock.calls[0]?.arguments[0], warning);
      }
    });

    test("an update works with a codec that is spread from the JSON codec and stores other bytes", async () => {
      const plain = rejoin.json<number>();
      const flip = (bytes: Uint8Array) => bytes.map((byte) => ~byte);
      const flipped = client.bucket(await newBucket(), {
        ...plain,
        encode: (value: number) => flip(plain.encode(value)),
        decode: (bytes: Uint8Array) => plain.decode(flip(bytes)),
      });
      await flipped.put("k", 1);
      assert.equal((await flipped.update("k", (count = 0) => count + 1)).value, 2);
    });

    test("a feed resumes at its cursor, and passes a value that the codec cannot read", async () => {
      const name = await newBucket({ changesMs: 3_600_000 });
      const posts = client.bucket(name, rejoin.json());
      let cursor: Uint8Array | undefined;
      for (const [key, text, kind] of [
        ["a", "1", "value"],
        ["b", "{", "error"],
      ] as const) {
        await client.bucket(name, rejoin.text).put(key, text);
        const changes = [];
        for await (const page of posts.changes({ cursor })) {
          changes.push(...page.changes.map((change) => [change.key, change.kind]));
          cursor = page.cursor;
          if (page.caughtUp) break;
        }
        assert.deepEqual(changes, [[key, kind]]);
      }
    });

    for (const way of ["handle", "batch"]) {
      const newKey = async () => {
        const counts = client.counter(await newBucket({ type: "counter" }));
        return async (options: rejoin.ApplyOptions = {}, operation = ONE) =>
          way === "handle"
            ? counts.applyDetailed("k", operation, options)
            : onlyResult(await counts.bucket.batchApply([{ key: "k", operation, ...options }]));
      };

      test(`a ${way} says whether the view changed, and whether it is a later one`, async () => {
        const apply = await newKey();
        const results = [
          await apply({ requestId: "shown" }),
          await apply({}, { increment: 0 }),
          await apply({ requestId: "unseen", omitValue: true }),
          await apply(),
          await apply({ requestId: "shown" }),
          await apply({ requestId: "unseen" }),
        ];
        assert.deepEqual(
          results.map(({ view, changed, isViewLater }) => [view, changed, isViewLater]),
          [
            [1, true, false],
            [1, false, false],
            [undefined, undefined, false],
            [3, true, false],
            [1, true, false],
            [3, undefined, true],
          ],
        );
      });

      test(`a ${way} checks applyIf, and refuses a context alone or onlyIf`, async () => {
        const apply = await newKey();
        await assert.rejects(apply({ applyIf: "present" }), FAILED);
        const { context } = await apply({ applyIf: "absent" });
        await assert.rejects(apply({ applyIf: "absent" }), FAILED);
        await apply({ applyIf: "unchanged", context });
        await assert.rejects(apply({ applyIf: "unchanged", context }), FAILED);
        await assert.rejects(apply({ context }), { reason: "BAD_CONDITION" });
        const forPut: rejoin.PutOptions = { onlyIf: "absent" };
        await assert.rejects(apply(forPut), /did you mean `applyIf`/);
        assert.equal((await apply({})).view, 3);
      });
    }

    test("a session supplies the context of a condition, and its late delete leaves only a key that was created again", async () => {
      const counts = client.counter(await newBucket({ type: "counter" }));
      const mine = client.session().bucket(counts.bucket.name, rejoin.text);
      await mine.apply("k", ONE);
      assert.equal((await mine.apply("k", ONE, { applyIf: "unchanged" })).view, "2");
      await counts.increment("k");
      await assert.rejects(mine.apply("k", ONE, { applyIf: "unchanged" }), FAILED);
      assert.equal((await mine.delete("k")).survivors, 0);
      await counts.increment("k");
      const { survivors, warnings } = await mine.delete("k");
      assert.deepEqual([survivors, warnings.length], [1, 1]);
      assert.equal((await counts.bucket.delete("k")).survivors, 0);
    });

    test("an operation returns its warnings, or logs them", async (t) => {
      const bucket = randomUUID();
      const properties = { type: "max", valueBytesWarn: 40n };
      await client.call(Buckets, (buckets, attempt) => buckets.create({ bucket, properties }, attempt), {
        effect: "write",
        timeoutMs: 60_000,
      });
      const best = client.max(bucket);
      const warn = t.mock.method(console, "warn", () => {});
      const operation = { offer: "9".repeat(50) };
      assert.equal((await best.applyDetailed("single", operation)).warnings?.length, 1);
      assert.equal(onlyResult(await best.bucket.batchApply([{ key: "batched", operation }])).warnings?.length, 1);
      await best.apply("logged", operation);
      assert.equal(warn.mock.callCount(), 1);
    });

    test("a forced delete skips the validator", async () => {
      const source = readFileSync(new URL("../../conformance/keep.js", import.meta.url), "utf8");
      await client.pushScript("keep.js", source);
      const kept = client.bucket(await newBucket({ validator: "keep" }), rejoin.text);
      await kept.put("k", "1");
      await assert.rejects(kept.delete("k"), { reason: "REFUSED_BY_VALIDATOR" });
      await kept.delete("k", { force: true });
      assert.equal((await kept.get("k")).kind, "absent");
    });

    test("a put with an id is stored once", async () => {
      const notes = client.bucket(await newBucket({ requestIds: "per-caller" }), rejoin.text);
      const described = await client.call(Buckets, (stub, attempt) => stub.describe({ bucket: notes.name }, attempt));
      assert.equal(described.bucket?.properties?.requestIds, "per-caller");
      const named = { requestId: "one" };
      assert.equal((await notes.put("k", "v", named)).isReplayed, false);
      assert.equal((await notes.put("k", "v", named)).isReplayed, true);
      assert.equal(onlyResult(await notes.batchPut([{ key: "k", value: "v", ...named }])).isReplayed, true);
      await assert.rejects(notes.put("k", "other", named), { reason: "REQUEST_ID_REUSED" });
      assert.equal((await notes.get("k")).kind, "value");
    });

    test("an update and a whole batch of puts refuse a request id", async () => {
      const notes = client.bucket(await newBucket(), rejoin.text);
      const shared: rejoin.ApplyOptions = { requestId: "one" };
      await assert.rejects(
        notes.update("updated", () => "a", shared),
        /no option `requestId`/,
      );
      await assert.rejects(notes.batchPut([{ key: "batched", value: "a" }], shared), /no option `requestId`/);
    });

    test("a handle sends the bytes that other callers can repeat", async () => {
      const members = client.set(await newBucket({ type: "set" }));
      await members.add("k", ["é<", "a", { z: 1, b: null }], { requestId: "one" });
      const item = { key: "k", operation: '{"add":["é<","a",{"z":1,"b":null}]}', requestId: "one" };
      assert.ok(onlyResult(await members.bucket.batchApply([item])).isReplayed);
    });

    test("reset and clear empty a key", async () => {
      const counts = client.counter(await newBucket({ type: "counter" }));
      assert.deepEqual([await counts.increment("k", 5), await counts.reset("k")], [5, 0]);
      const members = client.set(await newBucket({ type: "set" }));
      assert.deepEqual([await members.add("k", ["a"]), await members.clear("k")], [["a"], []]);
      for (const type of ["map", "lww-map", "cart"]) {
        const handle = client[type === "cart" ? "cart" : "map"](await newBucket({ type }));
        assert.deepEqual([await handle.set("k", "a", 2), await handle.clear("k")], [{ a: 2 }, {}]);
      }
    });
  });
}
