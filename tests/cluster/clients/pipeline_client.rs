//! The Rust client's ordinary calls share streams, and keep their guarantees when a stream or a node fails.

use crate::harness::{Harness, until};
use crate::node::metrics::sample;
use rejoin_client::{Bucket, CallRouting, Client, Error, Options, batch};
use rejoin_core::limits::pipeline::{CLIENT_ALIVE_MS, PIPELINE_STREAM_BYTES_MAX};
use rejoin_testkit::proxy::Link;
use rejoin_wire::proto::v1 as proto;
use std::cell::Cell;
use std::convert::Infallible;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering::SeqCst};
use std::time::Duration;
use tonic::body::Body;
use tonic::transport::server::TcpIncoming;
use tonic::transport::{Endpoint, Server};
use tower::ServiceExt as _;

async fn start(nodes: usize) -> Harness {
    let harness = Harness::without_fallbacks(nodes).await;
    harness
        .edit(&format!("bucket create notes --n {nodes} --ack buffered"))
        .await;
    harness
}

/// The bucket, for a client that finds each node at the address that `url` gives for its place.
async fn connect(harness: &Harness, pipelining: bool, url: impl Fn(usize) -> String) -> Bucket {
    client(harness, pipelining, url).await.bucket("notes")
}

async fn client(harness: &Harness, pipelining: bool, url: impl Fn(usize) -> String) -> Client {
    let names = harness.cluster.names().enumerate();
    let options = Options {
        addresses: names
            .map(|(place, name)| (name.to_owned(), url(place)))
            .collect(),
        deadline: Duration::from_secs(10),
        ..Options::default()
    };
    let routing = CallRouting {
        pipelining,
        ..CallRouting::default()
    };
    Client::with_routing([url(0)], options, routing)
        .await
        .unwrap()
}

async fn pipelined(harness: &Harness) -> f64 {
    sample(harness, 0, "rejoin_pipelined_calls_total").await
}

async fn open_stream(harness: &Harness, notes: &Bucket) {
    until("calls are pipelined", async || {
        batch((0..16).map(|_| notes.get("any"))).await;
        pipelined(harness).await > 0.0
    })
    .await;
}

/// Puts new keys concurrently, and checks that each has one version with its own value.
async fn put_and_check(notes: &Bucket, prefix: &str, count: usize, value_bytes: usize) {
    let keys: Vec<_> = (0..count)
        .map(|number| format!("{prefix}-{number}"))
        .collect();
    let value = |key: &str| key.repeat(value_bytes / key.len());
    for written in batch(keys.iter().map(|key| notes.put(key, value(key)))).await {
        written.expect("the put");
    }
    for (key, read) in keys
        .iter()
        .zip(batch(keys.iter().map(|key| notes.get(key))).await)
    {
        assert!(
            read.unwrap().found.one().expect("one version").bytes == value(key),
            "{key}"
        );
    }
}

#[tokio::test]
async fn only_concurrent_calls_open_a_stream_and_it_carries_every_method() {
    let harness = start(1).await;
    let unary = connect(&harness, false, |_| harness.cluster.url(0)).await;
    put_and_check(&unary, "unary", 100, 100).await;
    let notes = connect(&harness, true, |_| harness.cluster.url(0)).await;
    for _ in 0..10 {
        notes.get("lone").await.unwrap();
    }
    assert_eq!(pipelined(&harness).await, 0.0);

    open_stream(&harness, &notes).await;
    let before = pipelined(&harness).await;
    notes.put("k", "v").await.unwrap();
    let refused = notes
        .put("k", "w")
        .condition(proto::Condition::IfAbsent)
        .await;
    assert!(matches!(refused, Err(Error::Refused { reason, .. }) if reason == "CONDITION_FAILED"));
    let refused = notes.apply("k", "{}").await.unwrap_err().error;
    assert!(matches!(refused, Error::Refused { reason, .. } if reason == "BUCKET_NOT_TYPED"));
    assert_eq!(notes.scan("k").next().await.unwrap().unwrap().key, "k");
    assert_eq!(notes.delete("k").await.unwrap().siblings, 0);
    assert_eq!(pipelined(&harness).await - before, 5.0);

    put_and_check(&notes, "large", 8, 300_000).await;
    put_and_check(
        &notes,
        "several-streams",
        PIPELINE_STREAM_BYTES_MAX as usize / 500,
        1_200,
    )
    .await;
    harness.end().await;
}

