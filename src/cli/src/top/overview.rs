//! The view of `rejoin top`: one row for each node, zone, bucket and plugin.
//!
//! Invariant: a number that is not known is `null` in JSON and `-` in the text, never 0.

use super::activity::{Selection, UPTIME};
use super::monitor::{ObservedCluster, ObservedNode};
use super::zones::ZoneRow;
use crate::copying::CopyView;
use crate::plugin_names::{PluginLabel, PluginNames};
use crate::readable::{amount, duration, latency, size};
use crate::table::Table;
use rejoin_wire::proto::v1 as proto;
use serde::Serialize;
use std::fmt::{self, Display, Formatter};

const REQUEST_TIME: &str = "rejoin_request_duration_seconds";
const REQUESTS: &str = "rejoin_request_duration_seconds_count";
const CALLS: &str = "rejoin_guest_questions_total";
/// The outcome of a plugin call that trapped. The codes of all failures begin with `R`.
const TRAP: &str = "R001";
/// The state of a node whose last request failed.
pub const DOWN: &str = "down";
/// The state of a node that has not answered for a whole interval. Its row has older numbers.
pub const LATE: &str = "late";

#[derive(Serialize)]
pub struct Overview {
    nodes: Vec<NodeRow>,
    zones: Vec<ZoneRow>,
    buckets: Vec<BucketRow>,
    plugins: Vec<PluginRow>,
    copying: Option<CopyView>,
    #[serde(flatten)]
    requests: Requests,
}

impl Overview {
    /// Buckets and plugins are in the order of their load, so that a low screen shows the busy ones.
    pub fn new(cluster: &ObservedCluster) -> Self {
        let answers = cluster.nodes.values().filter_map(ObservedNode::activity);
        // The node that has seen the most of it has the best estimate.
        let copying = answers
            .clone()
            .filter_map(|node| {
                let series = Selection::of([node]);
                CopyView::new(|name| whole(series.sum(&format!("rejoin_{name}"))))
            })
            .max_by_key(|copying| copying.partitions_done);
        let (answered, all) = (answers.clone().count(), Selection::of(answers));
        let nodes = cluster.nodes.iter();
        let nodes =
            nodes.map(|(name, node)| NodeRow::new(&Selection::of(node.activity()), name, node));
        let zones = ZoneRow::all(&all);
        let bucket = |bucket: &proto::Bucket| {
            BucketRow::new(
                &all.with("bucket", |name| name == bucket.bucket),
                bucket,
                answered,
                zones.len(),
            )
        };
        let plugin = |digest| {
            PluginRow::new(
                &all.with("plugin", |other| other == digest),
                digest,
                &cluster.names,
            )
        };
        let mut buckets: Vec<BucketRow> = cluster.buckets.iter().map(bucket).collect();
        let mut plugins: Vec<PluginRow> = all.values("plugin").into_iter().map(plugin).collect();
        busiest_first(&mut buckets, |row| row.requests.requests_per_second);
        busiest_first(&mut plugins, |row| row.calls_per_second);
        Self {
            nodes: nodes.collect(),
            zones,
            buckets,
            plugins,
            copying,
            requests: Requests::new(&all),
        }
    }

    /// One line about the whole cluster.
    pub fn summary(&self) -> String {
        let up = self.nodes.iter().filter(|node| node.state == "up").count();
        let (requests, p99) = (
            number(self.requests.requests_per_second),
            time(self.requests.p99_seconds),
        );
        let copying = self
            .copying
            .as_ref()
            .map_or_else(String::new, |copying| format!("; {copying}"));
        format!(
            "{up} of {} nodes up, {requests} requests/s, p99 {p99}{copying}",
            self.nodes.len()
        )
    }

