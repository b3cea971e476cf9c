// Finds the parts of JSON arrays and objects, as offsets, so that a long list costs little beyond the items that are read.
//
// Invariant: takes valid JSON without white space around it. What a `Splitter` remembers changes only its speed.

const [QUOTE, COMMA, COLON, BACKSLASH] = [0x22, 0x2c, 0x3a, 0x5c];
const [OPEN_ARRAY, CLOSE_ARRAY, OPEN_OBJECT, CLOSE_OBJECT] = [0x5b, 0x5d, 0x7b, 0x7d];
/** V8 hashes a string of this length by its length alone, so looking it up is far cheaper than scanning it. */
const LONG_LENGTH = 16_384;
/** A container with this many parts so far is taken for a list, of which another version may be known. */
const LIST_PARTS_MIN = 64;
/** Enough text to find the same place in that version. */
const SAMPLE_LENGTH = 64;
/** A save has a list as it is stored, seen and edited, before it writes a fourth version. */
const VERSIONS_MAX = 3;
/** Beyond this, a native search for the end of a string is faster than a loop. */
const SHORT_STRING_LENGTH = 16;

/** The items of an array; of an object, its names and values in turn. */
export class Parts {
  readonly json: string;
  readonly length: number;
  /** The offsets of both brackets, and of the separators between them. */
  readonly #bounds: number[];

  constructor(json: string, bounds: number[] = scan(json)) {
    this.json = json;
    this.#bounds = bounds;
    this.length = bounds.length === 2 && this.run(0, 1) === "" ? 0 : bounds.length - 1;
  }

  get(index: number): string | undefined {
    return index >= 0 && index < this.length ? this.run(index, index + 1) : undefined;
  }

  slice(start = 0, end: number = this.length): string[] {
    const parts: string[] = [];
    for (let index = start; index < Math.min(end, this.length); index++) parts.push(this.run(index, index + 1));
    return parts;
  }

