// The rules of a shared stream, in orders of events that a real node does not show on demand.

import assert from "node:assert/strict";
import { PassThrough } from "node:stream";
import { test } from "node:test";
import { setImmediate } from "node:timers/promises";
import { create, type MessageInitShape, toBinary } from "@bufbuild/protobuf";
import { Allowance, type Open, type Output } from "../src/allowance.ts";
import { groupsOf } from "../src/batch.ts";
import {
  PipelineCallsRequestSchema,
  PipelineCallsResponseSchema,
  PipelineMethod,
} from "../src/gen/rejoin/v1/pipeline_pb.js";
import { SharedStream } from "../src/shared-stream.ts";

/** A node behind a proxy that cuts off a request body. */
function behindBodyLimit(limitBytes: number): Open {
  return async function* (output) {
    yield create(PipelineCallsResponseSchema, { ready: {} });
    let bodyBytes = 0;
    for await (const message of output) {
      bodyBytes += toBinary(PipelineCallsRequestSchema, create(PipelineCallsRequestSchema, message)).length;
      if (bodyBytes > limitBytes) throw new Error("the stream was reset");
    }
  };
}

async function scriptedNode(bytesMax = 1000) {
  const allowance = new Allowance();
  await allowance.grow(behindBodyLimit(Infinity), new AbortController().signal);
  const replies = new PassThrough({ objectMode: true });
  let received: AsyncIterator<Output>;
  const stream = new SharedStream(
    (output) => {
      received = output[Symbol.asyncIterator]();
      return replies;
    },
    allowance,
    () => {},
  );
  const node = {
    stream,
    allowance,
    receive: async (): Promise<Output> => (await received.next()).value,
    reply: (message: MessageInitShape<typeof PipelineCallsResponseSchema>) =>
      replies.write(create(PipelineCallsResponseSchema, message)),
    end: () => replies.end(),
    put: (timeoutMs = 60_000, signal?: AbortSignal) =>
      stream.call(PipelineMethod.PUT, new Uint8Array(), { timeoutMs, signal }),
  };
  await node.receive();
  node.reply({
    ready: { callsMax: 3, callBytesMax: bytesMax, windowBytesMax: bytesMax, streamBytesMax: BigInt(bytesMax) },
  });
  while (!stream.isReady) await setImmediate();
  return node;
}

test("only calls that never start are handed back", async () => {
  const node = await scriptedNode();
  const [answered, lost, declined, beyondLimit] = [node.put(), node.put(), node.put(), node.put()];
  assert.equal((await node.receive()).calls?.length, 3);
  node.reply({ closing: { lastId: 2n } });
  node.reply({ replies: [{ id: 1n }, { id: 2n, more: true }] });
  node.end();
  await assert.rejects(lost, /stream ended/);
  assert.deepEqual(await Promise.all([answered, declined, beyondLimit]), [new Uint8Array(), undefined, undefined]);
});

test("a cancellation or a deadline ends only its own call", async (t) => {
  t.mock.method(performance, "now", () => 0);
  const node = await scriptedNode();
  const controller = new AbortController();
  const [cancelled, patient, hurried] = [node.put(60_000, controller.signal), node.put(), node.put(50)];
  assert.equal((await node.receive()).calls?.[2]?.deadlineMs, 50n);
  controller.abort();
  await assert.rejects(cancelled, /aborted/);
  await assert.rejects(hurried, /no answer/);
  assert.deepEqual((await node.receive()).cancel, [1n, 3n]);
  node.reply({ replies: [{ id: 1n }, { id: 3n }, { id: 2n }] });
  assert.deepEqual(await patient, new Uint8Array());
});

test("a stream whose node is silent is half-closed, and still awaits its calls", { timeout: 30_000 }, async () => {
  const node = await scriptedNode();
  const sent = node.put();
  await node.receive();
  assert.equal(await node.receive(), undefined);
  assert.equal(await node.put(), undefined);
  node.reply({ replies: [{ id: 1n }] });
  assert.deepEqual(await sent, new Uint8Array());
});

test("an old stream takes no call, even before its timer has fired", async (t) => {
  const now = t.mock.method(performance, "now", () => 0);
  const node = await scriptedNode();
  now.mock.mockImplementation(() => 2_000);
  const late = node.put(50);
  assert.ok(node.stream.isDraining);
  assert.equal(await late, undefined);
});

test("a stream carries no more than a trial has", async () => {
  for (const [limitBytes, provenBytes] of [
    [102_400, 64_000],
    [1_048_576, 1_008_000],
  ] as const) {
    const { stream, allowance } = await scriptedNode(1_000_000);
    const overAllowance = stream.call(PipelineMethod.PUT, new Uint8Array(16_000), { timeoutMs: 60_000 });
    assert.ok(stream.isDraining);
    assert.equal(await overAllowance, undefined);
    for (let round = 0; round < 5; round++) {
      await allowance.grow(behindBodyLimit(limitBytes), new AbortController().signal);
      allowance.onUsedUp(1_000_000);
    }
    assert.equal(allowance.provenBytes, provenBytes);
  }
});

test("a group of a batch stays below nginx's default body size, unless it is one request", () => {
  const sizes = [1_048_576, 600_000, 600_000, ...Array<number>(130).fill(1)];
  const requests = sizes.map((size) => ({ key: new Uint8Array(1), value: new Uint8Array(size) }));
  assert.deepEqual(
    [...groupsOf(requests)].map((group) => group.length),
    [1, 1, 128, 3],
  );
});
