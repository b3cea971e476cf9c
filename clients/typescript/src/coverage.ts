// Checks who answers at the addresses that a watch follows.
//
// A node reports only its own replicas. If several members' addresses lead to one node, as behind a load balancer, the
// others are never heard. That is harmless while fewer than N are affected, because every key has a replica elsewhere.
//
// Invariant: an address that does not answer counts as a member that is down, and never ends a watch.

import { createClient, type Transport } from "@connectrpc/connect";
import { text } from "./codec.ts";
import { RefusedError, UnavailableError } from "./errors.ts";
import { Cluster } from "./gen/rejoin/v1/cluster_pb.js";
import type { Nodes } from "./nodes.ts";

export class Coverage {
  readonly #nodes: Nodes;
  readonly #bucket: string;
  /** The name of the node that answers at each followed address. */
  readonly #answered = new Map<string, string>();

  constructor(nodes: Nodes, bucket: string) {
    this.#nodes = nodes;
    this.#bucket = bucket;
  }

  /** Asks who answers. Refuses with `WRONG_NODE` if the watch would miss some keys of the bucket. */
  async check(url: string, transport: Transport, signal: AbortSignal): Promise<void> {
    const cluster = createClient(Cluster, transport);
    const { node } = await cluster.ring({}, { signal });
    const { names, urls, count } = this.#nodes.roster;
    if (!names.includes(node)) {
      throw new UnavailableError({ reason: "UNREACHABLE", message: `${url} leads to ${node}, which is not a member` });
    }
    this.#answered.set(url, node);
    const unreached = count - new Set(urls.map((other) => this.#answered.get(other) ?? other)).size;
    if (unreached <= 0) return;
    const { n } = await cluster.preferenceList({ bucket: this.#bucket, key: text.encode("any") }, { signal });
    if (unreached < n) return;
    const advice = "give each node its own `advertise_client`, or without `discover` list every node in `nodes`";
    const message = `no address leads to ${unreached} of the members, so a watch would miss changes; ${advice}`;
    throw new RefusedError({ reason: "WRONG_NODE", message, node: url });
  }

  /** Records that a stream has ended. Another node may answer there next time. */
  forget(url: string): void {
    this.#answered.delete(url);
  }
}
