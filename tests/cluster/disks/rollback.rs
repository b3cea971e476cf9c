//! A disk that went backwards is noticed, and brings no deleted key back (invariants 1 and 9).

use crate::harness::{ENGINES, Harness, Node, WAIT_MAX, engine_name, putting, until, until_slowly};
use bytes::Bytes;
use rejoin_core::metadata::departure::DiskId;
use rejoin_core::metadata::ledger::{Ledger, Mark};
use rejoin_core::names::NodeId;
use rejoin_core::replica::storage::Storage as _;
use rejoin_core::replica::stored_ledger::load_ledger;
use rejoin_server::config::StorageEngine;
use rejoin_storage::open::{Durability, EngineOptions};
use rejoin_storage::sled_engine::SledStorage;
use rejoin_wire::proto::v1 as proto;
use std::fs;
use std::ops::Range;
use std::path::{Path, PathBuf};
use tempfile::TempDir;
use tokio::time::timeout;

const KEYS: usize = 50;

fn key(number: usize) -> String {
    format!("key-{number}")
}

fn value(number: usize) -> String {
    format!("<the value of key {number}>")
}

async fn with_bucket(storage: StorageEngine, nodes: usize) -> Harness {
    let harness = Harness::stored_in(storage, nodes).await;
    let quorum = nodes.min(2);
    let line = format!("bucket create notes --n {nodes} --r {quorum} --w {quorum}");
    harness.edit(&line).await;
    harness
}

/// A put with the bucket's own W. Returns its context.
async fn put(node: &Node, bucket: &str, number: usize) -> Bytes {
    let request = putting(bucket, &key(number), &value(number));
    node.try_put(request).await.expect("the put").context
}

/// Puts these keys, and waits until all nodes have them.
async fn fill(harness: &Harness, numbers: Range<usize>) -> Vec<Bytes> {
    let nodes = harness.nodes().await;
    let mut contexts = Vec::new();
    for number in numbers.clone() {
        contexts.push(put(&nodes[0], "notes", number).await);
    }
    for node in &nodes {
        has_records(node, numbers.clone()).await;
    }
    contexts
}

/// Records of these keys on the node's disk, tombstones included.
async fn records(node: &Node, numbers: Range<usize>) -> usize {
    let mut found = 0;
    for number in numbers {
        found += usize::from(node.record("notes", &key(number)).await.actors > 0);
    }
    found
}

async fn has_records(node: &Node, numbers: Range<usize>) {
    until("the node has the records", async || {
        records(node, numbers.clone()).await == numbers.len()
    })
    .await;
}

async fn delete(harness: &Harness, contexts: &[Bytes]) {
    let node = harness.node(0).await;
    for (number, context) in contexts.iter().enumerate() {
        node.delete("notes", &key(number), context).await;
    }
}

async fn reap_now(harness: &Harness) {
    for place in 0..3 {
        harness
            .run(place, "cluster reap --now")
            .await
            .expect("it scans");
    }
}

async fn delete_for_good(harness: &Harness, contexts: &[Bytes]) {
    delete(harness, contexts).await;
    for node in harness.nodes().await {
        until_slowly("the tombstones are removed", async || {
            reap_now(harness).await;
            records(&node, 0..contexts.len()).await == 0
        })
        .await;
    }
}

fn copy_tree(from: &Path, to: &Path) {
    fs::create_dir_all(to).expect("creates");
    for entry in fs::read_dir(from).expect("the folder is there") {
        let path = entry.expect("readable").path();
        let target = to.join(path.file_name().expect("an entry has a name"));
        if path.is_dir() {
            copy_tree(&path, &target);
        } else {
            fs::copy(&path, &target).expect("copies");
        }
    }
}

/// The folder of a running node at one moment, as a snapshot of its machine has it.
async fn snapshot(harness: &Harness, place: usize) -> TempDir {
    let snapshot = tempfile::tempdir().expect("a folder");
    harness.pause(place).await;
    copy_tree(&harness.cluster.folder(place), snapshot.path());
    harness.cluster.resume(place);
    // The copy may have outlasted the node's connections.
    harness.all_connected().await;
    snapshot
}

async fn put_back(harness: &mut Harness, place: usize, snapshot: &TempDir) {
    harness.kill(place).await;
    let folder = harness.cluster.folder(place);
    tokio::fs::remove_dir_all(&folder).await.expect("removes");
    copy_tree(snapshot.path(), &folder);
}

