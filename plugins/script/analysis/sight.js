// Decides what a validator gets to see, and finds the slips by which it would enforce nothing.
//
// The text of the function gives only the first guess. runtime/write.js refuses every write for which that guess was too narrow.

import { native } from "../runtime/native.js";
import { CALL_PARTS, DECLARATION, missingPart, OUTCOME_PARTS, PROBED, SIGNATURE, Slip, seesOutcomes, trialCall, WRITE_PARTS } from "../runtime/write.js";
import { OLDER_VALUE, Parameters } from "./parameters.js";
import { lineOf } from "./source.js";
import { closing, reads } from "./tokens.js";

/** @typedef {import("../runtime/script.js").Script} Script */

const ACTIONS = ["put", "delete", "apply", "merge", "check"];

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
  const known = [...CALL_PARTS, ...WRITE_PARTS, ...PROBED, ...(seesOutcomes(declared) ? OUTCOME_PARTS : [])];
  const asked = [...write.needed, ...write.optional].find((name) => WRITE_PARTS.includes(name));
  const warnings = checkedPositions(parameters, place);
  const unknown = [...write.needed, ...write.optional].filter((name) => !known.includes(name));
  const isVital = (/** @type {string} */ name) =>
    write.needed.includes(name) ? !isAlternative(parameters, name) : OLDER_VALUE.test(name) && parameters.mentions(name).length > 1;
  const missing = unknown.find(isVital) ?? (declared === "views" && asked);
  if (missing) throw `${missingPart(missing, declared)} ${place}`;

  const { sight } = script.domain;
  sight.optional = unknown;
  sight.isDeclared = Boolean(declared);
  const mayReadMore = write.escapes || [...write.needed, ...write.optional].some((name) => !CALL_PARTS.includes(name));
  sight.level = declared ?? (mayReadMore ? "writes" : "views");
  warnings.push(...sight.optional.map((name) => `${missingPart(name, declared)} ${place}`));
  if (write.needed.includes("action") && !parameters.use(0).needed.includes("action")) warnings.push(...checkedActions(parameters, place));

  const values = examples.length ? examples.slice(0, 3) : ["{}"];
  const onPut = values.map((value) => errorOf(script, value, "put", value));
  const [value = ""] = values;
  const onDelete = sight.level !== "views" ? errorOf(script, undefined, "delete", value) : undefined;
  const lacksNext = onDelete instanceof TypeError && /undefined/.test(onDelete.message) && String(onDelete) !== String(onPut[0]);
  if (lacksNext && !declared && !tokens.some(({ text }) => WRITE_PARTS.includes(text))) {
    sight.level = "views";
  } else if (lacksNext) {
    warnings.push(`deletes will be refused, because \`next\` is undefined for them: ${script.explain(onDelete)}; test for \`action === "delete"\``);
  } else if (sight.level === "views" && !declared && (parameters.use(0).mayBeUndefined || /delet/i.test(String(script.module.validate)))) {
    warnings.push(`\`validate\` sees deletes only with ${DECLARATION} ${place}`);
  }
  return warnings;
}

/**
 * The ways around a validator of outcomes that the level "stored" closes.
 * @param {Script} script
 * @param {boolean} readsPrevious
 * @returns {string[]} Warnings.
 */
export function outcomeGaps({ module, domain }, readsPrevious) {
  const gaps = [
    domain.upgrades && !module.apply && "a value of an old format can pass, and become a forbidden one through `upgrade`",
    module.merge && !module.apply && "a value that `merge` cannot merge can pass, and block other clients' puts",
    module.apply && "an operation can change the state without changing the view",
    readsPrevious && "a value that looks like `previous` can differ from it in a long number or in white space",
  ].filter(Boolean);
  return domain.sight.level === "outcomes" && gaps.length ? [`write ${DECLARATION}, because at the level "outcomes" ${gaps.join("; ")}`] : [];
}

/**
 * @param {Record<string, any>} module
 * @returns {import("../runtime/write.js").Level | undefined}
 */
function declaredLevel({ validates }) {
  if (validates === undefined || typeof validates === "function") return undefined;
  if (!["stored", "outcomes", "views", "writes"].includes(validates)) throw `\`validates\` must be "stored", "outcomes", "views" or "writes"`;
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
 * Whether a name stands beside a real part of the write, as in `write.previous ?? write.old`.
 * @param {Parameters} parameters
 * @param {string} name
 * @returns {boolean}
 */
function isAlternative({ tokens }, name) {
  const code = ` ${tokens.map(({ text }) => text).join(" ")} `.replace(/ \? \? (\S+ \. )?/g, " ?? ");
  return WRITE_PARTS.some((part) => code.includes(` ${part} ?? ${name} `) || code.includes(` ${name} ?? ${part} `));
}

/**
 * Finds strings that `action` is compared with, and never equals. Throws if the validator names no real action either.
 * @param {Parameters} parameters
 * @param {string} place
 * @returns {string[]} Warnings.
 */
function checkedActions({ tokens, starts }, place) {
  const write = tokens[starts[1] ?? 0]?.text ?? "";
  const compared = tokens.flatMap((_, index) => {
    const first = reads(tokens, index - 2, write, ".") ? index - 2 : index;
    if (!reads(tokens, index, "action") || reads(tokens, first - 1, ".") || reads(tokens, first - 1, "typeof")) return [];
    if (reads(tokens, first - 2, "switch", "(")) {
      return tokens.slice(index, closing(tokens, index + 2)).filter((_, offset) => reads(tokens, index + offset - 1, "case"));
    }
    if (reads(tokens, first - 4, "]", ".", "includes", "(")) {
      return tokens.slice(tokens.findLastIndex((_, at) => at < first && reads(tokens, at, "[")), first);
    }
    return reads(tokens, index + 2, "=") ? tokens.slice(index + 3, index + 5) : [];
  });
  const names = compared.filter(({ kind, text }) => kind === "string" && text).map(({ text }) => text);
  const warnings = names.filter((name) => !ACTIONS.includes(name)).map((name) => `\`action\` is never "${name}"; it is one of ${ACTIONS.join(", ")} ${place}`);
  const isDataToo = tokens.some((_, index) => reads(tokens, index, ".", "action") && !reads(tokens, index - 1, write));
  if (warnings.length && warnings.length === names.length && !isDataToo) throw warnings[0];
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
    native.bounded(() => script.validate(next, trialCall({ action, previous: JSON.parse(previous) }, script.domain.sight.level)));
    return undefined;
  } catch (error) {
    if (error instanceof Slip) throw error;
    return error;
  }
}
