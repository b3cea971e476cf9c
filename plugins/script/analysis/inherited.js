// Chooses the members of `Object.prototype` that a script's objects inherit (runtime/globals/inherited.js).

import { MEMBERS } from "../runtime/globals/inherited.js";
import { reads } from "./tokens.js";

/** @typedef {import("./tokens.js").Token} Token */

/** Numbers, arrays and dates have these methods themselves, and scripts call them on little else. */
const CONVERSIONS = ["toString", "valueOf", "toLocaleString"];
/** A bracket after one of these begins an array. */
const KEYWORDS = ["return", "of", "in", "const", "let", "var", "case", "else", "yield", "throw", "typeof"];

/**
 * @param {Token[]} tokens
 * @returns {import("../runtime/globals/inherited.js").Inherited}
 */
export function inheritedBy(tokens) {
  const mentions = [...tokens.keys()].filter((index) => MEMBERS.includes(tokens[index]?.text ?? ""));
  const takesNamesFromData = mentions.length > 0 && hasLookups(tokens);
  return MEMBERS.flatMap((name) => {
    const uses = new Set(mentions.filter((index) => tokens[index]?.text === name).map((index) => useAt(tokens, index)));
    // A name that the script has as a field, as in its examples, is data unless the code shows otherwise.
    const isUsed = uses.has("member") || uses.has("call") || (uses.has("read") && !uses.has("field"));
    if (!isUsed || name === "__proto__") return [];
    const rule = CONVERSIONS.includes(name) && !uses.has("member") ? "yields" : "clashes";
    return [[name, takesNamesFromData ? rule : "stays"]];
  });
}

/**
 * A "member" is certainly that of `Object.prototype`.
 * @type {(tokens: Token[], index: number) => "member" | "call" | "read" | "field" | undefined}
 */
function useAt(tokens, index) {
  const isIndex = tokens[index]?.kind === "string" && isSubscript(tokens, index - 1);
  const after = textOf(tokens, index + (isIndex ? 2 : 1), 12);
  if (!isIndex && !reads(tokens, index - 1, ".")) {
    if (/^[\w$ ,:]*\} = Object \. prototype /.test(after)) return "member";
    return after.startsWith(":") && /[{,]/.test(textOf(tokens, index - 1, 1)) ? "field" : undefined;
  }
  if (/^(\. (call|apply|bind)|[=!]( =)+ Object) /.test(after) || reads(tokens, index - 4, "Object", ".", "prototype")) return "member";
  if (after.startsWith("(")) return "call";
  // An assignment, or a comparison with a class that plain objects do not have, comes out the same without the member.
  return isIndex || /^(= [^=]|[=!]( =)+ (Array|String|Number|Boolean|BigInt|Date|Set|Map) )/.test(after) ? undefined : "read";
}

/**
 * Whether the script has `object[name]` or `name in object`, with a name that is neither a constant nor a loop's counter.
 * @type {(tokens: Token[]) => boolean}
 */
function hasLookups(tokens) {
  const counters = new Set(tokens.filter((_, index) => reads(tokens, index - 3, "for", "(") && reads(tokens, index + 1, "=")).map(({ text }) => text));
  return tokens.some(({ kind, text }, index) => {
    if (kind === "name") return text === "Reflect" || (text === "in" && !reads(tokens, index - 4, "for", "(") && tokens[index - 1]?.kind !== "string");
    if (text !== "[" || !isSubscript(tokens, index)) return false;
    const inner = tokens[index + 1];
    const isFixed = reads(tokens, index + 2, "]") && (inner?.kind !== "name" || counters.has(inner.text));
    return !isFixed && !/^[\w$. ]+ [+-] \d+ \]/.test(textOf(tokens, index + 1, 10));
  });
}

/** @type {(tokens: Token[], index: number) => boolean} */
function isSubscript(tokens, index) {
  const { kind, text = "" } = tokens[index - 1] ?? {};
  return reads(tokens, index, "[") && (kind === "name" ? !KEYWORDS.includes(text) : kind === "mark" && ")]}.".includes(text));
}

/**
 * Some tokens, each followed by a space. Strings and regular expressions are shown as a quote.
 * @type {(tokens: Token[], first: number, count: number) => string}
 */
export function textOf(tokens, first, count) {
  const some = tokens.slice(Math.max(first, 0), first + count);
  return some.map(({ kind, text }) => (kind === "string" || kind === "regex" ? '" ' : `${text} `)).join("");
}
