// Finds what a codec has filled into the objects that a save adds, so that it beats no other writer's value.
//
// A value is a default if the codec reads it back when its field is left out. That is tried on an outline of the document,
// which has all that the save adds and little else.
//
// A list or a map that differs from its default is named with that default.
//
// Invariant: the codec reads at most `TRIAL_LENGTH_MAX` for one save.

import { fieldsOf, isArray, isEquivalent, isObject, narrowed, objectOf, partsOf } from "./json-text.ts";
import { idFieldOf, isCollection, type Layout, layoutOfField, layoutOfItems } from "./layout.ts";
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
  layout: Layout;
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
  const write = outlineOf(from, to, { path: [], steps: [], layout }, { candidates, splitter });
  if (candidates.size === 0) return undefined;
  const outline = write();
  const trials = Math.floor(TRIAL_LENGTH_MAX / outline.length);
  const whole = trials > 1 ? tryText(show, outline) : undefined;
  if (whole === undefined) return undefined;
  const [saved, read] = [new Lookup(outline), new Lookup(whole)];
  const entries = new Set<string>();
  for (const [name, owners] of [...candidates].slice(0, trials - 1)) {
    const trial: unknown = JSON.parse(outline);
    for (const { path } of owners) Reflect.deleteProperty(Object(valueAt(trial, path)), name);
    const shown = tryText(show, JSON.stringify(trial));
    if (shown === undefined) continue;
    const documents = { saved, read, trial: new Lookup(shown) };
    for (const owner of owners) noteDefaults(documents, fieldOf(owner, name), entries);
  }
  return entries.size > 0 ? `[${[...entries].join()}]` : undefined;
}

/** Finds the parts of a text, with their numbers as they are written there. Takes each container apart once. */
class Lookup {
  readonly #json: string;
  readonly #members = new Map<string, Map<string | number, string>>();

  constructor(json: string) {
    this.#json = json;
  }

  at(path: Path): string | undefined {
    let part: string | undefined = this.#json;
    for (const step of path) {
      if (part === undefined || !(isObject(part) || isArray(part))) return undefined;
      const members: Map<string | number, string> =
        this.#members.get(part) ?? (isObject(part) ? fieldsOf(part) : new Map(partsOf(part).entries()));
      this.#members.set(part, members);
      part = members.get(step);
    }
    return part;
  }
}

/** Undefined if the codec refuses the document, or writes no JSON. */
function tryText(show: (json: string) => string, document: string): string | undefined {
  let shown: string | undefined;
  return tryShow((json) => (shown = show(json)), document) === undefined ? undefined : shown?.trim();
}

/** Takes the outline as it is saved, as the codec reads it, and as the codec reads it without the field. */
function noteDefaults(documents: Record<"saved" | "read" | "trial", Lookup>, at: Place, entries: Set<string>): void {
  const [saved, read, trial] = [documents.saved, documents.read, documents.trial].map((one) => one.at(at.path));
  if (trial === undefined) return;
  const path = `[${at.steps.join()}]`;
  const start = saved?.[0] === trial[0] && isCollection(at.layout, trial) ? startOf(trial, saved, read) : undefined;
  if (read !== undefined && isEquivalent(read, trial)) entries.add(path);
  else if (start !== undefined) entries.add(`{"path":${path},"default":${start}}`);
  else if (read !== undefined && isObject(read) && isObject(trial)) {
    for (const name of fieldsOf(read).keys()) noteDefaults(documents, fieldOf(at, name), entries);
  }
}

/** The default of a list or a map, unless it is empty. A member that is not saved but still read was not removed. */
function startOf(trial: string, saved: string | undefined, read: string | undefined): string | undefined {
  if (isArray(trial)) return partsOf(trial).length > 0 ? trial : undefined;
  const fieldsIn = (json: string | undefined) => fieldsOf(json && isObject(json) ? json : "{}");
  const [savedFields, readFields] = [fieldsIn(saved), fieldsIn(read)];
  const members = [...fieldsOf(trial)].filter(([name]) => savedFields.has(name) || !readFields.has(name));
  return members.length > 0 ? objectOf(members) : undefined;
}

/** Returns a function that writes the outline, which most saves do not need. */
function outlineOf(from: string | undefined, to: string, at: Place, search: Search): () => string {
  if (from !== to && isObject(to)) return outlineOfFields(from, to, at, search);
  if (from !== to && isArray(to) && idFieldOf(at.layout) !== undefined) return outlineOfItems(from, to, at, search);
  return () => (from === undefined ? to : shortened(to, search.splitter));
}

function outlineOfFields(from: string | undefined, to: string, at: Place, search: Search) {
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
    parts.push([name, outlineOf(before, value, fieldOf(at, name), search)]);
  }
  return () => objectOf(parts.map(([name, write]) => [name, write()]));
}

function outlineOfItems(from: string | undefined, to: string, at: Place, search: Search) {
  const idOf = (item: string) =>
    (isObject(item) ? fieldsOf(item).get(idFieldOf(at.layout) ?? "") : undefined) ?? "null";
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
      const place = { path: [...at.path, index], steps: [...at.steps, idOf(item)], layout: layoutOfItems(at.layout) };
      return outlineOf(changed.get(idOf(item)), item, place, search);
    });
  return () => (parts.length > 0 ? `[${parts.map((write) => write()).join()}]` : shortened(to, search.splitter));
}

function fieldOf({ path, steps, layout }: Place, name: string): Place {
  return { path: [...path, name], steps: [...steps, JSON.stringify(name)], layout: layoutOfField(layout, name) };
}
