// The JSON values with long numbers that a client has read lately, so that a put can write their digits back.
//
// Invariant: holds at most `CHARACTERS_MAX`, and evicts the oldest. A put whose original was evicted rounds no integer:
// `Digits` refuses it.

import { base64Encode } from "@bufbuild/protobuf/wire";
import { mayBeRounded } from "./numbers.ts";
import type { Context } from "./values.ts";

/** As much as a session keeps of documents. */
const CHARACTERS_MAX = 16 << 20;
/** It never throws: an operation that was applied must not fail because of its view. */
const decoder = new TextDecoder();

export class Originals {
  /** A `Map` iterates in the order of insertion, so its first key is the oldest. */
  readonly #values = new Map<string, string[]>();
  #characters = 0;

  /** Those that came with the context. Without a context, the latest. */
  get(bucket: string, key: Uint8Array, context: Context): string[] {
    return (this.#values.size > 0 && this.#values.get(nameOf(bucket, key, context))) || [];
  }

  set(bucket: string, key: Uint8Array, context: Context, stored: Uint8Array[]): void {
    const values = stored.map((value) => decoder.decode(value));
    if (!values.some(mayBeRounded)) return;
    for (const name of [nameOf(bucket, key, context), nameOf(bucket, key, "")]) {
      this.#drop(name);
      this.#values.set(name, values);
      this.#characters += sizeOf(name, values);
    }
    for (const oldest of this.#values.keys()) {
      if (this.#characters <= CHARACTERS_MAX) break;
      this.#drop(oldest);
    }
  }

  #drop(name: string): void {
    const values = this.#values.get(name);
    if (values) this.#characters -= sizeOf(name, values);
    this.#values.delete(name);
  }
}

function nameOf(bucket: string, key: Uint8Array, context: Context): string {
  return `${bucket} ${base64Encode(key)} ${context}`;
}

function sizeOf(name: string, values: string[]): number {
  return values.reduce((sum, { length }) => sum + length, name.length);
}
