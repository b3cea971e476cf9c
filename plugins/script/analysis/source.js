// What the text of a script says about it: what it imports, and the words and numbers that it treats specially.

import * as rules from "../rules/index.js";
import { closing, reads } from "./tokens.js";

/** @typedef {import("./tokens.js").Token} Token */

/**
 * The constants of a script's code, without those of its examples.
 * @typedef {object} Vocabulary
 * @property {Set<string>} fields What may name a field: strings, and the names of properties.
 * @property {string[]} words What a string of a value may be compared with.
 * @property {number[]} numbers
 * @property {boolean} usesDates
 * @property {string[][]} lists The strings and keys of each array and object.
 */

const DATA_EXPORTS = ["examples", "operations", "shape", "operationShape"];
const IMPORT_WORDS = ["import", "from", "module", "require"];
const IMPORT_ADVICE = 'write `import { record } from "rejoin"`, and for packages, see `rejoin plugin new --lang js`';
const TYPE_NAMES = ["string", "number", "object", "boolean", "undefined", "bigint", "function"];
/** Longer strings are messages. */
const WORD_MAX = 40;

/**
 * @param {Token[]} tokens
 * @returns {{ line: number, problem: string } | undefined}
 */
export function forbiddenImport(tokens) {
  for (const [index, { kind, text, line }] of tokens.entries()) {
    if (kind !== "name" || !IMPORT_WORDS.includes(text) || (reads(tokens, index - 1, ".") && !reads(tokens, index - 2, "globalThis"))) continue;
    const isImport = text === "import" && !reads(tokens, index + 1, ":");
    const isReexport = text === "from" && tokens[index + 1]?.kind === "string" && /^[}*]$/.test(tokens[index - 1]?.text ?? "");
    const problem = (isImport || isReexport) && importProblem(tokens, index);
    if (problem) return { line, problem };
    if (reads(tokens, index, "module", ".", "exports")) {
      return { line, problem: "a script cannot use `module.exports`; write `export function merge(a, b) {…}`" };
    }
    const isDefined = text === "require" && tokens.some((_, at) => /^(function|const|let)$/.test(tokens[at]?.text ?? "") && reads(tokens, at + 1, text));
    if (reads(tokens, index, "require", "(") && !isDefined) {
      return { line, problem: `a script cannot use \`require\`; ${IMPORT_ADVICE}` };
    }
  }
  return undefined;
}

/**
 * Whether a script does more with a rule of the module than import it.
 * @param {Token[]} tokens
 * @param {string} name
 * @returns {boolean}
 */
export function usesRule(tokens, name) {
  const namespace = tokens.find((_, index) => reads(tokens, index - 3, "import", "*", "as"))?.text ?? "";
  const mentions = [...tokens.keys()].filter((index) => reads(tokens, index, name));
  const isQualified = (/** @type {number} */ index) => reads(tokens, index - 2, namespace, ".") || reads(tokens, index + 1, "as");
  const isPlain = (/** @type {number} */ index) => !reads(tokens, index - 1, ".") && (!reads(tokens, index + 1, ":") || reads(tokens, index - 1, "?"));
  return importsRules(tokens) && (mentions.some(isQualified) || mentions.filter(isPlain).length > 1);
}

/**
 * @param {Token[]} tokens
 * @returns {boolean}
 */
function importsRules(tokens) {
  return tokens.some(({ kind, text }, index) => kind === "string" && text === "rejoin" && reads(tokens, index - 1, "from"));
}

/**
 * @param {Token[]} tokens
 * @param {number} start
 * @returns {string | undefined}
 */
function importProblem(tokens, start) {
  const clause = tokens.slice(start, tokens.findIndex(({ kind }, index) => index > start && kind === "string") + 1);
  if (!importsRules(clause) || reads(clause, 1, "(")) return `a script is one file, and can \`import\` only the built-in module; ${IMPORT_ADVICE}`;
  const named = clause.filter(({ kind }, index) => kind === "name" && ["{", ",", "import"].some((mark) => reads(clause, index - 1, mark)));
  const unknown = named.find(({ text }) => !(text in rules));
  return unknown && `"rejoin" has no \`${unknown.text}\`; it exports { ${Object.keys(rules).join(", ")} }`;
}

/**
 * The line that declares a name.
 * @param {Token[]} tokens
 * @param {string} name
 * @returns {number}
 */
