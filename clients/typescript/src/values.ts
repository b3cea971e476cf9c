// Keys, contexts and the results of requests in plain types, and their conversion from the messages of the protocol.
//
// Invariant: siblings never look like one value. The type makes a caller decide what to do with them.

import { base64Decode, base64Encode } from "@bufbuild/protobuf/wire";
import { type Codec, text } from "./codec.ts";
import { RefusedError } from "./errors.ts";
import * as kv from "./gen/rejoin/v1/kv_pb.js";
import { encodeJson } from "./json-encoder.ts";
import { restoreLong } from "./numbers.ts";

/** 1 to 4096 bytes. A string stands for its UTF-8. */
export type Key = string | Uint8Array;

/** The versions of a key that a client has seen. Opaque text, safe in URLs; the empty string has seen nothing. */
export type Context = string;

/** A value with what was stored beside it. */
export interface Version<T> {
  value: T;
  contentType: string;
  metadata: Record<string, string>;
  /** By the clock of the node that coordinated the write. */
  writtenAt: Date;
  expiresAt: Date | undefined;
}

interface Zones {
  /** The zones of the replicas that answered. Missing in a scan, and in a cluster without zones. */
  zones?: string[];
}

interface Unconfirmed {
  /** Present if the key may exist although it was not found: no owner with the whole partition answered. */
  isUnconfirmed?: boolean;
}

/** The answer to a get. `context` covers all versions that were found, deletes included. */
export type Read<T> = { context: Context } & Zones &
  Unconfirmed &
  (
    | { kind: "absent" }
    | ({ kind: "value"; /** The bucket's policy made it of siblings, for this get. */ isMerged: boolean } & Version<T>)
    | { kind: "siblings"; siblings: Version<T>[]; /** Why they were not merged. */ reason: string }
  );

/** The answer to a get of a data type. */
export interface ReadView<View> extends Zones, Unconfirmed {
  view: View;
  /** For a delete of what the view shows, or for `applyIf`. */
  context: Context;
}

/** What the answers to a put and a delete share. */
export interface Written extends Zones {
  /** Covers this write and what its context covered, never siblings that the client has not seen. */
  context: Context;
  /** The number of values that the key has now. */
  siblings: number;
}

/** The answer to a delete. */
export interface Deleted extends Written {
  /** The live versions that the delete is known to have left. In a bucket that has a type, each has the whole state. */
  survivors: number;
  /** For people: there are survivors. */
  warnings: string[];
}

/** The answer to a put. */
export interface Stored<T> extends Written {
  /** What was stored instead, if the bucket merged the value with concurrent ones. */
  merged: Version<T> | undefined;
  /** For people: the value is large, the resolver cannot merge it, or the key has many siblings. */
  warnings: string[];
  /** The request id was known, and nothing new was written. */
  isReplayed?: boolean;
}

/** The answer to an operation. */
export interface Applied<T> extends Zones {
  /**
   * The view right after the operation. Missing if the caller may not read or asked for none, or if the codec
   * cannot decode it.
   */
  view: T | undefined;
  /** For a delete of what the view shows, or for `applyIf`. */
  context: Context;
  /** The request id was known, and nothing new was written. */
  isReplayed: boolean;
  /** The operation changed the view or created the key. Missing if no view was sent, and with `isViewLater`. */
  changed?: boolean;
  /** The view may include later operations: a replay's first answer is forgotten. */
  isViewLater?: boolean;
  /** For people, as those of a put. */
  warnings?: string[];
  /** After a save that leaves a field undecided: how many siblings a get returns. */
  siblings?: number;
}

/** One item of a scan: a key, and what a get would return. In a scan of keys only, `kind` is always `absent`. */
export type Entry<T> = {
  key: Key;
  /** Why the key's view could not be made; `kind` is `absent` then. Only with `allowFailedViews`. */
  error?: string;
} & Read<T>;

/** The items of a scan or a key listing. */
export interface Listing<Item> extends AsyncGenerator<Item, void> {
  /** Keys may be missing from the pages so far, or be stale. Only with `allowPartial`. */
  readonly isPartial: boolean;
}

export function listingOf<Item>(items: (onPartial: () => void) => AsyncGenerator<Item, void>): Listing<Item> {
  const generator = items(() => {
    listing.isPartial = true;
  });
  const listing = Object.assign(generator, { isPartial: false as boolean });
  return listing;
}

export function encodeKey(key: Key): Uint8Array {
  if (typeof key === "string") return text.encode(key);
  if (!ArrayBuffer.isView(key)) throw new TypeError(`a key must be a string or a Uint8Array, not ${typeof key}`);
  return key;
}

/** An object as JSON; text and bytes as they are. Nodes recognise a retry by these bytes, so they must not change. */
export function encodeOperation(operation: object | string | Uint8Array): Uint8Array {
  if (operation instanceof Uint8Array) return operation;
  if (typeof operation === "string") return text.encode(operation);
  // Without one of its fields, or with a rounded id, it would be another operation.
  return text.encode(restoreLong(encodeJson(operation, "operation", true), []));
}

