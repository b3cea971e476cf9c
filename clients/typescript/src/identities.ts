// Records which objects the lists of a value hold, so that a save can tell a changed item from a new one.
//
// Invariant: a record is a snapshot, and covers only parts whose JSON has the same names and indexes as the value.

export interface Identities {
  /** Of an array. */
  items?: unknown[];
  /** By name or index, for the parts that hold such arrays. */
  parts?: Map<string | number, Identities>;
}

/** Takes a value that `JSON.stringify` has accepted, so it has no cycles. */
export function identitiesOf(value: unknown): Identities | undefined {
  if (typeof value !== "object" || value === null || "toJSON" in value) return undefined;
  let parts: Identities["parts"];
  const isList = Array.isArray(value);
  for (const step of isList ? value.keys() : Object.keys(value)) {
    const part = identitiesOf((value as Record<string, unknown>)[step]);
    if (part) parts = (parts ?? new Map()).set(step, part);
  }
  // A frozen item is changed by replacing it, so its identity says nothing.
  if (isList && value.some((item) => !Object.isFrozen(item))) return { items: [...value], parts };
  return parts && { parts };
}
