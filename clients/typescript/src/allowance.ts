// How many bytes a stream to one address may carry. For Node only.
//
// A proxy counts a whole stream as one request body, and cuts it off at its limit with the calls in flight. So the limit
// is found with trial streams, which carry only padding.
//
// Invariant: the allowance is never more than a trial stream has carried to the node.

import type { MessageInitShape } from "@bufbuild/protobuf";
import { createAsyncIterable } from "@connectrpc/connect/protocol";
import type * as pb from "./gen/rejoin/v1/pipeline_pb.js";

/** One message of padding, and the first allowance: small, because every client that pipelines sends it. */
const PADDING_BYTES = 16_000;
/** Four trials reach a node's own limit. */
const GROWTH = 4;
/** A proxy logs each trial that it cuts off, and its limit rarely changes. */
const RETRY_AFTER_MS = 300_000;
/** A node ignores the cancellation of a call that it does not know. This id takes ten bytes. */
const PADDING: Output = { cancel: Array<bigint>(PADDING_BYTES / 10).fill(2n ** 64n - 1n) };

export type Output = MessageInitShape<typeof pb.PipelineCallsRequestSchema>;
export type Open = (output: AsyncIterable<Output>, signal: AbortSignal) => AsyncIterable<pb.PipelineCallsResponse>;

/** Starts at nothing, and grows while streams use it up. */
export class Allowance {
  #provenBytes = 0;
  #wantedBytes = PADDING_BYTES;
  #retryAt = -Infinity;

  get provenBytes(): number {
    return this.#provenBytes;
  }

  onUsedUp(streamBytesMax: number): void {
    this.#wantedBytes = Math.min(GROWTH * this.#provenBytes, streamBytesMax);
  }

  /** Runs a trial, if one is due. */
  async grow(open: Open, signal: AbortSignal): Promise<void> {
    if (this.#wantedBytes <= this.#provenBytes || performance.now() < this.#retryAt) return;
    const messages = Math.ceil(this.#wantedBytes / PADDING_BYTES);
    if (await carries(open, messages, signal)) this.#provenBytes = messages * PADDING_BYTES;
    else this.#retryAt = performance.now() + RETRY_AFTER_MS;
  }
}

/** A node that ends the stream without `closing` or an error has read all of it. */
async function carries(open: Open, messages: number, signal: AbortSignal): Promise<boolean> {
  const padding = createAsyncIterable(Array<Output>(messages).fill(PADDING));
  let isCarried = false;
  try {
    for await (const { ready, closing } of open(padding, signal)) isCarried = ready !== undefined && !closing;
  } catch {
    return false;
  }
  return isCarried;
}
