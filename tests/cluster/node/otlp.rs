//! Traces and metrics as an OpenTelemetry collector receives them.

use crate::harness::{Harness, Node, getting, putting, until};
use crate::node::metrics::{ask_over, sample};
use metrics::metrics_service_server::{MetricsService, MetricsServiceServer};
use opentelemetry_proto::tonic::collector::metrics::v1 as metrics;
use opentelemetry_proto::tonic::collector::trace::v1 as traces;
use opentelemetry_proto::tonic::common::v1::{KeyValue, any_value};
use opentelemetry_proto::tonic::metrics::v1::metric::Data;
use opentelemetry_proto::tonic::metrics::v1::number_data_point::Value;
use opentelemetry_proto::tonic::metrics::v1::{Metric, ResourceMetrics};
use opentelemetry_proto::tonic::trace::v1::span::SpanKind;
use opentelemetry_proto::tonic::trace::v1::{ResourceSpans, Span};
use rejoin_core::names::NodeId;
use rejoin_security::authority::{Authority, Realm, found};
use rejoin_server::config::StorageEngine;
use rejoin_wire::proto::v1 as proto;
use std::net::SocketAddr;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex};
use tokio::net::TcpStream;
use tonic::transport::server::TcpIncoming;
use tonic::transport::{Identity, Server, ServerTlsConfig};
use tonic::{Request, Response, Status};
use traces::trace_service_server::{TraceService, TraceServiceServer};

const TRACE_ID: &str = "4bf92f3577b34da6a3ce929d0e0e4736";
const PARENT_ID: &str = "00f067aa0ba902b7";

/// Keeps what it is sent.
#[derive(Default)]
struct Collector {
    spans: Mutex<Vec<ResourceSpans>>,
    metrics: Mutex<Vec<ResourceMetrics>>,
    refuses: AtomicBool,
    /// Answers that it has rejected some of the items.
    rejects: AtomicBool,
    /// The signal and the `authorization` header of each export.
    credentials: Mutex<Vec<(&'static str, Option<String>)>>,
}

#[tonic::async_trait]
impl TraceService for Collector {
    async fn export(
        &self,
        request: Request<traces::ExportTraceServiceRequest>,
    ) -> Result<Response<traces::ExportTraceServiceResponse>, Status> {
        self.note_credential("traces", request.metadata());
        self.keep(&self.spans, request.into_inner().resource_spans)?;
        let partial = traces::ExportTracePartialSuccess {
            rejected_spans: self.rejects.load(Ordering::SeqCst).into(),
            error_message: "over the quota".to_owned(),
        };
        Ok(Response::new(traces::ExportTraceServiceResponse {
            partial_success: Some(partial),
        }))
    }
}

#[tonic::async_trait]
impl MetricsService for Collector {
    async fn export(
        &self,
        request: Request<metrics::ExportMetricsServiceRequest>,
    ) -> Result<Response<metrics::ExportMetricsServiceResponse>, Status> {
        self.note_credential("metrics", request.metadata());
        self.keep(&self.metrics, request.into_inner().resource_metrics)?;
        let partial = metrics::ExportMetricsPartialSuccess {
            rejected_data_points: self.rejects.load(Ordering::SeqCst).into(),
            error_message: "over the quota".to_owned(),
        };
        Ok(Response::new(metrics::ExportMetricsServiceResponse {
            partial_success: Some(partial),
        }))
    }
}

impl Collector {
    /// A collector that runs until the test ends, and its address.
    fn serve(mut server: Server) -> (Arc<Self>, SocketAddr) {
        let collector = Arc::new(Self::default());
        let incoming = TcpIncoming::bind(([127, 0, 0, 1], 0).into()).expect("a free port");
        let address = incoming.local_addr().expect("its address");
        let serving = server
            .add_service(TraceServiceServer::from_arc(Arc::clone(&collector)))
            .add_service(MetricsServiceServer::from_arc(Arc::clone(&collector)))
            .serve_with_incoming(incoming);
        tokio::spawn(serving);
        (collector, address)
    }

