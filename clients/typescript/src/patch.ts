// Carries an application's changes over to the stored document, which its codec may have rounded, trimmed or filled in.
//
// Works on JSON text. `stored` is what the node has, `seen` is that after decoding and encoding, and `edited` is `seen`
// after the application's changes.
//
// Invariant: wherever `seen` and `edited` agree, the result has the stored text, or nothing if nothing is stored.

import { RefusedError } from "./errors.ts";
import type { Identities } from "./identities.ts";
import { isContainer } from "./json-encoder.ts";
import {
  fieldsOf,
  isArray,
  isContainedIn,
  isEquivalent,
  isObject,
  narrowed,
  normalForm,
  objectOf,
  partsOf,
} from "./json-text.ts";
import { hasMovable, idFieldOf, type Layout, layoutOfField, layoutOfItems } from "./layout.ts";
import type { FindMoved } from "./moves.ts";
import { restoreSpellings } from "./numbers.ts";
import type { MayOmit } from "./omissions.ts";
import { findOrigins, meaningOf } from "./origins.ts";
import { isMap } from "./outline.ts";
import { isSameItem, marksOf, Pairs } from "./pairs.ts";
import type { Parts, Splitter } from "./parts.ts";
import { type Doubts, nameOf, type Path } from "./read-back.ts";

/** A part of a document. It may be missing on either side. */
export interface Shown {
  stored: string | undefined;
  seen: string | undefined;
}

export interface Place {
  path: Path;
  doubts: Doubts;
  splitter: Splitter;
  /** Missing if the codec leaves nothing out. */
  mayOmit: MayOmit | undefined;
  layout: Layout;
  findMoved: FindMoved;
  /** The same part in the document's other siblings, whose value the application may have chosen. */
  rivals: Shown[];
  /** The application's objects behind `seen` and `edited`, if it changes them in place. */
  identities: [seen?: Identities, edited?: Identities];
  /** Gives a new value the digits of the stored numbers that it was made from. */
  keepDigits(json: string): string;
}

/** Refuses with `UNCLEAR_EDIT` if it cannot tell which item of an array was changed, and that matters. */
export function patch({ stored, seen }: Shown, edited: string, place: Place): string | undefined {
  if (seen === edited) return stored;
  const chosen = place.rivals.find((rival) => rival.seen !== undefined && isEquivalent(rival.seen, edited));
  if (chosen?.stored !== undefined && !(seen && isEquivalent(seen, edited))) return chosen.stored;
  const emptied = edited === "null" ? patchOmitted({ stored, seen }, place) : undefined;
  if (emptied) return emptied;
  // A codec may leave out a stored object or array that it finds empty.
  if (isObject(edited) && isObject(stored) && seen === undefined) return patchFields(stored, "{}", edited, place);
  if (isArray(edited) && stored && isArray(stored) && isArray(seen ?? "[]")) {
    return patchItems(stored, seen ?? "[]", edited, place);
  }
  if (isObject(edited) && seen && isObject(seen) && (isObject(stored) || (stored ?? "null") === "null")) {
    if (stored === seen && isMap(seen, place.splitter)) return patchMap(seen, edited, place);
    if (isObject(stored)) return patchFields(stored, seen, edited, place);
    if (isEquivalent(seen, edited)) return stored;
    // The codec has filled the object in, and may or may not fill in the fields that are left out.
    return place.doubts.mayGuess(place.path) ? patchFields(stored, seen, edited, place) : patchNew(edited, place);
  }
  if (seen === undefined) return patchNew(edited, place);
  if (isEquivalent(seen, edited)) return stored;
  if (stored === undefined || !isEquivalent(stored, seen)) place.doubts.changes.push(place.path);
  return patchNew(edited, place);
}

/** A part without a predecessor is stored as the codec writes it, except for the items that have moved into it. */
function patchNew(edited: string, place: Place): string {
  if (!hasMovable(place.layout)) return place.keepDigits(edited);
  if (isObject(edited)) return patchFields("{}", "{}", edited, { ...place, rivals: [] }) ?? edited;
  return isArray(edited) ? patchItems("[]", "[]", edited, place) : place.keepDigits(edited);
}

