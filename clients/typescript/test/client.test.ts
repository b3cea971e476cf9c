// What the conformance script leaves out, over both transports. Runs under `clients/conformance/cluster.py --tls`.

import assert from "node:assert/strict";
import { readFileSync } from "node:fs";
import { after, describe, test } from "node:test";
import { Buckets } from "../src/gen/rejoin/v1/buckets_pb.js";
import * as grpc from "../src/node.ts";
import { bytes, json, text } from "../src/node.ts";
import { SharedStream } from "../src/shared-stream.ts";
import * as web from "../src/web.ts";
import { fetchTrusting } from "./fetch.ts";

const HOUR_MS = 3_600_000;
const MAX_PLUGIN = readFileSync(new URL("../../../plugins/bin/max.wasm", import.meta.url));
const APPEND_SCRIPT = readFileSync(new URL("../../conformance/append.js", import.meta.url), "utf8");

const nodes = setting("REJOIN_NODES").split(",");
const ca = readFileSync(setting("REJOIN_CA"));
const options = { nodes, token: async () => setting("REJOIN_TOKEN"), timeoutMs: 20_000 };
const transports = {
  grpc: () => grpc.connect({ ...options, tls: { ca } }),
  web: () => web.connect({ ...options, fetch: fetchTrusting(ca) }),
};