/// The id of the disk in a snapshot, and its ledger.
fn ledger_in(snapshot: &TempDir) -> (DiskId, Ledger) {
    let scratch = tempfile::tempdir().expect("a folder");
    copy_tree(snapshot.path(), scratch.path());
    read_ledger(scratch.path())
}

fn read_ledger(folder: &Path) -> (DiskId, Ledger) {
    let options = EngineOptions {
        durability: Durability::Forgone,
        ..EngineOptions::default()
    };
    let storage = SledStorage::open(folder, options).expect("opens").storage;
    let disk = storage
        .get(b"m/disk")
        .expect("reads")
        .expect("it has an id");
    let disk = DiskId(u64::from_be_bytes(
        disk[..].try_into().expect("eight bytes"),
    ));
    (
        disk,
        load_ledger(&storage).expect("reads").unwrap_or_default(),
    )
}

/// Waits until n1 and n2 remember a mark of n3 that is later, by `count`, than the one in its snapshot.
async fn outdate(
    harness: &Harness,
    of_n3: &TempDir,
    count: fn(Mark) -> u64,
    mut work: impl AsyncFnMut(),
) {
    let n3 = NodeId::new("n3").expect("a good name");
    let (disk, own) = ledger_in(of_n3);
    for place in 0..2 {
        until("a later mark is remembered", async || {
            work().await;
            let (_, ledger) = ledger_in(&snapshot(harness, place).await);
            count(ledger.mark(&n3, disk)) > count(own.mark(&n3, disk))
        })
        .await;
    }
}

fn position(bytes: &[u8], text: &str) -> Option<usize> {
    bytes
        .windows(text.len())
        .position(|window| window == text.as_bytes())
}

/// Flips a bit in the first copy of a value in a sled log, or cuts the log there.
fn damage(folder: &Path, number: usize, is_cut: bool) {
    let path = folder.join("sled/db");
    let mut bytes = fs::read(&path).expect("reads");
    let offset = position(&bytes, &value(number)).expect("the value is in the log");
    if is_cut {
        bytes.truncate(offset);
    } else {
        bytes[offset] ^= 1;
    }
    fs::write(path, bytes).expect("writes");
}

fn entries_named(folder: &Path, prefix: &str) -> Vec<PathBuf> {
    let entries = fs::read_dir(folder).expect("the folder is there").flatten();
    entries
        .filter(|entry| entry.file_name().to_string_lossy().starts_with(prefix))
        .map(|entry| entry.path())
        .collect()
}

async fn accept(harness: &Harness, place: usize) -> serde_json::Value {
    let folder = harness.cluster.folder(place);
    let line = format!("storage accept-rollback --data {}", folder.display());
    harness
        .run(place, &line)
        .await
        .expect("it accepts")
        .remove(0)
}

async fn is_refused(harness: &mut Harness) {
    for _ in 0..2 {
        let started = harness.cluster.start_node(0).await;
        assert!(started.is_err(), "it started without some of its keys");
    }
    harness
        .logs(0, "rejoin storage accept-rollback --data")
        .await;
}

#[tokio::test]
async fn a_single_node_with_a_damaged_log_refuses_to_start_until_the_loss_is_accepted() {
    for (is_cut, is_killed) in [(false, false), (true, false), (false, true)] {
        let mut harness = with_bucket(StorageEngine::Sled, 1).await;
        fill(&harness, 0..KEYS).await;
        if is_killed {
            harness.kill(0).await;
        } else {
            assert!(harness.cluster.stop_node(0).await.expect("it stops"));
        }
        let folder = harness.cluster.folder(0);
        damage(&folder, 7, is_cut);
        is_refused(&mut harness).await;
        assert_eq!(accept(&harness, 0).await["kept"], true);
        if !is_cut {
            let kept = fs::read(entries_named(&folder, "discarded-")[0].join("db")).expect("reads");
            assert!(
                position(&kept, &value(KEYS - 1)).is_some(),
                "the end of the log is kept"
            );
        }
        harness.restart(0).await;
        let node = harness.node(0).await;
        assert_eq!(records(&node, 0..7).await, 7);
        assert_eq!(records(&node, 7..KEYS).await, 0);
        harness.end().await;
    }
}

#[tokio::test]
#[cfg_attr(not(feature = "extended-tests"), ignore = "extended")]
async fn a_single_node_refuses_an_older_or_missing_redb_file() {
    older_or_missing_database_is_refused(StorageEngine::Redb).await;
}