/** For an item that is new in its list. Undefined if it has not moved there, and nothing can have moved into it. */
function patchArrival(item: string, index: number, list: Place): string | undefined {
  const [moved, layout] = [list.findMoved(item, list.layout), layoutOfItems(list.layout)];
  if (!moved && !hasMovable(layout)) return undefined;
  const identities: Place["identities"] = [moved?.identities, list.identities[1]?.parts?.get(index)];
  const place = { ...list, path: [...list.path, index], identities, layout, rivals: [] };
  return moved ? patch(moved, item, place) : patchNew(item, place);
}

/** The part without the members that were seen, if it seems to be gone only because it is empty now. */
function patchOmitted({ stored, seen }: Shown, place: Place): string | undefined {
  if (!seen || !(isObject(seen) || isArray(seen))) return undefined;
  const empty = isObject(seen) ? "{}" : "[]";
  if (!place.mayOmit?.(place.path, seen, empty) || !place.doubts.mayGuess(place.path)) return undefined;
  return stored?.[0] === seen[0] ? patch({ stored, seen }, empty, { ...place, rivals: [] }) : empty;
}

/** For a large object that is seen as it is stored. Its untouched ends need not be taken apart. */
function patchMap(stored: string, edited: string, place: Place): string {
  const { one, other, widen } = narrowed(place.splitter.split(stored), place.splitter.split(edited));
  return widen(patchFields(one, one, other, place) ?? one);
}

function patchFields(stored: string | undefined, seen: string, edited: string, place: Place): string | undefined {
  const fieldsIn = (json: string | undefined) => fieldsOf(json && isObject(json) ? json : "{}", place.splitter);
  const [fields, editedFields] = [fieldsIn(stored), fieldsIn(edited)];
  const seenFields = seen === stored ? new Map(fields) : fieldsIn(seen);
  const rivalFields = place.rivals.map((rival) => [fieldsIn(rival.stored), fieldsIn(rival.seen)] as const);
  let isChanged = false;
  const storedNameOf = storedNames(fields, seenFields, place);
  const placeOf = (name: string): Place => ({
    ...place,
    path: [...place.path, name],
    layout: layoutOfField(place.layout, name),
    identities: identitiesAt(place, name, name),
    rivals: rivalFields.map(([ones, others]) => ({ stored: ones.get(name), seen: others.get(name) })),
  });
  for (const [name, value] of seenFields) {
    if (editedFields.has(name)) continue;
    const storedName = storedNameOf(name);
    const emptied = patchOmitted({ stored: fields.get(storedName), seen: value }, placeOf(name));
    if (emptied) fields.set(storedName, emptied);
    if (emptied || fields.delete(storedName)) isChanged = true;
    else place.doubts.changes.push([...place.path, name]);
  }
  for (const [name, value] of editedFields) {
    if (seenFields.get(name) === value) continue;
    const storedName = storedNameOf(name);
    const shown = { stored: fields.get(storedName), seen: seenFields.get(name) };
    const patched = patch(shown, value, placeOf(name));
    if (patched === undefined || patched === shown.stored) continue;
    fields.set(storedName, patched);
    isChanged = true;
  }
  return isChanged ? objectOf(fields) : stored;
}

/** Finds the stored name of a shown field, which the codec may have respelled, such as in lower case. */
function storedNames(stored: Map<string, string>, seen: Map<string, string>, place: Place): (name: string) => string {
  const fold = (name: string) => {
    const meaning = meaningOf(name);
    return typeof meaning === "string" ? meaning.replace(/[_-]/g, "") : meaning;
  };
  const unseen = new Map<unknown, string>();
  for (const name of stored.keys()) if (!seen.has(name)) unseen.set(fold(name), name);
  return (name) => {
    const [other, shown] = [unseen.get(fold(name)), seen.get(name)];
    if (other === undefined || shown === undefined) return name;
    const [path, original] = [[...place.path, name], stored.get(other) ?? "null"];
    const isAlike = isEquivalent(original, shown) || (isObject(original) && isObject(shown));
    if (!stored.has(name) && isAlike) return place.doubts.mayGuess(path) ? other : name;
    place.doubts.changes.push(path);
    return name;
  };
}

