// Keeps the numbers of a JSON document when it is rewritten: those that a JavaScript number cannot hold, such as 64-bit ids, and
// spellings such as `1.0`, which other languages read as another type than `1`.

/** Strings are matched too, so that digits inside them are not. */
export const TOKEN = /"[^"\\]*(?:\\.[^"\\]*)*"|-?\d[\d.eE+-]*/g;
const TOKEN_OR_STRUCTURE = new RegExp(`${TOKEN.source}|[{}[\\]:]`, "g");

/** The same text for all spellings of one decimal number. */
function exactly(literal: string): string {
  const [, sign = "", whole = "", fraction = "", exponent = "0"] =
    /^(-?)(\d+)(?:\.(\d+))?(?:e(.+))?$/i.exec(literal) ?? [];
  const digits = (whole + fraction).replace(/^0+/, "");
  let end = digits.length;
  while (digits[end - 1] === "0") end--;
  return end === 0 ? "0" : `${sign}${digits.slice(0, end)}e${Number(exponent) - fraction.length + digits.length - end}`;
}

/** Writes each number of `document` as the originals have it. */
export function restoreNumbers(document: string, originals: string[]): string {
  return restoreSpellings(restoreDigits(document, originals), originals);
}

/** Where reading has rounded a number, wherever it has moved. */
function restoreDigits(document: string, originals: string[]): string {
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

/** Where a field has the same number as before. A new `1` in another field does not become `1.0`. */
function restoreSpellings(document: string, originals: string[]): string {
  const paths = new Map<string, number>();
  const spellings = new Map<string, string[]>();
  for (const original of originals) {
    replaceNumbers(original, paths, (place, literal) => {
      const literals = spellings.get(place) ?? [];
      literals.push(literal);
      spellings.set(place, literals);
      return literal;
    });
  }
  // The elements of an array share their place, and take its spellings in order.
  for (const literals of spellings.values()) literals.reverse();
  return replaceNumbers(document, paths, (place, literal) => spellings.get(place)?.pop() ?? literal);
}

/**
 * A number's place is its value and the fields that lead to it. Indexes do not count, because elements move. `paths` numbers
 * the paths, so that a place is short at any depth.
 */
function replaceNumbers(
  document: string,
  paths: Map<string, number>,
  replace: (place: string, literal: string) => string,
): string {
  const containers: number[] = [];
  let [path, lastString] = [0, '""'];
  const descend = (step: string) => {
    const name = `${containers.at(-1)}${step}`;
    path = paths.get(name) ?? paths.size + 1;
    paths.set(name, path);
  };
  return document.replace(TOKEN_OR_STRUCTURE, (token) => {
    if (token === "{" || token === "[") containers.push(path);
    if (token === "[") descend("[]");
    else if (token === ":") descend(`.${JSON.parse(lastString)}`);
    else if (token === "}" || token === "]") path = containers.pop() ?? 0;
    else if (token.startsWith('"')) lastString = token;
    else if (token !== "{") return replace(`${path} ${exactly(token)}`, token);
    return token;
  });
}
