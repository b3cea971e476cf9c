// Finds out which fields a script reads that its arguments do not have.
//
// Invariant: a field that is watched still reads as undefined, so the script's defaults work.

import { native } from "./native.js";
import { PROBED } from "./write.js";

/** Each costs two more calls of the validator. */
const SUSPECTS_MAX = 8;

/**
 * Reports the path of each absent field that is read, at any depth. What `onRead` returns stands in for the field.
 * @param {unknown} value Its objects get another prototype.
 * @param {string[]} path
 * @param {(path: string[]) => unknown} onRead
 */
export function watchAbsent(value, path, onRead) {
  if (typeof value !== "object" || value === null) return;
  for (const [name, field] of Object.entries(value)) {
    if (typeof field === "object") watchAbsent(field, [...path, name], onRead);
  }
  if (Array.isArray(value)) return;
  const prototype = new Proxy(Object.create(Object.prototype), {
    get: (target, name, receiver) => (typeof name === "symbol" || PROBED.includes(name) ? Reflect.get(target, name, receiver) : onRead([...path, name])),
  });
  Object.setPrototypeOf(value, prototype);
}

/**
 * Treats an absent field as read. Its stand-in becomes a field of the object itself, so that copies of the object have it too.
 * @param {any} root
 * @param {string[]} path
 * @param {(path: string[]) => unknown} onRead
 */
export function supply(root, path, onRead) {
  const parent = path.slice(0, -1).reduce((outer, name) => outer?.[name], root);
  const name = path.at(-1) ?? "";
  if (Object(parent) !== parent || Object.hasOwn(parent, name)) return;
  const standIn = onRead(path);
  if (standIn !== undefined) parent[name] = standIn;
}

/**
 * Runs trials, whose log would confuse the script's author. Ignores what they throw.
 * @param {() => unknown} work
 */
export function quietly(work) {
  const { log } = native;
  native.log = () => {};
  try {
    work();
  } catch {
    // The caller has observed what it needs by then.
  }
  native.log = log;
}

/**
 * The absent param that reaches an operator, as in `total > params.limit`, and unlike in `total > (params.limit ?? 10)`.
 * It is the one whose stand-in gets converted, and leaves fewer undefined operands whichever way the comparisons go.
 * @param {(onRead: (path: string[]) => unknown) => void} repeat Makes the same call again, with its params watched.
 * @returns {string | undefined}
 */
export function undefinedParam(repeat) {
  const operandsWith = (/** @type {(name: string) => unknown} */ onRead) => {
    const before = native.undefinedOperands();
    quietly(() => repeat((path) => onRead(path.join("."))));
    return native.undefinedOperands() - before;
  };
  /** @type {Set<string>} */
  const suspects = new Set();
  const operands = operandsWith((name) => void suspects.add(name));
  return [...suspects].slice(0, SUSPECTS_MAX).find((suspect) =>
    [Infinity, -Infinity].every((number) => {
      let isConverted = false;
      const convert = () => {
        isConverted = true;
        return number;
      };
      /** @type {object} */
      const standIn = new Proxy({}, { get: (_, name) => (name === Symbol.toPrimitive ? convert : standIn) });
      return operandsWith((name) => (name === suspect ? standIn : undefined)) < operands && isConverted;
    }),
  );
}