/** The items of one array in all three forms. */
interface Items {
  stored: Parts;
  seen: Parts;
  edited: Parts;
  /** Of `stored` and `seen`. */
  origins: Pairs;
  /** Whether a seen item is one of the application's objects, and that is still in the array. */
  isHeld(index: number): boolean;
}

function patchItems(storedArray: string, seenArray: string, editedArray: string, place: Place): string {
  const [stored, edited] = [place.splitter.split(storedArray), place.splitter.split(editedArray)];
  const seen = seenArray === storedArray ? stored : place.splitter.split(seenArray);
  if (edited.length === 0 && seen.length === stored.length) return "[]";
  const isSame = seen.comparedWith(edited);
  const objects = sharedObjects(place);
  const hasStayed = objects
    ? (one: number, other: number) => isSame(one, other) && objects.seen[one] === objects.edited[other]
    : isSame;
  const edits = new Pairs(seen.length, edited.length, hasStayed);
  const [first = 0, last = -1] = [edits.newLeft[0], edits.newLeft.at(-1)];
  // If no item has shifted, those between two changes are as untouched as those at the ends.
  const touched =
    seen.length === edited.length ? edits.oldLeft.filter((index) => !hasStayed(index, index)) : edits.oldLeft;
  const origins = findOrigins(stored, seen, touched, idFieldOf(place.layout));
  const items = {
    stored,
    seen,
    edited,
    origins,
    isHeld: (index: number) => objects?.held.has(objects.seen[index]) ?? false,
  };
  // An object stays its own item, even if it has come to equal another.
  if (objects) {
    edits.byKey(
      (index) => (items.isHeld(index) ? objects.seen[index] : undefined),
      (index) => objects.edited[index],
    );
  }
  pairEdits(edits, items, place);
  const isMoved = edits.isReordered();
  // After a move, the items are stored in the order in which they are shown. At the equal ends, they may be so already.
  const isResorted = isMoved && items.origins.isReordered();
  const mayMove = (index: number) => isResorted || (isMoved && index >= first && index <= last);
  const isUnclear = (index: number) => items.origins.partners[index] === -1 && items.origins.oldLeft.length > 0;
  if (edits.oldLeft.some(isUnclear) || (isMoved && items.origins.newLeft.some(isUnclear))) throw unclearEdit(place);

  const removed = edits.oldLeft.flatMap((index) => items.origins.partners[index] ?? []).filter((index) => index >= 0);
  // An item that the codec has dropped as a duplicate would take the place of the removed one.
  if (removed.length > 0 && items.origins.oldLeft.length > 0) place.doubts.changes.push([...place.path, "length"]);
  const added = newItems(items, edits.newLeft, removed, place);
  let isChanged = isMoved || edits.oldLeft.length > 0 || edits.newLeft.length > 0;
  // What takes the place of each affected item, with the new items before it. Those that the codec dropped stay.
  const slots = new Map(removed.map((index) => [index, ""]));
  const survivors: number[] = [];
  let waiting = "";
  for (let index = 0; index < edited.length; index++) {
    const partner = edits.partners[index] as number;
    const origin = items.origins.partners[partner] ?? -1;
    if (origin >= 0 && !waiting && !mayMove(index) && isSame(partner, index)) continue;
    const [item, shown] = [edited.get(index) as string, { stored: stored.get(origin), seen: seen.get(partner) }];
    if (origin >= 0) {
      let patched = shown.stored;
      if (item !== shown.seen) {
        const [path, identities] = [[...place.path, index], identitiesAt(place, partner, index)];
        patched = patch(shown, item, { ...place, path, identities, layout: layoutOfItems(place.layout), rivals: [] });
        isChanged ||= patched !== shown.stored;
      }
      slots.set(origin, waiting + patched);
      survivors.push(origin);
      waiting = "";
    } else if (partner >= 0 && isUnclear(partner)) {
      if (!isEquivalent(shown.seen as string, item)) throw unclearEdit(place);
    } else {
      // An item that the codec filled in is stored once its array changes, because the codec may not add it again.
      waiting += `${patchArrival(item, index, place) ?? added.get(index) ?? place.keepDigits(item)},`;
      isChanged ||= partner >= 0 && !isEquivalent(shown.seen as string, item);
    }
  }
  if (!isChanged) return storedArray;
  if (isMoved) {
    const inOrder = survivors.map((origin) => slots.get(origin) as string);
    for (const [rank, slot] of Int32Array.from(survivors).sort().entries()) slots.set(slot, inOrder[rank] as string);
  }
  return stored.replaced(slots.set(stored.length, waiting.slice(0, -1)));
}

