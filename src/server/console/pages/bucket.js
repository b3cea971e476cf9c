// One bucket: its traffic, its properties, its plugins now and before, and the report of its shadow resolver.

import { PLUGIN_TIMEOUT_MS, call } from "../data/api.js";
import { textOfKey } from "../data/bytes.js";
import { cluster } from "../data/cluster.js";
import { coalesce } from "../data/schedule.js";
import { confirm, inform } from "../views/actions.js";
import { activate, policyText, rollBack, shadow, stopShadow, togglePause, upgrade } from "../views/bindings.js";
import { LATENCY, REQUESTS, metricGaps, trafficCharts } from "../views/chart.js";
import { h, patch } from "../views/dom.js";
import { compact, count, duration, enumText, latency, plural, short, size } from "../views/format.js";
import { bucketSources } from "../views/source.js";
import {
  badge,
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
  notice,
  pluginLink,
  problemNotice,
  row,
  table,
  tiles,
} from "../views/widgets.js";

const REPORT_PAUSE_MS = 3_000;

export function bucketPage({ bucket }, signal) {
  const render = () => (cluster.bucket(bucket) ? bucketView(cluster.bucket(bucket)) : missing("bucket", bucket));
  return {
    title: bucket,
    content: [live(signal, render), bucketSources(bucket, signal), shadowRegion(bucket, signal)],
  };
}

function bucketView(described) {
  const { bucket, usage } = described;
  const { metrics } = cluster;
  return [
    heading(
      bucket,
      link("All buckets", "buckets"),
      link("Browse keys", "keys", { bucket }, "button"),
      link("Open the inbox", "inbox", { bucket }, "button"),
    ),
    h("div", { class: "stack" }, warnings(described)),
    tiles([
      ["Keys", count(usage?.keys)],
      ["Size", size(usage?.bytes)],
      ["Requests/s", compact(metrics.rate(REQUESTS, { bucket }))],
      ["Latency, p99", latency(metrics.quantile(LATENCY, 0.99, { bucket }))],
      ["Merges/s", compact(metrics.rate("rejoin_guest_questions_total", { bucket, role: "resolver" }))],
      ["With siblings", count(cluster.keysWithSiblings(described))],
    ]),
    trafficCharts({ bucket }),
    columns(pluginsCard(described), propertiesCard(described.properties)),
    h("div", { class: "stack" }, historyCard(described), metricGaps()),
  ];
}

function warnings(described) {
  const { bucket, incident, transition } = described;
  const shortage = cluster.status.shortages.find((shortage) => shortage.bucket === bucket);
  return [
    cluster.isPluginFailing(described) &&
      notice("bad", "A plugin in this bucket is failing.", "Open the plugin to see its failed calls and log."),
    incident &&
      notice(
        "bad",
        incident.is_quarantine ? "The resolver is quarantined." : "The resolver broke a law.",
        message(incident.message),
      ),
    ...(described.upgrades ?? []).map((newer) =>
      notice(
        newer.warning ? "warn" : "info",
        `${newer.name} ${newer.shipped_version} is available.`,
        newer.warning ? `${newer.warning}. ` : `This bucket uses ${newer.active_version}. `,
        button(`Upgrade ${newer.name}`, () => upgrade(described, newer)),
      ),
    ),
    shortage &&
      notice(
        "warn",
        "Too few owners.",
        `${shortage.partitions} of ${shortage.partitions_total} partitions have fewer than ${shortage.n} reachable owners (as few as ${shortage.owners_min}).`,
      ),
    transition &&
      notice(
        "info",
        "N, R or W is changing.",
        `${transition.nodes_complete} of ${transition.nodes_total} nodes have copied the data they need. Until all are done, reads wait for ${transition.answers} of ${transition.replicas} replicas.`,
      ),
  ];
}

function pluginsCard(described) {
  const { bucket, properties, activation } = described;
  const { resolver, validator, policy, merge_on_put } = properties;
  return card(
    "Plugins",
    facts([
      ["Resolver", [policyText(properties), " ", activation?.is_paused && badge("warn", "paused")]],
      resolver?.params ? ["Params", code(textOfKey(resolver.params))] : undefined,
      properties.edits
        ? ["Merges", "edits, field by field"]
        : policy !== "POLICY_SIBLINGS" && ["Merges", merge_on_put ? "on read and on put" : "on read only"],
      resolver && ["Fuel limit", `${count(resolver.fuel)} per call`],
      [
        "Validator",
        validator
          ? [pluginLink(validator.plugin), properties.validator_mode === "VALIDATOR_MODE_WARN" && " (only warns)"]
          : "none",
      ],
      described.validator_level ? ["Validator level", code(described.validator_level)] : undefined,
      ["Epoch", activation?.epoch],
    ]),
    row(
      link("Write a script", "plugins", { bucket }, "button"),
      cluster.plugins.length > 0
        ? button("Activate a plugin", () => activate({ bucket }))
        : link("Upload a plugin", "plugins", {}, "button"),
      resolver && [
        button("Run a shadow", () => shadow({ bucket })),
        button(activation.is_paused ? "Resume" : "Pause", () => togglePause(described)),
      ],
    ),
  );
}

