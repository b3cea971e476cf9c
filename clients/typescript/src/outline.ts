// Cuts documents down to outlines, on which a codec can be tried at little cost.

import { fieldsOf, isArray, isObject, objectOf } from "./json-text.ts";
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

function shortenedFields(object: string, splitter: Splitter): [string, string][] {
  if (object.length > SHORT_LENGTH && isMap(object, splitter)) return [];
  return Array.from(fieldsOf(object, splitter), ([name, value]) => [name, shortened(value, splitter)]);
}
