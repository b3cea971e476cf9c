// Decides what a validator gets to see, and refuses the slips by which it would enforce nothing.
//
// The text of the function gives only the first guess. runtime/write.js refuses every write for which that guess was too narrow.

import { native } from "../runtime/native.js";
import { ACTION_PARTS, CALL_PARTS, DECLARATION, missingPart, PROBED, SIGNATURE, Slip, trialCall, WRITE_PARTS } from "../runtime/write.js";
import { casesOf } from "./cases.js";
import { Parameters } from "./parameters.js";
import { lineOf } from "./source.js";
import { closing, reads } from "./tokens.js";

/** @typedef {import("../runtime/script.js").Script} Script */

const ACTIONS = ["put", "delete", "apply", "merge", "check"];
/** The level for each value of the export `validates`. */
const LEVELS = new Map(/** @type {const} */ ([["views", "views"], ["stored", "stored"], ["writes", "stored"], ["outcomes", "stored"]]));
const DELETION = /delet|remov/i;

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
  const names = [...write.needed, ...write.optional];
  checkPositions(script, parameters, place);
  const unknown = names.filter((name) => ![...CALL_PARTS, ...WRITE_PARTS, ...PROBED].includes(name));
  const asked = names.find((name) => WRITE_PARTS.includes(name));
  const missing = unknown.find((name) => !isAlternative(parameters, name)) ?? (declared === "views" && asked);
  if (missing) throw `${missingPart(missing)} ${place}`;

  const { sight } = script.domain;
  sight.optional = unknown;
  sight.isDeclared = Boolean(declared);
  const mayReadMore = write.escapes || names.some((name) => !CALL_PARTS.includes(name));
  sight.level = declared ?? (mayReadMore || forbidsDeletes(script, parameters, place) ? "stored" : "views");
  const mayBeField = parameters.isBoundInBody("action") || reads(parameters.tokens, parameters.starts[0] ?? 0, "{");
  const warnings = write.needed.includes("action") && !(mayBeField && parameters.use(0).needed.includes("action")) ? checkedActions(parameters, place) : [];

  const values = examples.length ? examples.slice(0, 3) : ["{}"];
  const tryPuts = () => values.map((value) => errorOf(script, value, "put", value));
  const [onPut] = tryPuts();
  const onDelete = sight.level === "stored" ? errorOf(script, undefined, "delete", values[0] ?? "") : undefined;
  const lacksNext = onDelete instanceof TypeError && /undefined/.test(onDelete.message) && String(onDelete) !== String(onPut);
  if (lacksNext && !declared && !asked && !tokens.some(({ text }) => ACTION_PARTS.includes(text))) {
    sight.level = "views";
    tryPuts();
  } else if (lacksNext) {
    warnings.push(`deletes will be refused, because \`next\` is undefined for them: ${script.explain(onDelete)}; test for \`action === "delete"\``);
  }
  return warnings;
}

/**
 * @param {Record<string, any>} module
 * @returns {import("../runtime/write.js").Level | undefined}
 */
function declaredLevel({ validates }) {
  if (validates === undefined || typeof validates === "function") return undefined;
  if (!LEVELS.has(validates)) throw '`validates` must be "stored" or "views"';
  return LEVELS.get(validates);
}

/**
 * Whether a validator that takes only the value means to refuse its absence, and not just every value that is no object.
 * Throws if that is unclear.
 * @param {Script} script
 * @param {Parameters} parameters
 * @param {string} place
 * @returns {boolean}
 */
function forbidsDeletes(script, parameters, place) {
  const onDelete = errorOf(script, undefined, "delete", "{}");
  if (onDelete === undefined || onDelete instanceof TypeError) return false;
  const origin = (/** @type {unknown} */ error) => Object(error).stack ?? String(error);
  const refusesAlike = ["null", "0"].some((value) => origin(errorOf(script, value, "put", "{}")).split("\n", 1)[0] === origin(onDelete).split("\n", 1)[0]);
  if (DELETION.test(String(onDelete)) || (parameters.use(0).mayBeUndefined && !refusesAlike)) return true;
  if (!/delet/i.test(String(script.module.validate))) return false;
  throw `\`validate\` sees deletes only with ${DECLARATION}; write that, or "views" if it is about values alone ${place}`;
}

/**
 * Throws if the function expects other arguments than it gets.
 * @param {Script} script
 * @param {Parameters} parameters
 * @param {string} place
 */
function checkPositions({ module }, parameters, place) {
  const { tokens, starts } = parameters;
  const { needed } = parameters.use(0);
  const isField = casesOf(module, "validate").some(({ next }) => next?.next !== undefined);
  if (needed.includes("next") && needed.some((name) => ACTION_PARTS.includes(name)) && !isField) {
    throw `the first argument of \`validate\` is the value itself; it is called as ${SIGNATURE}; if values have a field \`next\`, add such a case ${place}`;
  }
  if (parameters.seemsOlderValue(1)) throw `the second argument of \`validate\` is not the previous value itself; it is called as ${SIGNATURE} ${place}`;
  // A function that calls itself may pass more.
  if (parameters.mentions("validate").length > 1) return;
  for (const [position, start] of starts.entries()) {
    const use = parameters.use(position);
    if (position < 2 || !(use.needed.length > 0 || use.escapes) || tokens[start]?.text === "...") continue;
    if (!use.hasDefault || !parameters.use(1).needed.length) throw `\`validate\` has ${starts.length} parameters, but is called as ${SIGNATURE} ${place}`;
  }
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
 * Finds strings that `action` is compared with, and never equals. Throws unless that may be a field of the value.
 * @param {Parameters} parameters
 * @param {string} place
 * @returns {string[]} Warnings.
 */
function checkedActions(parameters, place) {
  const { tokens, starts } = parameters;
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
  if (warnings.length && !(isDataToo && parameters.isBoundInBody("action"))) throw warnings[0];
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
    native.bounded(() => script.validate(next, trialCall({ action, previous: JSON.parse(previous) })));
    return undefined;
  } catch (error) {
    if (error instanceof Slip) throw error;
    return error;
  }
}
