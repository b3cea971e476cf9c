// A channel over `fetch`: gRPC-Web, and the HTTP API for batches and uploads, because browsers cannot stream a request.

import { fromJsonString } from "@bufbuild/protobuf";
import { createClient, type Transport } from "@connectrpc/connect";
import { createAsyncIterable } from "@connectrpc/connect/protocol";
import { createGrpcWebTransport } from "@connectrpc/connect-web";
import {
  type Attempt,
  authorize,
  authorizer,
  type BatchReplies,
  type BatchReply,
  type Channel,
  type KeyCalls,
  type Token,
  type WatchLease,
  type Upload,
} from "./channel.ts";
import { Buckets } from "./gen/rejoin/v1/buckets_pb.js";
import { type ApplyRequest, type ChangesRequest, type GetRequest, Kv, type PutRequest } from "./gen/rejoin/v1/kv_pb.js";
import { PushResponseSchema } from "./gen/rejoin/v1/plugins_pb.js";
import { decodeApplyReplies, decodeGetReplies, decodeProblem, decodePutReplies } from "./http-api.ts";
import { encodeBatchApply, encodeBatchGet, encodeBatchPut } from "./http-api.ts";
import { statusOf } from "./retry.ts";

/** For so long after its last answer, a node counts as connected, unless a request has failed since. */
const REACHABLE_MS = 1_000;

/** `fetch` cannot ping. A watch that has heard nothing for so long resumes from its position, in case its link is dead. */
const WATCH_SILENCE_MS_MAX = 15_000;

export class GrpcWebChannel implements Channel {
  readonly url: string;
  readonly isOfPage = true;
  readonly transport: Transport;
  readonly kv: KeyCalls;
  readonly #token: Token | undefined;
  readonly #platformFetch: typeof fetch;
  #reachableUntil = 0;

  constructor(url: string, options: { token?: Token; fetch?: typeof fetch }) {
    this.url = url;
    this.#token = options.token;
    this.#platformFetch = options.fetch ?? fetch;
    this.transport = createGrpcWebTransport({
      baseUrl: url,
      fetch: this.#fetch,
      interceptors: [authorizer(this.#token)],
    });
    this.kv = createClient(Kv, this.transport);
  }

  /** A failed `fetch` does not say whether the request went out. A probe turns most such writes into `not-stored`. */
  async open(attempt: Attempt): Promise<void> {
    if (performance.now() < this.#reachableUntil) return;
    try {
      await createClient(Buckets, this.transport).describe({}, attempt);
    } catch (error) {
      if (!statusOf(error)) throw error;
    }
  }

  async probe(signal: AbortSignal): Promise<void> {
    await createClient(Buckets, this.transport).describe({}, { signal });
  }

  /** The platform does not say which requests it has yet to send. */
  withdrawWaiting(): void {}

  async batchGet(requests: GetRequest[], attempt: Attempt) {
    const { path, body } = encodeBatchGet(requests);
    return decodeGetReplies(await this.#post(path, body, attempt));
  }

  async batchPut(requests: PutRequest[], attempt: Attempt) {
    // A line of the HTTP API's batch cannot carry a write token, or the condition of a put.
    if (requests.some(({ condition, writeToken }) => condition || writeToken.length > 0)) {
      return repliesOf(requests.map((request) => this.kv.put(request, attempt)));
    }
    const { path, body } = encodeBatchPut(requests);
    return decodePutReplies(await this.#post(path, body, attempt));
  }

  async batchApply(requests: ApplyRequest[], attempt: Attempt) {
    if (requests.some(({ writeToken, isRepeat }) => writeToken.length > 0 || isRepeat)) {
      return repliesOf(requests.map((request) => this.kv.apply(request, attempt)));
    }
    const { path, body } = encodeBatchApply(requests);
    return decodeApplyReplies(await this.#post(path, body, attempt));
  }

  async push({ content, scriptName }: Upload, attempt: Attempt) {
    const query = scriptName ? `?${new URLSearchParams({ script: scriptName })}` : "";
    const body = new Blob([new Uint8Array(content)], { type: scriptName ? "text/javascript" : "application/wasm" });
    const response = await this.#post(`/v1/plugins${query}`, body, attempt);
    return fromJsonString(PushResponseSchema, response, { ignoreUnknownFields: true });
  }

  changes(request: ChangesRequest, attempt: Attempt) {
    return createClient(Kv, this.transport).changes(request, attempt);
  }

  leaseForWatch(): WatchLease {
    return { transport: this.transport, silenceMsMax: WATCH_SILENCE_MS_MAX, release() {} };
  }

  /** The platform owns the connections. */
  close(): void {}

  readonly #fetch: typeof fetch = async (input, init) => {
    try {
      const response = await this.#platformFetch.call(undefined, input, init);
      this.#reachableUntil = performance.now() + REACHABLE_MS;
      return response;
    } catch (error) {
      this.#reachableUntil = 0;
      throw error;
    }
  };

  /** Returns the body of a successful response. */
  async #post(path: string, body: Blob, { signal, timeoutMs }: Attempt): Promise<string> {
    const headers = new Headers({ "rejoin-timeout": `${timeoutMs}ms` });
    await authorize(headers, this.#token);
    signal?.throwIfAborted();
    const request = new AbortController();
    signal?.addEventListener("abort", () => request.abort(signal.reason), { signal: request.signal });
    const timer = setTimeout(() => request.abort(new Error(`no answer within ${timeoutMs} ms`)), timeoutMs);
    try {
      const response = await this.#fetch(this.url + path, { method: "POST", headers, body, signal: request.signal });
      if (response.ok) return await response.text();
      const isProblem = response.headers.get("content-type")?.startsWith("application/problem+json");
      throw isProblem ? decodeProblem(await response.json()) : new Error(`HTTP status ${response.status}`);
    } finally {
      clearTimeout(timer);
      request.abort();
    }
  }
}

/** A write that fails without a node's status gets no reply, which makes its outcome unknown. */
async function repliesOf<Response>(writes: Promise<Response>[]): BatchReplies<Response> {
  const replies = (await Promise.allSettled(writes)).flatMap((outcome, index): BatchReply<Response>[] => {
    if (outcome.status === "fulfilled") return [{ index, response: outcome.value }];
    const error = statusOf(outcome.reason);
    return error ? [{ index, error }] : [];
  });
  return createAsyncIterable(replies);
}
