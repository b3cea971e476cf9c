// Line charts of the metric history, and the charts of requests that several pages show.

import { cluster } from "../data/cluster.js";
import { h, svg } from "./dom.js";
import { compact, duration, latency, names } from "./format.js";
import { card, color, columns, hint, problemNotice } from "./widgets.js";

export const LATENCY = "rejoin_request_duration_seconds";
export const REQUESTS = `${LATENCY}_count`;
/** A refused request is the client's fault, not the cluster's. */
export const FAILED = { outcome: (outcome) => outcome !== "ok" && outcome !== "refused" };

const SPAN_MIN_MS = 60_000;

/** Each series is `{ label, points }`. The legend has the latest values as text, so a screen reader skips the drawing. */
export function chart(series, format) {
  const points = series.flatMap((one) => one.points);
  const end = points.at(-1)?.at ?? 0;
  const span = Math.max(SPAN_MIN_MS, end - (points[0]?.at ?? 0));
  const top = roundUp(Math.max(0, ...points.map(({ value }) => value ?? 0)));
  const position = ({ at, value }) =>
    `${(100 - (100 * (end - at)) / span).toFixed(2)} ${(100 - (100 * value) / (top || 1)).toFixed(2)}`;
  const lines = series.map((one, index) =>
    svg("path", { class: one.color ?? color(index), d: pathOf(one.points, position) }),
  );
  const legend = series.map(({ label, points, ...one }, index) => {
    const latest = points.findLast(({ value }) => value !== undefined)?.value;
    return h("span", { class: `swatch ${one.color ?? color(index)}` }, `${label} `, h("b", {}, format(latest)));
  });
  return h(
    "div",
    { class: "chart" },
    h("div", { class: "legend" }, legend),
    h(
      "div",
      { "aria-hidden": "true" },
      h("div", { class: "axis" }, top > 0 ? format(top) : "No data yet"),
      svg(
        "svg",
        { viewBox: "0 0 100 100", preserveAspectRatio: "none" },
        svg("path", { class: "grid", d: "M0 0H100M0 50H100M0 100H100" }),
        lines.reverse(),
      ),
      h("div", { class: "axis" }, h("span", {}, `${duration(span)} ago`), h("span", {}, "now")),
    ),
  );
}

/** Rates and latencies of the requests that pass the filter. */
export function trafficCharts(filter) {
  const rate = (label, more) => ({ label, points: cluster.metrics.rates(REQUESTS, { ...filter, ...more }) });
  const quantile = (label, q) => ({ label, points: cluster.metrics.quantiles(LATENCY, q, filter) });
  const isRead = (operation) => ["get", "scan"].includes(operation);
  const rates = [rate("reads", { operation: isRead }), rate("writes", { operation: (name) => !isRead(name) })];
  return columns(
    card("Requests per second", chart([...rates, { ...rate("failed", FAILED), color: "color-bad" }], compact)),
    card("Latency", chart([quantile("p50", 0.5), quantile("p99", 0.99)], latency)),
  );
}

/** Says which nodes the figures of a page leave out. */
export function metricGaps() {
  const own = cluster.metricProblems.get(cluster.status.node);
  if (own?.isDenial)
    return h("div", { class: "stack" }, hint("Rates and latencies are not shown."), problemNotice(own));
  const asked = new Set(cluster.contacts.map(({ node }) => node));
  const left = cluster.nodes
    .map(({ node }) => node)
    .filter((node) => !asked.has(node) || cluster.metricProblems.has(node));
  return left.length > 0 && hint(`These numbers exclude ${names(left)}, whose metrics this browser cannot fetch.`);
}

/** A gap in the values is a gap in the line. A short stroke shows a point that has no neighbour. */
function pathOf(points, position) {
  const step = (point, index) =>
    points[index - 1]?.value === undefined ? `M${position(point)}h-0.5h0.5` : `L${position(point)}`;
  return points.map((point, index) => (point.value === undefined ? "" : step(point, index))).join("");
}

/** To 1, 2 or 5 times a power of ten. */
function roundUp(value) {
  if (value === 0) return 0;
  const power = 10 ** Math.floor(Math.log10(value));
  return power * [1, 2, 5, 10].find((step) => step * power >= value);
}
