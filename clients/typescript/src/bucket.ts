// The requests of one bucket (Dynamo 4.1), with values of one type.
//
// Invariant: a value is decoded outside the retry loop, so a codec's error is never taken for a node's.

import { create } from "@bufbuild/protobuf";
import { createClient } from "@connectrpc/connect";
import { sendOperation } from "./apply.ts";
import { automaticId, doubt, isRepeat } from "./automatic-ids.ts";
import { type Batch, type BatchResult, runBatch, sizeOf } from "./batch.ts";
import { type ChangePage, type ChangesOptions, changePages } from "./changes.ts";
import type { Attempt, Channel } from "./channel.ts";
import { type Codec, isJsonCodec, snapshotOf, text } from "./codec.ts";
import { Descriptions, routeOf } from "./descriptions.ts";
import { type DocumentHome, OpenDocument } from "./document.ts";
import { decodeDump } from "./dump.ts";
import { RefusedError, RejoinError, UnknownOutcomeError } from "./errors.ts";
import * as kv from "./gen/rejoin/v1/kv_pb.js";
import * as known from "./known-options.ts";
import { AUTO, type Layout } from "./layout.ts";
import { type Deadline, type Nodes, type RequestOptions, sleep } from "./nodes.ts";
import { Digits, restoreLong } from "./numbers.ts";
import { Originals } from "./originals.ts";
import { downloadResolver, type ResolverModule } from "./plugins.ts";
import { Base, sendSave } from "./save.ts";
import { issueFor, sendWrite } from "./send-write.ts";
import type { SessionContexts } from "./session.ts";
import { checkOptions } from "./unknown-options.ts";
import type { Applied, Context, Deleted, Entry, Key, Listing, Read, ReadView, Stored } from "./values.ts";
import {
  appliedOf,
  contextOf,
  deletedOf,
  encodeContext,
  encodeKey,
  encodeOperation,
  encodeTtl,
  expiryOf,
  listingOf,
  readOf,
  readViewOf,
  savedOf,
  storedOf,
  textOrBytes,
  versionsOf,
} from "./values.ts";
import { Watch } from "./watch.ts";
import { Write } from "./write-state.ts";

/** Conditional puts before an update may drop its condition, so that a slow machine is not taken for endless contention. */
const UPDATE_CONDITIONAL_PUTS_MIN = 32;
/**
 * The longest pause after an update's first conflict. It doubles up to a short maximum, because a writer that rarely
 * tries is starved by those that have just succeeded and do not pause.
 */
const UPDATE_PAUSE_MS = 4;
const UPDATE_PAUSE_MS_MAX = 100;
/** The nodes' default. */
const SCAN_PAGE_SIZE = 100;
/** The saves of a batch that are in flight together; few enough that none spends its time waiting in line. */
const BATCH_SAVES_MAX = 32;

export const ACKS = { buffered: kv.Ack.BUFFERED, durable: kv.Ack.DURABLE };
const QUORUMS = { global: kv.Quorum.GLOBAL, local: kv.Quorum.LOCAL };
const CONDITIONS = {
  absent: kv.Condition.IF_ABSENT,
  present: kv.Condition.IF_PRESENT,
  unchanged: kv.Condition.IF_CONTEXT,
};

/** Overrides the bucket's settings for one read. */
export interface ReadQuorum {
  /** Replicas to wait for. */
  r?: number;
  /** How many of them must be the key's primaries. */
  pr?: number;
  /** Whether the replicas of all zones count, or only those in the zone of the queried node. */
  quorum?: keyof typeof QUORUMS;
}

/** Overrides the bucket's settings for one write. */
export interface WriteQuorum {
  /** Acknowledgements to wait for. */
  w?: number;
  /** How many of them must come from the key's primaries. */
  pw?: number;
  /** How many of them must be durable. */
  dw?: number;
  /** Whether a replica acknowledges from memory, or after syncing to disk. */
  ack?: keyof typeof ACKS;
  /** As for a read. With `local`, other zones are written in the background. */
  quorum?: keyof typeof QUORUMS;
  /** How many zones must acknowledge; 0 is any. */
  writeZones?: number;
}

/** What is stored beside a value. */
export interface Attributes {
  /** Default: the codec's. */
  contentType?: string;
  metadata?: Record<string, string>;
  /** The time to live; 0 is for ever. Default: the bucket's. */
  ttlMs?: number;
}

export interface GetOptions extends ReadQuorum, RequestOptions {
  /** Set `isUnconfirmed`, instead of failing with `NO_WHOLE_REPLICA`, if no owner can confirm that the key is absent. */
  allowPartial?: boolean;
}

export interface RawOption {
  /** In a bucket that has a type: the stored state instead of its view. */
  raw?: boolean;
}

