// Keeps the numbers of a JSON document when it is rewritten: those that a JavaScript number cannot hold, such as 64-bit ids, and
// spellings such as `1.0`, which other languages read as another type than `1`.

/** Strings are matched too, so that digits inside them are not. */
export const TOKEN = /"[^"\\]*(?:\\.[^"\\]*)*"|-?\d[\d.eE+-]*/g;
const REMEDY = "use a codec of your own";
const TOKEN_OR_STRUCTURE = new RegExp(`${TOKEN.source}|[{}[\\]:]`, "g");
/** These two may also match inside a string. A double holds every number of up to 15 digits, within its range. */
const LONG_NUMBER = /(?:^|[\s:,[-])\d(?:[\d.]{15}|[\d.]*[eE][+-]?\d{3})/;
/** It begins with the digits, which lets the engine skip through other text. */
const LONG_INTEGER = /\d\d\d\d\d\d\d\d\d{8}(?<=(?:^|[\s:,[-])\d{16})/;

/** Whether reading this JSON may round one of its numbers. */
export function mayBeRounded(json: string): boolean {
  return LONG_NUMBER.test(json);
}

export function hasLongInteger(json: string): boolean {
  return LONG_INTEGER.test(json);
}

/** As `Digits.restoreAll`, but it passes a text without a long number at once, although rounding may have made one short. */
export function restoreLong(json: string, originals: string[], digits = new Digits(originals)): string {
  return (originals.length > 0 ? mayBeRounded(json) : hasLongInteger(json)) ? digits.restoreAll(json) : json;
}

/** The numbers of the documents that were read, by the doubles that they were read as. */
export class Digits {
  readonly #originals: string[];
  #literals: Map<number, string[]> | undefined;

  constructor(originals: string[]) {
    this.#originals = originals;
  }

  /**
   * Undoes the rounding of numbers, wherever they have moved, even that of 1.00000000000000000001 to 1.
   * Throws a `RangeError` for an integer beyond 2^53 that none of the originals has, because it may have been rounded somewhere else.
   */
  restoreAll(json: string): string {
    this.#literals ??= this.#index();
    const literals = this.#literals;
    return json.replace(TOKEN, (token) => {
      if (token[0] === '"') return token;
      const read = Number(token);
      const [literal, other] = literals.get(read) ?? [];
      if (other !== undefined)
        throw new RangeError(`a JavaScript number cannot tell ${literal} from ${other}; ${REMEDY}`);
      if (literal !== undefined) return isSameNumber(literal, token) ? token : literal;
      if (Math.abs(read) <= Number.MAX_SAFE_INTEGER || token.includes("e")) return token;
      const remedy = "write it to the key that this client read it from, as a string, or in JSON text of your own";
      throw new RangeError(`${token} is beyond 2^53, so it may have been rounded; ${remedy}`);
    });
  }

  #index(): Map<number, string[]> {
    const literals = new Map<number, string[]>();
    for (const literal of this.#originals.flatMap(numbersOf)) {
      const read = Number(literal);
      const known = literals.get(read);
      if (!known) literals.set(read, [literal]);
      // Two are enough to show that a number is ambiguous.
      else if (!isSameNumber(known[0] as string, literal)) known[1] ??= literal;
    }
    return literals;
  }
}

function numbersOf(json: string): string[] {
  return (json.match(TOKEN) ?? []).filter((token) => token[0] !== '"');
}

function isSameNumber(one: string, other: string): boolean {
  return one === other || exactly(one) === exactly(other);
}

/** The same text for all spellings of one decimal number. */
export function exactly(literal: string): string {
  const [, sign = "", whole = "", fraction = "", exponent = "0"] =
    /^(-?)(\d+)(?:\.(\d+))?(?:e(.+))?$/i.exec(literal) ?? [];
  const digits = (whole + fraction).replace(/^0+/, "");
  let end = digits.length;
  while (digits[end - 1] === "0") end--;
  return end === 0 ? "0" : `${sign}${digits.slice(0, end)}e${Number(exponent) - fraction.length + digits.length - end}`;
}

/** Writes each number of `document` as the originals have it. */
export function restoreNumbers(document: string, originals: string[]): string {
  for (const literal of originals.flatMap(numbersOf)) {
    const read = Number(literal);
    if (!Number.isFinite(read) || (read === 0 && exactly(literal) !== "0")) {
      throw new RangeError(`a JavaScript number cannot hold ${literal}; ${REMEDY}`);
    }
  }
  return restoreSpellings(new Digits(originals).restoreAll(document), originals);
}

/** Where a field has the same number as before. A new `1` in another field does not become `1.0`. */
export function restoreSpellings(document: string, originals: string[]): string {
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
