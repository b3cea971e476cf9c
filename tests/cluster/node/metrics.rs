//! The pages for operators, read as Prometheus and load balancers read them.
//!
//! `docs/metrics.md` is made from the definitions; `REJOIN_BLESS=1` writes it anew.

mod rules;

use crate::harness::{Harness, WAIT_MAX, error_info, getting, putting, until};
use rejoin_server::config::StorageEngine;
use rejoin_server::telemetry::metrics::definitions::{Metric, SECTIONS};
use rejoin_wire::proto::v1 as proto;
use std::collections::{BTreeMap, BTreeSet};
use std::net::SocketAddr;
use tokio::io::{AsyncRead, AsyncReadExt as _, AsyncWrite, AsyncWriteExt as _};
use tokio::net::TcpStream;
use tokio::time::timeout;
use tonic::Code;
use tonic::transport::Endpoint;
use tonic_health::pb::HealthCheckRequest;
use tonic_health::pb::health_check_response::ServingStatus;
use tonic_health::pb::health_client::HealthClient;

/// Status and body of an answer.
pub struct Page {
    pub status: u16,
    head: String,
    pub body: String,
}

pub async fn ask(address: SocketAddr, method: &str, path: &str) -> Page {
    let stream = TcpStream::connect(address).await.expect("it listens");
    ask_over(stream, &format!("{method} {path}"), "").await
}

/// Sends a request such as `GET /livez`; each of the headers ends with its line break.
pub async fn ask_over(
    mut stream: impl AsyncRead + AsyncWrite + Unpin,
    request: &str,
    headers: &str,
) -> Page {
    let asked =
        format!("{request} HTTP/1.1\r\nHost: localhost\r\nConnection: close\r\n{headers}\r\n");
    stream.write_all(asked.as_bytes()).await.expect("sent");
    let mut answer = String::new();
    let read = timeout(WAIT_MAX, stream.read_to_string(&mut answer)).await;
    read.expect("in time").expect("an answer");
    let (head, body) = answer.split_once("\r\n\r\n").expect("a head and a body");
    let status = head.split(' ').nth(1).expect("a status");
    Page {
        status: status.parse().expect("a number"),
        head: head.to_lowercase(),
        body: body.to_owned(),
    }
}

async fn page(harness: &Harness, place: usize, path: &str) -> Page {
    let address = harness
        .cluster
        .metrics(place)
        .expect("it shows its metrics");
    ask(address, "GET", path).await
}

/// The samples of a page, by name and labels as they stand there; demands that the page keeps the rules of Prometheus, and
/// that all on it is defined.
pub fn samples(page: &Page) -> BTreeMap<String, f64> {
    assert_eq!(page.status, 200, "{}", page.body);
    assert!(
        page.head.contains("text/plain; version=0.0.4"),
        "{}",
        page.head
    );
    let (families, wrong) = rules::read(&page.body);
    assert!(wrong.is_empty(), "{wrong:#?}");
    let defined = defined();
    for (name, family) in &families {
        let metric = defined.get(name).expect("it is defined");
        assert_eq!(family.kind, metric.kind.as_str(), "{name}");
        assert_eq!(family.help, format!("{}.", metric.help), "{name}");
        let labels = BTreeSet::from([metric.labels.iter().map(|&name| name.to_owned()).collect()]);
        assert_eq!(family.labels, labels, "{name}");
    }
    let lines = page.body.lines().filter(|line| !line.starts_with('#'));
    let samples = lines.map(|line| {
        let (series, value) = line.rsplit_once(' ').expect("a sample");
        (series.to_owned(), value.parse().expect("a number"))
    });
    samples.collect()
}

/// All metrics that there are, by their full names.
fn defined() -> BTreeMap<String, &'static Metric> {
    let metrics = SECTIONS.iter().flat_map(|section| section.metrics);
    let metrics = metrics.map(|metric| (metric.full_name(), *metric));
    metrics.collect()
}

/// What `docs/metrics.md` has to say.
fn reference() -> String {
    let mut text = include_str!("metrics/reference.md").to_owned();
    for section in SECTIONS {
        let title = section.title;
        text +=
            &format!("\n## {title}\n\n| Metric | What it counts | Look when |\n|---|---|---|\n");
        for metric in section.metrics {
            let (name, kind) = (metric.full_name(), metric.kind.as_str());
            let labels = metric.labels.iter().map(|label| format!(" `{label}`"));
            let labels: String = labels.collect::<Vec<_>>().join(",");
            let by = if labels.is_empty() { "" } else { " by" };
            let (help, alert) = (metric.help, metric.alert);
            text += &format!("| `{name}`<br>{kind}{by}{labels} | {help}. | {alert} |\n");
        }
    }
    text
}

