// The text in the script editor: the draft that a user has left in this tab, or a template made from the bucket's values.

import { session } from "./api.js";
import { textOf, visible } from "./bytes.js";
import { tokensOf } from "./json.js";

/** @typedef {{ name: string, source: string }} Draft */

/** Few enough to keep the template on one screen. Other fields are merged with `same`, named or not. */
const FIELDS_MAX = 12;
const DEPTH_MAX = 2;
const DEFAULT_VALUE = { tags: [] };
/** Leaves room in a plugin's name for a prefix. */
const BUCKET_CHARACTERS_MAX = 40;

const MERGE_HEAD = `import {
  byId, each, max, min, newest, record, same, steps, union,
} from "rejoin";

// Choose a rule for each field:
//   same                 keeps the siblings if the two values differ
//   max, min             the greater or the lesser value
//   steps("new", "paid") the later of the listed values
//   union                the elements of both arrays
//   newest("at")         the whole object whose field "at" is later
//   each(rule)           an object with any keys, key by key
//   byId("id", rule)     an array of objects, item by item
`;

const VALIDATE = `// The validator also sees deletes, the previous value, the caller and the expiry.
// In return, a write needs R of its key's primaries, and must not leave siblings.
export const validates = "stored";

// Throw an error to refuse a write. next is what readers would see.
export function validate(next, { action, previous, caller }) {
  if (action === "delete") return;
  if (JSON.stringify(next).length > 10000) {
    throw new Error("the value is too large");
  }
}
`;

/**
 * @param {string} bucket
 * @returns {Draft | undefined}
 */
export function savedDraft(bucket) {
  const draft = session.recall(`script/${bucket}`);
  return draft?.source ? draft : undefined;
}

/**
 * @param {string} bucket
 * @param {Draft | null} draft Null discards it.
 */
export function saveDraft(bucket, draft) {
  session.keep(`script/${bucket}`, draft);
}

/**
 * @param {string} bucket
 * @param {string[]} values In base64. The template names the fields of those that are JSON.
 * @returns {Draft}
 */
export function resolverTemplate(bucket, values) {
  const parsed = values
    .map((value) => textOf(value) ?? "")
    .filter(tokensOf)
    .map((text) => JSON.parse(text));
  const rule = ruleFor(parsed, 0) ?? ruleFor([DEFAULT_VALUE], 0);
  return { name: pluginName("merge", bucket), source: `${MERGE_HEAD}export const merge = ${rule};\n` };
}

/**
 * @param {string} bucket
 * @returns {Draft}
 */
export function validatorTemplate(bucket) {
  return { name: pluginName("validate", bucket), source: VALIDATE };
}

/**
 * The prefix keeps a bucket named `cart` from making a new version of the plugin `cart`.
 *
 * @param {string} prefix
 * @param {string} bucket
 */
function pluginName(prefix, bucket) {
  return `${prefix}-${bucket.slice(0, BUCKET_CHARACTERS_MAX).replace(/[_.]/g, "-")}`;
}

/**
 * The source of a rule that drops nothing from values like these. Undefined unless all are arrays, or all are objects.
 *
 * @param {any[]} values
 * @param {number} depth
 * @returns {string | undefined}
 */
function ruleFor(values, depth) {
  const present = values.filter((value) => value !== null);
  if (present.length === 0) return undefined;
  if (present.every(Array.isArray)) return "union";
  if (present.some((value) => typeof value !== "object" || Array.isArray(value))) return undefined;
  if (depth === DEPTH_MAX) return "each(same)";
  const indent = "  ".repeat(depth);
  const fields = [...new Set(present.flatMap(Object.keys))].slice(0, FIELDS_MAX).map((name) => {
    const inner = present.filter((value) => Object.hasOwn(value, name)).map((value) => value[name]);
    return `${indent}  ${propertyName(name)}: ${ruleFor(inner, depth + 1) ?? "same"},\n`;
  });
  return `record({\n${fields.join("")}${indent}})`;
}

/** @param {string} name */
function propertyName(name) {
  // Without the brackets, this field would set the object's prototype.
  if (name === "__proto__") return '["__proto__"]';
  return /^[a-z_]\w*$/i.test(name) ? name : visible(JSON.stringify(name));
}
