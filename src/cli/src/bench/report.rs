//! The results of a benchmark, as a table and as JSON.
//!
//! Invariant: rates and costs are per operation that succeeded.

use super::tally::{BenchTally, VERSIONS_MAX};
use super::usage::UsageSample;
use crate::arguments::bench::LoadArgs;
use crate::output::to_json;
use crate::readable::{count, duration, latency, size};
use crate::table::{Table, fields};
use hdrhistogram::Histogram;
use rejoin_wire::proto::v1 as proto;
use std::collections::BTreeMap;
use std::fmt::{self, Display, Formatter};
use std::time::Duration;

/// The measured phase.
pub struct BenchResults {
    pub tally: BenchTally,
    pub elapsed: Duration,
    /// What the nodes used, and the command itself.
    pub nodes: Option<UsageSample>,
    pub own: Option<UsageSample>,
}

impl BenchResults {
    fn per_second(&self, count: u64) -> f64 {
        rounded(count as f64 / self.elapsed.as_secs_f64())
    }

    fn per_operation(&self, amount: u64) -> f64 {
        rounded(amount as f64 / self.tally.succeeded().max(1) as f64)
    }
}

fn rounded(number: f64) -> f64 {
    (number * 100.0).round() / 100.0
}

views! {
    pub struct BenchView from (results: &BenchResults, load: LoadArgs, bucket: &proto::Properties, stages: Vec<StageView>) {
        load: LoadArgs = load,
        bucket: QuorumsView = QuorumsView::new(bucket),
        elapsed_ms: u64 = results.elapsed.as_millis() as u64,
        operations: u64 = results.tally.succeeded(),
        per_second: f64 = results.per_second(results.tally.succeeded()),
        put: LatencyView = LatencyView::new(&results.tally.puts, results),
        get: LatencyView = LatencyView::new(&results.tally.gets, results),
        increment: LatencyView = LatencyView::new(&results.tally.increments, results),
        scan: LatencyView = LatencyView::new(&results.tally.scans, results),
        items_per_scan: Option<f64> = (!results.tally.scans.is_empty()).then(|| rounded(results.tally.scanned_items as f64 / results.tally.scans.len() as f64)),
        #[serde(skip_serializing_if = "Vec::is_empty")]
        comparison: Vec<StageView> = stages,
        failed: LatencyView = LatencyView::new(&results.tally.failed, results),
        errors: BTreeMap<String, u64> = results.tally.errors.clone(),
        versions_per_get: BTreeMap<usize, u64> = results.tally.versions.clone(),
        merged_gets: u64 = results.tally.merged_gets,
        merged_puts: u64 = results.tally.merged_puts,
        servers: Option<ServersView> = results.nodes.as_ref().map(|nodes| ServersView::new(nodes, results)),
        client_cpu_us_per_operation: Option<f64> = results.own.as_ref().map(|own| results.per_operation(own.cpu_us)),
    }

    /// One of the loads that a run compares.
    pub struct StageView from (results: &BenchResults, name: &'static str, load: &LoadArgs) {
        name: &'static str = name,
        keys: u32 = load.keys.unwrap_or_default(),
        operations: u64 = results.tally.succeeded(),
        per_second: f64 = results.per_second(results.tally.succeeded()),
        errors: BTreeMap<String, u64> = results.tally.errors.clone(),
        cpu_us_per_operation: Option<f64> = results.nodes.as_ref().map(|nodes| results.per_operation(nodes.cpu_us)),
    }

    struct QuorumsView from (bucket: &proto::Properties) {
        n: u32 = bucket.n(),
        r: u32 = bucket.r(),
        w: u32 = bucket.w(),
        pr: u32 = bucket.pr(),
        pw: u32 = bucket.pw(),
        dw: Option<u32>,
        ack: &'static str = if bucket.ack() == proto::Ack::Buffered { "buffered" } else { "durable" },
    } => "N={n} R={r} W={w}, {ack}"

    struct LatencyView from (latencies: &Histogram<u64>, results: &BenchResults) {
        count: u64 = latencies.len(),
        per_second: f64 = results.per_second(latencies.len()),
        mean_us: u64 = latencies.mean() as u64,
        p50_us: u64 = latencies.value_at_quantile(0.5),
        p90_us: u64 = latencies.value_at_quantile(0.9),
        p99_us: u64 = latencies.value_at_quantile(0.99),
        p999_us: u64 = latencies.value_at_quantile(0.999),
        max_us: u64 = latencies.max(),
    }

    struct ServersView from (usage: &UsageSample, results: &BenchResults) {
        processes: usize,
        cpu_us_per_operation: f64 = results.per_operation(usage.cpu_us),
        context_switches_per_operation: f64 = results.per_operation(usage.switches()),
        written_bytes_per_operation: f64 = results.per_operation(usage.written_bytes),
        anonymous_bytes: u64,
    }
}

