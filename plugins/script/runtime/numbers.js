// Reads the numbers that a double may not hold: those with an exponent, or with more than 15 digits.

/** Converting more digits takes quadratic time. */
const DIGITS_MAX = 400;

/**
 * An integer beyond 2^53 becomes a BigInt. Any other number is rounded.
 * @param {string} text
 * @returns {number | bigint}
 */
export function nearestNumber(text) {
  const number = Number(text) + 0; // Without a negative zero.
  const isLargeInteger = !Number.isSafeInteger(number) && text.length <= DIGITS_MAX && !/[.eE]/.test(text);
  return isLargeInteger ? BigInt(text) : number;
}

/**
 * The same, but throws if the number would be written back with another value.
 * @param {string} text
 * @returns {number | bigint}
 */
export function exactNumber(text) {
  const number = nearestNumber(text);
  const written = String(number);
  if (written === text || (Number.isFinite(Number(number)) && normalized(written) === normalized(text))) return number;
  throw new RangeError(`JavaScript would round its number ${text.slice(0, 40)}`);
}

/**
 * Makes an `exactNumber` for each sibling of one merge, in their order. A script finds 1e20 and 100000000000000000000n equal, but
 * they are written differently, so the order of the siblings would decide the result. It throws if two siblings differ in this way.
 * @returns {(sibling: number) => (text: string) => number | bigint}
 */
export function siblingNumbers() {
  /** @type {Map<number | bigint, number>} The first sibling that has each large number. */
  const first = new Map();
  return (sibling) => (text) => {
    const number = exactNumber(text);
    const double = Number(number);
    if (Math.abs(double) <= Number.MAX_SAFE_INTEGER || double < number || double > number) return number;
    const twin = typeof number === "bigint" ? double : BigInt(double);
    if ((first.get(twin) ?? sibling) < sibling) {
      throw new RangeError(`the siblings have ${text.slice(0, 40)} both as an integer and as a float`);
    }
    if (!first.has(number)) first.set(number, sibling);
    return number;
  };
}

/**
 * The significant digits and their power of ten.
 * @param {string} text
 * @returns {string}
 */
function normalized(text) {
  const [, whole = "", fraction = "", exponent = "0"] = /(\d+)(?:\.(\d+))?(?:[eE](.+))?/.exec(text) ?? [];
  const digits = whole + fraction;
  const first = digits.search(/[1-9]/);
  if (first < 0) return "0";
  let end = digits.length;
  while (digits[end - 1] === "0") end--;
  return `${digits.slice(first, end)}e${Number(exponent) + whole.length - first}`;
}
