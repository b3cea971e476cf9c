// The latest context of each key that a session has touched, so that its user need not carry them (Dynamo 4.1).
//
// Invariant: holds at most `CONTEXTS_MAX` keys, and evicts the least recently touched. A put whose context was evicted
// makes a sibling, and loses nothing.

import { base64Encode } from "@bufbuild/protobuf/wire";
import type { Context } from "./values.js";

const CONTEXTS_MAX = 1024;

export class SessionContexts {
  /** A `Map` iterates in the order of insertion, so its first key is the oldest. */
  readonly #contexts = new Map<string, Context>();

  get(bucket: string, key: Uint8Array): Context | undefined {
    return this.#contexts.get(nameOf(bucket, key));
  }

  set(bucket: string, key: Uint8Array, context: Context): void {
    const name = nameOf(bucket, key);
    this.#contexts.delete(name);
    this.#contexts.set(name, context);
    const [oldest] = this.#contexts.keys();
    if (oldest !== undefined && this.#contexts.size > CONTEXTS_MAX) this.#contexts.delete(oldest);
  }
}

function nameOf(bucket: string, key: Uint8Array): string {
  return `${bucket} ${base64Encode(key)}`;
}
