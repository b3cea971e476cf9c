// The latest context of each key that a session has touched, so that its user need not carry them (Dynamo 4.1).
//
// Invariant: holds at most `CONTEXTS_MAX` keys, and evicts the least recently touched. A put whose context was evicted
// makes a sibling, and loses nothing.

import { base64Encode } from "@bufbuild/protobuf/wire";
import type { Base } from "./save.ts";
import type { Context } from "./values.ts";

const CONTEXTS_MAX = 1024;
/** Of the documents that saves start from: as much as the contexts can take. */
const BASES_BYTES_MAX = 16 << 20;

export class SessionContexts {
  /** A `Map` iterates in the order of insertion, so its first key is the oldest. */
  readonly #contexts = new Map<string, Context>();
  readonly #bases = new Map<string, Base>();
  #basesBytes = 0;

  get(bucket: string, key: Uint8Array): Context | undefined {
    return this.#contexts.get(nameOf(bucket, key));
  }

  base(bucket: string, key: Uint8Array): Base | undefined {
    return this.#bases.get(nameOf(bucket, key));
  }

  set(bucket: string, key: Uint8Array, context: Context, base?: Base): void {
    const name = nameOf(bucket, key);
    this.#contexts.delete(name);
    this.#contexts.set(name, context);
    this.#dropBase(name);
    if (base) this.#bases.set(name, base);
    this.#basesBytes += base?.sizeBytes ?? 0;
    const [oldest] = this.#contexts.keys();
    if (oldest !== undefined && this.#contexts.size > CONTEXTS_MAX) this.#contexts.delete(oldest);
    for (const kept of this.#bases.keys()) {
      if (this.#basesBytes <= BASES_BYTES_MAX && this.#contexts.has(kept)) break;
      this.#dropBase(kept);
    }
  }

  #dropBase(name: string): void {
    this.#basesBytes -= this.#bases.get(name)?.sizeBytes ?? 0;
    this.#bases.delete(name);
  }
}

function nameOf(bucket: string, key: Uint8Array): string {
  return `${bucket} ${base64Encode(key)}`;
}
