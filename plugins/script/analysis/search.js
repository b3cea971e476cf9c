// Looks for siblings on which a script's `merge` breaks a law.
//
// It runs inside the engine, where a case costs a small part of what it costs a node. It decides nothing: what it finds becomes a
// sample of the plugin, and the node's law check gives the grade.

import { native } from "../runtime/native.js";
import { Generator, Place } from "./generator.js";

/** @typedef {import("../runtime/script.js").Script} Script */

/** The samples that are kept for the node's own search, which learns the script's words from them. */
const SEEDS_MAX = 4;
const SEED_BYTES_MAX = 400;
/** Cases with unusual numbers at one place, and the places that get them. */
const PROBES = 32;
const PROBED_PLACES_MAX = 12;

export class Search {
  /**
   * @param {Script} script
   * @param {unknown[]} examples
   * @param {import("./source.js").Vocabulary} vocabulary
   */
  constructor(script, examples, vocabulary) {
    this.script = script;
    this.root = new Place(script.domain.values, examples, vocabulary);
    this.generator = new Generator(vocabulary);
    this.unseenWords = vocabulary.words;
    this.seedCount = 0;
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
    const places = this.root.all().filter(({ shape }) => shape.number);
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
    const [key, values] = this.generator.next(this.root, false);
    try {
      return !native.bounded(() => this.breaksLaw([key, ...values.map((value) => native.write(value))]));
    } catch (error) {
      return !(error instanceof TypeError || error instanceof RangeError);
    }
  }

  /**
   * Tries one case. Returns it, as a key and its siblings, if it should become a sample. Throws on a ReferenceError.
   * @returns {{ sample: string[], isBroken: boolean } | undefined}
   */
  next() {
    const [key, values] = this.generator.next(this.root, true);
    const sample = [key, ...values.map((value) => native.write(value))];
    try {
      if (native.bounded(() => this.breaksLaw(sample))) return { sample, isBroken: true };
    } catch (error) {
      if (!(error instanceof ReferenceError)) return undefined; // The siblings would be kept.
      throw `${this.script.explain(error)}, merging ${sample.slice(1).join(", ").slice(0, SEED_BYTES_MAX)}`;
    }
    const text = sample.slice(1).join();
    const unseen = this.seedCount < SEEDS_MAX && text.length <= SEED_BYTES_MAX && this.unseenWords.filter((word) => !text.includes(word));
    if (!unseen || unseen.length === this.unseenWords.length) return undefined;
    this.unseenWords = unseen;
    this.seedCount++;
    return { sample, isBroken: false };
  }

  /**
   * @param {string[]} sample
   * @returns {boolean}
   */
  breaksLaw([key = "", a = "", b = "", c = ""]) {
    const merge = (/** @type {string[]} */ ...siblings) => this.script.merge(siblings, { key, params: {} });
    const both = merge(a, b);
    return both !== merge(b, a) || merge(both, a) !== both || merge(both, c) !== merge(a, merge(b, c)) || merge(both, both) !== both;
  }
}