impl Display for BenchView {
    fn fmt(&self, f: &mut Formatter<'_>) -> fmt::Result {
        self.write_setup(f)?;
        let rows = [
            ("put", &self.put),
            ("get", &self.get),
            ("increment", &self.increment),
            ("scan", &self.scan),
            ("failed", &self.failed),
        ];
        let rows = rows.into_iter().filter(|(_, row)| row.count > 0);
        let headings = [
            "OPERATION",
            "COUNT",
            "PER SECOND",
            "P50",
            "P90",
            "P99",
            "P99.9",
            "MAX",
        ];
        let table = Table::new(headings, rows.map(|(name, row)| row.cells(name)));
        writeln!(f, "\n{table}")?;
        let mut details = self.outcomes();
        details.extend(self.costs());
        details.retain(|(_, text)| !text.is_empty());
        fields(f, &details)?;
        if self.comparison.is_empty() {
            return Ok(());
        }
        let headings = ["COMPARISON", "KEYS", "PER SECOND", "NODE CPU", "FAILED"];
        let rows = self.comparison.iter().map(StageView::cells);
        write!(f, "\n{}", Table::new(headings, rows))
    }
}

impl StageView {
    fn cells(&self) -> [String; 5] {
        let cpu = self.cpu_us_per_operation;
        [
            self.name.to_owned(),
            self.keys.to_string(),
            format!("{:.0}", self.per_second),
            cpu.map(|us| format!("{us:.0} µs")).unwrap_or_default(),
            self.errors.values().sum::<u64>().to_string(),
        ]
    }
}

impl BenchView {
    fn write_setup(&self, f: &mut Formatter<'_>) -> fmt::Result {
        let (load, words) = (&self.load, to_json(&self.load));
        let word = |name: &str| words[name].as_str().unwrap_or_default();
        writeln!(
            f,
            "{}, {} ({}) of {}, {} % conflicts; {}",
            word("workload"),
            count(load.keys.unwrap_or_default(), "key"),
            word("distribution"),
            size(load.value_bytes as u64),
            load.conflicts,
            self.bucket
        )?;
        let pace = match load.rate {
            Some(rate) => format!("open loop at {rate}/s"),
            None => "closed loop".to_owned(),
        };
        writeln!(
            f,
            "{}, {} calls, depth {}, {}-driven, {pace}, {}",
            count(load.clients, "client"),
            word("calls"),
            load.depth.unwrap_or_default(),
            word("coordination"),
            duration(self.elapsed_ms)
        )
    }

    fn outcomes(&self) -> Vec<(&'static str, String)> {
        let errors = (self.errors.iter()).map(|(reason, count)| format!("{count} {reason}"));
        let versions = self.versions_per_get.iter().map(|(versions, count)| {
            let more = if *versions == VERSIONS_MAX { "+" } else { "" };
            let percent = 100.0 * *count as f64 / self.get.count as f64;
            format!("{versions}{more}: {percent:.2} %")
        });
        let merged = [(self.merged_gets, "get"), (self.merged_puts, "put")];
        let merged = merged.into_iter().filter(|(number, _)| *number > 0);
        let merged = merged.map(|(number, noun)| count(number, noun));
        vec![
            ("errors", Vec::from_iter(errors).join(", ")),
            ("values per get", Vec::from_iter(versions).join(", ")),
            (
                "items per scan",
                self.items_per_scan
                    .map(|items| items.to_string())
                    .unwrap_or_default(),
            ),
            ("merged", Vec::from_iter(merged).join(", ")),
        ]
    }

    fn costs(&self) -> Vec<(&'static str, String)> {
        let cpu = |us: f64| format!("{us:.0} µs per operation");
        let mut costs = match &self.servers {
            None => vec![(
                "node CPU",
                "unknown: not all nodes are your processes on this machine".to_owned(),
            )],
            Some(it) => {
                let switches = it.context_switches_per_operation;
                let written = size(it.written_bytes_per_operation as u64);
                vec![
                    ("node CPU", cpu(it.cpu_us_per_operation)),
                    ("context switches", format!("{switches:.1} per operation")),
                    ("written to disk", format!("{written} per operation")),
                    ("anonymous memory", size(it.anonymous_bytes)),
                ]
            }
        };
        costs.extend((self.client_cpu_us_per_operation).map(|us| ("client CPU", cpu(us))));
        costs
    }
}

impl LatencyView {
    fn cells(&self, name: &str) -> [String; 8] {
        [
            name.to_owned(),
            self.count.to_string(),
            format!("{:.0}", self.per_second),
            latency(self.p50_us),
            latency(self.p90_us),
            latency(self.p99_us),
            latency(self.p999_us),
            latency(self.max_us),
        ]
    }
}
