//! The trouble of a node that is up but cannot do its job does not spread (invariant 19).
//!
//! Invariant: each claim is checked while the fault lasts.
#![cfg(target_os = "linux")]

use crate::disks::disk_full::{Disk, SCARCE_BYTES, SPENT_BYTES, noise, try_delete};
use crate::harness::{Harness, getting, putting, texts, until};
use crate::requests::absence::{KEYS, assert_all, fill, keys};
use crate::support::faulty_disk::{FaultyDisk, Field, HUNG};
use crate::zones::zoned::{primaries, replicated};
use rejoin_server::config::StorageEngine;
use rejoin_wire::proto::v1 as proto;
use std::time::Duration;
use tokio::time::timeout;

/// Nodes of which the first `small` have small disks.
async fn with_small_disks(nodes: usize, small: usize) -> (Harness, Vec<Disk>) {
    let settings = [("REJOIN_PARTITIONS", "16"), ("REJOIN_REAP_INTERVAL", "1s")];
    let mut harness = Harness::with_settings(StorageEngine::Sled, nodes, 0, &settings).await;
    let mut disks = Vec::new();
    for place in 0..small {
        harness.wipe(place).await;
        disks.push(Disk::mount(&harness.cluster.folder(place)));
        harness.restart(place).await;
        harness.all_connected().await;
        harness.all_agree().await;
        refills_end(&harness, place).await;
    }
    (harness, disks)
}

async fn refills_end(harness: &Harness, place: usize) {
    let node = harness.node(place).await;
    until("no partition is left to refill", async || {
        let members = node.members().await.nodes;
        members
            .iter()
            .all(|member| member.partitions_refilling == 0)
    })
    .await;
}

async fn make_nearly_full(harness: &Harness, disks: &[Disk]) {
    for (place, disk) in disks.iter().enumerate() {
        disk.leave(SCARCE_BYTES);
        harness.logs(place, "watermark=Full").await;
    }
}

/// The keys of `notes` that an export finds, or its complaint.
async fn exported(harness: &Harness, place: usize) -> Result<usize, String> {
    Ok(harness.run(place, "export notes").await?.len())
}

#[tokio::test]
#[ignore = "long, and needs root"]
async fn small_disks_that_are_nearly_full_hide_no_key_from_gets_exports_or_deletes() {
    const WRITTEN: usize = 100;
    let (harness, disks) = with_small_disks(5, 3).await;
    harness.edit("bucket create notes").await;
    make_nearly_full(&harness, &disks).await;
    let nodes = harness.nodes().await;
    let keys: Vec<String> = (0..WRITTEN).map(|number| format!("key-{number}")).collect();
    let mut has_healthy_owners = true;
    for key in &keys {
        nodes[4]
            .try_put(putting("notes", key, "value"))
            .await
            .expect("two nodes have room");
        let owners = primaries(&harness, "notes", key).await;
        has_healthy_owners &= owners.iter().any(|place| *place >= disks.len());
    }
    for (place, node) in nodes.iter().enumerate() {
        for key in &keys {
            let found = node.try_get(getting("notes", key)).await.expect("the get");
            assert_eq!(texts(&found), ["value"], "{key} at node {place}");
        }
        match exported(&harness, place).await {
            Ok(count) => assert_eq!(count, WRITTEN),
            // As with three dead nodes, an export may refuse a partition that has no other owner.
            Err(error) => assert!(
                !has_healthy_owners && error.contains("whole partition"),
                "{error}"
            ),
        }
    }
    for (key, node) in keys.iter().zip(nodes.iter().cycle()) {
        try_delete(node, key).await.expect("the delete");
    }
    disks.iter().for_each(Disk::empty);
    for node in &nodes {
        until("no hint is left", async || {
            node.counter("hints_pending").await == 0
        })
        .await;
    }
    for key in &keys {
        assert_eq!(nodes[0].get("notes", key).await.values, [], "{key} is back");
    }
}

