// The second argument of `validate`.
//
// Invariant: a validator that asks for something that it does not get refuses the write, even if it catches the error.

/**
 * @typedef {object} Sight
 * @property {"views" | "writes"} level
 * @property {boolean} isDeclared Whether the level is the export `validates`.
 * @property {string[]} optional Unknown names that the validator can do without.
 */

export const CALL_PARTS = ["key", "params"];
export const WRITE_PARTS = ["previous", "caller", "action", "operation"];
export const SIGNATURE = "validate(next, { previous, caller, action, operation, key, params })";
/** What the language, or code that prints an object, asks of any object. */
export const PROBED = ["toJSON", "then", ...Object.getOwnPropertyNames(Object.prototype)];

/** A validator's misuse of its second argument. */
export class Slip extends Error {}

/**
 * @param {string} name
 * @returns {string}
 */
export function missingPart(name) {
  return WRITE_PARTS.includes(name)
    ? `\`validate\` reads \`${name}\`, which it gets only with \`export const validates = "writes"\``
    : `\`validate\` reads \`${name}\`, which its second argument does not have; it is called as ${SIGNATURE}`;
}

/**
 * @param {Record<string, unknown>} write
 * @param {Sight} sight
 * @param {(write: object) => unknown} validate
 * @returns {unknown} What `validate` returns.
 */
export function withGuard(write, { level, isDeclared, optional }, validate) {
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
  });
  const verdict = validate(guarded);
  if (slip) throw slip;
  return verdict;
}