    /// A collector, and a cluster with a bucket that sends to it.
    async fn with_cluster(nodes: usize, sample_one_in: &str) -> (Arc<Self>, Harness) {
        let (collector, address) = Self::serve(Server::builder());
        let url = format!("http://{address}");
        let settings = [
            ("REJOIN_OTLP_ENDPOINT", url.as_str()),
            ("REJOIN_OTLP_SAMPLE_ONE_IN", sample_one_in),
            ("REJOIN_OTLP_METRICS_INTERVAL", "1s"),
            (
                "OTEL_EXPORTER_OTLP_HEADERS",
                "team=shop, authorization=Bearer%20a==",
            ),
            ("OTEL_BSP_SCHEDULE_DELAY", "200"),
        ];
        let harness = Harness::with_settings(StorageEngine::Sled, nodes, 0, &settings).await;
        let properties = proto::Properties {
            r: Some(nodes as u32),
            w: Some(nodes as u32),
            ..proto::Properties::default()
        };
        harness.node(0).await.create("notes", properties).await;
        harness.all_agree().await;
        (collector, harness)
    }

    #[allow(clippy::result_large_err)] // As the generated servers have it.
    fn keep<T>(&self, all: &Mutex<Vec<T>>, new: Vec<T>) -> Result<(), Status> {
        if self.refuses.load(Ordering::SeqCst) {
            return Err(Status::permission_denied("not now"));
        }
        all.lock().expect("whole").extend(new);
        Ok(())
    }

    fn note_credential(&self, signal: &'static str, headers: &tonic::metadata::MetadataMap) {
        let header = headers.get("authorization");
        let credential = header.map(|value| value.to_str().expect("text").to_owned());
        self.credentials
            .lock()
            .expect("whole")
            .push((signal, credential));
    }

    fn spans(&self) -> Vec<Span> {
        let batches = self.spans.lock().expect("whole").clone();
        let scopes = batches.into_iter().flat_map(|batch| batch.scope_spans);
        scopes.flat_map(|scope| scope.spans).collect()
    }

    /// A metric of the latest export.
    fn metric(&self, name: &str) -> Option<Metric> {
        let latest = self.metrics.lock().expect("whole").last()?.clone();
        let mut metrics = latest.scope_metrics.into_iter().flat_map(|of| of.metrics);
        metrics.find(|metric| metric.name == name)
    }
}

fn text<'a>(attributes: &'a [KeyValue], key: &str) -> Option<&'a str> {
    let attribute = attributes.iter().find(|attribute| attribute.key == key)?;
    match attribute.value.as_ref()?.value.as_ref()? {
        any_value::Value::StringValue(text) => Some(text),
        _ => None,
    }
}

async fn put_under(node: &Node, traceparent: &str) {
    let mut request = node.connection.request(putting("notes", "secret", "value"));
    let header = traceparent.parse().expect("a header");
    request.metadata_mut().insert("traceparent", header);
    node.connection.kv().put(request).await.expect("stored");
}

#[tokio::test]
async fn a_traceparent_decides_whether_a_request_has_a_span_and_is_its_parent() {
    let (collector, harness) = Collector::with_cluster(2, "0").await;
    let node = harness.node(0).await;
    let put = node
        .try_put(putting("notes", "key", "without a parent"))
        .await;
    put.expect("it is stored");
    put_under(&node, &format!("00-{TRACE_ID}-{PARENT_ID}-00")).await;
    put_under(&node, "no traceparent").await;
    put_under(&node, &format!("00-{TRACE_ID}-{PARENT_ID}-01")).await;
    harness.end().await; // A node sends its last spans before it exits.
    let spans = collector.spans();
    let [span] = &spans[..] else {
        panic!("one request was sampled: {spans:#?}");
    };
    assert_eq!(hex::encode(&span.trace_id), TRACE_ID);
    assert_eq!(hex::encode(&span.parent_span_id), PARENT_ID);
    assert_eq!(
        (&*span.name, span.kind()),
        ("rejoin.v1.Kv/Put", SpanKind::Server)
    );
    assert_eq!(text(&span.attributes, "rejoin.bucket"), Some("notes"));
    let steps: Vec<&str> = span.events.iter().map(|event| &*event.name).collect();
    assert!(steps.contains(&"n2 has the write"), "{steps:?}");
    assert!(!format!("{span:?}").contains("secret"));
    let resource = collector.spans.lock().expect("whole")[0].resource.clone();
    let resource = resource.expect("it says who it is").attributes;
    assert_eq!(text(&resource, "service.name"), Some("rejoin"));
    assert_eq!(text(&resource, "service.instance.id"), Some("n1"));
}

