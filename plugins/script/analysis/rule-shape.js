// The shape of the values that a rule of the module "rejoin" takes.
//
// The module's rules check their own values. So a resolver needs a shape only where a function of the user's stands, while a
// data type needs one everywhere, for its `apply` and its `view`.

import { inferredShape, isObject, valuesUnder } from "./inference.js";

/** @typedef {import("../rules/rules.js").Definition} Definition */
/** @typedef {import("../runtime/shape.js").Shape} Shape */
/** @typedef {import("./source.js").Vocabulary} Vocabulary */

/** A rule at one place of a document, with what the examples have there. */
export class Site {
  /**
   * @param {Definition} rule
   * @param {unknown[]} values
   * @param {string} path
   */
  constructor(rule, values, path = "") {
    const { kind, fields = new Map(), inner } = rule;
    const objects = values.filter(isObject);
    const isOther = (/** @type {string} */ name) => !fields.has(name);
    this.rule = rule;
    this.path = path;
    this.seen = values.filter((value) => value !== null);
    this.otherNames = [...new Set(objects.flatMap(Object.keys))].filter(isOther);
    /** @type {[string, Site][]} */
    this.fields = [...fields].map(([name, field]) => {
      const under = valuesUnder(objects, (other) => other === name);
      return [name, new Site(field, under, `${path}.${name}`)];
    });
    const within = kind === "byId" ? values.filter(Array.isArray).flat() : valuesUnder(objects, isOther);
    /** @type {Site | undefined} */
    this.inner = inner && new Site(inner, within, kind === "byId" ? `${path}[]` : `${path}.${this.otherNames[0] ?? "*"}`);
    /** @type {Shape} For a function of the user's, once `resolverShape` has run. */
    this.ownShape = { any: true };
  }

  /**
   * @param {Definition["kind"]} kind
   * @returns {boolean}
   */
  has(kind) {
    return this.rule.kind === kind || Boolean(this.inner?.has(kind)) || this.fields.some(([, field]) => field.has(kind));
  }

  /** @returns {string[]} The paths at which a rule compares values, and no example shows of which kind they are. */
  untypedPaths() {
    if (this.rule.kind === "extreme" || this.rule.kind === "newest") return this.seen.length ? [] : [this.path || "the value"];
    return [this.inner, ...this.fields.map(([, field]) => field)].flatMap((site) => site?.untypedPaths() ?? []);
  }

  /** @returns {boolean} Whether only a bucket that merges edits takes this rule. */
  hasLatest() {
    return takesLatest(this.rule) || Boolean(this.inner?.hasLatest()) || this.fields.some(([, field]) => field.hasLatest());
  }

  /**
   * The extra `fields` (docs/plugin-contract.md).
   * @param {unknown[]} movables Those that it has described so far.
   * @returns {unknown}
   */
  layout(movables = []) {
    const { movable } = this.rule;
    if (!movable) return this.unmovableLayout(movables);
    if (movables.includes(movable)) return { movable: `list${movables.indexOf(movable) + 1}` };
    return { movable: `list${movables.push(movable)}`, list: this.unmovableLayout(movables) };
  }

  /**
   * @param {unknown[]} movables
   * @returns {unknown}
   */
  unmovableLayout(movables) {
    const { rule, inner } = this;
    if (!inner) return rule.layout ?? "single";
    if (rule.kind === "byId") return { by: rule.field, items: inner.layout(movables) };
    if (rule.layout === "each") return { each: inner.layout(movables) };
    return { fields: Object.fromEntries(this.fields.map(([name, field]) => [name, field.layout(movables)])), others: inner.layout(movables) };
  }

  /** @returns {Site[]} Those that have a function of the user's. */
  ownSites() {
    return this.rule.own ? [this] : [this.inner, ...this.fields.map(([, field]) => field)].flatMap((site) => site?.ownSites() ?? []);
  }

  /**
   * @param {Vocabulary} vocabulary
   * @returns {Shape}
   */
  resolverShape(vocabulary) {
    if (!this.has("own")) return { any: true };
    if (!this.inner) {
      this.requireExample();
      this.ownShape = { ...inferredShape(this.seen, vocabulary), null: true };
      return this.ownShape;
    }
    const inner = this.inner.resolverShape(vocabulary);
    const fields = Object.fromEntries(this.fields.map(([name, field]) => [name, field.resolverShape(vocabulary)]));
    return this.rule.kind === "byId" ? { null: true, items: inner } : { null: true, fields, rest: inner };
  }

  /**
   * Throws if a state can reach a rule that keeps siblings.
   * @param {Vocabulary} vocabulary
   * @param {string} [id] The field by which `byId` has paired these objects.
   * @returns {Shape}
   */
  stateShape(vocabulary, id) {
    const { rule, inner, seen, path } = this;
    if (rule.kind === "same" || rule.kind === "edited") {
      const cause = takesLatest(rule) ? `\`${rule.layout ?? "movable"}\`` : rule.kind === "same" ? "no rule, or `same`" : "`edited`";
      throw `a data type must merge all its states, but ${path || "the state"} has ${cause}; give it a rule such as \`max\`, \`union\` or \`newest\``;
    }
    if (rule.kind === "own") this.requireExample();
    if (rule.kind === "steps" || rule.kind === "time") return { any: true };
    const nullable = path ? { null: true } : {};
    if (!inner) return { ...inferredShape(seen, vocabulary), ...nullable };
    if (rule.kind === "byId") return { items: inner.stateShape(vocabulary, rule.field), ...nullable };
    const fields = this.fields.map(([name, field]) => [name, name === id ? inferredShape(field.seen, vocabulary) : field.stateShape(vocabulary)]);
    const isClosed = inner.rule.kind === "same" && !this.otherNames.length;
    return { fields: Object.fromEntries(fields), ...nullable, ...(!isClosed && { rest: inner.stateShape(vocabulary) }) };
  }

  requireExample() {
    if (this.seen.length) return;
    throw `the function for ${this.path} is your own, so the check needs values for it; write \`export const examples = […]\` with two whole values that have ${this.path}`;
  }
}

/** @type {(rule: Definition) => boolean} */
function takesLatest({ layout = "", movable }) {
  return Boolean(movable) || ["latest", "whole", "first", "sum", "text"].includes(layout);
}
