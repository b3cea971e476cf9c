// Finds what a codec has filled into the objects that a save adds, so that it beats no other writer's value.
//
// A value is a default if the codec reads it back when its field is left out. That is tried on an outline of the document,
// which has all that the save adds and little else.
//
// Invariant: the codec reads at most `TRIAL_LENGTH_MAX` for one save.

import { fieldsOf, isArray, isObject, narrowed, objectOf } from "./json-text.ts";
import { idFieldOf, type Layout, layoutOfField, layoutOfItems } from "./layout.ts";
import { isMap, shortened } from "./outline.ts";
import { Pairs } from "./pairs.ts";
import { equalEndsOf, type Splitter } from "./parts.ts";
import { type Path, tryShow, valueAt } from "./read-back.ts";

const TRIAL_LENGTH_MAX = 128 * 1024;

interface Place {
  /** In the outline. */
  path: Path;
  /** The names and ids that lead to it in the document, as JSON. */
  steps: string[];
}

interface Search {
  /** By the name of each field that may have a default, the objects that have it. */
  candidates: Map<string, Place[]>;
  splitter: Splitter;
}

/** The `defaults` of a save, if it has any. `show` decodes a document and encodes it again. */
export function findDefaults(
  from: string | undefined,
  to: string,
  layout: Layout,
  splitter: Splitter,
  show: (json: string) => string,
): string | undefined {
  if (to.length > (from?.length ?? 0) + TRIAL_LENGTH_MAX) return undefined;
  // Most saves change one number or string, and this check costs far less than taking the documents apart.
  const [start, end] = equalEndsOf(from ?? "", to);
  if (!/[{,]/.test(to.slice(start, to.length - end))) return undefined;
  const candidates: Search["candidates"] = new Map();
  const write = outlineOf(from, to, layout, { path: [], steps: [] }, { candidates, splitter });
  if (candidates.size === 0) return undefined;
  const outline = write();
  const trials = Math.floor(TRIAL_LENGTH_MAX / outline.length);
  const whole = trials > 1 ? tryShow(show, outline) : undefined;
  if (whole === undefined) return undefined;
  const paths = new Set<string>();
  for (const [name, owners] of [...candidates].slice(0, trials - 1)) {
    const trial: unknown = JSON.parse(outline);
    for (const { path } of owners) Reflect.deleteProperty(Object(valueAt(trial, path)), name);
    const shown = tryShow(show, JSON.stringify(trial));
    for (const owner of owners) noteEqual(whole, shown, fieldOf(owner, name), paths);
  }
  return paths.size > 0 ? `[${[...paths].join()}]` : undefined;
}

function noteEqual(whole: unknown, shown: unknown, at: Place, paths: Set<string>): void {
  const [one, other] = [whole, shown].map((document): string | undefined => JSON.stringify(valueAt(document, at.path)));
  if (one === undefined) return;
  if (one === other) paths.add(`[${at.steps.join()}]`);
  else if (isObject(one) && isObject(other)) {
    for (const name of fieldsOf(one).keys()) noteEqual(whole, shown, fieldOf(at, name), paths);
  }
}

/** Returns a function that writes the outline, which most saves do not need. */
function outlineOf(from: string | undefined, to: string, layout: Layout, at: Place, search: Search): () => string {
  if (from !== to && isObject(to)) return outlineOfFields(from, to, layout, at, search);
  if (from !== to && isArray(to) && idFieldOf(layout) !== undefined)
    return outlineOfItems(from, to, layout, at, search);
  return () => (from === undefined ? to : shortened(to, search.splitter));
}

function outlineOfFields(from: string | undefined, to: string, layout: Layout, at: Place, search: Search) {
  const { splitter } = search;
  const whole = { one: from !== undefined && isObject(from) ? from : "{}", other: to };
  const dropsUnchanged = isMap(to, splitter);
  const { one, other } = dropsUnchanged ? narrowed(splitter.split(whole.one), splitter.split(to)) : whole;
  const [old, fields] = [fieldsOf(one, splitter), fieldsOf(other, splitter)];
  const parts: [string, () => string][] = [];
  for (const [name, value] of fields) {
    const before = old.get(name);
    if (before === value && dropsUnchanged) continue;
    if (before === undefined || (isObject(value) && !isObject(before))) {
      const owners = search.candidates.get(name) ?? [];
      owners.push(at);
      search.candidates.set(name, owners);
    }
    parts.push([name, outlineOf(before, value, layoutOfField(layout, name), fieldOf(at, name), search)]);
  }
  return () => objectOf(parts.map(([name, write]) => [name, write()]));
}

function outlineOfItems(from: string | undefined, to: string, layout: Layout, at: Place, search: Search) {
  const idOf = (item: string) => (isObject(item) ? fieldsOf(item).get(idFieldOf(layout) ?? "") : undefined) ?? "null";
  const before = search.splitter.split(from !== undefined && isArray(from) ? from : "[]");
  const after = search.splitter.split(to);
  const { oldLeft, newLeft } = new Pairs(before.length, after.length, before.comparedWith(after));
  const old = oldLeft.map((index) => before.get(index) as string);
  const items = newLeft.map((index) => after.get(index) as string);
  const [known, kept] = [new Set(old), new Set(items)];
  const changed = new Map(old.filter((item) => !kept.has(item)).map((item) => [idOf(item), item]));
  const parts = items
    .filter((item) => !known.has(item))
    .map((item, index) => {
      const place = { path: [...at.path, index], steps: [...at.steps, idOf(item)] };
      return outlineOf(changed.get(idOf(item)), item, layoutOfItems(layout), place, search);
    });
  return () => (parts.length > 0 ? `[${parts.map((write) => write()).join()}]` : shortened(to, search.splitter));
}

function fieldOf({ path, steps }: Place, name: string): Place {
  return { path: [...path, name], steps: [...steps, JSON.stringify(name)] };
}