for (const [name, connect] of Object.entries(transports)) {
  const client = await connect();
  await client.createBucket(name);
  const numbers = client.bucket(name, json<number>());

  describe(name, { timeout: 300_000 }, () => {
    after(() => client.close());

    test("a batch keeps the condition of options that were made for a put", async () => {
      const ifAbsent: grpc.PutOptions = { onlyIf: "absent", w: 3 };
      await numbers.put("taken", 1, ifAbsent);
      const items = ["taken", "free"].map((key) => ({ key, value: 2 }));
      const outcomes = (await numbers.batchPut(items, ifAbsent)).map((item) => item.ok || item.error.reason);
      assert.deepEqual(outcomes, ["CONDITION_FAILED", true]);
    });

    test("an unlawful script is pushed, but bound only with an override", async (t) => {
      const warn = t.mock.method(console, "warn", () => {});
      const plugin = await client.pushScript(`append-${name}.js`, APPEND_SCRIPT);
      assert.deepEqual([plugin.name, plugin.version, plugin.grade], [`append-${name}`, "1.0.0", 0]);

      await assert.rejects(client.createBucket(`${name}-lists`, { resolver: plugin.digest }), /not commutative/);
      await client.createBucket(`${name}-lists`, { resolver: plugin.digest, allowUnlawful: true });
      const logged = warn.mock.calls.map((call) => call.arguments[0]).join("\n");
      assert.match(logged, /rejoin: plugin append-\w+: fetch is not available/);
      assert.match(logged, /rejoin: bucket \w+-lists: .*not commutative/);
      const { warnings } = await client.bucket(`${name}-lists`, text).put("k", '{"items": [], "title": "new"}');
      assert.match(warnings.join(), /title/);
    });

    test("values whose ancestor is lost stay siblings", async () => {
      await client.createBucket(`${name}-behind`, {
        n: 1,
        resolver: "shopping-cart",
        edits: false,
        ancestors: 2,
        mergeOnPut: false,
      });
      const carts = client.bucket(`${name}-behind`, text);
      // One writer gets further ahead of the other than the bucket retains ancestors.
      const first = await carts.put("k", '{"items":{"milk":1}}');
      for (let puts = 0; puts < 3; puts++) {
        await carts.put("k", '{"items":{}}', { context: (await carts.get("k")).context });
      }
      await carts.put("k", '{"items":{"jam":1,"milk":1}}', { context: first.context });

      assert.equal((await carts.get("k")).kind, "siblings");
    });

    test("a resolver is bound by its name, with params, and can be downloaded", async () => {
      const plugin = await client.pushPlugin(MAX_PLUGIN);
      assert.deepEqual([plugin.name, plugin.grade], ["max", 2]);
      const params = '{"keep":"min"}';
      await client.createBucket(`${name}-least`, { resolver: { plugin: "max", params }, mergeOnPut: false });
      const least = client.bucket(`${name}-least`, json<number>());
      for (const value of [3, 7]) await least.put("k", value);

      const [item] = await least.batchGet(["k"]);
      assert.deepEqual(item?.ok && item.result.kind === "value" && [item.result.value, item.result.isMerged], [
        3,
        true,
      ]);
      const resolver = await least.resolver();
      assert.ok(resolver && MAX_PLUGIN.equals(resolver.wasm));
      assert.equal(text.decode(resolver.params), params);
      assert.equal(await numbers.resolver(), undefined);
      await assert.rejects(client.createBucket("x", { resolver: "unheard-of" }), { reason: "NO_SUCH_PLUGIN" });
    });

    test("a put returns what a merge has stored in its place", async () => {
      await client.createBucket(`${name}-greatest`, { resolver: "max", w: 3 });
      const greatest = client.bucket(`${name}-greatest`, json<number>());
      await greatest.put("k", 7);
      assert.equal((await greatest.put("k", 3)).merged?.value, 7);
      const [item] = await greatest.batchPut([{ key: "k", value: 5 }]);
      assert.equal(item?.ok && item.result.merged?.value, 7);
    });

    test("a bucket with last-write-wins returns no siblings", async () => {
      await client.createBucket(`${name}-latest`, { lastWriteWins: true });
      const latest = client.bucket(`${name}-latest`, text);
      for (const value of ["a", "b"]) await latest.put("k", value);
      assert.equal((await latest.get("k")).kind, "value");
    });

    test("creating a bucket again succeeds only with ifAbsent", async () => {
      await client.createBucket(name, { ifAbsent: true });
      await assert.rejects(client.createBucket(name), { name: "RefusedError", reason: "BUCKET_EXISTS" });
    });

    test("a batch of several groups keeps its order, its bytes and its attributes", async () => {
      const raw = client.bucket(name, bytes);
      const items = Array.from({ length: 140 }, (_, index) => {
        const value = Uint8Array.of(index, 255 - index);
        return { key: Uint8Array.of(0xff, index), value, metadata: { index: `${index}` }, ttlMs: HOUR_MS };
      });
      assert.ok((await raw.batchPut(items, { ack: "buffered" })).every(({ ok }) => ok));
      const found = (await raw.batchGet(items.map(({ key }) => key))).map((item, index) => {
        assert.ok(item.ok && item.result.kind === "value");
        const { value, metadata, expiresAt, writtenAt } = item.result;
        return {
          key: items[index]?.key,
          value: Uint8Array.from(value),
          metadata,
          ttlMs: Number(expiresAt) - Number(writtenAt),
        };
      });
      assert.deepEqual(found, items);
    });

    test("an update without a merge function refuses siblings", async () => {
      for (const value of [1, 2]) await numbers.put("siblings", value);
      await assert.rejects(
        numbers.update("siblings", () => 3),
        { name: "RefusedError", reason: "SIBLINGS" },
      );
    });

    test("an update starts again when a write comes between", async () => {
      const seen: (number | undefined)[] = [];
      const { value, siblings } = await numbers.update("raced", async (current) => {
        if (seen.push(current) === 1) await numbers.put("raced", 10);
        return (current ?? 0) + 1;
      });
      assert.deepEqual({ seen, value, siblings }, { seen: [undefined, 10], value: 11, siblings: 1 });
    });

    test("an update that is always overtaken fails, or says that it left a sibling if it is not strict", async (t) => {
      const rival = client.session().bucket(name, json<number>());
      // The first round of each update uses up its time. That of a request is not touched.
      const now = performance.now.bind(performance);
      let rounds = 0;
      t.mock.method(performance, "now", () => now() + Math.min(rounds, 2) * options.timeoutMs);
      const overtaken = async () => {
        await rival.put("contended", 1, { w: 3 });
        return ++rounds;
      };
      await assert.rejects(numbers.update("contended", overtaken), { reason: "CONDITION_FAILED" });
      const { siblings, isUnconditional } = await numbers.update("contended", overtaken, { strict: false });
      assert.deepEqual({ rounds, siblings, isUnconditional }, { rounds: 1 + 33, siblings: 2, isUnconditional: true });
    });

    test("an update changes the attributes that its options name, and keeps the others", async () => {
      await numbers.put("dressed", 1, { contentType: "x/y", metadata: { a: "b" }, ttlMs: HOUR_MS, w: 3 });
      await numbers.update("dressed", () => 2, { ttlMs: 0, metadata: undefined });
      const read = await numbers.get("dressed");
      assert.ok(read.kind === "value");
      assert.deepEqual([read.contentType, read.metadata, read.expiresAt], ["x/y", { a: "b" }, undefined]);
    });

    test("a bad argument stores nothing", async () => {
      const nothing = undefined as never;
      await numbers.put("kept", 1, { w: 3 });
      for (const bucket of [numbers, client.bucket(name, text), client.bucket(name, bytes)] as (typeof numbers)[]) {
        await assert.rejects(
          bucket.update("kept", () => nothing),
          TypeError,
        );
        await assert.rejects(bucket.put("kept", nothing), TypeError);
      }
      await assert.rejects(numbers.put("kept", 3, { ttlMs: -0.5 }), RangeError);
      await assert.rejects(client.counter(name).increment("kept", NaN), TypeError);
      await assert.rejects(numbers.put("kept", 3, { onlyIf: "missing" as never }), TypeError);
      await numbers.put("kept", 2, { w: 3 });
      await assert.rejects(
        numbers.update("kept", () => 3, { merge: () => nothing }),
        TypeError,
      );
      const read = await numbers.get("kept");
      assert.deepEqual(read.kind === "siblings" && read.siblings.map(({ value }) => value).sort(), [1, 2]);
    });

    test("a watch without discovery is refused if its nodes do not have every key", async (t) => {
      await client.createBucket(`${name}-single`, { n: 1 });
      const partial = await grpc.connect({ ...options, nodes: nodes.slice(0, 1), discover: false, tls: { ca } });
      t.after(() => partial.close());
      await assert.rejects(partial.bucket(`${name}-single`, text).watch(), { reason: "WRONG_NODE" });
      (await partial.bucket(name, text).watch()).close();
    });

    test("a codec's error reaches the caller as it is", async () => {
      await client.bucket(name, text).put("garbled", "{");
      await assert.rejects(numbers.get("garbled"), SyntaxError);
    });

    test("a put that is aborted before it is sent stores nothing", async () => {
      await assert.rejects(numbers.put("aborted", 1, { signal: AbortSignal.abort() }), { name: "AbortError" });
      assert.equal((await numbers.get("aborted")).kind, "absent");
    });

    test("a watch loses nothing while its reader is slow", async () => {
      await client.createBucket(`${name}-busy`, { ack: "buffered" });
      const busy = client.bucket(`${name}-busy`, text);
      const watch = await busy.watch();
      const missing = new Set(Array.from({ length: 300 }, (_, index) => `${index}`));
      const results = await busy.batchPut([...missing].map((key) => ({ key, value: "" })));
      const failed = results.find(({ ok }) => !ok);
      assert.equal(failed, undefined);
      for await (const event of watch) {
        // On a slow cluster, an event without dots comes first.
        if (event.kind === "changed" && event.dots.length === 0) continue;
        assert.ok(event.kind === "changed" && missing.delete(String(event.key)), JSON.stringify(event));
        if (missing.size === 0) break;
      }
      assert.equal(missing.size, 0);
    });

    test("a watch fails when its bucket is removed", async () => {
      const bucket = `${name}-removed`;
      await client.createBucket(bucket);
      const events = (await client.bucket(bucket, text).watch())[Symbol.asyncIterator]();
      await client.call(Buckets, (buckets, attempt) => buckets.remove({ bucket }, attempt));
      await assert.rejects(events.next(), { name: "RefusedError", reason: "BUCKET_REMOVED" });
    });

    test("a watch ends with its signal or its client, and a closed client refuses requests", async () => {
      const other = await connect();
      const idle = other.bucket(`${name}-least`, text);
      const controller = new AbortController();
      const [first, second] = [await idle.watch(controller), await idle.watch()].map((watch) =>
        watch[Symbol.asyncIterator]().next(),
      );
      controller.abort();
      assert.equal((await first)?.done, true);
      other.close();
      assert.equal((await second)?.done, true);
      await assert.rejects(idle.get("k"), { name: "RefusedError", reason: "CLOSED" });
    });
  });
}

