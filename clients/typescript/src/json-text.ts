// Takes valid JSON text apart, one level at a time, so that what is not looked into keeps its exact bytes.
//
// Invariant: every text that it takes or returns is one JSON value without white space around it.

import { exactly, TOKEN } from "./numbers.ts";
import { Pairs } from "./pairs.ts";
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

/** Two versions of an object without the fields that both begin and end with. `widen` puts those around another object. */
export function narrowed(one: Parts, other: Parts): { one: string; other: string; widen(object: string): string } {
  const isSame = one.comparedWith(other);
  const isSameField = (at: number, otherAt: number) =>
    isSame(2 * at, 2 * otherAt) && isSame(2 * at + 1, 2 * otherAt + 1);
  const { oldLeft, newLeft } = new Pairs(one.length / 2, other.length / 2, isSameField);
  const start = 2 * (oldLeft[0] ?? newLeft[0] ?? 0);
  const [end, otherEnd] = [start + 2 * oldLeft.length, start + 2 * newLeft.length];
  const runsAround = (object: string) => [one.run(0, start), object.slice(1, -1), one.run(end, one.length)];
  return {
    one: `{${one.run(start, end)}}`,
    other: `{${other.run(start, otherEnd)}}`,
    widen: (object) => `{${runsAround(object).filter(Boolean).join()}}`,
  };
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
