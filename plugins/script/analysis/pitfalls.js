// Warns of merges that may keep the laws, and yet not do what their author means.
//
// Invariant: it only watches, and changes no result.

import { observer } from "../rules/rules.js";
import { brief } from "../runtime/shape.js";
import { formOf, mixedTimes, pathOf, valuesAt } from "../runtime/times.js";
import { WITHOUT_EDITS } from "./ancestor.js";
import { lineOf, usesRule } from "./source.js";
import { tokenize } from "./tokens.js";

/** @typedef {import("./rule-shape.js").Site} Site */
/** @typedef {import("../runtime/times.js").Comparison} Comparison */

/** The places that each put is checked at, and the values of the examples that are compared at one place. */
const COMPARISONS_MAX = 16;
const VALUES_MAX = 256;

export class Pitfalls {
  /**
   * From now on, it sees all merges of the script.
   * @param {import("../runtime/script.js").Script} script
   * @param {Site | undefined} site
   * @param {import("./tokens.js").Token[]} tokens
   */
  constructor(script, site, tokens) {
    this.site = site;
    this.tokens = tokens;
    this.place = `(${script.file}:${lineOf(tokens, "merge")})`;
    /** @type {Set<string>} Each gets one warning. */
    this.topics = new Set();
    /** @type {string[]} Those that the caller has not taken yet. */
    this.warnings = [];
    // The state of a data type is not what its readers see.
    if (!script.module.merge || script.module.apply) return;
    for (const { rule, path } of site?.ownSites() ?? []) {
      rule.join = this.watchNull(rule.join, rule.own, `the function for ${path}`, "does not remove the field");
    }
    if (!site) script.module = { ...script.module, merge: this.watchNull(script.module.merge, script.module.merge, "`merge`", "does not delete the key") };
  }

  /**
   * @param {string} topic
   * @param {string | undefined} warning
   */
  warn(topic, warning) {
    if (!warning || this.topics.has(topic)) return;
    this.topics.add(topic);
    this.warnings.push(/** @type {any} */ (`${warning} ${this.place}`).toWellFormed());
  }

  /**
   * @param {Function} merge
   * @param {unknown} code The user's function within `merge`.
   * @param {string} name
   * @param {string} limit
   * @returns {(...given: unknown[]) => unknown}
   */
  watchNull(merge, code, name, limit) {
    const warn = (/** @type {string} */ what) =>
      this.warn(name, `${name} ${what}, but null is an ordinary value that can replace both sides, and ${limit}; throw an error to keep the siblings`);
    if (hasReturnOfNull(code)) warn("can return null");
    return /** @this {unknown} */ function (a, b, third, fourth) {
      const merged = merge === code ? merge.call(this, a, b, third) : merge(a, b, third, fourth);
      if (merged === null && (a !== null || b !== null)) warn(`returns null for ${brief(a)} and ${brief(b)}`);
      return merged;
    };
  }

  /** @param {boolean} isThreeWay */
  checkRemovals(isThreeWay) {
    const { site } = this;
    if (site?.hasLatest()) return;
    const paths = site ? blindPaths(site, isThreeWay, false) : [];
    if (!paths.length) return;
    const problem = `the function for ${paths.slice(0, 3).join(", ")} is not told that one side has removed its value, so the removal is undone`;
    this.warn("removals", `${WITHOUT_EDITS}${problem}; if clients remove such values, create the bucket with \`--edits\``);
  }

  checkLatest() {
    const { site, tokens } = this;
    const imports = tokens.slice(0, tokens.findIndex(({ kind, text }) => kind === "string" && text === "rejoin") + 1);
    if (!usesRule(tokens, "latest") || !imports.some(({ text }) => text === "latest" || text === "*")) return;
    const isCalled = (/** @type {Site} */ { rule }) => /(?<![.\w])latest\s*[(),]/.test(String(rule.own));
    if (site?.hasLatest() && !site.ownSites().some(isCalled)) return;
    this.warn("latest", "`latest` keeps the siblings if a function of your own calls it; give it directly to `record`, `each` or `byId`, and export that rule");
  }

  /**
   * @param {unknown[]} examples
   * @param {() => void} mergeExamples Shows what the user's own functions pass to rules.
   * @returns {Comparison[]}
   */
  checkTimes(examples, mergeExamples) {
    const comparisons = [];
    let isMixed = false;
    for (const { kind, steps } of this.site ? comparisonsOf(this.site, []) : []) {
      const values = valuesAt(steps, examples, VALUES_MAX).filter((value) => value !== undefined && value !== null);
      const times = values.filter((value) => formOf(kind, value));
      const mixed = times.map((time) => mixedTimes(kind, times[0], time)).find(Boolean);
      this.warn(pathOf(steps), mixed && `at ${pathOf(steps)}, ${mixed}`);
      isMixed ||= Boolean(mixed);
      if (times.length) comparisons.unshift({ kind, steps, example: String(times[0]) });
      else if (kind === "extreme" && !values.length) comparisons.push({ kind, steps });
    }
    if (!isMixed) observer.onCompare = (kind, a, b) => this.warn("times", mixedTimes(kind, a, b));
    mergeExamples();
    observer.onCompare = undefined;
    return comparisons.slice(0, COMPARISONS_MAX);
  }
}

/** @type {(site: Site, steps: Comparison["steps"]) => Comparison[]} */
function comparisonsOf({ rule: { kind, field = "" }, fields, inner }, steps) {
  if (kind === "extreme") return [{ kind, steps }];
  if (kind === "newest") return [{ kind, steps: [...steps, field] }];
  const others = inner ? comparisonsOf(inner, [...steps, fields.map(([name]) => name)]) : [];
  return [...fields.flatMap(([name, site]) => comparisonsOf(site, [...steps, name])), ...others];
}

/**
 * The user's functions that merge the members of a collection, or that seem to expect a removal.
 * @type {(site: Site, isThreeWay: boolean, isMember: boolean) => string[]}
 */
function blindPaths({ rule, path, fields, inner }, isThreeWay, isMember) {
  if (rule.own) return isMember || /\b(ancestor|undefined)\b/.test(String(rule.own)) ? [path] : [];
  return [...fields.flatMap(([, site]) => blindPaths(site, isThreeWay, isMember && isThreeWay)), ...(inner ? blindPaths(inner, isThreeWay, true) : [])];
}

/**
 * For the branches that no trial reaches. It stops at an inner function, whose null may mean anything.
 * @type {(code: unknown) => boolean}
 */
function hasReturnOfNull(code) {
  const words = tokenize(String(code)).map(({ kind, text }) => (kind === "name" || kind === "mark" ? text : "0"));
  const text = words.join(" ");
  const [body = ""] = text.slice(text.search(/(\)|= ?>) \{/)).slice(2).split(/= ?>|\bfunction\b/);
  return /\breturn (null|[^;{}()[\]]* \? null :[^;]*|[^;{}()[\]]* : null) [;}]/.test(body);
}
