// How the values of a program become the bytes that a bucket stores.

import { encodeJson, stringify } from "./json-encoder.ts";
import { restoreNumbers } from "./numbers.ts";

export interface Codec<T> {
  /** Stored with each value, unless a put names another. */
  readonly contentType: string;
  encode(value: T): Uint8Array;
  /** May throw; the request then rejects with that error. */
  decode(bytes: Uint8Array): T;
  /** For `update`: puts back into `encoded` what `decode` has lost of the values that were read. */
  restore?(encoded: Uint8Array, originals: Uint8Array[]): Uint8Array;
}

const encoder = new TextEncoder();
const decoder = new TextDecoder("utf-8", { fatal: true, ignoreBOM: true });

/** Values as they are stored. */
export const bytes: Codec<Uint8Array> = {
  contentType: "application/octet-stream",
  encode: (value) => value,
  decode: (stored) => stored,
};

/** Strings, as UTF-8. */
export const text: Codec<string> = {
  contentType: "text/plain; charset=utf-8",
  encode(value) {
    // `TextEncoder` would store nothing for `undefined`, and "[object Object]" for an object.
    if (["undefined", "object", "function"].includes(typeof value)) {
      throw new TypeError(`the text codec takes a string, not ${value === null ? "null" : typeof value}`);
    }
    if (!String(value).isWellFormed()) {
      throw new TypeError("UTF-8 cannot hold half of a surrogate pair; cut the string between characters");
    }
    return encoder.encode(value);
  },
  decode: (stored) => decoder.decode(stored),
};

/** The `decode` of each codec that `json` has made, with the function that it applies to the text. */
const jsonReaders = new WeakMap<object, (json: string) => unknown>();
/** Those of them that have no `parse`. */
const plainReaders = new WeakSet<object>();
const encodeValue = (value: unknown) => text.encode(encodeJson(value, "value"));

/**
 * JSON. Pass `parse` to check what is read; without it, `T` is taken on trust. What JSON cannot hold, such as a `Set` or
 * `NaN`, is refused with a `TypeError`.
 *
 * A number with more than 15 digits may be read rounded. A write of the same key stores it as it was, or fails with a
 * `RangeError` if two such numbers are read as the same. Any other integer beyond 2^53 fails in that way too. Updates and
 * saves also keep the spelling of a number that stays in its field, such as `1.0`.
 */
export function json<T>(parse?: (value: unknown) => T): Codec<T> {
  const read = (json: string): T => (parse ? parse(JSON.parse(json)) : JSON.parse(json));
  const codec: Codec<T> = {
    contentType: "application/json",
    encode: encodeValue,
    decode: (stored) => read(text.decode(stored)),
    restore(encoded, originals) {
      if (!isJsonCodec(this)) return encoded;
      return text.encode(restoreNumbers(text.decode(encoded), originals.map(text.decode)));
    },
  };
  jsonReaders.set(codec.decode, read);
  if (!parse) plainReaders.add(codec.decode);
  return codec;
}

/** A codec that is spread from `json()`, with an `encode` or a `decode` of its own, may not store JSON text. */
export function isJsonCodec<T>(codec: Codec<T>): boolean {
  return codec.encode === encodeValue && jsonReaders.has(codec.decode);
}

/** Whether the codec may give a missing field a default. */
export function mayFillIn<T>(codec: Codec<T>): boolean {
  return !plainReaders.has(codec.decode) && codec.decode !== text.decode && codec.decode !== bytes.decode;
}

/** Whether the codec may leave out a part of a document, such as an empty one. */
export function mayLeaveOut<T>(codec: Codec<T>): boolean {
  return mayFillIn(codec) || ![encodeValue, text.encode, bytes.encode].some((encode) => encode === codec.encode);
}

export function decodeText<T>(codec: Codec<T>, document: string): T {
  const read = jsonReaders.get(codec.decode);
  return read ? (read(document) as T) : codec.decode(text.encode(document));
}

export function encodeText<T>(codec: Codec<T>, value: T): string {
  return codec.encode === encodeValue ? encodeJson(value, "value") : text.decode(codec.encode(value));
}

/**
 * As `encodeText`, for comparing only: a stored document opens even if its value could not be written. `written` is as for
 * `stringify`.
 */
export function snapshotOf<T>(codec: Codec<T>, value: T, written?: Map<string, string>): string {
  return codec.encode === encodeValue ? (stringify(value, written) ?? "null") : encodeText(codec, value);
}
