//! Sends batches of spans as OTLP requests.
//!
//! The exporter of `opentelemetry-otlp` is not used, because it reports a batch whose spans were rejected as a success.
//!
//! Invariant: runs on the SDK's export thread only, which may sleep.

use super::{EXPORT_TIMEOUT, ExportFailure, OtlpCollector, TRACE_EXPORTS, check_rejected};
use opentelemetry_proto::tonic::collector::trace::v1::ExportTraceServiceRequest;
use opentelemetry_proto::tonic::collector::trace::v1::trace_service_client::TraceServiceClient;
use opentelemetry_proto::transform::common::tonic::ResourceAttributesWithSchema;
use opentelemetry_proto::transform::trace::tonic::group_spans_by_resource_and_scope;
use opentelemetry_sdk::Resource;
use opentelemetry_sdk::error::{OTelSdkError, OTelSdkResult};
use opentelemetry_sdk::trace::{SpanData, SpanExporter};
use std::time::{Duration, Instant};
use tonic::Code;

/// The pauses before a batch is sent again to an unavailable collector; short, because further spans queue meanwhile.
const RETRY_PAUSES_MS: [u64; 3] = [100, 200, 400];

/// Sends spans to a collector, and counts the exports that fail.
#[derive(Debug)]
pub struct CountedExporter {
    collector: OtlpCollector,
    resource: ResourceAttributesWithSchema,
}

impl CountedExporter {
    pub fn new(collector: OtlpCollector) -> Self {
        Self {
            collector,
            resource: ResourceAttributesWithSchema::default(),
        }
    }

    async fn send(&self, message: ExportTraceServiceRequest) -> Result<(), ExportFailure> {
        let mut request = tonic::Request::new(message);
        *request.metadata_mut() = self.collector.trace_headers.clone();
        let mut client = TraceServiceClient::new(self.collector.channel.clone());
        let response = client.export(request).await?.into_inner();
        let partial = response.partial_success.unwrap_or_default();
        check_rejected(partial.rejected_spans, &partial.error_message)
    }
}

impl SpanExporter for CountedExporter {
    async fn export(&self, batch: Vec<SpanData>) -> OTelSdkResult {
        let message = ExportTraceServiceRequest {
            resource_spans: group_spans_by_resource_and_scope(batch, &self.resource),
        };
        let begun = Instant::now();
        let mut outcome = self.send(message.clone()).await;
        for pause_ms in RETRY_PAUSES_MS {
            let is_unavailable = matches!(&outcome, Err(ExportFailure::Call(status)) if status.code() == Code::Unavailable);
            if !is_unavailable || begun.elapsed() >= EXPORT_TIMEOUT {
                break;
            }
            std::thread::sleep(Duration::from_millis(pause_ms));
            outcome = self.send(message.clone()).await;
        }
        TRACE_EXPORTS.note(&outcome);
        outcome.map_err(|failure| OTelSdkError::InternalFailure(failure.to_string()))
    }

    fn set_resource(&mut self, resource: &Resource) {
        self.resource = resource.into();
    }
}
