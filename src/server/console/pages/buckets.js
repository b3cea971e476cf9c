// The buckets with their traffic and siblings, and the dialog that creates one.

import { PLUGIN_TIMEOUT_MS, call } from "../data/api.js";
import { visible } from "../data/bytes.js";
import { cluster } from "../data/cluster.js";
import { confirm } from "../views/actions.js";
import { overrideField, policyText, resolvers } from "../views/bindings.js";
import { LATENCY, REQUESTS, metricGaps } from "../views/chart.js";
import { h } from "../views/dom.js";
import { compact, count, latency, size } from "../views/format.js";
import { OPERATIONS } from "../views/key-actions.js";
import {
  button,
  empty,
  field,
  heading,
  hint,
  link,
  live,
  markedBucketLink,
  pluginName,
  select,
  table,
  tourLink,
} from "../views/widgets.js";

export function bucketsPage(_params, signal) {
  const content = [
    heading(
      "Buckets",
      "A bucket holds keys, and defines how they are replicated and merged.",
      button("Create a bucket", create),
    ),
    live(signal, () =>
      cluster.buckets.length > 0
        ? [bucketTable(), metricGaps()]
        : empty("No buckets", "Create one, or take the tour to get one with an example conflict.", tourLink()),
    ),
  ];
  return { title: "Buckets", content };
}

function bucketTable() {
  const headers = [
    "Bucket",
    "Keys",
    "Size",
    "N / R / W",
    "Type or resolver",
    "Requests/s",
    "Latency, p99",
    "Merges/s",
    "Keys with siblings",
  ];
  return h("div", { class: "card" }, table(headers, cluster.buckets.map(cells)));
}

function cells(described) {
  const { bucket, properties, usage } = described;
  const { metrics } = cluster;
  return [
    markedBucketLink(described),
    count(usage?.keys),
    size(usage?.bytes),
    `${properties.n}${properties.replicas_per_zone > 0 ? " per zone" : ""} / ${properties.r} / ${properties.w}`,
    properties.type ? visible(properties.type) : [policyText(properties), properties.edits && ", merges edits"],
    compact(metrics.rate(REQUESTS, { bucket })),
    latency(metrics.quantile(LATENCY, 0.99, { bucket })),
    compact(metrics.rate("rejoin_guest_questions_total", { bucket, role: "resolver" })),
    link(count(cluster.keysWithSiblings(described)), "inbox", { bucket }),
  ];
}

function create() {
  const choices = [
    ["", "None: keep siblings"],
    ...resolvers().map(({ plugin }) => [plugin.digest, pluginName(plugin.digest)]),
  ];
  const types = [["", "None: plain values"], ...Array.from(OPERATIONS.keys(), (type) => [type, type])];
  const number = (name, value) =>
    field(name.toUpperCase(), h("input", { name, type: "number", min: 1, value, required: true }));
  const n = Math.min(3, cluster.nodes.length);
  confirm({
    title: "Create a bucket",
    fields: [
      field(
        "Name",
        h("input", { name: "bucket", required: true, autocomplete: "off" }),
        "Lower-case letters, digits, -, _ and .",
      ),
      field("Type", select({ name: "type" }, types), "Typed values change by operations and merge automatically."),
      field("Resolver", select({ name: "plugin" }, choices), "For plain values: merges concurrent writes."),
      field(
        "Merge edits",
        select({ name: "edits" }, [
          ["", "Not chosen"],
          ["true", "Yes: JSON documents, whose removals hold"],
          ["false", "No: whole values"],
        ]),
        "A rule that merges the parts of a value needs this choice. It cannot be changed later.",
      ),
      overrideField(),
      h("div", { class: "thirds" }, number("n", 3), number("r", Math.min(2, n)), number("w", Math.min(2, n))),
      hint("Each key has N replicas. A get waits for R of them, and a put for W."),
    ],
    submit: "Create",
    async run({ bucket, type, plugin, edits, override, n, r, w }) {
      const merging = { type, resolver: plugin ? { plugin } : undefined, edits: edits ? edits === "true" : undefined };
      const properties = { n: Number(n), r: Number(r), w: Number(w), ...merging };
      const request = { bucket, properties, allow_unlawful: Boolean(override) };
      await call("Buckets/Create", request, { timeoutMs: PLUGIN_TIMEOUT_MS });
      return `Created bucket ${bucket}.`;
    },
  });
}
