// The retry rules for faults that a real node does not show on demand, against HTTP/2 servers that do.

import assert from "node:assert/strict";
import { once } from "node:events";
import { constants, createServer, type ServerHttp2Stream } from "node:http2";
import type { AddressInfo } from "node:net";
import { test, type TestContext } from "node:test";
import { create, toBinary } from "@bufbuild/protobuf";
import { Code, createClient } from "@connectrpc/connect";
import { runBatch } from "../src/batch.ts";
import { Bucket } from "../src/bucket.ts";
import type { BatchReply } from "../src/channel.ts";
import { text } from "../src/codec.ts";
import { Buckets } from "../src/gen/rejoin/v1/buckets_pb.js";
import { BatchPutResponseSchema } from "../src/gen/rejoin/v1/kv_pb.js";
import { GrpcChannel } from "../src/grpc.ts";
import { Nodes } from "../src/nodes.ts";
import { RetryBudget } from "../src/retry-budget.ts";
import { NodeStatus } from "../src/retry.ts";

type Behaviour = (stream: ServerHttp2Stream) => void;

const STREAMS_MAX = 64;
const OVERLOADED = new NodeStatus("busy", {
  code: Code.ResourceExhausted,
  reason: "OVERLOADED",
  metadata: { outcome: "not-stored" },
});

const hang: Behaviour = () => {};
const refuseStream: Behaviour = (stream) => stream.close(constants.NGHTTP2_REFUSED_STREAM);
/** Leaves this stream out of a GOAWAY. Node cannot name stream 0, so it must not be the first of its connection. */
const goAwayBefore: Behaviour = (stream) => stream.session!.goaway(constants.NGHTTP2_NO_ERROR, stream.id! - 2);
const goAwayAndRefuse: Behaviour = (stream) => {
  stream.session!.goaway(constants.NGHTTP2_NO_ERROR, stream.id);
  refuseStream(stream);
};
const failAsProxy: Behaviour = (stream) => stream.respond({ ":status": 503 }, { endStream: true });
/** Answers with a message whose fields all have their defaults. */
const succeed: Behaviour = (stream) => answer(stream, []);
/** Answers the first item of a batch with such a message. */
const succeedItem: Behaviour = (stream) => answer(stream, [0x12, 0]);

function answer(stream: ServerHttp2Stream, message: number[]): void {
  stream.respond({ "content-type": "application/grpc" }, { waitForTrailers: true });
  stream.on("wantTrailers", () => stream.sendTrailers({ "grpc-status": "0" }));
  stream.end(Buffer.from([0, 0, 0, 0, message.length, ...message]));
}

/** Two servers, at which the requests meet these behaviours in turn. `served` has the server of each request. */
async function serve(t: TestContext, ...behaviours: Behaviour[]) {
  const served: number[] = [];
  const urls = [];
  for (const number of [0, 1]) {
    const server = createServer({ settings: { maxConcurrentStreams: STREAMS_MAX } }).listen(0, "127.0.0.1");
    server.on("stream", (stream: ServerHttp2Stream, headers) => {
      const isProbe = headers[":path"] === "/grpc.health.v1.Health/Check";
      (isProbe ? succeed : behaviours[served.push(number) - 1])?.(stream.on("error", () => {}).resume());
    });
    await once(server, "listening");
    t.after(() => server.close());
    urls.push(`http://127.0.0.1:${(server.address() as AddressInfo).port}`);
  }
  const nodes = new Nodes({ nodes: urls, discover: false, timeoutMs: 60_000 }, (url) => new GrpcChannel(url, {}));
  t.after(() => nodes.close());
  return { urls, served, nodes, bucket: new Bucket("b", { nodes, codec: text }) };
}

const writes: Record<string, (client: { bucket: Bucket<string>; nodes: Nodes }) => Promise<unknown>> = {
  put: ({ bucket }) => bucket.put("k", "v"),
  batch: async ({ bucket }) => {
    const [item] = await bucket.batchPut([{ key: "k", value: "v" }]);
    if (!item?.ok) throw item?.error;
  },
  creation: ({ nodes }) =>
    nodes.call({ effect: "write" }, ({ transport }, attempt) => createClient(Buckets, transport).create({}, attempt)),
};