    /// The tables that have rows. The more important columns come first.
    pub fn tables(&self) -> Vec<Table> {
        let tables = [
            Table::new(NodeRow::HEADINGS, self.nodes.iter().map(NodeRow::cells)),
            ZoneRow::table(&self.zones),
            Table::new(
                BucketRow::HEADINGS,
                self.buckets.iter().map(BucketRow::cells),
            ),
            Table::new(
                PluginRow::HEADINGS,
                self.plugins.iter().map(PluginRow::cells),
            ),
        ];
        tables
            .into_iter()
            .filter(|table| !table.rows().is_empty())
            .collect()
    }
}

impl Display for Overview {
    fn fmt(&self, f: &mut Formatter<'_>) -> fmt::Result {
        writeln!(f, "{}", self.summary())?;
        self.tables()
            .iter()
            .try_for_each(|table| write!(f, "\n{table}"))
    }
}

views! {
    /// Gets, puts and deletes, counted at the node to which the client sent them.
    struct Requests from (series: &Selection<'_>) {
        requests_per_second: Option<f64> = series.rate(REQUESTS),
        /// Failures of the cluster, not the refusals of wrong requests.
        errors_per_second: Option<f64> = series.with("outcome", |outcome| !["ok", "refused"].contains(&outcome)).rate(REQUESTS),
        p50_seconds: Option<f64> = series.quantile(REQUEST_TIME, 0.5),
        p99_seconds: Option<f64> = series.quantile(REQUEST_TIME, 0.99),
    }

    struct NodeRow from (series: &Selection<'_>, name: &str, node: &ObservedNode) {
        node: String = name.to_owned(),
        state: &'static str = state(node),
        error: Option<String> = node.answer.as_ref().and_then(|answer| answer.as_ref().err().cloned()),
        #[serde(flatten)]
        requests: Requests = Requests::new(series),
        disk_free_bytes: Option<u64> = whole(series.sum("rejoin_disk_free_bytes")),
        disk_size_bytes: Option<u64> = whole(series.sum("rejoin_disk_size_bytes")),
        hints: Option<u64> = whole(series.sum("rejoin_hints_pending")),
        transfers: Option<u64> = whole(series.sum("rejoin_transfers_pending")),
        siblings_max: Option<u64> = whole(series.sum("rejoin_siblings_max")),
        uptime_seconds: Option<u64> = whole(series.sum(UPTIME)),
    }

    struct BucketRow from (series: &Selection<'_>, bucket: &proto::Bucket, nodes: usize, zones: usize) {
        bucket: String = bucket.bucket.clone(),
        #[serde(flatten)]
        requests: Requests = Requests::new(series),
        gets_per_second: Option<f64> = series.with("operation", |operation| operation == "get").rate(REQUESTS),
        writes_per_second: Option<f64> = series.with("operation", |operation| operation != "get").rate(REQUESTS),
        /// Sets of siblings that were given to the resolver.
        merges_per_second: Option<f64> = series.with("role", |role| role == "resolver").rate(CALLS),
        conflicts: Option<u64> = conflicts(series, bucket, nodes, zones),
    }

    struct PluginRow from (series: &Selection<'_>, digest: &str, names: &PluginNames) {
        plugin: PluginLabel = names.label(digest),
        calls_per_second: Option<f64> = series.rate(CALLS),
        failures_per_second: Option<f64> = series.with("outcome", |outcome| outcome.starts_with('R')).rate(CALLS),
        /// Since the start of the nodes.
        traps: u64 = whole(series.with("outcome", |outcome| outcome == TRAP).sum(CALLS)).unwrap_or(0),
        fuel_per_second: Option<f64> = series.rate("rejoin_guest_run_fuel_sum"),
        p99_seconds: Option<f64> = series.quantile("rejoin_guest_run_duration_seconds", 0.99),
        is_breaker_open: bool = series.max("rejoin_guest_breaker_open") > Some(0.0),
    }
}

impl NodeRow {
    const HEADINGS: [&str; 13] = [
        "NODE",
        "STATE",
        "REQ/S",
        "ERR/S",
        "P50",
        "P99",
        "DISK",
        "HINTS",
        "TRANSFERS",
        "FREE",
        "MAX SIBLINGS",
        "UPTIME",
        "ERROR",
    ];

