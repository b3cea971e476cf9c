//! Sends spans and metrics to an OpenTelemetry collector, by OTLP over gRPC.
//!
//! Compiled with the feature `otlp`, and used only by a node that has an endpoint.
//!
//! Invariant: no request waits for the collector. What it does not take is dropped; the failure is counted and logged.

mod headers;
pub mod metrics;
mod span_export;
pub mod spans;

use rejoin_security::audit::shown;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::time::Duration;
use tonic::metadata::MetadataMap;
use tonic::transport::{Certificate, Channel, ClientTlsConfig, Endpoint};

/// The deadline of one export, and of the last one when the node stops.
const EXPORT_TIMEOUT: Duration = Duration::from_secs(5);
/// The name of the service, and of the instrumentation scope.
const SERVICE: &str = "rejoin";

/// The outcomes of the exports of spans.
pub static TRACE_EXPORTS: ExportOutcomes = ExportOutcomes::of("traces");
/// The outcomes of the exports of metrics.
pub static METRIC_EXPORTS: ExportOutcomes = ExportOutcomes::of("metrics");

/// A collector, and how this process introduces itself to it.
#[derive(Debug, Clone)]
pub struct OtlpCollector {
    channel: Channel,
    trace_headers: MetadataMap,
    metric_headers: MetadataMap,
    resource: Vec<(&'static str, String)>,
}

/// The process that sends.
#[derive(Debug, Clone, Copy)]
pub struct OtlpIdentity<'a> {
    pub cluster: &'a str,
    pub node: &'a str,
}

impl OtlpCollector {
    /// Connects with the first export. `authorities` are in PEM form, for an `https` address.
    pub fn new(
        url: &str,
        authorities: Option<Vec<u8>>,
        identity: OtlpIdentity<'_>,
    ) -> Result<Self, tonic::transport::Error> {
        let mut endpoint = Endpoint::from_shared(url.to_owned())?
            .connect_timeout(EXPORT_TIMEOUT)
            .timeout(EXPORT_TIMEOUT);
        if let Some(authorities) = authorities {
            let tls = ClientTlsConfig::new().ca_certificate(Certificate::from_pem(authorities));
            endpoint = endpoint.tls_config(tls.timeout(EXPORT_TIMEOUT))?;
        }
        Ok(Self {
            channel: endpoint.connect_lazy(),
            trace_headers: headers::from_environment("TRACES"),
            metric_headers: headers::from_environment("METRICS"),
            resource: vec![
                ("service.name", SERVICE.to_owned()),
                ("service.namespace", identity.cluster.to_owned()),
                ("service.instance.id", identity.node.to_owned()),
                ("service.version", env!("CARGO_PKG_VERSION").to_owned()),
            ],
        })
    }
}

/// Why a collector does not have all of an export.
#[derive(Debug, thiserror::Error)]
enum ExportFailure {
    #[error(transparent)]
    Call(#[from] tonic::Status),
    #[error("the collector rejected {count} of its items: {message}")]
    Rejected { count: i64, message: String },
}

/// Judges the `partial_success` of a response. Without rejected items, its message is only advice.
fn check_rejected(count: i64, message: &str) -> Result<(), ExportFailure> {
    let message = shown(message);
    if count > 0 {
        return Err(ExportFailure::Rejected { count, message });
    }
    if !message.is_empty() {
        tracing::debug!(advice = %message, "the collector accepted an export");
    }
    Ok(())
}

/// Counts the failed exports of one signal, and logs when they begin and end.
#[derive(Debug)]
pub struct ExportOutcomes {
    pub signal: &'static str,
    failures: AtomicU64,
    is_failing: AtomicBool,
}

impl ExportOutcomes {
    const fn of(signal: &'static str) -> Self {
        Self {
            signal,
            failures: AtomicU64::new(0),
            is_failing: AtomicBool::new(false),
        }
    }

    pub fn failures(&self) -> u64 {
        self.failures.load(Ordering::Relaxed)
    }

    fn note(&self, outcome: &Result<(), ExportFailure>) {
        let (signal, is_failing) = (self.signal, outcome.is_err());
        self.failures
            .fetch_add(is_failing.into(), Ordering::Relaxed);
        match (self.is_failing.swap(is_failing, Ordering::Relaxed), outcome) {
            (false, Err(error)) => {
                tracing::warn!(signal, %error, "exports to `otlp.endpoint` are failing; their data is dropped");
            }
            (true, Ok(())) => tracing::info!(signal, "exports to `otlp.endpoint` work again"),
            _ => {}
        }
    }
}