#[cfg(feature = "rocksdb")]
#[tokio::test]
#[cfg_attr(not(feature = "extended-tests"), ignore = "extended")]
async fn a_single_node_refuses_an_older_or_missing_rocksdb_folder() {
    older_or_missing_database_is_refused(StorageEngine::Rocksdb).await;
}

async fn older_or_missing_database_is_refused(storage: StorageEngine) {
    let mut harness = with_bucket(storage, 1).await;
    fill(&harness, 0..5).await;
    let older = snapshot(&harness, 0).await;
    fill(&harness, 5..10).await;
    harness.kill(0).await;
    let database = harness.cluster.folder(0).join(engine_name(storage));
    fs::remove_dir_all(&database).expect("removes");
    copy_tree(&older.path().join(engine_name(storage)), &database);
    is_refused(&mut harness).await;
    assert_eq!(accept(&harness, 0).await["kept"], true);
    harness.restart(0).await;
    assert_eq!(records(&harness.node(0).await, 0..10).await, 5);

    harness.kill(0).await;
    fs::remove_dir_all(&database).expect("removes");
    is_refused(&mut harness).await;
    assert_eq!(accept(&harness, 0).await["kept"], false);
    harness.restart(0).await;
    harness.end().await;
}

#[tokio::test]
#[cfg_attr(not(feature = "extended-tests"), ignore = "extended")]
async fn neither_lost_buffered_writes_nor_a_missing_witness_are_a_rollback() {
    for &storage in ENGINES {
        let mut harness = with_bucket(storage, 1).await;
        harness
            .edit("bucket create cache --n 1 --r 1 --w 1 --ack buffered")
            .await;
        fill(&harness, 0..5).await;
        for has_witness in [true, false] {
            let node = harness.node(0).await;
            for number in 0..KEYS {
                put(&node, "cache", number).await;
            }
            harness.kill(0).await;
            if !has_witness {
                fs::remove_file(harness.cluster.folder(0).join("witness")).expect("removes");
            }
            harness.restart(0).await;
            assert_eq!(records(&harness.node(0).await, 0..5).await, 5);
        }
        assert!(!harness.log(0).contains("backwards"));
        harness.end().await;
    }
}

#[tokio::test]
#[cfg_attr(not(feature = "extended-tests"), ignore = "extended")]
async fn an_older_folder_that_missed_no_proof_keeps_its_records_and_is_repaired() {
    let mut harness = with_bucket(StorageEngine::Sled, 3).await;
    fill(&harness, 0..5).await;
    let older = snapshot(&harness, 2).await;
    let mut next = 5;
    outdate(
        &harness,
        &older,
        |mark| mark.writes,
        async || {
            fill(&harness, next..next + 1).await;
            next += 1;
        },
    )
    .await;
    put_back(&mut harness, 2, &older).await;
    harness.restart(2).await;
    harness.logs(2, "disk went backwards").await;
    has_records(&harness.node(2).await, 0..next).await;
    assert!(entries_named(&harness.cluster.folder(2), "quarantine-").is_empty());
    harness.end().await;
}

/// Starts n3 on a folder that holds deleted keys. It must end with the one key that was not deleted, and spread no other.
async fn is_set_aside(harness: &mut Harness, survivor: usize) {
    harness.restart(2).await;
    harness.logs(2, "remembers a tombstone proof").await;
    harness
        .logs(2, "the database is lost; starting with an empty one")
        .await;
    until("n3 serves again", async || {
        let found = harness
            .run(2, &format!("get notes {}", key(survivor)))
            .await;
        found.is_ok()
    })
    .await;
    harness.all_connected().await;
    harness.all_agree().await;
    has_records(&harness.node(2).await, survivor..survivor + 1).await;
    for place in 0..3 {
        harness
            .run(place, "cluster repair --now")
            .await
            .expect("it repairs");
    }
    for node in harness.nodes().await {
        assert_eq!(records(&node, 0..KEYS).await, 0, "deleted keys are back");
    }
}

#[tokio::test]
#[ignore = "long"]
async fn a_flipped_bit_before_removed_tombstones_brings_no_key_back() {
    let mut harness = with_bucket(StorageEngine::Sled, 3).await;
    let contexts = fill(&harness, 0..KEYS).await;
    fill(&harness, KEYS..KEYS + 1).await;
    delete_for_good(&harness, &contexts).await;
    assert!(harness.cluster.stop_node(2).await.expect("it stops"));
    damage(&harness.cluster.folder(2), KEYS, false);
    is_set_aside(&mut harness, KEYS).await;
    harness.end().await;
}

