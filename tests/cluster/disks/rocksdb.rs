//! Nodes on RocksDB, where it differs from the other engines: damage is found after the start, and space returns without a stop.
//!
//! Invariant: a key in a damaged block is never reported as absent.

use crate::harness::{
    Harness, Node, converged, error_info, getting, putting, rejoin_binary, texts, until,
};
use crate::support::faulty_disk::{FaultyDisk, Field};
use futures_util::future::try_join_all;
use rand::SeedableRng as _;
use rand::distr::{Alphanumeric, SampleString as _};
use rand::rngs::StdRng;
use rejoin_server::config::StorageEngine;
use rejoin_storage::space::allocated_bytes;
use std::fs;
use std::path::{Path, PathBuf};
use std::sync::LazyLock;

const KEYS: u64 = 200;
const PUTS_AT_A_TIME: u64 = 20;

/// Too random to shrink much, so that records take up most of a table.
static VALUE: LazyLock<String> =
    LazyLock::new(|| Alphanumeric.sample_string(&mut StdRng::seed_from_u64(1), 10_000));

async fn start(nodes: usize) -> Harness {
    let settings = [("REJOIN_PARTITIONS", "16")];
    Harness::with_settings(StorageEngine::Rocksdb, nodes, 0, &settings).await
}

/// Creates a bucket, and stores so many keys on every node.
async fn fill(harness: &Harness, bucket: &str, keys: u64) {
    let nodes = harness.nodes().await;
    let copies = nodes.len();
    harness
        .edit(&format!(
            "bucket create {bucket} --n {copies} --r 1 --w {copies}"
        ))
        .await;
    for first in (0..keys).step_by(PUTS_AT_A_TIME as usize) {
        let puts = (first..keys.min(first + PUTS_AT_A_TIME))
            .map(|key| nodes[0].try_put(putting(bucket, &key.to_string(), &VALUE)));
        try_join_all(puts).await.expect("the puts");
    }
}

fn paths_with(folder: &Path, text: &str) -> Vec<PathBuf> {
    let entries = fs::read_dir(folder).expect("a folder").flatten();
    entries
        .filter(|entry| entry.file_name().to_string_lossy().contains(text))
        .map(|entry| entry.path())
        .collect()
}

/// Stops the first node, and flips a bit among its records.
async fn damage_a_block(harness: &mut Harness) {
    assert!(harness.cluster.stop_node(0).await.expect("it stops"));
    harness.restart(0).await; // This turns the log into a table.
    assert!(harness.cluster.stop_node(0).await.expect("it stops"));
    let mut flips = 0;
    // An interrupted compaction may have left a second large table.
    for table in paths_with(&harness.cluster.folder(0).join("rocksdb"), ".sst") {
        let mut bytes = fs::read(&table).expect("reads");
        let middle = bytes.len() / 2;
        if middle > 20 * VALUE.len() {
            bytes[middle] ^= 1;
            fs::write(table, bytes).expect("writes");
            flips += 1;
        }
    }
    assert!(flips > 0, "no table holds the records");
}

/// Counts the keys of `notes` that can be read. Each get must give the value, or fail.
async fn readable_keys(node: &Node) -> u64 {
    until("its shards know the bucket", async || {
        let found = node.try_get(getting("notes", "0")).await;
        !found.is_err_and(|status| error_info(&status).0 == "NO_NEWS")
    })
    .await;
    let mut readable = 0;
    for key in 0..KEYS {
        if let Ok(found) = node.try_get(getting("notes", &key.to_string())).await {
            assert!(texts(&found) == [VALUE.as_str()], "key {key} is wrong");
            readable += 1;
        }
    }
    readable
}

#[tokio::test]
#[cfg_attr(not(feature = "extended-tests"), ignore = "extended")]
async fn a_rocksdb_node_with_a_damaged_block_serves_until_it_is_refilled() {
    let mut harness = start(3).await;
    fill(&harness, "notes", KEYS).await;
    damage_a_block(&mut harness).await;
    let folder = harness.cluster.folder(0);
    harness.restart(0).await;
    until("the block is found", async || {
        let _ = harness.run(0, "cluster scrub --now").await;
        folder.join("rocksdb/DAMAGED").exists()
    })
    .await;
    harness.all_connected().await;
    assert_eq!(readable_keys(&harness.node(0).await).await, KEYS);
    let create = format!(
        "backup create --out {}/",
        harness.folder().join("backups").display()
    );
    assert_eq!(
        harness.run(0, &create).await.expect("the others have all")[0]["values"],
        KEYS
    );
    assert!(harness.cluster.stop_node(0).await.expect("it ends"));
    fs::rename(folder.join("rocksdb"), harness.folder().join("damaged")).expect("it moves");
    harness.restart(0).await;
    harness.all_connected().await;
    harness.all_agree().await;
    let nodes = harness.nodes().await;
    for key in 0..KEYS {
        converged(&nodes, "notes", &key.to_string()).await;
    }
    assert_eq!(readable_keys(&nodes[0]).await, KEYS);
    harness.end().await;
}

/// Most keys can be read, and a backup has at least those.
async fn back_up_the_rest(harness: &Harness, round: usize) {
    let readable = readable_keys(&harness.node(0).await).await;
    assert!((KEYS * 8 / 10..KEYS).contains(&readable), "{readable}");
    let file = harness.folder().join(format!("{round}.backup"));
    let create = format!("backup create --out {}", file.display());
    let output = harness.command(0, &create).output().await.expect("it runs");
    assert_eq!(output.status.code(), Some(1), "{output:?}");
    let verified = harness
        .run(0, &format!("backup verify {}", file.display()))
        .await
        .expect("the rest is saved");
    let saved = verified[0]["values"].as_u64().expect("a count");
    assert!((readable..KEYS).contains(&saved), "{saved} of {readable}");
}

