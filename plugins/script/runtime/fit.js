// Whether a value that is put could be merged later. A node tests most values itself (src/sandbox/src/fit), and asks about the others.
//
// Invariant: the summary leaves out nothing for which `Script.fitting` throws. Where the user's code decides, it says so or is missing.

/**
 * The extra `script-fit`: what `Script.fitting` tests, as JSON.
 * @type {(script: import("./script.js").Script) => string | undefined}
 */
export function fitSummary({ module, domain, rule }) {
  if (!module.merge || domain.upgrades) return undefined;
  return JSON.stringify({
    shape: domain.values,
    rule: rule && ruleSummary(rule),
    clashes: domain.inherited.filter(([, use]) => use === "clashes").map(([name]) => name),
    examples: domain.examples,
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
