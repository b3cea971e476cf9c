// `structuredClone`.

import { namedError, unsupported } from "./errors.js";

const ERRORS = [EvalError, RangeError, ReferenceError, SyntaxError, TypeError, URIError];

/** @type {(value: unknown, options?: { transfer?: unknown[] }) => unknown} */
export function structuredClone(value, options) {
  if (options?.transfer?.length) unsupported("structuredClone with transfer");
  return clone(value, new Map());
}

/** @type {(value: any, copies: Map<object, unknown>) => any} */
function clone(value, copies) {
  if (typeof value === "function" || typeof value === "symbol") refuse(typeof value);
  if (typeof value !== "object" || value === null) return value;
  if (copies.has(value)) return copies.get(value);
  const isArray = Array.isArray(value);
  const special = isArray || Object.getPrototypeOf(value) === Object.prototype ? undefined : specialCopy(value, copies);
  const copy = special ?? (isArray ? new Array(value.length) : {});
  copies.set(value, copy);
  if (!special) {
    for (const name of Object.keys(value)) {
      const field = value[name];
      // Most fields are these, and a call costs more than the check.
      copy[name] = typeof field === "string" || typeof field === "number" ? field : clone(field, copies);
    }
  } else if (value instanceof Map) {
    for (const [key, item] of value) copy.set(clone(key, copies), clone(item, copies));
  } else if (value instanceof Set) {
    for (const item of value) copy.add(clone(item, copies));
  } else if (value instanceof Error && "cause" in value) {
    Object.defineProperty(copy, "cause", { value: clone(value.cause, copies), writable: true, configurable: true });
  }
  return copy;
}

/**
 * A copy of an object of a built-in class, without the values that it holds.
 * @type {(value: any, copies: Map<object, unknown>) => any}
 */
function specialCopy(value, copies) {
  const { [Symbol.toStringTag]: tag, length = value.byteLength } = value;
  if (value instanceof Map) return new Map();
  if (value instanceof Set) return new Set();
  if (value instanceof Date) return new Date(value.getTime());
  if (value instanceof RegExp) return new RegExp(value);
  if (value instanceof ArrayBuffer) return value.slice(0);
  if (value instanceof Error) return new (ERRORS.find(({ name }) => name === value.name) ?? Error)(value.message);
  if (ArrayBuffer.isView(value)) return new (Reflect.get(globalThis, tag))(clone(value.buffer, copies), value.byteOffset, length);
  if ([Number, String, Boolean, BigInt].some((type) => value instanceof type)) return Object(value.valueOf());
  return tag && refuse(tag);
}

/** @type {(kind: string) => never} */
function refuse(kind) {
  throw namedError("DataCloneError", `structuredClone cannot copy a ${kind}`);
}
