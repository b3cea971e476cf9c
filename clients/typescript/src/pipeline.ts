// Lets the concurrent calls to one node share a stream, and decides when one is opened. `pipeline.proto` has the rules.
//
// Invariant: no call waits for a stream, and a call shares one only with calls that have the same token.

import { type DescMessage, type DescMethodUnary, fromBinary, type MessageShape, toBinary } from "@bufbuild/protobuf";
import { createClient } from "@connectrpc/connect";
import { Allowance, type Open } from "./allowance.ts";
import { type Attempt, type Channel, currentToken, type KeyCalls, type Token, withToken } from "./channel.ts";
import { Kv } from "./gen/rejoin/v1/kv_pb.js";
import { PipelineMethod, Pipeline as PipelineService } from "./gen/rejoin/v1/pipeline_pb.js";
import { NotSent } from "./retry.ts";
import { READY_TIMEOUT_MS, SharedStream } from "./shared-stream.ts";

/** Set by `pipeline.proto`. */
const REOPEN_AFTER_MS = 30_000;

/** Its streams end when the channel is closed. */
export class Pipeline implements KeyCalls {
  readonly get = this.#method(Kv.method.get, PipelineMethod.GET);
  readonly put = this.#method(Kv.method.put, PipelineMethod.PUT);
  readonly apply = this.#method(Kv.method.apply, PipelineMethod.APPLY);
  readonly delete = this.#method(Kv.method.delete, PipelineMethod.DELETE);
  readonly scan = this.#method(Kv.method.scan, PipelineMethod.SCAN);
  readonly #channel: Pick<Channel, "transport" | "open">;
  readonly #token: Token | undefined;
  #latest: { stream: SharedStream; token: string | undefined } | undefined;
  #allowance = new Allowance();
  #isOpening = false;
  #inProgress = 0;
  #pausedUntil = 0;

  constructor(channel: Pick<Channel, "transport" | "open">, token: Token | undefined) {
    this.#channel = channel;
    this.#token = token;
  }

  #method<I extends DescMessage, O extends DescMessage>(method: DescMethodUnary<I, O>, number: PipelineMethod) {
    return async (
      request: MessageShape<I>,
      { timeoutMs, signal, isAlone, headers }: Attempt,
    ): Promise<MessageShape<O>> => {
      const deadline = performance.now() + timeoutMs;
      const left = () => ({ timeoutMs: Math.ceil(deadline - performance.now()), signal });
      const token = await currentToken(this.#token);
      this.#inProgress++;
      try {
        const stream = isAlone ? undefined : this.#stream(token);
        if (stream) {
          const response = await stream.call(number, toBinary(method.input, request), left());
          if (response) return fromBinary(method.output, response);
          // The stream may have ended with its connection.
          await this.#channel.open(left()).catch((cause) => Promise.reject(new NotSent(cause)));
        }
        const leftMs = left().timeoutMs;
        if (leftMs <= 0 || signal?.aborted) throw new NotSent(new Error("the request ended before it was sent"));
        return (
          await this.#channel.transport.unary(method, signal, leftMs, headers, request as never, withToken(token))
        ).message;
      } finally {
        this.#inProgress--;
      }
    };
  }

  /** The stream that takes calls with this token. If there is none, one may be opened for later calls. */
  #stream(token: string | undefined): SharedStream | undefined {
    const latest = this.#latest;
    if (latest && !latest.stream.isDraining)
      return latest.stream.isReady && latest.token === token ? latest.stream : undefined;
    if (this.#inProgress > 1 && !this.#isOpening && performance.now() >= this.#pausedUntil) void this.#open(token);
    return undefined;
  }

  async #open(token: string | undefined): Promise<void> {
    const stub = createClient(PipelineService, this.#channel.transport);
    const open: Open = (output, signal) => stub.calls(output, { signal, contextValues: withToken(token) });
    const allowance = this.#allowance;
    this.#isOpening = true;
    await allowance.grow(open, AbortSignal.timeout(READY_TIMEOUT_MS));
    // A stream would connect again if the channel has been closed during the trial.
    const isOpen = await this.#channel.open({ timeoutMs: READY_TIMEOUT_MS }).then(
      () => true,
      () => false,
    );
    this.#isOpening = false;
    if (!isOpen || allowance.provenBytes === 0) this.#pause();
    else this.#latest = { stream: new SharedStream(open, allowance, () => this.#pause()), token };
  }

  #pause(): void {
    this.#pausedUntil = performance.now() + REOPEN_AFTER_MS;
    // The cause may be a proxy whose limit has been lowered.
    this.#allowance = new Allowance();
  }
}