#[tokio::test]
async fn an_older_folder_brings_no_key_back_and_its_records_can_be_read() {
    let mut harness = with_bucket(StorageEngine::Sled, 3).await;
    let contexts = fill(&harness, 0..KEYS).await;
    fill(&harness, KEYS..KEYS + 1).await;
    harness.edit("bucket create synced").await; // Its sync covers the keys on n3.
    let older = snapshot(&harness, 2).await;
    delete_for_good(&harness, &contexts).await;
    put_back(&mut harness, 2, &older).await;
    is_set_aside(&mut harness, KEYS).await;

    // As the manual says: n3 runs for a while on a copy of what was set aside.
    let aside = tempfile::tempdir().expect("a folder");
    let quarantined = entries_named(&harness.cluster.folder(2), "quarantine-");
    copy_tree(&quarantined[0], &aside.path().join("sled"));
    let current = snapshot(&harness, 2).await;
    put_back(&mut harness, 2, &aside).await;
    harness.restart(2).await;
    let node = harness.node(2).await;
    until("it hears that its disk has departed", async || {
        !node.status().await.departed.is_empty()
    })
    .await;
    let file = aside.path().join("aside.backup").display().to_string();
    let create = format!("backup create --out {file}");
    harness.run(2, &create).await.expect("it backs up");
    put_back(&mut harness, 2, &current).await;
    harness.restart(2).await;
    harness.all_connected().await;
    let member = harness.node(0).await;
    assert_eq!(records(&member, 0..KEYS).await, 0);
    let restore = format!("backup restore {file}");
    harness.run(0, &restore).await.expect("it restores");
    has_records(&member, 0..KEYS).await;
    harness.end().await;
}

#[tokio::test]
#[ignore = "long"]
async fn one_command_accepts_snapshots_of_the_whole_cluster_that_are_seconds_apart() {
    let mut harness = with_bucket(StorageEngine::Sled, 3).await;
    let contexts = fill(&harness, 0..KEYS).await;
    let of_n3 = snapshot(&harness, 2).await;
    delete(&harness, &contexts[..5]).await;
    outdate(
        &harness,
        &of_n3,
        |mark| mark.proofs,
        async || reap_now(&harness).await,
    )
    .await;
    let of_n2 = snapshot(&harness, 1).await;
    fill(&harness, KEYS..KEYS + 5).await;
    harness.edit("bucket create synced").await;
    let snapshots = [snapshot(&harness, 0).await, of_n2, of_n3];
    for (place, snapshot) in snapshots.iter().enumerate() {
        put_back(&mut harness, place, snapshot).await;
    }
    let folder = harness.cluster.folder(1);
    let line = format!("storage accept-rollback --data {}", folder.display());
    let unasked = harness.run(1, &line).await.expect_err("it looks intact");
    assert!(unasked.contains("pass --whole-cluster"), "{unasked}");
    let whole = format!("{line} --whole-cluster");
    harness.run(1, &whole).await.expect("it accepts");
    for place in [1, 0, 2] {
        harness.restart(place).await;
    }
    harness.all_connected().await;
    harness.all_agree().await;
    for place in 0..3 {
        harness
            .run(place, "cluster repair --now")
            .await
            .expect("it repairs");
    }
    for (place, node) in harness.nodes().await.iter().enumerate() {
        has_records(node, 5..KEYS + 5).await;
        assert!(entries_named(&harness.cluster.folder(place), "quarantine-").is_empty());
    }
    harness.end().await;
}

#[tokio::test]
#[cfg_attr(not(feature = "extended-tests"), ignore = "extended")]
async fn a_restored_node_with_the_only_copy_of_a_bucket_stops_and_names_the_way_on() {
    let mut harness = with_bucket(StorageEngine::Sled, 3).await;
    let properties = proto::Properties {
        n: Some(1),
        r: Some(1),
        w: Some(1),
        ..proto::Properties::default()
    };
    harness.node(0).await.create("single", properties).await;
    harness.all_agree().await;
    fill_single(&harness).await;
    let older = snapshot(&harness, 2).await;
    let mut next = 0;
    outdate(
        &harness,
        &older,
        |mark| mark.writes,
        async || {
            fill(&harness, next..next + 1).await;
            next += 1;
        },
    )
    .await;
    put_back(&mut harness, 2, &older).await;
    stops_with_advice(&mut harness).await;
    accept(&harness, 2).await;
    harness.restart(2).await;
    harness.all_connected().await;
    fill(&harness, next..next + 1).await;
    harness.end().await;
}

