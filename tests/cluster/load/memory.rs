//! What a node holds after a load is what its configuration allows, whatever came and went (law 14), and what it holds under
//! one is bounded by bytes, not by requests.
//!
//! Sizes are for a busy machine; `REJOIN_MEMORY_PUTS` and `REJOIN_MEMORY_KEYS` make the loads larger, as
//! `docs/performance.md` has them.
//!
//! Invariant: what is asserted is the anonymous memory of a process, as the kernel counts it.

use crate::harness::{Harness, Node, error_info, getting, putting, until};
use crate::node::metrics::sample;
use crate::requests::batches::put_batch;
use bytes::Bytes;
use futures_util::StreamExt as _;
use futures_util::future::join_all;
use proto::batch_put_response::Outcome;
use rejoin_server::config::StorageEngine;
use rejoin_wire::proto::v1 as proto;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering::SeqCst};
use std::time::Duration;
use tonic::Code;

const MIB: u64 = 1024;
/// The cache of the storage engine by default, and what a node may hold beside it.
const KIB_MAX: u64 = (32 + 60) * MIB;
/// What a node may hold at its highest under many gets of a large key; they are some gigabytes together.
const HIGHEST_KIB_MAX: u64 = 640 * MIB;
const PUTS: &str = "REJOIN_MEMORY_PUTS";
const KEYS: &str = "REJOIN_MEMORY_KEYS";

/// Held by the tests that move gigabytes. Two of them on a busy machine time out, and each retry adds a sibling of 1 MB.
static LARGE_VALUES: tokio::sync::Mutex<()> = tokio::sync::Mutex::const_new(());

fn scale(name: &str, default: usize) -> usize {
    let set = std::env::var(name).ok();
    set.map_or(default, |set| set.parse().expect("a number"))
}

/// KiB of a process that no file has.
fn anonymous_kib(process: u32) -> u64 {
    let status = std::fs::read_to_string(format!("/proc/{process}/status")).expect("it runs");
    let line = status
        .lines()
        .find_map(|line| line.strip_prefix("RssAnon:"));
    let kib = line.and_then(|rest| rest.split_whitespace().next()?.parse().ok());
    kib.expect("a size")
}

/// Puts it, once more if a busy machine was too slow: the load counts here, not the time.
async fn put_at_last(node: &Node, put: &proto::PutRequest) -> proto::PutResponse {
    let mut refused = None;
    for _ in 0..10 {
        match node.try_put(put.clone()).await {
            Ok(stored) => return stored,
            Err(status) => refused = Some(status),
        }
    }
    panic!("a put was refused ten times: {refused:?}");
}

/// All nodes end up with no more than they may have.
async fn all_are_small_again(harness: &Harness, before: &[u64], load: &str) {
    let here = || (0..3).map(|place| anonymous_kib(harness.process(place)));
    println!(
        "after {load}: {:?} KiB, from {before:?}",
        here().collect::<Vec<_>>()
    );
    until("each node is within its bound", async || {
        here().all(|kib| kib <= KIB_MAX)
    })
    .await;
    println!("settled: {:?} KiB", here().collect::<Vec<_>>());
}

fn sizes(harness: &Harness) -> Vec<u64> {
    (0..3)
        .map(|place| anonymous_kib(harness.process(place)))
        .collect()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "long"]
async fn large_values_that_replaced_each_other_are_not_held_by_what_is_remembered_of_them() {
    let _alone = LARGE_VALUES.lock().await;
    let harness = Harness::of(3).await;
    let nodes = harness.nodes().await;
    nodes[0].create("notes", proto::Properties::default()).await;
    harness.all_agree().await;
    let before = sizes(&harness);
    let puts = scale(PUTS, 600);
    let value = Bytes::from(vec![b'v'; 1024 * 1000]);
    let writing = (0..10).map(async |key| {
        let mut context = Bytes::new();
        for _ in 0..puts / 10 {
            let put = proto::PutRequest {
                bucket: "notes".to_owned(),
                key: format!("key-{key}").into(),
                value: value.clone(),
                context: context.clone(),
                ..proto::PutRequest::default()
            };
            context = put_at_last(&nodes[key % 3], &put).await.context;
        }
    });
    join_all(writing).await;
    all_are_small_again(
        &harness,
        &before,
        &format!("{puts} puts of 1 MB under 10 keys"),
    )
    .await;
    harness.end().await;
}