/** The objects behind an array without ids, unless the application has replaced them all, as by a copy. */
function sharedObjects(place: Place): { seen: unknown[]; edited: unknown[]; held: Set<unknown> } | undefined {
  const [seen, edited] = place.identities.map((identities) => identities?.items);
  if (!seen || !edited || place.layout === "set" || idFieldOf(place.layout) !== undefined) return undefined;
  const held = new Set<unknown>(edited.filter(isContainer));
  return seen.some((item) => held.has(item)) ? { seen, edited, held } : undefined;
}

/** The seen items are the old ones. Those that are left were removed or added. */
function pairEdits(edits: Pairs, items: Items, place: Place): void {
  const { seen, edited } = items;
  const pairBy = (keyOf: (item: string) => unknown, accepts?: (ones: number[], others: number[]) => boolean) =>
    edits.byKey(
      (index) => keyOf(seen.get(index) as string),
      (index) => keyOf(edited.get(index) as string),
      accepts,
    );
  pairBy(String);
  pairBy(normalForm);
  const idField = idFieldOf(place.layout);
  const idOf = (item: string | undefined) => {
    const id = idField !== undefined && item && isObject(item) ? fieldsOf(item).get(idField) : undefined;
    return id && normalForm(id);
  };
  if (idField !== undefined && edits.oldLeft.every((index) => idOf(seen.get(index)))) {
    pairBy(idOf, (ones, others) => {
      // Rounding can make two ids the same.
      if (ones.length > 1 || others.length > 1) checkUnaltered(items, ones, place);
      return true;
    });
  } else if (place.layout !== "set") pairWithoutIds(edits, items, place);
  checkRemovals(items, edits.oldLeft, place);
}

/** By the values of fields, and then by position. */
function pairWithoutIds(edits: Pairs, items: Items, place: Place): void {
  const { stored, seen, edited, origins } = items;
  const hasParts = (item: string | undefined) => isObject(item) || isArray(item);
  const hidesParts = (index: number) => {
    const original = stored.get(origins.partners[index] ?? -1);
    return original !== undefined && !isContainedIn(original, place.keepDigits(seen.get(index) as string));
  };
  const isAligned = () =>
    edits.oldLeft.length === edits.newLeft.length && edits.oldLeft.every((index, at) => index === edits.newLeft[at]);
  const hasObjects = place.identities.length > 0 && place.identities.every((identities) => identities?.items);
  let mayHaveMoved = false;
  // A removal beside a change of a copy is refused by all clients alike, if a wrong guess would lose something.
  if (edits.newLeft.length > 0 && (edits.oldLeft.length <= edits.newLeft.length || !edits.oldLeft.some(hidesParts))) {
    const isSingleChange = !hasObjects && edits.oldLeft.length === 1 && isAligned();
    if (!isSingleChange && edits.oldLeft.some((index) => isObject(seen.get(index)))) {
      const fieldsIn = (item: string | undefined): [string, string][] =>
        item && isObject(item) ? Array.from(fieldsOf(item), ([name, value]) => [name, normalForm(value)]) : [];
      const marksIn = (item: string) => marksOf(fieldsIn(item));
      edits.byMarks(seen.slice().map(marksIn), edited.slice().map(marksIn), (one, other) => {
        // A wrong guess would give a new item what the codec hides of a removed one.
        const isSafe = !hidesParts(one) || isSameItem(fieldsIn(seen.get(one)), fieldsIn(edited.get(other)));
        mayHaveMoved ||= !isSafe && one !== other;
        return isSafe;
      });
    }
  }
  if (isAligned() && !mayHaveMoved) {
    // Another object in an item's place may be a changed copy of it, or a new item.
    const isReplaced = (index: number) => hasObjects && isObject(seen.get(index)) && isObject(edited.get(index));
    if (edits.oldLeft.some((index) => isReplaced(index) && hidesParts(index))) throw unclearEdit(place);
    edits.byKey(Number, (index) => (isReplaced(index) ? undefined : index));
  } else if (edits.newLeft.some((index) => hasParts(edited.get(index)))) {
    const candidates = edits.oldLeft.filter((index) => hasParts(seen.get(index)));
    checkUnaltered(items, candidates, place);
  }
}

