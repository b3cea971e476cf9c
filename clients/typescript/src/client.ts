// A connection to a cluster: where buckets, sessions and the requests of administrators begin.

import { create, type DescService } from "@bufbuild/protobuf";
import { type CallOptions, createClient, type Client as Stub } from "@connectrpc/connect";
import { ACKS, Bucket, encodeQuorum, type ReadQuorum, type WriteQuorum } from "./bucket.ts";
import { type Codec, json, text } from "./codec.ts";
import { Descriptions } from "./descriptions.ts";
import { RefusedError } from "./errors.ts";
import { differences } from "./existing.ts";
import { Buckets, Policy, PropertiesSchema } from "./gen/rejoin/v1/buckets_pb.js";
import { encodeJson } from "./json-encoder.ts";
import * as known from "./known-options.ts";
import { type ClusterOptions, type Dial, Nodes, type RequestOptions } from "./nodes.ts";
import { Originals } from "./originals.ts";
import { type Plugin, PLUGIN_TIMEOUT_MS, pushPlugin } from "./plugins.ts";
import type { Effect } from "./retry.ts";
import { SessionContexts } from "./session.ts";
import { CartHandle, CounterHandle, ExtremeHandle, type Json, MapHandle, SetHandle } from "./types.ts";
import { checkOptions } from "./unknown-options.ts";

/** A plugin as a bucket uses it. */
export interface Binding {
  /** `NAME`, `NAME@VERSION` or a digest. */
  plugin: string;
  /** An object becomes JSON. */
  params?: string | Uint8Array | object;
  /** Per call. Default: what the plugin was measured to need. */
  fuel?: number;
}

/** The properties of a new bucket. `Client.call` reaches those that are not listed. */
export interface BucketOptions extends ReadQuorum, WriteQuorum, RequestOptions {
  /** A data type: `counter`, `set`, `map`, `lww-map`, `cart`, `max`, `min`, or a plugin that defines operations. */
  type?: string;
  /**
   * The values are JSON objects, and concurrent saves merge field by field. See `Bucket.open`.
   * A resolver that merges the parts of a value, such as `shopping-cart`, needs `true` or `false` here.
   */
  edits?: boolean;
  /** With a type: every retry of an operation counts once. Each operation then takes space in its key for good. */
  exact?: boolean;
  /** Whether all callers draw on one set of request ids, or each has its own. Default: `shared`. */
  requestIds?: "shared" | "per-caller";
  /** Places each key by its part before this separator, so that a scan of such a collection is cheap. */
  collectionSeparator?: string;
  /** Replicas of each key. Default: 3. */
  n?: number;
  /** Replicas of each key in every zone, in place of `n`. Local quorums need it. */
  replicasPerZone?: number;
  /** Merges siblings. A string is `{ plugin }`. */
  resolver?: string | Binding;
  validator?: string | Binding;
  /** Drops all but the latest of concurrent writes. */
  lastWriteWins?: boolean;
  /** Default: on, if the resolver is lawful. */
  mergeOnPut?: boolean;
  /** Binds the resolver even if it breaks a law that it claims. Gets may then show wrong merges. */
  allowUnlawful?: boolean;
  /** Earlier values that each version retains for three-way merges, 0 to 8. */
  ancestors?: number;
  /** The time to live of puts that set none. */
  ttlMs?: number;
  /** With a type: a put that sets no time to live keeps the key's expiry, instead of extending it to `ttlMs`. */
  keepExpiry?: boolean;
  /** Clients repeat a write that is late or whose connection breaks, and it is stored once. Default true. */
  writeTokens?: boolean;
  /** For how long a request id that you choose counts once: by default a day, or 30 days with `edits`. */
  keepRequestIdsMs?: number;
  /** Gives the bucket a change feed that keeps its history for this long. */
  changesMs?: number;
  /**
   * Succeed if the bucket exists. It stays as it is. If it lacks the given type, resolver, validator, `exact` or `edits`,
   * the call fails with `BUCKET_DIFFERS`. Other differences, such as a plugin's version, go to `console.warn`.
   * Any role in an existing bucket is enough; only an administrator may create one.
   */
  ifAbsent?: boolean;
}

