// A channel over gRPC: one HTTP/2 connection to one node for requests, and others for watches and feeds. For Node only.

import { EmptySchema } from "@bufbuild/protobuf/wkt";
import { Code, createClient, type Transport } from "@connectrpc/connect";
import { createAsyncIterable } from "@connectrpc/connect/protocol";
import { createGrpcTransport } from "@connectrpc/connect-node";
import type { SecureContextOptions } from "node:tls";
import {
  type Attempt,
  authorizer,
  type BatchReply,
  type Channel,
  type KeyCalls,
  REPLY_MIB_MAX,
  type Token,
  type WatchLease,
  type Upload,
} from "./channel.ts";
import {
  type ApplyRequest,
  type ChangesRequest,
  type GetRequest,
  type ItemError,
  Kv,
  type PutRequest,
} from "./gen/rejoin/v1/kv_pb.js";
import { Plugins } from "./gen/rejoin/v1/plugins_pb.js";
import { type Origin, originSender, withOrigin } from "./origin.ts";
import { Pipeline } from "./pipeline.ts";
import { NodeStatus } from "./retry.ts";
import { SessionManager, STREAMS_MAX } from "./session-manager.ts";

/** A node that does not answer pings is down. This is how a watch notices a dead connection. */
const PINGS = { pingIntervalMs: 10_000, pingTimeoutMs: 5_000 };
/** Fewer than a connection has streams, because one that has been cancelled counts until the node hears of it. */
const LEASES_MAX = 48;
/** A feed's connection stays open between two pages, but not for long after the last: a node limits its connections. */
const FEED_IDLE_MS = 60_000;
const PUSH_CHUNK_BYTES = 256 * 1024;
/** The cheapest request that a node answers. What it answers does not matter. */
const HEALTH_CHECK = {
  ...Kv.method.get,
  parent: { ...Kv, typeName: "grpc.health.v1.Health" },
  name: "Check",
  input: EmptySchema,
  output: EmptySchema,
};

/** PEM: `ca` signs the certificates of the nodes; `cert` and `key` identify this client. */
export type TlsOptions = Pick<SecureContextOptions, "ca" | "cert" | "key">;

interface Connection {
  session: SessionManager;
  transport: Transport;
  leases: number;
}

export class GrpcChannel implements Channel {
  readonly url: string;
  readonly transport: Transport;
  readonly kv: KeyCalls;
  readonly #session: SessionManager;
  readonly #security: { tls?: TlsOptions; token?: Token };
  readonly #origin: Origin;
  /** A node limits the streams of a connection, so watches that shared one with requests could block them. */
  readonly #watching = new Set<Connection>();
  /** As many as the most feeds at one time have needed. An idle one has no socket. */
  readonly #following = new Set<Connection>();
  #isClosed = false;

  constructor(
    url: string,
    { tls, token, pipelining = true }: { tls?: TlsOptions; token?: Token; pipelining?: boolean },
    origin: Origin = { pinned: "" },
  ) {
    this.url = url;
    this.#origin = origin;
    this.#security = { tls, token };
    const { session, transport } = this.#dial();
    this.#session = session;
    this.transport = transport;
    this.kv = pipelining ? new Pipeline(this, token) : createClient(Kv, transport);
  }

  open({ timeoutMs }: Attempt): Promise<void> {
    if (this.#isClosed) return Promise.reject(new Error("the connection was closed"));
    return new Promise((resolve, reject) => {
      const timer = setTimeout(() => reject(new Error(`no connection within ${timeoutMs} ms`)), timeoutMs);
      void this.#session.connect().then((state) => {
        clearTimeout(timer);
        if (state === "error") reject(this.#session.error() ?? new Error("the connection was closed"));
        else resolve();
      });
    });
  }

  async probe(signal: AbortSignal): Promise<void> {
    // The refusal of a distant node of another cluster would pass for silence, and no request would learn the cause.
    await this.transport.unary(HEALTH_CHECK, signal, undefined, undefined, {}, withOrigin(""));
  }