#[tokio::test]
#[ignore = "long, and needs root"]
async fn small_disks_are_not_filled_by_hints_for_a_dead_node() {
    // About 230 fit on the disk, or 120 if each also leaves a hint.
    const VALUES: usize = 150;
    let (mut harness, _disks) = with_small_disks(3, 1).await;
    harness.edit("bucket create notes").await;
    harness.kill(2).await;
    let node = harness.node(0).await;
    node.reaches(1).await;
    let value = noise(250_000);
    for number in 0..VALUES {
        let stored = node
            .try_put(putting("notes", &format!("key-{number}"), &value))
            .await;
        assert!(stored.is_ok(), "put {number}: {stored:?}");
    }
}

#[tokio::test]
#[ignore = "long, and needs root"]
async fn small_disks_that_are_nearly_full_do_not_keep_expired_values_on_the_others() {
    let (mut harness, disks) = with_small_disks(3, 1).await;
    harness.edit("bucket create notes --ttl 10m").await;
    let node = harness.node(1).await;
    // It has the first key, and misses the others.
    for (number, key) in keys().enumerate() {
        node.try_put(putting("notes", &key, "value"))
            .await
            .expect("the put");
        if number == 0 {
            replicated(&harness, "notes", &key).await;
            make_nearly_full(&harness, &disks).await;
        }
    }
    for place in 0..3 {
        assert!(harness.cluster.stop_node(place).await.expect("it stops"));
        harness.configure(place, |config| {
            config.insert("clock_offset".to_owned(), "3600000ms".into());
        });
    }
    // It starts first, so that the others never find it dead.
    for place in 0..3 {
        harness.restart(place).await;
    }
    for place in [1, 2] {
        let node = harness.node(place).await;
        for key in keys() {
            until("the expired value is freed", async || {
                let siblings = node.record("notes", &key).await.siblings;
                siblings.iter().all(|sibling| sibling.tombstone)
            })
            .await;
        }
    }
}

#[tokio::test]
#[ignore = "long, and needs root"]
async fn small_disks_that_are_full_do_not_block_a_refill_from_a_healthy_owner() {
    let (mut harness, disks) = with_small_disks(3, 1).await;
    fill(&harness, "--n 3").await;
    disks[0].leave(SPENT_BYTES);
    harness.logs(0, "watermark=Critical").await;
    harness.wipe(2).await;
    harness.restart(2).await;
    let node = harness.node(2).await;
    until("it has the bucket", async || {
        node.knows_bucket("notes").await
    })
    .await;
    for key in keys() {
        replicated(&harness, "notes", &key).await;
    }
    refills_end(&harness, 2).await;
    assert_all(&harness, 2).await;
    assert_eq!(exported(&harness, 2).await, Ok(KEYS));
}

#[tokio::test]
async fn put_with_one_durable_copy_succeeds_at_a_node_whose_syncs_hang() {
    let disk = FaultyDisk::build();
    let settings = disk.settings(&[("REJOIN_SYNC_TIMEOUT", "10m")]);
    let harness = Harness::with_settings(StorageEngine::Sled, 3, 0, &settings).await;
    harness.edit("bucket create notes").await;
    let node = harness.node(0).await;
    let put = async |key: &str| {
        node.try_put(proto::PutRequest {
            dw: Some(1),
            ..putting("notes", key, "value")
        })
        .await
    };
    put("before").await.expect("the disk works");
    disk.strike(harness.process(0), Field::SyncDelayMs, HUNG);
    until("a put succeeds while a sync hangs", async || {
        let is_hung = disk.get(Field::Syncs) > 0;
        let key = rand::random::<u64>().to_string();
        // A put that comes before the node has noticed may wait until its deadline.
        let stored = timeout(Duration::from_secs(1), put(&key)).await;
        is_hung && matches!(stored, Ok(Ok(_)))
    })
    .await;
    for key in keys().take(8) {
        put(&key).await.expect("another replica syncs it");
        let found = node.try_get(getting("notes", &key)).await.expect("the get");
        assert_eq!(texts(&found), ["value"]);
    }
    disk.heal();
    harness.end().await;
}
