// Carts as plain JSON, in a Rejoin bucket that merges edits. There is no merge logic here: the cluster has it.

import { type Bucket, bytes, type Client, json, RefusedError } from "rejoin-client";
import type { Items, Save, Snapshot } from "./shop.ts";

const BUCKET = "shop-carts";

/** Fails, and says what to run, if the cluster lacks the bucket. */
export async function requireBucket(client: Client): Promise<void> {
  try {
    await client.bucket(BUCKET, bytes).get("any");
  } catch (cause) {
    if (!(cause instanceof RefusedError && cause.reason === "NO_SUCH_BUCKET")) throw cause;
    throw new Error(`there is no bucket ${BUCKET}; run \`rejoin deploy buckets.toml\``, { cause });
  }
}

export class Carts {
  readonly #carts: Bucket<Items>;

  constructor(client: Client) {
    this.#carts = client.bucket(BUCKET, json<Items>());
  }

  async load(id: string): Promise<Snapshot> {
    const read = await this.#carts.get(id);
    if (read.kind === "siblings") throw new Error(`the bucket ${BUCKET} needs last-write-wins: ${read.reason}`);
    return { items: read.kind === "value" ? read.value : {}, context: read.context };
  }

  /** Returns the page's own cart rather than the merged one, because its user may already have changed it further. */
  async save(id: string, { id: requestId, from, to }: Save): Promise<Snapshot> {
    const options = { context: from.context, requestId, omitValue: true };
    const { context } = await this.#carts.apply(id, { from: from.items, to }, options);
    return { items: to, context };
  }

  /**
   * Calls the listener at the start, and whenever the cart may have changed, also through another server. Ends only with
   * an error: when the signal aborts, or when too few of the cart's owners can be reached.
   */
  async follow(id: string, signal: AbortSignal, listener: () => void): Promise<void> {
    for await (const page of this.#carts.changes({ collection: id, signal })) {
      if (page.changes.length > 0 || page.resetsDone.length > 0) listener();
    }
  }
}
