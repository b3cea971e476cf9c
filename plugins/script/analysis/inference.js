// Finds the shape of a script's values: from its export `shape`, or from its examples and the fields that its code names.
//
// Invariant: an inferred shape fits every example, and has a field only if an example has it or the object is a map.

import { isDate } from "../runtime/shape.js";

/** @typedef {import("../runtime/shape.js").Shape} Shape */
/** @typedef {import("./source.js").Vocabulary} Vocabulary */

const KINDS = ["any", "null", "boolean", "integer", "number", "bigint", "string"];

/**
 * @param {unknown} value
 * @returns {value is Record<string, unknown>}
 */
export function isObject(value) {
  return typeof value === "object" && value !== null && !Array.isArray(value);
}

/**
 * @param {unknown} notation
 * @returns {Shape}
 */
export function declaredShape(notation) {
  if (typeof notation === "string" && notation.split("|").every((kind) => KINDS.includes(kind.trim()))) {
    return Object.fromEntries(notation.split("|").map((kind) => [kind.trim(), true]));
  }
  if (notation instanceof Set) return { words: [...notation].map(String) };
  if (Array.isArray(notation) && notation.length === 1) return { items: declaredShape(notation[0]) };
  if (!isObject(notation)) {
    const kinds = KINDS.map((kind) => `"${kind}"`).join(", ");
    throw new Error(`${JSON.stringify(notation) ?? "a function"} is no shape; write ${kinds}, a Set of strings, [shape] or {field: shape}`);
  }
  const { "*": rest, ...named } = notation;
  return {
    fields: Object.fromEntries(Object.entries(named).map(([name, field]) => [name.replace(/\?$/, ""), declaredShape(field)])),
    required: Object.keys(named).filter((name) => !name.endsWith("?")),
    ...(rest === undefined ? {} : { rest: declaredShape(rest) }),
  };
}

/**
 * @param {unknown[]} values All that stand at one place of the examples.
 * @param {Vocabulary} vocabulary
 * @returns {Shape}
 */
export function inferredShape(values, vocabulary) {
  if (values.length === 0) return { any: true };
  const arrays = values.filter((value) => Array.isArray(value));
  const objects = values.filter(isObject);
  const strings = values.filter((value) => typeof value === "string");
  // A list in the code that has all of them, such as the ranks of an order's states, is taken for all that there are.
  const lists = vocabulary.lists.filter((list) => strings.length > 0 && strings.every((string) => list.includes(string)));
  /** @type {Shape} */
  const shape = objects.length ? objectShape(objects, vocabulary) : {};
  if (arrays.length) shape.items = inferredShape(arrays.flat(), vocabulary);
  if (lists.length) shape.words = [...new Set(lists.flat())];
  else if (strings.length && vocabulary.usesDates && strings.every(isDate)) shape.date = true;
  else if (strings.length) shape.string = true;
  if (values.some((value) => typeof value === "number")) shape.number = true;
  if (values.some((value) => typeof value === "bigint")) Object.assign(shape, { number: true, bigint: true });
  if (values.some((value) => typeof value === "boolean")) shape.boolean = true;
  if (values.includes(null)) shape.null = true;
  return shape;
}

/**
 * The values of some fields.
 * @param {Record<string, unknown>[]} objects
 * @param {(name: string) => boolean} isWanted
 * @returns {unknown[]}
 */
export function valuesUnder(objects, isWanted) {
  return objects.flatMap((object) => Object.keys(object).flatMap((name) => (isWanted(name) ? [object[name]] : [])));
}

/**
 * An object is a record if the code names a field that all examples have. Otherwise the names that it does not know are a map's.
 * @param {Record<string, unknown>[]} objects
 * @param {Vocabulary} vocabulary
 * @returns {Shape}
 */
function objectShape(objects, vocabulary) {
  const names = [...new Set(objects.flatMap((object) => Object.keys(object)))];
  const common = names.filter((name) => objects.every((object) => Object.hasOwn(object, name)));
  const isRecord = common.some((name) => vocabulary.fields.has(name));
  const known = names.filter((name) => isRecord || vocabulary.fields.has(name));
  const shapeUnder = (/** @type {(name: string) => boolean} */ isWanted) => inferredShape(valuesUnder(objects, isWanted), vocabulary);
  const fields = Object.fromEntries(known.map((name) => [name, shapeUnder((other) => other === name)]));
  if (known.length > 0 && known.length === names.length) return { fields, required: common };
  return { fields, rest: shapeUnder((name) => !known.includes(name)) };
}
