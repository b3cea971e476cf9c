// A device's copy of a cart: the items that it last read or saved, and what its user has made of them since.
//
// Merges nothing. It sends both, and shows what the cluster made of them.
//
// Invariant: `items` differs from the base only by this user's clicks, so a save never undoes another device's.

import { type Items, QUANTITY_MAX, type Save, type Snapshot } from "../src/shop.ts";

const REQUEST_MS_MAX = 10_000;
/** The pause after a failure: short for a shopper, and no burden on a server that is recovering. */
const RETRY_MS = 3_000;
/** The status of a save that will never be accepted. Sending it again would hold up all later ones. */
const REFUSED = 400;

export class Cart extends EventTarget {
  readonly url: string;
  /** The latest save that came back different: another device had changed the cart too. */
  merge: { sent: Items; merged: Items } | undefined;
  /** Whether the last request failed. */
  isUnreachable = false;
  /** Whether a save was refused, and so taken back, since the last click. */
  hasRefusal = false;
  #isPaused = false;
  #base: Snapshot = { items: {}, context: "" };
  #items: Items = {};
  /** A save without an answer. It is sent again unchanged, so that the cluster recognises it by its id. */
  #pending: Save | undefined;
  #state: "new" | "saved" | "read" = "new";
  #isSyncing = false;
  #isSyncWanted = false;
  #retry: ReturnType<typeof setTimeout> | undefined;

  constructor(url: string) {
    super();
    this.url = url;
  }

  get items(): Items {
    return this.#items;
  }

  get #hasChanges(): boolean {
    return this.#pending !== undefined || differ(this.#items, this.#base.items);
  }

  get isSaved(): boolean {
    return !this.#hasChanges && this.#state === "read";
  }

  get isPaused(): boolean {
    return this.#isPaused;
  }

  set isPaused(isPaused: boolean) {
    this.#isPaused = isPaused;
    void this.sync();
  }

  add(sku: string, by: number): void {
    const quantity = (this.items[sku] ?? 0) + by;
    if (quantity < 0 || quantity > QUANTITY_MAX) return;
    this.#items = { ...this.#items, [sku]: quantity };
    if (quantity === 0) delete this.#items[sku];
    this.merge = undefined;
    this.hasRefusal = false;
    void this.sync();
  }

  /** Reads the cart whenever the server announces a change. */
  follow(): void {
    const events = new EventSource(`${this.url}/events`);
    events.onmessage = () => this.sync();
    events.onerror = () => {
      // Left to itself, it would give up after an error status, such as a proxy's 502.
      events.close();
      setTimeout(() => this.follow(), RETRY_MS);
      // This shows whether the shop is offline: a read may succeed where a feed does not.
      void this.sync();
    };
  }

  /** Saves the changes and reads the cart, until that succeeds. Call it at any time. */
  async sync(): Promise<void> {
    this.#isSyncWanted = true;
    this.dispatchEvent(new Event("change"));
    if (this.#isSyncing) return;
    this.#isSyncing = true;
    clearTimeout(this.#retry);
    try {
      while (!this.#isPaused && (this.#isSyncWanted || !this.isSaved)) {
        this.#isSyncWanted = false;
        while (this.#hasChanges) await this.#save();
        await this.#read();
        this.isUnreachable = false;
      }
    } catch {
      this.isUnreachable = true;
      this.#retry = setTimeout(() => this.sync(), RETRY_MS);
    }
    this.#isSyncing = false;
    this.dispatchEvent(new Event("change"));
  }

  async #save(): Promise<void> {
    this.#pending ??= { id: crypto.randomUUID(), from: this.#base, to: this.#items };
    const response = await this.#fetch({ method: "PATCH", body: JSON.stringify(this.#pending) });
    if (response.ok) {
      this.#base = await response.json();
    } else {
      this.#items = this.#base.items;
      this.hasRefusal = true;
    }
    this.#pending = undefined;
    this.#state = "saved";
  }

  async #read(): Promise<void> {
    const read: Snapshot = await (await this.#fetch({ method: "GET" })).json();
    // A click has come in meanwhile. It was made on the old base, so it must be saved from there.
    if (this.#hasChanges) return;
    if (this.#state === "saved" && differ(this.#items, read.items))
      this.merge = { sent: this.#items, merged: read.items };
    this.#base = read;
    this.#items = read.items;
    this.#state = "read";
  }

  async #fetch(init: RequestInit): Promise<Response> {
    const response = await fetch(this.url, { ...init, signal: AbortSignal.timeout(REQUEST_MS_MAX) });
    if (!response.ok && !(init.method === "PATCH" && response.status === REFUSED)) {
      throw new Error(`the server answered ${response.status}`);
    }
    return response;
  }
}

function differ(a: Items, b: Items): boolean {
  return Object.keys({ ...a, ...b }).some((sku) => a[sku] !== b[sku]);
}
