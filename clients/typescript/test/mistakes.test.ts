// Mistakes that only plain JavaScript can make, over both transports. Runs under `clients/conformance/cluster.py --tls`.

import assert from "node:assert/strict";
import { randomUUID } from "node:crypto";
import { readFileSync } from "node:fs";
import { test, type TestContext } from "node:test";
import { json, text } from "../src/codec.ts";
import { Buckets } from "../src/gen/rejoin/v1/buckets_pb.js";
import * as grpc from "../src/node.ts";
import { encodeOperation } from "../src/values.ts";
import * as web from "../src/web.ts";
import { fetchTrusting } from "./fetch.ts";

const setting = (name: string): string => process.env[name] ?? assert.fail(`${name} is not set`);
const ca = readFileSync(setting("REJOIN_CA"));
const options = { nodes: setting("REJOIN_NODES").split(","), token: setting("REJOIN_TOKEN"), timeoutMs: 20_000 };
const transports = {
  grpc: (more: object) => grpc.connect({ ...options, ...more, tls: { ca } }),
  web: (more: object) => web.connect({ ...options, ...more, fetch: fetchTrusting(ca) }),
};
const KEEP = readFileSync(new URL("../../conformance/keep.js", import.meta.url), "utf8");

/** Returns a function that takes the warnings so far. */
function listen(t: TestContext): () => string[] {
  const logged: string[] = [];
  t.mock.method(console, "warn", (line: string) => logged.push(line));
  return () => logged.splice(0);
}

for (const [transport, connect] of Object.entries(transports)) {
  test(`every call refuses an unknown option, over ${transport}`, async (t) => {
    async function refuses<T>(call: (options: object) => T): Promise<Awaited<T>> {
      await assert.rejects(async () => call({ unknown: 1 }), /^TypeError: .* has no option `unknown`/, String(call));
      return await call({});
    }
    const client = await refuses(connect);
    t.after(() => client.close());
    const [plain, typed, edited] = [randomUUID(), randomUUID(), randomUUID()];
    await refuses((o) => client.createBucket(plain, o));
    await refuses((o) =>
      client.createBucket(randomUUID(), { resolver: { plugin: "shopping-cart", ...o }, edits: false }),
    );
    await refuses((o) => client.call(Buckets, (stub, attempt) => stub.describe({ bucket: plain }, attempt), o));
    await client.createBucket(typed, { type: "set" });
    await client.createBucket(edited, { edits: true });

    const bucket = client.bucket(plain, text);
    await refuses((o) => bucket.put("k", "v", o));
    await refuses((o) => bucket.get("k", o));
    await refuses((o) => bucket.update("k", () => "w", o));
    await refuses((o) => bucket.delete("k", o));
    await refuses((o) => bucket.batchGet(["k"], o));
    await refuses((o) => bucket.batchPut([{ key: "a", value: "v" }], o));
    await refuses((o) => bucket.batchPut([{ key: "b", value: "v", ...o }]));
    await refuses((o) => bucket.scan(o));
    await refuses((o) => bucket.keys(o));
    await refuses((o) => bucket.changes(o));
    await refuses((o) => bucket.resolver(o));
    await refuses((o) => bucket.watch(o));

    const set = client.set(typed);
    await refuses((o) => set.add("k", [1], o));
    await refuses((o) => set.get("k", o));
    await refuses((o) => set.size("k", o));
    await refuses((o) => set.bucket.batchApply([{ key: "k", operation: { add: [2] } }], o));
    await refuses((o) => set.bucket.batchApply([{ key: "k", operation: { add: [3] }, ...o }]));

    const document = await refuses((o) => client.bucket(edited, json<{ a?: number }>()).open("k", o));
    document.value.a = 1;
    await refuses((o) => document.save(o));
    await refuses((o) => document.settle(o));
    await refuses((o) => document.saveCopy({ a: 2 }, o));
    await refuses((o) => document.reload(o));
    await refuses((o) => document.delete(o));
  });
}

test("the error names the option that was meant, and nothing is stored", async (t) => {
  const client = await transports.grpc({});
  t.after(() => client.close());
  const bucket = client.bucket(randomUUID(), text);
  await client.createBucket(bucket.name);
  const meanings = { ifAbsent: 'onlyIf: "absent"', ttl: "ttlMs", contxet: "context", content_type: "contentType" };
  for (const [name, meant] of Object.entries(meanings)) {
    await assert.rejects(bucket.put("k", "v", { [name]: 1 }), { message: new RegExp(`did you mean \`${meant}\``) });
  }
  assert.equal((await bucket.get("k", { absentValue: undefined } as object)).kind, "absent");
});

test("a token without TLS does not go to a platform's fetch that uses a proxy", async (t) => {
  const { env } = process;
  t.after(() => Object.assign(process, { env }));
  const fetched = t.mock.method(globalThis, "fetch", async () => new Response(null, { status: 503 }));
  const connect = () => web.connect({ nodes: "http://127.0.0.1:1", token: "secret", timeoutMs: 100 });
  process.env = { NODE_USE_ENV_PROXY: "1", http_proxy: "http://proxy.invalid" };
  await assert.rejects(connect(), /through the proxy in http_proxy/);
  assert.equal(fetched.mock.callCount(), 0);
  process.env.no_proxy = "localhost, 127.0.0.1";
  await assert.rejects(connect(), { name: "UnavailableError" });
});

test("an existing bucket warns that it keeps its earlier rule", async (t) => {
  const warnings = listen(t);
  const client = await transports.grpc({});
  t.after(() => client.close());
  const name = `r${randomUUID()}`;
  const first = await client.pushScript(`${name}.js`, KEEP.replace("kept", name));
  for (const validator of [name, name, first.digest]) await client.createBucket(name, { validator, ifAbsent: true });
  assert.deepEqual(warnings(), []);
  const second = await client.pushScript(`${name}.js`, KEEP.replace("kept", `${name}!`));
  for (const validator of [name, second.digest]) {
    await client.createBucket(name, { validator, ifAbsent: true });
    assert.match(warnings().join(), /@1\.0\.0", not ".*`rejoin deploy`/);
  }
});

test("each loss in JSON is refused with its path", () => {
  const objects = [new Set([1]), new Map(), /a/, new Error("e"), new Date(NaN), Uint8Array.of(1), Buffer.of(1)];
  const others = [new URLSearchParams("a=1"), Object(NaN), { toJSON: () => new Set() }];
  for (const [index, lost] of [NaN, Infinity, undefined, () => 1, Symbol(), ...objects, ...others].entries()) {
    const value = { before: { a: [{}] }, [`f${index}`]: [0, lost] };
    assert.throws(() => json().encode(value), new RegExp(`^TypeError: value.f${index}\\[1\\] is `));
  }
  assert.throws(() => encodeOperation({ add: new Set([1]) }), /operation\.add is a Set/);
  assert.throws(() => encodeOperation({ add: undefined }), /operation\.add is undefined/);
  assert.throws(() => text.encode("😀".slice(0, 1)), /surrogate/);
  const point = new (class {
    x = 1;
  })();
  const value = { absent: undefined, at: new Date(), point, empty: {}, bare: Object.create(null), none: null };
  assert.equal(text.decode(json().encode(value)), JSON.stringify(value));
});
