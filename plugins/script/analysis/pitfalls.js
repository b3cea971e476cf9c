// Warns of rules that keep the siblings, or that need a bucket with edits, where their author may not expect it.

import { lineOf, usesRule } from "./source.js";

/** @typedef {import("./rule-shape.js").Site} Site */
/** @typedef {import("./tokens.js").Token} Token */

/** Begins a warning that a node leaves out for a bucket that merges edits. */
const WITHOUT_EDITS = "without `--edits`, ";

/** @type {(script: import("../runtime/script.js").Script, site: Site | undefined, tokens: Token[], isThreeWay: boolean) => string[]} */
export function pitfalls({ file, module }, site, tokens, isThreeWay) {
  const found = [site && !module.apply ? blindRemovals(site, isThreeWay) : undefined, calledLatest(site, tokens)];
  return found.flatMap((warning) => (warning ? /** @type {any} */ (`${warning} (${file}:${lineOf(tokens, "merge")})`).toWellFormed() : []));
}

/** @type {(site: Site, isThreeWay: boolean) => string | undefined} */
function blindRemovals(site, isThreeWay) {
  const paths = site.hasLatest() ? [] : blindPaths(site, isThreeWay, false);
  if (!paths.length) return undefined;
  const problem = `the function for ${paths.slice(0, 3).join(", ")} is not told that one side has removed its value, so the removal is undone`;
  return `${WITHOUT_EDITS}${problem}; if clients remove such values, create the bucket with \`--edits\``;
}

/** @type {(site: Site | undefined, tokens: Token[]) => string | undefined} */
function calledLatest(site, tokens) {
  const imports = tokens.slice(0, tokens.findIndex(({ kind, text }) => kind === "string" && text === "rejoin") + 1);
  const name = ["latest", "whole", "sum"].find((name) => {
    if (!usesRule(tokens, name) || !imports.some(({ text }) => text === name || text === "*")) return false;
    const isCalled = (/** @type {Site} */ { rule }) => new RegExp(`(?<![.\\w])${name}\\s*[(),]`).test(String(rule.own));
    return !site?.hasLatest() || site.ownSites().some(isCalled);
  });
  return name && `\`${name}\` keeps the siblings if a function of your own calls it; give it directly to \`record\`, \`each\` or \`byId\`, and export that rule`;
}

/**
 * The user's functions that merge the members of a collection, or that seem to expect a removal.
 * @type {(site: Site, isThreeWay: boolean, isMember: boolean) => string[]}
 */
function blindPaths({ rule, path, fields, inner }, isThreeWay, isMember) {
  if (rule.own) return isMember || /\b(ancestor|undefined)\b/.test(String(rule.own)) ? [path] : [];
  return [...fields.flatMap(([, site]) => blindPaths(site, isThreeWay, isMember && isThreeWay)), ...(inner ? blindPaths(inner, isThreeWay, true) : [])];
}