#[tokio::test]
#[cfg_attr(not(feature = "extended-tests"), ignore = "extended")]
async fn metrics_and_sampled_spans_arrive_after_the_collector_has_failed() {
    let (collector, harness) = Collector::with_cluster(1, "1").await;
    let node = harness.node(0).await;
    collector.refuses.store(true, Ordering::SeqCst);
    for number in 0..3 {
        let put = node
            .try_put(putting("notes", &format!("key-{number}"), "value"))
            .await;
        put.expect("it is stored");
    }
    for signal in ["traces", "metrics"] {
        let series = format!("rejoin_otlp_exports_failed_total{{signal=\"{signal}\"}}");
        until("a failure is counted", async || {
            node.status().await; // A span to export.
            sample(&harness, 0, &series).await > 0.0
        })
        .await;
    }
    collector.refuses.store(false, Ordering::SeqCst);
    until("the puts are exported", async || {
        let data = collector.metric("rejoin.puts").and_then(|puts| puts.data);
        matches!(data, Some(Data::Sum(sum)) if sum.is_monotonic && sum.data_points[0].value == Some(Value::AsInt(3)))
    })
    .await;
    let durations = collector.metric("rejoin.request_duration").expect("sent");
    let Some(Data::Histogram(histogram)) = durations.data else {
        panic!("it is a histogram");
    };
    let point = &histogram.data_points[0];
    assert_eq!(text(&point.attributes, "bucket"), Some("notes"));
    assert_eq!((&*durations.unit, point.count), ("s", 3));
    assert_eq!(point.bucket_counts.iter().sum::<u64>(), 3);
    assert_eq!(point.bucket_counts.len(), point.explicit_bounds.len() + 1);
    node.try_get(getting("notes", "key")).await.expect("read");
    harness.end().await;
    let is_root = |span: &Span| span.name == "rejoin.v1.Kv/Get" && span.parent_span_id.is_empty();
    assert!(collector.spans().iter().any(is_root));
}

#[tokio::test]
#[cfg_attr(not(feature = "extended-tests"), ignore = "extended")]
async fn both_signals_carry_the_headers_and_count_rejected_items_as_failures() {
    let (collector, harness) = Collector::with_cluster(1, "1").await;
    let node = harness.node(0).await;
    collector.rejects.store(true, Ordering::SeqCst);
    for signal in ["traces", "metrics"] {
        let series = format!("rejoin_otlp_exports_failed_total{{signal=\"{signal}\"}}");
        until("the rejection is counted", async || {
            node.status().await; // A span to export.
            let has_arrived = collector
                .credentials
                .lock()
                .expect("whole")
                .iter()
                .any(|(of, _)| *of == signal);
            has_arrived && sample(&harness, 0, &series).await > 0.0
        })
        .await;
    }
    harness.end().await;
    for (signal, credential) in collector.credentials.lock().expect("whole").iter() {
        assert_eq!(credential.as_deref(), Some("Bearer a=="), "{signal}");
    }
}

#[tokio::test]
#[cfg_attr(not(feature = "extended-tests"), ignore = "extended")]
async fn a_request_by_http_has_its_span_at_a_collector_with_tls() {
    let made = found(Realm::Clients, 1).expect("an authority");
    let authority = Authority::load(Realm::Clients, made.certificate.as_bytes(), &made.key);
    let name = NodeId::new("collector").expect("a name");
    let issued = authority
        .expect("it fits")
        .for_server(&name, &["127.0.0.1".to_owned()], 1);
    let issued = issued.expect("a certificate");
    let identity = Identity::from_pem(&issued.certificate, &*issued.key);
    let server = Server::builder().tls_config(ServerTlsConfig::new().identity(identity));
    let (collector, address) = Collector::serve(server.expect("it fits"));
    let ca = tempfile::NamedTempFile::new().expect("a temporary file");
    std::fs::write(&ca, &made.certificate).expect("written");
    let url = format!("https://{address}");
    let settings = [
        ("REJOIN_OTLP_ENDPOINT", url.as_str()),
        ("REJOIN_OTLP_CA", ca.path().to_str().expect("a name")),
    ];
    let harness = Harness::with_settings(StorageEngine::Sled, 1, 0, &settings).await;
    let node = harness.cluster.url(0).replace("http://", "");
    let stream = TcpStream::connect(node).await.expect("it listens");
    let header = format!("traceparent: 00-{TRACE_ID}-{PARENT_ID}-01\r\n");
    let page = ask_over(stream, "GET /v1/status", &header).await;
    assert_eq!(page.status, 200, "{}", page.body);
    harness.end().await;
    let is_child = |span: &Span| hex::encode(&span.parent_span_id) == PARENT_ID;
    let span = collector
        .spans()
        .into_iter()
        .find(is_child)
        .expect("a span");
    assert_eq!(span.name, "rejoin.v1.Cluster/Status");
}