    fn cells(&self) -> [String; 13] {
        let disk = self.disk_free_bytes.zip(self.disk_size_bytes);
        let used = disk.map(|(free, size)| 100.0 - 100.0 * free as f64 / size.max(1) as f64);
        [
            self.node.clone(),
            self.state.to_owned(),
            number(self.requests.requests_per_second),
            number(self.requests.errors_per_second),
            time(self.requests.p50_seconds),
            time(self.requests.p99_seconds),
            known(used, |percent| format!("{percent:.0} %")),
            total(self.hints),
            total(self.transfers),
            known(self.disk_free_bytes, size),
            total(self.siblings_max),
            known(self.uptime_seconds, |seconds| {
                duration(seconds.saturating_mul(1000))
            }),
            self.error.clone().unwrap_or_default(),
        ]
    }
}

impl BucketRow {
    const HEADINGS: [&str; 8] = [
        "BUCKET",
        "GET/S",
        "WRITE/S",
        "ERR/S",
        "CONFLICTS",
        "MERGE/S",
        "P50",
        "P99",
    ];

    fn cells(&self) -> [String; 8] {
        [
            self.bucket.clone(),
            number(self.gets_per_second),
            number(self.writes_per_second),
            number(self.requests.errors_per_second),
            total(self.conflicts),
            number(self.merges_per_second),
            time(self.requests.p50_seconds),
            time(self.requests.p99_seconds),
        ]
    }
}

impl PluginRow {
    const HEADINGS: [&str; 7] = [
        "PLUGIN", "CALL/S", "FAIL/S", "TRAPS", "FUEL/S", "P99", "BREAKER",
    ];

    fn cells(&self) -> [String; 7] {
        [
            self.plugin.to_string(),
            number(self.calls_per_second),
            number(self.failures_per_second),
            total(Some(self.traps)),
            number(self.fuel_per_second),
            time(self.p99_seconds),
            if self.is_breaker_open {
                "open"
            } else {
                "closed"
            }
            .to_owned(),
        ]
    }
}

fn state(node: &ObservedNode) -> &'static str {
    match (&node.answer, node.intervals_waited) {
        (Some(Err(_)), _) => DOWN,
        (_, 2..) => LATE,
        (Some(Ok(_)), _) => "up",
        (None, _) => "asked",
    }
}

/// Keys with siblings. Every replica counts its own copy, so this is exact only if they agree and all nodes answer.
fn conflicts(
    series: &Selection<'_>,
    bucket: &proto::Bucket,
    nodes: usize,
    zones: usize,
) -> Option<u64> {
    let copies = whole(series.sum("rejoin_bucket_conflicts_open")).unwrap_or(0);
    let n = bucket.properties.as_ref().map_or(1, |properties| {
        properties
            .n()
            .max(properties.replicas_per_zone().saturating_mul(zones as u32))
    });
    let replicas = u64::from(n).min(nodes as u64);
    (replicas > 0).then(|| copies.div_ceil(replicas))
}

fn busiest_first<T>(rows: &mut [T], load: fn(&T) -> Option<f64>) {
    rows.sort_by(|one, other| {
        load(other)
            .unwrap_or(0.0)
            .total_cmp(&load(one).unwrap_or(0.0))
    });
}

fn whole(value: Option<f64>) -> Option<u64> {
    value.map(|value| value as u64)
}

fn known<T>(value: Option<T>, write: impl FnOnce(T) -> String) -> String {
    value.map_or_else(|| "-".to_owned(), write)
}

fn number(value: Option<f64>) -> String {
    known(value, amount)
}

fn total(value: Option<u64>) -> String {
    number(value.map(|value| value as f64))
}

fn time(seconds: Option<f64>) -> String {
    known(seconds, |seconds| latency((seconds * 1e6).round() as u64))
}
