// Warns of rules that keep the siblings, or that need a bucket with edits, where their author may not expect it.

import { isHelper } from "./exports.js";
import { lineOf, usesRule } from "./source.js";

/** @typedef {import("./rule-shape.js").Site} Site */
/** @typedef {import("./tokens.js").Token} Token */

/** Begins a warning that a node leaves out for a bucket that merges edits. */
const WITHOUT_EDITS = "without `--edits`, ";

/** @type {(script: import("../runtime/script.js").Script, site: Site | undefined, tokens: Token[], isThreeWay: boolean) => string[]} */
export function pitfalls({ file, module }, site, tokens, isThreeWay) {
  const found = [site && !module.apply ? blindRemovals(site, isThreeWay) : undefined, calledLatest(site, tokens), site && twinMovables(site), misnamedHook(module, tokens)];
  return found.flatMap((warning) => (warning ? /** @type {any} */ (`${warning} (${file}:${lineOf(tokens, "merge")})`).toWellFormed() : []));
}

/** @type {(site: Site, isThreeWay: boolean) => string | undefined} */
function blindRemovals(site, isThreeWay) {
  const paths = site.hasLatest() ? [] : blindPaths(site, isThreeWay, false);
  if (!paths.length) return undefined;
  const problem = `the function for ${paths.slice(0, 3).join(", ")} is not told that one side has removed its value, so the removal is undone`;
  return `${WITHOUT_EDITS}${problem}; if clients remove such values, create the bucket with \`--edits\``;
}

/** @type {(site: Site) => string | undefined} */
function twinMovables(root) {
  /** @type {(site: Site) => Site[]} */
  const lists = (site) => [...(site.rule.movable?.list?.kind === site.rule.kind ? [site] : []), ...[site.inner, ...site.fields.map(([, field]) => field)].flatMap((inner) => (inner ? lists(inner) : []))];
  /** @type {Map<string, Site>} */
  const known = new Map();
  for (const site of lists(root)) {
    const layout = JSON.stringify(site.layout());
    const twin = known.get(layout) ?? site;
    if (twin.rule.movable !== site.rule.movable) return `items cannot move between ${twin.path} and ${site.path}, because each has its own \`movable(…)\`; to let them, use one constant for both`;
    known.set(layout, site);
  }
  return undefined;
}

/** @type {(module: Record<string, any>, tokens: Token[]) => string | undefined} */
function misnamedHook(module, tokens) {
  const name = Object.keys(module).find((name) => /^(Finish|Upgrade|finali[sz]e|migrate)$/.test(name) && !isHelper(tokens, name));
  return name && `nothing calls the export \`${name}\`; a node calls \`finish\` and \`upgrade\``;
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
