// What the application sees of a collection: parsed items in order, a status, and the listeners for both.
//
// Invariant: an item is the same object for as long as its text and its `pending` stay the same.

import type { DeviceError } from "./errors.ts";
import { shownText } from "./queue.ts";
import type { Store } from "./store.ts";

/** Treat `value` as read-only. It is shared with all listeners. */
export type Item<T> = { id: string; value: T; pending: boolean };
/** The numbers of queued and of refused edits, and why the latest exchange has failed. */
export type Status = { pending: number; refused: number; error?: DeviceError };
export type Listener<T> = (items: Item<T>[], status: Status) => void;

export class View<T> {
  readonly #shown = new Map<string, { text: string; item: Item<T> }>();
  readonly #subscriptions = new Set<{ listener: Listener<T> }>();
  /** Absent after an id has come or gone. */
  #order: string[] | undefined;
  #status: Status = { pending: 0, refused: 0 };

  get(id: string): Item<T> | undefined {
    return this.#shown.get(id)?.item;
  }

  list(): Item<T>[] {
    this.#order ??= [...this.#shown.keys()].sort();
    return this.#order.map((id) => this.get(id) as Item<T>);
  }

  subscribe(listener: Listener<T>): () => void {
    const subscription = { listener };
    this.#subscriptions.add(subscription);
    this.#call(listener);
    return () => void this.#subscriptions.delete(subscription);
  }

  update(store: Store, ids: string[]): void {
    let hasChanged = false;
    for (const id of ids) {
      const entry = store.entry(id);
      const text = shownText(entry);
      const pending = entry.edits.length > 0;
      const old = this.#shown.get(id);
      if (old ? old.text === text && old.item.pending === pending : text === null) continue;
      hasChanged = true;
      if (!old || text === null) this.#order = undefined;
      if (text === null) this.#shown.delete(id);
      else {
        const value: T = old?.text === text ? old.item.value : JSON.parse(text);
        this.#shown.set(id, { text, item: { id, value, pending } });
      }
    }
    let pending = 0;
    for (const id of store.unsettled) pending += store.entry(id).edits.length;
    const refused = store.refusedCount;
    if (hasChanged || pending !== this.#status.pending || refused !== this.#status.refused) {
      this.#publish({ ...this.#status, pending, refused });
    }
  }

  setError(error: DeviceError | undefined): void {
    const { error: old, ...counts } = this.#status;
    if (error?.reason !== old?.reason) this.#publish(error ? { ...counts, error } : counts);
  }

  /** After an erasure, the listeners are called once more, so that the page stops showing the data. */
  close(erasure?: DeviceError): void {
    if (erasure) {
      this.#shown.clear();
      this.#order = undefined;
      this.#publish({ pending: 0, refused: 0, error: erasure });
    }
    this.#subscriptions.clear();
  }

  #publish(status: Status): void {
    this.#status = status;
    for (const subscription of [...this.#subscriptions]) {
      if (this.#subscriptions.has(subscription)) this.#call(subscription.listener);
    }
  }

  #call(listener: Listener<T>): void {
    try {
      listener(this.list(), this.#status);
    } catch (error) {
      reportError(error);
    }
  }
}