  withdrawWaiting(): void {
    this.#session.withdrawWaiting();
  }

  async batchGet(requests: GetRequest[], { signal, timeoutMs, headers }: Attempt) {
    const input = createAsyncIterable(requests);
    return repliesOf((await this.transport.stream(Kv.method.batchGet, signal, timeoutMs, headers, input)).message);
  }

  async batchPut(requests: PutRequest[], { signal, timeoutMs }: Attempt) {
    const input = createAsyncIterable(requests);
    return repliesOf((await this.transport.stream(Kv.method.batchPut, signal, timeoutMs, undefined, input)).message);
  }

  async batchApply(requests: ApplyRequest[], { signal, timeoutMs }: Attempt) {
    const input = createAsyncIterable(requests);
    return repliesOf((await this.transport.stream(Kv.method.batchApply, signal, timeoutMs, undefined, input)).message);
  }

  async push(upload: Upload, attempt: Attempt) {
    let response;
    for await (const { pushed } of createClient(Plugins, this.transport).upload(partsOf(upload), attempt)) {
      response ??= pushed;
    }
    if (!response) throw new Error("the upload ended without a result");
    return response;
  }

  async changes(request: ChangesRequest, attempt: Attempt) {
    const connection = this.#lease(this.#following, FEED_IDLE_MS);
    try {
      return await createClient(Kv, connection.transport).changes(request, attempt);
    } finally {
      connection.leases--;
    }
  }

  leaseForWatch(): WatchLease {
    const connection = this.#lease(this.#watching);
    const release = () => {
      if (--connection.leases > 0) return;
      this.#watching.delete(connection);
      connection.session.abort();
    };
    return { transport: connection.transport, release };
  }

  close(): void {
    this.#isClosed = true;
    this.#session.abort();
    for (const { session } of [...this.#watching, ...this.#following]) session.abort();
  }

  #lease(pool: Set<Connection>, idleMs?: number): Connection {
    const connection = [...pool].find(({ leases }) => leases < LEASES_MAX) ?? this.#dial(idleMs);
    pool.add(connection);
    connection.leases++;
    return connection;
  }

  #dial(idleConnectionTimeoutMs?: number): Connection {
    const limits = { peerMaxConcurrentStreams: STREAMS_MAX, maxSessionMemory: 2 * REPLY_MIB_MAX };
    const timers = { ...PINGS, idleConnectionTimeoutMs };
    const session = new SessionManager(this.url, timers, { ...this.#security.tls, ...limits });
    const transport = createGrpcTransport({
      baseUrl: this.url,
      sessionManager: session,
      interceptors: [authorizer(this.#security.token), originSender(this.#origin)],
      readMaxBytes: REPLY_MIB_MAX * 2 ** 20,
    });
    return { session, transport, leases: 0 };
  }
}

interface StreamedReply<Response> {
  index: bigint;
  outcome:
    | { case: "response"; value: Response }
    | { case: "error"; value: ItemError }
    | { case: undefined; value?: undefined };
}

async function* repliesOf<Response>(
  stream: AsyncIterable<StreamedReply<Response>>,
): AsyncIterable<BatchReply<Response>> {
  for await (const { index, outcome } of stream) {
    if (outcome.case === "response") yield { index: Number(index), response: outcome.value };
    if (outcome.case === "error") yield { index: Number(index), error: statusOfItem(outcome.value) };
  }
}

function statusOfItem({ code, message, reason, outcome, retry, writeToken }: ItemError): NodeStatus {
  const metadata = { outcome, ...(retry && { retry }), ...(writeToken && { write_token: writeToken }) };
  return new NodeStatus(message, { code: code as Code, reason, metadata });
}

async function* partsOf({ content, scriptName }: Upload) {
  yield { part: { case: "start", value: { sizeBytes: BigInt(content.length), scriptName } } } as const;
  for (let at = 0; at < content.length; at += PUSH_CHUNK_BYTES) {
    yield { part: { case: "chunk", value: content.subarray(at, at + PUSH_CHUNK_BYTES) } } as const;
  }
}
