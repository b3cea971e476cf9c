// What the text of a script says about it: what it may not use, and the words and numbers that it treats specially.

import { impurity } from "../runtime/environment.js";
import { reads, tokenize } from "./tokens.js";

/** @typedef {import("./tokens.js").Token} Token */

/**
 * The constants of a script's code, without those of its examples.
 * @typedef {object} Vocabulary
 * @property {Set<string>} fields What may name a field: strings, and the names of properties.
 * @property {Set<string>} methods The names that follow a dot.
 * @property {string[]} words What a string of a value may be compared with.
 * @property {number[]} numbers
 * @property {boolean} usesDates
 * @property {string[][]} lists The strings and keys of each array and object.
 */

const DATA_EXPORTS = ["examples", "operations", "shape", "operationShape"];
const IMPURE = [
  ["Date", ".", "now"],
  ["Math", ".", "random"],
  ["Date", "(", ")"],
  ["performance", ".", "now"],
  ["crypto", ".", "randomUUID"],
  ["crypto", ".", "getRandomValues"],
];
const TYPE_NAMES = ["string", "number", "object", "boolean", "undefined", "bigint", "function"];
/** Longer strings are messages. */
const WORD_MAX = 40;

/**
 * @param {Token[]} tokens
 * @returns {{ line: number, problem: string } | undefined}
 */
export function forbiddenUse(tokens) {
  for (const [index, { kind, text, line }] of tokens.entries()) {
    if (kind !== "name" || (reads(tokens, index - 1, ".") && !reads(tokens, index - 2, "globalThis"))) continue;
    const impure = IMPURE.find((texts) => reads(tokens, index, ...texts));
    if (impure) return { line, problem: impurity(impure.join("")) };
    const isImport = text === "import" && !reads(tokens, index + 1, ":");
    const isReexport = text === "from" && tokens[index + 1]?.kind === "string" && /^[}*]$/.test(tokens[index - 1]?.text ?? "");
    if (isImport || isReexport) {
      return { line, problem: "a script is one file, and cannot use `import`; for packages, see `rejoin plugin new --lang js`" };
    }
    if (reads(tokens, index, "module", ".", "exports")) {
      return { line, problem: "a script cannot use `module.exports`; write `export function merge(a, b) {…}`" };
    }
    const isDefined = tokens.some((_, at) => text === "require" && /^(function|const|let)$/.test(tokens[at]?.text ?? "") && reads(tokens, at + 1, text));
    if (reads(tokens, index, "require", "(") && !isDefined) {
      return { line, problem: "a script is one file, and cannot use `require`; for packages, see `rejoin plugin new --lang js`" };
    }
  }
  return undefined;
}

/**
 * Whether a validator may use more of its second argument than `key` and `params`. In doubt it does, so that no rule goes unenforced.
 * @param {Function} validate
 * @returns {boolean}
 */
export function seesWrites(validate) {
  const tokens = tokenize(String(validate));
  if (tokens.some(({ text }) => text === "arguments" || text === "native")) return true;
  if (reads(tokens, 1, "=", ">")) return false;
  const first = tokens.findIndex((_, index) => reads(tokens, index, "(")) + 1;
  const end = closing(tokens, first - 1);
  let comma = first;
  while (comma < end && !reads(tokens, comma, ",")) comma = closing(tokens, comma) + 1;
  const second = tokens.slice(comma + 1, end);
  const isPlain = (/** @type {Token | undefined} */ token) => token?.text === "key" || token?.text === "params";
  if (reads(tokens, first, "...") || reads(second, 0, "...")) return true;
  if (reads(second, 0, "{")) return second.some((token, index) => /^[{,]$/.test(second[index - 1]?.text ?? "") && token.text !== "}" && !isPlain(token));
  return tokens.some(({ text }, index) => index > end && text === second[0]?.text && !(reads(tokens, index + 1, ".") && isPlain(tokens[index + 2])));
}

/**
 * The line that declares a name.
 * @param {Token[]} tokens
 * @param {string} name
 * @returns {number}
 */
export function lineOf(tokens, name) {
  const declares = (/** @type {number} */ index) => ["function", "const", "let", "as"].some((word) => reads(tokens, index, word, name));
  return tokens.find((_, index) => declares(index))?.line ?? 1;
}

/**
 * @param {Token[]} all
 * @returns {Vocabulary}
 */
export function vocabularyOf(all) {
  const tokens = withoutData(all);
  const fields = new Set();
  const methods = new Set();
  const words = new Set();
  const numbers = new Set();
  /** @type {string[][]} */
  const lists = [];
  /** @type {{ mark: string, list: string[] }[]} */
  const open = [];
  for (const [index, { kind, text }] of tokens.entries()) {
    const inner = open.at(-1);
    const isItem = ["{", "[", ","].some((mark) => reads(tokens, index - 1, mark)) && /^[:,}\]=]$/.test(tokens[index + 1]?.text ?? "");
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
      methods.add(text);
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
  return { usesDates, fields, methods, words: [...words], numbers: [...numbers].filter(Number.isFinite), lists };
}

/**
 * @param {Token[]} tokens
 * @returns {Token[]}
 */
function withoutData(tokens) {
  const kept = [];
  for (let index = 0; index < tokens.length; index++) {
    const isData = DATA_EXPORTS.some((name) => reads(tokens, index, name, "=", "[") || reads(tokens, index, name, "=", "{"));
    if (isData) index = closing(tokens, index + 2);
    else kept.push(/** @type {Token} */ (tokens[index]));
  }
  return kept;
}

/**
 * @param {Token[]} tokens
 * @param {number} opening
 * @returns {number}
 */
function closing(tokens, opening) {
  let depth = 0;
  for (let index = opening; index < tokens.length; index++) {
    const { kind, text } = /** @type {Token} */ (tokens[index]);
    if (kind === "mark") depth += Number("([{".includes(text)) - Number(")]}".includes(text));
    if (depth === 0) return index;
  }
  return tokens.length;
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
