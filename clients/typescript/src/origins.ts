// Finds the stored item of each item that a codec has shown. The codec may have respelled, sorted or filtered them.
//
// A *column* is a path within the items, such as `.at`, with each item's value there.
//
// Invariant: items are paired by position only if nothing suggests that they were reordered.

import { isContainer } from "./json-encoder.ts";
import { fieldsOf, isEquivalent, isObject, normalForm } from "./json-text.ts";
import { Pairs } from "./pairs.ts";
import type { Parts } from "./parts.ts";

/** Beyond this, one look at the whole list is cheaper than one at each touched item. */
const SINGLE_CHECKS_MAX = 64;
const TIME = /^\d{4}-\d\d-\d\d/;

/** A stored value, and what is shown in its place. */
type Change = [stored: unknown, seen: unknown];

/**
 * The stored items are the old ones. Those that are left are dropped, filled in or unclear. Only the partners of the
 * `touched` seen items need to be right: the others stay where they are stored.
 */
export function findOrigins(stored: Parts, seen: Parts, touched: number[], idField: string | undefined): Pairs {
  const areInPlace = () =>
    touched.length <= SINGLE_CHECKS_MAX && touched.every((index) => isInPlace(stored, seen, index));
  const keepsOrder = () => stored === seen || areInPlace() || !seemsReordered(stored.slice(), seen.slice());
  if (stored.length === seen.length && keepsOrder()) {
    return new Pairs(stored.length, seen.length, () => true);
  }
  return pairByColumns(stored.slice(), seen.slice(), idField);
}

/** Whether an item is shown as it is stored, or agrees with that and shares a value with it that no other item shows. */
function isInPlace(stored: Parts, seen: Parts, index: number): boolean {
  const [original, item] = [JSON.stringify(JSON.parse(stored.get(index) as string)), seen.get(index) as string];
  if (isEquivalent(original, item)) return true;
  if (!isObject(original) || !isObject(item)) return false;
  const [row, fields] = [rowOf(original), fieldsOf(original)];
  if ([...rowOf(item)].some(([path, value]) => (row.get(path) ?? value) !== value)) return false;
  return [...fieldsOf(item)].some(([name, value]) => {
    if (fields.get(name) !== value || !row.has(`.${name}`)) return false;
    return countOf(`${JSON.stringify(name)}:${value}`, seen.json) === 1;
  });
}

/** How often a field occurs with its whole value, up to twice. */
function countOf(field: string, json: string): number {
  let count = 0;
  for (let at = json.indexOf(field); at >= 0 && count < 2; at = json.indexOf(field, at + 1)) {
    if (!/[\d.eE]/.test(json.charAt(at + field.length))) count++;
  }
  return count;
}

function pairByColumns(stored: string[], seen: string[], idField: string | undefined): Pairs {
  const pairs = new Pairs(stored.length, seen.length, () => false);
  const [storedRows, seenRows] = [stored.map(rowOf), seen.map(rowOf)];
  const kept = keptColumns(storedRows, seenRows);
  const inAll = (columns: string[], accepts = (value: unknown) => value !== undefined) =>
    new Set(columns.filter((path) => seenRows.every((row) => accepts(row.get(path)))));
  const ids = inAll(idField === undefined ? [] : [`.${idField}`]);
  // A column that some items lack, or whose numbers are rounded, may seem to be kept by chance. Later passes leave those out.
  const passes = [kept, inAll([...kept]), inAll([...kept], (value) => typeof value === "string")];
  const pick = (items: string[], indexes: number[]) => indexes.map((index) => items[index] as string);
  for (const columns of ids.size > 0 ? [ids, ...passes] : passes) {
    const keyIn = (rows: Map<string, unknown>[]) => (index: number) =>
      JSON.stringify([...(rows[index] ?? [])].filter(([path]) => columns.has(path)).sort());
    pairs.byKey(
      keyIn(storedRows),
      keyIn(seenRows),
      (ones, others) => ones.length === others.length && !seemsReordered(pick(stored, ones), pick(seen, others)),
    );
  }
  pairs.byKey(
    (index) => normalForm(stored[index] as string),
    (index) => normalForm(seen[index] as string),
  );
  return pairs;
}

