// Prepares the globals of a script: nothing in them differs between calls, and none changes a value behind the script's back.

import { native } from "./native.js";
import { exactNumber } from "./numbers.js";

const LOG_LEVELS = { debug: 0, log: 1, info: 1, warn: 2, error: 3 };

/** What every object inherits in standard JavaScript, and a script may use. */
export const INHERITED = Object.getOwnPropertyNames(Object.prototype).filter((name) => name !== "__proto__");

/**
 * @param {string} name
 * @returns {string}
 */
export function impurity(name) {
  return `${name} is not available, because every node must get the same result; take it from the value or the operation`;
}

/** @param {string[]} inherited Those of INHERITED that the script needs. */
export function prepare(inherited) {
  removeClocks();
  keepLargeIntegers();
  // The engine has no locales, and would call different spellings of one letter equal, which leaves a sort to chance.
  define(String.prototype, "localeCompare", compareStrings);
  define(globalThis, "structuredClone", (/** @type {unknown} */ value) => native.parse(native.write(value), exactNumber));
  const methods = Object.entries(LOG_LEVELS).map(([name, level]) => [name, logger(level)]);
  define(globalThis, "console", Object.fromEntries(methods));
  // With these, `counts[name]` would find a function for the name "constructor", and assigning to "__proto__" would store nothing.
  for (const name of Object.getOwnPropertyNames(Object.prototype)) {
    if (!inherited.includes(name)) Reflect.deleteProperty(Object.prototype, name);
  }
  define(Object.prototype, Symbol.toPrimitive, toPrimitive);
}

/**
 * @param {object} target
 * @param {PropertyKey} name
 * @param {unknown} value
 */
function define(target, name, value) {
  Object.defineProperty(target, name, { value, writable: true, configurable: true });
}

/**
 * @param {string} name
 * @returns {never}
 */
function refuse(name) {
  throw new ReferenceError(impurity(name));
}

function removeClocks() {
  define(Math, "random", () => refuse("Math.random"));
  define(Date, "now", () => refuse("Date.now"));
  const date = new Proxy(Date, {
    apply: () => refuse("Date()"),
    construct: (target, parts, subclass) => (parts.length ? Reflect.construct(target, parts, subclass) : refuse("new Date()")),
  });
  define(Date.prototype, "constructor", date);
  define(globalThis, "Date", date);
}

/** Scripts copy and compare values through their JSON text. */
function keepLargeIntegers() {
  const { parse, rawJSON } = /** @type {any} */ (JSON);
  /** @this {bigint} */
  function toJSON() {
    return rawJSON(String(this));
  }
  define(BigInt.prototype, "toJSON", toJSON);
  define(JSON, "parse", (/** @type {string} */ text, /** @type {Function | undefined} */ reviver) => {
    /** @type {(this: unknown, name: string, value: unknown, context: { source?: string }) => unknown} */
    function revive(name, value, { source }) {
      const exact = typeof value === "number" && source && !Number.isSafeInteger(value) ? exactNumber(source) : value;
      return reviver ? reviver.call(this, name, exact) : exact;
    }
    return parse(text, revive);
  });
}

/** @type {(this: string, other: unknown) => number} */
function compareStrings(other) {
  const left = String(this);
  const right = String(other);
  return left < right ? -1 : Number(left > right);
}

/**
 * The standard conversion, for objects that do not inherit `toString` and `valueOf`.
 * @type {(this: Record<string, unknown>, hint: string) => unknown}
 */
function toPrimitive(hint) {
  for (const name of hint === "string" ? ["toString", "valueOf"] : ["valueOf", "toString"]) {
    const method = this[name];
    const result = typeof method === "function" ? method.call(this) : this;
    if (Object(result) !== result) return result;
  }
  return "[object Object]";
}

/**
 * @param {number} level
 * @returns {(...parts: unknown[]) => void}
 */
function logger(level) {
  const shown = (/** @type {unknown} */ part) => (typeof part === "object" ? JSON.stringify(part) : String(part));
  return (...parts) => native.log(level, parts.map(shown).join(" "));
}