#[tokio::test]
#[ignore = "long"]
async fn a_large_cluster_notices_lost_writes_and_a_forgotten_proof() {
    const MEMBERS: usize = 24;
    let (_turn, mut harness) = crate::membership::resting_links::at_rest(MEMBERS).await;
    let older = snapshot(&harness, 2).await;
    let ((disk, _), n3) = (ledger_in(&older), NodeId::new("n3").expect("a good name"));
    let mark_at = async |harness: &Harness, place| {
        ledger_in(&snapshot(harness, place).await).1.mark(&n3, disk)
    };
    let node = harness.node(0).await;
    let mut contexts = Vec::new();
    for number in 0..KEYS {
        contexts.push(put(&node, "notes", number).await);
    }
    until("its successor remembers its writes", async || {
        mark_at(&harness, 3).await.writes > 0
    })
    .await;
    put_back(&mut harness, 2, &older).await;
    harness.restart(2).await;
    harness.logs(2, "so it keeps its records").await;
    harness.all_connected().await;

    delete(&harness, &contexts).await;
    let first = node.preference("notes", &key(0)).await.nodes.remove(0);
    let collector = harness
        .cluster
        .names()
        .position(|name| name == first)
        .expect("a member");
    harness
        .run(collector, "cluster reap --now")
        .await
        .expect("it scans");
    for place in 0..MEMBERS {
        until("every member remembers its proof", async || {
            mark_at(&harness, place).await.proofs > 0
        })
        .await;
    }
    put_back(&mut harness, 2, &older).await;
    harness.restart(2).await;
    harness.logs(2, "remembers a tombstone proof").await;
    harness.logs(2, "starting with an empty one").await;
}

async fn fill_single(harness: &Harness) {
    let node = harness.node(0).await;
    for number in 0..KEYS {
        put(&node, "single", number).await;
    }
}

async fn stops_with_advice(harness: &mut Harness) {
    // It may hear of it before or after it is ready.
    if harness.cluster.start_node(2).await.is_ok() {
        let ended = timeout(WAIT_MAX, harness.cluster.ended())
            .await
            .expect("it stops");
        assert!(!ended.expect("it can be awaited").status.success());
    }
    harness.logs(2, "rejoin storage accept-rollback").await;
}

/// Puts back a folder of n3 that holds keys whose tombstones are gone, beside a bucket with one copy.
async fn restored_beside_single(is_used: bool) -> Harness {
    let mut harness = with_bucket(StorageEngine::Sled, 3).await;
    let contexts = fill(&harness, 0..KEYS).await;
    fill(&harness, KEYS..KEYS + 1).await;
    harness.edit("bucket create single --n 1 --r 1 --w 1").await;
    if is_used {
        fill_single(&harness).await;
    }
    let older = snapshot(&harness, 2).await;
    delete_for_good(&harness, &contexts).await;
    put_back(&mut harness, 2, &older).await;
    harness
}

#[tokio::test]
#[cfg_attr(not(feature = "extended-tests"), ignore = "extended")]
async fn unused_bucket_with_one_copy_does_not_stop_a_restored_node() {
    let mut harness = restored_beside_single(false).await;
    is_set_aside(&mut harness, KEYS).await;
    harness.end().await;
}

#[tokio::test]
#[cfg_attr(not(feature = "extended-tests"), ignore = "extended")]
async fn accepted_rollback_keeps_the_only_copies_and_brings_no_other_key_back() {
    let mut harness = restored_beside_single(true).await;
    stops_with_advice(&mut harness).await;
    assert_eq!(accept(&harness, 2).await["scope"], "only-copies");

    // As if the command had been interrupted before its last step, and then run once too often.
    let folder = harness.cluster.folder(2);
    fs::create_dir(folder.join("accepting")).expect("creates");
    fs::copy(folder.join("marker"), folder.join("accepting/marker")).expect("copies");
    fs::rename(folder.join("sled"), folder.join("accepting/sled")).expect("moves");
    assert_eq!(accept(&harness, 2).await["scope"], "only-copies");
    assert_eq!(accept(&harness, 2).await["scope"], "node");

    harness.restart(2).await;
    harness.logs(2, "this node has been refilled").await;
    harness.all_connected().await;
    assert_eq!(
        harness.run(2, "scan single").await.expect("the scan").len(),
        KEYS
    );
    assert_eq!(records(&harness.node(2).await, 0..KEYS + 1).await, 1);
    assert_eq!(
        harness
            .run(2, "scan notes --r 3")
            .await
            .expect("the scan")
            .len(),
        1
    );
    harness.end().await;
}
