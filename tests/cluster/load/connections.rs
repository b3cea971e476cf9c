//! What an honest client may do on one connection: many small messages, many requests at a time, many given up, large
//! ones; the connection lives, and each refusal says why and what became of the request.
//!
//! Some speak HTTP/2 by themselves, one frame for each message, as other libraries of gRPC do.
//!
//! Invariant: what is asserted are answers, never times.

use crate::harness::{Harness, Node, error_info, getting, putting};
use crate::load::overload::{Asked, Raw, client_address};
use bytes::{Buf as _, Bytes, BytesMut};
use prost::Message;
use rejoin_server::config::StorageEngine;
use rejoin_wire::proto::v1 as proto;
use rustix::process::{Pid, Signal, kill_process};
use std::time::Duration;
use tonic::{Code, Status};

const DEADLINE: Duration = Duration::from_secs(120);

/// A node alone, with a bucket that is cheap to write.
async fn harness() -> (Harness, Node) {
    let harness = Harness::stored_in(StorageEngine::Memory, 1).await;
    let node = harness.node(0).await;
    let alone = proto::Properties {
        n: Some(1),
        r: Some(1),
        w: Some(1),
        ack: proto::Ack::Buffered.into(),
        ..proto::Properties::default()
    };
    node.create("notes", alone).await;
    (harness, node)
}

fn framed(message: &impl Message) -> Bytes {
    let message = message.encode_to_vec();
    let mut framed = BytesMut::with_capacity(5 + message.len());
    framed.extend([0]);
    framed.extend((message.len() as u32).to_be_bytes());
    framed.extend(message);
    framed.freeze()
}

/// The next message of an answer.
async fn message<M: Message + Default>(
    body: &mut h2::RecvStream,
    read: &mut BytesMut,
) -> Option<M> {
    loop {
        if read.len() >= 5 {
            let length = u32::from_be_bytes([read[1], read[2], read[3], read[4]]) as usize;
            if read.len() >= 5 + length {
                read.advance(5);
                let message = read.split_to(length);
                return Some(M::decode(message).expect("a message"));
            }
        }
        let data = body.data().await?.expect("the stream goes on");
        let flow = body.flow_control();
        flow.clone()
            .release_capacity(data.len())
            .expect("it was taken");
        read.extend(data);
    }
}

