// What a plugin that is not bound makes of a bucket's data: a resolver of its conflicts, and a validator of its values.

import { textOfKey } from "../data/bytes.js";
import { h } from "./dom.js";
import { count, plural } from "./format.js";
import { inResolverOrder, mergeView, resolverText, siblingsView } from "./siblings.js";
import { badge, code, hint, link, message, notice, table } from "./widgets.js";

/** @typedef {import("../data/trial.js").Trial} Trial */

/**
 * @param {string} digest
 * @param {{ trials: Trial[], hasMore: boolean }} tried
 */
export function mergesView(digest, { trials, hasMore }) {
  if (trials.length === 0) return hint("No key of this bucket has siblings.");
  const answered = trials.filter(({ result, kept }) => result || kept);
  const merged = answered.filter(({ result }) => result).length;
  const skipped = trials.length - answered.length;
  return [
    hint(
      answered.length > 0 && `The script merges ${count(merged)} of ${plural(answered.length, "conflict")}. `,
      skipped > 0 && `Not tried: ${plural(skipped, "key")} that the bucket already merges on read. `,
      hasMore && "The bucket has more conflicts. ",
      "Nothing was stored.",
    ),
    answered.map((trial, index) => trialView(digest, trial, index === 0)),
  ];
}

/**
 * @param {string} bucket
 * @param {{ keys_judged: string, keys_refused: string, findings: { key: string, message: string }[] }} report A `DryRunResponse`.
 */
export function verdictsView(bucket, { keys_judged, keys_refused, findings }) {
  const rows = findings.map((finding) => {
    const key = textOfKey(finding.key);
    return [link(key, "keys", { bucket, key }, "key"), message(finding.message)];
  });
  return [
    hint(`The script refuses ${count(keys_refused)} of a sample of ${plural(keys_judged, "key")}.`),
    rows.length > 0 && table(["Key", "Reason"], rows),
  ];
}

/**
 * @param {string} digest
 * @param {Trial} trial
 * @param {boolean} open
 */
function trialView(digest, { key, siblings, result, kept }, open) {
  const ordered = inResolverOrder(siblings);
  const outcome = result ? badge("good", "merged") : badge("warn", "not merged");
  const content = result
    ? mergeView({ siblings: ordered, by: resolverText(digest), result })
    : h("div", { class: "stack" }, notice("warn", "Not merged:", message(kept)), siblingsView(ordered, undefined));
  return h("details", { open }, h("summary", {}, code(textOfKey(key)), " ", outcome), content);
}
