//! Writes that wait in the sockets of a stopped node beyond their deadline are not carried out (invariant 12).

use crate::harness::{Harness, Node, error_info, getting, putting, texts, until};
use crate::support::raw_http::RawHttp;
use proto::batch_put_response::Outcome;
use rejoin_core::causality::context::Context;
use rejoin_core::limits::DEADLINE_DEFAULT_MS;
use rejoin_core::names::NodeId;
use rejoin_wire::key_value::decode_key;
use rejoin_wire::proto::v1 as proto;
use std::time::Duration;
use tokio::sync::mpsc;
use tokio_stream::wrappers::ReceiverStream;
use tonic::Request;

const TIMEOUT: Duration = Duration::from_secs(1);
const TIMEOUT_HEADER: &str = "Rejoin-Timeout: 1s\r\n";

async fn one_node() -> (Harness, Node) {
    let harness = Harness::of(1).await;
    let node = harness.node(0).await;
    for bucket in ["notes", "other"] {
        let properties = proto::Properties {
            n: Some(1),
            r: Some(1),
            w: Some(1),
            ..proto::Properties::default()
        };
        node.create(bucket, properties).await;
    }
    (harness, node)
}

async fn values(node: &Node, key: &str) -> Vec<String> {
    texts(&node.try_get(getting("notes", key)).await.expect("a get"))
}

