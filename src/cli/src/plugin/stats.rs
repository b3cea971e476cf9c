//! `rejoin plugin stats` and `rejoin plugin logs`.
//!
//! Invariant: what is printed is the asked node's own, and says so.

use super::list::find;
use crate::connection::Connection;
use crate::output::{Format, short};
use rejoin_core::escape::one_line;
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
    format.print_all(
        reply.stats.iter().map(|stats| StatsView::new(stats, node)),
        format_args!("no plugin was asked on node {node} since it started"),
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
        format_args!("node {node} has no lines of this plugin"),
    );
    Ok(())
}

views! {
    struct StatsView from (stats: &proto::GuestStats, node: &str) {
        node: String = node.to_owned(),
        bucket: String,
        plugin: String,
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

impl Display for StatsView {
    fn fmt(&self, f: &mut Formatter<'_>) -> fmt::Result {
        write!(f, "{} {} {}", self.bucket, short(&self.plugin), self.role)?;
        write!(f, "  {} calls, {} remembered", self.calls, self.remembered)?;
        write!(f, "  fuel p50 {} p99 {}", self.fuel_p50, self.fuel_p99)?;
        let (p50, p99, bytes) = (self.wall_us_p50, self.wall_us_p99, self.memory_bytes_max);
        write!(f, "  {p50} us p50 {p99} us p99  {bytes} bytes")?;
        writeln!(f, "  breaker {}", self.breaker)?;
        let outcomes = self.outcomes.iter();
        let outcomes = outcomes.map(|(name, count)| format!("{name} {count}"));
        writeln!(f, "  {}", outcomes.collect::<Vec<_>>().join(", "))
    }
}

impl Display for LogLineView {
    fn fmt(&self, f: &mut Formatter<'_>) -> fmt::Result {
        let level = match self.level.as_str() {
            "" => "node",
            level => level,
        };
        let (at_ms, text) = (self.at_ms, one_line(&self.text));
        write!(f, "{at_ms} {} {} {level}: {text}", self.node, self.bucket)
    }
}
