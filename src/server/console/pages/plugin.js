// One plugin: its law report, its versions, its source, and its calls, fuel, failures and log on all nodes.

import { visible } from "../data/bytes.js";
import { cluster } from "../data/cluster.js";
import { coalesce } from "../data/schedule.js";
import { activate, gradeBadge, shadow } from "../views/bindings.js";
import { chart, metricGaps } from "../views/chart.js";
import { h, patch } from "../views/dom.js";
import { compact, count, latency, names, short, size, time } from "../views/format.js";
import { lawReport } from "../views/laws.js";
import { pluginSource } from "../views/source.js";
import {
  badge,
  bucketLink,
  button,
  card,
  code,
  columns,
  facts,
  heading,
  hint,
  link,
  live,
  message,
  missing,
  nodeName,
  notice,
  pluginLink,
  pluginName,
  table,
} from "../views/widgets.js";

const LOG_LINES_MAX = 50;
const USAGE_PAUSE_MS = 3_000;
/** Failures are counted under their codes. */
const FAILURE = /^R\d+$/;
const TRAP = "R001";
const FAILURE_NAMES = new Map([
  [TRAP, "trapped"],
  ["R002", "out of fuel"],
  ["R003", "out of time"],
  ["R004", "invalid output"],
]);

export function pluginPage({ digest }, signal) {
  const render = () => (cluster.plugin(digest) ? pluginView(cluster.plugin(digest)) : missing("plugin", digest));
  const traffic = () => cluster.plugin(digest) && [charts(digest), metricGaps()];
  return {
    title: pluginName(digest),
    content: [live(signal, render), pluginSource(digest, signal), live(signal, traffic), usageRegion(digest, signal)],
  };
}

function pluginView({ plugin, buckets, is_quarantined }) {
  const { digest } = plugin;
  const actions = cluster.buckets.length > 0 && [
    plugin.is_resolver && button("Run as a shadow", () => shadow({ plugin: digest })),
    button("Activate", () => activate({ plugin: digest }), "primary"),
  ];
  const about = facts([
    ["Digest", code(short(digest))],
    ["Size", size(plugin.size_bytes)],
    ["Active in", buckets.length > 0 ? h("span", { class: "row" }, buckets.map(bucketLink)) : "no bucket"],
  ]);
  return [
    heading(pluginName(digest), link("All plugins", "plugins"), actions),
    h(
      "div",
      { class: "stack" },
      is_quarantined &&
        notice(
          "bad",
          "Quarantined.",
          "Two nodes got different results from it. ",
          code("rejoin plugin release"),
          " lifts the quarantine.",
        ),
    ),
    columns(
      card("Law report", lawReport(plugin)),
      h("div", { class: "stack" }, card("About", about), versionsCard(plugin.name)),
    ),
  ];
}

function versionsCard(name) {
  const versions = cluster.plugins.filter(({ plugin }) => plugin.name === name);
  const rows = versions.map(({ plugin, buckets }) => [
    pluginLink(plugin.digest),
    gradeBadge(plugin),
    buckets.join(", ") || "none",
  ]);
  return card("Versions", table(["Version", "Law check", "Buckets"], rows));
}

function charts(digest) {
  const own = { plugin: (label) => label !== "" && digest.startsWith(label) };
  const calls = (label, outcome, color) => ({
    label,
    color,
    points: cluster.metrics.rates("rejoin_guest_questions_total", { ...own, outcome }),
  });
  const outcomes = [
    calls("answered", (outcome) => !FAILURE.test(outcome)),
    calls("trapped", TRAP, "color-bad"),
    calls("other failures", (outcome) => FAILURE.test(outcome) && outcome !== TRAP, "color-1"),
  ];
  const fuel = [{ label: "mean", points: cluster.metrics.means("rejoin_guest_run_fuel", own) }];
  return columns(card("Calls per second", chart(outcomes, compact)), card("Fuel per call", chart(fuel, compact)));
}

function usageRegion(digest, signal) {
  const region = h("div", { class: "stack" });
  const load = coalesce(signal, USAGE_PAUSE_MS, async () => {
    const [stats, logs] = await Promise.all([
      cluster.askAll("Plugins/Stats", { plugin: digest }),
      cluster.askAll("Plugins/Logs", { plugin: digest, lines_max: LOG_LINES_MAX }),
    ]);
    patch(region, [statsCard(stats), logCard(logs)]);
  });
  cluster.subscribe(signal, () => (cluster.plugin(digest) ? load() : region.replaceChildren()));
  return region;
}

function statsCard(answers) {
  const rows = answers.flatMap(({ node, reply }) =>
    (reply?.stats ?? []).map((stats) => [
      nodeName(node),
      [
        bucketLink(stats.bucket),
        ` as ${stats.role} `,
        stats.breaker !== "closed" && badge("bad", `breaker ${stats.breaker}`),
      ],
      h("span", { class: "row" }, Object.entries(stats.outcomes).sort().map(outcomeBadge)),
      `${count(stats.fuel_p50)} / ${count(stats.fuel_p99)}`,
      latency(stats.wall_us_p99 / 1e6),
      size(stats.memory_bytes_max),
    ]),
  );
  const headers = ["Node", "Bucket", "Outcomes", "Fuel, p50 / p99", "Time, p99", "Memory"];
  return card(
    "Calls since each node started",
    rows.length > 0 ? table(headers, rows) : hint("No calls yet."),
    unanswered(answers),
  );
}

function outcomeBadge([outcome, calls]) {
  return badge(FAILURE.test(outcome) ? "bad" : "plain", `${count(calls)} ${FAILURE_NAMES.get(outcome) ?? outcome}`);
}

function logCard(answers) {
  const lines = answers.flatMap(({ node, reply }) => (reply?.lines ?? []).map((line) => ({ ...line, node })));
  const latest = lines.sort((a, b) => Number(b.at_ms) - Number(a.at_ms)).slice(0, LOG_LINES_MAX);
  const rows = latest.map(({ at_ms, node, bucket, level, text }) => [
    time(at_ms),
    nodeName(node),
    bucket,
    level || "node",
    level ? code(text) : message(text),
  ]);
  return card(
    "Log",
    rows.length > 0 ? table(["Time", "Node", "Bucket", "Level", "Text"], rows) : hint("Nothing was logged."),
    unanswered(answers),
  );
}

function unanswered(answers) {
  const failed = answers.filter(({ problem }) => problem);
  return (
    failed.length > 0 &&
    hint(`No data from ${names(failed.map(({ node }) => node))}: ${visible(failed[0].problem.message)}.`)
  );
}