for (const [name, write] of Object.entries(writes)) {
  const accept = name === "batch" ? succeedItem : succeed;

  test(`a ${name} whose stream was refused is not sent again`, async (t) => {
    for (const refuse of [refuseStream, goAwayAndRefuse]) {
      const client = await serve(t, refuse, accept);
      await assert.rejects(write(client), { name: "UnknownOutcomeError" });
      assert.equal(client.served.length, 1);
    }
  });

  test(`a ${name} that a GOAWAY left out goes to the next node`, async (t) => {
    const client = await serve(t, goAwayBefore, accept);
    await write(client);
    assert.equal(new Set(client.served).size, 2);
  });
}

test("a put that is still queued at a GOAWAY is sent on a new connection", async (t) => {
  const held: ServerHttp2Stream[] = [];
  const hold: Behaviour = (stream) => {
    if (held.push(stream) < STREAMS_MAX) return;
    // The first GOAWAY of a node leaves no stream out.
    stream.session!.goaway(constants.NGHTTP2_NO_ERROR, 2 ** 31 - 1);
    held.forEach(succeed);
  };
  const { urls, served } = await serve(t, ...Array<Behaviour>(STREAMS_MAX).fill(hold), succeed);
  const nodes = new Nodes({ nodes: urls[0]!, timeoutMs: 60_000 }, (url) => new GrpcChannel(url, { pipelining: false }));
  t.after(() => nodes.close());
  const bucket = new Bucket("b", { nodes, codec: text });
  await Promise.all(Array.from({ length: STREAMS_MAX + 1 }, () => bucket.put("k", "v")));
  assert.equal(served.length, STREAMS_MAX + 1);
});

test("a collection without a name is refused", async (t) => {
  const { bucket } = await serve(t, succeed);
  await assert.rejects(bucket.changes({ collection: "" }).next(), { reason: "BAD_COLLECTION" });
});

test("a proxy's 503 is no proof that a put was not stored", async (t) => {
  const { bucket, served } = await serve(t, failAsProxy, succeed);
  await assert.rejects(bucket.put("k", "v"), { name: "UnknownOutcomeError", outcome: "unknown" });
  assert.equal(served.length, 1);
});

test("a put that is aborted in flight has an unknown outcome", async (t) => {
  const controller = new AbortController();
  const { bucket } = await serve(t, () => controller.abort());
  await assert.rejects(bucket.put("k", "v", { signal: controller.signal }), { name: "UnknownOutcomeError" });
});

test("a put whose token function fails is not stored", async (t) => {
  const { urls, served } = await serve(t, succeed);
  const token = () => Promise.reject(new Error("no token"));
  const nodes = new Nodes({ nodes: urls, timeoutMs: 500 }, (url) => new GrpcChannel(url, { token }));
  t.after(() => nodes.close());
  await assert.rejects(new Bucket("b", { nodes, codec: text }).put("k", "v"), { outcome: "not-stored" });
  assert.deepEqual(served, []);
});

test("a node that hangs leaves a get time for the next", async (t) => {
  const { bucket, served } = await serve(t, hang, succeed, succeed, succeed);
  assert.equal((await bucket.get("k", { timeoutMs: 4_000 })).kind, "absent");
  assert.notEqual(served[0], served[1]);
});

test("a request is repeated while a node compiles its plugin", async (t) => {
  const { nodes } = await serve(t);
  const info = {
    code: Code.FailedPrecondition,
    reason: "STAGING",
    metadata: { outcome: "not-stored", retry: "later" },
  };
  let attempts = 0;
  await nodes.call({ effect: "write" }, async () => {
    if (++attempts <= 3) throw new NodeStatus("still compiling", info);
  });
  assert.equal(attempts, 4);
});

