// The calls on one stream of a pipeline. For Node only.
//
// Invariant: a call is handed back for a unary attempt only if it was never sent, or the node said that it never starts.

import { setImmediate } from "node:timers/promises";
import type { MessageInitShape } from "@bufbuild/protobuf";
import { ConnectError } from "@connectrpc/connect";
import type { Allowance, Open, Output } from "./allowance.ts";
import { type Attempt, REPLY_MIB_MAX } from "./channel.ts";
import type * as pb from "./gen/rejoin/v1/pipeline_pb.js";
import { decodeDetails } from "./retry.ts";

/** These three are set by `pipeline.proto`. */
export const READY_TIMEOUT_MS = 2_000;
const CALL_OVERHEAD_BYTES = 64;
const TIMEOUT_HANDSHAKES_MIN = 10;
/** An open stream keeps the process from exiting, so it ends soon after its last call. */
const IDLE_MS = 500;
/**
 * How long a stream takes calls. A proxy keeps a stream at its node even if that is frozen, and ends it at an idle
 * timeout or some time after a reload. A unary call is routed and timed afresh.
 */
const AGE_MS_MAX = 2_000;

/** `undefined`: the call never starts. */
type Outcome = Uint8Array | Error | undefined;

interface Call {
  sizeBytes: number;
  parts: Uint8Array[];
  replyBytes: number;
  settle(outcome: Outcome): void;
}

export class SharedStream {
  readonly #end = new AbortController();
  readonly #calls = new Map<bigint, Call>();
  readonly #unsent = new Map<bigint, MessageInitShape<typeof pb.PipelineCallSchema>>();
  readonly #cancelled: bigint[] = [];
  readonly #openedAt = performance.now();
  readonly #allowance: Allowance;
  #ready: { limits: pb.PipelineReady; at: number } | undefined;
  #isDraining = false;
  #timer = setTimeout(() => this.#end.abort(), READY_TIMEOUT_MS);
  #ageTimer: NodeJS.Timeout | undefined;
  #wakeSender = () => {};
  #lastId = 0n;
  #windowBytes = 0;
  #streamBytes = 0;

  /** Calls `onFailure` if the stream never becomes ready, or loses a call. */
  constructor(open: Open, allowance: Allowance, onFailure: () => void) {
    this.#allowance = allowance;
    void this.#run(open, onFailure);
  }

  get isReady(): boolean {
    return this.#ready !== undefined;
  }

  /** Whether it takes no more calls. */
  get isDraining(): boolean {
    return this.#isDraining;
  }