export interface WriteOptions extends WriteQuorum, RequestOptions {
  /** Fail with `FIRST_PRIMARY_UNREACHABLE`, and store nothing, unless the key's first primary coordinates the write. */
  requireFirstPrimary?: boolean;
}

export interface SaveOptions extends WriteOptions {
  /**
   * Fail with `CONDITION_FAILED` if another writer has changed the key since the document was read or saved. A repeat
   * after an unknown outcome keeps the condition.
   */
  onlyIf?: "unchanged";
}

export interface DeleteOptions extends WriteOptions {
  /** From the previous get or put of the key. Default: the session's latest, or none. */
  context?: Context;
  /**
   * Fail with `CONDITION_FAILED` unless the key has a value (`present`), has none (`absent`, for puts), or has no version
   * that the context does not cover (`unchanged`). Of concurrent conditional writes one wins while the key's primaries
   * are up; during a failure several may, as siblings.
   */
  onlyIf?: keyof typeof CONDITIONS;
}

export interface ForceOption {
  /** Skips the bucket's validator. Only for administrators, and audited. */
  force?: boolean;
}

export interface OmitValueOption {
  /**
   * Leaves `merged` out of the answer to a put, and `view` out of the answer to an operation. The context of such an
   * operation covers nothing, and a session keeps the one that it had.
   */
  omitValue?: boolean;
}

export interface PutOptions extends DeleteOptions, Attributes, OmitValueOption {
  /**
   * Up to 128 bytes that let you send the put again after an unknown outcome: a node that remembers the id stores
   * nothing, and the result has `isReplayed`.
   */
  requestId?: Key;
}

export interface ApplyOptions extends WriteOptions, OmitValueOption {
  /** Up to 128 bytes in place of a random id. A node that remembers it does not apply the operation again. */
  requestId?: Key;
  /** A new time to live; 0 is for ever. Default: the key keeps its expiry. */
  ttlMs?: number;
  /** What `onlyIf` is to a put. */
  applyIf?: keyof typeof CONDITIONS;
  /** That of a save's `from`, or for `applyIf: "unchanged"`, where the default is the session's latest. */
  context?: Context;
}

export interface UpdateOptions<T> extends ReadQuorum, WriteOptions, Attributes {
  /** Fail with `CONDITION_FAILED` when the time is up, instead of putting without a condition. Default: true. */
  strict?: boolean;
  /** Makes one value of two or more. Without it, siblings fail the update with the reason `SIBLINGS`. */
  merge?: (siblings: T[]) => T | Promise<T>;
}

export interface PutItem<T> extends Attributes, OmitValueOption, Pick<PutOptions, "requestId"> {
  key: Key;
  value: T;
  context?: Context;
}

export interface ApplyItem extends Pick<ApplyOptions, "requestId" | "ttlMs" | "omitValue" | "applyIf" | "context"> {
  key: Key;
  operation: object | string | Uint8Array;
}

export interface KeysOptions extends RequestOptions {
  prefix?: Key;
  /** Keys per request, 1 to 1000. Default: 100. */
  pageSize?: number;
  /**
   * Return what can be found if a partition has no whole replica or no quorum, instead of failing. Check the result's
   * `isPartial` after the loop.
   */
  allowPartial?: boolean;
}

export interface ScanOptions extends KeysOptions, ReadQuorum, RawOption {
  /** The lower bound, inclusive, in either direction. */
  start?: Key;
  /** The upper bound, exclusive, in either direction. */
  end?: Key;
  /** From the greatest key to the least. */
  reverse?: boolean;
  /** The most entries of the whole scan. */
  limit?: number;
  /** Leaves out values and contexts. */
  keysOnly?: boolean;
  /** Yields a key whose view cannot be made with its `error`, instead of failing with `VIEW_FAILED`. */
  allowFailedViews?: boolean;
}

interface BucketParts<T> {
  nodes: Nodes;
  codec: Codec<T>;
  descriptions?: Descriptions;
  originals?: Originals;
  session?: SessionContexts;
}

/** A handle to a bucket. Making one sends nothing. */
export class Bucket<T> {
  readonly name: string;
  readonly #nodes: Nodes;
  readonly #descriptions: Descriptions;
  readonly #codec: Codec<T>;
  readonly #session: SessionContexts | undefined;
  readonly #originals: Originals;

  /** @internal */
  constructor(
    name: string,
    { nodes, codec, descriptions = new Descriptions(nodes), originals = new Originals(), session }: BucketParts<T>,
  ) {
    this.name = name;
    this.#nodes = nodes;
    this.#descriptions = descriptions;
    this.#codec = codec;
    this.#session = session;
    this.#originals = originals;
  }

