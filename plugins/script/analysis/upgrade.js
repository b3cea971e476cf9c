// Decides whether the export `upgrade` converts stored values, or is a function of the script's own that has that name.

import { closing, reads } from "./tokens.js";

/** @typedef {import("./tokens.js").Token} Token */

/**
 * Unless it declares the level "stored", a script that calls the function, other than for `validate`, has a use of its own for it.
 * @param {Record<string, any>} module
 * @param {Token[]} tokens
 * @returns {boolean}
 */
export function appliesUpgrade({ upgrade, merge, validate, validates }, tokens) {
  if (typeof upgrade !== "function") return false;
  if (validate && validates === "stored") return true;
  if (!merge) return false;
  const bodies = declarations(tokens);
  const forValidate = reachable(bodies, ["validate", validate?.name]);
  const forMerge = reachable(bodies, ["merge", merge.name, "apply", "view"]);
  const calls = (/** @type {Token[]} */ body) => body.some((_, index) => reads(body, index, "upgrade", "("));
  return [...bodies].every(([name, body]) => name === "upgrade" || (forValidate.has(name) && !forMerge.has(name)) || !calls(body));
}

/**
 * The code after each name that the top level declares.
 * @type {(tokens: Token[]) => Map<string, Token[]>}
 */
function declarations(tokens) {
  /** @type {Token[]} */
  let body = [];
  const bodies = new Map([["", body]]);
  for (let index = 0; index < tokens.length; index = closing(tokens, index) + 1) {
    const { kind, text } = /** @type {Token} */ (tokens[index]);
    const isDeclared = ["function", "class", "const", "let", "var", ","].some((word) => reads(tokens, index - 1, word));
    if (kind === "name" && isDeclared && !reads(tokens, index - 2, "=", "function")) {
      body = bodies.get(text) ?? [];
      bodies.set(text, body);
    } else if (!reads(tokens, index - 1, "export", "{")) {
      for (const token of tokens.slice(index, closing(tokens, index) + 1)) body.push(token);
    }
  }
  return bodies;
}

/** @type {(bodies: Map<string, Token[]>, roots: string[]) => Set<string>} */
function reachable(bodies, roots) {
  const names = new Set(roots);
  for (const name of names) {
    const body = bodies.get(name) ?? [];
    for (const [index, { kind, text }] of body.entries()) {
      const isField = reads(body, index - 1, ".") || (reads(body, index + 1, ":") && !reads(body, index - 1, "?"));
      if (kind === "name" && !isField) names.add(text);
    }
  }
  return names;
}
