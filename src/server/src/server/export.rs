//! Starts the export of spans and metrics, if the configuration names a collector.
//!
//! Invariant: a node without `otlp.endpoint` starts nothing here.

use crate::config::{Config, ConfigError};
use crate::ops::metrics::collect;
use crate::plugins::host::PluginHost;
use crate::telemetry::otlp::metrics::{CountingPeriod, export};
use crate::telemetry::otlp::{OtlpCollector, OtlpIdentity, spans};
use rejoin_system::supervisor::{blocking, until_stopped};
use std::sync::Arc;
use tokio::sync::watch;

/// Why nothing can be exported.
#[derive(Debug, thiserror::Error)]
pub enum ExportError {
    #[error(transparent)]
    Config(#[from] ConfigError),
    #[error("`[otlp]`: the endpoint or its authorities cannot be used")]
    Endpoint(#[from] tonic::transport::Error),
}

/// Gives requests spans from now on, and returns the collector; none if there is no endpoint.
pub fn install(config: &Config) -> Result<Option<OtlpCollector>, ExportError> {
    let Some(url) = &config.otlp.endpoint else {
        return Ok(None);
    };
    let identity = OtlpIdentity {
        cluster: &config.cluster,
        node: &config.node,
    };
    let collector = OtlpCollector::new(url, config.otlp.authorities()?, identity)?;
    spans::install(&collector, config.otlp.sample_one_in);
    Ok(Some(collector))
}

/// Sends metrics until the node stops, and then the last spans.
pub async fn run(host: Arc<PluginHost>, collector: OtlpCollector, stop: watch::Receiver<bool>) {
    until_stopped(export_metrics(&host, &collector), stop).await;
    // A panic has been logged.
    drop(blocking("the last export of spans", spans::shut_down).await);
}

async fn export_metrics(host: &PluginHost, collector: &OtlpCollector) {
    let (clock, interval) = (host.node.clock, host.node.config.otlp.metrics_interval);
    if interval.is_zero() {
        return std::future::pending().await;
    }
    let start_ms = clock.now().wall_ms.saturating_sub(clock.uptime_ms());
    loop {
        tokio::time::sleep(interval).await;
        match collect(host).await {
            Ok(page) => {
                let end_ms = clock.now().wall_ms;
                export(collector, &page, CountingPeriod { start_ms, end_ms }).await;
            }
            Err(error) => tracing::debug!(%error, "no metrics were exported"),
        }
    }
}