  /** Reads a key: nothing, one value or siblings, with the context for the write that follows. */
  async get(key: Key, options: GetOptions & RawOption = {}): Promise<Read<T>> {
    checkOptions("get", options, known.GET);
    return this.#read(encodeKey(key), await this.#get(key, options));
  }

  #read(key: Uint8Array, response: kv.GetResponse): Read<T> {
    const documents = response.values.map(({ value }) => value);
    const read = readOf(response, this.#codec);
    return this.#remember(key, read, documents, () => this.#seenOf(read));
  }

  /** A codec's defaults may differ each time, so this is taken before the application has the value. */
  #seenOf(read: Read<T>): string | undefined {
    const [first] = versionsOf(read);
    return first && snapshotOf(this.#codec, first.value);
  }

  /** Gets a document to change and save. A bucket without `edits` is refused with `BUCKET_HAS_NO_EDITS`. */
  async open(key: Key, options: GetOptions = {}): Promise<OpenDocument<T>> {
    checkOptions("open", options, known.READ);
    const deadline = this.#nodes.deadline(options);
    if (!this.#descriptions.mayMergeEdits(this.name)) this.#descriptions.forget(this.name);
    const { mergesEdits } = await this.#descriptions.get(this.name, deadline);
    const response = await this.#get(key, { ...options, ...deadline.left() });
    if (response.isView || mergesEdits === false) {
      const message = `the bucket ${this.name} does not merge edits; use \`update\`, or a bucket created with \`edits\``;
      throw new RefusedError({ reason: "BUCKET_HAS_NO_EDITS", message });
    }
    return OpenDocument.open(this.#home(), encodeKey(key), readOf(response, text));
  }

  /** Makes an open document of the string that its `dump` returned. Sends nothing. Refuses with `BAD_DUMP`. */
  restore(dump: string): OpenDocument<T> {
    return OpenDocument.restore(this.#home(), decodeDump(this.name, dump));
  }

  #home(): DocumentHome<T> {
    return {
      // A document has a context of its own, which a session's puts must not use.
      bucket: new Bucket(this.name, { nodes: this.#nodes, codec: text, descriptions: this.#descriptions }),
      codec: this.#codec,
      layout: (options) => this.#layout(this.#nodes.deadline(options)),
    };
  }

  async #layout(deadline: Deadline): Promise<Layout> {
    return (await this.#descriptions.get(this.name, deadline)).layout ?? AUTO;
  }

  /** @internal The view of a key, if it has a value. */
  async view(key: Key, options: GetOptions): Promise<ReadView<T | undefined>> {
    checkOptions("a handle's get", options, known.READ);
    const response = await this.#get(key, options);
    if (response.isView || response.values.length === 0) return readViewOf(response, this.#codec);
    const message = `the bucket ${this.name} returned no view: it has no type, or its plugin is not running`;
    throw new RefusedError({ reason: "NO_VIEW", message });
  }

  /** The answer of the bucket's type to a query, instead of the view. A missing key has none. */
  async query(key: Key, query: object | string | Uint8Array, options: GetOptions = {}): Promise<T | undefined> {
    checkOptions("query", options, known.READ);
    const response = await this.#get(key, options, encodeOperation(query));
    return readViewOf(response, this.#codec).view;
  }

  async #get(key: Key, options: GetOptions & RawOption, query?: Uint8Array): Promise<kv.GetResponse> {
    const request = { ...this.#getRequest(key, options), raw: options.raw ?? false, query };
    const response = await this.#call("get", request.key, this.#nodes.deadline(options), (channel, attempt) =>
      channel.kv.get(request, attempt),
    );
    if (response.isView) this.#descriptions.onView(this.name);
    this.#logWarnings(request.key, response);
    return response;
  }

  #logWarnings(key: Uint8Array, { warnings }: kv.GetResponse): void {
    for (const warning of warnings) {
      console.warn(`rejoin: bucket ${this.name}, key ${JSON.stringify(String(textOrBytes(key)))}: ${warning}`);
    }
  }

  /**
   * Stores a value. It replaces the versions that the context covers, and is a sibling of all others. In a session, a
   * bucket that has a type is refused with `BUCKET_IS_TYPED`.
   *
   * In a bucket that merges edits, a session saves what has changed since its last get or put of the key.
   */
  async put(key: Key, value: T, options: PutOptions = {}): Promise<Stored<T>> {
    checkOptions("put", options, known.PUT);
    const request = this.#putRequest({ ...options, key, value });
    const deadline = this.#nodes.deadline(options);
    if (this.#session && (await this.#descriptions.isTyped(this.name, deadline))) throw this.#typedRefusal();
    return this.#session ? this.#putInSession(request, deadline) : this.#put(this.#withDigits(request), deadline);
  }

  /** Undoes the rounding of the long numbers that this client has read from the key. */
  #withDigits(request: kv.PutRequest): kv.PutRequest {
    if (!isJsonCodec(this.#codec)) return request;
    const originals = this.#originals.get(this.name, request.key, contextOf(request.context));
    const json = text.decode(request.value);
    const restored = originals.length > 0 ? new Digits(originals).restoreAll(json) : restoreLong(json, []);
    return restored === json ? request : { ...request, value: text.encode(restored) };
  }

  #putInSession(request: kv.PutRequest, deadline: Deadline): Promise<Stored<T>> {
    return this.#putOrSave(request, this.#session?.base(this.name, request.key), deadline);
  }

  /** Sends the one that suits the bucket, and the other if a refusal shows that its description was wrong. */
  async #putOrSave(
    request: kv.PutRequest,
    base: Base | undefined,
    deadline: Deadline,
    put = () => this.#withDigits(request),
  ): Promise<Stored<T>> {
    const canSave = base?.canSave(request, this.#codec);
    try {
      if (base && canSave && (await this.#mergesEdits(deadline))) return await this.#save(request, base, deadline);
    } catch (error) {
      if (!isRefusal(error, "BUCKET_NOT_TYPED")) throw error;
      this.#descriptions.forget(this.name);
    }
    try {
      return await this.#put(put(), deadline);
    } catch (error) {
      if (!isRefusal(error, "BASE_REQUIRED", "OPERATION_REFUSED")) throw error;
      this.#descriptions.forget(this.name);
      if (!base || !canSave) throw error;
      return this.#save(request, base, deadline);
    }
  }

  async #save(put: kv.PutRequest, base: Base, deadline: Deadline): Promise<Stored<T>> {
    const save = base.save(text.decode(put.value), this.#codec, await this.#layout(deadline));
    const response = await sendSave(save, (operation, { requestId }) => {
      const request = create(kv.ApplyRequestSchema, {
        ...put,
        $typeName: undefined,
        operation: text.encode(operation),
        requestId: put.requestId.length > 0 ? put.requestId : encodeKey(requestId),
        omitValue: true, // The caller goes on from its own value, so it needs the context of that.
      });
      return sendOperation(request, { nodes: this.#nodes, descriptions: this.#descriptions, deadline });
    });
    return this.#remember(put.key, savedOf<T>(response), [text.encode(save.to)], () => save.edited);
  }

  async #mergesEdits(deadline: Deadline): Promise<boolean> {
    return (await this.#descriptions.get(this.name, deadline)).mergesEdits === true;
  }

  async #put(request: kv.PutRequest, deadline: Deadline): Promise<Stored<T>> {
    const response = await this.#write("put", request, deadline, ({ kv }, stamped, attempt) =>
      kv.put(stamped, attempt),
    );
    return this.#remember(request.key, storedOf(response, this.#codec), [request.value], () =>
      this.#seenOfPut(request.value),
    );
  }

  /** Deletes the versions that the context covers. Without a context: all that a majority of replicas holds. */
  async delete(key: Key, options: DeleteOptions & ForceOption = {}): Promise<Deleted> {
    checkOptions("delete", options, known.DELETE);
    const request = create(kv.DeleteRequestSchema, { ...this.#writeFields(key, options), force: options.force });
    const response = await this.#write("delete", request, this.#nodes.deadline(options), ({ kv }, stamped, attempt) =>
      kv.delete(stamped, attempt),
    );
    return this.#remember(request.key, deletedOf(response));
  }

  /**
   * Applies an operation in the format of the bucket's type, such as `{ increment: 1 }`. An object becomes JSON; text
   * and bytes go as they are. The codec decodes the view.
   *
   * After an unknown outcome it is sent again if it has a write token, or if the bucket is `exact`. If the outcome
   * stays unknown, `UnknownOutcomeError` has its `requestId`.
   */
  async apply(key: Key, operation: object | string | Uint8Array, options: ApplyOptions = {}): Promise<Applied<T>> {
    checkOptions("apply", options, known.APPLY);
    const request = this.#applyRequest({ ...options, key, operation });
    const deadline = this.#nodes.deadline(options);
    const response = await sendOperation(request, { nodes: this.#nodes, descriptions: this.#descriptions, deadline });
    return this.#applied(request, response);
  }

  #applyRequest(item: ApplyItem & ApplyOptions): kv.ApplyRequest {
    const { key, operation, requestId, ttlMs, omitValue, applyIf } = item;
    return create(kv.ApplyRequestSchema, {
      ...encodeWriteOptions(item),
      bucket: this.name,
      key: encodeKey(key),
      operation: encodeOperation(operation),
      requestId: encodeKey(requestId?.length ? requestId : automaticId()),
      omitValue,
      ttlMs: encodeTtl(ttlMs),
      condition: choice("applyIf", CONDITIONS, applyIf),
      context: applyIf === "unchanged" || item.context ? this.#context(encodeKey(key), item.context) : undefined,
    });
  }

  #applied(request: kv.ApplyRequest, response: kv.ApplyResponse): Applied<T> {
    const applied = appliedOf(response, this.#codec);
    return applied.context && !request.omitValue
      ? this.#remember(request.key, applied, response.view && [response.view.value])
      : applied;
  }

  /**
   * Reads the key, merges its siblings, and stores what `change` makes of the value. Starts again if another write
   * came between, so `change` may run several times.
   *
   * Conflicts are retried for `timeoutMs`, which also bounds each get and put. Then it fails with `CONDITION_FAILED`.
   * With `strict: false` it instead puts without a condition, after at least 32 conflicts, and sets `isUnconditional`.
   * A bucket that has a type is refused with `BUCKET_IS_TYPED`: use `apply`.
   *
   * Unless the options say otherwise, the new value keeps the content type and metadata of the first value read, and
   * expires when the last of the values read would have. If `change` or `merge` returns `undefined`, the update fails
   * with a `TypeError` and stores nothing.
   *
   * `UnknownOutcomeError` goes to the caller, who alone knows whether the change may be applied twice.
   */
  async update(
    key: Key,
    change: (current: T | undefined) => T | Promise<T>,
    options: UpdateOptions<T> = {},
  ): Promise<Stored<T> & { value: T; isUnconditional: boolean }> {
    checkOptions("update", options, known.UPDATE);
    if (typeof change !== "function") throw new TypeError("`change` must be a function");
    const deadline = this.#nodes.deadline(options);
    const { strict = true } = options;
    for (let conflicts = 0; ; conflicts++) {
      const isUnconditional = !strict && conflicts >= UPDATE_CONDITIONAL_PUTS_MIN && deadline.hasPassed;
      const response = await this.#get(key, options);
      if (response.isView || (await this.#descriptions.isTyped(this.name, this.#nodes.deadline(options)))) {
        throw this.#typedRefusal();
      }
      const read = this.#read(encodeKey(key), response);
      // Copies, because the codec `bytes` hands the originals to `change`.
      const documents = response.values.map(({ value }) => new Uint8Array(value));
      const base = this.#baseOf(read.context, documents, () => this.#seenOf(read));
      const value = defined("change", await change(await currentOf(read, options)));
      const onlyIf = isUnconditional ? undefined : "unchanged";
      const versions = versionsOf(read);
      const request = this.#putRequest({
        ...options,
        key,
        value,
        context: read.context,
        onlyIf,
      });
      const put = () => ({
        ...request,
        value: this.#codec.restore?.(request.value, documents) ?? request.value,
        contentType: options.contentType ?? versions[0]?.contentType ?? request.contentType,
        metadata: options.metadata ?? versions[0]?.metadata ?? {},
        ...(versions.length > 0 && options.ttlMs === undefined && expiryOf(versions)),
      });
      try {
        const stored = await this.#putOrSave(request, base, this.#nodes.deadline(options), put);
        return { ...stored, value: stored.merged ? stored.merged.value : value, isUnconditional };
      } catch (error) {
        if (!isRefusal(error, "CONDITION_FAILED", "WRITE_CONFLICT")) throw error;
        if (isUnconditional || (strict && deadline.hasPassed)) throw error;
        // The rule of a bucket that merges edits would refuse the same change again.
        if (isRefusal(error, "WRITE_CONFLICT") && (await this.#mergesEdits(this.#nodes.deadline(options)))) throw error;
      }
      const pauseMs = Math.random() * Math.min(UPDATE_PAUSE_MS * 2 ** conflicts, UPDATE_PAUSE_MS_MAX);
      await sleep(Math.min(pauseMs, deadline.left().timeoutMs), options.signal);
    }
  }

  /**
   * The keys in byte order, each with what a get would return. Not a snapshot. A scan inside one collection reads only
   * its replicas. `timeoutMs` is for each page. A session does not remember the contexts.
   */
  scan(options: ScanOptions = {}): Listing<Entry<T>> {
    checkOptions("scan", options, known.SCAN);
    return listingOf((onPartial) => this.#scan(options, onPartial));
  }

  async *#scan(options: ScanOptions, onPartial: () => void): AsyncGenerator<Entry<T>, void> {
    const { prefix = "", start = "", end = "", reverse, keysOnly, raw, r, pr, pageSize = SCAN_PAGE_SIZE } = options;
    let left = options.limit ?? Infinity;
    if (!(left >= 0) || Math.floor(left) !== left) throw new RangeError(`limit must be a whole number, not ${left}`);
    const request = create(kv.ScanRequestSchema, {
      ...{ bucket: this.name, descending: reverse, keysOnly, raw, r, pr },
      prefix: encodeKey(prefix),
      start: encodeKey(start),
      end: encodeKey(end),
      quorum: encodeQuorum(options.quorum),
      allowPartial: options.allowPartial,
      allowFailedViews: options.allowFailedViews,
    });
    const near = request.prefix.length > 0 ? request.prefix : request.start;
    while (left > 0) {
      request.pageSize = Math.min(pageSize, left);
      const page = await this.#call("scan", near, this.#nodes.deadline(options), (channel, attempt) =>
        channel.kv.scan(request, attempt),
      );
      if (page.isPartial) onPartial();
      for (const item of page.items.slice(0, left)) {
        const read = readOf(item, this.#codec);
        this.#keepOriginals(
          item.key,
          read.context,
          item.values.map(({ value }) => value),
        );
        yield { key: textOrBytes(item.key), ...read, ...(item.error && { error: item.error }) };
      }
      if (page.nextPageToken.length === 0) return;
      left -= page.items.length;
      request.pageToken = page.nextPageToken;
    }
  }

  /**
   * The pages of the change feed. Whoever applies them all ends with the bucket's content. It ends only with an error;
   * resume with the last cursor. Once it has caught up, a page waits for a part of `timeoutMs`, and may be empty.
   * That of a `collection` waits up to 30 s, and has 45 s on top of `timeoutMs`. Abort `signal` to stop at once.
   */
  changes(options: ChangesOptions = {}): AsyncGenerator<ChangePage<T>, void> {
    checkOptions("changes", options, known.CHANGES);
    return changePages(this.#nodes, this.name, this.#codec, options);
  }

  /** Lists the keys, in no order, a page at a time. A key that is not UTF-8 comes as bytes. Reads all under the prefix. */
  keys(options: KeysOptions = {}): Listing<Key> {
    checkOptions("keys", options, known.KEYS);
    return listingOf((onPartial) => this.#keys(options, onPartial));
  }

  async *#keys(
    { prefix = "", pageSize, allowPartial, ...options }: KeysOptions,
    onPartial: () => void,
  ): AsyncGenerator<Key, void> {
    let pageToken: Uint8Array | undefined;
    do {
      const request = { bucket: this.name, prefix: encodeKey(prefix), pageSize, pageToken, allowPartial };
      const list = (channel: Channel, attempt: Attempt) =>
        createClient(kv.Kv, channel.transport).listKeys(request, attempt);
      const page = await this.#nodes.call({ ...options, effect: "read", kind: `keys ${this.name}` }, list);
      if (page.isPartial) onPartial();
      yield* page.keys.map(textOrBytes);
      pageToken = page.nextPageToken;
    } while (pageToken.length > 0);
  }

  /** Reads many keys. The results have the order of the keys. `timeoutMs` is for each group of up to 128. */
  async batchGet(keys: Iterable<Key>, options: GetOptions = {}): Promise<BatchResult<Read<T>>[]> {
    checkOptions("batchGet", options, known.READ);
    const requests = Array.from(keys, (key) => this.#getRequest(key, options));
    const plan = { ...options, effect: "read", kind: `batchGet ${this.name}` } as const;
    const results = await runBatch(this.#nodes, plan, {
      requests,
      send: (channel, ...rest) => channel.batchGet(...rest),
    });
    return results.map((item, index) => {
      if (!item.ok) return item;
      const { key } = requests[index]!;
      this.#logWarnings(key, item.result);
      return { ok: true, result: this.#read(key, item.result) };
    });
  }

  /** Stores many values: not atomically, and in any order. Otherwise like `batchGet`. */
  async batchPut(
    items: Iterable<PutItem<T>>,
    options: WriteOptions & OmitValueOption = {},
  ): Promise<BatchResult<Stored<T>>[]> {
    checkOptions("batchPut", options, known.BATCH_PUT);
    const listed = Array.from(items);
    for (const item of listed) checkOptions("an item of batchPut", item, known.PUT_ITEM);
    const requests = listed.map((item) => this.#putRequest({ ...options, ...item }));
    if (this.#session && (await this.#descriptions.isTyped(this.name, this.#nodes.deadline(options)))) {
      return requests.map(() => ({ ok: false, error: this.#typedRefusal() }));
    }
    if (this.#session && (await this.#mergesEdits(this.#nodes.deadline(options)))) {
      return this.#saveEach(requests, options);
    }
    const exact = requests.map((request) => this.#withDigits(request));
    const results = await this.#writeBatch("batchPut", options, {
      requests: exact,
      send: (channel, ...rest) => channel.batchPut(...rest),
    });
    return results.map((item, index) => {
      if (!item.ok) return item;
      const { key, value } = exact[index]!;
      const result = this.#remember(key, storedOf(item.result, this.#codec), [value], () => this.#seenOfPut(value));
      return { ok: true, result };
    });
  }

  async #saveEach(requests: kv.PutRequest[], options: RequestOptions) {
    const results: BatchResult<Stored<T>>[] = [];
    const waiting = requests.entries();
    const work = async () => {
      for (const [index, request] of waiting) {
        try {
          const result = await this.#putInSession(request, this.#nodes.deadline(options));
          results[index] = { ok: true, result };
        } catch (error) {
          if (!(error instanceof RejoinError)) throw error;
          results[index] = { ok: false, error };
        }
      }
    };
    await Promise.all(Array.from({ length: BATCH_SAVES_MAX }, work));
    return results;
  }

  /**
   * Applies many operations, as `batchPut` stores values. One whose outcome is unknown is sent again only if it has a
   * write token. If the outcome stays unknown, its error has its `requestId`.
   */
  async batchApply(
    items: Iterable<ApplyItem>,
    options: WriteOptions & OmitValueOption = {},
  ): Promise<BatchResult<Applied<T>>[]> {
    checkOptions("batchApply", options, known.APPLY);
    const requests = Array.from(items, (item) => {
      checkOptions("an item of batchApply", item, known.APPLY_ITEM);
      const request = this.#applyRequest({ ...options, ...item });
      request.isRepeat = isRepeat(request.requestId);
      return request;
    });
    const results = await this.#writeBatch("batchApply", options, {
      requests,
      send: (channel, ...rest) => channel.batchApply(...rest),
    });
    return results.map((item, index) => {
      const request = requests[index]!;
      if (item.ok) return { ok: true, result: this.#applied(request, item.result) };
      if (!(item.error instanceof UnknownOutcomeError)) return item;
      doubt(request.requestId);
      return { ok: false, error: item.error.withRequestId(textOrBytes(request.requestId)) };
    });
  }

  /** Follows the changes of the keys with a prefix. Every change after this resolves is reported, so read only then. */
  async watch(options: { prefix?: Key; signal?: AbortSignal } = {}): Promise<Watch> {
    checkOptions("watch", options, known.WATCH);
    const { prefix = "", signal } = options;
    return Watch.start(this.#nodes, { bucket: this.name, prefix: encodeKey(prefix) }, signal);
  }

  /** Downloads the bucket's resolver, if it has one, and checks its digest. For programs that merge offline. */
  async resolver(options: RequestOptions = {}): Promise<ResolverModule | undefined> {
    checkOptions("resolver", options, known.REQUEST);
    return downloadResolver(this.#nodes, this.name, options);
  }

  async #call<Response>(
    method: "get" | "scan",
    key: Uint8Array,
    deadline: Deadline,
    send: (channel: Channel, attempt: Attempt) => Promise<Response>,
  ): Promise<Response> {
    const route = await this.#descriptions.route(this.name, key, deadline);
    return this.#nodes.call({ ...deadline.left(), ...route, effect: "read", kind: `${method} ${this.name}` }, send);
  }

  async #write<Request extends kv.PutRequest | kv.DeleteRequest, Response extends { ringHash: bigint }>(
    method: "put" | "delete",
    request: Request,
    deadline: Deadline,
    send: (channel: Channel, request: Request, attempt: Attempt) => Promise<Response>,
  ): Promise<Response> {
    const description = await this.#descriptions.forWrite(this.name, deadline);
    const plan = {
      ...deadline.left(),
      ...routeOf(this.name, request.key, description),
      kind: `${method} ${this.name}`,
    };
    const write = new Write(sizeOf(request), issueFor(this.#nodes, request, description));
    return sendWrite(this.#nodes, plan, write, (channel, fields, attempt) =>
      send(channel, { ...request, ...fields }, attempt),
    );
  }

  async #writeBatch<Request extends kv.PutRequest | kv.ApplyRequest, Response extends { ringHash: bigint }>(
    method: "batchPut" | "batchApply",
    options: RequestOptions,
    batch: Batch<Request, Response>,
  ): Promise<BatchResult<Response>[]> {
    const nodes = this.#nodes;
    const mayHaveTokens = nodes.allowsTokens && batch.requests.length > 0;
    const description = mayHaveTokens ? await this.#descriptions.get(this.name, nodes.deadline(options)) : undefined;
    const plan = { ...options, effect: "write", kind: `${method} ${this.name}` } as const;
    return runBatch(nodes, plan, {
      ...batch,
      issueFor: (request) => description && issueFor(nodes, request, description),
      onResponse: ({ ringHash }) => nodes.onRingHash(ringHash),
    });
  }

  #typedRefusal(): RefusedError {
    const message = `the bucket ${this.name} has a type, and a view cannot be put back; change its keys with \`apply\``;
    return new RefusedError({ reason: "BUCKET_IS_TYPED", message });
  }

  #getRequest(key: Key, { r, pr, quorum, allowPartial }: GetOptions): kv.GetRequest {
    const options = { r, pr, quorum: encodeQuorum(quorum), allowPartial };
    return create(kv.GetRequestSchema, { bucket: this.name, key: encodeKey(key), ...options });
  }

  #putRequest(put: PutItem<T> & PutOptions): kv.PutRequest {
    const value = this.#codec.encode(put.value);
    if (!ArrayBuffer.isView(value)) throw new TypeError(`a value must be encoded as a Uint8Array, not ${typeof value}`);
    return create(kv.PutRequestSchema, {
      ...this.#writeFields(put.key, put),
      value,
      contentType: put.contentType ?? this.#codec.contentType,
      metadata: put.metadata,
      ttlMs: encodeTtl(put.ttlMs),
      omitValue: put.omitValue,
      requestId: put.requestId?.length ? encodeKey(put.requestId) : undefined,
    });
  }

  #writeFields(name: Key, options: DeleteOptions) {
    const key = encodeKey(name);
    return {
      ...encodeWriteOptions(options),
      bucket: this.name,
      key,
      context: this.#context(key, options.context),
      condition: choice("onlyIf", CONDITIONS, options.onlyIf),
    };
  }

  #context(key: Uint8Array, explicit: Context | undefined): Uint8Array {
    return encodeContext(explicit ?? this.#session?.get(this.name, key) ?? "");
  }

  #remember<Result extends { context: Context }>(
    key: Uint8Array,
    result: Result,
    documents?: Uint8Array[],
    seen?: () => string | undefined,
  ): Result {
    if (documents) this.#keepOriginals(key, result.context, documents);
    const isKept = documents && this.#descriptions.mayMergeEdits(this.name);
    this.#session?.set(
      this.name,
      key,
      result.context,
      isKept ? this.#baseOf(result.context, documents, seen) : undefined,
    );
    return result;
  }

  #keepOriginals(key: Uint8Array, context: Context, documents: Uint8Array[]): void {
    if (isJsonCodec(this.#codec)) this.#originals.set(this.name, key, context, documents);
  }

  /** What a save would start from. */
  #baseOf(context: Context, documents: Uint8Array[], seen?: () => string | undefined): Base | undefined {
    try {
      const shown = this.#descriptions.mayMergeEdits(this.name) ? seen?.() : undefined;
      return new Base(context, documents.map(text.decode), shown);
    } catch {
      // Values that are not text, or that cannot be encoded, have no saves.
      return undefined;
    }
  }

  /** The application's copy of a value that it has put lacks the digits that were restored. */
  #seenOfPut(value: Uint8Array): string {
    return isJsonCodec(this.#codec) ? JSON.stringify(JSON.parse(text.decode(value))) : text.decode(value);
  }
}

/** The fields that every write has. An option that is declared but missing here does not compile. */
function encodeWriteOptions({ w, pw, dw, ack, quorum, writeZones, requireFirstPrimary }: WriteOptions) {
  return {
    ...{ w, pw, dw, writeZones, requireFirstPrimary },
    ack: choice("ack", ACKS, ack),
    quorum: encodeQuorum(quorum),
  } satisfies Record<Exclude<keyof WriteOptions, keyof RequestOptions>, unknown>;
}

export function encodeQuorum(quorum: string | undefined): kv.Quorum | undefined {
  return choice("quorum", QUORUMS, quorum);
}

/** An unknown name must not pass for no choice: a misspelt condition would make a put unconditional. */
function choice<T>(option: string, choices: Record<string, T>, name: string | undefined): T | undefined {
  if (!name) return undefined;
  if (Object.hasOwn(choices, name)) return choices[name];
  throw new TypeError(`${option} must be ${Object.keys(choices).join(" or ")}, not ${name}`);
}

function isRefusal(error: unknown, ...reasons: string[]): boolean {
  return error instanceof RefusedError && reasons.includes(error.reason);
}

function defined<T>(name: string, result: T): T {
  if (result === undefined) throw new TypeError(`\`${name}\` returned undefined; it must return the new value`);
  return result;
}

async function currentOf<T>(read: Read<T>, { merge }: UpdateOptions<T>): Promise<T | undefined> {
  if (read.kind === "absent") return undefined;
  if (read.kind === "value") return read.value;
  if (merge) return defined("merge", await merge(read.siblings.map(({ value }) => value)));
  const message = `the key has ${read.siblings.length} siblings (${read.reason}); pass \`merge\`, or bind a resolver`;
  throw new RefusedError({ reason: "SIBLINGS", message });
}