/// Puts one byte under each of so many keys, in one batch, a frame each; how many were stored.
async fn put_small(raw: &mut Raw, name: String, items: usize) -> usize {
    let none: [proto::PutRequest; 0] = [];
    let asked = raw.ask("Kv/BatchPut", &none).await;
    let (response, mut body): Asked = asked.expect("a stream");
    let sending = async move {
        for item in 0..items {
            let put = framed(&putting("notes", &format!("{name}{item}"), "v"));
            body.send_data(put, item + 1 == items).expect("it is taken");
        }
    };
    let reading = async {
        let response = response.await.expect("the connection lives");
        let (mut body, mut read) = (response.into_body(), BytesMut::new());
        let mut stored = 0;
        while let Some(reply) = message::<proto::BatchPutResponse>(&mut body, &mut read).await {
            let outcome = reply.outcome.expect("an outcome");
            let is_stored = matches!(outcome, proto::batch_put_response::Outcome::Response(_));
            assert!(is_stored, "{outcome:?}");
            stored += 1;
        }
        stored
    };
    let both = async { tokio::join!(sending, reading).1 };
    tokio::time::timeout(DEADLINE, both).await.expect("in time")
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "long"]
async fn twenty_thousand_small_puts_of_one_batch_end_neither_their_connection_nor_a_watch_on_it() {
    let (harness, _node) = harness().await;
    let mut raw = Raw::to(client_address(&harness, 0), 1024 * 1024).await;
    let watch = proto::WatchRequest {
        bucket: "notes".to_owned(),
        ..proto::WatchRequest::default()
    };
    let (watching, _asking) = raw.ask("Kv/Watch", &[watch]).await.expect("a stream");
    let watching = tokio::time::timeout(DEADLINE, watching).await;
    let watching = watching.expect("in time").expect("an answer");
    let (mut watched, mut read) = (watching.into_body(), BytesMut::new());
    assert_eq!(put_small(&mut raw, "a".to_owned(), 20_000).await, 20_000);
    let told: Option<proto::WatchResponse> = message(&mut watched, &mut read).await;
    assert!(told.is_some(), "the watch goes on");
    let mut batches = Vec::new();
    for batch in 0..8 {
        let mut raw = raw.share();
        let name = format!("b{batch}-");
        batches.push(tokio::spawn(async move {
            put_small(&mut raw, name, 2_500).await
        }));
    }
    for batch in batches {
        assert_eq!(batch.await.expect("no panic"), 2_500);
    }
    assert!(!raw.connection.is_finished());
    harness.end().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[cfg_attr(not(feature = "extended-tests"), ignore = "extended")]
async fn three_hundred_puts_at_once_on_one_connection_are_all_answered() {
    let (harness, node) = harness().await;
    for round in 0..5 {
        let mut puts = Vec::new();
        for number in 0..300 {
            let connection = node.connection.clone();
            puts.push(tokio::spawn(async move {
                let put = putting("notes", &format!("{round}-{number}"), "value");
                connection.kv().put(connection.request(put)).await
            }));
        }
        for put in puts {
            let answered = put.await.expect("no panic");
            answered.unwrap_or_else(|status| panic!("{status:?}"));
        }
    }
    harness.end().await;
}

/// The process stands still while the client goes on.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[cfg_attr(not(feature = "extended-tests"), ignore = "extended")]
async fn a_client_that_gives_up_its_requests_while_the_node_stands_still_keeps_its_connection() {
    let (harness, _node) = harness().await;
    let mut raw = Raw::to(client_address(&harness, 0), 65_535).await;
    let get = [getting("notes", "key")];
    let process = Pid::from_raw(harness.process(0) as i32).expect("a process");
    // So that its settings are known.
    let (first, _) = raw.ask("Kv/Get", &get).await.expect("a stream");
    first.await.expect("an answer");
    kill_process(process, Signal::STOP).expect("it runs");
    for _ in 0..10 {
        let mut asked = Vec::new();
        for _ in 0..30 {
            let ask = tokio::time::timeout(DEADLINE, raw.ask("Kv/Get", &get));
            let (_, body) = ask.await.expect("in time").expect("a stream");
            asked.push(body);
        }
        for mut body in asked {
            body.send_reset(h2::Reason::CANCEL);
        }
    }
    kill_process(process, Signal::CONT).expect("it stands still");
    let (last, _) = raw.ask("Kv/Get", &get).await.expect("the connection lives");
    let last = tokio::time::timeout(DEADLINE, last).await.expect("in time");
    assert_eq!(last.expect("an answer").status(), 200);
    harness.end().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_message_that_is_too_large_is_refused_with_its_reason_alone_and_in_a_batch() {
    let (harness, node) = harness().await;
    let giant = "v".repeat(rejoin_core::limits::edits::SAVE_BYTES_MAX);
    let check = |status: &Status| {
        let (reason, metadata) = error_info(status);
        assert_eq!(status.code(), Code::OutOfRange);
        assert_eq!(reason, "MESSAGE_TOO_LARGE");
        assert_eq!(metadata.get("outcome").map(|o| &**o), Some("not-stored"));
    };
    check(
        &node
            .try_put(putting("notes", "key", &giant))
            .await
            .expect_err("giant"),
    );
    let puts = [putting("notes", "a", "v"), putting("notes", "b", &giant)];
    let mut kv = node.connection.kv();
    let replies = kv.batch_put(tokio_stream::iter(puts)).await;
    let mut replies = replies.expect("a stream").into_inner();
    assert!(replies.message().await.expect("the first").is_some());
    check(&replies.message().await.expect_err("giant"));
    harness.end().await;
}
