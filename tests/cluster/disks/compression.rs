//! Nodes compress values only once all have been upgraded, and agree whatever each of them stores.

use crate::harness::{Harness, converged, texts, until};
use rejoin_server::config::StorageEngine;
use rejoin_wire::proto::v1 as proto;

fn is_marked(harness: &Harness, place: usize) -> bool {
    let marker = std::fs::read_to_string(harness.cluster.folder(place).join("marker"));
    marker
        .expect("it is there")
        .starts_with("rejoin-storage-format 3\n")
}

fn log_has(harness: &Harness, place: usize, text: &str) -> bool {
    let log = std::fs::read(harness.cluster.folder(place).join("sled/db"));
    String::from_utf8_lossy(&log.expect("it is there")).contains(text)
}

#[tokio::test]
#[cfg_attr(not(feature = "extended-tests"), ignore = "extended")]
async fn nodes_with_different_settings_hold_equal_replicas() -> anyhow::Result<()> {
    let mut harness = Harness::stored_in(StorageEngine::Sled, 3).await;
    harness.configure(2, |config| {
        drop(config.insert("compression".into(), "none".into()))
    });
    harness.wipe(2).await;
    harness.restart(2).await;
    harness
        .run(0, "cluster members --wait")
        .await
        .expect("the refill ends");
    until("two nodes compress", async || {
        is_marked(&harness, 0) && is_marked(&harness, 1)
    })
    .await;

    let nodes = harness.nodes().await;
    nodes[0].create("notes", proto::Properties::default()).await;
    harness.all_agree().await;
    let value = "compressible ".repeat(60_000);
    for (node, key) in nodes.iter().zip(["a", "b", "c"]) {
        node.put("notes", key, &value).await;
        converged(&nodes, "notes", key).await;
    }
    let before = nodes[2].counter("storage_writes").await;
    harness
        .run(2, "cluster repair --now")
        .await
        .expect("it compares");
    assert_eq!(nodes[2].counter("storage_writes").await, before);
    assert!(!is_marked(&harness, 2));
    let is_stored_plainly = [1, 2].map(|place| log_has(&harness, place, &value[..100]));
    assert_eq!(is_stored_plainly, [false, true]);

    harness.configure(0, |config| {
        drop(config.insert("compression".into(), "none".into()))
    });
    harness.cluster.stop_node(0).await?;
    harness.restart(0).await;
    harness.all_connected().await;
    let node = harness.node(0).await;
    let nodes = harness.nodes().await;
    converged(&nodes, "notes", "a").await;
    assert!(texts(&node.get("notes", "a").await) == [value]);
    assert_eq!(node.counter("storage_corrupt_items").await, 0);
    harness.end().await;
    Ok(())
}
