// The zones of the cluster: their nodes, and how far each is behind the others.

import { cluster } from "../data/cluster.js";
import { count, duration } from "./format.js";
import { card, code, hint, notice, table } from "./widgets.js";

/** A shorter lag is usual while a node restarts. */
const LAG_NOTICE_MS = 60_000;

/** Nothing in a cluster without zones. */
export function zonesCard() {
  /** @type {{ node: string, zone: string }[]} */
  const members = cluster.nodes;
  const rows = cluster.zones.map((zone) => {
    const nodes = members.filter((node) => node.zone === zone);
    const up = nodes.filter(({ node }) => cluster.healthOf(node) === "up");
    return [
      code(zone),
      `${up.length} of ${nodes.length}`,
      lagMs(zone) > 0 ? duration(lagMs(zone)) : "none",
      count(cluster.metrics.now.sum("rejoin_zone_hints_pending", { zone })),
    ];
  });
  return (
    rows.length > 0 &&
    card(
      "Zones",
      table(["Zone", "Nodes up", "Lag", "Hints"], rows),
      hint("Lag is the longest time any node has been waiting for the zone to confirm writes."),
    )
  );
}

export function zoneFindings() {
  return cluster.zones
    .filter((zone) => lagMs(zone) >= LAG_NOTICE_MS)
    .map((zone) => notice("warn", `The zone ${zone} is ${duration(lagMs(zone))} behind.`, "Local reads may be stale."));
}

/**
 * @param {string} zone
 * @returns {number}
 */
function lagMs(zone) {
  return Math.round(1000 * cluster.metrics.now.max("rejoin_zone_lag_seconds", { zone }));
}