  /** The encoded response, or `undefined` if the call never starts. Fails as the unary call would. */
  async call(
    method: pb.PipelineMethod,
    request: Uint8Array,
    { timeoutMs, signal }: Attempt,
  ): Promise<Uint8Array | undefined> {
    const ready = this.#ready;
    const sizeBytes = request.length + CALL_OVERHEAD_BYTES;
    if (!ready || signal?.aborted || timeoutMs < TIMEOUT_HANDSHAKES_MIN * (ready.at - this.#openedAt)) return undefined;
    // The timer is late if the event loop has been blocked.
    if (performance.now() >= ready.at + AGE_MS_MAX) this.#drain();
    const deadlineMs = BigInt(Math.max(1, Math.floor(performance.now() + timeoutMs - ready.at)));
    if (!this.#reserve(sizeBytes, ready.limits)) return undefined;
    const id = ++this.#lastId;
    const timer = setTimeout(() => this.#abandon(id, `no answer within ${timeoutMs} ms`), timeoutMs);
    const abort = () => this.#abandon(id, "the call was aborted");
    signal?.addEventListener("abort", abort);
    this.#unsent.set(id, { id, method, request, deadlineMs });
    this.#wakeSender();
    const outcome = await new Promise<Outcome>((settle) =>
      this.#calls.set(id, { sizeBytes, parts: [], replyBytes: 0, settle }),
    );
    clearTimeout(timer);
    signal?.removeEventListener("abort", abort);
    if (outcome instanceof Error) throw outcome;
    return outcome;
  }

  async #run(open: Open, onFailure: () => void): Promise<void> {
    try {
      for await (const message of open(this.#output(), this.#end.signal)) this.#onMessage(message);
    } catch {
      // The stream's own status says nothing about the calls that it carried, so no caller may see it.
    }
    if (!this.#ready || this.#calls.size > this.#unsent.size) onFailure();
    for (const id of this.#calls.keys()) this.#abandon(id, "the stream ended before the call was answered");
    this.#drain();
  }

  async *#output(): AsyncGenerator<Output> {
    yield {};
    for (;;) {
      if (this.#unsent.size + this.#cancelled.length > 0) {
        const calls = [...this.#unsent.values()];
        this.#unsent.clear();
        yield { calls, cancel: this.#cancelled.splice(0) };
      } else if (this.#isDraining) {
        return;
      } else {
        await new Promise<void>((wake) => {
          this.#wakeSender = wake;
        });
        // The calls of one turn of the event loop share a message.
        await setImmediate();
      }
    }
  }

  #reserve(sizeBytes: number, limits: pb.PipelineReady): boolean {
    const roomBytes = Math.min(limits.callBytesMax, limits.windowBytesMax - this.#windowBytes);
    if (this.#isDraining || this.#calls.size >= limits.callsMax || sizeBytes > roomBytes) return false;
    const streamBytesMax = Number(limits.streamBytesMax);
    if (this.#streamBytes + sizeBytes > Math.min(streamBytesMax, this.#allowance.provenBytes)) {
      this.#allowance.onUsedUp(streamBytesMax);
      this.#drain();
      return false;
    }
    this.#windowBytes += sizeBytes;
    this.#streamBytes += sizeBytes;
    return true;
  }

  #onMessage({ ready, replies, closing }: pb.PipelineCallsResponse): void {
    if (ready && !this.#ready && !this.#end.signal.aborted) {
      this.#ready = { limits: ready, at: performance.now() };
      clearTimeout(this.#timer);
      this.#timer = setTimeout(() => this.#calls.size === 0 && this.#drain(), IDLE_MS).unref();
      this.#ageTimer = setTimeout(() => this.#drain(), AGE_MS_MAX).unref();
    }
    for (const reply of replies) this.#onReply(reply);
    if (!closing) return;
    for (const id of this.#calls.keys()) if (id > closing.lastId) this.#finish(id, undefined);
    this.#drain();
  }

  #onReply({ id, response, more, error }: pb.PipelineReply): void {
    const call = this.#calls.get(id);
    if (!call) return;
    call.parts.push(response);
    call.replyBytes += response.length;
    if (error) this.#finish(id, errorOf(error));
    else if (call.replyBytes > REPLY_MIB_MAX * 2 ** 20) this.#abandon(id, `the reply has over ${REPLY_MIB_MAX} MiB`);
    else if (!more) this.#finish(id, responseOf(call));
  }

  #abandon(id: bigint, message: string): void {
    if (this.#unsent.has(id)) {
      this.#finish(id, undefined);
    } else if (this.#calls.has(id)) {
      this.#cancelled.push(id);
      this.#wakeSender();
      this.#finish(id, new Error(message));
    }
  }

  #finish(id: bigint, outcome: Outcome): void {
    const call = this.#calls.get(id);
    if (!call) return;
    this.#calls.delete(id);
    this.#unsent.delete(id);
    this.#windowBytes -= call.sizeBytes;
    call.settle(outcome);
    if (this.#isDraining) this.#drain();
    else if (this.#calls.size === 0) this.#timer.refresh();
  }

  #drain(): void {
    this.#isDraining = true;
    clearTimeout(this.#timer);
    clearTimeout(this.#ageTimer);
    this.#wakeSender();
    if (this.#calls.size === 0) this.#end.abort();
  }
}

/** Always a copy: a value is a view of its response, and must not keep those of other calls alive or expose them. */
function responseOf({ parts, replyBytes }: Call): Uint8Array {
  const response = new Uint8Array(replyBytes);
  let offset = 0;
  for (const part of parts) {
    response.set(part, offset);
    offset += part.length;
  }
  return response;
}

function errorOf({ code, message, details }: pb.PipelineError): Error {
  return Object.assign(new ConnectError(message, code), { details: decodeDetails(details) });
}
