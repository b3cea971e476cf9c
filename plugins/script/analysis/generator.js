// Makes the siblings of one case of the search, from a script's shape, its examples and the constants of its code.
//
// Most faults need related values at the same place of several siblings: equal, or on either side of a constant. So each place
// draws from a small pool that lasts for the case.

import { hardNumbers } from "./hard-numbers.js";
import { inferredShape, isObject, valuesUnder } from "./inference.js";

/** @typedef {import("../runtime/shape.js").Shape} Shape */
/** @typedef {import("./source.js").Vocabulary} Vocabulary */

/** Limits of lists and strings that are tried. */
const LENGTH_MAX = 1100;
/** The first two round to the same double, and the last has more digits. */
const LARGE_INTEGERS = [2n ** 53n, 2n ** 53n + 1n, 10n ** 18n];
/** Where a script takes any value. */
const SCALARS = [null, true, false, 0, 1, 2, "", "a", "b"];

/** One place of a document, with what the examples have there. */
export class Place {
  /**
   * @param {Shape} shape
   * @param {unknown[]} seen
   * @param {Vocabulary} vocabulary
   */
  constructor(shape, seen, vocabulary) {
    this.isAny = Boolean(shape.any);
    this.shape = shape.any ? inferredShape(seen, vocabulary) : shape;
    const { items, fields = {}, rest } = this.shape;
    const objects = seen.filter(isObject);
    const isOther = (/** @type {string} */ name) => !Object.hasOwn(fields, name);
    this.strings = [...new Set(seen.filter((value) => typeof value === "string"))];
    this.numbers = [...new Set(seen.filter((value) => typeof value === "number"))];
    this.names = [...new Set(objects.flatMap((object) => Object.keys(object).filter(isOther)))];
    this.kinds = Object.keys(this.shape).filter((kind) => kind !== "required" && kind !== "rest");
    /** @type {Place | undefined} */
    this.items = items && new Place(items, seen.filter((value) => Array.isArray(value)).flat(), vocabulary);
    /** @type {Place | undefined} */
    this.rest = rest && new Place(rest, valuesUnder(objects, isOther), vocabulary);
    /** @type {[string, Place][]} */
    this.fields = Object.entries(fields).map(([name, field]) => {
      const values = valuesUnder(objects, (other) => other === name);
      return [name, new Place(field, values, vocabulary)];
    });
  }

  /**
   * This place and those inside it, unless they take any value.
   * @returns {Place[]}
   */
  all() {
    const inner = [this.items, this.rest, ...this.fields.map(([, field]) => field)];
    return this.isAny ? [] : [this, ...inner.flatMap((place) => place?.all() ?? [])];
  }

  /**
   * @param {Generator} generator
   * @returns {unknown}
   */
  draw(generator) {
    return generator.value(this);
  }
}

export class Generator {
  /**
   * @param {Vocabulary} vocabulary
   * @param {boolean} isHard Whether its cases have hard numbers.
   */
  constructor(vocabulary, isHard = false) {
    this.isHard = isHard;
    this.words = vocabulary.words;
    this.names = [...new Set([...vocabulary.words, ...vocabulary.fields])];
    this.constants = vocabulary.numbers.filter((number) => number !== 0 && number !== 1);
    this.state = 1;
    /** @type {Map<object, any>} */
    this.pools = new Map();
    /** One place of a case may have a long list. */
    this.mayBeLong = false;
    /** Whether the case takes the values of each pool in turn, because a cycle needs three that differ. */
    this.takesTurns = false;
    /** @type {"none" | "some" | "shared"} Which places of the case get hard numbers. With shared ones, fields can swap their values. */
    this.hardness = "none";
    /** Inside that list, the number of the item. */
    this.item = -1;
  }

