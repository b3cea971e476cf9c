//! Many requests over one stream: each is answered on its own, in whatever order they are ready.

use crate::harness::{Harness, Node, error_info, getting, putting, texts, until};
use proto::batch_get_response::Outcome as Got;
use proto::batch_put_response::Outcome as Stored;
use rejoin_core::limits::transport::UNREAD_BYTES;
use rejoin_core::limits::{BATCH_ITEMS_MAX, BATCHES_MAX, VALUE_BYTES_MAX};
use rejoin_server::config::StorageEngine;
use rejoin_wire::proto::v1 as proto;
use std::collections::BTreeMap;
use std::time::Duration;
use tokio::sync::mpsc;
use tokio_stream::wrappers::ReceiverStream;
use tonic::{Code, Request, Status};

async fn notes() -> (Harness, Vec<Node>) {
    let harness = Harness::of(3).await;
    let nodes = harness.nodes().await;
    let properties = proto::Properties {
        value_bytes_max: Some(100),
        ..proto::Properties::default()
    };
    nodes[0].create("notes", properties).await;
    harness.all_agree().await;
    (harness, nodes)
}

/// The outcomes of a batch of puts by their index.
pub async fn put_batch(node: &Node, puts: Vec<proto::PutRequest>) -> BTreeMap<u64, Stored> {
    let asked = Request::new(tokio_stream::iter(puts));
    let replies = node.connection.kv().batch_put(asked).await;
    let mut replies = replies.expect("a stream").into_inner();
    let mut outcomes = BTreeMap::new();
    while let Some(reply) = replies.message().await.expect("no item ends the stream") {
        let outcome = reply.outcome.expect("an outcome");
        assert!(outcomes.insert(reply.index, outcome).is_none(), "twice");
    }
    outcomes
}

/// The outcomes of a batch of gets in the order in which they came.
async fn get_batch(node: &Node, gets: Vec<proto::GetRequest>) -> Vec<(u64, Got)> {
    let asked = Request::new(tokio_stream::iter(gets));
    let replies = node.connection.kv().batch_get(asked).await;
    let mut replies = replies.expect("a stream").into_inner();
    let mut outcomes = Vec::new();
    while let Some(reply) = replies.message().await.expect("no item ends the stream") {
        outcomes.push((reply.index, reply.outcome.expect("an outcome")));
    }
    outcomes
}

#[tokio::test]
async fn every_request_of_a_batch_has_its_own_reply() {
    let (harness, nodes) = notes().await;
    // More than are under way at a time.
    let count = 4 * BATCH_ITEMS_MAX as u64 + 7;
    let key = |number: u64| format!("key-{number}");
    let puts = (0..count).map(|number| putting("notes", &key(number), &number.to_string()));
    let stored = put_batch(&nodes[0], puts.collect()).await;
    assert!(stored.keys().copied().eq(0..count));
    for (index, outcome) in &stored {
        let Stored::Response(response) = outcome else {
            panic!("{index}: {outcome:?}");
        };
        assert_eq!((response.siblings, response.replicas_answered), (1, 2));
    }
    let gets = (0..count).map(|number| getting("notes", &key(number)));
    let found = get_batch(&nodes[1], gets.collect()).await;
    let found: BTreeMap<u64, Got> = found.into_iter().collect();
    assert!(found.keys().copied().eq(0..count));
    for (index, outcome) in &found {
        let Got::Response(response) = outcome else {
            panic!("{index}: {outcome:?}");
        };
        assert_eq!(texts(response), [index.to_string()]);
    }
    harness.end().await;
}

/// A small first reply lets the batch start many requests at once, whose replies then fill the connection's budget.
#[tokio::test]
#[cfg_attr(not(feature = "extended-tests"), ignore = "extended")]
async fn a_batch_whose_waiting_replies_fill_the_budget_goes_on() {
    let harness = Harness::of(1).await;
    let node = harness.node(0).await;
    let properties = proto::Properties {
        n: Some(1),
        r: Some(1),
        w: Some(1),
        ..proto::Properties::default()
    };
    node.create("files", properties).await;
    let large = "v".repeat(VALUE_BYTES_MAX);
    let stored = node.try_put(putting("files", "large", &large)).await;
    stored.expect("the put");

    let (requests, receiver) = mpsc::channel(BATCH_ITEMS_MAX);
    let mut kv = node.connection.kv();
    let replies = kv.batch_get(ReceiverStream::new(receiver)).await;
    let mut replies = replies.expect("a stream").into_inner();
    // With siblings each reply has the value twice, and together they would pass the limit at which reads are refused.
    let get = |key| {
        let request = proto::GetRequest {
            with_siblings: false,
            ..getting("files", key)
        };
        requests.try_send(request).expect("room");
    };
    get("absent");
    replies.message().await.expect("a small reply");
    let count = 2 * UNREAD_BYTES / VALUE_BYTES_MAX;
    (0..count).for_each(|_| get("large"));
    for _ in 0..count {
        let reply = replies.message().await.expect("the batch goes on");
        let outcome = reply.expect("a reply").outcome;
        let Some(Got::Response(response)) = outcome else {
            panic!("a get failed: {outcome:?}");
        };
        assert!(texts(&response) == [large.as_str()]);
    }
    drop(requests);
    harness.end().await;
}