test("a client certificate identifies the caller", async () => {
  const tls = { ca, cert: readFileSync(setting("REJOIN_CERT")), key: readFileSync(setting("REJOIN_KEY")) };
  const client = await grpc.connect({ nodes, tls, timeoutMs: 20_000 });
  await client.createBucket("certified");
  client.close();
});

test("a call never uses a stream that was opened with another token", { timeout: 120_000 }, async (t) => {
  let token = setting("REJOIN_TOKEN");
  const client = await grpc.connect({ ...options, token: () => token, tls: { ca } });
  t.after(() => client.close());
  const get = () => client.bucket("grpc", text).get("k");
  const shared = t.mock.method(SharedStream.prototype, "call");
  while (!(await shared.mock.calls.at(-1)?.result)) await Promise.all([get(), get()]);
  token = "unknown";
  await assert.rejects(get(), { name: "RefusedError" });
});

test("settings that would expose credentials are refused before anything is sent", async () => {
  await assert.rejects(grpc.connect({ nodes: "http://db.invalid:7001", token: "secret" }), /in plain text/);
  await assert.rejects(grpc.connect({ nodes: "http://127.0.0.1:1", tls: { ca } }), /is plain text/);
  await assert.rejects(grpc.connect({ nodes: [...nodes, "http://127.0.0.1:1"] }), /all https/);
});

function setting(name: string): string {
  return process.env[name] ?? assert.fail(`${name} is not set; run \`npm test\``);
}
