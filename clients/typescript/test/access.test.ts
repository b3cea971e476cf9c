// `ifAbsent` for callers who may not create buckets, over both transports. Runs under `clients/conformance/cluster.py --tls`.

import assert from "node:assert/strict";
import { randomUUID } from "node:crypto";
import { readFileSync } from "node:fs";
import { after, describe, test } from "node:test";
import * as grpc from "../src/node.ts";
import * as web from "../src/web.ts";
import { fetchTrusting } from "./fetch.ts";

const REFUSAL = { name: "RefusedError", reason: "NOT_PERMITTED", message: /admin/ };

const setting = (name: string): string => process.env[name] ?? assert.fail(`${name} is not set`);
const ca = readFileSync(setting("REJOIN_CA"));
const options = { nodes: setting("REJOIN_NODES").split(","), timeoutMs: 20_000 };
const transports = {
  grpc: (token: string) => grpc.connect({ ...options, token, tls: { ca } }),
  web: (token: string) => web.connect({ ...options, token, fetch: fetchTrusting(ca) }),
};

for (const [name, connect] of Object.entries(transports)) {
  const admin = await connect(setting("REJOIN_TOKEN"));
  const reader = await connect(setting("REJOIN_READER_TOKEN"));
  const writer = await connect(setting("REJOIN_WRITER_TOKEN"));

  describe(`ifAbsent over ${name}`, { timeout: 300_000 }, () => {
    after(() => {
      for (const client of [admin, reader, writer]) client.close();
    });

    test("any role in an existing bucket is enough", async (t) => {
      const warn = t.mock.method(console, "warn", () => {});
      for (const given of [
        {},
        { type: "counter" },
        { resolver: "shopping-cart", edits: false, validator: "cart-validator" },
      ]) {
        const bucket = `app-${randomUUID()}`;
        await admin.createBucket(bucket, given);
        for (const client of [reader, writer]) {
          warn.mock.resetCalls();
          await client.createBucket(bucket, { ...given, ifAbsent: true });
          assert.equal(warn.mock.callCount(), 0);
          await assert.rejects(client.createBucket(bucket, { resolver: "grow-only-set", ifAbsent: true }), {
            reason: "BUCKET_DIFFERS",
            message: /not "grow-only-set"/,
          });
          await assert.rejects(client.createBucket(bucket, given), REFUSAL);
        }
      }
    });

    test("an absent or invisible bucket keeps the refusal of its creation", async () => {
      const invisible = randomUUID();
      await admin.createBucket(invisible);
      await assert.rejects(writer.createBucket(invisible, { ifAbsent: true }), REFUSAL);
      const absent = { ...REFUSAL, message: /no bucket app-absent/ };
      await assert.rejects(writer.createBucket("app-absent", { ifAbsent: true }), absent);
    });
  });
}