/// HTTP/2 libraries close a connection on too many small frames. Here they cross both listeners, and reach our own client.
#[tokio::test]
#[ignore = "long"]
async fn twenty_thousand_small_puts_break_no_connection_of_a_client_or_a_peer() {
    const PUTS: usize = 20_000;
    let harness = Harness::stored_in(StorageEngine::Memory, 2).await;
    let node = harness.node(0).await;
    let both = proto::Properties {
        n: Some(2),
        r: Some(1),
        w: Some(2),
        ack: proto::Ack::Buffered.into(),
        ..proto::Properties::default()
    };
    node.create("n", both).await;
    harness.all_agree().await;
    let puts = (0..PUTS).map(|number| putting("n", &number.to_string(), "x"));
    let stored = put_batch(&node, puts.collect()).await;
    assert_eq!(stored.len(), PUTS);
    // There is no fallback, so a broken stream between the two would fail the puts that were on it.
    for (index, outcome) in &stored {
        assert!(
            matches!(outcome, Stored::Response(_)),
            "{index}: {outcome:?}"
        );
    }
    harness.end().await;
}

/// One shard, so that more inputs wait for it than it takes in one turn.
#[tokio::test]
#[cfg_attr(not(feature = "extended-tests"), ignore = "extended")]
async fn a_shard_that_always_has_more_to_do_loses_no_request() {
    let settings = [("REJOIN_SHARDS", "1")];
    let harness = Harness::with_settings(StorageEngine::Memory, 1, 0, &settings).await;
    let node = harness.node(0).await;
    let alone = proto::Properties {
        n: Some(1),
        r: Some(1),
        w: Some(1),
        ack: proto::Ack::Buffered.into(),
        ..proto::Properties::default()
    };
    node.create("notes", alone).await;
    const GETS: u64 = 3_000;
    let mut batches = Vec::new();
    for batch in 0..16 {
        let client = harness.node(0).await;
        batches.push(tokio::spawn(async move {
            let gets = (0..GETS).map(|number| getting("notes", &format!("{batch}-{number}")));
            get_batch(&client, gets.collect()).await
        }));
    }
    for batch in batches {
        let found = batch.await.expect("a batch");
        let answered = found.iter().map(|(index, got)| match got {
            Got::Response(_) => *index,
            Got::Error(error) => panic!("{index}: {error:?}"),
        });
        let answered: std::collections::BTreeSet<u64> = answered.collect();
        assert!(answered.into_iter().eq(0..GETS));
    }
    harness.end().await;
}

#[tokio::test]
#[cfg_attr(not(feature = "extended-tests"), ignore = "extended")]
async fn a_request_that_fails_says_why_and_ends_neither_its_batch_nor_its_neighbours() {
    let (harness, nodes) = notes().await;
    nodes[0].put("notes", "there", "value").await;
    let if_absent = proto::PutRequest {
        condition: proto::Condition::IfAbsent.into(),
        ..putting("notes", "there", "again")
    };
    let rows = [
        (putting("notes", "", "v"), Code::InvalidArgument, "BAD_NAME"),
        (
            putting("nowhere", "k", "v"),
            Code::NotFound,
            "NO_SUCH_BUCKET",
        ),
        (
            putting("notes", "k", &"v".repeat(101)),
            Code::InvalidArgument,
            "BAD_VALUE",
        ),
        (if_absent, Code::FailedPrecondition, "CONDITION_FAILED"),
    ];
    let mut puts = Vec::new();
    for (number, (bad, ..)) in rows.iter().enumerate() {
        puts.push(bad.clone());
        puts.push(putting("notes", &format!("good-{number}"), "good"));
    }
    let stored = put_batch(&nodes[1], puts).await;
    assert_eq!(stored.len(), 2 * rows.len());
    for (number, (_, code, reason)) in rows.iter().enumerate() {
        let Stored::Error(error) = &stored[&(2 * number as u64)] else {
            panic!("{reason} was stored");
        };
        assert_eq!(Code::from(error.code), *code, "{}", error.message);
        assert_eq!(
            (error.reason.as_str(), error.outcome.as_str()),
            (*reason, "not-stored")
        );
        assert!(matches!(
            stored[&(2 * number as u64 + 1)],
            Stored::Response(_)
        ));
    }
    let gets = vec![
        getting("notes", "good-0"),
        getting("nowhere", "k"),
        getting("notes", "good-3"),
    ];
    let found: BTreeMap<u64, Got> = get_batch(&nodes[2], gets).await.into_iter().collect();
    let Got::Error(error) = &found[&1] else {
        panic!("{found:?}");
    };
    assert_eq!(
        (error.reason.as_str(), error.outcome.as_str()),
        ("NO_SUCH_BUCKET", "not-stored")
    );
    for index in [0, 2] {
        assert!(matches!(&found[&index], Got::Response(response) if texts(response) == ["good"]));
    }
    harness.end().await;
}

