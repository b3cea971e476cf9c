// The nodes: load, disk, hints and transfers of each, and what a membership change waits for.

import { cluster } from "../data/cluster.js";
import { coalesce } from "../data/schedule.js";
import { LATENCY, REQUESTS, chart } from "../views/chart.js";
import { h, patch } from "../views/dom.js";
import { compact, count, duration, enumText, latency, names, plural, size, time } from "../views/format.js";
import {
  badge,
  card,
  code,
  diskView,
  facts,
  heading,
  hint,
  membershipFindings,
  message,
  nodeColor,
  nodeHealth,
  nodeName,
  notice,
  obstacleFindings,
  problemNotice,
  table,
} from "../views/widgets.js";

const DETAILS_PAUSE_MS = 2_000;

export function nodesPage(_params, signal) {
  const region = h("div", { class: "stack" });
  let details = { hints: [], transfers: [] };
  const render = () =>
    patch(region, [
      h("div", { class: "stack" }, membershipFindings(), obstacleFindings(), changeCard()),
      h(
        "div",
        { class: "cards" },
        cluster.nodes.map((node) => nodeCard(node, details)),
      ),
      historyCard(),
    ]);
  // These methods need an administrator, so they are called only when the metrics say that there is something to see.
  const askIf = (metric, method) => (cluster.metrics.now.sum(metric) > 0 ? cluster.askAll(method) : []);
  const loadDetails = coalesce(signal, DETAILS_PAUSE_MS, async () => {
    details = {
      hints: await askIf("rejoin_hints_pending", "Cluster/Hints"),
      transfers: await askIf("rejoin_transfers_pending", "Cluster/Transfers"),
    };
    render();
  });
  cluster.subscribe(signal, render);
  cluster.subscribe(signal, loadDetails);
  return {
    title: "Nodes",
    content: [heading("Nodes", `Health as seen by ${cluster.status.node}. Each node reports its own metrics.`), region],
  };
}

function changeCard() {
  const { partitions_moving: moving, partitions_total: total, nodes_draining: draining, log } = cluster.members;
  if (moving === 0 && draining.length === 0) return undefined;
  return card(
    "Membership change",
    h(
      "p",
      {},
      log.length > 0 && [h("strong", {}, message(log.at(-1).what)), ": "],
      `${count(moving)} of ${count(total)} partitions still have to move.`,
    ),
    h("progress", { max: total, value: total - moving, "aria-label": "Partitions in place" }),
    moving > 0 && awaitedNodes(),
    draining.length > 0 &&
      notice("info", "Draining:", `${names(draining)} must hand off data before the change can finish.`),
  );
}

function awaitedNodes() {
  const awaited = cluster.members.nodes.filter((node) => node.partitions_awaited > 0);
  return (
    awaited.length > 0 &&
    hint(
      `Waiting for ${names(awaited.map((node) => `${node.node} (${plural(node.partitions_awaited, "partition")})`))}.`,
    )
  );
}

function nodeCard(info, details) {
  const { node } = info;
  const hasMetrics = cluster.metrics.now.select("rejoin_uptime_seconds", { node }).length > 0;
  return card(
    [
      nodeName(node),
      nodeHealth(node),
      info.role !== "ROLE_MEMBER" && badge("info", enumText(info.role, "ROLE_")),
      info.partitions_refilling > 0 && badge("warn", "refilling"),
      info.is_read_only && badge("bad", "disk nearly full"),
    ],
    hasMetrics ? load(node) : withoutMetrics(node),
    facts([
      ["Address", code(info.client_address || "unknown")],
      ["Partitions", `${count(info.partitions_held)}, first owner of ${count(info.partitions_first)}`],
      info.partitions_refilling > 0 && ["Refill", `${plural(info.partitions_refilling, "partition")} left`],
      ["Weight", info.zone ? [`${info.weight} in zone `, code(info.zone)] : info.weight],
      info.suspected_by.length > 0 && [
        "Unreachable from",
        names(info.suspected_by.map((by) => `${by.observer} for ${duration(by.missed_ms)}`)),
      ],
      ...(hasMetrics ? figures(node, details) : []),
    ]),
  );
}

function withoutMetrics(node) {
  const problem = cluster.metricProblems.get(node);
  if (problem?.code === "Unreachable") {
    return notice("plain", "No metrics:", `${problem.message}. Below is what ${cluster.status.node} knows.`);
  }
  return problem ? problemNotice(problem) : hint(`No metrics. Below is what ${cluster.status.node} knows.`);
}

function load(node) {
  return chart(
    [{ label: "requests per second", color: nodeColor(node), points: cluster.metrics.rates(REQUESTS, { node }) }],
    compact,
  );
}

function figures(node, details) {
  const gauge = (name) => cluster.metrics.now.sum(`rejoin_${name}`, { node });
  const disk = cluster.diskOf(node);
  const queue = (length, answers, describe) => {
    const { reply, problem } = answers.find((answer) => answer.node === node) ?? {};
    if (length === 0) return "none";
    return reply ? describe(reply) : [count(length), problem && problemNotice(problem)];
  };
  return [
    ["Uptime", duration(1000 * gauge("uptime_seconds"))],
    ["Latency, p99", latency(cluster.metrics.quantile(LATENCY, 0.99, { node }))],
    disk && ["Disk", diskView(disk)],
    ["Hints", queue(gauge("hints_pending"), details.hints, hintLines)],
    ["Transfers", queue(gauge("transfers_pending"), details.transfers, transferLines)],
  ];
}

function hintLines({ homes }) {
  return homes.map((kept) =>
    h("p", {}, `${count(kept.count)} for ${kept.home}, ${size(kept.bytes)}, waiting for ${duration(kept.waiting_ms)}`),
  );
}

function transferLines({ transfers }) {
  const stages = [...Map.groupBy(transfers, ({ stage }) => enumText(stage, "TRANSFER_STAGE_"))];
  const failing = transfers.find((transfer) => transfer.last_failure);
  return [
    h("p", {}, stages.map(([stage, all]) => `${count(all.length)} ${stage}`).join(", ")),
    failing && notice("warn", `Partition ${failing.partition} failed:`, message(failing.last_failure)),
  ];
}

function historyCard() {
  const rows = cluster.members.log
    .toReversed()
    .map((entry) => [message(entry.what), time(entry.issued_at_ms), entry.by]);
  return rows.length > 0 && card("Membership history", table(["Change", "Time", "Committed by"], rows));
}
