// Carts in a Rejoin bucket of the type `cart`. There is no merge logic here, and no context: the cluster has both.

import { bytes, type CartHandle, type Client, RefusedError } from "rejoin-client";
import type { Click, Items } from "./shop.ts";

const BUCKET = "carts";
/** A page that reconnects starts a new feed, so a short history is enough. */
const HISTORY_MS = 3_600_000;

/** Creates the bucket, with an administrator's token. Once it exists, the application's token is enough. */
export async function install(client: Client): Promise<void> {
  // With `exact`, a click that is sent again counts once, whichever node gets it.
  // No id contains the separator, so each cart is a collection of one key.
  await client.createBucket(BUCKET, {
    type: "cart",
    exact: true,
    collectionSeparator: "/",
    changesMs: HISTORY_MS,
    ifAbsent: true,
  });
  // An existing bucket keeps its properties, and cannot be given a separator.
  try {
    await client.bucket(BUCKET, bytes).changes({ collection: "any" }).next();
  } catch (cause) {
    if (!(cause instanceof RefusedError)) throw cause;
    throw new Error(`the bucket ${BUCKET} has no collection feeds; see "Limits" in the README`, { cause });
  }
}

export class Carts {
  readonly #carts: CartHandle;

  constructor(client: Client) {
    this.#carts = client.cart(BUCKET);
  }

  load(id: string): Promise<Items> {
    return this.#carts.get(id);
  }

  async change(id: string, { id: requestId, action, sku, quantity }: Click): Promise<void> {
    await this.#carts[action](id, sku, quantity, { requestId });
  }

  /**
   * Calls the listener at the start, and whenever the cart may have changed, also through another server. Ends only with
   * an error: when the signal aborts, or when too few of the cart's owners can be reached.
   */
  async follow(id: string, signal: AbortSignal, listener: () => void): Promise<void> {
    for await (const page of this.#carts.bucket.changes({ collection: id, signal })) {
      if (page.changes.length > 0 || page.resetsDone.length > 0) listener();
    }
  }
}