  /**
   * A key and three values.
   * @param {Pick<Place, "draw">} root
   * @param {boolean} mayBeLong
   * @returns {[string, unknown[]]}
   */
  next(root, mayBeLong) {
    this.pools.clear();
    this.mayBeLong = mayBeLong;
    this.hardness = this.isHard ? this.pick(["some", "some", "shared"]) : "none";
    this.takesTurns = this.oneIn(3);
    return [this.oneIn(2) ? "key" : this.pick(this.variants(this.word(["key"]), "key")), [0, 1, 2].map(() => root.draw(this))];
  }

  /** @param {number} bound */
  below(bound) {
    this.state = (this.state * 48271) % 2147483647;
    return this.state % bound;
  }

  /** @param {number} count */
  oneIn(count) {
    return this.below(count) === 0;
  }

  /**
   * @template T
   * @param {T[]} choices
   * @returns {T}
   */
  pick(choices) {
    return /** @type {T} */ (choices[this.below(choices.length)]);
  }

  /**
   * @template T
   * @param {T[]} choices
   * @returns {T}
   */
  take(choices) {
    if (!this.takesTurns) return this.pick(choices);
    const left = this.pool(choices, () => /** @type {T[]} */ ([]));
    if (!left.length) left.push(...choices);
    return /** @type {T} */ (left.splice(this.below(left.length), 1)[0]);
  }

  /**
   * @template T
   * @param {object} owner
   * @param {() => T} make
   * @returns {T}
   */
  pool(owner, make) {
    if (!this.pools.has(owner)) this.pools.set(owner, make());
    return this.pools.get(owner);
  }

  /**
   * @param {Place} place
   * @returns {unknown}
   */
  value(place) {
    const kind = place.isAny && this.oneIn(6) ? "any" : this.pick(place.kinds);
    switch (kind) {
      case "fields":
        return this.object(place);
      case "items":
        return this.repeat(place, () => this.value(/** @type {Place} */ (place.items)));
      case "string":
      case "date":
        return this.string(place.strings, this.words);
      case "words":
        return this.take(place.shape.words ?? []);
      case "number":
      case "integer":
        return this.number(place, kind === "integer");
      case "bigint":
        return this.pick(LARGE_INTEGERS);
      case "negative":
        return -1 - this.below(2);
      case "boolean":
        return this.oneIn(2);
      case "null":
        return null;
      default:
        return this.pick([...SCALARS, [], [this.pick(SCALARS)], {}, { a: this.pick(SCALARS) }]);
    }
  }

  /**
   * @param {Place} place
   * @returns {Record<string, unknown>}
   */
  object(place) {
    /** @type {Record<string, unknown>} */
    const object = {};
    const { rest, shape } = place;
    if (rest) {
      this.repeat(place, () => {
        const name = this.string(place.names, this.names);
        if (!Object.hasOwn(shape.fields ?? {}, name)) object[name] = this.value(rest);
      });
    }
    for (const [name, field] of place.fields) {
      if (shape.required?.includes(name) || this.oneIn(2)) object[name] = this.value(field);
    }
    return object;
  }

  /**
   * A few items. Now and then, so many that one list, or only a union of lists, passes a constant.
   * @template T
   * @param {Place} place
   * @param {() => T} make
   * @returns {T[]}
   */
  repeat(place, make) {
    const limit = this.pool(place, () => {
      const constant = Math.floor(this.constant(12));
      // Each size gets about the same share of the time.
      const isLong = this.mayBeLong && constant <= LENGTH_MAX && this.oneIn(4 + (constant >> 1));
      if (isLong) this.mayBeLong = false;
      return isLong ? constant : 0;
    });
    const outer = this.item;
    if (!limit || outer >= 0) return Array.from({ length: this.pick([0, 1, 1, 1, 2, 2, 3]) }, make);
    const length = this.pick([1, (limit >> 1) + 1, (limit >> 1) + 1, limit - 1, limit, limit + 1]);
    const first = this.pick([0, limit >> 2, (limit >> 1) + 1, limit + 1, 2 * limit + 2]);
    const items = Array.from({ length }, (_, index) => {
      this.item = first + index;
      return make();
    });
    this.item = outer;
    return items;
  }

  /** @param {number} usual */
  constant(usual) {
    return this.constants.length ? this.pick(this.constants) : usual;
  }

