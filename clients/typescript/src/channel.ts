// What the client needs from a connection to one node. `grpc.ts` provides it in Node, `grpc-web.ts` in browsers.

import type { MessageShape } from "@bufbuild/protobuf";
import {
  type ContextValues,
  createContextKey,
  createContextValues,
  type Interceptor,
  type Transport,
} from "@connectrpc/connect";
import type {
  ApplyRequest,
  ApplyResponse,
  ChangesRequest,
  ChangesResponse,
  GetRequest,
  GetResponse,
  Kv,
  PutRequest,
  PutResponse,
} from "./gen/rejoin/v1/kv_pb.js";
import type { PushResponse } from "./gen/rejoin/v1/plugins_pb.js";
import { type NodeStatus, NotSent } from "./retry.ts";

/** The largest reply of a node: all siblings of the largest object, twice. */
export const REPLY_MIB_MAX = 112;
const FIXED_TOKEN = createContextKey<string | undefined>(undefined);

/** A bearer token, or a function that returns the current one for each request. */
export type Token = string | (() => string | Promise<string>);

/** The limits of one attempt at one node. */
export interface Attempt {
  timeoutMs: number;
  signal?: AbortSignal;
  /** It is not the first, so it must not share a stream, which a proxy keeps at the node that failed or is late. */
  isAlone?: boolean;
  headers?: Record<string, string>;
}

/** The reply to the request at `index` of a batch. */
export type BatchReply<Response> = { index: number } & ({ response: Response } | { error: NodeStatus });

/** Rejects if the batch as a whole was refused. An error of the iterator says nothing about the unanswered items. */
export type BatchReplies<Response> = Promise<AsyncIterable<BatchReply<Response>>>;

/** Room for the stream of one watch. */
export interface WatchLease {
  readonly transport: Transport;
  /** If the connection has no pings: how long the stream may be silent before it is opened again. */
  readonly silenceMsMax?: number;
  release(): void;
}

/** The calls that can share a stream. */
export type KeyCalls = {
  [Name in "get" | "put" | "apply" | "delete" | "scan"]: (
    request: MessageShape<(typeof Kv.method)[Name]["input"]>,
    attempt: Attempt,
  ) => Promise<MessageShape<(typeof Kv.method)[Name]["output"]>>;
};

export interface Channel {
  /** A browser sends its requests. */
  readonly isOfPage?: boolean;
  readonly url: string;
  readonly kv: KeyCalls;
  /** For unary and server-streaming methods. */
  readonly transport: Transport;
  /** Resolves if the node is reachable. A write whose channel fails here is known not to be stored. */
  open(attempt: Attempt): Promise<void>;
  /** Resolves if the node responds. An open connection does not show that. */
  probe(signal: AbortSignal): Promise<void>;
  /** Fails the calls that wait for room on the connection, as not sent. */
  withdrawWaiting(): void;
  batchGet(requests: GetRequest[], attempt: Attempt): BatchReplies<GetResponse>;
  batchPut(requests: PutRequest[], attempt: Attempt): BatchReplies<PutResponse>;
  batchApply(requests: ApplyRequest[], attempt: Attempt): BatchReplies<ApplyResponse>;
  push(upload: Upload, attempt: Attempt): Promise<PushResponse>;
  /** May wait for long, so it stays out of the way of other requests where the platform allows. */
  changes(request: ChangesRequest, attempt: Attempt): Promise<ChangesResponse>;
  leaseForWatch(): WatchLease;
  close(): void;
}

/** A compiled plugin, or the source of a script with the name of its file. */
export interface Upload {
  content: Uint8Array;
  scriptName?: string;
}

export async function currentToken(token: Token | undefined): Promise<string | undefined> {
  try {
    return typeof token === "function" ? await token() : token;
  } catch (cause) {
    throw new NotSent(new Error("the token function failed", { cause }));
  }
}

/** Makes `authorizer` send this token, instead of asking for the current one again. */
export function withToken(token: string | undefined): ContextValues {
  return createContextValues().set(FIXED_TOKEN, token);
}

export async function authorize(headers: Headers, token: Token | undefined): Promise<void> {
  if (token === undefined) return;
  const current = await currentToken(token);
  try {
    headers.set("authorization", `Bearer ${current}`);
  } catch (cause) {
    // The cause may quote the token, so its text stays out of the message.
    throw new NotSent(new Error("the token is not valid in a header", { cause }));
  }
}

export function authorizer(token: Token | undefined): Interceptor {
  return (next) => async (request) => {
    await authorize(request.header, request.contextValues.get(FIXED_TOKEN) ?? token);
    return next(request);
  };
}
