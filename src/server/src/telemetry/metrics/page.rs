//! A page of metrics in the text format of Prometheus, version 0.0.4.
//!
//! `prometheus-client` writes it. Its own counters and histograms are not used: its histograms take a lock for each
//! observation, and most of what is shown here belongs to shards that count for themselves and are asked.
//!
//! Invariant: a sample has the labels that its metric is defined with.

use super::definitions::{Metric, PREFIX};
use super::histogram::Histogram;
use super::label::Label;
use prometheus_client::encoding::prometheus_text::encode;
use prometheus_client::encoding::{EncodeMetric, MetricEncoder, NoLabelSet};
use prometheus_client::metrics::MetricType;
use prometheus_client::registry::Registry;
use std::fmt;

/// A page that is being put together.
#[derive(Debug)]
pub struct Page(Registry);

/// The samples of one metric.
#[derive(Debug)]
struct Samples {
    kind: MetricType,
    all: Vec<(Vec<Label>, Observed)>,
}

#[derive(Debug)]
enum Observed {
    Number(u64),
    Spread(Histogram),
}

impl Default for Page {
    fn default() -> Self {
        Self(Registry::with_prefix(PREFIX))
    }
}

impl Page {
    /// A metric without labels.
    pub fn single(&mut self, metric: &'static Metric, value: u64) {
        self.samples(metric, [([], value)]);
    }

    /// A metric without samples is left out.
    pub fn samples<const LABELS: usize>(
        &mut self,
        metric: &'static Metric,
        samples: impl IntoIterator<Item = ([Label; LABELS], u64)>,
    ) {
        let samples = samples.into_iter();
        self.add(
            metric,
            samples.map(|(of, value)| (of, Observed::Number(value))),
        );
    }

    pub fn histograms<const LABELS: usize>(
        &mut self,
        metric: &'static Metric,
        samples: impl IntoIterator<Item = ([Label; LABELS], Histogram)>,
    ) {
        let samples = samples.into_iter();
        self.add(
            metric,
            samples.map(|(of, spread)| (of, Observed::Spread(spread))),
        );
    }

    pub fn finish(&self) -> Result<String, fmt::Error> {
        let mut text = String::new();
        encode(&mut text, &self.0)?;
        Ok(text)
    }

    fn add<const LABELS: usize>(
        &mut self,
        metric: &'static Metric,
        samples: impl Iterator<Item = ([Label; LABELS], Observed)>,
    ) {
        let all: Vec<(Vec<Label>, Observed)> = samples
            .map(|(labels, observed)| (labels.into(), observed))
            .collect();
        for (labels, _) in &all {
            let names = labels.iter().map(|label| label.name);
            assert!(
                names.eq(metric.labels.iter().copied()),
                "{}: {labels:?}",
                metric.name
            );
        }
        let samples = Samples {
            kind: metric.kind,
            all,
        };
        match &metric.unit {
            Some(unit) => {
                let unit = unit.clone();
                self.0
                    .register_with_unit(metric.name, metric.help, unit, samples);
            }
            None => self.0.register(metric.name, metric.help, samples),
        }
    }
}

impl EncodeMetric for Samples {
    fn encode(&self, mut encoder: MetricEncoder<'_>) -> Result<(), fmt::Error> {
        for (labels, observed) in &self.all {
            let mut encoder = encoder.encode_family(labels)?;
            match observed {
                Observed::Number(value) if matches!(self.kind, MetricType::Counter) => {
                    encoder.encode_counter::<NoLabelSet, u64, f64>(value, None)?;
                }
                Observed::Number(value) => encoder.encode_gauge(value)?,
                Observed::Spread(spread) => {
                    let (sum, count) = (spread.scaled_sum(), spread.count());
                    encoder.encode_histogram::<NoLabelSet>(sum, count, &spread.buckets(), None)?;
                }
            }
        }
        Ok(())
    }

    fn metric_type(&self) -> MetricType {
        self.kind
    }

    fn is_empty(&self) -> bool {
        self.all.is_empty()
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::telemetry::metrics::definitions::{
        BUCKET_CONFLICTS_OPEN, GETS, GUEST_RUN_DURATION, UPTIME,
    };
    use crate::telemetry::metrics::histogram::LATENCY;
    use rejoin_core::names::BucketName;

    #[test]
    fn a_page_reads_as_prometheus_wants_it() {
        let mut spread = Histogram::new(&LATENCY);
        spread.observe(200);
        spread.observe(30_000_000);
        let mut page = Page::default();
        page.single(&UPTIME, 7);
        page.single(&GETS, 3);
        let labels = [
            Label::bucket(None),
            Label::plugin(None),
            Label::role("resolver"),
        ];
        page.histograms(&GUEST_RUN_DURATION, [(labels, spread)]);
        page.samples::<1>(&BUCKET_CONFLICTS_OPEN, []);
        let text = page.finish().expect("it is written");
        let gauge = "# HELP rejoin_uptime_seconds Seconds since the process was started.\n\
             # TYPE rejoin_uptime_seconds gauge\nrejoin_uptime_seconds 7\n\
             # HELP rejoin_gets_total Gets that this node has coordinated.\n\
             # TYPE rejoin_gets_total counter\nrejoin_gets_total 3\n";
        assert!(text.starts_with(gauge), "{text}");
        let name = "rejoin_guest_run_duration_seconds";
        let of = "bucket=\"(other)\",plugin=\"(other)\",role=\"resolver\"";
        for line in [
            format!("{name}_bucket{{{of},le=\"0.00025\"}} 1\n"),
            format!("{name}_bucket{{{of},le=\"10\"}} 1\n"),
            format!("{name}_bucket{{{of},le=\"+Inf\"}} 2\n"),
            format!("{name}_sum{{{of}}} 30.0002\n{name}_count{{{of}}} 2\n"),
        ] {
            assert!(text.contains(&line), "{line}{text}");
        }
        assert!(!text.contains("conflicts"), "it has no samples");
    }

    #[test]
    fn a_bucket_has_one_label_whatever_its_generation() {
        let carts = BucketName::new("carts").expect("a name");
        assert_eq!(
            Label::bucket(Some(&carts.of(3))),
            Label::bucket(Some(&carts))
        );
    }
}
