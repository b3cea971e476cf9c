// The result of a resolver's law check: what its grade allows, and the counterexample that decided it.

import { h } from "./dom.js";
import { names, plural } from "./format.js";
import { badge, code, facts, hint, message, notice, row } from "./widgets.js";

/** By grade. */
const STEPS = [
  ["Deterministic", "The same siblings always give the same result. Allows merging on read."],
  ["Order-independent", "The order of the siblings does not matter."],
  ["Lawful", "Grouping and repeating siblings do not matter either. Allows merging on put."],
];

/** The parts of a finding that has a counterexample. A finding of another form is shown whole. A stored one may say "mend". */
const COUNTEREXAMPLE =
  /^(.*?)\. Siblings: (.*?)(?:; expected: (.*))?; got: (.*) \(from (.*?)\)\. Its author should (?:fix|mend) it: (.*)$/s;
/** The same for a script, whose finding has calls of `merge`. */
const SCRIPT_COUNTEREXAMPLE = /^(not .*?)\. With (a = .*?): (merge\(.*?)(?:\. To fix it, (.*))?$/s;
/** Marks the warnings among the remarks on a push. */
const WARNING = "warning: ";

export function lawReport({ law_check, laws }) {
  if (!law_check) return hint("This plugin has no law check: only resolvers are graded.");
  const { grade, cases, finding } = law_check;
  const step = ([name, meaning], index) =>
    h(
      "li",
      {},
      index <= grade ? badge("good", "passed") : badge(index === grade + 1 ? "bad" : "plain", "not passed"),
      h("div", {}, h("strong", {}, `Grade ${index}: ${name}`), hint(meaning)),
    );
  return [
    h("ol", { class: "grades" }, STEPS.map(step)),
    finding && findingView(finding),
    hint(
      `Tested, not proved, on ${plural(cases, "case")}. `,
      laws.length > 0 && message(`The author claims: ${names(laws)}.`),
    ),
  ];
}

/** A node sends the evidence files only once, in this reply. */
export function uploadReport({ plugin, evidence, coverage, remarks }) {
  const download = ({ file_name, json }) =>
    h("a", { download: file_name, href: `data:application/json,${encodeURIComponent(json)}` }, file_name);
  return [
    lawReport(plugin),
    remarks.map((remark) =>
      remark.startsWith(WARNING)
        ? notice("warn", "Warning:", message(remark.slice(WARNING.length)))
        : hint(message(remark)),
    ),
    coverage && hint(`Search coverage: ${coverage}.`),
    evidence.length > 0 && [
      hint("Save the counterexamples for ", code("rejoin plugin replay"), ":"),
      row(evidence.map(download)),
    ],
  ];
}

function findingView(finding) {
  const { law, example } = scriptCounterexample(finding) ?? counterexample(finding) ?? {};
  if (!law) return notice("warn", "Finding:", message(finding));
  return notice("warn", "Counterexample.", "It is ", message(law), ".", facts(example));
}

/** @param {string} finding */
function scriptCounterexample(finding) {
  const [, law, values, calls, fix] = SCRIPT_COUNTEREXAMPLE.exec(finding) ?? [];
  if (!law) return undefined;
  const lines = (text, separator) => text.split(separator).map((line) => h("div", {}, code(line)));
  const example = [
    ["Values", lines(values, /(?:,| and) (?=[a-z]+ = )/)],
    ["Results", lines(calls, /, but (?=merge\()/)],
    fix && ["Fix", message(fix)],
  ];
  return { law, example };
}

/** @param {string} finding */
function counterexample(finding) {
  const [, law, siblings, expected, got, origin, fix] = COUNTEREXAMPLE.exec(finding) ?? [];
  if (!law) return undefined;
  const example = [
    ["Siblings", code(siblings)],
    expected && ["Expected", code(expected)],
    ["Got", expected ? code(got) : message(got)],
    ["Found in", message(origin)],
    ["Fix", message(fix)],
  ];
  return { law, example };
}