export function lineOf(tokens, name) {
  const declares = (/** @type {number} */ index) => ["function", "const", "let", "as"].some((word) => reads(tokens, index, word, name));
  return tokens.find((_, index) => tokens[index + 1]?.text === name && declares(index))?.line ?? 1;
}

/**
 * @param {Token[]} all
 * @returns {Vocabulary}
 */
export function vocabularyOf(all) {
  const tokens = withoutData(all);
  const fields = new Set();
  const words = new Set();
  const numbers = new Set();
  /** @type {string[][]} */
  const lists = [];
  /** @type {{ mark: string, list: string[] }[]} */
  const open = [];
  for (const [index, { kind, text }] of tokens.entries()) {
    const inner = open.at(-1);
    const isItem = kind !== "mark" && ["{", "[", ","].some((mark) => reads(tokens, index - 1, mark)) && /^[:,}\]=]$/.test(tokens[index + 1]?.text ?? "");
    if (kind === "mark" && "([{".includes(text)) {
      open.push({ mark: text, list: [] });
    } else if (kind === "mark" && ")]}".includes(text)) {
      if (inner && inner.mark !== "(" && inner.list.length > 1) lists.push(inner.list);
      open.pop();
    } else if (kind === "number") {
      for (const number of foldedConstants(tokens, index)) numbers.add(number);
    } else if (kind === "regex") {
      for (const word of wordsOfPattern(text)) words.add(word);
    } else if (kind === "name" && reads(tokens, index - 1, ".")) {
      if (!reads(tokens, index + 1, "(")) fields.add(text);
    } else if (kind === "string" || (kind === "name" && isItem && inner?.mark === "{")) {
      fields.add(text);
      if (isItem) inner?.list.push(text);
      if (kind === "string" && text && text.length <= WORD_MAX && !TYPE_NAMES.includes(text)) words.add(text);
      // The keys of a table of constants.
      if (reads(tokens, index + 1, ":") && /number|string/.test(tokens[index + 2]?.kind ?? "")) words.add(text);
    }
  }
  const usesDates = tokens.some((_, index) => reads(tokens, index, "Date"));
  return { usesDates, fields, words: [...words], numbers: [...numbers].filter(Number.isFinite), lists };
}

/**
 * @param {Token[]} tokens
 * @returns {Token[]}
 */
function withoutData(tokens) {
  const kept = [];
  for (let index = 0; index < tokens.length; index++) {
    const name = tokens[index]?.text ?? "";
    const isData = DATA_EXPORTS.includes(name) && (reads(tokens, index, name, "=", "[") || reads(tokens, index, name, "=", "{"));
    if (isData || reads(tokens, index - 2, "export", "const", "cases", "=", "[", "{")) index = closing(tokens, index + 2);
    else if (reads(tokens, index, "import", "{")) index = closing(tokens, index + 1) + 2;
    else kept.push(/** @type {Token} */ (tokens[index]));
  }
  return kept;
}

/**
 * A number, and what it comes to in `24 * 60 * 60`, `2 ** 31` or `1 << 10`.
 * @param {Token[]} tokens
 * @param {number} first
 * @returns {number[]}
 */
function foldedConstants(tokens, first) {
  const numberAt = (/** @type {number} */ index) => Number(tokens[index]?.text.replace(/_|n$/g, ""));
  const own = numberAt(first);
  let folded = own;
  for (let index = first + 2; tokens[index]?.kind === "number"; index += 2) {
    if (reads(tokens, index - 1, "*")) folded *= numberAt(index);
    else if (reads(tokens, index - 1, "**")) folded **= numberAt(index);
    else if (reads(tokens, index - 1, "<<")) folded *= 2 ** numberAt(index);
    else break;
  }
  return [own, folded];
}

/**
 * Texts that are likely to match a regular expression or a part of it.
 * @param {string} pattern
 * @returns {string[]}
 */
function wordsOfPattern(pattern) {
  const plain = pattern
    .slice(1, pattern.lastIndexOf("/"))
    .replace(/\[\^?(\\?.)[^\]]*\]/g, "$1")
    .replace(/(\\?.)\{(\d{1,2})[^}]*\}/g, (_, item, count) => item.repeat(Number(count)))
    .replace(/\\(.)|\(\?.|[$^*+?]/g, (_, escaped) => ({ d: "1", w: "a", s: " ", b: "" })[String(escaped)] ?? escaped ?? "");
  const first = plain.replace(/\|[^)]*|[()]/g, "");
  return [first, ...plain.split(/[|()]/)].filter(Boolean);
}
