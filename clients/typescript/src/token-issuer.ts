// Makes write tokens from one download of the ring.
//
// Invariant: a token's time is the ring's plus what has passed since. The client's wall clock is never read.

import type { Member, Owners, RingResponse } from "./gen/rejoin/v1/cluster_pb.js";
import { partitionOf, type Route } from "./routing.ts";

const DECIDERS = 3;
/** A time, a random number and the process of each decider, in 64 bits each. */
const TOKEN_BYTES = 8 * (2 + DECIDERS);

/** Filled for many tokens at once, because each call of the generator is slow. */
const randoms = new BigUint64Array(256);
let randomsLeft = 0;

/** What selects the deciders of a write. */
export interface Placement extends Route {
  /** In the cluster, or in each zone. */
  replicas: number;
  /** Only the replicas of one zone count. */
  isLocal: boolean;
}

export class TokenIssuer {
  readonly #partitions: Owners[];
  readonly #members: Map<string, Member>;
  readonly #answeredBy: string;
  readonly #offsetMs: number;

  constructor({ members, partitions, node, tokenTimeMs }: RingResponse) {
    this.#partitions = partitions;
    this.#members = new Map(members.map((member) => [member.node, member]));
    this.#answeredBy = node;
    this.#offsetMs = Number(tokenTimeMs) - performance.now();
  }

  /** A new token, if the key has enough deciders. A local quorum is that of the zone of `asked`. */
  issue(placement: Placement, asked = this.#answeredBy): Uint8Array | undefined {
    const deciders = this.#primaries(placement, asked).slice(0, DECIDERS);
    if (deciders.length < DECIDERS) return undefined;
    const token = new Uint8Array(TOKEN_BYTES);
    const view = new DataView(token.buffer);
    view.setBigUint64(0, BigInt(Math.floor(performance.now() + this.#offsetMs)));
    view.setBigUint64(8, nextRandom());
    for (const [rank, name] of deciders.entries()) {
      view.setBigUint64(16 + 8 * rank, this.#members.get(name)?.process ?? 0n);
    }
    return token;
  }

  /** By rank. */
  #primaries({ bucket, key, isPerZone, replicas, isLocal }: Placement, asked: string): string[] {
    const owners = this.#partitions[partitionOf(bucket, key, this.#partitions.length)];
    if (!owners) return [];
    if (!isPerZone) return owners.nodes.slice(0, replicas);
    const counts = new Map<string | undefined, number>();
    return owners.zoneNodes.filter((name) => {
      const zone = this.#members.get(name)?.zone;
      const count = (counts.get(zone) ?? 0) + 1;
      counts.set(zone, count);
      return count <= replicas && (!isLocal || zone === this.#members.get(asked)?.zone);
    });
  }
}

function nextRandom(): bigint {
  if (randomsLeft === 0) randomsLeft = crypto.getRandomValues(randoms).length;
  return randoms[--randomsLeft] as bigint;
}