test("a batch sends again only the puts that are known not to be stored", async (t) => {
  const { nodes } = await serve(t);
  const requests = ["stored", "overloaded"].map((name) => ({ name, key: text.encode(name) }));
  const sent: string[][] = [];
  async function* replies(names: string[]): AsyncIterable<BatchReply<string>> {
    const isFirst = sent.push(names) === 1;
    yield* names.map((name, index) =>
      isFirst && name === "overloaded" ? { index, error: OVERLOADED } : { index, response: name },
    );
  }
  const results = await runBatch(
    nodes,
    { effect: "write" },
    { requests, send: async (_, group) => replies(group.map(({ name }) => name)) },
  );
  assert.deepEqual(sent, [["stored", "overloaded"], ["overloaded"]]);
  assert.deepEqual(
    results,
    requests.map(({ name }) => ({ ok: true, result: name })),
  );
});

test("the unanswered puts of a broken batch have an unknown outcome, whatever broke it", async (t) => {
  const { nodes } = await serve(t);
  const requests = ["stored", "overloaded", "unanswered"].map((name) => ({ key: text.encode(name) }));
  const sent: string[][] = [];
  async function* replies(keys: string[]): AsyncIterable<BatchReply<string>> {
    const isFirst = sent.push(keys) === 1;
    yield { index: 0, response: "" };
    if (!isFirst) return;
    yield { index: 1, error: OVERLOADED };
    throw OVERLOADED;
  }
  const results = await runBatch(
    nodes,
    { effect: "write" },
    { requests, send: async (_, group) => replies(group.map(({ key }) => text.decode(key))) },
  );
  assert.deepEqual(sent, [["stored", "overloaded", "unanswered"], ["overloaded"]]);
  assert.deepEqual(
    results.map((item) => (item.ok ? "stored" : item.error.outcome)),
    ["stored", "stored", "unknown"],
  );
});

test("the error of a batch's item names the fate of its token", async (t) => {
  const value = { code: Code.Aborted, reason: "CONDITION_FAILED", outcome: "not-stored", writeToken: "spent" };
  const reply = toBinary(BatchPutResponseSchema, create(BatchPutResponseSchema, { outcome: { case: "error", value } }));
  const { bucket } = await serve(t, (stream) => answer(stream, [...reply]));
  const [item] = await bucket.batchPut([{ key: "k", value: "v" }]);
  assert.deepEqual(item?.ok || item?.error.metadata, { outcome: "not-stored", write_token: "spent" });
});

test("the reserve of retries is bounded, and ten requests earn one", () => {
  const budget = new RetryBudget();
  const retriesAfter = (requests: number) => {
    for (let request = 0; request < requests; request++) budget.onRequest();
    let retries = 0;
    while (budget.trySpend()) retries++;
    return retries;
  };
  assert.deepEqual([5_000, 9, 21].map(retriesAfter), [100, 0, 3]);
});

/** Makes a request whose first attempts fail with these reasons. */
function failThenSucceed(nodes: Nodes, timeoutMs: number, ...reasons: string[]): Promise<void> {
  return nodes.call({ effect: "idempotent", timeoutMs }, async () => {
    const reason = reasons.shift();
    if (reason) throw new NodeStatus("refused", { ...OVERLOADED.info, code: Code.Unavailable, reason });
  });
}

test("without a budget, an overloaded request is repeated only if it can wait", async (t) => {
  const { nodes } = await serve(t);
  const trySpend = t.mock.method(RetryBudget.prototype, "trySpend", () => false);
  await failThenSucceed(nodes, 60_000, "OVERLOADED", "DISK_FULL");
  assert.equal(trySpend.mock.callCount(), 1);
  // Shorter than the longest pause.
  await assert.rejects(failThenSucceed(nodes, 249, "OVERLOADED"), { name: "UnavailableError" });
});

test("an address of another cluster is reported once", async (t) => {
  const { nodes, urls } = await serve(t);
  const warn = t.mock.method(console, "warn", () => {});
  await failThenSucceed(nodes, 60_000, ...Array<string>(4).fill("WRONG_CLUSTER"));
  const reported = warn.mock.calls.map(({ arguments: [text] }) => /(\S+) leads to a node of another/.exec(text)?.[1]);
  assert.deepEqual(reported.sort(), urls.sort());
});
