// The requests of one bucket (Dynamo 4.1), with values of one type.
//
// Invariant: a value is decoded outside the retry loop, so a codec's error is never taken for a node's.

import { create } from "@bufbuild/protobuf";
import { createClient } from "@connectrpc/connect";
import { type BatchResult, runBatch } from "./batch.js";
import type { Attempt, Channel } from "./channel.js";
import type { Codec } from "./codec.js";
import { RefusedError } from "./errors.js";
import * as kv from "./gen/rejoin/v1/kv_pb.js";
import type { Nodes, RequestOptions } from "./nodes.js";
import { downloadResolver, type ResolverModule } from "./plugins.js";
import type { SessionContexts } from "./session.js";
import type { Context, Key, Read, Stored, Written } from "./values.js";
import {
  encodeContext,
  encodeKey,
  encodeTtl,
  expiryOf,
  readOf,
  storedOf,
  textOrBytes,
  versionsOf,
  writtenOf,
} from "./values.js";
import { Watch } from "./watch.js";

/** The puts of one update. The last has no condition, so an update ends under any contention. */
const UPDATE_ROUNDS_MAX = 8;

export const ACKS = { buffered: kv.Ack.BUFFERED, durable: kv.Ack.DURABLE };
const CONDITIONS = { absent: kv.Condition.IF_ABSENT, unchanged: kv.Condition.IF_CONTEXT };

/** Overrides the bucket's settings for one read. */
export interface ReadQuorum {
  /** Replicas to wait for. */
  r?: number;
  /** How many of them must be the key's primaries. */
  pr?: number;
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
}

/** What is stored beside a value. */
export interface Attributes {
  /** Default: the codec's. */
  contentType?: string;
  metadata?: Record<string, string>;
  /** The time to live; 0 is for ever. Default: the bucket's. */
  ttlMs?: number;
}

export interface GetOptions extends ReadQuorum, RequestOptions {}

export interface DeleteOptions extends WriteQuorum, RequestOptions {
  /** From the previous get or put of the key. Default: the session's latest, or none. */
  context?: Context;
}

export interface PutOptions extends DeleteOptions, Attributes {
  /**
   * Fail with `CONDITION_FAILED` if the key has a value (`absent`), or a version that the context does not cover
   * (`unchanged`). Not a compare-and-swap: two concurrent puts may both pass, and are then siblings.
   */
  onlyIf?: keyof typeof CONDITIONS;
}

export interface UpdateOptions<T> extends ReadQuorum, WriteQuorum, Attributes, RequestOptions {
  /** Makes one value of two or more. Without it, siblings fail the update with the reason `SIBLINGS`. */
  merge?: (siblings: T[]) => T | Promise<T>;
}

export interface PutItem<T> extends Attributes {
  key: Key;
  value: T;
  context?: Context;
}

export interface KeysOptions extends RequestOptions {
  prefix?: Key;
  /** Keys per request, 1 to 1000. Default: 100. */
  pageSize?: number;
}

/** A handle to a bucket. Making one sends nothing. */
export class Bucket<T> {
  readonly #nodes: Nodes;
  readonly #codec: Codec<T>;
  readonly #session: SessionContexts | undefined;

  /** @internal */
  constructor(
    readonly name: string,
    { nodes, codec, session }: { nodes: Nodes; codec: Codec<T>; session?: SessionContexts },
  ) {
    this.#nodes = nodes;
    this.#codec = codec;
    this.#session = session;
  }

  /** Reads a key: nothing, one value or siblings, with the context for the write that follows. */
  async get(key: Key, options: GetOptions = {}): Promise<Read<T>> {
    const request = this.#getRequest(key, options);
    const plan = { ...options, effect: "idempotent", key: request.key } as const;
    const response = await this.#nodes.call(plan, (channel, attempt) => kvOf(channel).get(request, attempt));
    return this.#remember(request.key, readOf(response, this.#codec));
  }

  /** Stores a value. It replaces the versions that the context covers, and is a sibling of all others. */
  async put(key: Key, value: T, options: PutOptions = {}): Promise<Stored<T>> {
    return this.#put(this.#putRequest({ ...options, key, value }), options);
  }

