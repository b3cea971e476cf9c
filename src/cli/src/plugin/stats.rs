//! `rejoin plugin stats` and `rejoin plugin logs`.
//!
//! Invariant: what is printed is the asked node's own, and says so.

use super::list::find;
use crate::connection::Connection;
use crate::output::{Format, each};
use crate::plugin_names::{PluginLabel, PluginNames};
use crate::readable::{amount, latency, size};
use crate::table::Table;
use rejoin_core::escape::one_line;
use rejoin_security::rfc3339;
use rejoin_wire::proto::v1 as proto;
use std::collections::BTreeMap;
use std::fmt::{self, Display, Formatter};

pub async fn stats(
    bucket: Option<String>,
    connection: &Connection,
    format: Format,
) -> anyhow::Result<()> {
    let request = connection.request(proto::PluginStatsRequest {
        bucket: bucket.unwrap_or_default(),
        plugin: String::new(),
    });
    let reply = connection.plugins().stats(request).await?.into_inner();
    let node = &reply.node;
    let names = connection.plugin_names(format).await;
    format.print_table(
        &each(&reply.stats, |stats| StatsView::new(stats, node, &names)),
        StatsView::table,
        format_args!("no plugin has been called on node {node} since it started"),
    );
    Ok(())
}

pub async fn logs(
    plugin: &str,
    limit: Option<u32>,
    connection: &Connection,
    format: Format,
) -> anyhow::Result<()> {
    let request = connection.request(proto::PluginLogsRequest {
        plugin: find(plugin, connection).await?,
        lines_max: limit.unwrap_or(0),
    });
    let reply = connection.plugins().logs(request).await?.into_inner();
    let node = &reply.node;
    format.print_all(
        reply.lines.iter().map(|line| LogLineView::new(line, node)),
        format_args!("node {node} has no log lines from this plugin"),
    );
    Ok(())
}

views! {
    struct StatsView from (stats: &proto::GuestStats, node: &str, names: &PluginNames) {
        node: String = node.to_owned(),
        bucket: String,
        plugin: PluginLabel = names.label(&stats.plugin),
        role: String,
        calls: u64,
        remembered: u64,
        outcomes: BTreeMap<String, u64> = stats.outcomes.clone().into_iter().collect(),
        fuel: u64,
        fuel_p50: u64,
        fuel_p99: u64,
        wall_us_p50: u64,
        wall_us_p99: u64,
        memory_bytes_max: u64,
        breaker: String,
    }

    struct LogLineView from (line: &proto::PluginLogLine, node: &str) {
        node: String = node.to_owned(),
        at_ms: u64,
        bucket: String,
        level: String,
        text: String,
    }
}

impl StatsView {
    fn table(stats: &[Self]) -> Table {
        let headings = [
            "BUCKET",
            "PLUGIN",
            "ROLE",
            "NODE",
            "CALLS",
            "MEMOIZED",
            "FUEL P50/P99",
            "TIME P50/P99",
            "MEMORY",
            "BREAKER",
            "OUTCOMES",
        ];
        Table::new(headings, stats.iter().map(Self::row))
    }

    fn row(&self) -> [String; 11] {
        let outcomes = self.outcomes.iter();
        let outcomes = outcomes.map(|(name, count)| format!("{count} {name}"));
        [
            self.bucket.clone(),
            self.plugin.to_string(),
            self.role.clone(),
            self.node.clone(),
            self.calls.to_string(),
            self.remembered.to_string(),
            [self.fuel_p50, self.fuel_p99]
                .map(|fuel| amount(fuel as f64))
                .join(" / "),
            [self.wall_us_p50, self.wall_us_p99]
                .map(latency)
                .join(" / "),
            size(self.memory_bytes_max),
            self.breaker.clone(),
            outcomes.collect::<Vec<_>>().join(", "),
        ]
    }
}

impl Display for LogLineView {
    fn fmt(&self, f: &mut Formatter<'_>) -> fmt::Result {
        let level = match self.level.as_str() {
            "" => "node",
            level => level,
        };
        let (at, text) = (rfc3339::written(self.at_ms), one_line(&self.text));
        write!(f, "{at} {} {} {level}: {text}", self.node, self.bucket)
    }
}
