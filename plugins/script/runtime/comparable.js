// Finds the values that a rule can merge with themselves but not with ordinary ones, such as a string among the numbers of `max`.

import { Unmergeable } from "../rules/rules.js";
import { brief } from "./shape.js";

/** @typedef {import("../rules/rules.js").Definition} Definition */

/**
 * Where the examples have a value, they say what is ordinary. Elsewhere the previous value does.
 * @param {Definition} rule
 * @param {any} value
 * @param {any[]} examples
 * @param {any[]} previous
 * @returns {string | undefined} The path and the problem.
 */
export function incomparable(rule, value, examples, previous, path = "") {
  if (value === null || examples.length + previous.length === 0) return undefined;
  if (rule.kind === "extreme" || rule.kind === "newest") {
    const isUsable = (/** @type {unknown} */ other) => other !== null && !problemOf(rule, other, other);
    const ordinary = (examples.some(isUsable) ? examples : previous).filter(isUsable);
    const isOdd = ordinary.length > 0 && ordinary.every((other) => problemOf(rule, value, other));
    return isOdd ? `${path || "it"} ${problemOf(rule, value, ordinary[0])}` : undefined;
  }
  const { inner, fields, field: id } = rule;
  if (!inner || typeof value !== "object") return undefined;
  const entries = (/** @type {any} */ parent) => (typeof parent === "object" && parent !== null ? Object.entries(parent) : []);
  const known = examples.flatMap(entries);
  const others = known.filter(([name]) => !fields?.has(name));
  const before = new Map(previous.flatMap(entries).map(([name, item]) => [id ? item?.[id] : name, [item]]));
  for (const [name, item] of entries(value)) {
    const named = id ? [] : known.filter(([other]) => other === name);
    const typical = (named.length || fields?.has(name) ? named : others).map(([, example]) => example);
    const step = id ? `[${id}=${brief(item?.[id] ?? null)}]` : `.${name}`;
    const found = incomparable(fields?.get(name) ?? inner, item, typical, before.get(id ? item?.[id] : name) ?? [], path + step);
    if (found) return found;
  }
  return undefined;
}

/** @type {(rule: Definition, a: unknown, b: unknown) => string | undefined} */
function problemOf(rule, a, b) {
  try {
    rule.join(a, b, undefined, {});
    return undefined;
  } catch (error) {
    if (error instanceof Unmergeable) return error.problem;
    throw error;
  }
}
