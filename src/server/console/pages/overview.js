// The first page: whether the cluster needs attention, its ring, and its traffic.

import { cluster } from "../data/cluster.js";
import { FAILED, LATENCY, REQUESTS, metricGaps, trafficCharts } from "../views/chart.js";
import { h } from "../views/dom.js";
import { compact, count, enumText, latency, names, plural } from "../views/format.js";
import { ringView } from "../views/ring.js";
import {
  badge,
  bucketLink,
  card,
  columns,
  empty,
  heading,
  link,
  live,
  message,
  nodeHealth,
  nodeName,
  notice,
  table,
  tiles,
  tourLink,
} from "../views/widgets.js";

/** A cluster has up to 4,096 buckets and 1,000 nodes. */
const FINDINGS_MAX = 8;

export function overviewPage(_params, signal) {
  const content = [
    live(signal, summary),
    columns(
      card("Ring", ringView(signal)),
      live(signal, () => [card("Health", health()), card("Nodes", nodeTable())]),
    ),
    live(signal, () => [trafficCharts({}), metricGaps()]),
  ];
  return { title: "Overview", content };
}

function summary() {
  const { metrics, nodes, buckets, status } = cluster;
  const up = nodes.filter(({ node }) => cluster.healthOf(node) === "up").length;
  const siblings = buckets.reduce((sum, bucket) => sum + cluster.keysWithSiblings(bucket), 0);
  return [
    heading("Overview", `Rejoin ${status.version}, as ${status.node} sees the cluster.`),
    tiles([
      ["Nodes up", link(`${up} of ${nodes.length}`, "nodes")],
      ["Requests per second", compact(metrics.rate(REQUESTS))],
      ["Latency, p99", latency(metrics.quantile(LATENCY, 0.99))],
      ["Keys with siblings", link(count(siblings), "inbox")],
    ]),
    buckets.length === 0 &&
      empty(
        "See a conflict and its merge",
        "There are no buckets yet. The tour makes one, and two clients that disagree.",
        tourLink(),
      ),
  ];
}

function health() {
  const all = [...nodeFindings(), ...cluster.buckets.flatMap(bucketFindings), ...trafficFindings()].filter(Boolean);
  if (all.length === 0) return notice("good", "Nothing needs attention.", "All nodes are up.");
  const urgency = (finding) => ["info", "warn", "bad"].findIndex((tone) => finding.classList.contains(tone));
  all.sort((a, b) => urgency(b) - urgency(a));
  return [
    all.slice(0, FINDINGS_MAX),
    all.length > FINDINGS_MAX && h("p", {}, `And ${all.length - FINDINGS_MAX} more.`),
  ];
}

function nodeFindings() {
  const { status, members, nodes } = cluster;
  const about = (tone, title, isMeant) => {
    const meant = nodes.filter(isMeant).map(({ node }) => node);
    return meant.length > 0 && notice(tone, title, link(names(meant), "nodes"));
  };
  const lacking = status.shortages.map(({ bucket }) => bucket);
  return [
    status.departed && notice("bad", `${status.node} has left the cluster.`, "Open the console of a member."),
    about("bad", "Down:", ({ node }) => cluster.healthOf(node) === "down"),
    about("warn", "Suspected:", ({ node }) => cluster.healthOf(node) === "suspected"),
    about("bad", "Disk nearly full:", (node) => node.is_read_only),
    about("info", "Waiting to join:", (node) => node.role === "ROLE_WANTS_TO_JOIN"),
    lacking.length > 0 &&
      notice(
        "warn",
        "Fewer than N owners are reachable",
        "for some keys of ",
        link(plural(lacking.length, "bucket"), "buckets"),
        ".",
      ),
    members.partitions_moving > 0 &&
      notice(
        "info",
        `${plural(members.partitions_moving, "partition")} must move.`,
        link("See what they wait for", "nodes"),
      ),
  ];
}

function bucketFindings(bucket) {
  const name = bucket.bucket;
  const siblings = cluster.keysWithSiblings(bucket);
  return [
    bucket.incident && notice("bad", "Resolver incident in", bucketLink(name), ": ", message(bucket.incident.message)),
    bucket.activation?.is_paused && notice("warn", "The resolver is paused in", bucketLink(name), "."),
    cluster.metrics.now.max("rejoin_guest_breaker_open", { bucket: name }) > 0 &&
      notice("bad", "A plugin fails too often in", bucketLink(name), "."),
    siblings > 0 &&
      notice(
        "info",
        `${plural(siblings, "key")} with siblings in ${name}.`,
        link("Open the inbox", "inbox", { bucket: name }),
      ),
  ];
}

function trafficFindings() {
  const failed = cluster.metrics.rate(REQUESTS, FAILED);
  const hints = cluster.metrics.now.sum("rejoin_hints_pending");
  return [
    failed > 0 && notice("bad", "Requests fail:", `${compact(failed)} per second.`),
    hints > 0 && notice("info", `${plural(hints, "hint")} to deliver.`, link("See for which nodes", "nodes")),
  ];
}

function nodeTable() {
  const rows = cluster.nodes.map((node) => [
    nodeName(node.node),
    [nodeHealth(node.node), " ", node.role !== "ROLE_MEMBER" && badge("info", enumText(node.role, "ROLE_"))],
    count(node.partitions_first),
    count(node.partitions_held),
  ]);
  return table(["Node", "State", "First owner of", "Owner of"], rows);
}
