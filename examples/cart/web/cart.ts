// A device's copy of a cart: the last snapshot from the server, and the clicks since then.
//
// Merges nothing. It sends its whole cart with the snapshot's context, and shows what the cluster made of it.
//
// Invariant: a context goes out with one cart only, however often that is repeated. The three-way merge relies on it.

import { type Items, QUANTITY_MAX, type Snapshot } from "../src/shop.ts";

const REQUEST_MS_MAX = 10_000;

interface Click {
  sku: string;
  by: number;
}

export class Cart extends EventTarget {
  /** The latest save that came back different: another device had changed the cart too. */
  merge: { sent: Items; merged: Items } | undefined;
  /** Whether the last request failed. */
  isUnreachable = false;
  #isPaused = false;
  /** Has no context before the first read, and between a save and the read that follows it. */
  #base: { items: Items; context?: string } = { items: {} };
  #clicks: Click[] = [];
  /** How many of the clicks are in a save that has not been acknowledged. */
  #clicksSent = 0;
  #sent: Items | undefined;
  #isSyncing = false;
  #isSyncWanted = false;

  constructor(readonly url: string) {
    super();
  }

  get items(): Items {
    return apply(this.#base.items, this.#clicks);
  }

  get isSaved(): boolean {
    return this.#clicks.length === 0 && this.#base.context !== undefined;
  }

  get isPaused(): boolean {
    return this.#isPaused;
  }

  set isPaused(isPaused: boolean) {
    this.#isPaused = isPaused;
    void this.sync();
  }

  add(sku: string, by: number): void {
    this.#clicks.push({ sku, by });
    this.merge = undefined;
    void this.sync();
  }

  /** Saves the clicks and reads the cart. Call it at any time; after a failure, call it again. */
  async sync(): Promise<void> {
    this.#isSyncWanted = true;
    this.dispatchEvent(new Event("change"));
    if (this.#isSyncing) return;
    this.#isSyncing = true;
    try {
      while (!this.#isPaused && (this.#isSyncWanted || !this.isSaved)) {
        this.#isSyncWanted = false;
        if (this.#clicks.length > 0 && this.#base.context !== undefined) await this.#save();
        await this.#read();
        this.isUnreachable = false;
      }
    } catch {
      this.isUnreachable = true;
    }
    this.#isSyncing = false;
    this.dispatchEvent(new Event("change"));
  }

  /** A save that failed may be stored. Sending the same cart again is harmless: merged with itself, it is unchanged. */
  async #save(): Promise<void> {
    this.#clicksSent ||= this.#clicks.length;
    const items = apply(this.#base.items, this.#clicks.slice(0, this.#clicksSent));
    await this.#fetch({ method: "PUT", body: JSON.stringify({ items, context: this.#base.context }) });
    this.#clicks.splice(0, this.#clicksSent);
    this.#clicksSent = 0;
    this.#base = { items };
    this.#sent = items;
  }

  async #read(): Promise<void> {
    const snapshot: Snapshot = await (await this.#fetch({ method: "GET" })).json();
    const [sent, merged] = [this.#sent, snapshot.items];
    if (sent && Object.keys({ ...sent, ...merged }).some((sku) => sent[sku] !== merged[sku]))
      this.merge = { sent, merged };
    this.#sent = undefined;
    this.#base = snapshot;
  }

  async #fetch(init: RequestInit): Promise<Response> {
    const response = await fetch(this.url, { ...init, signal: AbortSignal.timeout(REQUEST_MS_MAX) });
    if (!response.ok) throw new Error(`the server answered ${response.status}`);
    return response;
  }
}

function apply(base: Items, clicks: Click[]): Items {
  const items = { ...base };
  for (const { sku, by } of clicks) {
    const quantity = Math.min((items[sku] ?? 0) + by, QUANTITY_MAX);
    if (quantity > 0) items[sku] = quantity;
    else delete items[sku];
  }
  return items;
}
