// Keeps the numbers of a JSON document that a JavaScript number cannot hold, such as 64-bit ids, when the document is rewritten.

/** Strings are matched too, so that digits inside them are not. */
const TOKEN = /"[^"\\]*(?:\\.[^"\\]*)*"|-?\d[\d.eE+-]*/g;

/** The same text for all spellings of one decimal number. */
function exactly(literal: string): string {
  const [, sign = "", whole = "", fraction = "", exponent = "0"] =
    /^(-?)(\d+)(?:\.(\d+))?(?:e(.+))?$/i.exec(literal) ?? [];
  const digits = (whole + fraction).replace(/^0+/, "");
  let end = digits.length;
  while (digits[end - 1] === "0") end--;
  return end === 0 ? "0" : `${sign}${digits.slice(0, end)}e${Number(exponent) - fraction.length + digits.length - end}`;
}

/** Writes each number of `document` as the originals have it, where reading them has rounded it. */
export function restoreNumbers(document: string, originals: string[]): string {
  const sources = new Map<number, Map<string, string>>();
  for (const literal of originals.flatMap((original) => original.match(TOKEN) ?? [])) {
    if (literal.startsWith('"')) continue;
    const read = Number(literal);
    if (!Number.isFinite(read) || (read === 0 && exactly(literal) !== "0")) {
      throw new RangeError(`a JavaScript number cannot hold ${literal}; use a codec of your own`);
    }
    sources.set(read, (sources.get(read) ?? new Map<string, string>()).set(exactly(literal), literal));
  }
  return document.replace(TOKEN, (token) => {
    const [literal = token, other] = sources.get(Number(token))?.values() ?? [];
    if (other !== undefined) {
      throw new RangeError(`a JavaScript number cannot tell ${literal} from ${other}; use a codec of your own`);
    }
    return exactly(literal) === exactly(token) ? token : literal;
  });
}
