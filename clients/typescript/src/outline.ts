// Cuts documents down to outlines, on which a codec can be tried at little cost.

import { fieldsOf, isArray, isObject, objectOf } from "./json-text.ts";
import { Pairs } from "./pairs.ts";
import type { Splitter } from "./parts.ts";
import type { Path } from "./read-back.ts";

/** An outline shortens only longer parts. */
const SHORT_LENGTH = 1024;
/** An object with more fields is taken for a map, none of whose members is required. */
const RECORD_FIELDS_MAX = 32;

export function isMap(object: string, splitter: Splitter): boolean {
  return splitter.split(object).length > 2 * RECORD_FIELDS_MAX;
}

/** A value that the codec is likely to take in place of this one. An array keeps one item, in case it must not be empty. */
export function shortened(json: string, splitter: Splitter): string {
  if (json.length <= SHORT_LENGTH) return json;
  if (isArray(json)) return `[${shortened(splitter.split(json).get(0) ?? "", splitter)}]`;
  if (!isObject(json)) return JSON.stringify(String(JSON.parse(json)).slice(0, SHORT_LENGTH));
  return objectOf(shortenedFields(json, splitter));
}

/** An outline of `json` that has `part` at `path`. The arrays on the way keep only that item, so its index becomes 0. */
export function outlineWith(json: string | undefined, path: Path, part: string, splitter: Splitter): string {
  const [step, ...rest] = path;
  if (step === undefined) return part;
  if (typeof step === "number") return `[${outlineWith(splitter.split(json ?? "[]").get(step), rest, part, splitter)}]`;
  const object = json && isObject(json) ? json : "{}";
  const inner = rest.length > 0 ? fieldsOf(object, splitter).get(step) : undefined;
  return objectOf(new Map(shortenedFields(object, splitter)).set(step, outlineWith(inner, rest, part, splitter)));
}

/** An outline of `json` whose long lists and maps lack the members that all of `versions` begin and end with too. */
export function changedPartsOf(json: string, versions: (string | undefined)[], splitter: Splitter): string {
  const isAlike = (version: string | undefined): version is string => version?.[0] === json[0];
  if (json.length <= SHORT_LENGTH || !(isArray(json) || isObject(json)) || !versions.every(isAlike)) return json;
  if (isObject(json) && !isMap(json, splitter)) {
    const others = versions.map((version) => fieldsOf(version, splitter));
    const versionsOf = (name: string) => others.map((fields) => fields.get(name));
    const fields = [...fieldsOf(json, splitter)];
    return objectOf(fields.map(([name, value]) => [name, changedPartsOf(value, versionsOf(name), splitter)]));
  }
  const parts = splitter.split(json);
  // A member of a map is a name and a value.
  const width = isArray(json) ? 1 : 2;
  let [first, last] = [parts.length, -1];
  for (const other of versions.map((version) => splitter.split(version))) {
    const { oldLeft } = new Pairs(parts.length, other.length, parts.comparedWith(other));
    first = Math.min(first, oldLeft[0] ?? first);
    last = Math.max(last, oldLeft.at(-1) ?? last);
  }
  // One member stays, in case the codec requires any.
  if (last < 0) [first, last] = [0, 0];
  const end = Math.min(last - (last % width) + width, parts.length);
  return `${json[0]}${parts.run(first - (first % width), end)}${json.at(-1)}`;
}

function shortenedFields(object: string, splitter: Splitter): [string, string][] {
  if (object.length > SHORT_LENGTH && isMap(object, splitter)) return [];
  return Array.from(fieldsOf(object, splitter), ([name, value]) => [name, shortened(value, splitter)]);
}
