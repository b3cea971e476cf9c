//! The metrics of a node at one moment: as text for Prometheus (version 0.0.4), and as samples for `Cluster.Metrics`.
//!
//! `prometheus-client` writes the text. Its own counters and histograms are not used: its histograms take a lock for each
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
use rejoin_wire::proto::v1::MetricSample;
use std::fmt;

/// A page that is being put together.
#[derive(Debug, Default)]
pub struct Page(Vec<MetricFamily>);

/// The samples of one metric.
#[derive(Debug)]
pub struct MetricFamily {
    pub metric: &'static Metric,
    pub samples: Vec<(Vec<Label>, Observed)>,
}

/// The value of one sample.
#[derive(Debug, Clone)]
pub enum Observed {
    Number(u64),
    Fraction(f64),
    Spread(Histogram),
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

    pub fn fractions<const LABELS: usize>(
        &mut self,
        metric: &'static Metric,
        samples: impl IntoIterator<Item = ([Label; LABELS], f64)>,
    ) {
        let samples = samples.into_iter();
        self.add(
            metric,
            samples.map(|(of, value)| (of, Observed::Fraction(value))),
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

    pub fn append(&mut self, other: Self) {
        self.0.extend(other.0);
    }

    pub fn families(&self) -> &[MetricFamily] {
        &self.0
    }

    /// The text for Prometheus.
    pub fn finish(self) -> Result<String, fmt::Error> {
        let mut registry = Registry::with_prefix(PREFIX);
        for family in self.0 {
            let metric = family.metric;
            match metric.unit.clone() {
                Some(unit) => registry.register_with_unit(metric.name, metric.help, unit, family),
                None => registry.register(metric.name, metric.help, family),
            }
        }
        let mut text = String::new();
        encode(&mut text, &registry)?;
        Ok(text)
    }

    /// One message for each line of that text.
    pub fn flatten(&self) -> Vec<MetricSample> {
        self.0.iter().flat_map(MetricFamily::flatten).collect()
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
        if !all.is_empty() {
            self.0.push(MetricFamily {
                metric,
                samples: all,
            });
        }
    }
}

impl MetricFamily {
    fn flatten(&self) -> Vec<MetricSample> {
        let name = self.metric.full_name();
        let mut flat = Vec::new();
        for (labels, observed) in &self.samples {
            let pair = |label: &Label| (label.name.to_owned(), label.value().to_owned());
            let mut push = |suffix: &str, bound: Option<String>, value: f64| {
                let bound = bound.map(|bound| ("le".to_owned(), bound));
                flat.push(MetricSample {
                    name: format!("{name}{suffix}"),
                    labels: labels.iter().map(pair).chain(bound).collect(),
                    value,
                });
            };
            match observed {
                Observed::Number(value) => push("", None, *value as f64),
                Observed::Fraction(value) => push("", None, *value),
                Observed::Spread(spread) => {
                    let mut within = 0;
                    for (bound, count) in spread.buckets() {
                        within += count;
                        push("_bucket", Some(bound.to_string()), within as f64);
                    }
                    push("_bucket", Some("+Inf".to_owned()), spread.count() as f64);
                    push("_sum", None, spread.scaled_sum());
                    push("_count", None, spread.count() as f64);
                }
            }
        }
        flat
    }
}

impl EncodeMetric for MetricFamily {
    fn encode(&self, mut encoder: MetricEncoder<'_>) -> Result<(), fmt::Error> {
        let is_counter = matches!(self.metric.kind, MetricType::Counter);
        for (labels, observed) in &self.samples {
            let mut encoder = encoder.encode_family(labels)?;
            match observed {
                Observed::Number(value) if is_counter => {
                    encoder.encode_counter::<NoLabelSet, u64, f64>(value, None)?;
                }
                Observed::Fraction(value) if is_counter => {
                    encoder.encode_counter::<NoLabelSet, f64, f64>(value, None)?;
                }
                Observed::Number(value) => encoder.encode_gauge(value)?,
                Observed::Fraction(value) => encoder.encode_gauge(value)?,
                Observed::Spread(spread) => {
                    let (sum, count) = (spread.scaled_sum(), spread.count());
                    encoder.encode_histogram::<NoLabelSet>(sum, count, &spread.buckets(), None)?;
                }
            }
        }
        Ok(())
    }

    fn metric_type(&self) -> MetricType {
        self.metric.kind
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
