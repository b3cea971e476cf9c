// Turns the export `cases` into fixtures, which the node runs against the packed plugin.

import { native } from "../runtime/native.js";
import { ATTRIBUTE_PARTS, DECLARATION, textIfJson, WRITE_PARTS } from "../runtime/write.js";
import { isObject } from "./inference.js";

/** @typedef {import("../runtime/write.js").Level} Level */

const CASES_MAX = 64;
/** They are part of the plugin's description, which has at most 256 KiB. */
const CASES_LENGTH_MAX = 48 * 1024;
const TEXTS = ["name", "key", "caller", "action"];
const DOCUMENTS = ["params", "ancestor", "previous", "operation", "from"];
/** For each function: the inputs that select it, and the results that a case may expect. */
const FORMS = [
  { role: "apply", inputs: ["operations"], options: ["siblings"], results: ["view", "refused"] },
  { role: "merge", inputs: ["siblings"], options: ["ancestor"], results: ["merged", "keepSiblings"] },
  { role: "save", inputs: ["from", "saves"], options: [], results: ["merged", "keepSiblings", "refused"] },
  { role: "validate", inputs: ["next", "action"], options: ["previous", "caller", "operation", ...ATTRIBUTE_PARTS], results: ["ok", "refused"] },
];
const USAGE = "write { from, saves: [a, b], merged }, { siblings: [a, b], merged }, { next, ok: true } or { operations: […], view }";

/**
 * @param {Record<string, any>} module
 * @param {Level} level
 * @returns {string[]}
 */
export function fixturesOf(module, level) {
  const { cases = [] } = module;
  if (!Array.isArray(cases)) throw `the export \`cases\` must be an array of cases; ${USAGE}`;
  const fixtures = cases.map((given, index) => {
    try {
      return native.write({ name: `cases[${index}]`, ...fixture(given, module, level) });
    } catch (error) {
      throw `\`cases[${index}]\` ${error instanceof Error ? `is not JSON: ${error.message}` : error}`;
    }
  });
  if (fixtures.length > CASES_MAX || fixtures.join("").length > CASES_LENGTH_MAX) {
    throw `\`cases\` may have at most ${CASES_MAX} cases and ${CASES_LENGTH_MAX} characters; put the others into fixture files`;
  }
  return fixtures;
}

/**
 * The documents that the cases expect to merge, which count as examples.
 * @param {Record<string, any>} module
 * @returns {unknown[]}
 */
export function mergingValues({ cases }) {
  const inputs = (/** @type {any} */ given) => [given.siblings, given.saves].find(Array.isArray) ?? [];
  return Array.isArray(cases) ? cases.filter((given) => given?.merged !== undefined).flatMap(inputs) : [];
}

/**
 * The cases of one function, without those about binary documents.
 * @param {Record<string, any>} module
 * @param {string} role
 * @returns {Record<string, any>[]}
 */
export function casesOf({ cases }, role) {
  return Array.isArray(cases) ? cases.slice(0, CASES_MAX).filter((given) => formOf(given)?.role === role && textIfJson(given)) : [];
}

/**
 * @param {unknown} given
 * @returns {(typeof FORMS)[number] | undefined}
 */
function formOf(given) {
  return isObject(given) ? FORMS.find(({ inputs }) => inputs.some((name) => name in given)) : undefined;
}

/**
 * @param {Record<string, any>} given
 * @param {Record<string, any>} module
 * @param {Level} level
 * @returns {Record<string, unknown>}
 */
function fixture(given, module, level) {
  const form = formOf(given);
  if (!form) throw `is no case; ${USAGE}`;
  const { role, inputs, options, results } = form;
  const names = Object.keys(given).filter((name) => given[name] !== undefined);
  const known = ["name", "key", "params", ...inputs, ...options, ...results];
  const unknown = names.find((name) => !known.includes(name));
  const [result, another] = results.filter((name) => names.includes(name));
  if (unknown) throw `has the unknown field \`${unknown}\`; a case of \`${role}\` has ${known.join(", ")}`;
  const tested = role === "save" ? "merge" : role;
  if (!module[tested]) throw `is a case of \`${tested}\`, which the script does not export`;
  if (!result || another) throw `needs either \`${results.join("` or `")}\``;
  const written = level === "stored" && role === "validate" ? jsonOrBytes : native.write;
  /** @type {Record<string, unknown>} */
  const made = { expect: expectation(result, given[result]) };
  for (const name of names) {
    const value = given[name];
    if (TEXTS.includes(name) && typeof value !== "string") throw `needs a string as its \`${name}\``;
    if (TEXTS.includes(name)) made[name] = value;
    if (DOCUMENTS.includes(name)) made[name] = written(value);
    if (!["siblings", "operations", "saves"].includes(name)) continue;
    if (!Array.isArray(value)) throw `needs an array as its \`${name}\``;
    made[name] = value.map((item) => (name === "siblings" ? { value: native.write(item) } : native.write(item)));
  }
  if (role !== "validate") return made;
  const part = level === "views" && names.find((name) => WRITE_PARTS.includes(name));
  if (part) throw `has \`${part}\`, which \`validate\` sees only with ${DECLARATION}`;
  const incoming = { value: given.action === "delete" ? "" : written(given.next) };
  const action = given.action ?? (given.operation === undefined ? "put" : "apply");
  const caller = action === "merge" || action === "check" ? undefined : "";
  return level === "views" ? { incoming, ...made } : { action, caller, ...made, ...attributeFields(given, incoming) };
}

/**
 * The node checks the types of these fields.
 * @param {Record<string, any>} given
 * @param {object} incoming
 * @returns {Record<string, unknown>}
 */
function attributeFields(given, incoming) {
  return {
    incoming: { ...incoming, written_at_ms: given.now, content_type: given.contentType, metadata: given.metadata },
    expires_at_ms: given.expiresAt,
    previous_expires_at_ms: given.previousExpiresAt,
    previous_content_type: given.previousContentType,
    previous_metadata: given.previousMetadata,
    document: [given.next, given.previous, given.operation].some((value) => value instanceof Uint8Array),
  };
}

/**
 * @param {unknown} value
 * @returns {string | { base64: string }}
 */
function jsonOrBytes(value) {
  return value instanceof Uint8Array ? { base64: btoa(Array.from(value, (byte) => String.fromCharCode(byte)).join("")) } : native.write(value);
}

/**
 * @param {string} result
 * @param {unknown} value
 * @returns {Record<string, unknown>}
 */
function expectation(result, value) {
  if (result === "merged" || result === "view") return { [result]: native.write(value) };
  if (value !== true && !(result === "refused" && typeof value === "string")) throw `must have \`${result}: true\`, or name another result`;
  return { [result === "keepSiblings" ? "keep_siblings" : result]: value };
}
