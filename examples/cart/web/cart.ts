// A device's copy of a cart: the last items from the server, and the clicks that it has not acknowledged.
//
// Merges nothing. It sends its clicks in order, and shows what the cluster made of them.
//
// Invariant: a click keeps its id however often it is sent, so it counts once.

import { type Click, type Items, QUANTITY_MAX } from "../src/shop.ts";

const REQUEST_MS_MAX = 10_000;
/** The pause after a failure: short for a shopper, and no burden on a server that is recovering. */
const RETRY_MS = 3_000;
/** The status of a click that will never be accepted. Sending it again would hold up all later ones. */
const REFUSED = 400;

export class Cart extends EventTarget {
  /** The latest save that came back different: another device had changed the cart too. */
  merge: { sent: Items; merged: Items } | undefined;
  /** Whether the last request failed. */
  isUnreachable = false;
  /** Whether a click was refused, and so taken back, since the last new one. */
  hasRefusal = false;
  #isPaused = false;
  #base: Items = {};
  #clicks: Click[] = [];
  #state: "new" | "saved" | "read" = "new";
  #isSyncing = false;
  #isSyncWanted = false;
  #retry: ReturnType<typeof setTimeout> | undefined;

  constructor(readonly url: string) {
    super();
  }

  get items(): Items {
    return this.#clicks.reduce(preview, this.#base);
  }

  get isSaved(): boolean {
    return this.#clicks.length === 0 && this.#state === "read";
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
    if (quantity < 0 || (by > 0 && quantity > QUANTITY_MAX)) return;
    const change =
      by > 0
        ? ({ action: "add", quantity: by } as const)
        : ({ action: "set", quantity: Math.min(quantity, QUANTITY_MAX) } as const);
    this.#clicks.push({ id: crypto.randomUUID(), sku, ...change });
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

  /** Saves the clicks and reads the cart, until that succeeds. Call it at any time. */
  async sync(): Promise<void> {
    this.#isSyncWanted = true;
    this.dispatchEvent(new Event("change"));
    if (this.#isSyncing) return;
    this.#isSyncing = true;
    clearTimeout(this.#retry);
    try {
      while (!this.#isPaused && (this.#isSyncWanted || !this.isSaved)) {
        this.#isSyncWanted = false;
        while (this.#clicks[0]) await this.#save(this.#clicks[0]);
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

  async #save(click: Click): Promise<void> {
    const { ok } = await this.#fetch({ method: "PATCH", body: JSON.stringify(click) });
    this.#clicks.shift();
    if (ok) this.#base = preview(this.#base, click);
    else this.hasRefusal = true;
    this.#state = "saved";
  }

  async #read(): Promise<void> {
    const merged: Items = await (await this.#fetch({ method: "GET" })).json();
    const sent = this.#base;
    const differs = Object.keys({ ...sent, ...merged }).some((sku) => sent[sku] !== merged[sku]);
    if (this.#state === "saved" && differs) this.merge = { sent, merged };
    this.#base = merged;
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

/** What the page shows until the server has answered. It is never sent. */
function preview({ ...items }: Items, { action, sku, quantity }: Click): Items {
  items[sku] = quantity + (action === "add" ? (items[sku] ?? 0) : 0);
  if (items[sku] === 0) delete items[sku];
  return items;
}
