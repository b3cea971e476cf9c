// JSON as tokens, and what each token means. `JSON.parse` would round large numbers and drop repeated fields.
//
// Invariant: two tokens have the same meaning exactly if they are the same string, or the same number without rounding.

const TOKEN = /"[^"\\]*(?:\\.[^"\\]*)*"|[{}[\],:]|[^\s{}[\],:"]+/g;
const NUMBER = /^(-?)(\d+)(?:\.(\d+))?(?:[eE](.+))?$/;

/**
 * The tokens as they were written, or undefined if the text is not JSON.
 *
 * @param {string} text
 * @returns {string[] | undefined}
 */
export function tokensOf(text) {
  try {
    JSON.parse(text);
  } catch {
    return undefined;
  }
  return text.match(TOKEN) ?? [];
}

/**
 * One spelling for all tokens that mean the same: JavaScript's own, unless that would round a number.
 *
 * @param {string} token
 */
export function meaningOf(token) {
  if (token.startsWith('"')) return JSON.stringify(JSON.parse(token));
  const exact = exactNumber(token);
  if (exact === undefined) return token;
  const usual = String(Number(token));
  return exactNumber(usual) === exact ? usual : exact;
}

/**
 * The significant digits of a number and their power of ten, or undefined for any other token.
 *
 * @param {string} token
 */
function exactNumber(token) {
  const [, sign, whole, fraction = "", exponent = "0"] = NUMBER.exec(token) ?? [];
  if (!whole) return undefined;
  const digits = /[1-9](?:\d*[1-9])?/.exec(whole + fraction);
  if (!digits) return "0";
  return `${sign}0.${digits[0]}e${BigInt(exponent) + BigInt(whole.length - digits.index)}`;
}
