//! Deleted keys leave the disks of real processes once every one of them has vouched, and not a moment before (law 9).

use crate::harness::{Harness, Node, WAIT_MAX, putting, rejoin_binary, until};
use bytes::Bytes;
use rejoin_core::limits::TOMBSTONE_HORIZON_MS_MIN;
use rejoin_wire::proto::v1 as proto;
use std::process::Stdio;
use std::time::{Duration, Instant};
use tokio::process::Command;
use tokio::time::timeout;

const KEYS: usize = 50;

fn key(number: usize) -> String {
    format!("key-{number}")
}

/// `rejoin cluster reap --now` against a node, until its walk ends. What it printed.
async fn reap_now(harness: &Harness, place: usize) -> serde_json::Value {
    let output = Command::new(rejoin_binary())
        .args(["--server", &harness.cluster.url(place), "--json"])
        .args(["cluster", "reap", "--now"])
        .stdin(Stdio::null())
        .kill_on_drop(true)
        .output();
    let output = timeout(WAIT_MAX, output).await.expect("it ends");
    let output = output.expect("it starts");
    let errors = String::from_utf8_lossy(&output.stderr);
    assert!(output.status.success(), "{errors}");
    serde_json::from_slice(&output.stdout).expect("one line of JSON")
}

/// Records of the keys on the disks of these nodes, tombstones included.
async fn records(nodes: &[Node]) -> usize {
    let mut found = 0;
    for node in nodes {
        for number in 0..KEYS {
            found += usize::from(node.record("notes", &key(number)).await.actors > 0);
        }
    }
    found
}

#[tokio::test]
#[ignore = "long"]
async fn deleted_keys_leave_all_disks_after_a_killed_node_is_back_and_not_before() {
    let mut harness = Harness::of(4).await;
    let nodes = harness.nodes().await;
    nodes[0].create("notes", proto::Properties::default()).await;
    harness.all_agree().await;
    let mut contexts: Vec<Bytes> = Vec::new();
    for number in 0..KEYS {
        let stored = nodes[number % 4].put("notes", &key(number), "value").await;
        contexts.push(stored.context);
    }
    harness.kill(3).await;
    // A delete that is forwarded to a dead node has an unknown outcome.
    for node in &nodes[..3] {
        node.reaches(2).await;
    }
    for (number, context) in contexts.iter().enumerate() {
        nodes[number % 3]
            .delete("notes", &key(number), context)
            .await;
    }
    let before = records(&nodes[..3]).await;
    until(
        "everybody is asked, and the killed node does not vouch",
        async || {
            let mut refused = 0;
            for place in 0..3 {
                refused += reap_now(&harness, place).await["refused"]
                    .as_u64()
                    .unwrap_or(0);
            }
            refused > 0
        },
    )
    .await;
    assert!(records(&nodes[..3]).await >= before, "nothing went");

    // It may vouch before this test sees that it is connected.
    let back = Instant::now();
    harness.restart(3).await;
    harness.all_connected().await;
    let nodes = harness.nodes().await;
    let patience = 3 * WAIT_MAX + Duration::from_millis(TOMBSTONE_HORIZON_MS_MIN);
    let gone = timeout(patience, async {
        while records(&nodes).await > 0 {
            for place in 0..4 {
                reap_now(&harness, place).await;
            }
        }
    });
    gone.await.expect("all of them go in the end");
    let horizon = Duration::from_millis(TOMBSTONE_HORIZON_MS_MIN);
    assert!(back.elapsed() >= horizon, "nobody vouched for so long");
    for number in 0..KEYS {
        let found = nodes[number % 4].get("notes", &key(number)).await;
        assert!(found.values.is_empty(), "{number}: {found:?}");
    }
    let mut reaped = 0;
    for node in &nodes {
        reaped += node.counter("tombstones_reaped").await;
    }
    assert!(reaped >= 3 * KEYS as u64, "{reaped}");
    harness.end().await;
}

#[tokio::test]
async fn expired_values_become_tombstones_while_a_member_is_down() {
    let mut harness = Harness::of(3).await;
    harness.edit("bucket create notes --ttl 1m").await;
    let node = harness.node(0).await;
    for number in 0..KEYS {
        let put = proto::PutRequest {
            w: Some(3),
            ..putting("notes", &key(number), "value")
        };
        node.try_put(put).await.expect("all are up");
    }
    harness.kill(2).await;
    for place in 0..2 {
        harness.kill(place).await;
        harness.configure(place, |file| {
            drop(file.insert("clock_offset".into(), "1h".into()))
        });
        harness.restart(place).await;
    }
    let nodes = [harness.node(0).await, harness.node(1).await];
    until("only tombstones are left", async || {
        let mut siblings = Vec::new();
        for (place, node) in nodes.iter().enumerate() {
            reap_now(&harness, place).await;
            for number in 0..KEYS {
                siblings.extend(node.record("notes", &key(number)).await.siblings);
            }
        }
        siblings.iter().all(|sibling| sibling.tombstone)
    })
    .await;
    assert_eq!(records(&nodes).await, 2 * KEYS);
    for (place, node) in nodes.iter().enumerate() {
        reap_now(&harness, place).await;
        assert!(node.counter("expired_keys_released").await > 0);
        assert_eq!(node.counter("dead_keys").await, KEYS as u64);
        assert!(node.counter("oldest_dead_key_age_seconds").await >= 59 * 60);
    }
    harness.end().await;
}
