// Whether a value that is put could be merged later. A node tests most values itself (src/sandbox/src/fit), and asks about the others.
//
// Invariant: the summary leaves out nothing for which `checkFit` warns. Where the user's code decides, it says so or is missing.

import { doubtfulTime, formOf } from "./times.js";

/** @typedef {import("./script.js").Script} Script */
/** @typedef {import("./times.js").Comparison} Comparison */

/**
 * Throws if the value could not be merged. The answer is empty, or a warning for its writer.
 * @type {(script: Script, comparisons: Comparison[], text: import("./script.js").Json, given: import("./script.js").Call) => string}
 */
export function checkFit(script, comparisons, text, given) {
  const doubt = doubtfulTime(comparisons, script.fitting(text, given));
  return doubt ? script.explain(`warning: ${doubt}`) : "";
}

/**
 * The extra `script-fit`: what `checkFit` tests, as JSON.
 * @type {(script: Script, comparisons: Comparison[]) => string | undefined}
 */
export function fitSummary({ module, domain, rule }, comparisons) {
  if (!module.merge || domain.upgrades) return undefined;
  return JSON.stringify({
    shape: domain.values,
    rule: rule && ruleSummary(rule),
    times: comparisons.map(({ kind, steps, example }) => ({ kind, steps, form: example && formOf(kind, example) })),
    clashes: domain.inherited.filter(([, use]) => use === "clashes").map(([name]) => name),
  });
}

/** @type {(rule: import("../rules/rules.js").Definition) => object} */
function ruleSummary({ kind, steps, field, fields, inner }) {
  return {
    kind,
    // JSON would write 5n as 5, which is another step.
    steps: steps?.filter((step) => typeof step !== "bigint"),
    field,
    fields: fields && Object.fromEntries([...fields].map(([name, each]) => [name, ruleSummary(each)])),
    inner: inner && ruleSummary(inner),
  };
}