/// Writes without reading, so that many keys end up in conflict.
async fn write_blindly(nodes: &[Node], puts: usize, keys: usize) {
    let value = Bytes::from(vec![b'v'; 100]);
    let writing = (0..puts).map(|number| {
        let put = proto::PutRequest {
            bucket: "notes".to_owned(),
            key: format!("key-{:08}", number % keys).into(),
            value: value.clone(),
            ..proto::PutRequest::default()
        };
        let node = &nodes[number % 3];
        async move { put_at_last(node, &put).await }
    });
    let mut writing = futures_util::stream::iter(writing).buffer_unordered(96);
    while writing.next().await.is_some() {}
}

async fn small_values_cost_little(storage: StorageEngine) {
    let harness = Harness::stored_in(storage, 3).await;
    let nodes = harness.nodes().await;
    nodes[0].create("notes", proto::Properties::default()).await;
    harness.all_agree().await;
    let before = sizes(&harness);
    let puts = scale(PUTS, 40_000);
    let keys = scale(KEYS, 20_000);
    write_blindly(&nodes, puts, keys).await;
    let load = format!("{puts} puts of 100 B under {keys} keys, {storage:?}");
    all_are_small_again(&harness, &before, &load).await;
    harness.end().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "long"]
async fn many_small_values_cost_a_node_little_beside_its_cache_on_sled() {
    small_values_cost_little(StorageEngine::Sled).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "long"]
async fn many_small_values_cost_a_node_little_beside_its_cache_on_redb() {
    small_values_cost_little(StorageEngine::Redb).await;
}

#[cfg(feature = "rocksdb")]
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "long"]
async fn many_small_values_cost_a_node_little_beside_its_cache_on_rocksdb() {
    small_values_cost_little(StorageEngine::Rocksdb).await;
}

/// Stores one small value under each of these keys, in batches. Puts that a busy node refuses are sent again.
async fn load(node: &Node, mut numbers: Vec<usize>) {
    let value = "v".repeat(100);
    until("all keys are stored", async || {
        let put = |number: &usize| putting("notes", &format!("key-{number:08}"), &value);
        let outcomes = put_batch(node, numbers.iter().map(put).collect()).await;
        assert_eq!(outcomes.len(), numbers.len());
        let mut outcomes = outcomes.into_values();
        numbers.retain(|_| !matches!(outcomes.next(), Some(Outcome::Response(_))));
        numbers.is_empty()
    })
    .await;
}

/// Law 14. Below half a million keys the bound of every node is the larger one, and applies.
async fn keys_cost_little(storage: StorageEngine) {
    const BATCH_KEYS: usize = 10_000;
    const BYTES_PER_KEY_MAX: u64 = 200;
    let harness = Harness::stored_in(storage, 1).await;
    let node = harness.node(0).await;
    let properties = proto::Properties {
        n: Some(1),
        r: Some(1),
        w: Some(1),
        ack: proto::Ack::Buffered.into(),
        ..proto::Properties::default()
    };
    node.create("notes", properties).await;
    let keys = scale(KEYS, 50_000);
    let held_kib = || anonymous_kib(harness.process(0));
    for first in (0..keys).step_by(BATCH_KEYS) {
        let end = keys.min(first + BATCH_KEYS);
        load(&node, (first..end).collect()).await;
        if end == keys || end.is_multiple_of(1_000_000) {
            println!("{end} keys, {storage:?}: {} KiB", held_kib());
        }
    }
    let kib_max = KIB_MAX.max(keys as u64 * BYTES_PER_KEY_MAX / 1024);
    until("the node is within its bound", async || {
        held_kib() <= kib_max
    })
    .await;
    harness.end().await;
}

