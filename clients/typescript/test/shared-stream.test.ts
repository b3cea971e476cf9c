// The rules of a shared stream, in orders of events that a real node does not show on demand.

import assert from "node:assert/strict";
import { PassThrough } from "node:stream";
import { test } from "node:test";
import { setImmediate } from "node:timers/promises";
import { create, type MessageInitShape } from "@bufbuild/protobuf";
import { PipelineCallsResponseSchema, PipelineMethod } from "../src/gen/rejoin/v1/pipeline_pb.js";
import { type Output, SharedStream } from "../src/shared-stream.js";

async function scriptedNode() {
  const replies = new PassThrough({ objectMode: true });
  let received: AsyncIterator<Output>;
  const stream = new SharedStream(
    (output) => {
      received = output[Symbol.asyncIterator]();
      return replies;
    },
    () => {},
  );
  const node = {
    receive: async (): Promise<Output> => (await received.next()).value,
    reply: (message: MessageInitShape<typeof PipelineCallsResponseSchema>) =>
      replies.write(create(PipelineCallsResponseSchema, message)),
    end: () => replies.end(),
    put: (timeoutMs = 60_000, signal?: AbortSignal) =>
      stream.call(PipelineMethod.PUT, new Uint8Array(), { timeoutMs, signal }),
  };
  await node.receive();
  node.reply({ ready: { callsMax: 3, callBytesMax: 1000, windowBytesMax: 1000, streamBytesMax: 1000n } });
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
