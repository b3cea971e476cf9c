// Takes valid JSON text apart, one level at a time, so that what is not looked into keeps its exact bytes.
//
// Invariant: every text that it takes or returns is one JSON value without white space around it.

import { exactly, TOKEN } from "./numbers.ts";
import { Parts, type Splitter } from "./parts.ts";

export function isObject(json: string | undefined): boolean {
  return json?.[0] === "{";
}

export function isArray(json: string | undefined): boolean {
  return json?.[0] === "[";
}

/** The items of an array; of an object, its names and values in turn. */
export function partsOf(json: string): string[] {
  return new Parts(json).slice();
}

export function fieldsOf(object: string, splitter?: Splitter): Map<string, string> {
  const parts = splitter?.split(object).slice() ?? partsOf(object);
  const fields = new Map<string, string>();
  for (let index = 0; index < parts.length; index += 2) {
    const name = parts[index] as string;
    fields.set(name.includes("\\") ? JSON.parse(name) : name.slice(1, -1), parts[index + 1] as string);
  }
  return fields;
}

export function objectOf(fields: Iterable<[string, string]>): string {
  return `{${Array.from(fields, ([name, value]) => `${JSON.stringify(name)}:${value}`).join()}}`;
}

/** The same text for all spellings of one value, whatever the order of its fields. No number is rounded. */
export function normalForm(json: string): string {
  if (isArray(json)) return `[${partsOf(json).map(normalForm).join()}]`;
  if (!isObject(json)) return json.replace(TOKEN, normalToken);
  const fields = [...fieldsOf(json)].sort(([one], [other]) => (one < other ? -1 : 1));
  return objectOf(fields.map(([name, value]) => [name, normalForm(value)]));
}

export function isEquivalent(one: string, other: string): boolean {
  return one === other || normalForm(one) === normalForm(other);
}

/** Whether `whole` is equivalent to `part`, apart from further fields at any depth. */
export function isContainedIn(part: string, whole: string | undefined): boolean {
  if (part === whole) return true;
  if (whole === undefined) return false;
  if (isObject(part) && isObject(whole)) {
    const fields = fieldsOf(whole);
    return [...fieldsOf(part)].every(([name, value]) => isContainedIn(value, fields.get(name)));
  }
  if (!isArray(part) || !isArray(whole)) return isEquivalent(part, whole);
  const [items, others] = [partsOf(part), partsOf(whole)];
  return items.length === others.length && items.every((item, index) => isContainedIn(item, others[index]));
}

function normalToken(token: string): string {
  return token[0] === '"' ? JSON.stringify(JSON.parse(token)) : exactly(token);
}
