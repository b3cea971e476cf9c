// Finds where an item was before the application moved it to another movable list.
//
// Invariant: the document is searched at most once, and only if a movable list has gained an item with an id.

import type { Identities } from "./identities.ts";
import { fieldsOf, isArray, isObject, normalForm } from "./json-text.ts";
import { hasMovable, idFieldOf, type Layout, layoutOfField, layoutOfItems } from "./layout.ts";
import { findOrigins } from "./origins.ts";
import type { Splitter } from "./parts.ts";

/** A part of the document before the application's changes. */
interface Earlier {
  stored: string | undefined;
  seen: string | undefined;
  identities: Identities | undefined;
}

/** Takes an item that is new in its list. Returns undefined if it is also new in the document. */
export type FindMoved = (item: string, list: Layout) => Earlier | undefined;

export function movesIn(document: Earlier, root: Layout, splitter: Splitter): FindMoved {
  let items: Map<string, Earlier> | undefined;
  return (item, list) => {
    const key = keyOf(item, list);
    if (key === undefined) return undefined;
    items ??= new Map(movableItems(document, root, splitter));
    return items.get(key);
  };
}

function* movableItems(part: Earlier, layout: Layout, splitter: Splitter): Generator<[string, Earlier]> {
  const { stored, seen, identities } = part;
  if (!stored || !seen || !hasMovable(layout)) return;
  if (isObject(stored) && isObject(seen)) {
    const seenFields = fieldsOf(seen, splitter);
    for (const [name, value] of fieldsOf(stored, splitter)) {
      const field = { stored: value, seen: seenFields.get(name), identities: identities?.parts?.get(name) };
      yield* movableItems(field, layoutOfField(layout, name), splitter);
    }
  } else if (isArray(stored) && isArray(seen)) {
    const [storedItems, seenItems] = [splitter.split(stored), splitter.split(seen)];
    const texts = seenItems.slice();
    const { partners } = findOrigins(storedItems, seenItems, [...texts.keys()], idFieldOf(layout));
    for (const [index, text] of texts.entries()) {
      const original = storedItems.get(partners[index] ?? -1);
      const item = { stored: original, seen: text, identities: identities?.parts?.get(index) };
      const key = keyOf(text, layout);
      if (key !== undefined && original !== undefined) yield [key, item];
      yield* movableItems(item, layoutOfItems(layout), splitter);
    }
  }
}

/** Undefined unless the list is movable and the item has an id. */
function keyOf(item: string, list: Layout): string | undefined {
  if (typeof list === "string" || list.movable === undefined || list.by === undefined) return undefined;
  const id = isObject(item) ? fieldsOf(item).get(list.by) : undefined;
  return id && JSON.stringify([list.movable, normalForm(id)]);
}
