// What a client remembers of each bucket's description: how its keys are placed, and whether it has a type.
//
// A description gets stale when its bucket moves to per-zone replicas, or is removed and created again.
//
// Invariant: a missing or stale description never fails a request. It is only forwarded, or sent without a write token.

import { createClient } from "@connectrpc/connect";
import { text } from "./codec.ts";
import { RefusedError, RejoinError } from "./errors.ts";
import { Buckets } from "./gen/rejoin/v1/buckets_pb.js";
import type { Quorum } from "./gen/rejoin/v1/kv_pb.js";
import { type Layout, parseLayout } from "./layout.ts";
import type { Deadline, Nodes } from "./nodes.ts";
import { NO_SUCH_BUCKET } from "./retry.ts";
import type { Route } from "./routing.ts";

const BUCKETS_MAX = 256;
/** How long requests may be misrouted after the placement of a bucket has changed. */
const LIFETIME_MS = 60_000;
/** How long a client does without a new description after no node gave one in time, so that not every request waits. */
const RETRY_AFTER_MS = 5_000;

export interface Description {
  separator: Uint8Array;
  isTyped: boolean;
  isExact: boolean;
  isPerZone: boolean;
  mergesEdits?: boolean;
  layout?: Layout;
  /** In the cluster, or in each zone. */
  replicas?: number;
  w?: number;
  quorum?: Quorum;
  usesWriteTokens?: boolean;
}

/** Stands for a bucket that could not be described. */
const UNKNOWN: Description = { separator: new Uint8Array(), isTyped: false, isExact: false, isPerZone: false };

/** Each method takes the deadline of the request that waits for it, and leaves that request most of the time. */
export class Descriptions {
  readonly #nodes: Nodes;
  readonly #known = new Map<string, Description & { until: number }>();

  constructor(nodes: Nodes) {
    this.#nodes = nodes;
    nodes.onAdoption(() => this.#known.clear());
  }

  async get(bucket: string, deadline: Deadline): Promise<Description> {
    const known = this.#known.get(bucket);
    return known && performance.now() < known.until ? known : this.fetch(bucket, deadline);
  }

  async fetch(bucket: string, deadline: Deadline): Promise<Description> {
    let description = UNKNOWN;
    try {
      const described = await this.#nodes.call(
        { ...deadline.left(0.25), effect: "read", kind: `describe ${bucket}` },
        ({ transport }, attempt) => createClient(Buckets, transport).describe({ bucket }, attempt),
      );
      const { collectionSeparator = "", type, exact = false, replicasPerZone = 0 } = described.bucket?.properties ?? {};
      const { n, w, quorum } = described.bucket?.properties ?? {};
      description = {
        separator: text.encode(collectionSeparator),
        isTyped: Boolean(type),
        isExact: exact,
        isPerZone: replicasPerZone > 0,
        mergesEdits: described.bucket?.properties?.edits ?? false,
        layout: described.bucket?.layout ? parseLayout(described.bucket.layout) : undefined,
        replicas: replicasPerZone || n,
        w,
        quorum,
        usesWriteTokens: described.bucket?.usesWriteTokens,
      };
    } catch (error) {
      if (!(error instanceof RejoinError)) throw error;
      if (!(error instanceof RefusedError)) this.#remember(bucket, this.#known.get(bucket) ?? UNKNOWN, RETRY_AFTER_MS);
      // Another refusal is remembered, so that a caller who may not describe does not ask again with every request.
      if (!(error instanceof RefusedError) || error.reason === NO_SUCH_BUCKET) return UNKNOWN;
    }
    this.#remember(bucket, description, LIFETIME_MS);
    return description;
  }

  #remember(bucket: string, description: Description, lifetimeMs: number): void {
    if (this.#known.size >= BUCKETS_MAX) this.#known.clear();
    this.#known.set(bucket, { ...description, until: performance.now() + lifetimeMs });
  }

  /** Asks again before it says yes: the remembered description may be that of an earlier bucket of this name. */
  async isTyped(bucket: string, deadline: Deadline): Promise<boolean> {
    return (await this.get(bucket, deadline)).isTyped && (await this.fetch(bucket, deadline)).isTyped;
  }

  mayMergeEdits(bucket: string): boolean {
    return this.#known.get(bucket)?.mergesEdits !== false;
  }

  forget(bucket: string): void {
    this.#known.delete(bucket);
  }

  /** Records that a get returned a view. A description without a type is then one of an earlier bucket. */
  onView(bucket: string): void {
    const known = this.#known.get(bucket);
    if (known) known.isTyped = true;
  }

  async route(bucket: string, key: Uint8Array, deadline: Deadline): Promise<Route> {
    return routeOf(bucket, key, this.#nodes.isRouting ? await this.get(bucket, deadline) : UNKNOWN);
  }

  /** Asks no node unless the route or the token of a write depends on it. */
  async forWrite(bucket: string, deadline: Deadline): Promise<Description> {
    return this.#nodes.isRouting || this.#nodes.allowsTokens ? this.get(bucket, deadline) : UNKNOWN;
  }
}

/** Where the ring places a key: by its part before the bucket's first separator. */
export function routeOf(bucket: string, key: Uint8Array, { separator, isPerZone }: Description): Route {
  if (separator.length === 0) return { bucket, key, isPerZone };
  const end = key.findIndex((_, start) => separator.every((byte, offset) => key[start + offset] === byte));
  return { bucket, key: end < 0 ? key : key.subarray(0, end), isPerZone };
}