function propertiesCard({ n, r, w, pr, pw, ...properties }) {
  return card(
    "Properties",
    facts([
      properties.type && ["Type", [code(properties.type), properties.exact && ", exact"]],
      properties.request_ids === "shared" && ["Request ids", "Shared by all callers"],
      properties.collection_separator && ["Collection separator", code(properties.collection_separator)],
      ["N / R / W", `${n}${properties.replicas_per_zone > 0 ? " per zone" : ""} / ${r} / ${w}`],
      properties.replicas_per_zone > 0 && ["Quorum", enumText(properties.quorum, "QUORUM_")],
      properties.write_zones > 0 && ["Zones that acknowledge", properties.write_zones],
      pr + pw > 0 && ["PR / PW", `${pr} / ${pw}`],
      ["Acknowledged", enumText(properties.ack, "ACK_")],
      properties.write_tokens === false && !properties.exact && ["Write tokens", "off"],
      Number(properties.keep_request_ids_ms) > 0 && ["Request ids are kept for", duration(properties.keep_request_ids_ms)],
      ["Value size limit", size(properties.value_bytes_max)],
      ["Time to live", Number(properties.ttl_ms) > 0 ? duration(properties.ttl_ms) : "no expiry"],
      properties.type &&
        Number(properties.ttl_ms) > 0 && ["A put", properties.keep_expiry ? "keeps the expiry" : "extends the expiry"],
      ["Merge log", `${plural(properties.retain_merges, "merge")} per key, for ${duration(properties.retain_ms)}`],
      ["Change feed", Number(properties.changes_ms) > 0 ? `for ${duration(properties.changes_ms)}` : "none"],
      ["Ancestors", properties.ancestors || "none"],
    ]),
  );
}

function historyCard({ bucket, activation }) {
  const rows = (activation?.past ?? []).map((past) => [
    past.epoch,
    policyText(past),
    past.validator ? pluginLink(past.validator.plugin) : "none",
    button(`Roll back to epoch ${past.epoch}`, () => rollBack(bucket, past)),
  ]);
  return rows.length > 0 && card("Earlier bindings", table(["Epoch", "Resolver", "Validator", "Action"], rows));
}

function shadowRegion(bucket, signal) {
  const region = h("div", { class: "stack" });
  const load = coalesce(signal, REPORT_PAUSE_MS, async () => {
    const report = await cluster
      .poll("Plugins/ShadowReport", { bucket })
      .then((reply) => reportView(bucket, reply), problemNotice);
    const actions = row(
      button("Replay stored siblings", () => replay(bucket)),
      button("Stop the shadow", () => stopShadow(bucket)),
    );
    patch(region, hasShadow() && card("Shadow report", h("div", { class: "stack" }, report), actions));
  });
  const hasShadow = () => Boolean(cluster.bucket(bucket)?.activation?.shadow);
  cluster.subscribe(signal, () => (hasShadow() ? load() : region.replaceChildren()));
  return region;
}

function replay(bucket) {
  confirm({
    title: "Replay stored siblings?",
    fields: hint(
      "Every node runs both resolvers on its siblings and its merge log. This takes up to 20 s, and stores nothing.",
    ),
    submit: "Replay",
    busy: "Replaying…",
    async run() {
      const report = await call("Plugins/ShadowReport", { bucket, replay: true }, { timeoutMs: PLUGIN_TIMEOUT_MS });
      inform("Result of the replay", reportView(bucket, report));
      return "Replay finished.";
    },
  });
}

function reportView(bucket, report) {
  const differences = report.differences.map(({ key, active, shadow }) => [
    link(textOfKey(key), "keys", { bucket, key: textOfKey(key) }),
    code(short(active)),
    code(short(shadow)),
  ]);
  const cost = (role) => [
    pluginLink(report[role]),
    count(report[`${role}_fuel_p50`]),
    count(report[`${role}_fuel_p99`]),
    size(report[`${role}_bytes`]),
  ];
  return [
    hint(
      pluginLink(report.shadow),
      " compared with ",
      pluginLink(report.active),
      `: ${plural(report.calls, "call")} on ${report.nodes_reached} of ${report.nodes_total} nodes.`,
    ),
    tiles([
      ["Same result", count(report.same)],
      ["Different", count(report.different)],
      ["Failed", count(report.failed)],
      ["Skipped", count(report.dropped)],
    ]),
    report.last_failure && notice("bad", "Last failure:", message(report.last_failure)),
    report.nodes_cut > 0 && hint(`On ${plural(report.nodes_cut, "node")}, not all siblings were replayed.`),
    table(["Resolver", "Fuel, p50", "Fuel, p99", "Size of all results"], [cost("active"), cost("shadow")]),
    differences.length > 0 &&
      h(
        "details",
        {},
        h("summary", {}, "Keys with different results"),
        table(["Key", "Hash of the resolver's result", "Hash of the shadow's result"], differences),
      ),
  ];
}