function identitiesAt(place: Place, seenStep: string | number, editedStep: string | number): Place["identities"] {
  const [seen, edited] = place.identities;
  return [seen?.parts?.get(seenStep), edited?.parts?.get(editedStep)];
}

/** These seen items may have become any of several edited ones. That is harmless if they hide nothing. */
function checkUnaltered({ stored, seen, origins }: Items, indexes: number[], place: Place): void {
  for (const index of indexes) {
    const [original, item] = [stored.get(origins.partners[index] ?? -1), seen.get(index) as string];
    if (original === undefined || isEquivalent(original, item)) continue;
    if (!isEquivalent(original, place.keepDigits(item))) throw unclearEdit(place);
  }
}

/** If two stored items look the same to the application, the removal of one does not say which. */
function checkRemovals({ stored, seen, origins, isHeld }: Items, removed: number[], place: Place): void {
  if (removed.length === 0 || seen === stored) return;
  const originalOf = (index: number) => stored.get(origins.partners[index] ?? -1) ?? "null";
  const gone = new Map<string | undefined, Set<string>>();
  for (const index of removed)
    gone.set(seen.get(index), (gone.get(seen.get(index)) ?? new Set<string>()).add(originalOf(index)));
  const isRemoved = new Set(removed);
  for (const [index, item] of seen.slice().entries()) {
    if (isRemoved.has(index) || isHeld(index)) continue;
    const twins = gone.get(item);
    for (const twin of twins ?? []) {
      if (!isEquivalent(twin, originalOf(index))) throw unclearRemoval(twin, originalOf(index), place);
    }
    // They are all equivalent, so one stands for them from here on.
    if (twins) gone.set(item, new Set([originalOf(index)]));
  }
}

/** By index. A new item may be a removed one that was changed, so it takes spellings such as `1.0` from those. */
function newItems({ stored, edited }: Items, added: number[], removed: number[], place: Place): Map<number, string> {
  const arrayOf = (items: Parts, indexes: number[]) => `[${indexes.map((index) => items.get(index)).join()}]`;
  const written = partsOf(restoreSpellings(place.keepDigits(arrayOf(edited, added)), [arrayOf(stored, removed)]));
  return new Map(added.map((index, rank) => [index, written[rank] as string]));
}

function unclearEdit(place: Place): RefusedError {
  const path = nameOf(place.path);
  const problem = `it is unclear which items of ${path} were changed, and the codec does not show all that they hold`;
  const message = `${problem}; save one change at a time, or declare the array with \`byId\``;
  return new RefusedError({ reason: "UNCLEAR_EDIT", message, metadata: { path } });
}

/** Takes two stored items that the application sees as equal. Neither smaller saves nor `byId` would tell them apart. */
function unclearRemoval(one: string, other: string, place: Place): RefusedError {
  const path = nameOf(place.path);
  const isRounding = isEquivalent(JSON.stringify(JSON.parse(one)), JSON.stringify(JSON.parse(other)));
  const cause = isRounding
    ? "JavaScript rounds their numbers to the same one; use a codec that keeps long numbers, such as with `JSON.rawJSON`"
    : "the codec hides how they differ; use one that shows it, such as `json()`";
  const message = `it is unclear which of two equal items of ${path} was removed, because ${cause}`;
  return new RefusedError({ reason: "UNCLEAR_EDIT", message, metadata: { path } });
}