/** Rounds up, because 0 means that the value never expires. */
export function encodeTtl(ttlMs: number | undefined): bigint | undefined {
  if (ttlMs === undefined) return undefined;
  if (ttlMs === null || !(ttlMs >= 0)) throw new RangeError(`ttlMs must be 0 or more, not ${ttlMs}`);
  return BigInt(Math.ceil(ttlMs));
}

/** The fields of a put whose value expires when the last of these would have. */
export function expiryOf(versions: Version<unknown>[]): Pick<kv.PutRequest, "ttlMs" | "expiresAtMs"> {
  const expiresAtMs = Math.max(...versions.map(({ expiresAt }) => expiresAt?.getTime() ?? Infinity));
  // 0 keeps the bucket's time to live from applying.
  if (expiresAtMs === Infinity) return { ttlMs: 0n };
  return { expiresAtMs: BigInt(expiresAtMs) };
}

/** The values of a read, however many there are. */
export function versionsOf<T>(read: Read<T>): Version<T>[] {
  if (read.kind === "siblings") return read.siblings;
  return read.kind === "value" ? [read] : [];
}

/** A string if the bytes are UTF-8, else the bytes. */
export function textOrBytes(key: Uint8Array): Key {
  try {
    return text.decode(key);
  } catch {
    return key;
  }
}

export function contextOf(encoded: Uint8Array): Context {
  return base64Encode(encoded, "url");
}

export function encodeContext(context: Context): Uint8Array {
  try {
    return base64Decode(context);
  } catch (cause) {
    const message = "the context is not base64url; pass that of a get or put of this key, unchanged";
    throw new RefusedError({ reason: "BAD_CONTEXT", message, cause });
  }
}

export function readOf<T>(response: kv.GetResponse | kv.ScanItem | kv.FeedChange, codec: Codec<T>): Read<T> {
  const { values, resolved } = response;
  const siblings = values.map((value) => versionOf(value, codec));
  const [first] = siblings;
  if (!first) return { kind: "absent", ...seenBy(response) };
  if (siblings.length > 1) return { kind: "siblings", ...seenBy(response), siblings, reason: resolved?.reason ?? "" };
  return { kind: "value", ...seenBy(response), isMerged: resolved?.resolution === kv.Resolution.MERGED, ...first };
}

export function readViewOf<T>(response: kv.GetResponse, codec: Codec<T>): ReadView<T | undefined> {
  const [first] = response.values;
  return { view: first && codec.decode(first.value), ...seenBy(response) };
}

function writtenOf(response: kv.PutResponse | kv.DeleteResponse): Written {
  return { ...seenBy(response), siblings: response.siblings };
}

export function deletedOf(response: kv.DeleteResponse): Deleted {
  return { ...writtenOf(response), survivors: response.survivors, warnings: response.warnings };
}

export function storedOf<T>(response: kv.PutResponse, codec: Codec<T>): Stored<T> {
  const { merged, warnings, replayed } = response;
  return { ...writtenOf(response), merged: merged && versionOf(merged, codec), warnings, isReplayed: replayed };
}

/** The answer to a save, as that to the put that it stood for. */
export function savedOf<T>(response: kv.ApplyResponse): Stored<T> {
  const { siblings, warnings, replayed } = response;
  return { ...seenBy(response), siblings: siblings || 1, merged: undefined, warnings, isReplayed: replayed };
}

export function appliedOf<T>(response: kv.ApplyResponse, codec: Codec<T>): Applied<T> {
  const { view, replayed, changed, warnings } = response;
  const applied = {
    view: undefined,
    ...seenBy(response),
    isReplayed: replayed,
    changed,
    isViewLater: response.viewIsLater,
    warnings,
    ...(response.siblings > 0 && { siblings: response.siblings }),
  };
  try {
    return { ...applied, view: view && codec.decode(view.value) };
  } catch {
    // An error would make the caller repeat an operation that was applied.
    return applied;
  }
}

function seenBy(response: { context: Uint8Array } & Zones & Unconfirmed): { context: Context } & Zones & Unconfirmed {
  const { context, zones, isUnconfirmed } = response;
  return {
    context: contextOf(context),
    ...(zones?.length ? { zones } : {}),
    ...(isUnconfirmed ? { isUnconfirmed } : {}),
  };
}

function versionOf<T>({ value, contentType, metadata, writtenAtMs, expiresAtMs }: kv.Value, codec: Codec<T>) {
  return {
    value: codec.decode(value),
    contentType,
    metadata,
    writtenAt: new Date(Number(writtenAtMs)),
    expiresAt: expiresAtMs === undefined ? undefined : new Date(Number(expiresAtMs)),
  } satisfies Version<T>;
}
