// Carts in a Rejoin bucket. There is no merge logic here: the bucket's resolver has it.

import { EventEmitter } from "node:events";
import { readFile } from "node:fs/promises";
import { type Bucket, type Client, json, type Watch } from "rejoin-client";
import type { Items, Snapshot } from "./shop.ts";

const BUCKET = "carts";
const RESOLVER = new URL("../../../plugins/bin/shopping-cart.wasm", import.meta.url);

/** Uploads the resolver and creates the bucket. A deployment does this once, with an administrator's token. */
export async function install(client: Client): Promise<void> {
  const { digest } = await client.pushPlugin(await readFile(RESOLVER));
  // With the cart that both devices started from, the resolver can tell a removal from an addition.
  await client.createBucket(BUCKET, { resolver: digest, ancestors: 8, ifAbsent: true });
}

export class Carts {
  readonly #bucket: Bucket<{ items: Items }>;
  readonly #changes = new EventEmitter().setMaxListeners(0);

  private constructor(bucket: Bucket<{ items: Items }>) {
    this.#bucket = bucket;
  }

  static async open(client: Client): Promise<Carts> {
    const carts = new Carts(client.bucket(BUCKET, json()));
    void carts.#announce(await carts.#bucket.watch());
    return carts;
  }

  async load(id: string): Promise<Snapshot> {
    const read = await this.#bucket.get(id);
    if (read.kind === "siblings") throw new Error(`the cart ${id} cannot be merged now: ${read.reason}`);
    return { items: read.kind === "value" ? read.value.items : {}, context: read.context };
  }

  /** Replaces the cart that the context came from. The cluster merges it with what others have saved since. */
  async save(id: string, { items, context }: Snapshot): Promise<void> {
    await this.#bucket.put(id, { items }, { context });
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
