// Tells whether a value is one that a script was written for.

import { native } from "./native.js";

/**
 * The values that may stand at one place of a document. Each property allows one more kind.
 * @typedef {object} Shape
 * @property {boolean} [any]
 * @property {boolean} [null]
 * @property {boolean} [boolean]
 * @property {boolean} [integer]
 * @property {boolean} [number]
 * @property {boolean} [bigint] Integers beyond 2^53.
 * @property {boolean} [unsigned] Excludes negative numbers.
 * @property {boolean} [string]
 * @property {boolean} [date] Strings that begin with an ISO 8601 date, and that `Date` reads.
 * @property {string[]} [words] Only these strings.
 * @property {Shape} [items] Arrays.
 * @property {Record<string, Shape>} [fields] Objects.
 * @property {string[]} [required] Of `fields`.
 * @property {Shape} [rest] The values under any other name.
 */

/** @typedef {{ path: string, problem: string }} Misfit */

const SHOWN_MAX = 40;

/**
 * @param {unknown} value
 * @param {Shape} shape
 * @returns {Misfit | undefined}
 */
export function misfit(value, shape) {
  return shape.any || native.fits(value, shape, findMisfit) ? undefined : findMisfit(value, shape);
}

/**
 * The same without engine/shape.c, which recognizes most values that fit for a fraction of the fuel.
 * @param {unknown} value
 * @param {Shape} shape
 * @returns {Misfit | undefined}
 */
export function findMisfit(value, shape) {
  if (shape.any) return undefined;
  switch (typeof value) {
    case "string":
      if (shape.string || shape.words?.includes(value) || (shape.date && isDate(value))) return undefined;
      break;
    case "number":
      if (shape.unsigned && value < 0) return { path: "", problem: `is ${value}, and no example is negative` };
      if (shape.number || (shape.integer && Number.isInteger(value))) return undefined;
      break;
    case "bigint":
      if (shape.bigint && !(shape.unsigned && value < 0)) return undefined;
      if (shape.number || shape.integer) return { path: "", problem: `is ${brief(value)}, which takes the shape "bigint"` };
      break;
    case "boolean":
      if (shape.boolean) return undefined;
      break;
    default:
      if (value === null) {
        if (shape.null) return undefined;
      } else if (Array.isArray(value)) {
        if (shape.items) return itemMisfit(value, shape.items);
      } else if (shape.fields) {
        return fieldMisfit(/** @type {Record<string, unknown>} */ (value), shape.fields, shape);
      }
  }
  return { path: "", problem: `is ${brief(value)}, not ${expected(shape)}` };
}

/**
 * @param {string} text
 * @returns {boolean}
 */
export function isDate(text) {
  return /^\d{4}-\d\d-\d\d/.test(text) && !Number.isNaN(Date.parse(text));
}

/**
 * @param {unknown} value
 * @returns {string}
 */
export function brief(value) {
  const text = JSON.stringify(value) ?? "undefined";
  return text.length > SHOWN_MAX ? `${text.slice(0, SHOWN_MAX)}…` : text;
}

/**
 * @param {unknown[]} items
 * @param {Shape} shape
 * @returns {Misfit | undefined}
 */
function itemMisfit(items, shape) {
  for (let index = 0; index < items.length; index++) {
    const found = findMisfit(items[index], shape);
    if (found) return { ...found, path: `[${index}]${found.path}` };
  }
  return undefined;
}

/**
 * @param {Record<string, unknown>} object
 * @param {Record<string, Shape>} fields
 * @param {Shape} shape
 * @returns {Misfit | undefined}
 */
function fieldMisfit(object, fields, { required = [], rest }) {
  for (const name in object) {
    const field = Object.hasOwn(fields, name) ? fields[name] : rest;
    if (!field) return { path: "", problem: `has the unknown field ${brief(name)}` };
    const value = object[name];
    // Most values are these, and a call costs more than the check.
    if (typeof value === "number" ? field.number && value >= 0 : typeof value === "string" && field.string) continue;
    const found = findMisfit(value, field);
    if (found) return { ...found, path: `.${name.slice(0, SHOWN_MAX)}${found.path}` };
  }
  for (let index = 0; index < required.length; index++) {
    if (!Object.hasOwn(object, required[index] ?? "")) return { path: "", problem: `lacks the field ${brief(required[index])}` };
  }
  return undefined;
}

/**
 * @param {Shape} shape
 * @returns {string}
 */
function expected(shape) {
  const kinds = [
    shape.fields && "an object",
    shape.items && "an array",
    shape.string && "a string",
    shape.date && "a date",
    shape.number && "a number",
    shape.integer && "an integer",
    shape.bigint && "an integer beyond 2^53",
    shape.boolean && "a boolean",
    shape.null && "null",
    ...(shape.words ?? []).map(brief),
  ];
  return kinds.filter(Boolean).join(" or ");
}
