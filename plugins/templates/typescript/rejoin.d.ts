// The types of the contract in wit/ as the JavaScript engine shows them.

export interface Extra {
  name: string;
  value: Uint8Array;
}

export interface Sibling {
  value: Uint8Array;
  contentType: string;
  metadata: [string, string][];
  writtenAtMs: number;
  extras: Extra[];
}

export type Resolution =
  | { tag: "merged"; val: Uint8Array }
  | { tag: "deleted" }
  | { tag: "pick"; val: number }
  | { tag: "keep-siblings"; val: string };

export interface Sample {
  key: Uint8Array;
  siblings: Sibling[];
  params: Uint8Array;
}

export interface Description {
  name: string;
  version: string;
  laws: { commutative: boolean; associative: boolean; idempotent: boolean };
  samples: Sample[];
  extras: Extra[];
}

export interface Resolver {
  resolve(key: Uint8Array, siblings: Sibling[], extras: Extra[], params: Uint8Array): Resolution;
}

export interface Finisher {
  /**
   * `merged` is the three-way merge of `stored`, the writer's `base` and its `to`. All four are JSON objects.
   * Throws a string to refuse the save.
   */
  finish(
    key: Uint8Array,
    merged: Uint8Array,
    stored: Uint8Array,
    base: Uint8Array,
    to: Uint8Array,
    params: Uint8Array,
  ): Uint8Array;
}

export interface About {
  describe(): Description;
  /** Throws a string if the params are not good. */
  checkParams(params: Uint8Array): void;
}

export interface Writer {
  actor: string;
  counter: number;
  nowMs: number;
}

/** Only a data type exports it. `apply` and `view` refuse by throwing `{ code, message }`. */
export interface Updater {
  apply(
    key: Uint8Array,
    state: Uint8Array | null | undefined,
    operation: Uint8Array,
    by: Writer,
    params: Uint8Array,
  ): { delta: Uint8Array; needsLatest: boolean };
  view(key: Uint8Array, state: Uint8Array, params: Uint8Array): { value: Uint8Array; contentType: string };
  operations(params: Uint8Array): Uint8Array[];
}

/** Only a resolver of the world `library-plugin` exports it, together with `Editor`. */
export interface Equality {
  fingerprint(key: Uint8Array, value: Uint8Array, params: Uint8Array): Uint8Array;
}

export interface Editor {
  /** Throws a string if no client could have written the value. */
  parse(key: Uint8Array, value: Uint8Array, params: Uint8Array): void;
  edit(
    key: Uint8Array,
    state: Uint8Array | null,
    actor: number,
    kind: "add" | "remove" | "replace",
    seed: number,
    params: Uint8Array,
  ): Uint8Array | null;
}
