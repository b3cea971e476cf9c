// Reads from a function's text what it does with its parameters.

import { closing, reads, tokenize } from "./tokens.js";

/** @typedef {import("./tokens.js").Token} Token */

/**
 * @typedef {object} Use
 * @property {string[]} needed The properties that the function reads.
 * @property {string[]} optional Those that it destructures, but has a default for or never uses.
 * @property {boolean} escapes Whether it may read others too.
 * @property {boolean} hasDefault
 * @property {boolean} mayBeUndefined Whether the function compares the parameter with `undefined`.
 */

/** Names that people give to an earlier value. */
const OLDER_VALUE = /^(ancestor|base|before|current|existing|old|orig|original|parent|prev|previous|saved|stored)(_?(doc|document|value|state))?$/i;

export class Parameters {
  /** @param {Function} code */
  constructor(code) {
    const tokens = tokenize(String(code));
    const opening = tokens.findIndex((_, index) => reads(tokens, index, "("));
    this.tokens = tokens;
    /** @type {Map<string, number[]>} Where each name stands. */
    this.names = new Map();
    tokens.forEach(({ kind, text }, index) => {
      if (kind === "name" && !this.names.get(text)?.push(index)) this.names.set(text, [index]);
    });
    /** The first token of each parameter. */
    this.starts = reads(tokens, 1, "=", ">") ? [0] : items(tokens, opening);
    const isBound = reads(tokens, tokens.length - 6, "{", "[", "native", "code", "]", "}");
    this.isOpaque = isBound || this.mentions("arguments").length > 0;
  }

  /**
   * @param {number} position
   * @returns {Use}
   */
  use(position) {
    const { tokens, starts } = this;
    const start = starts[position];
    const isRest = starts.slice(0, position + 1).some((index) => reads(tokens, index, "..."));
    /** @type {Use} */
    const use = { needed: [], optional: [], escapes: this.isOpaque || isRest, hasDefault: false, mayBeUndefined: false };
    if (start === undefined || isRest) return use;
    use.hasDefault = reads(tokens, closing(tokens, start) + 1, "=");
    if (reads(tokens, start, "{")) this.readPattern(start, use);
    else if (reads(tokens, start, "[")) use.escapes = true;
    else this.readVariable(start, use);
    return use;
  }

  /**
   * Whether a parameter is used as a whole, and is compared or named like an earlier value.
   * @param {number} position
   * @returns {boolean}
   */
  seemsOlderValue(position) {
    const { needed, escapes } = this.use(position);
    const name = this.tokens[this.starts[position] ?? -1]?.text ?? "";
    const { tokens } = this;
    const isWhole = (/** @type {number} */ index) => ![["."], ["["], ["?", "."]].some((marks) => reads(tokens, index + 1, ...marks));
    const isCompared = this.mentions(name).some((index) => reads(tokens, index - 2, "=", "=") && isWhole(index));
    return escapes && !needed.length && (isCompared || OLDER_VALUE.test(name));
  }

  /**
   * Whether a variable of this name may be declared or assigned after the parameters.
   * @param {string} name
   * @returns {boolean}
   */
  isBoundInBody(name) {
    const end = closing(this.tokens, this.starts.at(-1) ?? 0);
    return this.mentions(name).some((index) => index > end && isBinding(this.tokens, index));
  }

  /**
   * Whether the last use of a parameter is to give it a new object, which nobody then sees.
   * @param {number} position
   * @returns {boolean}
   */
  isReplacedInVain(position) {
    const { tokens } = this;
    const mentions = this.mentions(tokens[this.starts[position] ?? -1]?.text ?? "").slice(1);
    const isInLoop = (/** @type {number} */ index) => tokens.slice(0, index).some(({ kind, text }) => kind === "name" && ["for", "while", "do"].includes(text));
    const isLast = (/** @type {number} */ index) => mentions.every((other) => other < closing(tokens, index + 2));
    return mentions.some((index) => reads(tokens, index + 1, "=", "{") && isLast(index) && !isInLoop(index));
  }

