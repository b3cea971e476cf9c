//! The metrics of earlier releases that have other names now. Only `GET /metrics` has them: those releases had no other export.
//!
//! `ops::deprecated_metrics` derives their samples. Their names are exempt from the naming rules of Prometheus.

use super::definitions::Metric;
use prometheus_client::metrics::MetricType;

const BY_TENANT: &[&str] = &["bucket", "plugin", "role"];
const BY_PLUGIN: &[&str] = &["plugin", "role"];

macro_rules! deprecated_metrics {
    ($($item:ident = $kind:ident $name:literal by $labels:expr => $current:literal;)*) => {
        $(pub static $item: Metric = Metric {
            name: $name,
            kind: MetricType::$kind,
            unit: None,
            labels: $labels,
            help: concat!("Deprecated: use ", $current),
            alert: "",
        };)*
        /// All deprecated metrics.
        pub static ALL: &[&Metric] = &[$(&$item),*];
    };
}

deprecated_metrics! {
    REQUEST_SECONDS = Histogram "request_seconds" by &["bucket", "operation", "outcome"] => "rejoin_request_duration_seconds";
    CONFLICTS_BY_BUCKET = Gauge "conflicts_open_by_bucket" by &["bucket"] => "rejoin_bucket_conflicts_open";
    DISK_BYTES = Gauge "disk_bytes" by &[] => "rejoin_disk_size_bytes";
    STAND_INS = Counter "stand_ins" by &[] => "rejoin_fallbacks_total";
    GUEST_MEMORY = Gauge "guest_memory_bytes_max" by BY_TENANT => "rejoin_guest_memory_max_bytes";
    GUEST_RUNS = Counter "guest_runs" by BY_TENANT => "rejoin_guest_run_fuel_count";
    GUEST_FUEL = Counter "guest_fuel" by BY_TENANT => "rejoin_guest_run_fuel_sum";
    GUEST_FUEL_P50 = Gauge "guest_fuel_p50" by BY_TENANT => "rejoin_guest_run_fuel";
    GUEST_FUEL_P99 = Gauge "guest_fuel_p99" by BY_TENANT => "rejoin_guest_run_fuel";
    PLUGIN_SECONDS = Histogram "plugin_seconds" by BY_PLUGIN => "rejoin_guest_run_duration_seconds";
    PLUGIN_FUEL = Histogram "plugin_fuel" by BY_PLUGIN => "rejoin_guest_run_fuel";
    PLUGIN_FAILURES = Counter "plugin_failures" by BY_PLUGIN => "rejoin_guest_questions_total";
}
