// Carts in a Rejoin bucket of the type `cart`. There is no merge logic here, and no context: the cluster has both.

import { EventEmitter } from "node:events";
import type { CartHandle, Client, Watch } from "rejoin-client";
import type { Click, Items } from "./shop.ts";

const BUCKET = "carts";

/** Creates the bucket. A deployment does this once, with an administrator's token. */
export async function install(client: Client): Promise<void> {
  // With `exact`, a click that is sent again counts once, whichever node gets it.
  await client.createBucket(BUCKET, { type: "cart", exact: true, ifAbsent: true });
}

export class Carts {
  readonly #carts: CartHandle;
  readonly #changes = new EventEmitter().setMaxListeners(0);

  private constructor(carts: CartHandle) {
    this.#carts = carts;
  }

  static async open(client: Client): Promise<Carts> {
    const carts = new Carts(client.cart(BUCKET));
    void carts.#announce(await carts.#carts.bucket.watch());
    return carts;
  }

  load(id: string): Promise<Items> {
    return this.#carts.get(id);
  }

  async change(id: string, { id: requestId, action, sku, quantity }: Click): Promise<void> {
    await this.#carts[action](id, sku, quantity, { requestId });
  }

  /** Calls the listener when the cart may have changed. Returns a function that stops this. */
  subscribe(id: string, listener: () => void): () => void {
    this.#changes.on(`cart ${id}`, listener);
    return () => this.#changes.off(`cart ${id}`, listener);
  }

  /** One watch serves all pages, and hears of the writes of other servers too. */
  async #announce(watch: Watch): Promise<void> {
    for await (const event of watch) {
      const names = event.kind === "changed" ? [`cart ${event.key}`] : this.#changes.eventNames();
      for (const name of names) this.#changes.emit(name);
    }
  }
}
