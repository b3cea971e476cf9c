// Looks for siblings on which a script's `merge` breaks a law.
//
// It runs inside the engine, where a case costs a small part of what it costs a node. It decides nothing: what it finds becomes a
// sample of the plugin, and the node's law check gives the grade.

import { native } from "../runtime/native.js";
import { Generator } from "./generator.js";

/** @typedef {import("../runtime/script.js").Script} Script */
/** @typedef {import("./generator.js").Place} Place */
/** @typedef {{ sample: string[], ancestor?: string }} Case A key and its siblings, and their ancestor. */

/** The samples that are kept for the node's own search, which learns the script's words from them. */
const SEEDS_MAX = 4;
const SEED_BYTES_MAX = 400;
/** Values are drawn this often for the samples of a rule, and each sample has at most so many characters. */
const SAMPLE_DRAWS_MAX = 64;
const SAMPLE_LENGTH_MAX = 6 * 1024;
/** Cases with unusual numbers at one place, and the places that get them. */
const PROBES = 32;
const PROBED_PLACES_MAX = 12;
/** Every third case has hard numbers, up to this many. More would take their fuel from the faults that need a long search. */
const HARD_CASES_MAX = 200;

export class Search {
  /**
   * @param {Script} script
   * @param {Pick<Place, "all" | "draw">[]} roots
   * @param {import("./source.js").Vocabulary} vocabulary
   * @param {boolean} isThreeWay
   */
  constructor(script, roots, vocabulary, isThreeWay) {
    this.script = script;
    /** @type {Script} The same without the check of shapes, which is a third of the cost of a case. */
    this.unchecked = Object.assign(Object.create(script), { domain: { ...script.domain, values: { any: true } } });
    this.roots = roots;
    this.isThreeWay = isThreeWay;
    this.drawCount = 0;
    this.generator = new Generator(vocabulary);
    this.hardGenerator = new Generator(vocabulary, true);
    this.hardCasesLeft = roots.some((root) => root.all().some(({ shape }) => shape.number || shape.integer)) ? HARD_CASES_MAX : 0;
    this.unseenWords = vocabulary.words;
    this.seedCount = 0;
  }

  /** @returns {string[][]} A few cases that merge. */
  mergingSamples() {
    const samples = [];
    for (let draws = 0; draws < SAMPLE_DRAWS_MAX && samples.length < SEEDS_MAX; draws++) {
      const siblings = this.draw(false).sample.slice(1);
      try {
        native.bounded(() => this.script.merge(siblings, { key: "key", params: {} }));
        if (siblings.join().length <= SAMPLE_LENGTH_MAX) samples.push(["key", ...siblings]);
      } catch {
        // The siblings would be kept.
      }
    }
    return samples;
  }

  /**
   * @param {boolean} mayBeLong
   * @param {Generator} generator
   * @returns {Case}
   */
  draw(mayBeLong, generator = this.generator) {
    const { roots } = this;
    const root = /** @type {Place} */ (roots[this.drawCount++ % roots.length]);
    const [key, values] = generator.next(root, mayBeLong);
    const sample = [key, ...values.map((value) => native.write(value))];
    if (!this.isThreeWay || generator.oneIn(4)) return { sample };
    return { sample, ancestor: native.write(generator.oneIn(3) ? generator.pick(values) : root.draw(generator)) };
  }

  /** Excludes negative numbers where no example has one, and the script was not written for them. */
  excludeNegatives() {
    for (const place of this.numericPlaces()) {
      if (place.numbers.every((number) => number >= 0) && !this.survives(place, "negative")) place.shape.unsigned = true;
    }
  }

  /** Lets large integers, such as 64-bit ids, stand wherever the script handles them as it does other numbers. */
  admitLargeIntegers() {
    for (const place of this.numericPlaces().filter(({ shape }) => !shape.bigint)) {
      place.shape.bigint = true;
      place.shape.bigint = this.survives(place, "bigint");
    }
  }

  /** @returns {Place[]} */
  numericPlaces() {
    const places = this.roots.flatMap((root) => root.all()).filter(({ shape }) => shape.number);
    return places.slice(0, PROBED_PLACES_MAX);
  }

  /**
   * Whether the laws hold in a few cases that have one more kind of value at a place.
   * @param {Place} place
   * @param {string} kind
   * @returns {boolean}
   */
  survives(place, kind) {
    place.kinds.push(kind);
    let probes = 0;
    while (probes < PROBES && this.survivesCase()) probes++;
    place.kinds.pop();
    return probes === PROBES;
  }

  /** @returns {boolean} */
  survivesCase() {
    const drawn = this.draw(false);
    try {
      return !native.bounded(() => this.breaksLaw(drawn));
    } catch (error) {
      return !(error instanceof TypeError || error instanceof RangeError);
    }
  }

  /**
   * Tries one case. Returns it if it should become a sample. Throws on a ReferenceError.
   * @returns {Case & { isBroken: boolean } | undefined}
   */
  next() {
    const isHard = this.drawCount % 3 === 0 && this.hardCasesLeft-- > 0;
    const drawn = isHard ? this.draw(false, this.hardGenerator) : this.draw(true);
    const { sample } = drawn;
    const text = sample.slice(1).join();
    const unseen = !isHard && this.seedCount < SEEDS_MAX && text.length <= SEED_BYTES_MAX && this.unseenWords.filter((word) => !text.includes(word));
    const isSeed = unseen && unseen.length < this.unseenWords.length;
    if (!isSeed && !this.isSuspect(drawn)) return undefined;
    try {
      if (native.bounded(() => this.breaksLaw(drawn))) return { ...drawn, isBroken: true };
    } catch (error) {
      if (!(error instanceof ReferenceError)) return undefined; // The siblings would be kept.
      throw `${this.script.explain(error)}, merging ${sample.slice(1).join(", ").slice(0, SEED_BYTES_MAX)}`;
    }
    if (!isSeed) return undefined;
    this.unseenWords = unseen;
    this.seedCount++;
    return { sample, isBroken: false };
  }

  /**
   * @param {Case} drawn
   * @returns {boolean}
   */
  isSuspect(drawn) {
    try {
      return native.bounded(() => this.breaksLaw(drawn, this.unchecked));
    } catch (error) {
      return error instanceof ReferenceError;
    }
  }

  /**
   * @param {Case} drawn
   * @param {Script} script
   * @returns {boolean}
   */
  breaksLaw({ sample: [key = "", a = "", b = "", c = ""], ancestor }, script = this.script) {
    const merge = (/** @type {string[]} */ ...siblings) => script.merge(siblings, { key, params: {} }, ancestor);
    const both = merge(a, b);
    if (both !== merge(b, a) || both !== merge(both, this.drawCount % 4 ? a : both)) return true;
    const all = merge(both, c);
    return all !== merge(a, merge(b, c)) || all !== merge(merge(c, a), b);
  }
}
