//! What each engine does with a small disk, without a node around it.

use super::{Disk, SCARCE_BYTES};
use crate::harness::until;
use bytes::Bytes;
use rand::Rng as _;
use rejoin_core::replica::storage::Batch;
use rejoin_storage::any_engine::AnyEngine;
use rejoin_storage::compact::compact;
use rejoin_storage::convert::ConvertError;
use rejoin_storage::marker::EngineName;
use rejoin_storage::open::{Durability, EngineOptions, OpenError};
use rejoin_storage::space::{CRITICAL_BYTES, Space, Watermark, allocated_bytes, bytes_to_open};
use std::ops::Range;
use std::path::Path;

const VALUE_BYTES: usize = 500_000;
const MIB: u64 = 1 << 20;

fn options() -> EngineOptions {
    EngineOptions {
        durability: Durability::Forgone,
        ..EngineOptions::default()
    }
}

fn open(data: &Path, engine: EngineName) -> Result<AnyEngine, OpenError> {
    AnyEngine::open(data, engine, &options())
}

/// In one sync. The values do not compress.
fn store(database: &mut AnyEngine, keys: Range<usize>, bytes: usize) {
    let mut batch = Batch::default();
    for key in keys {
        let mut value = vec![0; bytes];
        rand::rng().fill_bytes(&mut value);
        batch.put(key.to_string().into(), value.into());
    }
    database.storage_mut().apply(batch).expect("it applies");
    database.storage_mut().sync().expect("it syncs");
}

fn count(database: &AnyEngine) -> usize {
    let all = database
        .storage()
        .scan(Bytes::new().."z".into(), usize::MAX);
    all.expect("it scans").len()
}

fn watermark(database: &AnyEngine) -> Watermark {
    database.check().expect("it runs");
    let space = Space::of(database.guard().folder()).expect("it is mounted");
    database.watermark(space)
}

#[tokio::test]
#[ignore = "long, and needs root"]
async fn replacing_large_values_by_tombstones_makes_room_on_a_full_disk() {
    for &engine in EngineName::BUILT {
        let folder = tempfile::tempdir().expect("a folder");
        let disk = Disk::mount(folder.path());
        let mut database = open(&folder.path().join("data"), engine).expect("it opens");
        let mut keys = 0;
        while watermark(&database) < Watermark::Full {
            store(&mut database, keys..keys + 1, VALUE_BYTES);
            keys += 1;
        }
        disk.leave(SCARCE_BYTES + 15 * MIB);
        for key in 0..keys {
            store(&mut database, key..key + 1, 30);
        }
        let claim = format!("{engine:?} takes values again");
        until(&claim, async || watermark(&database) < Watermark::Full).await;
        assert_eq!(count(&database), keys);
    }
}

#[tokio::test]
#[ignore = "long, and needs root"]
async fn values_that_were_deleted_before_the_disk_filled_make_room_too() {
    for &engine in EngineName::BUILT {
        let folder = tempfile::tempdir().expect("a folder");
        let (disk, data) = (Disk::mount(folder.path()), folder.path().join("data"));
        let mut database = open(&data, engine).expect("it opens");
        for key in 0..120 {
            store(&mut database, key..key + 1, VALUE_BYTES);
        }
        let free_before = disk.free();
        for key in 0..120 {
            store(&mut database, key..key + 1, 30);
        }
        drop(database);
        let returned = disk.free().saturating_sub(free_before);
        disk.leave(SCARCE_BYTES + 5 * MIB + returned);
        let database = open(&data, engine).expect("it opens");
        let claim = format!("{engine:?} takes values again");
        until(&claim, async || watermark(&database) < Watermark::Full).await;
        assert_eq!(count(&database), 120);
    }
}

/// A compaction needs room for all that is live in its tables, which after a burst is more than the disk keeps free.
#[cfg(feature = "rocksdb")]
#[tokio::test]
#[ignore = "long, and needs root"]
async fn rocksdb_refuses_values_after_a_compaction_ran_out_of_space_and_deletes_end_that() {
    const KEYS: usize = 300;
    let folder = tempfile::tempdir().expect("a folder");
    let (disk, data) = (Disk::mount(folder.path()), folder.path().join("data"));
    disk.resize(1024 * MIB);
    let start = || open(&data, EngineName::Rocksdb).expect("it opens");
    store(&mut start(), 0..KEYS, VALUE_BYTES);
    // This start turns the log into one table.
    let mut database = start();
    // Without a check, nothing holds back the compaction that these writes call for.
    disk.leave(170 * MIB);
    store(&mut database, 0..80, VALUE_BYTES);
    store(&mut database, 0..1, VALUE_BYTES);
    until("a compaction has failed", async || {
        let log = std::fs::read_to_string(data.join("rocksdb/LOG"));
        log.is_ok_and(|log| log.contains("Compaction too large"))
    })
    .await;
    let halt = database
        .check()
        .expect_err("only a new start compacts again");
    assert!(halt.to_string().contains("no space is left"), "{halt}");
    drop(database);

    let mut database = start();
    assert!(disk.free() > 100 * MIB);
    assert_eq!(watermark(&database), Watermark::Full);
    for key in 0..KEYS / 2 {
        store(&mut database, key..key + 1, 30);
    }
    until("it takes values again", async || {
        watermark(&database) < Watermark::Full && disk.free() > 200 * MIB
    })
    .await;
    assert_eq!(count(&database), KEYS);
}

#[test]
#[ignore = "long, and needs root"]
fn a_database_opens_with_the_space_that_it_asks_for_and_a_failed_start_takes_none() {
    for &engine in EngineName::BUILT {
        let folder = tempfile::tempdir().expect("a folder");
        let (disk, data) = (Disk::mount(folder.path()), folder.path().join("data"));
        let mut database = open(&data, engine).expect("it opens");
        store(&mut database, 0..60, VALUE_BYTES);
        drop(database);

        disk.leave(CRITICAL_BYTES + MIB);
        let before = allocated_bytes(&data);
        match open(&data, engine) {
            Ok(database) => drop(database),
            Err(error) => {
                assert!(matches!(error, OpenError::Full { .. }), "{error}");
                assert!(bytes_to_open(&data) > disk.free(), "{engine:?}");
                assert!(allocated_bytes(&data) <= before, "{engine:?}");
            }
        }
        disk.empty();
        disk.leave(bytes_to_open(&data));
        assert_eq!(count(&open(&data, engine).expect("it opens")), 60);
    }
}

#[test]
#[ignore = "long, and needs root"]
fn a_compaction_that_runs_out_of_space_fails_and_loses_nothing() {
    // redb compacts in place.
    for &engine in EngineName::BUILT
        .iter()
        .filter(|it| **it != EngineName::Redb)
    {
        let folder = tempfile::tempdir().expect("a folder");
        let (disk, data) = (Disk::mount(folder.path()), folder.path().join("data"));
        let mut database = open(&data, engine).expect("it opens");
        store(&mut database, 0..100, VALUE_BYTES);
        drop(database);
        // This leaves one table, which a compaction has to copy whole.
        let mut database = open(&data, engine).expect("it opens");
        store(&mut database, 0..1, VALUE_BYTES);
        drop(database);
        disk.leave(2 * CRITICAL_BYTES + MIB);
        let failed = compact(&data, &options(), drop).expect_err("50 MB do not fit");
        assert!(
            matches!(&failed, ConvertError::NoRoom(why) if why.contains(" MiB")),
            "{engine:?}: {failed}"
        );
        disk.empty();
        assert_eq!(count(&open(&data, engine).expect("it opens")), 100);
    }
}
