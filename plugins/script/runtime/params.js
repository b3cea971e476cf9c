// Tells the operator who binds a script which of the params that it reads the bucket lacks, and refuses a limit that is no number.

import { quietly, watchAbsent } from "./absent.js";
import { native } from "./native.js";
import { nearestNumber } from "./numbers.js";
import { trialCall } from "./write.js";

/**
 * A param that `validate` compares or calculates with. Unless it needs a number, it may be compared with text.
 * @typedef {{ path: string[], needsNumber: boolean }} Operand
 */

/**
 * What the analysis leaves for the check of a bucket's params.
 * @typedef {object} ParamTrials
 * @property {string[][]} paths The params that `validate` read on generated writes.
 * @property {string[][]} copied Those that it reads from a copy, without a default. These paths begin with "params".
 * @property {Operand[]} operands
 * @property {string[]} words The strings in the script. As a param, one of them may have a meaning of its own, such as "unlimited".
 * @property {string[]} writes The author's own, in the form of cases.
 * @property {string[][]} merges
 * @property {string[]} operations
 */

/** These two keep the trials within the fuel of one call. Polls do not count the reading and writing of JSON. */
const POLLS_MAX = 4;
const WRITES_LENGTH_MAX = 6 * 1024;
/** Dates and times of day are rightly compared as text. */
const TIME = /^(\d{4}-|\d\d:)\d\d/;
/** Text such as "1,000", "$5" or "10k" was meant as a number. */
const NUMERAL = /^\W*\d/;
const SHOWN_MAX = 40;

/**
 * Each warning begins with the function, by which a node tells the role that it concerns. Throws if a check could never refuse.
 * @param {import("./script.js").Script} script
 * @param {ParamTrials} trials
 * @param {unknown} params
 * @returns {string[]}
 */
export function paramWarnings(script, { paths, operands, words, writes, merges, operations }, params) {
  /** @type {Set<string>} */
  const warnings = new Set();
  let reader = "validate";
  const report = (/** @type {string[]} */ path) => {
    const name = ["params", ...path].join(".");
    warnings.add(`\`${reader}\` reads \`${name}\`, which the bucket's params do not have; set it, unless ${script.file} has a default for it`);
  };
  for (const path of paths) {
    /** @type {any} */
    let value = params;
    for (const [depth, name] of path.entries()) {
      value = value?.[name];
      if (value !== undefined) continue;
      report(path.slice(0, depth + 1));
      break;
    }
  }
  for (const { path, needsNumber } of operands) {
    const value = path.reduce((/** @type {any} */ outer, name) => outer?.[name], params);
    if (value === undefined || !Number.isNaN(Number(value)) || words.includes(value) || (!needsNumber && TIME.test(value))) continue;
    const shown = Array.from(native.write(value).slice(0, 2 * SHOWN_MAX)).slice(0, SHOWN_MAX).join("");
    const problem = `\`validate\` reads \`params.${path.join(".")}\` to compare or calculate, but no number is greater or less than ${shown}`;
    if (needsNumber) throw `${problem}; write it as a number`;
    if (typeof value !== "string" || NUMERAL.test(value)) throw `${problem}; write it as a number, or add a case that compares it with text`;
    warnings.add(`${problem}; write it as a number, unless it is compared with text`);
  }
  const call = { key: "key", params };
  const attempt = (/** @type {string} */ name, /** @type {() => unknown} */ work) => {
    reader = name;
    quietly(work);
  };
  const tryAll = () => {
    watchAbsent(params, [], report);
    for (const siblings of merges) attempt("merge", () => script.merge(siblings, call));
    /** @type {string | undefined} */
    let state;
    for (const [index, operation] of operations.entries()) {
      attempt("apply", () => {
        state = script.apply(state, operation, { ...call, actor: "actor", counter: index + 1, now: 0 });
        reader = "view";
        script.view(state, call);
      });
    }
    let length = 0;
    for (const text of writes) {
      if (length + text.length > WRITES_LENGTH_MAX) continue;
      length += text.length;
      const write = Object(native.parse(text, nearestNumber));
      const next = write.next === undefined ? undefined : native.write(write.next);
      attempt("validate", () => script.validate(next, trialCall({ ...write, params })));
    }
  };
  quietly(() => native.bounded(tryAll, POLLS_MAX));
  return [...warnings];
}
