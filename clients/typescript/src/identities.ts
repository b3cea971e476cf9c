// Records which objects the lists of a value hold, so that a save can tell a changed item from a new one.
//
// Invariant: a record is a snapshot, and covers only parts whose JSON has the same names and indexes as the value.

import { isContainer } from "./json-encoder.ts";

export interface Identities {
  /** Of an array. */
  items?: unknown[];
  /** By name or index, for the parts that hold such arrays. */
  parts?: Map<string | number, Identities>;
}

/** Takes a value that `JSON.stringify` has accepted, so it has no cycles. */
export function identitiesOf(value: unknown): Identities | undefined {
  if (!isContainer(value) || value.toJSON !== undefined) return undefined;
  let parts: Identities["parts"];
  if (!Array.isArray(value)) {
    for (const name in value) {
      if (isContainer(value[name]) && Object.hasOwn(value, name)) parts = withPart(parts, name, value[name]);
    }
    return parts && { parts };
  }
  let hasMutableItem = false;
  for (let index = 0; index < value.length; index++) {
    if (!isContainer(value[index])) continue;
    parts = withPart(parts, index, value[index]);
    // A frozen item is changed by replacing it, so its identity says nothing.
    hasMutableItem ||= !Object.isFrozen(value[index]);
  }
  return hasMutableItem ? { items: [...value], parts } : parts && { parts };
}

function withPart(parts: Identities["parts"], step: string | number, value: unknown): Identities["parts"] {
  const part = identitiesOf(value);
  return part ? (parts ?? new Map()).set(step, part) : parts;
}