  /**
   * @param {number} opening
   * @param {Use} use
   */
  readPattern(opening, use) {
    const { tokens } = this;
    for (const index of items(tokens, opening)) {
      const { kind, text } = /** @type {Token} */ (tokens[index]);
      const target = reads(tokens, index + 1, ":") ? index + 2 : index;
      const isUnused = tokens[target]?.kind === "name" && this.mentions(tokens[target].text).length < 2;
      if (kind === "mark") use.escapes = true;
      else if (isUnused || reads(tokens, closing(tokens, target) + 1, "=")) use.optional.push(text);
      else use.needed.push(text);
    }
  }

  /**
   * @param {number} start
   * @param {Use} use
   */
  readVariable(start, use) {
    const { tokens } = this;
    const mentions = this.mentions(tokens[start]?.text ?? "").filter((index) => index > start);
    // Another variable may have the same name, or the parameter may get another value.
    if (mentions.some((index) => isBinding(tokens, index))) {
      use.escapes = true;
      return;
    }
    for (const index of mentions) {
      const dot = reads(tokens, index + 1, "?") ? index + 2 : index + 1;
      const property = tokens[dot + 1];
      if (reads(tokens, dot, ".") && property?.kind === "name") {
        use[isBinding(tokens, dot + 1) ? "optional" : "needed"].push(property.text);
      } else {
        use.escapes = true;
        use.mayBeUndefined ||= reads(tokens, index + 2, "=", "=", "undefined");
      }
      const isDestructured = reads(tokens, index - 2, "}", "=") && !/^[.?[]$/.test(tokens[index + 1]?.text ?? "");
      if (isDestructured) this.readPattern(tokens.findLastIndex((_, at) => at < index && reads(tokens, at, "{") && closing(tokens, at) === index - 2), use);
    }
    use.needed = use.needed.filter((name) => !use.optional.includes(name));
  }

  /**
   * Where a name stands as a variable, and not as a property or in a string.
   * @param {string} name
   * @returns {number[]}
   */
  mentions(name) {
    const { tokens } = this;
    const isKey = (/** @type {number} */ index) => reads(tokens, index - 1, "{", name, ":") || reads(tokens, index - 1, ",", name, ":");
    return (this.names.get(name) ?? []).filter((index) => !reads(tokens, index - 1, ".") && !isKey(index));
  }
}

/**
 * The first token of each item between two brackets.
 * @param {Token[]} tokens
 * @param {number} opening
 * @returns {number[]}
 */
function items(tokens, opening) {
  const starts = [];
  const end = opening < 0 ? 0 : closing(tokens, opening);
  for (let index = opening + 1; index < end; index = closing(tokens, index) + 1) {
    if (index === opening + 1 || reads(tokens, index - 1, ",")) starts.push(index);
  }
  return starts;
}

/**
 * Whether a name may be declared or assigned here: alone, or within a pattern or a list of parameters.
 * @param {Token[]} tokens
 * @param {number} index
 * @returns {boolean}
 */
function isBinding(tokens, index) {
  const binds = (/** @type {number} */ at) => (reads(tokens, at, "=") && !reads(tokens, at + 1, "=")) || reads(tokens, at, "of");
  if (binds(index + 1) || ["const", "let", "var"].some((word) => reads(tokens, index - 1, word))) return true;
  if (!["(", "[", "{", ",", ":"].some((mark) => reads(tokens, index - 1, mark)) || !/^[,)\]}]$/.test(tokens[index + 1]?.text ?? "")) return false;
  const isCondition = reads(tokens, index - 2, "if", "(");
  for (let at = index + 1; at < tokens.length && !reads(tokens, at, ";"); at++) {
    if (reads(tokens, at, ")")) return binds(at + 1) || (reads(tokens, at + 1, "{") && !isCondition);
    if ((reads(tokens, at, "]") || reads(tokens, at, "}")) && binds(at + 1)) return true;
  }
  return false;
}
