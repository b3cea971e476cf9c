// The second argument of `validate`.
//
// Invariant: a validator that asks for something that it does not get refuses the write, even if it catches the error.

import { native } from "./native.js";

/** @typedef {"views" | "stored"} Level */

/**
 * @typedef {object} Sight
 * @property {Level} level
 * @property {boolean} isDeclared Whether the level is the export `validates`.
 * @property {string[]} optional Unknown names that stand beside a real one, as in `write.previous ?? write.old`.
 */

export const CALL_PARTS = ["key", "params"];
export const ACTION_PARTS = ["previous", "caller", "action", "operation"];
export const ATTRIBUTE_PARTS = ["now", "expiresAt", "contentType", "metadata", "previousExpiresAt", "previousContentType", "previousMetadata"];
/** What only the level "stored" gets. */
export const WRITE_PARTS = [...ACTION_PARTS, ...ATTRIBUTE_PARTS];
export const DECLARATION = '`export const validates = "stored"`';
export const SIGNATURE = "validate(next, { previous, caller, action, operation, key, params })";
/** What the language, or code that prints an object, asks of any object. */
export const PROBED = ["toJSON", "then", ...Object.getOwnPropertyNames(Object.prototype)];

/** A validator's misuse of its arguments. */
export class Slip extends Error {}

/**
 * The second argument for a write that is given in the form of a case.
 * @param {Record<string, any>} given
 * @returns {{ key: string, params: unknown, action: string, previous: unknown, operation: unknown, caller: string }}
 */
export function trialCall(given) {
  const { key = "key", params = {}, previous, operation, action = operation === undefined ? "put" : "apply" } = given;
  const caller = action === "merge" || action === "check" ? undefined : (given.caller ?? "");
  const { now = 0, expiresAt, contentType, metadata = {}, previousExpiresAt, previousContentType, previousMetadata = {} } = given;
  const attributes = { now, expiresAt, contentType, metadata, previousExpiresAt, previousContentType, previousMetadata };
  return { key, params, action, caller, previous, operation, ...attributes };
}

/** @type {(value: unknown) => string | undefined} */
export function textIfJson(value) {
  try {
    return value === undefined ? undefined : native.write(value);
  } catch {
    return undefined;
  }
}

/** @type {(name: string) => string} */
export function changedArgument(name) {
  return `\`validate\` changes \`${name}\`, but such a change is never stored; throw to refuse the write, or work on \`structuredClone(${name})\``;
}

/**
 * @param {string} name
 * @returns {string}
 */
export function missingPart(name) {
  return WRITE_PARTS.includes(name)
    ? `\`validate\` reads \`${name}\`, which it gets only with ${DECLARATION}`
    : `\`validate\` reads \`${name}\`, which its second argument does not have; it is called as ${SIGNATURE}, and also gets ${ATTRIBUTE_PARTS.join(", ")}`;
}

/**
 * @param {unknown} next
 * @param {Record<string, unknown>} write
 * @param {Sight} sight
 * @param {(write: object) => unknown} validate
 * @returns {unknown} What `validate` returns.
 */
export function withGuard(next, write, { level, isDeclared, optional }, validate) {
  const hidden = level === "views" ? WRITE_PARTS : [];
  /** @type {Slip | undefined} */
  let slip;
  const trip = (/** @type {string} */ problem) => {
    slip ??= new Slip(problem);
    throw slip;
  };
  const asPrimitive = (/** @type {string} */ hint) =>
    hint === "number" ? trip(`\`validate\` uses its second argument as a number; it is called as ${SIGNATURE}`) : "[object Object]";
  const checked = (/** @type {string | symbol} */ name) => {
    const isGiven = typeof name === "symbol" || (Object.hasOwn(write, name) && !hidden.includes(name));
    return isGiven || PROBED.includes(name) || optional.includes(name) ? name : trip(missingPart(name));
  };
  // Where the level is declared, a copy such as `{ ...write }` counts as reading the hidden parts.
  const guarded = new Proxy(hidden.length && !isDeclared ? { key: write.key, params: write.params } : write, {
    get: (target, name) => (name === Symbol.toPrimitive ? asPrimitive : Reflect.get(target, checked(name))),
    has: (target, name) => checked(name) in target,
    getOwnPropertyDescriptor: (target, name) => Reflect.getOwnPropertyDescriptor(target, checked(name)),
    set: (_, name) => trip(changedArgument(String(name))),
    deleteProperty: (_, name) => trip(changedArgument(String(name))),
  });
  if (level === "stored") {
    for (const value of [next, write.previous, write.operation]) if (value instanceof Uint8Array) forbidFields(value, trip);
  }
  const verdict = validate(guarded);
  if (slip) throw slip;
  return verdict;
}

/**
 * A rule that was written for JSON, such as `if (previous.locked) throw …`, would otherwise accept every write to a document.
 * @param {Uint8Array} document
 * @param {(problem: string) => never} trip
 */
function forbidFields(document, trip) {
  const prototype = new Proxy(Object.create(Uint8Array.prototype), {
    get: (target, name, receiver) =>
      typeof name === "symbol" || name in target || PROBED.includes(name)
        ? Reflect.get(target, name, receiver)
        : trip(`\`validate\` reads \`${name}\` of a binary document, which is a Uint8Array; decide by \`key\` and \`caller\``),
  });
  Object.setPrototypeOf(document, prototype);
}
