// Prepares the globals of a script: nothing in them differs between calls, and none changes a value behind the script's back.
//
// Invariant: apart from the list in docs/javascript.md, each gives the result that it has in Node.js, or an error that names it.

import { structuredClone } from "./globals/clone.js";
import { localeCompare } from "./globals/collation.js";
import { console } from "./globals/console.js";
import { parseDate } from "./globals/dates.js";
import { atob, btoa, TextDecoder, TextEncoder } from "./globals/encoding.js";
import { impurity, unsupported } from "./globals/errors.js";
import { inheritOnly } from "./globals/inherited.js";
import { ARRAY_METHODS, DATE_METHODS, NUMBER_METHODS, STRING_METHODS } from "./globals/locale.js";
import { URLSearchParams } from "./globals/search-params.js";
import { URL } from "./globals/url.js";
import { exactNumber } from "./numbers.js";

export { clashOf } from "./globals/inherited.js";

const LAST_MATCH = ["input", "lastMatch", "lastParen", "leftContext", "rightContext", ...Array.from("123456789_&+`'", (mark) => `$${mark}`)];

/** @param {import("./globals/inherited.js").Inherited} inherited */
export function prepare(inherited) {
  prepareDates();
  keepLargeIntegers();
  define(Math, "random", () => refuse("Math.random"));
  defineAll(globalThis, { atob, btoa, console, structuredClone, TextDecoder, TextEncoder, URL, URLSearchParams });
  defineAll(String.prototype, { localeCompare, ...STRING_METHODS });
  for (const type of [Number, BigInt]) defineAll(type.prototype, NUMBER_METHODS);
  for (const type of [Array, Object.getPrototypeOf(Uint8Array)]) defineAll(type.prototype, ARRAY_METHODS);
  for (const name of LAST_MATCH) Object.defineProperty(RegExp, name, { get: () => unsupported(`RegExp.${name}`), configurable: true });
  for (const name of ["createObjectURL", "revokeObjectURL"]) define(URL, name, () => unsupported(`URL.${name}`));
  inheritOnly(inherited);
}

/**
 * @param {object} target
 * @param {Record<string, unknown>} members
 */
function defineAll(target, members) {
  for (const [name, value] of Object.entries(members)) define(target, name, value);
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

function prepareDates() {
  const date = new Proxy(Date, {
    apply: () => refuse("Date()"),
    construct(target, parts, subclass) {
      if (parts.length === 0) refuse("new Date()");
      if (parts.length > 1) return Reflect.construct(target, parts, subclass);
      const given = parts[0];
      const value = typeof given === "object" && !(given instanceof target) ? (given?.[Symbol.toPrimitive]?.("default") ?? given) : given;
      return Reflect.construct(target, [typeof value === "string" ? parseDate(value) : value], subclass);
    },
  });
  defineAll(Date, { now: () => refuse("Date.now"), parse: parseDate });
  defineAll(Date.prototype, {
    ...DATE_METHODS,
    constructor: date,
    toString: withZoneName(Date.prototype.toString),
    toTemporalInstant: () => unsupported("Date.prototype.toTemporalInstant"),
    toTimeString: withZoneName(Date.prototype.toTimeString),
  });
  define(globalThis, "Date", date);
}

/** @type {(format: () => string) => (this: Date) => string} */
function withZoneName(format) {
  return function () {
    return format.call(this).replace("GMT+0000", "$& (Coordinated Universal Time)");
  };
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
      return typeof reviver === "function" ? reviver.call(this, name, exact) : exact;
    }
    return parse(text, revive);
  });
}
