// Examines a script before it is packed, and makes the plan that runtime/plugin.js follows.
//
// A node calls `analyze` once, and then `search` until its fuel for that is spent. Both answer with JSON that has either `problem`,
// which refuses the script, or the parts of a Finding that have changed.

import { INHERITED, prepare } from "../runtime/environment.js";
import { native } from "../runtime/native.js";
import { exactNumber } from "../runtime/numbers.js";
import { explain, Script, UnfitValue } from "../runtime/script.js";
import { declaredShape, inferredShape } from "./inference.js";
import { Search } from "./search.js";
import { forbiddenUse, lineOf, seesWrites, vocabularyOf } from "./source.js";
import { reads, tokenize } from "./tokens.js";

/** @typedef {import("../runtime/plugin.js").Plan} Plan */
/** @typedef {import("./tokens.js").Token} Token */
/** @typedef {{ plan?: string, functions?: string[], isDone?: boolean }} Finding */

const FUNCTIONS = ["merge", "validate", "apply", "view"];
const EXAMPLES_MAX = 32;
const SHOWN_MAX = 200;
const CALL = { key: "key", params: {} };

/** @type {Plan} */
let plan;
/** @type {Search} */
let searcher;
let file = "";

/**
 * @param {string} request
 * @returns {string}
 */
export function analyze(request) {
  const given = JSON.parse(request);
  file = given.file;
  return answer(() => examine(given.source));
}

/** @returns {string} */
export function search() {
  return answer(() => {
    const found = searcher.next();
    if (!found) return {};
    if (found.isBroken) plan.samples.unshift(found.sample);
    else plan.samples.push(found.sample);
    return { plan: JSON.stringify(plan), isDone: found.isBroken };
  });
}

/**
 * @param {() => Finding} work
 * @returns {string}
 */
function answer(work) {
  try {
    return JSON.stringify(work());
  } catch (error) {
    return JSON.stringify({ problem: explainLimits(error) });
  }
}

/**
 * @param {unknown} error
 * @returns {string}
 */
function explainLimits(error) {
  return explain(error ?? "it needs too much memory", file)
    .replace(/^InternalError: interrupted/, "it runs too long")
    .replace(/^InternalError: out of memory/, "it needs too much memory");
}

/**
 * @param {string} source
 * @returns {Finding}
 */
function examine(source) {
  const tokens = tokenize(source);
  const forbidden = forbiddenUse(tokens);
  if (forbidden) throw `${forbidden.problem} (${file}:${forbidden.line})`;
  const vocabulary = vocabularyOf(tokens);
  // A name that the examples have as a field is data.
  const isField = (/** @type {string} */ name) => tokens.some((token, index) => token.text === name && reads(tokens, index + 1, ":"));
  const inherited = INHERITED.filter((name) => vocabulary.methods.has(name) && !isField(name) && isNeeded(name, tokens));
  prepare(inherited);
  const module = native.bounded(() => native.evaluate(file, source));
  const functions = checkedFunctions(module, tokens);
  const examples = texts(module, "examples");
  const operations = texts(module, "operations");
  const values = module.shape === undefined ? { any: true } : declaredShape(module.shape);
  const domain = { values, operations: { any: true }, isDeclared: module.shape !== undefined, inherited };
  const script = new Script(file, module, domain);
  plan = { domain, samples: [], operations, extras: extras(module, tokens) };
  if (module.apply) examples.push(...reachedStates(script, operations));
  const parsed = [...examples, ...(module.merge ? mergedExamples(script, examples) : [])].map(parse);
  if (!domain.isDeclared) domain.values = inferredShape(parsed, vocabulary);
  script.domain.operations = module.operationShape ? declaredShape(module.operationShape) : inferredShape(operations.map(parse), vocabulary);
  for (let index = 0; index < Math.min(examples.length, EXAMPLES_MAX); index += 3) {
    plan.samples.push([CALL.key, ...[0, 1, 2].map((offset) => examples[(index + offset) % examples.length] ?? "")]);
  }
  searcher = new Search(script, parsed, vocabulary);
  if (module.merge && !domain.isDeclared) searcher.excludeNegatives();
  // The views and operations of a data type would need such a trial too.
  if (module.merge && !module.apply && !domain.isDeclared) searcher.admitLargeIntegers();
  return { plan: JSON.stringify(plan), functions, isDone: !module.merge };
}

/**
 * Numbers, strings and arrays have these two methods themselves, and scripts call them on little else.
 * @param {string} name
 * @param {Token[]} tokens
 * @returns {boolean}
 */
function isNeeded(name, tokens) {
  return !["toString", "valueOf"].includes(name) || tokens.some((_, index) => reads(tokens, index, name, ".", "call"));
}

/**
 * @param {string} text
 * @returns {unknown}
 */
function parse(text) {
  return native.parse(text, exactNumber);
}

