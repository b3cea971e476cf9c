//! A scrub of a real node: what has rotted unread is found, told, and filled again by the others.

use crate::harness::{Harness, Node, WAIT_MAX, converged, rejoin_binary, until};
use rejoin_wire::proto::v1 as proto;
use std::path::Path;
use std::process::Stdio;
use tokio::process::Command;
use tokio::time::timeout;

const KEYS: usize = 40;
const ROTTEN: usize = 7;

/// `rejoin cluster scrub --now` against a node, until it ends. What it printed.
async fn scrub_now(harness: &Harness, place: usize) -> serde_json::Value {
    let output = Command::new(rejoin_binary())
        .args(["--server", &harness.cluster.url(place), "--json"])
        .args(["cluster", "scrub", "--now"])
        .stdin(Stdio::null())
        .kill_on_drop(true)
        .output();
    let output = timeout(WAIT_MAX, output).await.expect("it ends");
    let output = output.expect("it starts");
    let errors = String::from_utf8_lossy(&output.stderr);
    assert!(output.status.success(), "{errors}");
    serde_json::from_slice(&output.stdout).expect("one line of JSON")
}

/// Puts under some records of a node what belongs under another key, behind the engine's back.
fn let_rot(data: &Path) {
    let config = sled::Config::new().path(data.join("sled"));
    let config = config.segment_size(8 * 1024 * 1024).flush_every_ms(None);
    let db = config.open().expect("the node has stopped");
    let items = db.open_tree("items").expect("opens");
    let records = items.scan_prefix(b"o").map(|item| item.expect("reads"));
    let records: Vec<_> = records.collect();
    let (_, foreign) = records.last().expect("the node has records");
    for (place, _) in &records[..ROTTEN] {
        items.insert(place, foreign).expect("replaces");
    }
    db.flush().expect("flushes");
}

#[tokio::test]
async fn what_has_rotted_unread_is_found_by_a_scrub_and_filled_again() {
    let mut harness = Harness::of(3).await;
    let nodes = harness.nodes().await;
    nodes[0].create("notes", proto::Properties::default()).await;
    harness.all_agree().await;
    for number in 0..KEYS {
        nodes[number % 3]
            .put("notes", &format!("key-{number}"), "value")
            .await;
    }
    harness
        .run(2, "cluster repair --now")
        .await
        .expect("it compares");
    let stopped = harness.cluster.stop_node(2).await;
    assert!(stopped.expect("it can be stopped"));
    let_rot(&harness.cluster.folder(2));
    harness.restart(2).await;
    harness.all_connected().await;
    harness
        .run(2, "cluster repair --now")
        .await
        .expect("it compares");
    let seen = harness.node(2).await.counter("storage_corrupt_items").await;
    assert!(
        seen < ROTTEN as u64,
        "the records were read again after a clean stop"
    );
    let found = scrub_now(&harness, 2).await;
    assert!(found["items"].as_u64() >= Some(KEYS as u64), "{found}");
    // A comparison that came first has mended some.
    assert!(found["corrupt"].as_u64() <= Some(ROTTEN as u64), "{found}");
    let nodes: Vec<Node> = harness.nodes().await;
    assert!(nodes[2].counter("storage_corrupt_items").await >= ROTTEN as u64);
    for number in 0..KEYS {
        converged(&nodes, "notes", &format!("key-{number}")).await;
    }
    let found = scrub_now(&harness, 2).await;
    assert_eq!(found["corrupt"], 0, "{found}");
    harness.end().await;
}

#[tokio::test]
async fn daily_scrub_continues_where_a_killed_node_has_left_it() {
    let mut harness = Harness::of(3).await;
    let node = harness.node(0).await;
    node.create("notes", proto::Properties::default()).await;
    harness.all_agree().await;
    for number in 0..KEYS {
        node.put("notes", &format!("key-{number}"), "value").await;
    }
    scrub_now(&harness, 0).await;
    let whole = node.counter("scrub_read_bytes").await;
    harness.kill(0).await;
    // At the records of partition 8.
    let cursor = r#"{"next":[111,0,8],"began_at_ms":0,"finished_at_ms":0}"#;
    std::fs::write(harness.cluster.folder(0).join("scrub"), cursor).expect("it is written");
    harness.restart(0).await;
    let node = harness.node(0).await;
    until("the scrub has finished", async || {
        node.counter("scrub_age_seconds").await < 3_600
    })
    .await;
    let rest = node.counter("scrub_read_bytes").await;
    assert!(0 < rest && rest < whole, "{rest} of {whole}");
    assert_eq!(node.counter("scrub_partitions_left").await, 0);
    assert_eq!(node.counter("trees_corrected").await, 0);
    harness.end().await;
}
