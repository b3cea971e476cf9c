// Why a key reads as it does: the answer of `Cluster.Explain`, with the merges that made the value.

import { shownSiblings } from "../data/siblings.js";
import { h } from "./dom.js";
import { enumText, plural, size, time } from "./format.js";
import { inResolverOrder, mergeView, resolverText, siblingsView, valueView } from "./siblings.js";
import { badge, card, code, hint, link, message, nodeName, notice, table } from "./widgets.js";

const VERSIONS_MAX = 12;

/** What a get returns, and how. `params` are the bucket and the key as they stand in an address. */
export function answerView({ answer, unanswered, replicas, conflicts = [] }, params) {
  if (!answer) return notice("bad", "Reading this key fails:", message(unanswered));
  const { resolution, plugin, reason } = answer.resolved ?? {};
  const siblings = inResolverOrder(shownSiblings(params?.bucket, answer));
  if (conflicts.length > 0 && answer.values.length === 1) return valueView("Value", { value: answer.values[0] });
  if (resolution === "RESOLUTION_SIBLINGS") {
    const resolve = link("Resolve it in the inbox", "inbox", params);
    return [notice("warn", "Not merged:", message(reason), ". ", resolve), siblingsView(siblings)];
  }
  if (resolution === "RESOLUTION_MERGED") {
    const result = { value: answer.values[0], tombstone: answer.values.length === 0 };
    return [
      notice("good", "Merged on read.", "The siblings stay stored, and each get returns their merge."),
      mergeView({ siblings, by: resolverText(plugin), result }),
      answer.ancestor !== undefined && valueView("Common ancestor", { value: { value: answer.ancestor } }),
    ];
  }
  const merge = currentMerge(answer, replicas);
  if (merge) return [notice("good", "Merged on put.", provenance(merge)), retainedView(merge, answer)];
  if (answer.values.length === 0) {
    return notice(
      "plain",
      "Not found.",
      siblings.length > 0 ? "The key was deleted, or has expired." : "No replica that answered has this key.",
    );
  }
  return siblings.length > 1 ? siblingsView(siblings) : valueView("Value", siblings[0]);
}

/** How the value of a key came about: the merge that made it or else its version, and earlier merges. */
export function historyView(reply) {
  const { answer, replicas, conflicts = [], removed = [], warnings = [] } = reply;
  const isMerged =
    answer &&
    conflicts.length + removed.length === 0 &&
    (answer.resolved?.resolution === "RESOLUTION_MERGED" || currentMerge(answer, replicas));
  const versions = (answer?.siblings ?? []).map(({ dot, tombstone, is_withheld, value }) => [
    code(dot),
    tombstone ? "delete" : is_withheld ? "withheld" : size(atob(value?.value ?? "").length),
    Number(value?.written_at_ms) > 0 && time(value.written_at_ms),
  ]);
  const current = isMerged
    ? answerView(reply)
    : versions.length > 0 && table(["Version", "Content", "Written"], versions.slice(0, VERSIONS_MAX));
  const more = !isMerged && versions.length > VERSIONS_MAX && hint(`And ${versions.length - VERSIONS_MAX} more.`);
  const cells = ({ path, values }) => [code(path), code(values.join(" or "))];
  const choices = conflicts.map((field) => [...cells(field), field.chosen ? code(field.chosen) : "undecided"]);
  return [
    warnings.map((warning) => notice("warn", "Warning:", message(warning))),
    choices.length > 0 && card("Concurrent values", table(["Field", "Values", "Chosen"], choices)),
    removed.length > 0 && card("Removed fields", table(["Field", "Values"], removed.map(cells))),
    current && card("History", h("div", { class: "stack" }, current, more)),
    mergeLogView(reply),
  ];
}

/** The merge log without the entry that `answerView` shows. */
function mergeLogView({ answer, replicas }) {
  const current = answer && currentMerge(answer, replicas);
  const merges = mergesOf(replicas).filter((merge) => merge.dot !== current?.dot);
  const entry = (merge) => h("details", {}, h("summary", {}, provenance(merge)), retainedView(merge, answer));
  return merges.length > 0 && card("Earlier merges", merges.map(entry));
}

export function replicasView({ partition, n, replicas, is_equal }) {
  const holdsNothing = (replica) => replica.siblings.length + replica.hints.length === 0;
  const shown = replicas.filter((replica) => replica.role !== "REPLICA_ROLE_FALLBACK" || !holdsNothing(replica));
  const rows = shown.map((replica) => [
    nodeName(replica.node),
    enumText(replica.role, "REPLICA_ROLE_"),
    holdings(replica),
  ]);
  const agreement = is_equal
    ? badge("good", "all primaries agree")
    : badge("warn", "the primaries differ, or some did not respond");
  return card(
    "Replicas",
    hint(`Partition ${partition}, N = ${n}: `, agreement),
    table(["Node", "Role", "Versions"], rows),
  );
}

function holdings({ unreached, siblings, hints }) {
  if (unreached) return [badge("bad", "not reached"), " ", message(unreached)];
  return h(
    "span",
    { class: "row" },
    siblings.length === 0 && "none",
    siblings.map(({ dot, tombstone }) => code(tombstone ? `${dot} (delete)` : dot)),
    hints.map((kept) => badge("info", `a hint for ${kept.home} with ${plural(kept.siblings.length, "version")}`)),
  );
}

/** The merge log entries of all replicas, newest first. */
function mergesOf(replicas) {
  const byDot = new Map(replicas.flatMap((replica) => replica.retained).map((merge) => [merge.dot, merge]));
  return [...byDot.values()].sort((a, b) => Number(b.merged_at_ms) - Number(a.merged_at_ms));
}

/** The entry of the merge that made the key's only version. */
function currentMerge({ siblings }, replicas) {
  return siblings.length === 1 ? mergesOf(replicas).find((merge) => merge.dot === siblings[0].dot) : undefined;
}

function provenance({ node, merged_at_ms, inputs }) {
  return `${node || "A node"} merged ${plural(inputs.length, "value")} at ${time(merged_at_ms)}, and keeps them in its merge log.`;
}

function retainedView(merge, answer) {
  const result = answer?.siblings.find((sibling) => sibling.dot === merge.dot);
  const by = merge.merged_by ? resolverText(merge.merged_by) : "the bucket's policy";
  return mergeView({ siblings: inResolverOrder(merge.inputs), by, result });
}
