//! Rates and percentiles from two samples of a node's metrics, as Prometheus would compute them.
//!
//! Invariant: no rate is negative, and there is none across a restart of the node.

use rejoin_wire::proto::v1 as proto;
use std::collections::{BTreeMap, BTreeSet};

pub const UPTIME: &str = "rejoin_uptime_seconds";

/// The latest sample of a node, with the rates since the sample before.
#[derive(Debug)]
pub struct NodeActivity {
    at_ms: u64,
    series: BTreeMap<SeriesId, Reading>,
    has_rates: bool,
}

#[derive(Debug, PartialEq, Eq, PartialOrd, Ord)]
struct SeriesId {
    name: String,
    labels: BTreeMap<String, String>,
}

#[derive(Debug)]
struct Reading {
    value: f64,
    per_second: f64,
}

impl NodeActivity {
    pub fn new(now: proto::MetricsResponse, before: Option<&Self>) -> Self {
        let uptime = now.samples.iter().find(|sample| sample.name == UPTIME);
        let uptime = uptime.map(|sample| sample.value);
        let before = before.filter(|before| {
            before.at_ms < now.at_ms && Selection::of([*before]).max(UPTIME) <= uptime
        });
        let series = now.samples.into_iter().map(|sample| {
            let (name, value) = (sample.name, sample.value);
            let labels = sample.labels.into_iter().collect();
            let id = SeriesId { name, labels };
            let per_second = before.map_or(0.0, |before| before.rate_to(&id, value, now.at_ms));
            (id, Reading { value, per_second })
        });
        Self {
            at_ms: now.at_ms,
            series: series.collect(),
            has_rates: before.is_some(),
        }
    }

    /// A counter that did not exist was 0.
    fn rate_to(&self, id: &SeriesId, value: f64, at_ms: u64) -> f64 {
        let earlier = self.series.get(id).map_or(0.0, |reading| reading.value);
        (value - earlier).max(0.0) * 1000.0 / (at_ms - self.at_ms) as f64
    }
}

/// Some series of one or several nodes.
pub struct Selection<'a> {
    series: Vec<(&'a SeriesId, &'a Reading)>,
    has_rates: bool,
}

impl<'a> Selection<'a> {
    /// All series of these nodes.
    pub fn of(nodes: impl IntoIterator<Item = &'a NodeActivity>) -> Self {
        let nodes: Vec<&NodeActivity> = nodes.into_iter().collect();
        Self {
            series: nodes.iter().flat_map(|node| &node.series).collect(),
            has_rates: nodes.iter().any(|node| node.has_rates),
        }
    }

    /// The series that have this label with a wanted value.
    pub fn with(&self, label: &str, is_wanted: impl Fn(&str) -> bool) -> Self {
        let mut series = self.series.clone();
        series.retain(|(id, _)| id.labels.get(label).is_some_and(|value| is_wanted(value)));
        Self { series, ..*self }
    }

    /// The values that a label has.
    pub fn values(&self, label: &str) -> BTreeSet<&'a str> {
        let values = self
            .series
            .iter()
            .filter_map(|&(id, _)| id.labels.get(label));
        values.map(String::as_str).collect()
    }

    /// The sum of a gauge or a counter; none if no node has it.
    pub fn sum(&self, name: &str) -> Option<f64> {
        let values = self.named(name).map(|(_, reading)| reading.value);
        values.reduce(|sum, value| sum + value)
    }

    pub fn max(&self, name: &str) -> Option<f64> {
        let values = self.named(name).map(|(_, reading)| reading.value);
        values.reduce(f64::max)
    }

    /// The increase of a counter per second; none before the second sample.
    pub fn rate(&self, name: &str) -> Option<f64> {
        let rates = self.named(name).map(|(_, reading)| reading.per_second);
        self.has_rates
            .then(|| rates.fold(0.0, |sum, rate| sum + rate))
    }

    /// A quantile of what a histogram has observed between the samples, interpolated within its bucket; none if that is nothing.
    pub fn quantile(&self, histogram: &str, quantile: f64) -> Option<f64> {
        // Positive floats have the order of their bits.
        let mut counts = BTreeMap::<u64, f64>::new();
        for (id, reading) in self.named(&format!("{histogram}_bucket")) {
            let bound: f64 = id.labels.get("le")?.parse().ok()?;
            *counts.entry(bound.to_bits()).or_default() += reading.per_second;
        }
        let rank = quantile * counts.values().next_back().filter(|all| **all > 0.0)?;
        let (mut lower, mut below) = (0.0, 0.0);
        for (bound, count) in counts {
            let bound = f64::from_bits(bound);
            if bound.is_infinite() {
                break;
            }
            if count >= rank {
                return Some(lower + (bound - lower) * (rank - below) / (count - below));
            }
            (lower, below) = (bound, count);
        }
        Some(lower)
    }

    fn named(&self, name: &str) -> impl Iterator<Item = &(&'a SeriesId, &'a Reading)> {
        self.series.iter().filter(move |(id, _)| id.name == name)
    }
}

#[cfg(test)]
pub mod tests {
    use super::*;

    /// A sample from lines of the form `name label=value ... number`.
    pub fn sample(at_ms: u64, lines: &str) -> proto::MetricsResponse {
        let series = |line: &str| {
            let words: Vec<&str> = line.split_whitespace().collect();
            let labels = words.iter().filter_map(|word| word.split_once('='));
            proto::MetricSample {
                name: words[0].to_owned(),
                labels: labels
                    .map(|(name, value)| (name.into(), value.into()))
                    .collect(),
                value: words[words.len() - 1].parse().unwrap(),
            }
        };
        proto::MetricsResponse {
            node: String::new(),
            at_ms,
            samples: lines.lines().map(series).collect(),
        }
    }

    fn between(before: &str, now: &str) -> NodeActivity {
        let before = NodeActivity::new(sample(0, before), None);
        NodeActivity::new(sample(2000, now), Some(&before))
    }

    #[test]
    fn a_rate_needs_two_samples_of_the_same_process() {
        let rate = |activity: &NodeActivity| Selection::of([activity]).rate("puts");
        assert_eq!(rate(&NodeActivity::new(sample(0, "puts 10"), None)), None);
        assert_eq!(
            rate(&between("puts b=a 10", "puts b=a 14\nputs b=new 6")),
            Some(5.0)
        );
        assert_eq!(rate(&between("puts 10", "puts 4")), Some(0.0));
        let [old, new] = [90, 1].map(|seconds| format!("{UPTIME} {seconds}\nputs 10"));
        assert_eq!(rate(&between(&old, &new)), None);
    }

    #[test]
    fn a_quantile_is_of_the_interval_and_of_all_nodes_together() {
        let histogram = |[one, ten, all]: [u32; 3]| {
            format!("t_bucket le=1 {one}\nt_bucket le=10 {ten}\nt_bucket le=+Inf {all}")
        };
        let before = histogram([500, 500, 900]);
        let fast = between(&before, &histogram([504, 504, 904]));
        let slow = between(&before, &histogram([500, 503, 904]));
        let both = Selection::of([&fast, &slow]);
        let quantiles = [0.25, 0.75, 0.99].map(|quantile| both.quantile("t", quantile));
        assert_eq!(quantiles, [Some(0.5), Some(7.0), Some(10.0)]);
        let idle = between(&before, &before);
        assert_eq!(Selection::of([&idle]).quantile("t", 0.5), None);
    }
}
