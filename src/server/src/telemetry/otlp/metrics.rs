//! Sends a page of metrics as one OTLP request.
//!
//! The messages are built here, because the instruments of the SDK cannot take a histogram that is already counted.
//!
//! Invariant: a collector that adds the suffixes of Prometheus, unit and `_total`, arrives at the names of `/metrics`.

use super::{ExportFailure, METRIC_EXPORTS, OtlpCollector, SERVICE, check_rejected};
use crate::telemetry::metrics::definitions::PREFIX;
use crate::telemetry::metrics::histogram::Histogram;
use crate::telemetry::metrics::label::Label;
use crate::telemetry::metrics::page::{MetricFamily, Observed, Page};
use opentelemetry_proto::tonic::collector::metrics::v1::ExportMetricsServiceRequest;
use opentelemetry_proto::tonic::collector::metrics::v1::metrics_service_client::MetricsServiceClient;
use opentelemetry_proto::tonic::common::v1::{AnyValue, InstrumentationScope, KeyValue, any_value};
use opentelemetry_proto::tonic::metrics::v1 as otlp;
use opentelemetry_proto::tonic::resource::v1::Resource;
use otlp::metric::Data;
use otlp::number_data_point::Value;
use prometheus_client::metrics::MetricType;
use prometheus_client::registry::Unit;

const CUMULATIVE: i32 = otlp::AggregationTemporality::Cumulative as i32;

/// The time that the counters of a page cover, in milliseconds since 1970.
#[derive(Debug, Clone, Copy)]
pub struct CountingPeriod {
    pub start_ms: u64,
    pub end_ms: u64,
}

/// Sends a page once. Nothing is retried: the next page has the same counters.
pub async fn export(collector: &OtlpCollector, page: &Page, period: CountingPeriod) {
    let metrics = page.families().iter();
    let scope = otlp::ScopeMetrics {
        scope: Some(InstrumentationScope {
            name: SERVICE.to_owned(),
            ..InstrumentationScope::default()
        }),
        metrics: metrics.map(|family| period.metric(family)).collect(),
        schema_url: String::new(),
    };
    let resource = collector.resource.iter();
    let resource_metrics = vec![otlp::ResourceMetrics {
        resource: Some(Resource {
            attributes: resource.map(|(key, text)| attribute(key, text)).collect(),
            ..Resource::default()
        }),
        scope_metrics: vec![scope],
        schema_url: String::new(),
    }];
    let message = ExportMetricsServiceRequest { resource_metrics };
    METRIC_EXPORTS.note(&send(collector, message).await);
}

async fn send(
    collector: &OtlpCollector,
    message: ExportMetricsServiceRequest,
) -> Result<(), ExportFailure> {
    let mut request = tonic::Request::new(message);
    *request.metadata_mut() = collector.metric_headers.clone();
    let mut client = MetricsServiceClient::new(collector.channel.clone());
    let response = client.export(request).await?.into_inner();
    let partial = response.partial_success.unwrap_or_default();
    check_rejected(partial.rejected_data_points, &partial.error_message)
}

impl CountingPeriod {
    fn metric(self, family: &MetricFamily) -> otlp::Metric {
        let (mut numbers, mut spreads) = (Vec::new(), Vec::new());
        for (labels, observed) in &family.samples {
            match observed {
                Observed::Number(number) => {
                    let number = i64::try_from(*number).unwrap_or(i64::MAX);
                    numbers.push(self.number(labels, Value::AsInt(number)));
                }
                Observed::Fraction(number) => {
                    numbers.push(self.number(labels, Value::AsDouble(*number)));
                }
                Observed::Spread(spread) => spreads.push(self.spread(labels, spread)),
            }
        }
        let metric = family.metric;
        let data = match metric.kind {
            MetricType::Histogram => Data::Histogram(otlp::Histogram {
                data_points: spreads,
                aggregation_temporality: CUMULATIVE,
            }),
            MetricType::Counter => Data::Sum(otlp::Sum {
                data_points: numbers,
                aggregation_temporality: CUMULATIVE,
                is_monotonic: true,
            }),
            _ => Data::Gauge(otlp::Gauge {
                data_points: numbers,
            }),
        };
        let unit = match metric.unit {
            Some(Unit::Seconds) => "s",
            Some(Unit::Bytes) => "By",
            _ => "",
        };
        otlp::Metric {
            name: format!("{PREFIX}.{}", metric.name),
            description: metric.help.to_owned(),
            unit: unit.to_owned(),
            data: Some(data),
            ..otlp::Metric::default()
        }
    }

    fn number(self, labels: &[Label], value: Value) -> otlp::NumberDataPoint {
        otlp::NumberDataPoint {
            attributes: attributes(labels),
            start_time_unix_nano: nanoseconds(self.start_ms),
            time_unix_nano: nanoseconds(self.end_ms),
            value: Some(value),
            ..otlp::NumberDataPoint::default()
        }
    }

    fn spread(self, labels: &[Label], spread: &Histogram) -> otlp::HistogramDataPoint {
        let (explicit_bounds, mut bucket_counts): (Vec<f64>, Vec<u64>) =
            spread.buckets().into_iter().unzip();
        let beyond_the_last = spread.count() - bucket_counts.iter().sum::<u64>();
        bucket_counts.push(beyond_the_last);
        otlp::HistogramDataPoint {
            attributes: attributes(labels),
            start_time_unix_nano: nanoseconds(self.start_ms),
            time_unix_nano: nanoseconds(self.end_ms),
            count: spread.count(),
            sum: Some(spread.scaled_sum()),
            bucket_counts,
            explicit_bounds,
            ..otlp::HistogramDataPoint::default()
        }
    }
}

fn nanoseconds(ms: u64) -> u64 {
    ms.saturating_mul(1_000_000)
}

fn attributes(labels: &[Label]) -> Vec<KeyValue> {
    let of = |label: &Label| attribute(label.name, label.value());
    labels.iter().map(of).collect()
}

fn attribute(key: &str, text: &str) -> KeyValue {
    let value = Some(any_value::Value::StringValue(text.to_owned()));
    KeyValue {
        key: key.to_owned(),
        value: Some(AnyValue { value }),
        ..KeyValue::default()
    }
}
