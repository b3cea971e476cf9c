// The JSON of the HTTP API's batches and errors (docs/http.md), from and to the messages of the protocol.
//
// Sends nothing. A batch is not empty, and all its requests name one bucket.

import { create } from "@bufbuild/protobuf";
import { base64Decode, base64Encode } from "@bufbuild/protobuf/wire";
import { Code } from "@connectrpc/connect";
import type { BatchReply } from "./channel.ts";
import { text } from "./codec.ts";
import * as kv from "./gen/rejoin/v1/kv_pb.js";
import { NodeStatus } from "./retry.ts";
import { textOrBytes } from "./values.ts";

const CONDITION_NAMES = {
  [kv.Condition.UNSPECIFIED]: undefined,
  [kv.Condition.IF_ABSENT]: "if-absent",
  [kv.Condition.IF_CONTEXT]: "if-context",
  [kv.Condition.IF_PRESENT]: "if-present",
};

interface ProblemJson {
  code: keyof typeof Code;
  reason: string;
  detail: string;
  outcome?: string;
  retry?: string;
  metadata?: Record<string, string>;
}

interface ValueJson {
  value?: string;
  value_base64?: string;
  content_type: string;
  metadata: Record<string, string>;
  written_at_ms: number;
  expires_at_ms?: number;
}

interface GetJson {
  values: ValueJson[];
  context: string;
  zones?: string[];
  resolution: "single" | "merged" | "siblings";
  reason?: string;
  is_unconfirmed?: boolean;
  warnings?: string[];
}

interface PutJson {
  context: string;
  zones?: string[];
  siblings: number;
  merged?: ValueJson;
  warnings?: string[];
  replayed?: boolean;
}

interface ApplyJson {
  view?: ValueJson;
  context: string;
  zones?: string[];
  replayed: boolean;
  changed?: boolean;
  view_is_later?: boolean;
  siblings?: number;
  warnings?: string[];
}

export function encodeBatchGet(requests: kv.GetRequest[]) {
  const lines = requests.map(({ key, r, pr, quorum, allowPartial }) => ({
    ...encodeBytes("key", key),
    r,
    pr,
    quorum: quorumName(quorum),
    allow_partial: allowPartial || undefined,
  }));
  return { path: `${bucketPath(requests)}/batch/get`, body: encodeLines(lines) };
}

export function encodeBatchPut(requests: kv.PutRequest[]) {
  const lines = requests.map((request) => ({
    ...encodeWrite(request),
    ...encodeBytes("value", request.value),
    metadata: request.metadata,
    context: base64Encode(request.context, "url"),
    content_type: request.contentType,
  }));
  return { path: `${bucketPath(requests)}/batch/put`, body: encodeLines(lines) };
}

export function encodeBatchApply(requests: kv.ApplyRequest[]) {
  const lines = requests.map((request) => ({
    ...encodeWrite(request),
    condition: CONDITION_NAMES[request.condition],
    context: base64Encode(request.context, "url") || undefined,
    // Parsing it to embed it would round large numbers.
    operation_base64: base64Encode(request.operation),
  }));
  return { path: `${bucketPath(requests)}/batch/apply`, body: encodeLines(lines) };
}

function encodeWrite(request: kv.PutRequest | kv.ApplyRequest) {
  const { key, ttlMs, w, pw, dw, ack, quorum, writeZones, requireFirstPrimary, omitValue } = request;
  return {
    ...encodeBytes("key", key),
    ...(request.requestId.length > 0 ? encodeBytes("request_id", request.requestId) : {}),
    ...{ w, pw, dw },
    ttl_ms: ttlMs === undefined ? undefined : Number(ttlMs),
    ack: ack === kv.Ack.UNSPECIFIED ? undefined : kv.Ack[ack].toLowerCase(),
    quorum: quorumName(quorum),
    write_zones: writeZones,
    require_first_primary: requireFirstPrimary || undefined,
    omit_value: omitValue || undefined,
  };
}

function quorumName(quorum: kv.Quorum): string | undefined {
  return quorum === kv.Quorum.UNSPECIFIED ? undefined : kv.Quorum[quorum].toLowerCase();
}

export function decodeGetReplies(body: string) {
  return decodeReplies(body, ({ values, context, resolution, reason, zones, is_unconfirmed, warnings }: GetJson) => {
    const resolved = { resolution: kv.Resolution[resolution.toUpperCase() as Uppercase<typeof resolution>], reason };
    return create(kv.GetResponseSchema, {
      values: values.map(decodeValue),
      context: base64Decode(context),
      zones,
      resolved,
      isUnconfirmed: is_unconfirmed,
      warnings,
    });
  });
}

export function decodePutReplies(body: string) {
  return decodeReplies(body, ({ context, siblings, merged, warnings, zones, replayed }: PutJson) =>
    create(kv.PutResponseSchema, {
      context: base64Decode(context),
      zones,
      siblings,
      merged: merged && decodeValue(merged),
      warnings,
      replayed,
    }),
  );
}

export function decodeApplyReplies(body: string) {
  return decodeReplies(
    body,
    ({ view, context, replayed, zones, changed, view_is_later, warnings, siblings }: ApplyJson) =>
      create(kv.ApplyResponseSchema, {
        view: view && decodeValue(view),
        context: base64Decode(context),
        zones,
        replayed,
        changed,
        viewIsLater: view_is_later,
        siblings,
        warnings,
      }),
  );
}

export function decodeProblem({ code, reason, detail, outcome = "", retry, metadata }: ProblemJson): NodeStatus {
  return new NodeStatus(detail, {
    code: Code[code] ?? Code.Unknown,
    reason,
    metadata: { ...metadata, outcome, ...(retry && { retry }) },
  });
}

async function* decodeReplies<Json, Response>(
  body: string,
  decode: (reply: Json) => Response,
): AsyncIterable<BatchReply<Response>> {
  for (const line of body.split("\n").filter(Boolean)) {
    const reply: Json & { index?: number; error?: ProblemJson } = JSON.parse(line);
    const { index, error } = reply;
    if (index === undefined) throw new Error(error?.detail ?? "a reply has no index");
    yield error ? { index, error: decodeProblem(error) } : { index, response: decode(reply) };
  }
}

function decodeValue(json: ValueJson): kv.Value {
  return create(kv.ValueSchema, {
    value: json.value === undefined ? base64Decode(json.value_base64 ?? "") : text.encode(json.value),
    contentType: json.content_type,
    metadata: json.metadata,
    writtenAtMs: BigInt(json.written_at_ms),
    expiresAtMs: json.expires_at_ms === undefined ? undefined : BigInt(json.expires_at_ms),
  });
}

/** Control characters count as binary: JSON would write six bytes for each. */
function encodeBytes(name: string, bytes: Uint8Array): Record<string, string> {
  const decoded = textOrBytes(bytes);
  const isText = typeof decoded === "string" && !/[\0-\x08\x0b-\x1f]/.test(decoded);
  return isText ? { [name]: decoded } : { [`${name}_base64`]: base64Encode(bytes) };
}

function encodeLines(lines: object[]): Blob {
  return new Blob(
    lines.map((line) => `${JSON.stringify(line)}\n`),
    { type: "application/x-ndjson" },
  );
}

function bucketPath(requests: { bucket: string }[]): string {
  return `/v1/buckets/${encodeURIComponent(requests[0]!.bucket)}`;
}