#[tokio::test]
async fn writes_and_edits_sent_to_a_stopped_node_are_refused_on_old_and_new_connections() {
    let (harness, node) = one_node().await;
    let stored = node.try_put(putting("notes", "k", "kept")).await;
    stored.expect("a put");
    let requests = [
        ("PUT /v1/buckets/notes/keys/k", "late"),
        ("DELETE /v1/buckets/notes/keys/k", ""),
        (
            "POST /v1/buckets/notes/batch/put",
            r#"{"key": "k", "value": "late"}"#,
        ),
        ("DELETE /v1/buckets/other", ""),
        ("PUT /v1/buckets/late", r#"{"n": 1}"#),
    ];
    let mut connections = Vec::new();
    for _ in 0..=requests.len() {
        let mut http = RawHttp::connect(&harness, 0).await;
        let read = http.call("GET /v1/buckets/notes/keys/k", "", "").await;
        assert_eq!(read.status, 200);
        connections.push(http);
    }
    let mut idle = connections.pop().expect("one more than requests");

    harness.pause(0).await;
    for _ in requests {
        connections.push(RawHttp::connect(&harness, 0).await);
    }
    for (http, (line, body)) in connections.iter_mut().zip(requests.iter().cycle()) {
        http.send(line, TIMEOUT_HEADER, body).await;
    }
    tokio::time::sleep(TIMEOUT).await;
    harness.cluster.resume(0);

    for (mut http, (line, _)) in connections.into_iter().zip(requests.iter().cycle()) {
        let response = http.receive().await;
        assert_eq!(response.status, 503, "{line}: {response:?}");
        assert!(response.body.contains("not-stored"), "{response:?}");
    }
    assert_eq!(values(&node, "k").await, ["kept"]);
    assert!(node.properties("other").await.is_some());
    assert!(node.properties("late").await.is_none());
    until("a connection that is as old takes writes", async || {
        let put = idle.call("PUT /v1/buckets/notes/keys/new", TIMEOUT_HEADER, "new");
        put.await.status == 200
    })
    .await;
    drop(idle);
    harness.end().await;
}

#[tokio::test]
#[cfg_attr(not(feature = "extended-tests"), ignore = "extended")]
async fn a_write_whose_deadline_outlasts_the_pause_is_stored() {
    let (harness, node) = one_node().await;
    harness.pause(0).await;
    let mut http = RawHttp::connect(&harness, 0).await;
    let headers = "Rejoin-Timeout: 10m\r\n";
    http.send("PUT /v1/buckets/notes/keys/k", headers, "patient")
        .await;
    tokio::time::sleep(TIMEOUT).await;
    harness.cluster.resume(0);
    assert_eq!(http.receive().await.status, 200);
    assert_eq!(values(&node, "k").await, ["patient"]);
    drop(http);
    harness.end().await;
}

#[tokio::test]
#[ignore = "long"]
async fn the_default_deadline_passes_for_a_put_and_for_the_items_of_an_open_batch() {
    const ITEMS: usize = 100;
    let (harness, node) = one_node().await;
    let (items, queue) = mpsc::channel(ITEMS);
    let request = Request::new(ReceiverStream::new(queue));
    let replies = node.connection.kv().batch_put(request).await;
    let mut replies = replies.expect("a stream").into_inner();
    let mut next = async || {
        let reply = replies.message().await.expect("no error").expect("a reply");
        reply.outcome.expect("an outcome")
    };
    items
        .send(putting("notes", "k", "kept"))
        .await
        .expect("open");
    assert!(matches!(next().await, Outcome::Response(_)));

    harness.pause(0).await;
    for _ in 0..ITEMS {
        items
            .send(putting("notes", "k", "late"))
            .await
            .expect("open");
    }
    let mut kv = node.connection.kv();
    let (put, ()) = tokio::join!(kv.put(putting("notes", "k", "late")), async {
        tokio::time::sleep(Duration::from_millis(DEADLINE_DEFAULT_MS)).await;
        harness.cluster.resume(0);
    });
    assert_eq!(error_info(&put.expect_err("too late")).0, "NOT_STORED");
    for _ in 0..ITEMS {
        let outcome = next().await;
        assert!(matches!(outcome, Outcome::Error(_)), "{outcome:?}");
    }
    assert_eq!(values(&node, "k").await, ["kept"]);
    until("the batch takes new items", async || {
        items
            .send(putting("notes", "new", "new"))
            .await
            .expect("open");
        matches!(next().await, Outcome::Response(_))
    })
    .await;
    drop(items);
    harness.end().await;
}

#[tokio::test]
async fn a_put_forwarded_to_a_stopped_node_does_not_appear_when_it_resumes() {
    const STOPPED: usize = 3;
    let harness = Harness::of(4).await;
    let nodes = harness.nodes().await;
    nodes[0].create("notes", proto::Properties::default()).await;
    harness.all_agree().await;
    let names: Vec<&str> = harness.cluster.names().collect();
    let mut forwarded = Vec::new();
    for number in 0..256 {
        let key = format!("k{number}");
        let list = nodes[0].preference("notes", &key).await;
        if !list.nodes[..3].iter().any(|primary| primary == names[0]) {
            forwarded.push(key);
        }
    }

    // The node that a context names is tried first.
    let mut context = Context::default();
    context.fastest = Some(NodeId::new(names[STOPPED]).expect("a name"));
    let put = async |key: &String, value: &str| {
        let encoded = decode_key("notes", key.clone().into()).expect("a key");
        let mut request = Request::new(proto::PutRequest {
            context: context.encode(&encoded),
            ..putting("notes", key, value)
        });
        request.set_timeout(TIMEOUT);
        nodes[0].connection.kv().put(request).await
    };
    // Puts go only to a node that has just answered, and a busy machine can miss that moment.
    let (early, late) = forwarded.split_first().expect("some keys");
    let mut failed = None;
    for key in late {
        drop(put(early, "early").await);
        harness.pause(STOPPED).await;
        // The client's own timer can also end the call first, and then says nothing of where the put went.
        if put(key, "late").await.is_err_and(|status| {
            status.code() != tonic::Code::Cancelled && error_info(&status).1["outcome"] == "unknown"
        }) {
            failed = Some(key);
            break;
        }
        harness.cluster.resume(STOPPED);
    }
    let key = failed.expect("a put went to the stopped node");
    // On a busy machine the first node may have read them late, which moves their deadlines.
    tokio::time::sleep(TIMEOUT).await;
    harness.cluster.resume(STOPPED);
    harness.all_connected().await;

    let found = nodes[STOPPED].get("notes", key).await;
    assert_eq!(texts(&found), Vec::<String>::new(), "{key}");
    harness.end().await;
}