#[test]
fn the_reference_of_the_metrics_is_what_their_definitions_say() {
    let path = concat!(env!("CARGO_MANIFEST_DIR"), "/docs/metrics.md");
    let reference = reference();
    if std::env::var_os("REJOIN_BLESS").is_some() {
        std::fs::write(path, &reference).expect("it can be written");
    }
    let written = std::fs::read_to_string(path).unwrap_or_default();
    assert_eq!(written, reference, "REJOIN_BLESS=1 writes it anew");
    let all: Vec<&Metric> = SECTIONS
        .iter()
        .flat_map(|section| section.metrics.iter().copied())
        .collect();
    assert_eq!(defined().len(), all.len(), "two have one name");
    for metric in all {
        let says = |text: &str| !text.is_empty() && !text.ends_with('.') && !text.contains('|');
        assert!(says(metric.help) && says(metric.alert), "{}", metric.name);
    }
}

/// A rule with a misspelled metric would never fire, and its test for promtool could have the same mistake.
#[test]
fn alerts_and_dashboard_use_metrics_that_exist_and_each_alert_has_a_test() {
    let read = |file: &str| {
        let path = format!("{}/deploy/monitoring/{file}", env!("CARGO_MANIFEST_DIR"));
        std::fs::read_to_string(path).expect(file)
    };
    let (alerts, tests, defined) = (read("alerts.yml"), read("alerts.test.yml"), defined());
    for text in [&alerts, &read("dashboard.json")] {
        let words = text.split(|c: char| !c.is_ascii_alphanumeric() && c != '_');
        let names: Vec<&str> = words.filter(|word| word.starts_with("rejoin_")).collect();
        assert!(!names.is_empty());
        for name in names {
            let histogram = name.strip_suffix("_bucket").or(name.strip_suffix("_count"));
            assert!(defined.contains_key(histogram.unwrap_or(name)), "{name}");
        }
    }
    for (_, alert) in alerts
        .lines()
        .filter_map(|line| line.split_once("- alert: "))
    {
        assert!(tests.contains(&format!("\"{alert}\"")), "{alert}");
    }
}

/// One sample of a node's page, by name and labels as they stand there.
pub async fn sample(harness: &Harness, place: usize, series: &str) -> f64 {
    let samples = samples(&page(harness, place, "/metrics").await);
    let found = samples.get(series).copied();
    found.unwrap_or_else(|| panic!("no {series}"))
}

/// The counts of a histogram in the order of its bounds, the last without one.
fn counts(samples: &BTreeMap<String, f64>, name: &str, labels: &str) -> Vec<u64> {
    let start = format!("{name}_bucket{{{labels},le=\"");
    let matching = samples.iter().filter_map(|(series, count)| {
        let bound = series.strip_prefix(&start)?.trim_end_matches("\"}");
        Some((bound.parse::<f64>().expect("a bound"), *count as u64))
    });
    let mut counts: Vec<(f64, u64)> = matching.collect();
    counts.sort_by(|a, b| a.0.total_cmp(&b.0));
    counts.into_iter().map(|(_, count)| count).collect()
}

