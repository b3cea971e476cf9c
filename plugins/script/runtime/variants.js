// Applies a script's rules in a bucket that merges edits, where the siblings differ only in the conflicting fields.
//
// Invariant: a field that is in no conflict reaches no rule, so it cannot keep the siblings.

import { below, both, combine, isObject, part, Unmergeable } from "../rules/rules.js";
import { native } from "./native.js";
import { exactNumber } from "./numbers.js";
import { UnfitValue } from "./script.js";
import { brief } from "./shape.js";

/** @typedef {import("../rules/rules.js").Definition} Definition */
/** @typedef {import("./shape.js").Shape} Shape */

/** A number that JavaScript would round is read as a string that starts with this. No field that has one is chosen. */
const INEXACT = "rejoin:inexact-number:";
const ANY = { any: true };

export class VariantMerge {
  /**
   * @param {import("./script.js").Script} script
   * @param {import("./script.js").Call} call
   */
  constructor(script, call) {
    this.script = script;
    this.call = call;
    this.hasInexact = false;
    /** Whether a field without a result is left out, so that the node can still use the others. */
    this.skipsUndecided = false;
    this.hasDecided = false;
  }

  /**
   * The result may lack fields that are in no conflict, and those for which their rule has no result.
   * @param {Definition} rule
   * @param {ArrayBuffer[]} siblings
   * @returns {string}
   */
  run(rule, siblings) {
    const onNumber = (/** @type {string} */ text) => {
      try {
        return exactNumber(text);
      } catch {
        this.hasInexact = true;
        return /** @type {any} */ (INEXACT + text);
      }
    };
    const attempt = () => {
      const documents = siblings.map((sibling) => native.parse(sibling, onNumber));
      return native.write(this.merge(rule, this.script.domain.values, documents) ?? {});
    };
    try {
      return attempt();
    } catch (error) {
      this.skipsUndecided = true;
      const partial = attempt();
      if (!this.hasDecided) throw error;
      return partial;
    }
  }

  /**
   * Descends as far as the node does when it takes the fields from the result.
   * @param {Definition} given
   * @param {Shape} shape
   * @param {any[]} values
   * @returns {unknown}
   */
  merge(given, shape, values) {
    const rule = given.movable?.list ?? given;
    const [first] = values;
    const texts = [...new Set(values.map((value) => native.write(value)))];
    const inexact = this.hasInexact && texts.find((text) => text.includes(INEXACT));
    // It stays in the result, because the node may tell apart what is equal here, such as 1 and 1.0.
    if (texts.length === 1) return inexact ? undefined : first;
    const { kind, inner = rule, field = "" } = rule;
    const agree = (/** @type {(value: any) => unknown} */ names) => new Set(values.map((value) => native.write(names(value)))).size === 1;
    if ((kind === "record" || rule.layout === "auto" || rule.layout === "latest") && values.every(isObject) && agree(Object.keys)) {
      for (const name of Object.keys(first)) {
        const within = /** @type {Shape} */ (part(shape.fields, name) ?? shape.rest ?? ANY);
        const merged = this.member(rule.fields?.get(name) ?? inner, within, values, name, () => `.${name.slice(0, 40)}`);
        if (merged === undefined) delete first[name];
        else first[name] = merged;
      }
      return first;
    }
    const ids = (/** @type {unknown[]} */ items) => items.map((item) => part(item, field) ?? null);
    if (kind === "byId" && values.every(Array.isArray) && agree(ids) && areIds(ids(first))) {
      const items = ids(first).map((id, index) => this.member(inner, shape.items ?? ANY, values, index, () => `[${field}=${brief(id)}]`));
      return items.filter((item) => item !== undefined);
    }
    if (inexact) throw new Unmergeable(`has the number ${inexact.split(INEXACT)[1]?.split('"')[0]?.slice(0, 40)}, which JavaScript would round`);
    const chosen = this.choose(rule, shape, texts);
    this.hasDecided = true;
    return chosen;
  }

  /**
   * @param {Definition} rule
   * @param {Shape} shape
   * @param {any[]} parents
   * @param {string | number} name
   * @param {() => string} step For the path in an error.
   * @returns {unknown}
   */
  member(rule, shape, parents, name, step) {
    const values = parents.map((parent) => parent[name]);
    if (!this.hasInexact && values.every((value) => value === values[0])) return values[0];
    try {
      return this.merge(rule, shape, values);
    } catch (error) {
      if (this.skipsUndecided && !(error instanceof ReferenceError)) return undefined;
      throw below(error, step());
    }
  }

  /**
   * Merges the values of one field as if they were whole siblings, with the same checks.
   * @param {Definition} rule
   * @param {Shape} shape
   * @param {string[]} texts
   * @returns {unknown}
   */
  choose(rule, shape, texts) {
    /** @type {import("../rules/rules.js").InnerRule} */
    const merge = (a, b, call) => {
      if (rule.kind === "edited") throw new Unmergeable(`was changed to ${both(a, b)}; to take the later save, replace \`edited\` with \`latest\``);
      // Here null is somebody's edit, so it yields only to a rule that chooses.
      return rule.kind === "same" ? rule.join(a, b, undefined, call) : combine(rule, a, b, undefined, call);
    };
    const script = Object.assign(Object.create(this.script), { module: { merge }, domain: { ...this.script.domain, values: shape, upgrades: false } });
    try {
      return native.parse(script.merge(texts, this.call), exactNumber);
    } catch (error) {
      throw error instanceof UnfitValue ? new Unmergeable(`cannot be merged: ${error.message}`) : error;
    }
  }
}

/** @type {(ids: unknown[]) => boolean} */
function areIds(ids) {
  return !ids.includes(null) && new Set(ids.map((id) => native.write(id))).size === ids.length;
}
