// What plain objects inherit: only the members of `Object.prototype` that the script uses. With all of them, `counts[name]` would find
// a function for the name "constructor", and assigning to "__proto__" would store nothing.

import { native } from "../native.js";

/**
 * The members that a script uses, each with what happens when a value holds its name:
 * - "stays": nothing, because the script looks up no names that come from data;
 * - "yields": the member is removed for the rest of the call, which has a sandbox of its own;
 * - "clashes": the script is not called with the value.
 * @typedef {[name: string, rule: "stays" | "yields" | "clashes"][]} Inherited
 */

export const MEMBERS = Object.getOwnPropertyNames(Object.prototype);
const tagOf = Object.prototype.toString;

/** @param {Inherited} inherited */
export function inheritOnly(inherited) {
  for (const name of MEMBERS) {
    if (!inherited.some(([used]) => used === name)) Reflect.deleteProperty(Object.prototype, name);
  }
  Object.defineProperty(Object.prototype, Symbol.toPrimitive, { value: toPrimitive, writable: true, configurable: true });
}

/**
 * The name that makes a value unusable for this script. Removes the members that yield to the value.
 * @param {unknown} value
 * @param {Inherited} inherited
 * @returns {string | undefined}
 */
export function clashOf(value, inherited) {
  let text;
  for (const [name, rule] of inherited) {
    if (rule === "stays") continue;
    text ??= native.write(value);
    if (rule === "yields" && text.includes(name)) Reflect.deleteProperty(Object.prototype, name);
    if (rule === "clashes" && text.includes(`"${name}"`)) return name;
  }
  return undefined;
}

/**
 * The standard conversion, for objects that do not inherit `toString` and `valueOf`.
 * @type {(this: Record<string, unknown>, hint: string) => unknown}
 */
function toPrimitive(hint) {
  for (const name of hint === "string" ? ["toString", "valueOf"] : ["valueOf", "toString"]) {
    const method = this[name] ?? (name === "toString" && tagOf);
    const result = typeof method === "function" ? method.call(this) : this;
    if (Object(result) !== result) return result;
  }
  return tagOf.call(this);
}
