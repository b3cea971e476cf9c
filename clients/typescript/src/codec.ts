// How the values of a program become the bytes that a bucket stores.

export interface Codec<T> {
  /** Stored with each value, unless a put names another. */
  readonly contentType: string;
  encode(value: T): Uint8Array;
  /** May throw; the request then rejects with that error. */
  decode(bytes: Uint8Array): T;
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
  encode: (value) => encoder.encode(value),
  decode: (stored) => decoder.decode(stored),
};

/** JSON. Pass `parse` to check what is read; without it, `T` is taken on trust. */
export function json<T>(parse = (value: unknown) => value as T): Codec<T> {
  return {
    contentType: "application/json",
    encode: (value) => text.encode(JSON.stringify(value)),
    decode: (stored) => parse(JSON.parse(text.decode(stored))),
  };
}
