// Recognises a value that was copied before a save merged other writers' edits into the document.

import { fieldsOf, isArray, isObject, partsOf } from "./json-text.ts";
import { idFieldOf, type Layout, layoutOfField, layoutOfItems } from "./layout.ts";

type Part = string | undefined;

/** Whether `edited` is as `own` was in a place where `merged` differs from that. */
export function undoesMerge(own: Part, merged: Part, edited: Part, layout: Layout): boolean {
  if (own === merged || edited === merged) return false;
  const [before, after, now] = [own, merged, edited].map((part) => membersOf(part, layout));
  if (!before || !after || !now) return edited === own;
  return [...new Set([...before.keys(), ...after.keys()])].some((name) => {
    const inner = isObject(own) ? layoutOfField(layout, name) : layoutOfItems(layout);
    return undoesMerge(before.get(name), after.get(name), now.get(name), inner);
  });
}

function membersOf(json: Part, layout: Layout): Map<string, string> | undefined {
  if (json === undefined) return undefined;
  if (!isArray(json)) return isObject(json) ? fieldsOf(json) : undefined;
  const idField = idFieldOf(layout);
  const idOf = (item: string) => (idField !== undefined && isObject(item) ? fieldsOf(item).get(idField) : undefined);
  return new Map(partsOf(json).map((item) => [idOf(item) ?? item, item]));
}
