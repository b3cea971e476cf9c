// What the package exports on every platform. `node.ts` and `web.ts` each add their `connect`.

export type { BatchResult } from "./batch.ts";
export type { Attributes, Bucket, KeysOptions, PutItem, ReadQuorum, WriteQuorum } from "./bucket.ts";
export type { DeleteOptions, ForceOption, GetOptions, PutOptions, SaveOptions, UpdateOptions } from "./bucket.ts";
export type { ApplyItem, ApplyOptions, OmitValueOption, RawOption, ScanOptions, WriteOptions } from "./bucket.ts";
export type { ChangePage, ChangesOptions, FeedChange } from "./changes.ts";
export type { Token } from "./channel.ts";
export type { Binding, BucketOptions, Client, Session } from "./client.ts";
export { bytes, type Codec, json } from "./codec.ts";
export type { OpenDocument } from "./document.ts";
export { type Outcome, RefusedError, RejoinError, UnavailableError, UnknownOutcomeError } from "./errors.ts";
export type { ClusterOptions, RequestOptions } from "./nodes.ts";
export type { Plugin, ResolverModule } from "./plugins.ts";
export type { Effect } from "./retry.ts";
export * from "./script.ts";
export { text } from "./text.ts";
export type { CartHandle, CounterHandle, ExtremeHandle, Handle, Json, MapHandle, SetHandle } from "./types.ts";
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
} from "./values.ts";
export type { Watch, WatchEvent } from "./watch.ts";