/** Hands out buckets that remember the latest context of each key, and pass it to the key's next put or delete. */
export class Session {
  readonly #nodes: Nodes;
  readonly #descriptions: Descriptions;
  readonly #originals: Originals;
  readonly #contexts = new SessionContexts();

  /** @internal */
  constructor(nodes: Nodes, descriptions: Descriptions, originals: Originals) {
    this.#originals = originals;
    this.#nodes = nodes;
    this.#descriptions = descriptions;
  }

  bucket<T>(name: string, codec: Codec<T>): Bucket<T> {
    return new Bucket(name, {
      nodes: this.#nodes,
      codec,
      descriptions: this.#descriptions,
      originals: this.#originals,
      session: this.#contexts,
    });
  }
}

/** Made by `connect`. Share one in a program: it holds one connection to each node. */
export class Client {
  readonly #nodes: Nodes;
  readonly #descriptions: Descriptions;
  readonly #originals = new Originals();

  private constructor(nodes: Nodes) {
    this.#nodes = nodes;
    this.#descriptions = new Descriptions(nodes);
  }

  /** @internal */
  static async connect(options: ClusterOptions, dial: Dial): Promise<Client> {
    const nodes = new Nodes(options, dial);
    try {
      await nodes.start();
    } catch (error) {
      nodes.close();
      throw error;
    }
    return new Client(nodes);
  }

  /** A bucket whose values the codec reads and writes: `bytes`, `text`, `json()` or your own. The caller passes the contexts. */
  bucket<T>(name: string, codec: Codec<T>): Bucket<T> {
    return new Bucket(name, {
      nodes: this.#nodes,
      codec,
      descriptions: this.#descriptions,
      originals: this.#originals,
    });
  }

  /** A handle to a bucket of the type `counter`. */
  counter(bucket: string): CounterHandle {
    return new CounterHandle(this.bucket(bucket, json<Json>()));
  }

  /** A handle to a bucket of the type `set`. */
  set<Member extends Json = Json>(bucket: string): SetHandle<Member> {
    return new SetHandle(this.bucket(bucket, json<Json>()));
  }

  /** A handle to a bucket of the type `map` or `lww-map`. */
  map(bucket: string): MapHandle {
    return new MapHandle(this.bucket(bucket, json<Json>()));
  }

  /** A handle to a bucket of the type `cart`. */
  cart(bucket: string): CartHandle {
    return new CartHandle(this.bucket(bucket, json<Json>()));
  }

  /** A handle to a bucket of the type `max`. */
  max(bucket: string): ExtremeHandle {
    return new ExtremeHandle(this.bucket(bucket, json<Json>()));
  }

  /** A handle to a bucket of the type `min`. */
  min(bucket: string): ExtremeHandle {
    return new ExtremeHandle(this.bucket(bucket, json<Json>()));
  }