#[tokio::test]
#[ignore = "long"]
async fn a_key_costs_at_most_200_bytes_of_memory_on_sled() {
    keys_cost_little(StorageEngine::Sled).await;
}

#[tokio::test]
#[ignore = "long"]
async fn a_key_costs_at_most_200_bytes_of_memory_on_redb() {
    keys_cost_little(StorageEngine::Redb).await;
}

#[cfg(feature = "rocksdb")]
#[tokio::test]
#[ignore = "long"]
async fn a_key_costs_at_most_200_bytes_of_memory_on_rocksdb() {
    keys_cost_little(StorageEngine::Rocksdb).await;
}

/// Looks at a process until it is told to stop; the highest that it saw.
async fn highest_kib(process: u32, is_over: Arc<AtomicBool>) -> u64 {
    let mut highest = 0;
    while !is_over.load(SeqCst) {
        highest = highest.max(anonymous_kib(process));
        tokio::time::sleep(Duration::from_millis(5)).await;
    }
    highest
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "long"]
async fn many_gets_of_a_large_key_take_turns_and_do_not_fill_the_node() {
    const SIBLINGS: usize = 16;
    const GETS: usize = 64;
    let _alone = LARGE_VALUES.lock().await;
    let harness = Harness::of(3).await;
    let nodes = harness.nodes().await;
    nodes[0].create("notes", proto::Properties::default()).await;
    harness.all_agree().await;
    let letters = ('a'..).take(SIBLINGS);
    let values: Vec<String> = letters
        .map(|letter| letter.to_string().repeat(1024 * 1000))
        .collect();
    nodes[0].put_siblings("notes", "large", &values).await;
    let is_over = Arc::new(AtomicBool::new(false));
    let looking: Vec<_> = (0..3)
        .map(|place| {
            let looking = highest_kib(harness.process(place), Arc::clone(&is_over));
            tokio::spawn(looking)
        })
        .collect();
    let asking = (0..GETS).map(|_| nodes[0].try_get(getting("notes", "large")));
    let mut answered = 0;
    for outcome in join_all(asking).await {
        match outcome {
            Ok(reply) => {
                assert_eq!(reply.values.len(), SIBLINGS);
                answered += 1;
            }
            Err(status) => {
                let is_told = matches!(
                    status.code(),
                    Code::ResourceExhausted | Code::DeadlineExceeded | Code::Cancelled
                );
                assert!(is_told, "{status:?}");
                if status.code() == Code::ResourceExhausted {
                    let reason = error_info(&status).0;
                    assert!(
                        ["OVERLOADED", "UNREAD_ANSWERS"].contains(&&*reason),
                        "{reason}"
                    );
                }
            }
        }
    }
    is_over.store(true, SeqCst);
    let highest = join_all(looking).await.into_iter();
    let highest: Vec<u64> = highest.map(|kib| kib.expect("no panic")).collect();
    println!("{answered} of {GETS} gets answered; {highest:?} KiB at the highest");
    assert!(answered > 0, "they take turns");
    assert!(
        highest.iter().all(|kib| *kib <= HIGHEST_KIB_MAX),
        "{highest:?}"
    );
    // Answers to the gets that timed out may still be on their way, and count against the connection.
    until("it stays readable", async || {
        let reply = nodes[0].try_get(getting("notes", "large")).await;
        reply.is_ok_and(|reply| reply.values.len() == SIBLINGS)
    })
    .await;
    until("what was counted of requests is given back", async || {
        let arriving = "rejoin_arriving_request_bytes{listener=\"clients\"}";
        sample(&harness, 0, arriving).await == 0.0
    })
    .await;
    harness.end().await;
}
