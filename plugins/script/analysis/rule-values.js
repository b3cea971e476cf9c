// Makes values for a rule of the module "rejoin", so that a script needs no examples. Most of them merge.

import { Place } from "./generator.js";
import { isObject } from "./inference.js";

/** @typedef {import("./generator.js").Generator} Generator */

/** One case draws from one family, because a rule keeps the siblings if it cannot compare them. @type {unknown[][]} */
const SCALARS = [
  [0, 1, 2, 10],
  ["a", "b", "c"],
  [false, true],
];
/** @type {unknown[][]} */
const TIMES = [
  [1, 2, 2, 10],
  ["2026-01-15T12:00:00Z", "2026-01-15 10:00:00-05:00", "2026-01-15T15:00:00.000Z"],
];
const NAMES = ["a", "b"];
/** Of a wide record about so many fields are drawn, so that a sample stays within the fuel of a call. */
const FIELDS_USUAL = 5;

/** What `Place` is for a shape. */
export class RulePlace {
  /**
   * @param {import("./rule-shape.js").Site} site
   * @param {import("./source.js").Vocabulary} vocabulary
   */
  constructor(site, vocabulary) {
    this.site = site;
    this.own = site.rule.kind === "own" ? new Place(site.ownShape, site.seen, vocabulary) : undefined;
    // No rule passes null on.
    if (this.own) this.own.kinds = this.own.kinds.filter((kind) => kind !== "null");
    /** @type {RulePlace | undefined} */
    this.inner = site.inner && new RulePlace(site.inner, vocabulary);
    /** @type {[string, RulePlace][]} */
    this.fields = site.fields.map(([name, field]) => [name, new RulePlace(field, vocabulary)]);
    this.leadsToOwn = site.has("own");
  }

  /** @returns {[string, Place][]} The path and the place of each function of the user's. */
  owners() {
    if (this.own) return [[this.site.path, this.own]];
    return [this.inner, ...this.fields.map(([, field]) => field)].flatMap((place) => place?.owners() ?? []);
  }

  /** @returns {Place[]} */
  all() {
    return this.owners().flatMap(([, place]) => place.all());
  }

  /**
   * @param {Generator} generator
   * @returns {unknown}
   */
  draw(generator) {
    const { rule, seen } = this.site;
    const family = (/** @type {unknown[][]} */ families) => generator.pool(this, () => (seen.length ? seen : generator.pick(families)));
    switch (rule.kind) {
      case "own":
        return this.own?.draw(generator);
      case "record":
        return this.drawRecord(generator);
      case "byId":
        return NAMES.filter(() => !generator.oneIn(3)).map((id) => {
          const item = this.inner?.draw(generator);
          return { ...(isObject(item) ? item : { value: item }), [rule.field ?? ""]: id };
        });
      case "steps":
        return generator.pick(rule.steps ?? []);
      case "same":
      case "edited":
        return generator.pool(this.site, () => generator.pick(family(SCALARS)));
      case "time":
        return generator.pick(family(TIMES));
      case "newest":
        return seen.length ? generator.pick(seen) : { value: generator.pick(NAMES), [rule.field ?? ""]: generator.pick(family(TIMES)) };
      case "union":
        return seen.length ? generator.pick(seen) : Array.from({ length: generator.below(3) }, () => generator.pick(family(SCALARS)));
      default:
        return generator.pick(family(SCALARS));
    }
  }

  /**
   * @param {Generator} generator
   * @returns {Record<string, unknown>}
   */
  drawRecord(generator) {
    const { inner, fields, site } = this;
    const usual = inner?.site.rule.kind === "same" && fields.length ? [] : NAMES;
    const others = (site.otherNames.length ? site.otherNames.slice(0, 3) : usual).filter((name) => !site.rule.fields?.has(name));
    const all = [...others.map((name) => /** @type {[string, RulePlace]} */ ([name, inner])), ...fields];
    const isDrawn = (/** @type {RulePlace} */ place) => {
      if (place.leadsToOwn) return !generator.oneIn(6);
      // The search's fuel goes to the user's own functions.
      return generator.below(Math.max(all.length, FIELDS_USUAL + 1)) < (this.leadsToOwn ? 1 : FIELDS_USUAL);
    };
    return Object.fromEntries(all.filter(([, place]) => isDrawn(place)).map(([name, place]) => [name, place.draw(generator)]));
  }
}
