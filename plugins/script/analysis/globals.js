// Finds what a script uses of Node.js and will not get here.
//
// Invariant: a missing global refuses a script only if an exported function cannot return without it. Tokens do not show scopes,
// so any other finding is a warning.

import { localeCompare } from "../runtime/globals/collation.js";
import { TextDecoder } from "../runtime/globals/encoding.js";
import { impurity } from "../runtime/globals/errors.js";
import { DATE_METHODS, NUMBER_METHODS, STRING_METHODS } from "../runtime/globals/locale.js";
import { inheritedBy, textOf } from "./inherited.js";
import { reads } from "./tokens.js";

/** @typedef {import("./tokens.js").Token} Token */
/** @typedef {{ line: number, problem: string }} Finding */

const IMPURE = [
  ["Date", ".", "now"],
  ["Math", ".", "random"],
  ["Date", "(", ")"],
  ["performance", ".", "now"],
  ["crypto", ".", "randomUUID"],
  ["crypto", ".", "getRandomValues"],
];
const SYNCHRONOUS = "nothing runs after the script's function has returned";
/** The globals of Node.js that scripts lack, and what to do about them. */
const MISSING = new Map(
  [
    ["Buffer", "use TextEncoder, TextDecoder, atob or btoa"],
    ["Intl", "use localeCompare or toLocaleString"],
    ["process", "take settings from `params`"],
    ["global", "write globalThis"],
    ["DOMException QuotaExceededError", "use Error and its `name`"],
    ["setTimeout setInterval setImmediate clearTimeout clearInterval clearImmediate", SYNCHRONOUS],
    [
      `AbortController AbortSignal Atomics Blob BroadcastChannel ByteLengthQueuingStrategy CloseEvent CompressionStream CountQueuingStrategy
      Crypto CryptoKey CustomEvent DecompressionStream ErrorEvent Event EventTarget File FinalizationRegistry FormData Headers MessageChannel
      MessageEvent MessagePort Navigator Performance PerformanceEntry PerformanceMark PerformanceMeasure PerformanceObserver
      PerformanceObserverEntryList PerformanceResourceTiming ReadableByteStreamController ReadableStream ReadableStreamBYOBReader
      ReadableStreamBYOBRequest ReadableStreamDefaultController ReadableStreamDefaultReader Request Response Storage SubtleCrypto Temporal
      TextDecoderStream TextEncoderStream TransformStream TransformStreamDefaultController URLPattern WeakRef WebAssembly WebSocket
      WritableStream WritableStreamDefaultController WritableStreamDefaultWriter crypto fetch localStorage navigator performance sessionStorage`,
      "do that work in the client, and put its result into the value",
    ],
  ].flatMap(([names = "", advice]) => names.split(/\s+/).map((name) => [name, advice])),
);
/** @type {[string, RegExp, string][]} A name, the code from the token before it, and what is wrong with that. */
const PITFALLS = [
  ["Date", /^new Date [^(]/, impurity("new Date")],
  ["Promise", /^[^.]+ Promise [.(]/, `a callback of a Promise fails the call: ${SYNCHRONOUS}`],
  ["queueMicrotask", /^[^.]+ queueMicrotask \(/, `queueMicrotask fails the call: ${SYNCHRONOUS}`],
  ["RegExp", /^\S+ RegExp \. (\$|input|last|left|right)/, "RegExp.$1 and its like are not supported in scripts; use the result of `exec` or `match`"],
  ["__proto__", /^\. __proto__ /, "__proto__ is an ordinary key in scripts; for the prototype, use Object.getPrototypeOf"],
  ["sort", /^\. sort \( \( \w+ , \w+ \) = > [\w. ]+[<>][\w.= ]+\)/, "this comparator returns a boolean, with which Node.js does not sort; return a number"],
];
/** The tokens that those patterns, and the constant arguments of a call, may span. */
const SPAN_MAX = 60;
/** @type {[string, (locales: any, options: any) => unknown][]} Calls that throw on a locale or an option that they lack. */
const TRIALS = [
  ["localeCompare", (locales, options) => localeCompare.call("é", "e", locales, options)],
  ["toLocaleString", (locales, options) => NUMBER_METHODS.toLocaleString.call(1, locales, options)],
  ["toLocaleString", (locales, options) => DATE_METHODS.toLocaleString.call(new Date(0), locales, options)],
  ["toLocaleDateString", (locales, options) => DATE_METHODS.toLocaleDateString.call(new Date(0), locales, options)],
  ["toLocaleTimeString", (locales, options) => DATE_METHODS.toLocaleTimeString.call(new Date(0), locales, options)],
  ["toLocaleLowerCase", (locales) => STRING_METHODS.toLocaleLowerCase.call("IÍ", locales)],
  ["toLocaleUpperCase", (locales) => STRING_METHODS.toLocaleUpperCase.call("ií", locales)],
  ["TextDecoder", (label) => new TextDecoder(label)],
];
const WATCHED = new Set([...IMPURE, ...MISSING, ...PITFALLS, ...TRIALS].map(([name]) => name));
/** More would bury the push's other remarks. */
const WARNINGS_MAX = 8;

/**
 * @param {Token[]} tokens
 * @returns {{ inherited: import("../runtime/globals/inherited.js").Inherited, refusal: Finding | undefined, warnings: Finding[] }}
 */
export function examineGlobals(tokens) {
  const mentions = [...tokens.entries()].filter(([, { text }]) => WATCHED.has(text));
  const provided = new Set(mentions.filter(([index, { text }]) => MISSING.has(text) && isProvided(tokens, index)).map(([, { text }]) => text));
  const mayAddGlobals = tokens.some(({ text }) => text === "globalThis" || text === "eval" || text === "Function");
  /** @type {Finding | undefined} */
  let refusal;
  /** @type {Finding[]} */
  const warnings = [];
  for (const [index, { kind, text, line }] of mentions) {
    if (kind !== "name") continue;
    const isGlobal = !/^[.#] /.test(textOf(tokens, index - 1, 1)) || reads(tokens, index - 2, "globalThis");
    const impure = isGlobal && IMPURE.find((texts) => reads(tokens, index, ...texts));
    if (impure) refusal ??= { line, problem: impurity(impure.join("")) };
    const isMissing = isGlobal && MISSING.has(text) && !provided.has(text) && !isKey(tokens, index);
    const problem = isMissing ? `${text} is not available in scripts; ${MISSING.get(text)}` : (pitfallAt(tokens, index) ?? failedTrial(tokens, index));
    if (!problem || warnings.some((known) => known.problem === problem)) continue;
    if (isMissing && !mayAddGlobals && isUnavoidable(tokens, index)) refusal ??= { line, problem };
    else if (warnings.length < WARNINGS_MAX) warnings.push({ line, problem });
  }
  return { inherited: inheritedBy(tokens), refusal, warnings };
}

/**
 * Whether the script declares the name here, or tests whether it exists.
 * @type {(tokens: Token[], index: number) => boolean}
 */
function isProvided(tokens, index) {
  const before = textOf(tokens, index - 3, 3);
  const after = textOf(tokens, index + 1, 2);
  if (tokens[index]?.kind === "string") return after === "in globalThis " || /globalThis [,[] $/.test(before);
  if (before.endsWith("globalThis . ")) return !/^[.(]/.test(after);
  if (before.endsWith(" . ")) return false;
  if (/(^| )(const|let|var|function|function \*|class|as|typeof|typeof \() $/.test(before) || /^= [^=]/.test(after)) return true;
  // A parameter, or a part of a pattern.
  return /([(,{[:]|\.\.\.) $/.test(before) && /^[,)}\];]/.test(after);
}

/**
 * Whether the name is that of a field or a method that is being defined.
 * @type {(tokens: Token[], index: number) => boolean}
 */
function isKey(tokens, index) {
  if (reads(tokens, index + 1, ":")) return !reads(tokens, index - 1, "?");
  return /^\([^()]*\) \{/.test(textOf(tokens, index + 1, SPAN_MAX));
}

/**
 * Whether no branch, block or earlier `return` lies between the start of an exported function and this token.
 * @type {(tokens: Token[], index: number) => boolean}
 */
function isUnavoidable(tokens, index) {
  const before = textOf(tokens, index - SPAN_MAX, SPAN_MAX);
  const [, body] = /export function (?:merge|validate|apply|view) \([^()]*\) \{( [^{}?&|>]*)$/.exec(before) ?? [];
  return body !== undefined && !/ (if|for|while|return|throw) /.test(body.replace(/ (if \(|return) [^;)]*$/, " "));
}

/** @type {(tokens: Token[], index: number) => string | undefined} */
function pitfallAt(tokens, index) {
  return PITFALLS.find(([name, code]) => name === tokens[index]?.text && code.test(textOf(tokens, index - 1, SPAN_MAX)))?.[2];
}

/**
 * Tries a call with its locale and options. The receiver's type is unknown, so it must fail for every type.
 * @type {(tokens: Token[], index: number) => string | undefined}
 */
function failedTrial(tokens, index) {
  const name = tokens[index]?.text;
  const trials = TRIALS.filter(([method]) => method === name);
  if (!trials.length || !reads(tokens, index + 1, "(")) return undefined;
  const [locales, options] = constantArguments(tokens, index + 2).slice(name === "localeCompare" ? 1 : 0);
  let problem;
  for (const [, trial] of trials) {
    try {
      trial(locales, options);
      return undefined;
    } catch (error) {
      problem ??= /** @type {Error} */ (error).message;
    }
  }
  return problem;
}

/**
 * The arguments of a call. One that is not a literal is undefined.
 * @type {(tokens: Token[], first: number) => unknown[]}
 */
function constantArguments(tokens, first) {
  const texts = [""];
  let depth = 0;
  for (const [offset, { kind, text }] of tokens.slice(first, first + SPAN_MAX).entries()) {
    if (kind === "mark") depth += Number("([{".includes(text)) - Number(")]}".includes(text));
    if (depth < 0) break;
    if (depth === 0 && reads(tokens, first + offset, ",")) texts.push("");
    else texts[texts.length - 1] += kind === "string" || reads(tokens, first + offset + 1, ":") ? JSON.stringify(text) : text;
  }
  return texts.map((text) => {
    try {
      return JSON.parse(text.replace(/,\}$/, "}"));
    } catch {
      return undefined;
    }
  });
}
