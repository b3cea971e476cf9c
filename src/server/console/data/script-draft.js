// The text in the script editor: the draft that a user has left in this tab, or a template made from the bucket's values.

import { session } from "./api.js";
import { textOf, visible } from "./bytes.js";
import { tokensOf } from "./json.js";

/** @typedef {{ name: string, source: string }} Draft */

/** Enough to show which fields are optional, and few enough to leave `merge` on the first screen. */
const EXAMPLES_MAX = 4;
const EXAMPLE_CHARACTERS_MAX = 2_000;
const DEFAULT_EXAMPLES = ['{"tags": ["a"]}', '{"tags": ["b", "c"]}'];
/** Leaves room in a plugin's name for a prefix. */
const BUCKET_CHARACTERS_MAX = 40;

const MERGE = `// Unites arrays, and merges objects field by field.
// The result must not depend on the order of a and b.
export function merge(a, b) {
  if (Array.isArray(a) && Array.isArray(b)) {
    const texts = [...a, ...b].map((item) => JSON.stringify(item));
    return [...new Set(texts)].sort().map((text) => JSON.parse(text));
  }
  if (isObject(a) && isObject(b)) {
    const left = { ...b, ...a };
    const right = { ...a, ...b };
    return Object.fromEntries(
      Object.keys(left).map((key) => [key, merge(left[key], right[key])]),
    );
  }
  if (a === b) return a;
  // An error keeps the siblings.
  throw new Error(\`no rule for \${JSON.stringify([a, b])}\`);
}

function isObject(value) {
  return typeof value === "object" && value && !Array.isArray(value);
}
`;

const VALIDATE = `// Throw an error to refuse a write. next is what readers would see.
export function validate(next) {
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
 * @param {Draft} draft
 */
export function saveDraft(bucket, draft) {
  session.keep(`script/${bucket}`, draft);
}

/**
 * @param {string} bucket
 * @param {string[]} values In base64. Those that are short JSON become the examples.
 * @returns {Draft}
 */
export function resolverTemplate(bucket, values) {
  const own = [...new Set(values.flatMap((value) => literalOf(value) ?? []))].slice(0, EXAMPLES_MAX);
  const examples = (own.length > 0 ? own : DEFAULT_EXAMPLES).map((example) => `  ${example},\n`).join("");
  const head =
    "// Only values of the same shape as these are merged.\n// They become part of the plugin: remove private data.";
  return { name: pluginName("merge", bucket), source: `${head}\nexport const examples = [\n${examples}];\n\n${MERGE}` };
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
 * A JSON value as one line of JavaScript.
 *
 * @param {string} base64
 */
function literalOf(base64) {
  const text = textOf(base64);
  if (text === undefined || text.length > EXAMPLE_CHARACTERS_MAX) return undefined;
  return tokensOf(text)
    ?.map((token, index, tokens) => {
      if (token === "," || token === ":") return `${token} `;
      if (/^-?\d+$/.test(token) && !Number.isSafeInteger(Number(token))) return `${token}n`;
      // Without the brackets, this field would set the object's prototype.
      if (tokens[index + 1] === ":" && JSON.parse(token) === "__proto__") return `[${token}]`;
      return visible(token);
    })
    .join("");
}
