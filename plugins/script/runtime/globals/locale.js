// The `toLocale…` methods, for the locale en-US and the time zone UTC.
//
// Invariant: no locale and no option is ignored.

import { checkOptions, unsupported } from "./errors.js";

/** @typedef {string | string[] | undefined} Locales */
/** @typedef {Record<string, any>} Options */

/** @type {Record<string, string>} */
const CURRENCIES = { USD: "$", EUR: "€", GBP: "£" };
const DIGIT_COUNTS = [...Array(21).keys()];
const NUMBER_OPTIONS = {
  style: ["decimal", "percent", "currency"],
  currency: Object.keys(CURRENCIES),
  useGrouping: [true, false],
  minimumIntegerDigits: DIGIT_COUNTS.slice(1),
  minimumFractionDigits: DIGIT_COUNTS,
  maximumFractionDigits: DIGIT_COUNTS,
};
const WIDTHS = ["numeric", "2-digit"];
const TIME_OPTIONS = { timeZone: ["UTC", "utc", "Etc/UTC", "GMT"] };
const DAY_OPTIONS = { ...TIME_OPTIONS, year: WIDTHS, month: WIDTHS, day: WIDTHS };

export const NUMBER_METHODS = {
  /** @type {(this: number | bigint, locales?: Locales, options?: Options) => string} */
  toLocaleString(locales, options = {}) {
    check("toLocaleString", locales, options, NUMBER_OPTIONS);
    const { style, currency, useGrouping = true, minimumIntegerDigits = 1 } = options;
    const [usualMin, usualMax] = style === "currency" ? [2, 2] : [0, style === "percent" ? 0 : 3];
    const max = options.maximumFractionDigits ?? Math.max(usualMax, options.minimumFractionDigits ?? 0);
    const min = options.minimumFractionDigits ?? Math.min(usualMin, max);
    if (min > max) throw new RangeError("maximumFractionDigits is less than minimumFractionDigits");
    if (style === "currency" && !currency) throw new TypeError('the style "currency" needs a currency');
    let text = String(this).replace(/^-/, "").replace("Infinity", "∞");
    if (/\d/.test(text)) {
      const digits = rounded(text, style === "percent" ? max + 2 : max).padStart(max + minimumIntegerDigits, "0");
      const whole = digits.slice(0, digits.length - max);
      const fraction = digits.slice(whole.length).replace(/0+$/, "").padEnd(min, "0");
      text = (useGrouping ? whole.replace(/\B(?=(\d{3})+$)/g, ",") : whole) + (fraction && `.${fraction}`);
    }
    const sign = this < 0 || Object.is(this, -0) ? "-" : "";
    return sign + (style === "currency" ? CURRENCIES[currency] : "") + text + (style === "percent" ? "%" : "");
  },
};

export const DATE_METHODS = {
  toLocaleString: dateMethod("toLocaleString", TIME_OPTIONS, (date) => `${dayText(date, {})}, ${timeText(date)}`),
  toLocaleDateString: dateMethod("toLocaleDateString", DAY_OPTIONS, dayText),
  toLocaleTimeString: dateMethod("toLocaleTimeString", TIME_OPTIONS, timeText),
};

export const STRING_METHODS = {
  toLocaleLowerCase: caseMethod("toLocaleLowerCase", /[Iİ]/, (text) => text.toLowerCase()),
  toLocaleUpperCase: caseMethod("toLocaleUpperCase", /i/, (text) => text.toUpperCase()),
};

export const ARRAY_METHODS = {
  /** @type {(this: any[], locales?: Locales, options?: Options) => string} */
  toLocaleString(locales, options) {
    return Array.from(this, (item) => item?.toLocaleString?.(locales, options) ?? item).join();
  },
};

/** @type {(method: string, locales: Locales, options: Options, allowed: Record<string, unknown[]>) => void} */
function check(method, locales, options, allowed) {
  const [locale = "en"] = [locales].flat();
  const isAlike = allowed === NUMBER_OPTIONS && options.style !== "currency" && /^en-(GB|CA|AU)$/i.test(locale);
  if (!isAlike && !/^(en|en-US|default)$/i.test(locale)) unsupported(`${method} with the locale "${locale}"`);
  checkOptions(method, options, allowed);
}

/**
 * The digits of a number times 10^places. Unlike `toFixed`, it rounds the decimal text, so 1.005 goes up.
 * @type {(text: string, places: number) => string}
 */
function rounded(text, places) {
  const [, whole = "", fraction = "", exponent = 0] = /(\d+)\.?(\d*)(?:e(.+))?/.exec(text) ?? [];
  const length = Math.max(whole.length + Number(exponent) + places + 1, 0);
  return String((BigInt((whole + fraction).padEnd(length, "0").slice(0, length)) + 5n) / 10n);
}

/**
 * @param {string} method
 * @param {Record<string, unknown[]>} allowed
 * @param {(date: Date, options: Options) => string} format
 * @returns {(this: Date, locales?: Locales, options?: Options) => string}
 */
function dateMethod(method, allowed, format) {
  return function (locales, options = {}) {
    if (Number.isNaN(this.getTime())) return "Invalid Date";
    check(method, locales, options, allowed);
    return format(this, options);
  };
}

/** @type {(date: Date, options: Options) => string} */
function dayText(date, options) {
  const year = date.getUTCFullYear();
  const all = Object.entries({ month: date.getUTCMonth() + 1, day: date.getUTCDate(), year: year > 0 ? year : 1 - year });
  if (options.year && options.day && !options.month) unsupported("toLocaleDateString without the month");
  const chosen = all.filter(([name]) => options[name]);
  return (chosen.length ? chosen : all).map(([name, number]) => (options[name] === "2-digit" ? `0${number}`.slice(-2) : number)).join("/");
}

/** @type {(date: Date) => string} */
function timeText(date) {
  const hour = date.getUTCHours();
  return `${hour % 12 || 12}${date.toISOString().slice(-11, -5)} ${hour < 12 ? "AM" : "PM"}`;
}

/**
 * @param {string} method
 * @param {RegExp} turkic The letters that Turkish and Azeri convert differently.
 * @param {(text: string) => string} convert
 * @returns {(this: string, locales?: Locales) => string}
 */
function caseMethod(method, turkic, convert) {
  return function (locales) {
    const text = String(this);
    const isSpecial = locales && (/^(tr|az)\b/i.test(`${locales}`) ? turkic.test(text) : /^(lt|el|hy)\b/i.test(`${locales}`) && /[^ -~]/.test(text));
    return isSpecial ? unsupported(`${method} with the locale "${locales}"`) : convert(text);
  };
}
