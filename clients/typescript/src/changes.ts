// The change feed of a bucket, a page at a time.
//
// Invariant: a value that the codec cannot read is an error of its change, and does not end the feed. The feed
// of a collection delivers only pages that the node has limited to it.

import { create } from "@bufbuild/protobuf";
import type { Codec } from "./codec.ts";
import { RefusedError } from "./errors.ts";
import * as kv from "./gen/rejoin/v1/kv_pb.js";
import type { Nodes, RequestOptions } from "./nodes.ts";
import { encodeKey, type Key, type Read, readOf, textOrBytes } from "./values.ts";

/** The node cuts it to what the deadline allows. */
const WAIT_MS = 30_000;
/** Added to the timeout of a collection's page: a full wait, and time for thousands that begin or renew together. */
const COLLECTION_EXTRA_MS = WAIT_MS + 15_000;

export interface ChangesOptions extends RequestOptions {
  /** That of the last page that was applied. Without one, the feed begins with the bucket's present content. */
  cursor?: Uint8Array;
  /** Follow only this collection: its name, without the separator. It cannot be empty, or have slices. */
  collection?: Key;
  /** One of `slices` equal parts of the bucket, counted from 0. */
  slice?: number;
  slices?: number;
  /** The most changes of a page, up to 1,000, which is the default. */
  pageSize?: number;
  /** In a bucket that has a type: the stored states instead of their views. */
  raw?: boolean;
}

/** The present state of one key: what a get would return, which is `absent` after a delete, or why it cannot be shown. */
export type FeedChange<T> = {
  key: Key;
  partition: number;
  /** Get the key again at this time: one of its siblings, merged or not, expires. */
  staleAt?: Date;
} & (Read<T> | { kind: "error"; error: string });

/** Apply its fields in their order. */
export interface ChangePage<T> {
  /** Mark your keys of these partitions as stale. */
  resets: number[];
  changes: FeedChange<T>[];
  /** Drop the keys of these partitions that are still stale. */
  resetsDone: number[];
  /** Save it, to resume after this page. */
  cursor: Uint8Array;
  /** Nothing is left that was stored when this page began. */
  caughtUp: boolean;
}

export async function* changePages<T>(
  nodes: Nodes,
  bucket: string,
  codec: Codec<T>,
  { cursor, collection, slice, slices, pageSize, raw, ...options }: ChangesOptions,
): AsyncGenerator<ChangePage<T>, void> {
  const request = create(kv.ChangesRequestSchema, { bucket, cursor, slice, slices, pageSize, raw });
  if (collection !== undefined) {
    request.collection = encodeKey(collection);
    if (!request.collection.length) {
      throw new RefusedError({ reason: "BAD_COLLECTION", message: "the collection's name is empty" });
    }
  }
  for (;;) {
    const page = await readPage(nodes, request, options);
    const changes = page.changes.map((change) => changeOf(change, codec));
    yield { resets: page.resets, changes, resetsDone: page.resetsDone, cursor: page.cursor, caughtUp: page.caughtUp };
    request.cursor = page.cursor;
    request.waitMs = page.caughtUp ? WAIT_MS : 0;
  }
}

async function readPage(
  nodes: Nodes,
  request: kv.ChangesRequest,
  { timeoutMs, signal }: RequestOptions,
): Promise<kv.ChangesResponse> {
  signal?.throwIfAborted();
  const ended = new AbortController();
  const cancel = () => ended.abort(signal?.reason);
  // Closing a channel does not end a `fetch`.
  nodes.onClose((reason) => ended.abort(reason), ended.signal);
  signal?.addEventListener("abort", cancel);
  const { bucket, collection: key } = request;
  const plan = key ? { bucket, key, longPoll: { extraMs: COLLECTION_EXTRA_MS } } : { longPoll: { extraMs: 0 } };
  try {
    return await nodes.call({ ...plan, timeoutMs, signal: ended.signal, effect: "idempotent" }, (channel, attempt) =>
      channel.changes(request, attempt),
    );
  } finally {
    signal?.removeEventListener("abort", cancel);
    ended.abort();
  }
}

function changeOf<T>(change: kv.FeedChange, codec: Codec<T>): FeedChange<T> {
  const staleAt = change.staleAtMs === undefined ? undefined : new Date(Number(change.staleAtMs));
  const about = { key: textOrBytes(change.key), partition: change.partition, staleAt };
  if (change.error) return { ...about, kind: "error", error: change.error };
  try {
    return { ...about, ...readOf(change, codec) };
  } catch (error) {
    return { ...about, kind: "error", error: String(error) };
  }
}
