//! A node on RocksDB starts from its checkpoints after a kill, but not after a time on another engine.

use crate::harness::{Harness, putting, rejoin_binary, until};
use rejoin_server::config::StorageEngine;
use rejoin_wire::proto::v1 as proto;
use tokio::process::Command;

/// Waits until the node's only shard is ready for the `start`th time on RocksDB, and checks its count of keys.
async fn has_scanned(harness: &Harness, start: usize, keys: u64) -> bool {
    let line = || {
        let log = harness.log(0);
        let mut lines = log
            .lines()
            .filter(|line| line.contains("trees and counts are ready"));
        lines.nth(start).map(str::to_owned)
    };
    until("the shard is ready", async || line().is_some()).await;
    let node = harness.node(0).await;
    until("the keys are counted", async || {
        let usage = node.status().await.usage;
        usage.values().map(|usage| usage.keys).sum::<u64>() == keys
    })
    .await;
    !line()
        .expect("it is logged")
        .contains("scanning 0 partitions")
}

async fn restart_on(harness: &mut Harness, engine: &str) {
    assert!(harness.cluster.stop_node(0).await.expect("it stops"));
    let converted = Command::new(rejoin_binary())
        .args(["storage", "convert", "--to", engine, "--data"])
        .arg(harness.cluster.folder(0))
        .output()
        .await
        .expect("it runs");
    assert!(converted.status.success(), "{converted:?}");
    harness.configure(0, |config| {
        config.insert("storage".to_owned(), engine.into());
    });
    harness.restart(0).await;
}

#[tokio::test]
async fn checkpoints_survive_kills_but_not_a_conversion() {
    let mut harness = Harness::stored_in(StorageEngine::Rocksdb, 1).await;
    assert!(has_scanned(&harness, 0, 0).await);
    let alone = proto::Properties {
        n: Some(1),
        ..proto::Properties::default()
    };
    harness.node(0).await.create("notes", alone).await;
    for start in 1..=2 {
        harness
            .node(0)
            .await
            .try_put(putting("notes", &start.to_string(), "value"))
            .await
            .expect("the put");
        harness.kill(0).await;
        harness.restart(0).await;
        assert!(!has_scanned(&harness, start, start as u64).await);
    }
    restart_on(&mut harness, "redb").await;
    let node = harness.node(0).await;
    until("it takes a put", async || {
        node.try_put(putting("notes", "on redb", "value"))
            .await
            .is_ok()
    })
    .await;
    restart_on(&mut harness, "rocksdb").await;
    assert!(has_scanned(&harness, 3, 3).await);
    harness.end().await;
}
