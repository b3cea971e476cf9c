// The ring as a picture: a sector for each partition, and a band for each rank of owner.
//
// All sectors of one colour are one path, so 4,096 partitions cost no more elements than 8.

import { cluster } from "../data/cluster.js";
import { h, patch, svg } from "./dom.js";
import { count } from "./format.js";
import { badge, facts, field, hint, nodeColor, nodeName } from "./widgets.js";

/** Radii, in a picture of radius 100. */
const OWNERS = { inner: 52, outer: 90 };
const PENDING = { inner: 93, outer: 98 };
const BAND_GAP = 1.2;
const N_DEFAULT = 3;

/** The picture, with a control that selects a partition. */
export function ringView(signal) {
  const picture = svg("svg", { class: "ring", viewBox: "-100 -100 200 200", role: "img", onclick: pick });
  const slider = h("input", {
    type: "range",
    min: 0,
    max: cluster.ring.partitions.length - 1,
    value: 0,
    oninput: render,
  });
  const details = h("div", { class: "stack" });

  function pick({ clientX, clientY }) {
    const box = picture.getBoundingClientRect();
    const turn = Math.atan2(clientX - box.x - box.width / 2, box.y + box.height / 2 - clientY) / (2 * Math.PI);
    slider.value = Math.floor(((turn + 1) % 1) * cluster.ring.partitions.length);
    render();
  }

  function render() {
    const n = Math.max(
      ...cluster.buckets.map(({ properties }) => properties.n),
      cluster.buckets.length ? 1 : N_DEFAULT,
    );
    const perZone = Math.max(0, ...cluster.buckets.map(({ properties }) => properties.replicas_per_zone ?? 0));
    const partitions = cluster.ring.partitions.map((owners) => ownersOf(owners, n));
    const selected = slider.valueAsNumber;
    const { primaries, pending } = partitions[selected] ?? { primaries: [], pending: [] };
    picture.setAttribute(
      "aria-label",
      `The ring of ${partitions.length} partitions. The table of partitions has the same data.`,
    );
    slider.setAttribute("aria-valuetext", `${selected}, owned by ${primaries.join(", ")}`);
    patch(picture, draw(partitions, selected));
    patch(details, [
      facts([
        [`Owners of ${selected}`, h("span", { class: "row" }, primaries.map(owner))],
        ...zoneOwners(cluster.ring.partitions[selected], perZone),
        pending.length > 0 && ["Pending owners", h("span", { class: "row" }, pending.map(owner))],
      ]),
      hint(
        "The outer band shows each partition's first owner. Nodes that are down are grey. Outer marks are pending owners.",
      ),
    ]);
  }

  cluster.subscribe(signal, render);
  return [picture, field("Partition", slider), details];
}

function ownersOf({ nodes, future }, n) {
  const primaries = nodes.slice(0, n);
  return { primaries, pending: future.slice(0, n).filter((node) => !primaries.includes(node)) };
}

/** One fact for each zone, if some bucket has replicas per zone. */
function zoneOwners(owners, perZone) {
  const zoneOf = (name) => cluster.members.nodes.find(({ node }) => node === name)?.zone;
  const nodes = perZone > 0 ? (owners?.zone_nodes ?? []) : [];
  return [...Map.groupBy(nodes, zoneOf)].map(([zone, own]) => [
    `Per-zone owners in ${zone}`,
    h("span", { class: "row" }, own.slice(0, perZone).map(owner)),
  ]);
}

function owner(node) {
  return [nodeName(node), cluster.healthOf(node) === "down" && badge("bad", "down")];
}

function draw(partitions, selected) {
  const ranks = Math.max(1, ...partitions.map(({ primaries }) => primaries.length));
  const width = (OWNERS.outer - OWNERS.inner) / ranks;
  const band = (rank) => ({ outer: OWNERS.outer - rank * width, inner: OWNERS.outer - (rank + 1) * width + BAND_GAP });
  const outline = (index, radii) => sector(index / partitions.length, (index + 1) / partitions.length, radii);
  const sectors = partitions.flatMap(({ primaries, pending }, index) => [
    ...primaries.map((node, rank) => ({ node, d: outline(index, band(rank)) })),
    ...pending.slice(0, 1).map((node) => ({ node, d: outline(index, PENDING) })),
  ]);
  const paths = [...Map.groupBy(sectors, ({ node }) => node)].map(([node, own]) =>
    svg("path", {
      class: cluster.healthOf(node) === "down" ? "color-down" : nodeColor(node),
      d: own.map(({ d }) => d).join(""),
    }),
  );
  const moving = cluster.members.partitions_moving;
  return [
    paths,
    svg("path", { class: "selected", d: outline(selected, { inner: OWNERS.inner - 3, outer: OWNERS.outer + 2 }) }),
    svg("text", { class: "total", y: 2 }, count(partitions.length)),
    svg("text", { y: 15 }, "partitions"),
    moving > 0 && svg("text", { y: 26 }, `${count(moving)} moving`),
  ];
}

/** `from` and `to` are in turns, clockwise from the top. Each arc has two halves, because one cannot draw a full circle. */
function sector(from, to, { inner, outer }) {
  const point = (turn, radius) =>
    [Math.sin, (angle) => -Math.cos(angle)].map((f) => (radius * f(2 * Math.PI * turn)).toFixed(2));
  const arc = (end, radius, sweep) =>
    [(from + to) / 2, end].map((turn) => `A${radius} ${radius} 0 0 ${sweep} ${point(turn, radius)}`).join("");
  return `M${point(from, outer)}${arc(to, outer, 1)}L${point(to, inner)}${arc(from, inner, 0)}Z`;
}