  /** A test of whether a part has the same text as one of `other`. Near the ends that the two share, it reads neither. */
  comparedWith(other: Parts): (index: number, otherIndex: number) => boolean {
    const [start, end] = equalEndsOf(this.json, other.json);
    const [bounds, otherBounds] = [this.#bounds, other.#bounds];
    const [tail, shift] = [this.json.length - end, other.json.length - this.json.length];
    return (index, otherIndex) => {
      const from = bounds[index] as number;
      const to = bounds[index + 1] as number;
      if (index === otherIndex && to < start) return true;
      const isShifted = otherBounds[otherIndex] === from + shift && otherBounds[otherIndex + 1] === to + shift;
      return (from >= tail && isShifted) || this.get(index) === other.get(otherIndex);
    };
  }

  /** The array with other text in place of some items. An empty text removes its item, and the index `length` appends. */
  replaced(texts: Map<number, string>): string {
    const runs: string[] = [];
    let start = 0;
    for (const index of Int32Array.from(texts.keys()).sort()) {
      runs.push(this.run(start, index), texts.get(index) as string);
      start = index + 1;
    }
    runs.push(this.run(start, this.length));
    return `[${runs.filter((run) => run !== "").join()}]`;
  }

  /**
   * Looks here, from the offset `from`, for the text that follows the separator at `at` in `json`. Returns where it is, and the
   * separators of `json` for as long as the two agree. Wherever equal text follows a separator, it has the same structure.
   */
  follow(json: string, at: number, from: number): { found: number; separators: number[] } {
    const found = this.json.indexOf(json.slice(at, at + SAMPLE_LENGTH), from);
    const first = this.#bounds.indexOf(found);
    if (first < 0) return { found: from, separators: [] };
    const end = found + equalStartOf(this.json.slice(found), json.slice(at));
    const count = longestRun(this.length - first, (_, to) => (this.#bounds[first + to - 1] as number) < end);
    return { found, separators: shifted(this.#bounds.slice(first + 1, first + count), at - found) };
  }

  /** The text of these parts, with the separators between them. */
  run(start: number, end: number): string {
    return start < end ? this.json.slice((this.#bounds[start] as number) + 1, this.#bounds[end]).trim() : "";
  }
}

/** Remembers the long arrays and objects that it has met, at any depth. Make one for each save. */
export class Splitter {
  readonly #long = new Map<string, Parts>();

  split(json: string): Parts {
    if (json.length < LONG_LENGTH) return new Parts(json);
    if (!this.#long.has(json)) scan(json, this.#long);
    return this.#long.get(json) ?? new Parts(json);
  }
}

/** The lengths of the beginning and the end that two texts share. They do not overlap. */
export function equalEndsOf(one: string, other: string): [start: number, end: number] {
  const start = equalStartOf(one, other);
  const rest = Math.min(one.length, other.length) - start;
  const fromEnd = (text: string, from: number, to: number) => text.slice(text.length - to, text.length - from);
  return [start, longestRun(rest, (from, to) => fromEnd(one, from, to) === fromEnd(other, from, to))];
}

function equalStartOf(one: string, other: string): number {
  return longestRun(Math.min(one.length, other.length), (from, to) => one.slice(from, to) === other.slice(from, to));
}

/** By bisection, because the engine compares two strings many times faster than a loop does. */
function longestRun(limit: number, isEqual: (from: number, to: number) => boolean): number {
  let [low, high] = [0, limit];
  while (low < high) {
    const middle = Math.ceil((low + high) / 2);
    if (isEqual(low, middle)) low = middle;
    else high = middle - 1;
  }
  return low;
}

/**
 * Returns the bounds of the outermost parts. Adds the long arrays and objects at every depth to `long`, and skips what it
 * shares with the longest lists that are there already: the texts of one save differ little.
 */
function scan(json: string, long?: Map<string, Parts>): number[] {
  const known = [...(long?.values() ?? [])].sort((one, other) => other.length - one.length).slice(0, VERSIONS_MAX);
  // The bounds of all open containers, and where those of each begin.
  const bounds: number[] = [];
  const firsts: number[] = [];
  let count = 0;
  let first = 0;
  // A search that fails reads all of a known list, so the next is in another list, and after a longer pause.
  let nextSearch = known.length > 0 ? 0 : json.length;
  let pause = SAMPLE_LENGTH;
  let [failures, followed] = [0, 0];
  for (let at = 0; at < json.length; at++) {
    const code = json.charCodeAt(at);
    if (code === QUOTE) at = endOfString(json, at);
    else if (code === COMMA || code === COLON) {
      bounds[count++] = at;
      if (at < nextSearch || count - first < LIST_PARTS_MIN) continue;
      const { found, separators } = (known[failures % known.length] as Parts).follow(json, at, followed);
      for (let index = 0; index < separators.length; index++) bounds[count++] = separators[index] as number;
      const skipped = (separators.at(-1) ?? at) - at;
      if (skipped < pause) [failures, pause] = [failures + 1, pause * 4];
      else followed = found;
      at += skipped;
      nextSearch = at + pause;
    } else if (code === OPEN_ARRAY || code === OPEN_OBJECT) {
      firsts.push(first);
      first = count;
      bounds[count++] = at;
    } else if (code === CLOSE_ARRAY || code === CLOSE_OBJECT) {
      bounds[count++] = at;
      const start = bounds[first] as number;
      if (long && at + 1 - start >= LONG_LENGTH) {
        const text = json.slice(start, at + 1);
        long.set(text, new Parts(text, shifted(bounds.slice(first, count), -start)));
      }
      if (first > 0) count = first;
      first = firsts.pop() ?? 0;
    }
  }
  bounds.length = count;
  return bounds;
}

function shifted(offsets: number[], shift: number): number[] {
  for (let index = 0; index < offsets.length; index++) offsets[index] = (offsets[index] as number) + shift;
  return offsets;
}

function endOfString(json: string, start: number): number {
  for (let at = start + 1; at < start + SHORT_STRING_LENGTH; at++) {
    const code = json.charCodeAt(at);
    if (code === QUOTE) return at;
    if (code === BACKSLASH) at++;
  }
  for (let end = json.indexOf('"', start + 1); end >= 0; end = json.indexOf('"', end + 1)) {
    let backslashes = 0;
    while (json.charCodeAt(end - 1 - backslashes) === BACKSLASH) backslashes++;
    if (backslashes % 2 === 0) return end;
  }
  return json.length;
}
