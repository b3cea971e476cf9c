// A batch over HTTP is JSON that the client writes field by field, so it could leave an option out.

import assert from "node:assert/strict";
import { test } from "node:test";
import { create } from "@bufbuild/protobuf";
import { Bucket, type WriteOptions } from "../src/bucket.ts";
import { text } from "../src/codec.ts";
import { ApplyRequestSchema, PutRequestSchema } from "../src/gen/rejoin/v1/kv_pb.js";
import { GrpcWebChannel } from "../src/grpc-web.ts";
import { Nodes, type RequestOptions } from "../src/nodes.ts";

const OPTIONS: Required<Omit<WriteOptions, keyof RequestOptions>> = {
  w: 3,
  pw: 2,
  dw: 1,
  ack: "durable",
  quorum: "local",
  writeZones: 1,
  requireFirstPrimary: true,
};

test("batches over HTTP send every option of a write", async (t) => {
  const lines: Record<string, unknown>[] = [];
  const record: typeof fetch = async (_, init) => {
    lines.push(JSON.parse(await new Response(init?.body).text()));
    return Response.json({ index: 0, context: "" });
  };
  t.mock.method(GrpcWebChannel.prototype, "open", async () => {});
  t.mock.method(GrpcWebChannel.prototype, "probe", async () => {});
  const cluster = { nodes: ["http://unused.invalid"], discover: false };
  const nodes = new Nodes(cluster, (url) => new GrpcWebChannel(url, { fetch: record }));
  t.after(() => nodes.close());

  const bucket = new Bucket("b", { nodes, codec: text });
  await bucket.batchPut([{ key: "k", value: "v" }], OPTIONS);
  await bucket.batchApply([{ key: "k", operation: {} }], OPTIONS);
  for (const [option, value] of Object.entries(OPTIONS)) {
    const field = option.replace(/[A-Z]/g, "_$&").toLowerCase();
    const sent = lines.map((line) => line[field]);
    assert.deepEqual(sent, [value, value], field);
  }
});

test("items with a write token do not go as JSON, which has no field for it", async () => {
  const sent: [string, boolean][] = [];
  const record: typeof fetch = async (url, init) => {
    sent.push([new URL(String(url)).pathname, (await new Response(init?.body).text()).includes("the token")]);
    return new Response(null, { status: 503 });
  };
  const channel = new GrpcWebChannel("http://unused.invalid", { fetch: record });
  const fields = { bucket: "b", writeToken: text.encode("the token") };
  await channel.batchPut([create(PutRequestSchema, fields)], { timeoutMs: 60_000 });
  await channel.batchApply([create(ApplyRequestSchema, fields)], { timeoutMs: 60_000 });
  assert.deepEqual(sent, [
    ["/rejoin.v1.Kv/Put", true],
    ["/rejoin.v1.Kv/Apply", true],
  ]);
});