/** Takes lists of the same length. */
function seemsReordered(stored: string[], seen: string[]): boolean {
  if (stored.length < 2) return false;
  const columns = new Map<string, Change[]>();
  const differs = (item: string, index: number) => stored[index] !== seen[index] && item;
  const parse = (items: string[]): unknown[] => JSON.parse(`[${items.filter(differs).join()}]`);
  const seenItems = parse(seen);
  for (const [index, item] of parse(stored).entries()) collectChanges(item, seenItems[index], "", columns);
  return [...columns.values()].some((changes) => {
    // A field that the codec always drops, or always fills in, shows no order.
    if (changes.every(([one]) => one === undefined) || changes.every(([, other]) => other === undefined)) return false;
    const real = changes.map(([one, other]): Change => [meaningOf(one), meaningOf(other)]).filter(([a, b]) => a !== b);
    return hasMovedValue(changes) || hasMovedValue(real) || hasInversion(real);
  });
}

function collectChanges(stored: unknown, seen: unknown, path: string, columns: Map<string, Change[]>): void {
  if (!isContainer(stored) && !isContainer(seen)) {
    const changes = columns.get(path);
    if (changes) changes.push([stored, seen]);
    else columns.set(path, [[stored, seen]]);
    return;
  }
  const one = isContainer(stored) ? stored : {};
  const other = isContainer(seen) ? seen : {};
  for (const name in one) {
    if (one[name] !== other[name]) collectChanges(one[name], other[name], `${path}.${name}`, columns);
  }
  for (const name in other) if (!(name in one)) collectChanges(undefined, other[name], `${path}.${name}`, columns);
}

/** Whether a value has left one item, and appears in another. */
function hasMovedValue(changes: Change[]): boolean {
  const left = new Set(changes.map(([stored]) => stored));
  return changes.some(([, seen]) => seen !== undefined && left.has(seen));
}

/** Rounding never makes the greater of two numbers or times the lesser. */
function hasInversion(changes: Change[]): boolean {
  const numbers = changes.filter((change): change is [number, number] => change.every(Number.isFinite));
  numbers.sort((one, other) => one[0] - other[0] || one[1] - other[1]);
  return numbers.some(([, seen], index) => seen < (numbers[index - 1]?.[1] ?? seen));
}

/** The columns in which the codec shows only values that are stored, and none more often. */
function keptColumns(stored: Map<string, unknown>[], seen: Map<string, unknown>[]): Set<string> {
  const unused = new Map<string, Map<unknown, number>>();
  for (const [path, value] of stored.flatMap((row) => [...row])) {
    const counts = unused.get(path) ?? new Map<unknown, number>();
    unused.set(path, counts.set(value, (counts.get(value) ?? 0) + 1));
  }
  const kept = new Set(seen.flatMap((row) => [...row.keys()]));
  for (const [path, value] of seen.flatMap((row) => [...row])) {
    const count = unused.get(path)?.get(value);
    if (count) unused.get(path)?.set(value, count - 1);
    else kept.delete(path);
  }
  return kept;
}

/** The meaning of each value in an item, by its path. Zero values are left out, because codecs add and omit them. */
function rowOf(item: string): Map<string, unknown> {
  const row = new Map<string, unknown>();
  const add = (value: unknown, path: string): void => {
    if (isContainer(value)) for (const name in value) add(value[name], `${path}.${name}`);
    else if (value) row.set(path, meaningOf(value));
  };
  add(JSON.parse(item), "");
  return row;
}

/** What the usual respellings of a value have in common. */
export function meaningOf(value: unknown): unknown {
  if (typeof value !== "string") return value;
  const number = TIME.test(value) ? Date.parse(value) : value ? Number(value) : Number.NaN;
  return Number.isFinite(number) ? number : value.trim().toLowerCase();
}
