// `localeCompare`. With a locale or options, it orders Latin, Greek and Cyrillic text by letters, then by accents, then by case.
//
// Invariant: where the order depends on a character or a language that is not listed here, it throws.

import { checkOptions, unsupported } from "./errors.js";

/** @typedef {{ numeric?: boolean, sensitivity?: string, caseFirst?: string, ignorePunctuation?: boolean }} Options */
/** @typedef {{ letters: string[], accents: string, cases: string }} Key A letter is a weight, or UNLISTED and a character. */

const PUNCTUATION = "\t\n\v\f\r _-–—,;:!¡?¿.·'\"«»()[]{}§¶@*/\\&#%";
const ORDER = `${PUNCTUATION}\`´^¯¨¸°©®+±÷×<=>¬|¦~¤¢$£¥€0123456789abcdefghiıjklmnŋopqrstuvwxyzþαβγδεζηθικλμνξοπρστυφχψωабвгдђеєжзѕиійјклљмнњопрстћуфхцчџшщъыьэюя`;
const ACCENTS = "\u0301\u0300\u0306\u0302\u030c\u030a\u0308\u030b\u0303\u0307\u0338\u0327\u0328\u0304\u0335\u0309\u031b\u0323\u0326\u0334";
/** @type {Record<string, string>} Letters that sort like others with an accent. */
const SPELLINGS = { ß: "s\u0334s", æ: "a\u0334e", œ: "o\u0334e", ð: "d\u0334", ø: "o\u0338", ł: "l\u0335", đ: "d\u0335", ς: "σ", й: "й" };
const UNLISTED = "\uffff";
const SPACE = String.fromCharCode(ORDER.indexOf(" "));
const DIGIT = String.fromCharCode(ORDER.indexOf("0"));
const SYMBOL = /[‘-„…\u2600-\u2667\u2700-\u2767\u{1f300}-\u{1f64f}\u{1f680}-\u{1faff}]/u;
const HANGUL = /[\uac00-\ud7a3]/;
const EAST_ASIAN = /[\u3041-\u3096\u30a1-\u30fa\u4e00-\u9fff\uac00-\ud7a3]/;
/** @type {[string, RegExp | undefined][]} Languages, and the text that they may order in a way of their own. */
const LANGUAGES = [
  ["en de fr it nl pt id ms ca ga und", undefined],
  ["es", /[ñÑ]|\u0303/],
  ["fr-ca sv fi pl ro sl is vi ru uk bg el he ar hi zh ko", /[^ -~]/],
  ["ja", /[^ -~]|\\/],
  ["nb nn no", /[^ -~]|aa/i],
  ["da", /[^ -~]|aa|[A-Z]/],
  ["cs sk", /[^ -~]|ch/i],
  ["hr bs sr", /[^ -~]|[ln]j/i],
  ["hu", /[^ -~]|[cz]s|[ds]z|[glnt]y/i],
  ["lt lv et", /[^ -~]|[yz]/i],
  ["tr", /[^ -~]|I/],
];
const OPTIONS = {
  numeric: [true, false],
  ignorePunctuation: [true, false],
  sensitivity: ["base", "accent", "case", "variant"],
  caseFirst: ["upper", "lower", "false"],
  usage: ["sort"],
  localeMatcher: ["lookup", "best fit"],
};
/** A sort compares each text many times, so keys and collators are kept, up to this many of each. */
const CACHED_MAX = 4096;

/** @type {Map<string, Collator>} */
const collators = new Map();

/** @type {(this: unknown, other: unknown, locales?: string | string[], options?: Options) => number} */
export function localeCompare(other, locales, options) {
  const left = String(this);
  const right = String(other);
  // Most calls are these, and one more call would cost as much as the comparison.
  if (locales === undefined && options === undefined) return left < right ? -1 : Number(left > right);
  const collator = cached(collators, `${locales} ${JSON.stringify(options)}`, () => new Collator([locales].flat()[0] ?? "en", options ?? {}));
  return left === right ? 0 : collator.compare(left, right);
}

class Collator {
  /** @type {Map<string, Key>} */
  keys = new Map();

