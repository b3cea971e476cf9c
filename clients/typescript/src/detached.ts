// Watches the items that a merge has taken out of an array, although another writer may only have changed them. The
// application may still hold such an item, and a change to it would be lost without a word.
//
// Invariant: each change is reported once, and only the latest `ITEMS_MAX` items are kept alive.

import { RefusedError } from "./errors.ts";
import { keyOf, repeatedIn } from "./in-place.ts";

/** Far more than a program edits at a time. */
const ITEMS_MAX = 1024;

export class Detached {
  #items: { item: object; content: string | undefined }[] = [];

  watch(items: object[]): void {
    const added = items.slice(-ITEMS_MAX).map((item) => ({ item, content: keyOf(item) }));
    this.#items = [...this.#items, ...added].slice(-ITEMS_MAX);
  }

  /** Accepts the items as they are now, and returns those that have changed. */
  forgive(): object[] {
    const before = this.#items;
    this.#items = [];
    this.watch(before.map(({ item }) => item));
    return before.filter(({ content }, index) => content !== this.#items[index]?.content).map(({ item }) => item);
  }

  /** Throws if an item has changed, unless the application has put it back into `value`. */
  check(value: unknown): void {
    const changed = [...new Set(this.forgive())];
    if (changed.length === 0) return;
    const held = repeatedIn([value, ...changed]);
    if (changed.every((item) => held.has(item))) return;
    const problem =
      "an item was changed that is no longer in `value`, because another writer has replaced or changed it";
    const message = `${problem}; make the change in \`value\` and save again, or declare the array with \`byId\``;
    throw new RefusedError({ reason: "STALE_VALUE", message });
  }
}
