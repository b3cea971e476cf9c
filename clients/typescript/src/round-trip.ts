// Tells an application's changes from those that its codec makes when it reads and writes a document: rounded numbers,
// dropped fields and added defaults.
//
// Invariant: what the application has left as it was read is the same in both documents of a save.

import { type Codec, text } from "./codec.js";
import { TOKEN } from "./numbers.js";

/** JSON in which each string or name has an `s` before it, and each number is its literal, so that none is rounded. */
type Exact = string | boolean | null | Exact[] | Fields;
type Fields = { [name: string]: Exact };
type Restorer = Pick<Codec<unknown>, "restore">;

/** The `from` and `to` of a save. `seen` is `stored` after decoding and encoding, and `edited` is that after the changes. */
export function align(
  stored: Uint8Array,
  seen: Uint8Array,
  edited: Uint8Array,
  codec: Restorer,
): [Uint8Array, Uint8Array] {
  // It is for the node to refuse what is not JSON.
  if (isSame(stored, seen) || ![stored, seen, edited].every(isJson)) return [stored, edited];
  try {
    // A rounded number may have moved to another field.
    if (codec.restore) [seen, edited] = [codec.restore(seen, [stored]), codec.restore(edited, [stored])];
  } catch (error) {
    if (!(error instanceof RangeError)) throw error;
  }
  const [from, to] = alignValues(parse(stored), parse(seen), parse(edited), codec);
  return [write(from), write(to)];
}

export function isSame(one: Uint8Array, other: Uint8Array): boolean {
  return one.length === other.length && one.every((byte, index) => byte === other[index]);
}

function alignValues(stored: Exact, seen: Exact, edited: Exact, codec: Restorer): [Exact, Exact] {
  if (Array.isArray(stored) && Array.isArray(seen) && Array.isArray(edited))
    return alignItems(stored, seen, edited, codec);
  if (!isFields(stored) || !isFields(seen) || !isFields(edited)) return [stored, edited];
  const from = { ...stored };
  const to = Object.fromEntries(Object.entries(stored).filter(([name]) => name in edited || !(name in seen)));
  for (const [name, value] of Object.entries(edited)) {
    if (JSON.stringify(seen[name]) === JSON.stringify(value)) continue;
    if (name in stored && name in seen)
      [from[name], to[name]] = alignValues(stored[name] ?? null, seen[name] ?? null, value, codec);
    else to[name] = value;
  }
  return [from, to];
}

/** Only the node knows which field identifies an item, so a changed one goes as the application has seen it. */
function alignItems(stored: Exact[], from: Exact[], to: Exact[], codec: Restorer): [Exact, Exact] {
  const places = new Map<string, number[]>();
  for (let index = to.length - 1; index >= 0; index--) {
    const item = JSON.stringify(to[index]);
    if (!places.has(item)) places.set(item, []);
    places.get(item)?.push(index);
  }
  const missing: number[] = [];
  for (const [index, item] of stored.slice(0, from.length).entries()) {
    // The codec may have sorted the items.
    if (!agrees(item, from[index] ?? null)) continue;
    const place = places.get(JSON.stringify(from[index]))?.pop();
    if (place === undefined) missing.push(index);
    else from[index] = to[place] = item;
  }
  const added = [...places.values()].flat();
  restoreItems(from, missing, stored, codec);
  restoreItems(to, added, stored, codec);
  for (const index of missing) {
    const seen = from[index] ?? null;
    from[index] =
      added.length > 0 && isFields(seen) ? withoutDefaults(stored[index] ?? null, seen) : (stored[index] ?? null);
  }
  return [from, to];
}

/** Throws if rounding has made it unclear which item was changed. */
function restoreItems(items: Exact[], indexes: number[], stored: Exact[], codec: Restorer): void {
  if (!codec.restore) return;
  const restored = parse(
    codec.restore(write(indexes.map((index) => items[index] ?? null)), [write(stored)]),
  ) as Exact[];
  for (const [position, index] of indexes.entries()) items[index] = restored[position] ?? null;
}

/** Whether `seen` can be what `stored` was read as. A null may have become anything, and a list may have been sorted. */
function agrees(stored: Exact, seen: Exact): boolean {
  if (isFields(stored) && isFields(seen)) {
    return Object.entries(stored).every(
      ([name, value]) => value === null || Array.isArray(value) || !(name in seen) || agrees(value, seen[name] ?? null),
    );
  }
  if (Array.isArray(stored) && Array.isArray(seen)) {
    return stored.length === seen.length && stored.every((item, index) => agrees(item, seen[index] ?? null));
  }
  return stored === seen || (typeof stored === "string" && !stored.startsWith("s") && String(Number(stored)) === seen);
}

/** A node would take a change to a field that it lacks for one that a removal has voided. */
function withoutDefaults(stored: Exact, seen: Exact): Exact {
  if (Array.isArray(stored) && Array.isArray(seen)) {
    return seen.map((item, index) =>
      index in stored && agrees(stored[index] ?? null, item) ? withoutDefaults(stored[index] ?? null, item) : item,
    );
  }
  if (!isFields(stored) || !isFields(seen)) return seen;
  const known = Object.entries(seen).filter(([name]) => name in stored);
  return Object.fromEntries(known.map(([name, value]) => [name, withoutDefaults(stored[name] ?? null, value)]));
}

function isFields(value: Exact): value is Fields {
  return typeof value === "object" && value !== null && !Array.isArray(value);
}

function isJson(bytes: Uint8Array): boolean {
  try {
    JSON.parse(text.decode(bytes));
    return true;
  } catch {
    return false;
  }
}

function parse(json: Uint8Array): Exact {
  return JSON.parse(
    text.decode(json).replace(TOKEN, (token) => (token[0] === '"' ? `"s${token.slice(1)}` : `"${token}"`)),
  ) as Exact;
}

function write(value: Exact): Uint8Array {
  return text.encode(
    JSON.stringify(value).replace(TOKEN, (token) => (token[1] === "s" ? `"${token.slice(2)}` : token.slice(1, -1))),
  );
}
