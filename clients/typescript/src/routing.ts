// The order in which members are tried for a request, by the ring and the client's zone.
//
// Invariant: the order affects only speed and which zone counts as local, because any member accepts any request.

import { md5 } from "@noble/hashes/legacy.js";
import { text } from "./codec.ts";
import type { Owners, RingResponse } from "./gen/rejoin/v1/cluster_pb.js";

/** Members of the client's zone that come before other zones, unless more own the key. Each delays a failover. */
const NEAR_NODES = 3;
/** As many as a request has attempts, so that its cost does not grow with the cluster. */
const OTHER_NODES = 16;

/** What places a request on the ring. */
export interface Route {
  bucket: string;
  /** Without a ring, requests for one key still go to one node, so that a get tends to find the previous put. */
  key: Uint8Array;
  isPerZone: boolean;
}

/** One download of the ring, as seen from a zone. */
export class Routing {
  readonly #partitions: Owners[];
  readonly #near: string[] = [];
  readonly #far: string[] = [];
  readonly #nearSet: Set<string>;

  constructor({ members, partitions }: RingResponse, zone: string | undefined) {
    this.#partitions = partitions;
    for (const member of members) (zone && member.zone === zone ? this.#near : this.#far).push(member.node);
    this.#nearSet = new Set(this.#near);
  }

  /** The key's owners in the zone by rank, others of the zone, the other owners, and further members. */
  order({ bucket, key = new Uint8Array(), isPerZone }: Partial<Route>): string[] {
    const partition =
      bucket === undefined ? undefined : this.#partitions[partitionOf(bucket, key, this.#partitions.length)];
    const owners = (isPerZone && partition?.zoneNodes.length ? partition.zoneNodes : partition?.nodes) ?? [];
    const near = new Set(owners.filter((name) => this.#nearSet.has(name)));
    for (const name of spread(this.#near, key, NEAR_NODES)) if (near.size < NEAR_NODES) near.add(name);
    return [...new Set([...near, ...owners, ...spread(this.#far, key), ...spread(this.#near, key)])];
  }
}

/** Up to `countMax` nodes from all over the list, because neighbours in it tend to fail together. The key picks the first. */
export function spread(nodes: string[], key: Uint8Array | undefined, countMax = OTHER_NODES): string[] {
  const start = key?.reduce((hash, byte) => (hash * 31 + byte) >>> 0, 0) ?? 0;
  const count = Math.min(countMax, nodes.length);
  return nodes
    .slice(0, count)
    .map((_, step) => nodes[(start + Math.floor((step * nodes.length) / count)) % nodes.length] as string);
}

export function partitionOf(bucket: string, key: Uint8Array, partitions: number): number {
  const digest = md5
    .create()
    .update(text.encode(`${bucket}\0`))
    .update(key)
    .digest();
  return Number((new DataView(digest.buffer, digest.byteOffset).getBigUint64(0) * BigInt(partitions)) >> 64n);
}