  /** Begins a session, for one user or task. Do not share it: a put would replace what only the other has read. */
  session(): Session {
    return new Session(this.#nodes, this.#descriptions, this.#originals);
  }

  /**
   * Creates a bucket, or fails with `BUCKET_EXISTS`. Binding a plugin may check its laws again, which takes time.
   * The node's warnings go to `console.warn`.
   */
  async createBucket(bucket: string, options: BucketOptions = {}): Promise<void> {
    checkOptions("createBucket", options, known.BUCKET);
    const { n, r, w, pr, pw, dw, ack, mergeOnPut, ancestors, ttlMs, resolver, validator, signal } = options;
    const { keepRequestIdsMs } = options;
    const { type, exact, collectionSeparator, replicasPerZone, writeZones } = options;
    const properties = {
      ...{ type, exact, collectionSeparator, n, r, w, pr, pw, dw, mergeOnPut, ancestors, replicasPerZone, writeZones },
      edits: options.edits,
      requestIds: options.requestIds,
      keepExpiry: options.keepExpiry,
      writeTokens: options.writeTokens,
      quorum: encodeQuorum(options.quorum),
      ack: ack && ACKS[ack],
      ttlMs: ttlMs === undefined ? undefined : BigInt(Math.ceil(ttlMs)),
      changesMs: options.changesMs === undefined ? undefined : BigInt(Math.ceil(options.changesMs)),
      keepRequestIdsMs: keepRequestIdsMs === undefined ? undefined : BigInt(Math.ceil(keepRequestIdsMs)),
      policy: options.lastWriteWins ? Policy.LAST_WRITE_WINS : undefined,
      resolver: encodeBinding(resolver),
      validator: encodeBinding(validator),
    };
    const timeoutMs = options.timeoutMs ?? (type || resolver || validator ? PLUGIN_TIMEOUT_MS : undefined);
    const request = { bucket, properties, allowUnlawful: options.allowUnlawful };
    const effect = options.ifAbsent ? "idempotent" : "write";
    try {
      const created = await this.call(Buckets, (buckets, attempt) => buckets.create(request, attempt), {
        effect,
        timeoutMs,
        signal,
      });
      for (const warning of created.warnings) console.warn(`rejoin: bucket ${bucket}: ${warning}`);
    } catch (error) {
      if (!(options.ifAbsent && error instanceof RefusedError)) throw error;
      const wanted = create(PropertiesSchema, properties);
      const differing = await differences(this.#nodes, bucket, wanted, error, { timeoutMs: options.timeoutMs, signal });
      if (differing.length === 0) return;
      const advice = "it stays as it is; to change a bucket, use `rejoin deploy`";
      const message = `the bucket ${bucket} exists with ${differing.map(({ text }) => text).join("; ")}: ${advice}`;
      if (differing.some(({ isEssential }) => isEssential))
        throw new RefusedError({ reason: "BUCKET_DIFFERS", message });
      console.warn(`rejoin: ${message}`);
    }
  }

  /** Uploads a resolver or validator, and waits until the nodes have compiled it. Pushing it again changes nothing. */
  async pushPlugin(wasm: Uint8Array, options: RequestOptions = {}): Promise<Plugin> {
    checkOptions("pushPlugin", options, known.REQUEST);
    return pushPlugin(this.#nodes, { content: wasm }, options);
  }

  /**
   * As `pushPlugin`, for a rule in JavaScript. The file name `tags.js` makes a version of the plugin `tags`.
   * A script that breaks a law of merging is accepted with a `grade` below 2, and a `finding` that says why.
   */
  async pushScript(fileName: string, source: string | Uint8Array, options: RequestOptions = {}): Promise<Plugin> {
    checkOptions("pushScript", options, known.REQUEST);
    const content = typeof source === "string" ? text.encode(source) : source;
    return pushPlugin(this.#nodes, { content, scriptName: fileName }, options);
  }

  /**
   * Calls any method of a generated service (`rejoin-client/proto/cluster`, ...) with this client's failover and errors.
   * The call is repeated like a put, unless `effect` says that it is idempotent.
   */
  async call<Service extends DescService, T>(
    service: Service,
    send: (stub: Stub<Service>, attempt: CallOptions) => Promise<T>,
    options: RequestOptions & { effect?: Effect } = {},
  ): Promise<T> {
    checkOptions("call", options, known.CALL);
    const { effect = "write" } = options;
    return this.#nodes.call({ ...options, effect, kind: service.typeName }, ({ transport }, attempt) =>
      send(createClient(service, transport), attempt),
    );
  }

  /** Ends the watches and connections. Later requests are refused. */
  close(): void {
    this.#nodes.close();
  }
}

function encodeBinding(binding: string | Binding | undefined) {
  if (binding === undefined) return undefined;
  if (typeof binding !== "string") checkOptions("a resolver or validator", binding, known.BINDING);
  const { plugin, params = "", fuel = 0 } = typeof binding === "string" ? { plugin: binding } : binding;
  return { plugin, params: encodeParams(params), fuel: BigInt(fuel) };
}

function encodeParams(params: string | Uint8Array | object): Uint8Array {
  if (typeof params === "string") return text.encode(params);
  // Protobuf takes `null` for no bytes.
  return params === null || ArrayBuffer.isView(params)
    ? (params as Uint8Array)
    : text.encode(encodeJson(params, "params"));
}
