// The first page: whether the cluster needs attention, what it holds and has room for, its traffic, and its ring.

import { cluster } from "../data/cluster.js";
import { FAILED, LATENCY, REQUESTS, metricGaps, trafficCharts } from "../views/chart.js";
import { h } from "../views/dom.js";
import { compact, count, duration, enumText, latency, names, plural, size } from "../views/format.js";
import { ringView } from "../views/ring.js";
import {
  badge,
  bucketLink,
  card,
  columns,
  diskView,
  empty,
  heading,
  hint,
  link,
  live,
  markedBucketLink,
  membershipFindings,
  message,
  nodeHealth,
  nodeName,
  notice,
  obstacleFindings,
  table,
  tiles,
  tourLink,
} from "../views/widgets.js";
import { zoneFindings, zonesCard } from "../views/zones.js";

/** A cluster has up to 4,096 buckets and 2,048 nodes. */
const FINDINGS_MAX = 8;
/** The page of the nodes shows all of them. */
const OBSTACLES_MAX = 3;
const BUCKETS_MAX = 6;

export function overviewPage(_params, signal) {
  const content = [
    live(signal, () => [
      heading("Overview", `Rejoin ${cluster.status.version}. The cluster as seen by ${cluster.status.node}.`),
      card("Health", health()),
      summary(),
      columns(bucketsCard(), card("Nodes", nodeTable())),
      zonesCard(),
      trafficCharts({}),
      metricGaps(),
    ]),
    columns(
      card("Ring", ringView(signal)),
      live(signal, () => card("Partitions", ownerTable())),
    ),
  ];
  return { title: "Overview", content };
}

function summary() {
  const { metrics, nodes, buckets } = cluster;
  const up = nodes.filter(({ node }) => cluster.healthOf(node) === "up").length;
  const total = (figure) => buckets.reduce((sum, { usage }) => sum + Number(usage?.[figure] ?? 0), 0);
  const disks = nodes.flatMap(({ node }) => cluster.diskOf(node) ?? []);
  const fullest = Math.max(...disks.map(({ free, total }) => 1 - free / total));
  return tiles([
    ["Nodes up", link(`${up} of ${nodes.length}`, "nodes")],
    ["Keys", link(count(total("keys")), "keys")],
    ["Data size", link(size(total("bytes")), "buckets")],
    ["Fullest disk", disks.length > 0 ? link(`${Math.round(100 * fullest)}% used`, "nodes") : count(undefined)],
    ["Requests/s", compact(metrics.rate(REQUESTS))],
    ["Latency, p99", latency(metrics.quantile(LATENCY, 0.99))],
  ]);
}

function bucketsCard() {
  const { buckets } = cluster;
  if (buckets.length === 0) {
    const text = "There are no buckets yet. The tour creates one and writes conflicting values to it.";
    return empty("See a conflict and its merge", text, tourLink());
  }
  const largest = buckets.toSorted((a, b) => Number(b.usage?.bytes ?? 0) - Number(a.usage?.bytes ?? 0));
  const rows = largest
    .slice(0, BUCKETS_MAX)
    .map((bucket) => [markedBucketLink(bucket), count(bucket.usage?.keys), size(bucket.usage?.bytes)]);
  return card(
    "Buckets",
    table(["Bucket", "Keys", "Size"], rows),
    hint("These are estimates and do not include replicas."),
    buckets.length > BUCKETS_MAX && link(`All ${count(buckets.length)} buckets`, "buckets"),
  );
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

function copyFinding(counters) {
  const [done, left, seconds] = ["partitions_done", "partitions_left", "remaining_seconds"].map((name) =>
    Number(counters[`copy_${name}`] ?? 0),
  );
  const estimate = seconds > 0 ? `, about ${duration(seconds * 1000)} left` : "";
  return left > 0 && notice("info", "Copied:", `${count(done)} of ${plural(done + left, "partition")}${estimate}.`);
}

function nodeFindings() {
  const { status, members, nodes } = cluster;
  const about = (tone, title, isMeant) => {
    const meant = nodes.filter(isMeant).map(({ node }) => node);
    return meant.length > 0 && notice(tone, title, link(names(meant), "nodes"));
  };
  const refills = nodes
    .filter((node) => node.partitions_refilling > 0)
    .map((node) => `${node.node} (${plural(node.partitions_refilling, "partition")} left)`);
  const lacking = status.shortages.map(({ bucket }) => bucket);
  return [
    status.departed && notice("bad", `${status.node} has left the cluster.`, "Open the console on a current member."),
    ...membershipFindings(),
    about("bad", "Down:", ({ node }) => cluster.healthOf(node) === "down"),
    about("warn", "Suspected:", ({ node }) => cluster.healthOf(node) === "suspected"),
    about("bad", "Disk nearly full:", (node) => node.is_read_only),
    refills.length > 0 && notice("warn", "Refilling:", link(names(refills), "nodes")),
    copyFinding(status.counters),
    ...zoneFindings(),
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
      notice("info", `${plural(members.partitions_moving, "partition")} still to move.`, link("See progress", "nodes")),
    ...obstacleFindings().slice(0, OBSTACLES_MAX),
  ];
}

function bucketFindings(bucket) {
  const name = bucket.bucket;
  const siblings = cluster.keysWithSiblings(bucket);
  return [
    bucket.incident && notice("bad", "Resolver incident in", bucketLink(name), ": ", message(bucket.incident.message)),
    bucket.activation?.is_paused && notice("warn", "The resolver is paused in", bucketLink(name), "."),
    bucket.upgrades?.length > 0 && notice("info", "A plugin upgrade is available in", bucketLink(name), "."),
    cluster.isPluginFailing(bucket) && notice("bad", "A plugin is failing in", bucketLink(name), "."),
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
    failed > 0 && notice("bad", "Requests are failing:", `${compact(failed)} per second.`),
    hints > 0 && notice("info", `${plural(hints, "hint")} to deliver.`, link("See the nodes", "nodes")),
  ];
}

function nodeTable() {
  const rows = cluster.nodes.map((node) => [
    nodeName(node.node),
    [nodeHealth(node.node), " ", node.role !== "ROLE_MEMBER" && badge("info", enumText(node.role, "ROLE_"))],
    cluster.diskOf(node.node) ? diskView(cluster.diskOf(node.node)) : count(undefined),
  ]);
  return table(["Node", "State", "Disk"], rows);
}

function ownerTable() {
  const rows = cluster.nodes.map((node) => [
    nodeName(node.node),
    count(node.partitions_first),
    count(node.partitions_held),
  ]);
  return table(["Node", "First owner of", "Owner of"], rows);
}
