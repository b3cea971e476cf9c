// Classifies a failed attempt: whether another node may be tried, and which error to throw otherwise.
//
// Sends nothing and keeps no time.
//
// Invariant: a verdict lets a write be repeated only if a node said `not-stored`, or the request provably reached no
// handler. What a token allows beyond that is in `write-state.ts`.

import { BinaryReader, WireType } from "@bufbuild/protobuf/wire";
import { Code, ConnectError } from "@connectrpc/connect";
import { RefusedError, type RejoinError, UnavailableError, UnknownOutcomeError } from "./errors.ts";

/** The attempts of one call, at all nodes together. */
export const ATTEMPTS_MAX = 16;
/** The first pause between two attempts, and the longest. */
const BACKOFF_MS = 10;
const BACKOFF_MS_MAX = 500;

export const OVERLOADED = "OVERLOADED";
/** Other nodes may know the bucket, if it is new or this node has just started. */
export const NO_SUCH_BUCKET = "NO_SUCH_BUCKET";
/** The node belongs to another cluster than the client's. */
export const WRONG_CLUSTER = "WRONG_CLUSTER";
/** The node cannot use the write's token, but may take the write without one. */
export const TOKEN_UNUSABLE = "TOKEN_UNUSABLE";

/** Whether sending a request twice differs from sending it once. */
export type Effect = "idempotent" | "write";

/** The decision about a failed attempt. */
export interface Verdict {
  /** The error to throw if no other attempt succeeds. */
  error: RejoinError;
  mayRetry: boolean;
  /** The node gave no answer of its own, or belongs to another cluster. */
  isNodeDown: boolean;
  /** The node has answered that it cannot serve for now, and that another may. */
  isNodeSick?: boolean;
}

/** An error as a node reports it, in a gRPC status, an item of a batch or an HTTP problem. */
export class NodeStatus extends Error {
  readonly info: { code: Code; reason: string; metadata: Record<string, string> };

  constructor(message: string, info: { code: Code; reason: string; metadata: Record<string, string> }) {
    super(message);
    this.info = info;
  }
}

/** The attempt failed before anything was sent, or a GOAWAY left its stream out. */
export class NotSent extends Error {
  constructor(cause: unknown) {
    super(describe(cause), { cause });
  }
}

export function judge(cause: unknown, effect: Effect | "read", node: string): Verdict {
  const status = statusOf(cause);
  if (status) return judgeStatus(status, effect, node);
  const isUnsent = isUnprocessed(cause);
  const reason = isUnsent ? "UNREACHABLE" : "NO_ANSWER";
  const details = { message: `${node} did not answer: ${describe(cause)}`, reason, node, cause };
  const mayRetry = isUnsent || effect !== "write";
  return { error: new (mayRetry ? UnavailableError : UnknownOutcomeError)(details), mayRetry, isNodeDown: true };
}

/** The pause after a number of consecutive failures, with jitter. */
export function backoffMs(failures: number): number {
  return Math.min(BACKOFF_MS * 2 ** (failures - 1), BACKOFF_MS_MAX) * (0.5 + Math.random() / 2);
}

/** The node's own account of a failure. A proxy, a timer or a broken connection gives none. */
export function statusOf(cause: unknown): NodeStatus | undefined {
  if (cause instanceof NodeStatus) return cause;
  if (!(cause instanceof ConnectError)) return undefined;
  for (const detail of cause.details) {
    if (!("type" in detail) || detail.type !== "google.rpc.ErrorInfo") continue;
    const { reason, domain, metadata } = decodeErrorInfo(detail.value);
    if (domain === "rejoin") return new NodeStatus(cause.rawMessage, { code: cause.code, reason, metadata });
  }
  return undefined;
}

/** The details of an encoded `google.rpc.Status`. */
export function decodeDetails(status: Uint8Array): ConnectError["details"] {
  const details = decodeFields(status)
    .filter(([number]) => number === 3)
    .map(([, any]) => decodeFields(any));
  return details.map((any) => ({ type: textOf(any, 1).replace(/^.*\//, ""), value: bytesOf(any, 2) }));
}

function judgeStatus(status: NodeStatus, effect: Effect | "read", node: string): Verdict {
  const { reason, metadata } = status.info;
  const details = { message: status.message, reason, metadata, node };
  const retry = metadata.retry || impliedRetry(status);
  const isNodeSick = retry === "elsewhere";
  if (effect === "write" && metadata.outcome !== "not-stored") {
    return { error: new UnknownOutcomeError(details), mayRetry: false, isNodeDown: false, isNodeSick };
  }
  if (isNodeSick || retry === "later") {
    // The caller has asked to hear of an unreachable first primary, not to wait for it.
    return {
      error: new UnavailableError(details),
      mayRetry: reason !== "FIRST_PRIMARY_UNREACHABLE",
      isNodeDown: reason === WRONG_CLUSTER,
      isNodeSick,
    };
  }
  return { error: new RefusedError(details), mayRetry: reason === NO_SUCH_BUCKET, isNodeDown: false };
}

/** A node of 0.5.0 sends no `retry`. */
function impliedRetry({ info: { code, reason } }: NodeStatus): string {
  if (code === Code.Unavailable || code === Code.Internal) return "elsewhere";
  return code === Code.DeadlineExceeded || reason === OVERLOADED ? "later" : "no";
}

/** REFUSED_STREAM is no proof: HAProxy also sends it when it loses a node that has received the request. */
function isUnprocessed(error: unknown): boolean {
  if (!(error instanceof Error)) return false;
  if (error instanceof NotSent || ("code" in error && error.code === "ECONNREFUSED")) return true;
  return isUnprocessed(error.cause);
}

function describe(cause: unknown): string {
  return ConnectError.from(cause).rawMessage;
}

/** Decodes a `google.rpc.ErrorInfo`. All its fields, and those of its map entries, are length-delimited. */
function decodeErrorInfo(bytes: Uint8Array) {
  const fields = decodeFields(bytes);
  const entries = fields.filter(([number]) => number === 3).map(([, entry]) => decodeFields(entry));
  const metadata = Object.fromEntries(entries.map((entry) => [textOf(entry, 1), textOf(entry, 2)]));
  return { reason: textOf(fields, 1), domain: textOf(fields, 2), metadata };
}

type Field = [number: number, bytes: Uint8Array];

function decodeFields(bytes: Uint8Array): Field[] {
  const fields: Field[] = [];
  for (const reader = new BinaryReader(bytes); reader.pos < reader.len;) {
    const [number, type] = reader.tag();
    if (type === WireType.LengthDelimited) fields.push([number, reader.bytes()]);
    else reader.skip(type);
  }
  return fields;
}

function textOf(fields: Field[], wanted: number): string {
  return new TextDecoder().decode(bytesOf(fields, wanted));
}

function bytesOf(fields: Field[], wanted: number): Uint8Array {
  return fields.find(([number]) => number === wanted)?.[1] ?? new Uint8Array();
}
