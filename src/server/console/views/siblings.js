// Siblings side by side, and a merge as a picture: siblings, resolver, result.
//
// Each sibling has a letter and a colour. A line that not all siblings have is marked with the letter of its sibling, in the
// sibling and again in the result.

import { visible } from "../data/bytes.js";
import { linesOf, sourcesIn } from "../data/lines.js";
import { h, svg } from "./dom.js";
import { plural, size, time } from "./format.js";
import { badge, code, color, hint, pluginLink, row } from "./widgets.js";

/** What is drawn of a key, which may have thousands of siblings of a megabyte each. */
const SIBLINGS_MAX = 12;
const LINES_MAX = 200;
const LINE_CHARACTERS_MAX = 1_000;
/** Of a value with more than `LINES_MAX` lines, unmarked lines further than this from a marked one are left out. */
const CONTEXT_LINES = 2;

export function letterOf(index) {
  return String.fromCharCode("A".charCodeAt(0) + index);
}

/** `Sibling`s by the bytes of their values, as a resolver gets them: its "sibling 1" is A. Deletes come last. */
export function inResolverOrder(siblings) {
  const keyed = siblings.map((sibling) => ({ sibling, bytes: atob(sibling.value?.value ?? "") }));
  keyed.sort((a, b) => a.sibling.tombstone - b.sibling.tombstone || (a.bytes > b.bytes) - (a.bytes < b.bytes));
  return keyed.map(({ sibling }) => sibling);
}

/** One `Sibling`, with nothing marked. */
export function valueView(title, sibling) {
  return valueCard({ title, sibling, value: parse(sibling), markOf: () => undefined });
}

/** `action(sibling, index)` adds a control to each sibling. */
export function siblingsView(siblings, action) {
  const comparison = compare(siblings);
  return h("div", { class: "stack" }, siblingCards(comparison, { action }), remarks(comparison));
}

/** `by` describes the resolver. `result` is a `Sibling`, or undefined if the merge's result is no longer stored. */
export function mergeView({ siblings, by, result }) {
  const comparison = compare(siblings);
  const value = result && parse(result, comparison.pathIds);
  const inResult = value && sourcesIn([value]);
  const markOf = (line) => {
    const sources = comparison.sourcesOf(line);
    if (sources.length === 0) return { sign: "+", kind: "color-new" };
    return comparison.isCommon(line) ? undefined : { sign: letterOf(sources[0]), kind: color(sources[0]) };
  };
  return h(
    "div",
    { class: "merge" },
    siblingCards(comparison, { isDropped: (line) => inResult?.(line).length === 0 }),
    funnel(comparison.shown.length),
    h("p", { class: "resolver" }, by),
    result && [
      h("div", { class: "arrow" }),
      h("div", { class: "result" }, valueCard({ title: "Result", sibling: result, value, markOf })),
    ],
    remarks(comparison),
  );
}

/** The resolver of a merge, for `mergeView`. No digest means the built-in policy. */
export function resolverText(digest) {
  return digest ? pluginLink(digest) : "last write wins";
}

function parse(sibling, pathIds) {
  return sibling.tombstone ? { format: "delete", lines: [] } : linesOf(sibling.value?.value ?? "", pathIds);
}

function compare(siblings) {
  const shown = siblings.slice(0, SIBLINGS_MAX);
  const pathIds = new Map();
  const values = shown.map((sibling) => parse(sibling, pathIds));
  const sourcesOf = sourcesIn(values);
  const liveCount = shown.filter((sibling) => !sibling.tombstone).length;
  const isCommon = (line) => sourcesOf(line).length === liveCount;
  return { shown, values, pathIds, sourcesOf, isCommon, liveCount, leftOut: siblings.length - shown.length };
}

