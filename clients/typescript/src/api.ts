// What the package exports on every platform. `node.ts` and `web.ts` each add their `connect`.

export type { BatchResult } from "./batch.js";
export type { Attributes, Bucket, KeysOptions, PutItem, ReadQuorum, WriteQuorum } from "./bucket.js";
export type { DeleteOptions, ForceOption, GetOptions, PutOptions, UpdateOptions } from "./bucket.js";
export type { ApplyItem, ApplyOptions, OmitValueOption, RawOption, ScanOptions, WriteOptions } from "./bucket.js";
export type { ChangePage, ChangesOptions, FeedChange } from "./changes.js";
export type { Token } from "./channel.js";
export type { Binding, BucketOptions, Client, Session } from "./client.js";
export { bytes, type Codec, json, text } from "./codec.js";
export type { OpenDocument } from "./document.js";
export { type Outcome, RefusedError, RejoinError, UnavailableError, UnknownOutcomeError } from "./errors.js";
export type { ClusterOptions, RequestOptions } from "./nodes.js";
export type { Plugin, ResolverModule } from "./plugins.js";
export type { Effect } from "./retry.js";
export * from "./script.js";
export type { CartHandle, CounterHandle, ExtremeHandle, Handle, Json, MapHandle, SetHandle } from "./types.js";
export type {
  Applied,
  Context,
  Deleted,
  Entry,
  Key,
  Listing,
  Read,
  ReadView,
  Stored,
  Version,
  Written,
} from "./values.js";
export type { Watch, WatchEvent } from "./watch.js";