  async #put(request: kv.PutRequest, options: RequestOptions): Promise<Stored<T>> {
    const plan = { ...options, effect: "write", key: request.key } as const;
    const response = await this.#nodes.call(plan, (channel, attempt) => kvOf(channel).put(request, attempt));
    return this.#remember(request.key, storedOf(response, this.#codec));
  }

  /** Deletes the versions that the context covers. Without a context: all that the coordinator holds, seen or not. */
  async delete(key: Key, options: DeleteOptions = {}): Promise<Written> {
    const request = this.#writeFields(key, options);
    const plan = { ...options, effect: "write", key: request.key } as const;
    const response = await this.#nodes.call(plan, (channel, attempt) => kvOf(channel).delete(request, attempt));
    return this.#remember(request.key, writtenOf(response));
  }

  /**
   * Reads the key, merges its siblings, and stores what `change` makes of the value. Starts again if another write
   * came between, so `change` may run several times. `timeoutMs` is for each get and put.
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
  ): Promise<Stored<T> & { value: T }> {
    if (typeof change !== "function") throw new TypeError("`change` must be a function");
    for (let round = 1; ; round++) {
      const read = await this.get(key, options);
      const value = defined("change", await change(await currentOf(read, options)));
      const onlyIf = round < UPDATE_ROUNDS_MAX ? "unchanged" : undefined;
      const versions = versionsOf(read);
      const { contentType = versions[0]?.contentType, metadata = versions[0]?.metadata } = options;
      const request = this.#putRequest({
        ...options,
        key,
        value,
        contentType,
        metadata,
        context: read.context,
        onlyIf,
      });
      if (versions.length > 0 && options.ttlMs === undefined) Object.assign(request, expiryOf(versions));
      try {
        const stored = await this.#put(request, options);
        return { ...stored, value: stored.merged ? stored.merged.value : value };
      } catch (error) {
        if (!(error instanceof RefusedError && error.reason === "CONDITION_FAILED")) throw error;
      }
    }
  }

  /** Lists the keys, in no order, a page at a time. A key that is not UTF-8 comes as bytes. Reads all under the prefix. */
  async *keys({ prefix = "", pageSize, ...options }: KeysOptions = {}): AsyncGenerator<Key, void> {
    let pageToken: Uint8Array | undefined;
    do {
      const request = { bucket: this.name, prefix: encodeKey(prefix), pageSize, pageToken };
      const list = (channel: Channel, attempt: Attempt) => kvOf(channel).listKeys(request, attempt);
      const page = await this.#nodes.call({ ...options, effect: "idempotent" }, list);
      yield* page.keys.map(textOrBytes);
      pageToken = page.nextPageToken;
    } while (pageToken.length > 0);
  }

  /** Reads many keys. The results have the order of the keys. `timeoutMs` is for each group of up to 128. */
  async batchGet(keys: Iterable<Key>, options: GetOptions = {}): Promise<BatchResult<Read<T>>[]> {
    const requests = Array.from(keys, (key) => this.#getRequest(key, options));
    const plan = { ...options, effect: "idempotent" } as const;
    const results = await runBatch(this.#nodes, plan, {
      requests,
      send: (channel, ...rest) => channel.batchGet(...rest),
    });
    return results.map((item, index) =>
      item.ok ? { ok: true, result: this.#remember(requests[index]!.key, readOf(item.result, this.#codec)) } : item,
    );
  }

  /** Stores many values: not atomically, and in any order. Otherwise like `batchGet`. */
  async batchPut(
    items: Iterable<PutItem<T>>,
    options: WriteQuorum & RequestOptions = {},
  ): Promise<BatchResult<Stored<T>>[]> {
    const requests = Array.from(items, (item) => this.#putRequest({ ...options, ...item }));
    const plan = { ...options, effect: "write" } as const;
    const results = await runBatch(this.#nodes, plan, {
      requests,
      send: (channel, ...rest) => channel.batchPut(...rest),
    });
    return results.map((item, index) =>
      item.ok ? { ok: true, result: this.#remember(requests[index]!.key, storedOf(item.result, this.#codec)) } : item,
    );
  }

  /** Follows the changes of the whole bucket. Every change after this resolves is reported, so read only then. */
  watch({ signal }: { signal?: AbortSignal } = {}): Promise<Watch> {
    return Watch.start(this.#nodes, this.name, signal);
  }

  /** Downloads the bucket's resolver, if it has one, and checks its digest. For programs that merge offline. */
  resolver(options: RequestOptions = {}): Promise<ResolverModule | undefined> {
    return downloadResolver(this.#nodes, this.name, options);
  }

  #getRequest(key: Key, { r, pr }: ReadQuorum): kv.GetRequest {
    return create(kv.GetRequestSchema, { bucket: this.name, key: encodeKey(key), r, pr });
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
      condition: choice("onlyIf", CONDITIONS, put.onlyIf),
    });
  }

  #writeFields(name: Key, { context, w, pw, dw, ack }: DeleteOptions) {
    const key = encodeKey(name);
    const seen = context ?? this.#session?.get(this.name, key) ?? "";
    return { bucket: this.name, key, context: encodeContext(seen), w, pw, dw, ack: choice("ack", ACKS, ack) };
  }

  #remember<Result extends { context: Context }>(key: Uint8Array, result: Result): Result {
    this.#session?.set(this.name, key, result.context);
    return result;
  }
}

function kvOf({ transport }: Channel) {
  return createClient(kv.Kv, transport);
}

/** An unknown name must not pass for no choice: a misspelt condition would make a put unconditional. */
function choice<T>(option: string, choices: Record<string, T>, name: string | undefined): T | undefined {
  if (!name) return undefined;
  if (Object.hasOwn(choices, name)) return choices[name];
  throw new TypeError(`${option} must be ${Object.keys(choices).join(" or ")}, not ${name}`);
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