function siblingCards({ shown, values, isCommon }, { action, isDropped }) {
  const cards = shown.map((sibling, index) => {
    const own = { sign: letterOf(index), kind: color(index) };
    const markOf = (line) => (isDropped?.(line) ? { ...own, isDropped: true } : isCommon(line) ? undefined : own);
    const title = h("span", { class: `swatch ${color(index)}` }, `Sibling ${letterOf(index)}`);
    return valueCard({ title, sibling, value: values[index], markOf, footer: action?.(sibling, index) });
  });
  return h("div", { class: "siblings" }, cards);
}

function remarks({ values, isCommon, liveCount, leftOut }) {
  return [
    liveCount > 1 &&
      values.every(({ lines }) => lines.every(isCommon)) &&
      hint("The siblings have the same lines; their order, spacing or notation may differ."),
    leftOut > 0 &&
      hint(`Not shown: ${plural(leftOut, "more sibling")}. `, code("rejoin get --siblings"), " prints them all."),
  ];
}

function valueCard({ title, sibling, value, markOf, footer }) {
  const stored = sibling.value ?? {};
  const bytes = atob(stored.value ?? "").length;
  const expiry = stored.expires_at_ms;
  const details = [
    Number(stored.written_at_ms) > 0 && h("span", {}, `written ${time(stored.written_at_ms)}`),
    stored.content_type && code(stored.content_type),
    Object.entries(stored.metadata ?? {})
      .sort()
      .map(([name, text]) => code(`${name}: ${text}`)),
    sibling.merged_by && h("span", {}, "merged by ", pluginLink(sibling.merged_by)),
    expiry && badge("warn", `${Number(expiry) < Date.now() ? "expired" : "expires"} ${time(expiry)}`),
  ];
  return h(
    "div",
    { class: "value" },
    h(
      "div",
      { class: "value-title" },
      h("strong", {}, title),
      !sibling.tombstone && !sibling.is_withheld && h("small", {}, `${value.format}, ${size(bytes)}`),
    ),
    sibling.tombstone || sibling.is_withheld
      ? h("p", { class: "lines muted" }, sibling.tombstone ? "Deleted: no value" : "Shown only with the role plugin")
      : h("div", { class: "lines" }, lineViews(value.lines, markOf)),
    h("div", {}, h("div", { class: "value-details" }, details), footer && row(footer)),
  );
}

function lineViews(lines, markOf) {
  const marks = lines.map(markOf);
  const isFolded = lines.length > LINES_MAX && marks.some(Boolean);
  const isNearMark = (index) =>
    marks.slice(Math.max(0, index - CONTEXT_LINES), index + CONTEXT_LINES + 1).some(Boolean);
  const shown = [...lines.keys()].filter((index) => !isFolded || isNearMark(index)).slice(0, LINES_MAX);
  const gap = (length) =>
    length > 0 && h("div", { class: "line muted" }, h("span", {}, "…"), `${plural(length, "line")} not shown`);
  return [
    shown.map((index, place) => [gap(index - (shown[place - 1] ?? -1) - 1), lineView(lines[index], marks[index])]),
    gap(lines.length - 1 - (shown.at(-1) ?? -1)),
  ];
}

function lineView({ text }, mark) {
  const shown = visible(text.slice(0, LINE_CHARACTERS_MAX)) + (text.length > LINE_CHARACTERS_MAX ? " …" : "");
  const content = h(mark?.isDropped ? "del" : mark ? "mark" : "span", {}, shown);
  return h("div", { class: mark ? `line marked ${mark.kind}` : "line" }, h("span", {}, mark?.sign), content);
}

/** Lines from the siblings to the resolver. */
function funnel(siblings) {
  const lines = Array.from({ length: siblings }, (_, index) => {
    const x = (100 * (index + 0.5)) / siblings;
    return svg("path", { class: color(index), d: `M${x} 0C${x} 80 50 20 50 100` });
  });
  return svg(
    "svg",
    { class: "funnel", viewBox: "0 0 100 100", preserveAspectRatio: "none", "aria-hidden": "true" },
    lines,
  );
}