  /**
   * @param {string} locale
   * @param {Options} options
   */
  constructor(locale, options) {
    const [, language = "", numeric] = /^(fr-ca|[a-z]+)(?:-[a-z\d]{2,4})*(-u-kn(?:-true)?)?$/.exec(String(locale).toLowerCase()) ?? [];
    const found = LANGUAGES.find(([names]) => names.split(" ").includes(language)) ?? unsupported(`localeCompare with the locale "${locale}"`);
    checkOptions("localeCompare", options, OPTIONS);
    this.locale = locale;
    this.special = found[1];
    this.options = { ...options, numeric: options.numeric ?? Boolean(numeric) };
  }

  /**
   * @param {string} left
   * @param {string} right
   * @returns {number}
   */
  compare(left, right) {
    const a = cached(this.keys, left, () => this.key(left));
    const b = cached(this.keys, right, () => this.key(right));
    for (let index = 0; index < a.letters.length || index < b.letters.length; index++) {
      if (a.letters[index] !== b.letters[index]) return compareLetters(a.letters[index] ?? "", b.letters[index] ?? "");
    }
    return compareUnits(a.accents, b.accents) || compareUnits(a.cases, b.cases);
  }

  /**
   * @param {string} text
   * @returns {Key}
   */
  key(text) {
    const [special] = this.special?.exec(text) ?? [];
    if (special) unsupported(`localeCompare of "${special}" with the locale "${this.locale}"`);
    const { numeric, ignorePunctuation, caseFirst, sensitivity = "variant" } = this.options;
    const hasAccents = sensitivity === "variant" || sensitivity === "accent";
    const hasCases = sensitivity === "variant" || sensitivity === "case";
    /** @type {Key} */
    const key = { letters: [], accents: "", cases: "" };
    for (const part of text.normalize().match(numeric ? /\d+|./gsu : /./gsu) ?? []) {
      if (ignorePunctuation && (PUNCTUATION.includes(part) || (part >= "‘" && part <= "…"))) continue;
      const lower = part.toLowerCase();
      const isNumber = numeric && part >= "0" && part < ":";
      for (const unit of isNumber ? [part.replace(/^0+/, "")] : (SPELLINGS[lower] ?? lower.normalize(part < "\u3000" ? "NFD" : "NFC"))) {
        const accent = isNumber ? -1 : ACCENTS.indexOf(unit);
        if (hasAccents) key.accents += String.fromCharCode(accent + 1);
        if (accent >= 0) continue;
        const weight = ORDER.indexOf(unit);
        if (isNumber) key.letters.push(DIGIT + String.fromCharCode(unit.length) + unit);
        else key.letters.push(weight < 0 ? UNLISTED + unit : String.fromCharCode(weight));
        if (part === "ς" && sensitivity === "variant") key.cases += caseFirst === "lower" ? 1 : 3;
        else if (hasCases) key.cases += (lower === part) === (caseFirst === "upper") ? 2 : 0;
      }
    }
    return key;
  }
}

/**
 * Emoji and typographic marks come between spaces and digits, and East Asian characters last. The end of a text is "".
 * @type {(a: string, b: string) => number}
 */
function compareLetters(a, b) {
  if (a < b) return -compareLetters(b, a);
  if (a < UNLISTED || (HANGUL.test(a) && HANGUL.test(b))) return 1;
  if (b < UNLISTED && EAST_ASIAN.test(a)) return 1;
  if (b < UNLISTED && SYMBOL.test(a) && (b <= SPACE || b >= DIGIT)) return b >= DIGIT ? -1 : 1;
  return unsupported(`localeCompare of ${JSON.stringify(a.slice(1))} with a locale or options`);
}

/** @type {(a: string, b: string) => number} */
function compareUnits(a, b) {
  return a < b ? -1 : Number(a > b);
}

/** @type {<T>(cache: Map<string, T>, name: string, make: () => T) => T} */
function cached(cache, name, make) {
  let value = cache.get(name);
  if (value === undefined) {
    if (cache.size === CACHED_MAX) cache.clear();
    value = make();
    cache.set(name, value);
  }
  return value;
}
