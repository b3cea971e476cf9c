//! While reads of its disk hang, a node has many of them under way, serves the keys in its cache, and says that it is stuck.
//! A backup names it.

use crate::harness::{Harness, getting, putting, texts, until};
use crate::node::probes::{address, says};
use crate::support::faulty_disk::{FaultyDisk, Field, HUNG};
use futures_util::future::join_all;
use rejoin_server::config::StorageEngine;
use rejoin_wire::proto::v1 as proto;
use std::fs::{self, File};

/// However small its cache, sled keeps 256 pages of about ten keys each.
const KEYS: usize = 8_000;

/// Distinct, and too random to shrink by much more than half.
fn value(number: usize) -> String {
    let words = (0..25u64)
        .map(|word| xxhash_rust::xxh3::xxh3_64_with_seed(&word.to_le_bytes(), number as u64));
    words.map(|word| word.to_string()).collect()
}

async fn backup_names_the_node_that_it_waits_for(harness: &Harness) -> anyhow::Result<()> {
    let notes = harness.folder().join("backup.stderr");
    let out = harness.folder().join("hung.backup");
    let mut backup = harness
        .command(0, &format!("backup create --out {}", out.display()))
        .stderr(File::create(&notes)?)
        .spawn()?;
    until("the backup names the node", async || {
        fs::read_to_string(&notes).is_ok_and(|said| {
            said.contains("n1 has sent nothing for 10 s") && said.contains("--without n1")
        })
    })
    .await;
    assert_eq!(backup.try_wait()?, None, "it goes on waiting");
    Ok(backup.kill().await?)
}

async fn cached_key_is_served_beside_reads_that_hang(engine: StorageEngine) -> anyhow::Result<()> {
    let disk = FaultyDisk::build();
    let settings = disk.settings(&[
        ("REJOIN_CACHE_BYTES", "1MiB"),
        ("REJOIN_SYNC_TIMEOUT", "10s"),
    ]);
    let harness = Harness::with_settings(engine, 1, 0, &settings).await;
    let node = harness.node(0).await;
    let properties = proto::Properties {
        n: Some(1),
        r: Some(1),
        w: Some(1),
        ..Default::default()
    };
    node.create("notes", properties).await;
    for first in (0..KEYS).step_by(50) {
        let puts = (first..first + 50)
            .map(|number| node.try_put(putting("notes", &number.to_string(), &value(number))));
        join_all(puts)
            .await
            .into_iter()
            .try_for_each(|put| put.map(drop))?;
    }
    node.try_put(putting("notes", "hot", "milk")).await?;
    node.try_get(getting("notes", "hot")).await?; // A second use protects it from eviction.

    disk.strike(harness.process(0), Field::ReadDelayMs, HUNG);
    let cold = (0..56).map(async |number: usize| {
        until("a cold key is read", async || {
            let found = node.try_get(getting("notes", &number.to_string())).await;
            found.is_ok_and(|found| texts(&found) == [value(number)])
        })
        .await;
    });
    let beside = async {
        until("eight reads wait at once", async || {
            disk.get(Field::WaitingReads) >= 8
        })
        .await;
        assert_eq!(
            texts(&node.try_get(getting("notes", "hot")).await?),
            ["milk"]
        );
        backup_names_the_node_that_it_waits_for(&harness).await?;
        says(address(&harness), "/livez", "stuck").await;
        disk.heal();
        anyhow::Ok(())
    };
    tokio::join!(join_all(cold), beside).1?;
    assert_eq!(node.counter("blocking_reads").await, 0);
    assert!(node.counter("cache_hits").await > 0);
    harness.end().await;
    Ok(())
}

#[tokio::test]
#[cfg_attr(not(feature = "extended-tests"), ignore = "extended")]
async fn sled_serves_a_cached_key_beside_reads_that_hang() -> anyhow::Result<()> {
    cached_key_is_served_beside_reads_that_hang(StorageEngine::Sled).await
}

#[tokio::test]
#[cfg_attr(not(feature = "extended-tests"), ignore = "extended")]
async fn redb_serves_a_cached_key_beside_reads_that_hang() -> anyhow::Result<()> {
    cached_key_is_served_beside_reads_that_hang(StorageEngine::Redb).await
}

#[cfg(feature = "rocksdb")]
#[tokio::test]
#[cfg_attr(not(feature = "extended-tests"), ignore = "extended")]
async fn rocksdb_serves_a_cached_key_beside_reads_that_hang() -> anyhow::Result<()> {
    cached_key_is_served_beside_reads_that_hang(StorageEngine::Rocksdb).await
}