#[tokio::test]
#[cfg_attr(not(feature = "extended-tests"), ignore = "extended")]
async fn an_only_copy_on_rocksdb_with_an_unreadable_sector_gives_a_backup_of_the_rest() {
    let disk = FaultyDisk::build();
    let settings = disk.settings(&[("REJOIN_PARTITIONS", "16")]);
    let mut harness = Harness::with_settings(StorageEngine::Rocksdb, 1, 0, &settings).await;
    fill(&harness, "notes", KEYS).await;
    assert!(harness.cluster.stop_node(0).await.expect("it stops"));
    harness.restart(0).await; // This turns the log into a table.
    for round in 0..2 {
        harness.kill(0).await;
        disk.strike(0, Field::BadOffset, 60 * VALUE.len() as u64);
        harness.restart(0).await;
        back_up_the_rest(&harness, round).await;
    }
    harness.end().await;
}

/// Makes a sector of the largest such file unreadable, so many bytes before its end.
fn strike_file(disk: &FaultyDisk, data: &Path, kind: &str, before_end: u64) {
    let paths = paths_with(&data.join("rocksdb"), kind);
    let lengths = paths.iter().map(|it| it.metadata().expect("a file").len());
    let offset = lengths.max().expect("there is one") - before_end;
    disk.strike(0, Field::BadOffset, offset);
}

#[tokio::test]
#[cfg_attr(not(feature = "extended-tests"), ignore = "extended")]
async fn a_sector_that_a_start_of_rocksdb_cannot_read_counts_as_damage() {
    for (kind, before_end) in [(".log", 500_000), (".sst", 8), (".sst", 2_000)] {
        let disk = FaultyDisk::build();
        let settings = disk.settings(&[("REJOIN_PARTITIONS", "16")]);
        let mut harness = Harness::with_settings(StorageEngine::Rocksdb, 1, 0, &settings).await;
        let data = harness.cluster.folder(0);
        fill(&harness, "notes", KEYS).await;
        if kind == ".sst" {
            assert!(harness.cluster.stop_node(0).await.expect("it stops"));
            harness.restart(0).await; // This turns the log into a table.
        }
        assert!(harness.cluster.stop_node(0).await.expect("it stops"));
        let run = |command: &str| {
            let output = std::process::Command::new(rejoin_binary())
                .args(["storage", command, "--data"])
                .arg(&data)
                .envs(settings.iter().copied())
                .output()
                .expect("it runs");
            let text = [output.stdout, output.stderr].concat();
            String::from_utf8_lossy(&text).into_owned()
        };

        // Nothing is given up without a person, so the data is still there when the error has passed.
        strike_file(&disk, &data, kind, before_end);
        let refusal = run("compact");
        let is_explained = ["cannot read a sector", kind, "accept-rollback"]
            .iter()
            .all(|part| refusal.contains(part));
        assert!(is_explained, "{refusal}");
        assert_eq!(refusal.contains("start empty"), kind == ".sst", "{refusal}");
        assert!(paths_with(&data, "quarantine-").is_empty());

        // A disk that reads nothing has no bad sector.
        disk.strike(0, Field::FailsReads, 1);
        let failure = run("accept-rollback");
        assert!(failure.contains("check permissions"), "{failure}");
        disk.heal();

        let accepted = run("accept-rollback");
        disk.strike(0, Field::BadOffset, 0);
        let outcome = if kind == ".sst" { "empty" } else { "as it is" };
        assert!(accepted.contains(outcome), "{accepted}");
        harness.restart(0).await;
        if kind == ".log" {
            let found = harness.node(0).await;
            until("it has the first key", async || {
                let reply = found.try_get(getting("notes", "0")).await;
                reply.is_ok_and(|reply| texts(&reply) == [VALUE.as_str()])
            })
            .await;
        }
        harness.end().await;
    }
}

#[tokio::test]
async fn an_only_copy_on_rocksdb_with_a_damaged_block_gives_a_backup_of_the_rest() {
    let mut harness = start(1).await;
    fill(&harness, "notes", KEYS).await;
    damage_a_block(&mut harness).await;
    // Each start adds a table, and four of them call for a compaction, which would meet the block.
    for round in 0..4 {
        harness.restart(0).await;
        back_up_the_rest(&harness, round).await;
        harness.kill(0).await;
    }
    assert!(paths_with(&harness.cluster.folder(0), "quarantine-").is_empty());
}

#[tokio::test]
#[cfg_attr(not(feature = "extended-tests"), ignore = "extended")]
async fn removing_a_bucket_returns_most_of_its_space_while_rocksdb_runs() {
    let harness = start(1).await;
    let database = harness.cluster.folder(0).join("rocksdb");
    let size = || allocated_bytes(&database).expect("it is there");
    fill(&harness, "notes", KEYS).await;
    let before = size();
    // More than a memtable, so that the bucket is in tables and in the log.
    fill(&harness, "old", 6 * KEYS).await;
    let taken = size() - before;
    let node = harness.node(0).await;
    node.remove("old").await;
    until("80 % of its space is free", async || {
        size() <= before + taken / 5
    })
    .await;
    assert_eq!(readable_keys(&node).await, KEYS);
    harness.end().await;
}