#[tokio::test]
async fn the_histograms_count_what_was_asked_and_the_gauges_say_how_the_node_is() {
    let harness = Harness::of(3).await;
    let node = harness.node(0).await;
    node.create("notes", proto::Properties::default()).await;
    harness.all_agree().await;
    let before = samples(&page(&harness, 0, "/metrics").await);
    for number in 0..7 {
        node.put("notes", &format!("key-{number}"), "value").await;
    }
    for number in 0..5 {
        node.get("notes", &format!("key-{number}")).await;
    }
    let refused = node.try_get(getting("no-such-bucket", "key")).await;
    assert_eq!(refused.unwrap_err().code(), Code::NotFound);
    let after = samples(&page(&harness, 0, "/metrics").await);
    let name = "rejoin_request_duration_seconds";
    for (labels, asked) in [
        ("bucket=\"notes\",operation=\"put\",outcome=\"ok\"", 7),
        ("bucket=\"notes\",operation=\"get\",outcome=\"ok\"", 5),
        (
            "bucket=\"(other)\",operation=\"get\",outcome=\"refused\"",
            1,
        ),
    ] {
        let counts = counts(&after, name, labels);
        assert_eq!(counts.len(), 16, "{labels}");
        assert!(counts.is_sorted(), "{labels}: {counts:?}");
        assert_eq!(counts.last(), Some(&asked), "{labels}");
        assert_eq!(after[&format!("{name}_count{{{labels}}}")], asked as f64);
        assert!(after[&format!("{name}_sum{{{labels}}}")] > 0.0, "{labels}");
    }
    assert!(!after.keys().any(|series| series.contains("no-such-bucket")));
    for (gauge, value) in [
        ("rejoin_serving", 1.0),
        ("rejoin_peers_connected", 2.0),
        ("rejoin_members", 3.0),
        ("rejoin_members_up", 3.0),
        ("rejoin_peer_up{peer=\"n2\"}", 1.0),
        ("rejoin_partitions_moving", 0.0),
        ("rejoin_hints_pending", 0.0),
        ("rejoin_transfers_pending", 0.0),
    ] {
        // Who is up is looked at once a second, so the start may still show.
        until(&format!("{gauge} is {value}"), async || {
            sample(&harness, 0, gauge).await == value
        })
        .await;
    }
    for positive in [
        "rejoin_disk_free_bytes",
        "rejoin_data_size_bytes",
        "rejoin_process_cpu_seconds_total",
        "rejoin_process_resident_memory_bytes",
        "rejoin_process_open_fds",
        "rejoin_storage_sync_duration_seconds_sum",
        "rejoin_peer_connects_total{peer=\"n2\"}",
        "rejoin_peer_reply_wait_seconds_total{peer=\"n2\"}",
    ] {
        assert!(after[positive] > 0.0, "{positive}");
    }
    assert_eq!(
        after["rejoin_puts_total"] - before["rejoin_puts_total"],
        7.0
    );
    assert!(after["rejoin_storage_writes_total"] >= before["rejoin_storage_writes_total"] + 7.0);
    assert!(after["rejoin_storage_syncs_total"] > 0.0);
    let counters = node.status().await.counters;
    for name in counters.keys() {
        let shown = [format!("rejoin_{name}"), format!("rejoin_{name}_total")];
        assert!(shown.iter().any(|name| after.contains_key(name)), "{name}");
    }
    harness.end().await;
}

#[tokio::test]
#[cfg_attr(not(feature = "extended-tests"), ignore = "extended")]
async fn the_rpc_has_the_samples_of_the_page() {
    let harness = Harness::of(3).await;
    let node = harness.node(0).await;
    node.create("notes", proto::Properties::default()).await;
    harness.all_agree().await;
    node.put("notes", "key", "value").await;
    let shown = samples(&page(&harness, 0, "/metrics").await);
    let asked = node
        .connection
        .cluster()
        .metrics(proto::MetricsRequest {})
        .await;
    let answer = asked.expect("an answer").into_inner();
    assert_eq!(answer.node, "n1");
    for (series, value) in shown {
        let (name, labels) = series.split_once('{').unwrap_or((&series, ""));
        let labels = labels.trim_end_matches('}').split(',');
        let labels = labels.filter_map(|label| label.split_once('='));
        let labels = labels.map(|(name, text)| (name.to_owned(), text.replace('"', "")));
        let labels = labels.collect();
        let is_it = |sample: &&proto::MetricSample| sample.name == name && sample.labels == labels;
        let sample = answer.samples.iter().find(is_it).expect(&series);
        // Others change by themselves.
        if name.starts_with("rejoin_request_duration") || name == "rejoin_puts_total" {
            assert_eq!(sample.value, value, "{series}");
        }
    }
    harness.end().await;
}

