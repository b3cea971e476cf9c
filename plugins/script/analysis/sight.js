// Decides what a validator gets to see, and finds the slips by which it would enforce nothing.
//
// The text of the function gives only the first guess. runtime/write.js refuses every write for which that guess was too narrow.

import { native } from "../runtime/native.js";
import { CALL_PARTS, missingPart, PROBED, SIGNATURE, Slip, WRITE_PARTS } from "../runtime/write.js";
import { Parameters } from "./parameters.js";
import { lineOf } from "./source.js";
import { CALL } from "./trials.js";

/** @typedef {import("../runtime/script.js").Script} Script */

/**
 * Sets the sight of the script's domain. Throws if the validator cannot work.
 * @param {Script} script
 * @param {import("./tokens.js").Token[]} tokens
 * @param {string[]} examples
 * @returns {string[]} Warnings.
 */
export function chooseSight(script, tokens, examples) {
  const place = `(${script.file}:${lineOf(tokens, "validate")})`;
  const declared = declaredLevel(script.module);
  const parameters = new Parameters(script.module.validate);
  const write = parameters.use(1);
  const isKnown = (/** @type {string} */ name) => [CALL_PARTS, WRITE_PARTS, PROBED].some((names) => names.includes(name));
  const asked = [...write.needed, ...write.optional].find((name) => WRITE_PARTS.includes(name));
  const warnings = checkedPositions(parameters, place);
  const missing = write.needed.find((name) => !isKnown(name)) ?? (declared === "views" && asked);
  if (missing) throw `${missingPart(missing)} ${place}`;

  const { sight } = script.domain;
  sight.optional = write.optional.filter((name) => !isKnown(name));
  sight.isDeclared = Boolean(declared);
  const mayReadMore = write.escapes || [...write.needed, ...write.optional].some((name) => !CALL_PARTS.includes(name));
  sight.level = declared ?? (mayReadMore ? "writes" : "views");
  warnings.push(...sight.optional.map((name) => `${missingPart(name)} ${place}`));

  const values = examples.length ? examples.slice(0, 3) : ["{}"];
  const onPut = values.map((value) => errorOf(script, value, "put", value));
  const [value = ""] = values;
  const onDelete = sight.level === "writes" ? errorOf(script, undefined, "delete", value) : undefined;
  const lacksNext = onDelete instanceof TypeError && /undefined/.test(onDelete.message) && String(onDelete) !== String(onPut[0]);
  if (lacksNext && !declared && !tokens.some(({ text }) => WRITE_PARTS.includes(text))) {
    sight.level = "views";
  } else if (lacksNext) {
    warnings.push(`deletes will be refused, because \`next\` is undefined for them: ${script.explain(onDelete)}; test for \`action === "delete"\``);
  } else if (sight.level === "views" && parameters.use(0).mayBeUndefined) {
    warnings.push(`\`validate\` tests for undefined, but sees deletes only with \`export const validates = "writes"\` ${place}`);
  }
  return warnings;
}

/**
 * @param {Record<string, any>} module
 * @returns {"views" | "writes" | undefined}
 */
function declaredLevel({ validates }) {
  if (validates === undefined || typeof validates === "function") return undefined;
  if (validates !== "views" && validates !== "writes") throw `\`validates\` must be "views" or "writes"`;
  return validates;
}

/**
 * @param {Parameters} parameters
 * @param {string} place
 * @returns {string[]} Warnings.
 */
function checkedPositions(parameters, place) {
  const warnings = [];
  const { tokens, starts } = parameters;
  for (const [position, start] of starts.entries()) {
    const { needed, escapes, hasDefault } = parameters.use(position);
    const isUsed = needed.length > 0 || escapes;
    if (position === 0 && needed.includes("next") && needed.some((name) => WRITE_PARTS.includes(name))) {
      warnings.push(`the first argument of \`validate\` is the value itself; it is called as ${SIGNATURE} ${place}`);
    }
    if (position === 1 && parameters.seemsOlderValue(position)) {
      warnings.push(`the second argument of \`validate\` is not the previous value itself; it is called as ${SIGNATURE} ${place}`);
    }
    if (position < 2 || !isUsed || tokens[start]?.text === "...") continue;
    const problem = `\`validate\` has ${starts.length} parameters, but is called as ${SIGNATURE} ${place}`;
    // A function that calls itself may pass more.
    if (!hasDefault && parameters.mentions("validate").length < 2) throw problem;
    if (!parameters.use(1).needed.length) warnings.push(problem);
  }
  return warnings;
}

/**
 * What the validator throws for a write. A slip refuses the script.
 * @param {Script} script
 * @param {string | undefined} next
 * @param {string} action
 * @param {string} previous
 * @returns {unknown}
 */
function errorOf(script, next, action, previous) {
  try {
    native.bounded(() => script.validate(next, { ...CALL, action, caller: "", previous: JSON.parse(previous), operation: undefined }));
    return undefined;
  } catch (error) {
    if (error instanceof Slip) throw error;
    return error;
  }
}
