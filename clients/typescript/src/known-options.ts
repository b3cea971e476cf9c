// The names of each call's options, for `checkOptions`.
//
// Invariant: the compiler holds every list to its type. It does not check a spread for extra names, so only the list of
// a type that the other extends is spread.

import type * as bucket from "./bucket.ts";
import type { ChangesOptions } from "./changes.ts";
import type { Binding, BucketOptions, Client } from "./client.ts";
import type { ClusterOptions, RequestOptions } from "./nodes.ts";
import type { Known } from "./unknown-options.ts";

export const REQUEST = { timeoutMs: true, signal: true } satisfies Known<RequestOptions>;
const READ_QUORUM = { r: true, pr: true, quorum: true } satisfies Known<bucket.ReadQuorum>;
const WRITE_QUORUM = {
  w: true,
  pw: true,
  dw: true,
  ack: true,
  quorum: true,
  writeZones: true,
} satisfies Known<bucket.WriteQuorum>;
const ATTRIBUTES = { contentType: true, metadata: true, ttlMs: true } satisfies Known<bucket.Attributes>;

export const READ = { ...READ_QUORUM, ...REQUEST, allowPartial: true } satisfies Known<bucket.GetOptions>;
export const GET = { ...READ, raw: true } satisfies Known<bucket.GetOptions & bucket.RawOption>;
export const KEYS = {
  ...REQUEST,
  prefix: true,
  pageSize: true,
  allowPartial: true,
} satisfies Known<bucket.KeysOptions>;
export const SCAN = {
  ...KEYS,
  ...READ_QUORUM,
  raw: true,
  start: true,
  end: true,
  reverse: true,
  limit: true,
  keysOnly: true,
  allowFailedViews: true,
} satisfies Known<bucket.ScanOptions>;
export const CHANGES = {
  ...REQUEST,
  cursor: true,
  collection: true,
  slice: true,
  slices: true,
  pageSize: true,
  raw: true,
} satisfies Known<ChangesOptions>;
export const WATCH = { prefix: true, signal: true } satisfies Known<
  NonNullable<Parameters<bucket.Bucket<unknown>["watch"]>[0]>
>;

export const WRITE = { ...WRITE_QUORUM, ...REQUEST, requireFirstPrimary: true } satisfies Known<bucket.WriteOptions>;
export const SAVE = { ...WRITE, onlyIf: true } satisfies Known<bucket.SaveOptions>;
export const DELETE = { ...WRITE, context: true, onlyIf: true, force: true } satisfies Known<
  bucket.DeleteOptions & bucket.ForceOption
>;
/** A batch and its items also honour the options of a single write. */
export const BATCH_PUT = { ...WRITE, ...ATTRIBUTES, context: true, onlyIf: true, omitValue: true } satisfies Known<
  Omit<bucket.PutOptions, "requestId">
>;
export const PUT = { ...BATCH_PUT, requestId: true } satisfies Known<bucket.PutOptions>;
export const PUT_ITEM = {
  ...WRITE_QUORUM,
  ...ATTRIBUTES,
  key: true,
  value: true,
  context: true,
  onlyIf: true,
  omitValue: true,
  requestId: true,
  requireFirstPrimary: true,
} satisfies Known<bucket.PutItem<unknown> & Omit<bucket.PutOptions, keyof RequestOptions>>;
export const APPLY = {
  ...WRITE,
  omitValue: true,
  requestId: true,
  ttlMs: true,
  applyIf: true,
  context: true,
} satisfies Known<bucket.ApplyOptions>;
export const APPLY_ITEM = {
  ...WRITE_QUORUM,
  key: true,
  operation: true,
  omitValue: true,
  requestId: true,
  ttlMs: true,
  applyIf: true,
  context: true,
  requireFirstPrimary: true,
} satisfies Known<bucket.ApplyItem & Omit<bucket.ApplyOptions, keyof RequestOptions>>;
export const UPDATE = { ...READ_QUORUM, ...WRITE, ...ATTRIBUTES, strict: true, merge: true } satisfies Known<
  bucket.UpdateOptions<unknown>
>;

export const CLUSTER = {
  nodes: true,
  discover: true,
  zone: true,
  timeoutMs: true,
  token: true,
  plainText: true,
  writeTokens: true,
} satisfies Known<ClusterOptions>;
export const CALL = { ...REQUEST, effect: true } satisfies Known<NonNullable<Parameters<Client["call"]>[2]>>;
export const BINDING = { plugin: true, params: true, fuel: true } satisfies Known<Binding>;
export const BUCKET = {
  ...READ_QUORUM,
  ...WRITE_QUORUM,
  ...REQUEST,
  type: true,
  edits: true,
  exact: true,
  requestIds: true,
  collectionSeparator: true,
  n: true,
  replicasPerZone: true,
  resolver: true,
  validator: true,
  lastWriteWins: true,
  mergeOnPut: true,
  allowUnlawful: true,
  ancestors: true,
  ttlMs: true,
  keepExpiry: true,
  writeTokens: true,
  keepRequestIdsMs: true,
  changesMs: true,
  ifAbsent: true,
} satisfies Known<BucketOptions>;
