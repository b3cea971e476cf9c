// How the values of a program become the bytes that a bucket stores.

import { encodeJson } from "./json-encoder.js";
import { restoreNumbers } from "./numbers.js";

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
    return encoder.encode(value);
  },
  decode: (stored) => decoder.decode(stored),
};

/**
 * JSON. Pass `parse` to check what is read; without it, `T` is taken on trust. A number with more than 15 digits may be
 * read rounded. `update` stores it as it was, or fails with a `RangeError` if two such numbers are read as the same.
 * It also keeps the spelling of a number that stays in its field, such as `1.0`. What JSON cannot hold, such as a
 * `Set` or `NaN`, is stored as `JSON.stringify` writes it, with a warning.
 */
export function json<T>(parse = (value: unknown) => value as T): Codec<T> {
  const codec: Codec<T> = {
    contentType: "application/json",
    encode: (value) => text.encode(encodeJson(value, "value")),
    decode: (stored) => parse(JSON.parse(text.decode(stored))),
    restore(encoded, originals) {
      // A codec that is spread from this one, with an `encode` or a `decode` of its own, may not store JSON text.
      if (this.encode !== encode || this.decode !== decode) return encoded;
      return text.encode(restoreNumbers(text.decode(encoded), originals.map(text.decode)));
    },
  };
  const { encode, decode } = codec;
  return codec;
}
