// Mistakes that only plain JavaScript can make, over both transports. Runs under `clients/conformance/cluster.py --tls`.

import assert from "node:assert/strict";
import { randomUUID } from "node:crypto";
import { readFileSync } from "node:fs";
import { test, type TestContext } from "node:test";
import { json, text } from "../src/codec.js";
import { Buckets } from "../src/gen/rejoin/v1/buckets_pb.js";
import * as grpc from "../src/node.js";
import { encodeOperation } from "../src/values.js";
import * as web from "../src/web.js";
import { fetchTrusting } from "./fetch.js";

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
  test(`every call warns once of an unknown option, and succeeds, over ${transport}`, async (t) => {
    const warnings = listen(t);
    let count = 0;
    async function warns<T>(call: (unknown: object) => T): Promise<Awaited<T>> {
      const name = `${transport}Unknown${count++}`;
      const result = await call({ [name]: 1 });
      const named = warnings().map((line) => line.includes(`has no option \`${name}\``));
      assert.deepEqual(named, [true], String(call));
      return result;
    }
    const client = await warns(connect);
    t.after(() => client.close());
    const [plain, typed, edited] = [randomUUID(), randomUUID(), randomUUID()];
    await warns((o) => client.createBucket(plain, o));
    await warns((o) =>
      client.createBucket(randomUUID(), { resolver: { plugin: "shopping-cart", ...o }, edits: false }),
    );
    await warns((o) => client.call(Buckets, (stub, attempt) => stub.describe({ bucket: plain }, attempt), o));
    await client.createBucket(typed, { type: "set" });
    await client.createBucket(edited, { edits: true });

    const bucket = client.bucket(plain, text);
    await warns((o) => bucket.put("k", "v", o));
    await warns((o) => bucket.get("k", o));
    await warns((o) => bucket.update("k", () => "w", o));
    await warns((o) => bucket.delete("k", o));
    await warns((o) => bucket.batchGet(["k"], o));
    await warns((o) => bucket.batchPut([{ key: "a", value: "v" }], o));
    await warns((o) => bucket.batchPut([{ key: "b", value: "v", ...o }]));
    await warns((o) => bucket.scan(o));
    await warns((o) => bucket.keys(o));
    await warns((o) => bucket.changes(o));
    await warns((o) => bucket.resolver(o));
    await warns((o) => bucket.watch(o));

    const set = client.set(typed);
    await warns((o) => set.add("k", [1], o));
    await warns((o) => set.get("k", o));
    await warns((o) => set.size("k", o));
    await warns((o) => set.bucket.batchApply([{ key: "k", operation: { add: [2] } }], o));
    await warns((o) => set.bucket.batchApply([{ key: "k", operation: { add: [3] }, ...o }]));

    const document = await warns((o) => client.bucket(edited, json<{ a?: number }>()).open("k", o));
    document.value.a = 1;
    await warns((o) => document.save(o));
    await warns((o) => document.settle(o));
    await warns((o) => document.reload(o));
    await warns((o) => document.delete(o));
  });
}

test("a warning names the option that was meant, and is not repeated", async (t) => {
  const warnings = listen(t);
  const client = await transports.grpc({});
  t.after(() => client.close());
  const bucket = client.bucket(randomUUID(), text);
  await client.createBucket(bucket.name);
  const mistakes: object = { ifAbsent: true, ttl: 5, contxet: "", content_type: "a/b", absentValue: undefined };
  for (const key of ["a", "b"]) await bucket.put(key, "v", mistakes);
  const meant = warnings().map((line) => /did you mean `(.*)`/.exec(line)?.[1]);
  assert.deepEqual(meant, ['onlyIf: "absent"', "ttlMs", "context", "contentType"]);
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

test("each loss in JSON is named with its path, and the bytes stay the same", (t) => {
  const warnings = listen(t);
  const objects = [new Set([1]), new Map(), /a/, new Error("e"), new Date(NaN), Uint8Array.of(1), Buffer.of(1)];
  const others = [new URLSearchParams("a=1"), Object(NaN), { toJSON: () => new Set() }];
  for (const [index, lost] of [NaN, Infinity, undefined, () => 1, Symbol(), ...objects, ...others].entries()) {
    const value = { before: { a: [{}] }, [`f${index}`]: [0, lost] };
    assert.equal(text.decode(json().encode(value)), JSON.stringify(value));
    const paths = warnings().map((line) => line.split(" ")[1]);
    assert.deepEqual(paths, [`value.f${index}[1]`]);
  }
  encodeOperation({ add: new Set([1]) });
  assert.match(warnings().join(), /operation\.add is a Set/);
  const point = new (class {
    x = 1;
  })();
  json().encode({ absent: undefined, at: new Date(), point, empty: {}, bare: Object.create(null), none: null });
  assert.deepEqual(warnings(), []);
  json().encode(Array(1000).fill(-Infinity));
  assert.equal(warnings().length, 32);
});
