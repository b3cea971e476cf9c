// Checks that a script's exports make a resolver, a validator or a data type.

import { definitionOf } from "../rules/rules.js";
import { native } from "../runtime/native.js";
import { lineOf } from "./source.js";
import { reads } from "./tokens.js";
import { trying } from "./trials.js";

/** @typedef {import("../runtime/script.js").Script} Script */
/** @typedef {import("./tokens.js").Token} Token */

const FUNCTIONS = ["merge", "validate", "apply", "view"];
/** The exports that a script also works without, so that nothing else would show a missing `export`. */
const OPTIONAL = ["validate", "validates", "upgrade", "finish", "cases", "shape", "view"];
export const EXAMPLES_MAX = 32;

/**
 * @param {Script} script
 * @param {Token[]} tokens
 * @returns {string[]}
 */
export function checkedFunctions({ module, file }, tokens) {
  const functions = FUNCTIONS.filter((name) => name in module);
  for (const name of FUNCTIONS) {
    const place = `(${file}:${lineOf(tokens, name)})`;
    if (name in module && (typeof module[name] !== "function" || Symbol.toStringTag in module[name])) {
      throw `\`${name}\` must be a plain function, without \`async\` or \`*\` ${place}`;
    }
    // A validator that is silently left out would accept everything.
    if (!(name in module) && name !== "view" && unusedNames(tokens, ["function"]).includes(name)) {
      throw `\`${name}\` is not exported; write \`export function ${name}\`, or rename it ${place}`;
    }
  }
  if ("finish" in module) checkFinish(module, `(${file}:${lineOf(tokens, "finish")})`);
  if (!module.merge && !module.validate) {
    throw `${file} exports neither \`merge\` nor \`validate\`; write \`export const merge = record({…})\` or \`export function merge(a, b) {…}\``;
  }
  if ((module.apply || module.view) && !(module.merge && module.apply && module.operations?.length)) {
    throw `a data type exports \`merge\`, \`apply\`, and an array \`operations\` with a typical operation of each kind`;
  }
  if (module.merge) definitionOf(module.merge, "`merge`");
  return functions;
}

/** @type {(module: Record<string, any>, place: string) => void} */
function checkFinish({ finish, merge, apply }, place) {
  if (typeof finish !== "function" || Symbol.toStringTag in finish) throw `\`finish\` must be a plain function, without \`async\` or \`*\` ${place}`;
  if (finish.length > 2) throw `\`finish\` gets two arguments; write \`finish(document, { stored, from, to })\` ${place}`;
  if (apply) throw `a data type cannot export \`finish\`, which is for documents in a bucket with \`--edits\`; rename it ${place}`;
  if (!merge) throw `\`finish\` needs a rule beside it, such as \`export const merge = record({}, latest)\` ${place}`;
}

/**
 * Throws for a name that the script declares in vain.
 * @param {Script} script
 * @param {Token[]} tokens
 */
export function checkNames({ module, file }, tokens) {
  const unused = unusedNames(tokens, ["function", "const", "let", "var"]);
  const ignored = (/** @type {string} */ name, /** @type {string} */ cause) => `\`${name}\` has no effect, because ${cause} (${file}:${lineOf(tokens, name)})`;
  const misspelt = Object.keys(module).find((name) => /^validat/i.test(name) && !module.validate && !isHelper(tokens, name));
  if (misspelt) throw ignored(misspelt, "the script exports no `validate`; rename it, or remove it");
  const hidden = OPTIONAL.find((name) => unused.includes(name));
  if (hidden) throw ignored(hidden, "it is not exported; write `export` before it, or remove it");
}

/**
 * Whether the script calls a function of this name itself.
 * @type {(tokens: Token[], name: string) => boolean}
 */
export function isHelper(tokens, name) {
  return tokens.some((_, index) => reads(tokens, index, name, "(") && !reads(tokens, index - 1, "function"));
}

/**
 * @param {Script} script
 * @param {string} name
 * @param {unknown} values
 * @returns {string[]}
 */
export function texts(script, name, values = script.module[name] ?? []) {
  if (!Array.isArray(values) || values.length > EXAMPLES_MAX) throw `\`${name}\` must be an array of at most ${EXAMPLES_MAX} JSON values`;
  return values.map((value, index) => trying(script, `in \`${name}[${index}]\``, () => native.write(value)) ?? "");
}

/**
 * The names that a line declares with one of these words at its start, and that nothing uses.
 * @param {Token[]} tokens
 * @param {string[]} words
 * @returns {string[]}
 */
function unusedNames(tokens, words) {
  const declares = (/** @type {number} */ index) => tokens[index]?.line !== tokens[index - 1]?.line && words.some((word) => reads(tokens, index, word));
  const isUsed = (/** @type {Token} */ name) => tokens.some((token) => token !== name && token.text === name.text);
  const names = tokens.filter((name, index) => (FUNCTIONS.includes(name.text) || OPTIONAL.includes(name.text)) && declares(index - 1));
  return names.filter((name) => !isUsed(name)).map(({ text }) => text);
}