#[tokio::test]
#[cfg_attr(not(feature = "extended-tests"), ignore = "extended")]
async fn a_slow_request_holds_up_no_other() {
    let (harness, nodes) = notes().await;
    nodes[0].put("notes", "key", "value").await;
    harness.pause(2).await;
    let slow = proto::GetRequest {
        r: Some(3),
        ..getting("notes", "key")
    };
    let fast = (0..100).map(|_| getting("notes", "key"));
    let gets = std::iter::once(slow).chain(fast).collect();
    let found = get_batch(&nodes[0], gets).await;
    harness.cluster.resume(2);
    assert_eq!(found.len(), 101);
    let (index, last) = &found[100];
    let Got::Error(error) = last else {
        panic!("{last:?}");
    };
    assert_eq!(*index, 0, "the first request is the last reply");
    let code = Code::from(error.code);
    assert!(
        matches!(code, Code::Unavailable | Code::DeadlineExceeded),
        "{error:?}"
    );
    harness.all_connected().await;
    harness.end().await;
}

#[tokio::test]
#[cfg_attr(not(feature = "extended-tests"), ignore = "extended")]
async fn a_batch_ends_at_its_own_deadline() {
    let (harness, nodes) = notes().await;
    let mut opened = None;
    until("the batch begins before its deadline", async || {
        let mut asked = Request::new(tokio_stream::pending::<proto::PutRequest>());
        asked.set_timeout(Duration::from_millis(300));
        match nodes[0].connection.kv().batch_put(asked).await {
            Ok(replies) => opened = Some(replies.into_inner()),
            Err(status) => assert!(
                matches!(status.code(), Code::Cancelled | Code::DeadlineExceeded),
                "{status}"
            ),
        }
        opened.is_some()
    })
    .await;
    let mut replies = opened.expect("a stream");
    let status: Status = replies.message().await.expect_err("its time is over");
    assert_eq!(status.code(), Code::DeadlineExceeded, "{status}");
    let (reason, metadata) = error_info(&status);
    assert_eq!(reason, "DEADLINE");
    assert_eq!(metadata["outcome"], "not-stored", "nothing was under way");
    harness.end().await;
}

#[tokio::test]
#[cfg_attr(not(feature = "extended-tests"), ignore = "extended")]
async fn a_node_answers_so_many_batches_at_a_time_and_says_so() {
    let (harness, _) = notes().await;
    // A batch stays open for as long as its client may still ask something. Each has a connection of its own: on one, the
    // client waits by itself with streams beyond those that the node allows.
    let open = async || {
        let (requests, stream) = mpsc::channel::<proto::GetRequest>(1);
        let asked = Request::new(ReceiverStream::new(stream));
        let client = harness.node(0).await;
        let replies = client.connection.kv().batch_get(asked).await?;
        Ok::<_, Status>((client.connection, requests, replies))
    };
    let mut held = Vec::new();
    for _ in 0..BATCHES_MAX {
        held.push(open().await.expect("there is a place"));
    }
    let Err(status) = open().await else {
        panic!("all places are taken");
    };
    assert_eq!(status.code(), Code::ResourceExhausted, "{status}");
    assert_eq!(error_info(&status).0, "OVERLOADED");
    held.clear();
    let claim = "places are free again";
    until(claim, async || open().await.is_ok()).await;
    harness.end().await;
}