/**
 * @param {Record<string, any>} module
 * @param {Token[]} tokens
 * @returns {string[]}
 */
function checkedFunctions(module, tokens) {
  const functions = FUNCTIONS.filter((name) => name in module);
  for (const name of FUNCTIONS) {
    const place = `(${file}:${lineOf(tokens, name)})`;
    if (name in module && (typeof module[name] !== "function" || Symbol.toStringTag in module[name])) {
      throw `\`${name}\` must be a plain function, without \`async\` or \`*\` ${place}`;
    }
    // A validator that is silently left out would accept everything.
    if (!(name in module) && name !== "view" && topLevelFunctions(tokens).includes(name)) {
      throw `\`${name}\` is not exported; write \`export function ${name}\`, or rename it ${place}`;
    }
  }
  if (!module.merge && !module.validate) {
    throw `${file} exports neither \`merge\` nor \`validate\`; write \`export function merge(a, b) {…}\``;
  }
  if ((module.apply || module.view) && !(module.merge && module.apply && module.operations?.length)) {
    throw `a data type exports \`merge\`, \`apply\`, and an array \`operations\` with a typical operation of each kind`;
  }
  if (module.merge && !module.apply && !module.examples?.length) {
    throw `${file} has no examples; write \`export const examples = […]\` with two typical values`;
  }
  return functions;
}

/**
 * @param {Token[]} tokens
 * @returns {string[]}
 */
function topLevelFunctions(tokens) {
  const begins = (/** @type {number} */ index) => tokens[index]?.line !== tokens[index - 1]?.line;
  const isUsed = (/** @type {Token} */ name) => tokens.some((token) => token !== name && token.text === name.text);
  return tokens.filter((name, index) => reads(tokens, index - 1, "function") && begins(index - 1) && !isUsed(name)).map(({ text }) => text);
}

/**
 * @param {Record<string, any>} module
 * @param {string} name
 * @returns {string[]}
 */
function texts(module, name) {
  const values = module[name] ?? [];
  if (!Array.isArray(values) || values.length > EXAMPLES_MAX) throw `\`${name}\` must be an array of at most ${EXAMPLES_MAX} JSON values`;
  return values.map((value, index) => trying(`in \`${name}[${index}]\``, () => native.write(value)) ?? "");
}

/**
 * @param {Record<string, any>} module
 * @param {Token[]} tokens
 * @returns {[string, string][]}
 */
function extras(module, tokens) {
  /** @type {[string, string][]} */
  const all = [["script", `${file}:${lineOf(tokens, module.merge ? "merge" : "validate")}`]];
  if (module.validate) all.push(["validates", seesWrites(module.validate) ? "writes" : "views"]);
  if (module.serial === false) all.push(["not-serial", ""]);
  return all;
}

/**
 * Calls the script on its author's own values. An error that it throws on purpose gives undefined; any other refuses the script.
 * @param {string} occasion
 * @param {() => string} work
 * @returns {string | undefined}
 */
function trying(occasion, work) {
  try {
    return native.bounded(work);
  } catch (error) {
    const isMistake = error === null || error instanceof UnfitValue || (error instanceof Error && /^(Type|Reference|Range|Syntax|Internal)Error$/.test(error.name));
    if (!isMistake) return undefined;
    throw `${explainLimits(error)}, ${occasion.length > SHOWN_MAX ? `${occasion.slice(0, SHOWN_MAX)}…` : occasion}`;
  }
}

/**
 * @param {Script} script
 * @param {string[]} examples
 * @returns {string[]}
 */
function mergedExamples(script, examples) {
  return examples.flatMap((example, index) => {
    const others = new Set([example, examples[(index + 1) % examples.length] ?? "", examples[0] ?? ""]);
    return [...others].flatMap((other) => trying(`merging ${example} and ${other}`, () => script.merge([example, other], CALL)) ?? []);
  });
}

/**
 * The states after each operation: on a new key, and after all operations before it.
 * @param {Script} script
 * @param {string[]} operations
 * @returns {string[]}
 */
function reachedStates(script, operations) {
  const states = new Set();
  /** @type {string | undefined} */
  let latest;
  for (const [index, operation] of [...operations, ...operations].entries()) {
    const call = { ...CALL, actor: `actor-${index % 2}`, counter: index + 2, now: 1_700_000_000_000 + index };
    for (const state of index < operations.length ? new Set([undefined, latest]) : [latest]) {
      const occasion = `applying ${operation} to ${state ?? "a new key, whose state is undefined"}`;
      const after = trying(occasion, () => {
        const delta = script.apply(state, operation, call);
        states.add(delta);
        return state === undefined ? delta : script.merge([state, delta], CALL);
      });
      if (after === undefined) continue;
      trying(`showing ${after}`, () => script.view(after, CALL));
      states.add(after);
      if (state === latest) latest = after;
    }
  }
  return [...states];
}
