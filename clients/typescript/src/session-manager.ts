// The streams of one HTTP/2 connection, and the calls that wait for one. For Node only.
//
// Invariant: a call fails as `NotSent` only if no node can have processed it.

import { Http2SessionManager } from "@connectrpc/connect-node";
import { type ClientHttp2Stream, constants, type Http2Session } from "node:http2";
import { NotSent } from "./retry.ts";

/** A node accepts so many requests on a connection. Further ones wait here, because Node's queue gives none back. */
export const STREAMS_MAX = 64;
const PROBE_PATH = "/grpc.health.v1.Health/Check";

export class SessionManager extends Http2SessionManager {
  readonly #streams = new WeakMap<Http2Session, Set<ClientHttp2Stream>>();
  readonly #waiting = new Set<{ admit(): void; reject(error: Error): void }>();
  readonly #ofCalls = new Set<ClientHttp2Stream>();
  /** Those that have a stream, or are about to. Probes do not count. */
  #calls = 0;

  override async request(...request: Parameters<Http2SessionManager["request"]>) {
    const isProbe = request[1] === PROBE_PATH;
    if (!isProbe) await this.#reserve();
    let stream: ClientHttp2Stream;
    try {
      stream = await super.request(...request);
    } catch (error) {
      if (!isProbe) this.#release();
      throw error;
    }
    const { session } = stream;
    const streams = session && (this.#streams.get(session) ?? this.#observe(session));
    streams?.add(stream);
    if (!isProbe) this.#ofCalls.add(stream);
    this.#keepAliveForCalls(session);
    return stream.once("close", () => {
      streams?.delete(stream);
      if (this.#ofCalls.delete(stream)) this.#release();
      if (streams?.size) this.#keepAliveForCalls(session);
    });
  }

  override abort(reason?: Error): void {
    this.withdrawWaiting();
    super.abort(reason);
  }

  withdrawWaiting(): void {
    for (const { reject } of this.#waiting) reject(new NotSent("its connection has no room"));
    this.#waiting.clear();
  }

  #reserve(): Promise<void> | void {
    // A stream whose answer was not read to its end never reports that it is closed.
    if (this.#calls >= STREAMS_MAX) {
      for (const stream of this.#ofCalls) if (stream.closed && this.#ofCalls.delete(stream)) this.#release();
    }
    if (this.#calls >= STREAMS_MAX) return new Promise((admit, reject) => this.#waiting.add({ admit, reject }));
    this.#calls++;
  }

  #release(): void {
    const [next] = this.#waiting;
    if (next && this.#waiting.delete(next)) next.admit();
    else this.#calls--;
  }

  /** A probe alone does not keep the process running. */
  #keepAliveForCalls(session: Http2Session | undefined): void {
    if (this.#calls > 0) session?.ref();
    else session?.unref();
  }

  /** Tells the streams that a GOAWAY left out from those that were reset. Node reports both as REFUSED_STREAM. */
  #observe(session: Http2Session): Set<ClientHttp2Stream> {
    const streams = new Set<ClientHttp2Stream>();
    this.#streams.set(session, streams);
    // The library stops listening to a session that it has given up, and an error that nobody hears ends the process.
    session.on("error", () => {});
    session.on("goaway", (_code, lastId) => {
      for (const stream of streams) markIfLeftOut(stream, lastId);
    });
    return streams;
  }
}

/** A stream above the last id is never processed, and one that is still queued is never sent (RFC 9113, 6.8). */
function markIfLeftOut(stream: ClientHttp2Stream, lastId: number): void {
  const isQueued = !stream.closed && stream.state.state === constants.NGHTTP2_STREAM_STATE_IDLE;
  if (!isQueued && (stream.id ?? 0) <= lastId) return;
  stream.prependOnceListener("error", (error: NodeJS.ErrnoException) => {
    // Any other error may be the session's, which the accepted streams share.
    if (error.code === "ERR_HTTP2_STREAM_ERROR") error.cause = new NotSent("the connection was closing");
  });
}
