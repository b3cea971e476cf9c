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
    space.watermark(database.guard().reusable_bytes())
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
            matches!(failed, ConvertError::NoRoom),
            "{engine:?}: {failed}"
        );
        disk.empty();
        assert_eq!(count(&open(&data, engine).expect("it opens")), 100);
    }
}
