//! One span for each sampled request, with the steps of its [`Trace`] as events.
//!
//! The W3C header `traceparent` gives the span its parent, and decides whether it is sampled. The context is not passed on to
//! other nodes. Spans name the bucket, never a key or a value.
//!
//! Invariant: without a collector, a request pays for one atomic load.

use super::span_export::CountedExporter;
use super::{EXPORT_TIMEOUT, OtlpCollector, SERVICE};
use crate::telemetry::traces::Trace;
use opentelemetry::propagation::{Extractor, TextMapPropagator as _};
use opentelemetry::trace::{Span as _, SpanKind, Tracer as _, TracerProvider as _};
use opentelemetry::{Context, KeyValue};
use opentelemetry_sdk::Resource;
use opentelemetry_sdk::propagation::TraceContextPropagator;
use opentelemetry_sdk::trace::{Sampler, SdkTracer, SdkTracerProvider, Span};
use rejoin_security::audit::shown;
use std::pin::Pin;
use std::sync::{Arc, OnceLock};
use std::time::SystemTime;
use tonic::metadata::MetadataMap;
use tonic::{Code, Status};

/// A W3C header is ignored beyond this length, which is the least that the standard asks for.
const HEADER_BYTES_MAX: usize = 512;

/// The tracer belongs to the process, as the log does.
static TRACER: OnceLock<(SdkTracerProvider, SdkTracer)> = OnceLock::new();

/// From now on requests have spans. Of those without a parent, one in `sample_one_in` is sampled; 0: none.
pub fn install(collector: &OtlpCollector, sample_one_in: u32) {
    let roots = match sample_one_in {
        0 => Sampler::AlwaysOff,
        one_in => Sampler::TraceIdRatioBased(1.0 / f64::from(one_in)),
    };
    let attributes = collector.resource.iter().cloned();
    let attributes = attributes.map(|(key, value)| KeyValue::new(key, value));
    let provider = SdkTracerProvider::builder()
        .with_batch_exporter(CountedExporter::new(collector.clone()))
        .with_sampler(Sampler::ParentBased(Box::new(roots)))
        .with_resource(
            Resource::builder_empty()
                .with_attributes(attributes)
                .build(),
        )
        .build();
    let tracer = provider.tracer(SERVICE);
    TRACER.get_or_init(|| (provider, tracer));
}

/// Sends the spans that wait, and no more after them. Blocks until the collector answers, or the deadline of an export.
pub fn shut_down() {
    if let Some((provider, _)) = TRACER.get()
        && let Err(error) = provider.shutdown_with_timeout(EXPORT_TIMEOUT)
    {
        tracing::warn!(%error, "the last spans were not exported");
    }
}

/// What a span says of its request.
#[derive(Debug, Clone, Copy)]
pub struct SpanSubject<'a> {
    /// The path of the method: `/rejoin.v1.Kv/Get`.
    pub path: &'static str,
    pub request_id: &'a str,
    pub bucket: Option<&'a str>,
    pub metadata: &'a MetadataMap,
}

/// The span of one request; none if the request is not sampled.
#[derive(Debug)]
pub struct RequestSpan(Option<Box<Span>>);

impl RequestSpan {
    pub fn start(subject: SpanSubject<'_>) -> Self {
        let Some((_, tracer)) = TRACER.get() else {
            return Self(None);
        };
        let headers = TraceHeaders(subject.metadata);
        let parent = TraceContextPropagator::new().extract_with_context(&Context::new(), &headers);
        let method = subject.path.trim_start_matches('/');
        let builder = tracer.span_builder(method).with_kind(SpanKind::Server);
        let mut span = builder.start_with_context(tracer, &parent);
        if !span.is_recording() {
            return Self(None);
        }
        span.set_attributes([
            KeyValue::new("rpc.system", "grpc"),
            KeyValue::new("rejoin.request_id", subject.request_id.to_owned()),
        ]);
        if let Some(bucket) = subject.bucket {
            span.set_attribute(KeyValue::new("rejoin.bucket", shown(bucket)));
        }
        Self(Some(Box::new(span)))
    }

    /// Serves the request. The span ends with it, also if its client gives up.
    pub async fn around<T>(
        self,
        request: Pin<&mut impl Future<Output = Result<T, Status>>>,
    ) -> Result<T, Status> {
        let Some(mut span) = self.0 else {
            return request.await;
        };
        let (trace, begun) = (Trace::begin(), SystemTime::now());
        let outcome = Arc::clone(&trace).scope(request).await;
        for step in trace.steps() {
            span.add_event_with_timestamp(step.what, begun + step.after, Vec::new());
        }
        let code = outcome.as_ref().map_or_else(Status::code, |_| Code::Ok);
        span.set_attribute(KeyValue::new("rpc.grpc.status_code", code as i64));
        if is_server_fault(code) {
            // The message of the status could quote a key.
            span.set_status(opentelemetry::trace::Status::error(format!("{code:?}")));
        }
        outcome
    }
}

/// The codes that OpenTelemetry's conventions for gRPC count as errors of a server.
fn is_server_fault(code: Code) -> bool {
    use Code::{DataLoss, DeadlineExceeded, Internal, Unavailable, Unimplemented, Unknown};
    matches!(
        code,
        Unknown | DeadlineExceeded | Unimplemented | Internal | Unavailable | DataLoss
    )
}

struct TraceHeaders<'a>(&'a MetadataMap);

impl Extractor for TraceHeaders<'_> {
    fn get(&self, name: &str) -> Option<&str> {
        let value = self.0.get(name)?.to_str().ok();
        value.filter(|value| value.len() <= HEADER_BYTES_MAX)
    }

    fn keys(&self) -> Vec<&str> {
        let headers = self.0.as_ref();
        headers.keys().map(http::HeaderName::as_str).collect()
    }
}
