// The small parts that pages are made of: headings, cards, tables, notices, links and fields.
//
// A tone is `good`, `warn`, `bad`, `info` or `plain`. It never carries a meaning that the text does not.

import { visible } from "../data/bytes.js";
import { cluster } from "../data/cluster.js";
import { h, patch } from "./dom.js";
import { plural, short, size } from "./format.js";

/** The number of classes `color-N` in style.css. */
const COLORS = 8;

export function address(path, params = {}) {
  const query = new URLSearchParams(params).toString();
  return `#/${path}${query && "?"}${query}`;
}

export function link(text, path, params, kind) {
  return h("a", { href: address(path, params), class: kind }, text);
}

export function pluginName(digest) {
  const plugin = cluster.plugin(digest)?.plugin;
  return plugin ? visible(`${plugin.name} ${plugin.version}`) : short(digest);
}

export function pluginLink(digest) {
  return link(pluginName(digest), "plugins", { digest });
}

export function bucketLink(bucket) {
  return link(bucket, "buckets", { bucket });
}

export function color(index) {
  return `color-${index % COLORS}`;
}

/** A node has the same colour on every page. */
export function nodeColor(name) {
  return color(
    Math.max(
      0,
      cluster.members.nodes.findIndex((node) => node.node === name),
    ),
  );
}

export function nodeName(name) {
  return h("span", { class: `swatch ${nodeColor(name)}` }, name);
}

export function nodeHealth(name) {
  const health = cluster.healthOf(name);
  return badge({ up: "good", suspected: "warn", down: "bad" }[health], health);
}

export function diskView({ node, free, total }) {
  const label = `Used disk space of ${node}`;
  const used = h("meter", { max: total, value: total - free, high: 0.9 * total, optimum: 0, "aria-label": label });
  return [`${size(free)} free of ${size(total)}`, used];
}

/** A link to a bucket, with a badge for each of its problems. */
export function markedBucketLink(described) {
  const { bucket, activation, incident } = described;
  const marks = [
    cluster.isPluginFailing(described) && badge("bad", "plugin failing"),
    incident && badge("warn", "incident"),
    activation?.is_paused && badge("warn", "paused"),
    cluster.status.shortages.some((short) => short.bucket === bucket) && badge("warn", "lacks owners"),
  ];
  return [bucketLink(bucket), marks.filter(Boolean).map((mark) => [" ", mark])];
}

/** A part of a page that is rendered again after each poll. */
export function live(signal, render) {
  const region = h("div", { class: "stack" });
  cluster.subscribe(signal, () => patch(region, render()));
  return region;
}

export function heading(title, summary, ...actions) {
  return h(
    "div",
    { class: "heading" },
    h("div", {}, h("h1", {}, title), h("p", { class: "muted" }, summary)),
    row(actions),
  );
}

export function card(title, ...content) {
  return h("section", { class: "card" }, h("h2", {}, title), content);
}

export function row(...content) {
  return h("div", { class: "row" }, content);
}

export function columns(...content) {
  return h("div", { class: "columns" }, content);
}

export function hint(...content) {
  return h("p", { class: "muted" }, content);
}

export function code(text) {
  return h("code", {}, visible(text));
}

export function badge(tone, text) {
  return h("span", { class: `badge ${tone}` }, text);
}

export function button(text, onclick, kind = "") {
  return h("button", { type: "button", class: `button ${kind}`, onclick }, text);
}

export function field(label, control, help) {
  return h("label", { class: "field" }, h("span", {}, label), control, help && h("small", {}, help));
}

/** `options` are pairs of a value and its text. */
export function select(attributes, options, chosen) {
  return h(
    "select",
    attributes,
    options.map(([value, text]) => h("option", { value, selected: value === chosen }, text)),
  );
}

/** Pairs of a name and a value; an entry that is not a pair is left out. */
export function facts(pairs, kind = "facts") {
  const entries = pairs
    .filter(Array.isArray)
    .map(([name, value]) => h("div", {}, h("dt", {}, name), h("dd", {}, value)));
  return h("dl", { class: kind }, entries);
}

export function tiles(pairs) {
  return facts(pairs, "tiles");
}

/** The first cell names its row. On a narrow screen each row is a block, and each cell shows its `data-label`. */
export function table(headers, rows) {
  const cell = (content, index) =>
    index === 0 ? h("th", { scope: "row" }, content) : h("td", { "data-label": headers[index] }, h("div", {}, content));
  return h(
    "table",
    {},
    h(
      "thead",
      {},
      h(
        "tr",
        {},
        headers.map((header) => h("th", { scope: "col" }, header)),
      ),
    ),
    h(
      "tbody",
      {},
      rows.map((cells) => h("tr", {}, cells.map(cell))),
    ),
  );
}

/** Renders a message of a node, in which commands stand between backticks and digests are whole. */
export function message(text) {
  const parts = visible(text)
    .replace(/\b[0-9a-f]{64}\b/g, short)
    .split("`");
  return parts.map((part, index) => (index % 2 ? h("code", {}, part) : part));
}

export function notice(tone, title, ...content) {
  return h("div", { class: `notice ${tone}` }, h("strong", {}, title), " ", content);
}

export function unconfirmedNotice() {
  return notice("warn", "Not found, but the key may exist.", "No owner with the whole partition answered.");
}

/** What the cluster leaves to an operator: lost partitions, and changes that the membership policy holds back. */
export function membershipFindings() {
  const { partitions_lost: lost, policy_holds: holds = [] } = cluster.members;
  const remedy = ["No member has a whole copy. ", code("rejoin cluster accept-loss"), " lists the affected buckets."];
  return [
    lost > 0 && notice("bad", `${plural(lost, "partition")} lost.`, remedy),
    ...holds.map((hold) => notice("warn", "Waiting for an operator:", message(hold))),
  ];
}

/** What removals, refills and moves wait for. Leaves out what `membershipFindings` shows. */
export function obstacleFindings() {
  return (cluster.status.obstacles ?? [])
    .filter(({ cause }) => !["policy", "lost"].includes(cause))
    .map(({ cause, reason, effect, remedy }) =>
      notice(["moving", "draining"].includes(cause) ? "info" : "warn", message(reason), message(`${effect} ${remedy}`)),
    );
}

export function problemNotice(problem) {
  const { role, bucket } = problem.metadata ?? {};
  if (problem.isDenial && role) {
    const needed = role === "any" ? "a role" : ["the role ", code(role)];
    return notice("warn", "Not allowed.", "This needs ", needed, bucket && [" in the bucket ", code(bucket)], ".");
  }
  return notice(
    "bad",
    problem.outcome === "unknown" ? "The outcome is unknown:" : "The request failed:",
    message(problem.message),
  );
}

export function empty(title, text, ...actions) {
  return h("div", { class: "empty" }, h("h2", {}, title), hint(text), row(actions));
}

export function tourLink() {
  return link("Take the tour", "tour", {}, "button primary");
}

export function missing(kind, name) {
  return heading(`No such ${kind}`, [code(name), " does not exist, or you do not have access to it."]);
}

export function missingPage(kind, name) {
  return { title: `No such ${kind}`, content: missing(kind, name) };
}