#[tokio::test]
#[ignore = "long"]
async fn guests_are_measured_by_plugin_and_role() {
    let harness = Harness::of(3).await;
    let node = harness.node(0).await;
    let plugin = node.push_file("shopping-cart.wasm").await;
    harness
        .node(0)
        .await
        .create_resolved("carts", &plugin)
        .await;
    harness.all_agree().await;
    node.put("carts", "anna", r#"{"items":{"milk":1}}"#).await;
    let other = harness.node(1).await;
    other.put("carts", "anna", r#"{"items":{"eggs":2}}"#).await;
    let labels = format!("bucket=\"carts\",plugin=\"{plugin}\",role=\"resolver\"");
    until("a resolver has been asked", async || {
        node.get("carts", "anna").await;
        let mut calls = 0;
        for place in 0..3 {
            let samples = samples(&page(&harness, place, "/metrics").await);
            let name = "rejoin_guest_run_fuel";
            let Some(count) = samples.get(&format!("{name}_count{{{labels}}}")) else {
                continue; // It has not been asked on this node.
            };
            let fuel = samples[&format!("{name}_sum{{{labels}}}")];
            assert!(fuel > 1_000.0 * count, "{fuel} units");
            let seconds = counts(&samples, "rejoin_guest_run_duration_seconds", &labels);
            assert_eq!(seconds.last(), Some(&(*count as u64)), "all have answered");
            let outcomes = samples.keys().filter(|series| {
                series.starts_with("rejoin_guest_questions_total") && series.contains(&labels)
            });
            let outcomes: Vec<&String> = outcomes.collect();
            assert!(!outcomes.is_empty());
            let has_failed = |series: &&String| series.contains("outcome=\"R");
            assert!(!outcomes.iter().any(has_failed), "{outcomes:?}");
            calls += *count as u64;
        }
        calls > 0
    })
    .await;
    harness.end().await;
}

pub async fn health_of(harness: &Harness, place: usize, service: &str) -> ServingStatus {
    let endpoint = Endpoint::from_shared(harness.cluster.url(place)).expect("a URL");
    let channel = endpoint.connect().await.expect("it takes connections");
    let service = service.to_owned();
    let asked = HealthCheckRequest { service };
    let reply = HealthClient::new(channel).check(asked).await;
    reply.expect("an answer").into_inner().status()
}

#[tokio::test]
#[cfg_attr(not(feature = "extended-tests"), ignore = "extended")]
async fn a_node_that_says_that_it_is_ready_knows_its_buckets() {
    let mut harness = Harness::of(3).await;
    let node = harness.node(0).await;
    for round in 0..4 {
        harness.kill(2).await;
        let bucket = format!("bucket-{round}");
        node.create(&bucket, proto::Properties::default()).await;
        let other = harness.node(1).await;
        until("whoever is asked for news knows the bucket", async || {
            other.knows_bucket(&bucket).await
        })
        .await;
        if round % 2 == 1 {
            std::fs::remove_dir_all(harness.cluster.folder(2)).expect("it was there");
        }
        harness.restart(2).await;
        let back = harness.node(2).await;
        until("it is ready", async || {
            page(&harness, 2, "/readyz").await.status == 200
        })
        .await;
        let got = back.try_get(getting(&bucket, "key")).await;
        let reason = got.map_err(|status| error_info(&status).0);
        assert!(reason.is_ok(), "{round}: {reason:?}");
        until("all know that", async || {
            health_of(&harness, 2, "").await == ServingStatus::Serving
        })
        .await;
    }
    harness.end().await;
}

#[tokio::test]
#[cfg_attr(not(feature = "extended-tests"), ignore = "extended")]
async fn a_node_without_a_cluster_is_not_ready_and_serves_once_it_has_found_one() {
    let mut harness = Harness::with_spares(StorageEngine::Sled, 3, 1).await;
    let member = harness.node(0).await;
    member.create("notes", proto::Properties::default()).await;
    harness.cluster.isolate(3);
    harness.restart(3).await;
    let newcomer = harness.node(3).await;
    let health = page(&harness, 3, "/readyz").await;
    assert_eq!(health.status, 503);
    assert!(health.body.starts_with("joining"), "{}", health.body);
    for service in ["", "rejoin.v1.Kv"] {
        let status = health_of(&harness, 3, service).await;
        assert_eq!(status, ServingStatus::NotServing, "{service:?}");
    }
    let refused = newcomer.try_get(getting("notes", "key")).await.unwrap_err();
    assert_eq!(refused.code(), Code::Unavailable);
    assert_eq!(error_info(&refused).0, "NO_CLUSTER");
    let refused = newcomer.try_put(putting("notes", "key", "value")).await;
    let refused = refused.unwrap_err();
    assert_eq!(refused.code(), Code::Unavailable);
    assert_eq!(error_info(&refused).1["outcome"], "not-stored");
    harness.cluster.rejoin(3);
    until("it serves", async || {
        page(&harness, 3, "/readyz").await.status == 200
    })
    .await;
    until("it says so to everybody", async || {
        health_of(&harness, 3, "rejoin.v1.Kv").await == ServingStatus::Serving
            && health_of(&harness, 3, "").await == ServingStatus::Serving
    })
    .await;
    until("it takes values", async || {
        newcomer
            .try_put(putting("notes", "key", "value"))
            .await
            .is_ok()
    })
    .await;
    harness.end().await;
}

#[tokio::test]
#[cfg_attr(not(feature = "extended-tests"), ignore = "extended")]
async fn the_listener_of_the_metrics_serves_its_pages_and_nothing_else() {
    let harness = Harness::of(1).await;
    let address = harness.cluster.metrics(0).expect("it shows its metrics");
    assert_eq!(page(&harness, 0, "/livez").await.body, "live\n");
    assert_eq!(ask(address, "GET", "/secret").await.status, 404);
    assert_eq!(ask(address, "POST", "/metrics").await.status, 405);
    assert_eq!(page(&harness, 0, "/metrics").await.status, 200);
    harness.end().await;
}
