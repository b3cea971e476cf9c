// Takes valid JSON text apart, one level at a time, so that what is not looked into keeps its exact bytes.
//
// Invariant: every text that it takes or returns is one JSON value without white space around it.

import { exactly, TOKEN } from "./numbers.ts";

const [QUOTE, COMMA, COLON, BACKSLASH] = [0x22, 0x2c, 0x3a, 0x5c];
const [OPEN_ARRAY, CLOSE_ARRAY, OPEN_OBJECT, CLOSE_OBJECT] = [0x5b, 0x5d, 0x7b, 0x7d];

export function isObject(json: string | undefined): boolean {
  return json?.[0] === "{";
}

export function isArray(json: string | undefined): boolean {
  return json?.[0] === "[";
}

/** The items of an array; of an object, its names and values in turn. */
export function partsOf(json: string): string[] {
  const parts: string[] = [];
  const end = json.length - 1;
  let start = 1;
  let depth = 0;
  for (let at = 1; at < end; at++) {
    const code = json.charCodeAt(at);
    if (code === QUOTE) at = endOfString(json, at);
    else if (code === OPEN_ARRAY || code === OPEN_OBJECT) depth++;
    else if (code === CLOSE_ARRAY || code === CLOSE_OBJECT) depth--;
    else if (depth === 0 && (code === COMMA || code === COLON)) {
      parts.push(json.slice(start, at).trim());
      start = at + 1;
    }
  }
  const last = json.slice(start, end).trim();
  if (last) parts.push(last);
  return parts;
}

export function fieldsOf(object: string): Map<string, string> {
  const parts = partsOf(object);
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

function endOfString(json: string, start: number): number {
  for (let end = json.indexOf('"', start + 1); end >= 0; end = json.indexOf('"', end + 1)) {
    let backslashes = 0;
    while (json.charCodeAt(end - 1 - backslashes) === BACKSLASH) backslashes++;
    if (backslashes % 2 === 0) return end;
  }
  return json.length;
}