  /**
   * @param {string[]} usual
   * @param {string[]} words
   */
  word(usual, words = this.words) {
    return this.pick(words.length ? words : usual);
  }

  /**
   * A word as the whole of a string, and as its beginning, its end and its middle.
   * @param {string} word
   * @param {string} other
   */
  variants(word, other) {
    return [word, word + other, other + word, other + word + other];
  }

  /**
   * @param {string[]} seen
   * @param {string[]} words
   * @returns {string}
   */
  string(seen, words) {
    const pool = this.pool(seen, () => {
      const usual = seen.length ? seen : ["a", "b"];
      const [one, other] = [this.pick(usual), this.pick(usual)];
      switch (this.below(words.length ? 12 : 8)) {
        case 0:
          return [one];
        case 1:
          return [one, one.toUpperCase(), this.pick([one.toLowerCase(), ` ${one}`, `${one} `, ""])];
        case 2:
          return [0, 1, 2].map(() => one.replace(/\d+/g, (digits) => this.pick([digits, this.pick(["1", "2", "9", "10"]).padStart(digits.length, "0")])));
        case 3: {
          const length = Math.min(this.constant(8), LENGTH_MAX);
          return [one, ...["a", "b"].map((end) => one.padEnd(length - this.below(2), "x") + end)];
        }
        case 4:
          return [`${one}a`, `${one}b`, other];
        case 5:
        case 6:
        case 7:
          return [one, other, this.pick(usual)];
        case 8:
          return [one, this.word(usual, words)];
        case 9:
          return [one, this.word(usual, words), this.word(usual, words)];
        default: {
          const word = this.word(usual, words);
          const form = this.below(4);
          return [one, ...[one, "z"].map((part) => this.variants(word, part)[form] ?? word)];
        }
      }
    });
    return this.item < 0 ? this.take(pool) : `${pool[0]}${this.item}`;
  }

  /**
   * @param {Place} place
   * @param {boolean} isInteger
   * @returns {number}
   */
  number(place, isInteger) {
    const { numbers } = place;
    const pool = this.pool(numbers, () => {
      const usual = numbers.length ? numbers : [1, 2];
      if (this.hardness === "shared" || (this.hardness === "some" && !this.oneIn(3))) {
        const draw = () => hardNumbers(this, this.pick(usual));
        const fits = (/** @type {number} */ number) =>
          Math.abs(number) <= Number.MAX_SAFE_INTEGER && (number >= 0 || !place.shape.unsigned) && (!isInteger || Number.isInteger(number));
        const hard = (this.hardness === "shared" ? this.pool(this, draw) : draw()).filter(fits);
        if (hard.length > 1) return hard;
      }
      const limit = this.constant(100) * this.pick([1, 1, 1, 1, 1, 1, 1000]);
      const base = this.pick([0, this.pick(usual)]);
      const choices = [
        [this.pick(usual)],
        [0, 1, 2],
        [base + 1, base + 2],
        [this.pick(usual), this.pick(usual), this.pick(usual)],
        [2, 9, 10, 100],
        [limit - 1, limit, limit + 1],
        [base, limit, limit + 1, 2 * limit],
        [base, base + (limit * 2) / 3, base + (limit * 4) / 3],
        [base, base + limit, base + limit + 1, base + limit / 2 + 1],
      ];
      const sign = numbers.some((number) => number < 0) && this.oneIn(3) ? -1 : 1;
      const isWhole = isInteger || (usual.every(Number.isInteger) && Number.isInteger(limit));
      const drawn = this.pick(choices).map((number) => sign * (isWhole ? Math.round(number) : number));
      // A tie of -1 with 1 is a fault for the search to report, and no sign that the script was not written for negative numbers.
      return place.kinds.includes("negative") ? drawn.map((number) => (number === 1 || number === 2 ? number + 2 : number)) : drawn;
    });
    return this.item < 0 || pool.length > 2 ? this.take(pool) : (pool[0] ?? 0) + this.item;
  }
}
