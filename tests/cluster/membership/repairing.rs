//! Anti-entropy between real processes: what a node lost comes back without a read, and then nothing is written.

use crate::harness::{Harness, Node, WAIT_MAX, error_info, getting, putting, rejoin_binary, until};
use rejoin_server::config::StorageEngine;
use rejoin_wire::proto::v1 as proto;
use std::process::Stdio;
use tokio::process::Command;
use tokio::time::timeout;
use tonic::Code;

const KEYS: usize = 60;

fn key(number: usize) -> String {
    format!("key-{number}")
}

/// `rejoin cluster repair --now` against a node, until it ends. What it printed.
async fn repair_now(harness: &Harness, place: usize) -> serde_json::Value {
    let output = Command::new(rejoin_binary())
        .args(["--server", &harness.cluster.url(place), "--json"])
        .args(["cluster", "repair", "--now"])
        .stdin(Stdio::null())
        .kill_on_drop(true)
        .output();
    let output = timeout(WAIT_MAX, output).await.expect("it ends");
    let output = output.expect("it starts");
    let errors = String::from_utf8_lossy(&output.stderr);
    assert!(output.status.success(), "{errors}");
    serde_json::from_slice(&output.stdout).expect("one line of JSON")
}

async fn counter(node: &Node, name: &str) -> u64 {
    node.status().await.counters[name]
}

#[tokio::test]
#[cfg_attr(not(feature = "extended-tests"), ignore = "extended")]
async fn a_founder_on_an_empty_disk_that_hears_nobody_does_not_say_that_there_is_no_bucket() {
    let mut harness = Harness::of(3).await;
    let nodes = harness.nodes().await;
    nodes[0].create("notes", proto::Properties::default()).await;
    harness.all_agree().await;
    nodes[0].put("notes", "key", "kept").await;
    harness.kill(2).await;
    std::fs::remove_dir_all(harness.cluster.folder(2)).expect("the folder was there");
    harness.cluster.isolate(2);
    harness.restart(2).await;
    let wiped = harness.node(2).await;
    let got = wiped.try_get(getting("notes", "key")).await;
    let put = wiped.try_put(putting("notes", "key", "blind")).await;
    let refused = [got.map(drop), put.map(drop)];
    for refused in refused.map(|outcome| outcome.expect_err("it knows of no bucket")) {
        assert_eq!(refused.code(), Code::Unavailable, "{refused}");
        assert_eq!(error_info(&refused).0, "NO_NEWS");
    }
    harness.cluster.rejoin(2);
    until("the node has heard of its bucket", async || {
        wiped.try_get(getting("notes", "key")).await.is_ok()
    })
    .await;
    // It has the bucket a moment before it learns that it lacks nothing.
    until("it says that there is no other", async || {
        let nothing = wiped.try_get(getting("nothing", "key")).await;
        nothing.expect_err("there is none").code() == Code::NotFound
    })
    .await;
    harness.end().await;
}

#[tokio::test]
async fn a_wiped_node_has_its_records_back_after_one_round_and_three_more_write_nothing() {
    // A round in the background would be counted too, and could leave nothing to repair.
    let on_command = [
        ("REJOIN_ANTI_ENTROPY_INTERVAL", "0"),
        ("REJOIN_HINTS_MAX", "0"),
        // Each of the ten rounds compares every partition.
        ("REJOIN_PARTITIONS", "32"),
    ];
    let mut harness = Harness::with_settings(StorageEngine::Sled, 3, 0, &on_command).await;
    let nodes = harness.nodes().await;
    nodes[0].create("notes", proto::Properties::default()).await;
    harness.all_agree().await;
    for number in 0..KEYS {
        nodes[number % 3].put("notes", &key(number), "value").await;
    }
    harness.kill(2).await;
    std::fs::remove_dir_all(harness.cluster.folder(2)).expect("the folder was there");
    harness.restart(2).await;
    harness.logs(2, "this node has been refilled").await;
    harness.all_agree().await;
    // The refill has left nothing to repair, so the node misses a write too.
    harness.kill(2).await;
    nodes[0]
        .try_put(putting("notes", &key(0), "missed"))
        .await
        .expect("the put");
    harness.restart(2).await;
    harness.all_connected().await;
    let wiped = harness.node(2).await;
    until("the bucket is known again", async || {
        wiped.knows_bucket("notes").await
    })
    .await;
    harness.all_agree().await;
    let status = repair_now(&harness, 2).await;
    assert_eq!(status["exchanges_failed"], 0, "{status}");
    assert_eq!(status["is_in_progress"], false, "{status}");
    assert!(status["keys_repaired"].as_u64() > Some(0), "{status}");
    for number in 0..KEYS {
        let theirs = nodes[0].record("notes", &key(number)).await;
        let own = wiped.record("notes", &key(number)).await;
        assert!(!own.siblings.is_empty(), "{number}");
        assert_eq!(own.object_hash, theirs.object_hash, "{number}");
    }
    let all = [&nodes[0], &nodes[1], &wiped];
    let mut before = Vec::new();
    for node in all {
        let repairs = counter(node, "anti_entropy_repairs").await;
        before.push((counter(node, "storage_writes").await, repairs));
    }
    for _ in 0..3 {
        for place in 0..3 {
            repair_now(&harness, place).await;
        }
    }
    for (node, before) in all.iter().zip(before) {
        let repairs = counter(node, "anti_entropy_repairs").await;
        assert_eq!((counter(node, "storage_writes").await, repairs), before);
    }
    harness.end().await;
}