#[tokio::test]
#[cfg_attr(not(feature = "extended-tests"), ignore = "extended")]
async fn calls_stay_unary_where_the_stream_is_unknown_or_held_back() {
    let harness = start(1).await;
    for is_held_back in [false, true] {
        let node = Endpoint::from_shared(harness.cluster.url(0))
            .unwrap()
            .connect_lazy();
        let attempts = Arc::new(AtomicUsize::new(0));
        let counted = Arc::clone(&attempts);
        let proxy = tower::service_fn(move |request: http::Request<Body>| {
            let node = node.clone();
            let is_stream = request.uri().path().contains("Pipeline");
            counted.fetch_add(usize::from(is_stream), SeqCst);
            async move {
                Ok::<_, Infallible>(match (is_stream, is_held_back) {
                    (false, _) => node.oneshot(request).await.unwrap(),
                    (true, false) => tonic::Status::unimplemented("").into_http(),
                    (true, true) => std::future::pending().await,
                })
            }
        });
        let incoming = TcpIncoming::bind("127.0.0.1:0".parse().unwrap()).unwrap();
        let address = incoming.local_addr().unwrap();
        let calling = async {
            let notes = connect(&harness, true, |_| address.to_string()).await;
            put_and_check(&notes, &is_held_back.to_string(), 100, 100).await;
        };
        tokio::select! {
            () = calling => assert_eq!(attempts.load(SeqCst), 1),
            ended = Server::builder().serve_with_incoming(proxy, incoming) => panic!("{ended:?}"),
        }
    }
    harness.end().await;
}

#[tokio::test]
#[cfg_attr(not(feature = "extended-tests"), ignore = "extended")]
async fn put_on_a_stream_that_breaks_is_unknown_and_is_not_sent_again() {
    let harness = start(3).await;
    let node = harness.node(0).await;
    let mut link = Link::open().await.unwrap();
    link.lead_to(
        harness
            .cluster
            .url(0)
            .trim_start_matches("http://")
            .parse()
            .unwrap(),
    );
    let client = client(&harness, true, |_| link.address().to_string()).await;
    let notes = client.write_tokens(false).bucket("notes");
    open_stream(&harness, &notes).await;
    let before = pipelined(&harness).await;
    harness.pause(2).await;
    let put = tokio::spawn(notes.put("k", "v").w(3).into_future());
    until("it is stored", async || {
        !node.record("notes", "k").await.siblings.is_empty()
    })
    .await;
    link.cut();
    link.heal();
    assert!(put.await.unwrap().unwrap_err().may_be_stored());
    harness.cluster.resume(2);
    assert_eq!(pipelined(&harness).await - before, 1.0);
    assert_eq!(node.record("notes", "k").await.siblings.len(), 1);
    harness.end().await;
}

#[tokio::test]
#[cfg_attr(not(feature = "extended-tests"), ignore = "extended")]
async fn node_that_stops_under_load_fails_no_put_and_doubles_none() {
    let mut harness = start(3).await;
    let notes = connect(&harness, true, |place| harness.cluster.url(place)).await;
    open_stream(&harness, &notes).await;
    let has_stopped = Cell::new(false);
    let writers = (0..8).map(async |writer| {
        for round in (0..).take_while(|_| !has_stopped.get()) {
            put_and_check(&notes, &format!("{writer}-{round}"), 6, 100).await;
        }
    });
    let stopping = async {
        until("the load runs", async || pipelined(&harness).await > 200.0).await;
        assert!(harness.cluster.stop_node(0).await.unwrap());
        has_stopped.set(true);
    };
    tokio::join!(futures_util::future::join_all(writers), stopping);
    harness.restart(0).await;
    harness.end().await;
}

#[tokio::test]
#[cfg_attr(not(feature = "extended-tests"), ignore = "extended")]
async fn put_is_not_handed_to_a_node_that_has_been_frozen_for_a_while() {
    let harness = start(3).await;
    let notes = connect(&harness, true, |place| harness.cluster.url(place)).await;
    open_stream(&harness, &notes).await;
    harness.pause(0).await;
    tokio::time::sleep(Duration::from_millis(2 * CLIENT_ALIVE_MS)).await; // The fault, not a wait for a result.
    let keys = || (0..30).map(|number| format!("key-{number}"));
    for written in batch(keys().map(|key| notes.put(key, "v"))).await {
        assert_ne!(written.expect("the put").asked, harness.cluster.url(0));
    }
    harness.cluster.resume(0);
    harness.all_connected().await;
    for key in keys() {
        assert_eq!(
            harness
                .node(0)
                .await
                .get("notes", &key)
                .await
                .siblings
                .len(),
            1
        );
    }
    harness.end().await;
}
