// Decides whether a script gets the ancestor, and finds the slips by which it would merge without one.

import { CALL_PARTS, PROBED } from "../runtime/write.js";
import { Parameters } from "./parameters.js";
import { lineOf, usesRule } from "./source.js";

const PARTS = ["ancestor", ...CALL_PARTS, ...PROBED];
const SIGNATURE = "it is called with (a, b, { ancestor, key, params })";

/**
 * Throws if a function takes its third argument for something that it is not.
 * @param {import("../runtime/script.js").Script} script
 * @param {import("./rule-shape.js").Site | undefined} site
 * @param {import("./tokens.js").Token[]} tokens
 * @returns {boolean}
 */
export function usesAncestor({ module, file }, site, tokens) {
  if (!module.merge) return false;
  const place = `(${file}:${lineOf(tokens, "merge")})`;
  const hasEdited = usesRule(tokens, "edited");
  const isNamed = hasEdited || tokens.some(({ text }) => text === "ancestor");
  const functions = site ? site.ownSites().map(({ path, rule }) => [`the function for ${path}`, rule.own]) : [["`merge`", module.merge]];
  let uses = Boolean(site?.has("edited"));
  for (const [name, code] of functions) {
    const parameters = new Parameters(code);
    const { needed, optional, escapes } = parameters.use(2);
    const parts = [...needed, ...optional];
    const unknown = parts.find((part) => !PARTS.includes(part));
    if (unknown) throw `${name} reads \`${unknown}\`, which its third argument does not have; ${SIGNATURE} ${place}`;
    if (parameters.seemsOlderValue(2)) throw `the third argument of ${name} is not the ancestor itself; ${SIGNATURE} ${place}`;
    uses ||= parts.includes("ancestor") || (escapes && isNamed);
  }
  if (hasEdited && !uses) throw `\`edited\` gets no ancestor; pass your function's third argument on to the rule ${place}`;
  if (uses && module.apply) throw `the \`merge\` of a data type gets no ancestor; merge two states without one ${place}`;
  return uses;
}
