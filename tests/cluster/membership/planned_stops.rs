//! A node that is told to stop finishes the writes that other nodes have forwarded to it.

use crate::harness::{Harness, Node, getting, putting, texts, until};
use rejoin_wire::proto::v1 as proto;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering::SeqCst};
use tokio::task::JoinSet;
use tonic::Status;

const WRITERS: usize = 16;

#[derive(Default)]
struct Progress {
    puts: AtomicUsize,
    is_over: AtomicBool,
}

/// Conditional puts go to their key's first primary, so the node forwards two of three. Returns each key with its outcome.
async fn write(
    node: Node,
    writer: usize,
    progress: Arc<Progress>,
) -> Vec<(String, Result<(), Status>)> {
    let mut outcomes = Vec::new();
    while !progress.is_over.load(SeqCst) {
        let key = format!("{writer}-{}", outcomes.len());
        let put = proto::PutRequest {
            condition: proto::Condition::IfAbsent.into(),
            ..putting("notes", &key, "value")
        };
        let put = node.try_put(put).await;
        outcomes.push((key, put.map(drop)));
        progress.puts.fetch_add(1, SeqCst);
    }
    outcomes
}

#[tokio::test]
async fn rolling_restart_fails_no_forwarded_write_and_stores_none_twice() {
    let mut harness = Harness::of(3).await;
    let node = harness.node(0).await;
    node.create("notes", proto::Properties::default()).await;
    harness.all_agree().await;
    let progress = Arc::new(Progress::default());
    let mut writers = JoinSet::new();
    for writer in 0..WRITERS {
        writers.spawn(write(node.clone(), writer, Arc::clone(&progress)));
    }
    let more_puts = async || {
        let goal = progress.puts.load(SeqCst) + 2 * WRITERS;
        until("the writers go on", async || {
            progress.puts.load(SeqCst) >= goal
        })
        .await;
    };
    more_puts().await;
    assert!(harness.cluster.stop_node(1).await.expect("it ends"));
    harness.restart(1).await;
    harness.all_connected().await;
    more_puts().await;
    assert!(harness.cluster.stop_node(2).await.expect("it ends"));
    more_puts().await;
    progress.is_over.store(true, SeqCst);

    let outcomes = writers.join_all().await.concat();
    let failed = Vec::from_iter(outcomes.iter().filter(|(_, put)| put.is_err()));
    assert!(failed.is_empty(), "{} failed: {failed:?}", failed.len());
    assert!(node.counter("forwards").await > 0);
    for (key, _) in outcomes {
        let found = node.try_get(getting("notes", &key)).await.expect("a get");
        assert_eq!(texts(&found), ["value"], "{key}");
    }
    harness.end().await;
}
