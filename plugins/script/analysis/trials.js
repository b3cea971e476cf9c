// Calls a script on its author's own values, where a mistake refuses it.

import { canonical } from "../rules/canonical.js";
import { Unmergeable } from "../rules/rules.js";
import { native } from "../runtime/native.js";
import { nearestNumber } from "../runtime/numbers.js";
import { explain, isMistake } from "../runtime/script.js";

/** @typedef {import("../runtime/script.js").Script} Script */

export const CALL = { key: "key", params: {} };
const SHOWN_MAX = 200;

/**
 * @param {unknown} error
 * @param {string} file
 * @returns {string}
 */
export function explainLimits(error, file) {
  return explain(error ?? "it needs too much memory", file)
    .replace(/^InternalError: interrupted/, "it runs too long")
    .replace(/^InternalError: out of memory/, "it needs too much memory");
}

/**
 * Calls the script on its author's own values. An error that it throws on purpose gives undefined; any other refuses the script.
 * @param {Script} script
 * @param {string} occasion
 * @param {() => string} work
 * @returns {string | undefined}
 */
export function trying(script, occasion, work) {
  try {
    return native.bounded(work);
  } catch (error) {
    // A data type has to merge all that its operations make.
    if (!isMistake(error) && !(error instanceof Unmergeable && script.module.apply)) return undefined;
    throw `${explainLimits(error, script.file)}, ${occasion.length > SHOWN_MAX ? `${occasion.slice(0, SHOWN_MAX)}…` : occasion}`;
  }
}

/**
 * @param {Script} script
 * @param {string[]} examples
 * @returns {string[]}
 */
export function mergedExamples(script, examples) {
  return examples.flatMap((example, index) => {
    trying(script, `in the example ${example}`, () => {
      script.fitting(example, CALL);
      return example;
    });
    const others = new Set([example, examples[(index + 1) % examples.length] ?? "", examples[0] ?? ""]);
    return [...others].flatMap((other) => trying(script, `merging ${example} and ${other}`, () => script.merge([example, other], CALL)) ?? []);
  });
}

/**
 * The states after each operation: on a new key, and after all operations before it.
 * @param {Script} script
 * @param {string[]} operations
 * @returns {string[]}
 */
export function reachedStates(script, operations) {
  const states = new Set();
  /** @type {string | undefined} */
  let latest;
  for (const [index, operation] of [...operations, ...operations].entries()) {
    const call = { ...CALL, actor: `actor-${index % 2}`, counter: index + 2, now: 1_700_000_000_000 + index };
    for (const state of index < operations.length ? new Set([undefined, latest]) : [latest]) {
      const occasion = `applying ${operation} to ${state ?? "a new key, whose state is undefined"}`;
      const after = trying(script, occasion, () => {
        const delta = script.apply(state, operation, call);
        states.add(delta);
        return state === undefined ? delta : script.merge([state, delta], CALL);
      });
      if (after === undefined) continue;
      trying(script, `showing ${after}`, () => script.view(after, CALL));
      states.add(after);
      if (state === latest) latest = after;
    }
  }
  return [...states];
}

/**
 * The values in the current format. Throws if upgrading one of them again changes it.
 * @param {Script} script
 * @param {string[]} values
 * @returns {string[]}
 */
export function upgraded(script, values) {
  if (!script.domain.upgrades) return values;
  const upgrade = (/** @type {string} */ text) => trying(script, `upgrading ${text}`, () => native.write(script.value(text, "an example", CALL)));
  return values.flatMap((value) => {
    const once = upgrade(value);
    const twice = once && upgrade(once);
    if (once === twice) return once ?? [];
    throw `\`upgrade\` must return a value of the current format unchanged, but it turns ${once} into ${twice ?? "an error"}`;
  });
}

/**
 * Throws if finishing one of these documents again changes it.
 * @param {Script} script
 * @param {string[]} documents
 */
export function checkFinished(script, documents) {
  const finish = (/** @type {string} */ text) => trying(script, `finishing ${text}`, () => script.finished([text, text, text, text], CALL));
  const meaning = (/** @type {string} */ text) => canonical(native.parse(text, nearestNumber));
  for (const document of documents) {
    const once = finish(document);
    const twice = once && finish(once);
    if (once && twice && meaning(once) !== meaning(twice)) throw `\`finish\` must leave a finished document unchanged, but it turns ${once} into ${twice}`;
  }
}
