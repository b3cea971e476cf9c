//! The redb engine where it differs from a map, and what both engines share: one folder, one engine.
//!
//! Power loss is `tests/power_loss/main.rs`, flipped bytes `tests/in_process/storage/corruption.rs`.

use bytes::Bytes;
use rejoin_core::limits::{STORAGE_BUFFER_BYTES, STORAGE_BUFFER_BYTES_MAX};
use rejoin_core::replica::storage::{Batch, Storage, StorageError};
use rejoin_storage::compact::compact;
use rejoin_storage::open::{Durability, EngineOptions, History, OnLoss, OpenError};
use rejoin_storage::redb_engine::RedbStorage;
#[cfg(feature = "rocksdb")]
use rejoin_storage::rocksdb_engine::RocksdbStorage;
use rejoin_storage::sled_engine::SledStorage;
use std::fs;
use std::path::Path;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering::SeqCst};
use tempfile::TempDir;

type Opened = rejoin_storage::open::Opened<RedbStorage>;

fn folder() -> TempDir {
    tempfile::tempdir().expect("a temporary folder")
}

fn buffered() -> EngineOptions {
    EngineOptions {
        durability: Durability::Forgone,
        ..EngineOptions::default()
    }
}

fn open(folder: &Path) -> Opened {
    RedbStorage::open(folder, EngineOptions::default()).expect("opens")
}

fn put(storage: &mut RedbStorage, key: &str, value: impl Into<Bytes>) {
    let mut batch = Batch::default();
    batch.put(Bytes::copy_from_slice(key.as_bytes()), value.into());
    storage.apply(batch).expect("applies");
}

fn size(folder: &Path) -> u64 {
    fs::metadata(folder.join("redb/db"))
        .expect("is there")
        .len()
}

#[test]
fn redb_is_durable_without_a_filter_and_continues() {
    let folder = folder();
    let mut opened = open(folder.path());
    assert_eq!(opened.history, History::Fresh);
    assert!(opened.storage.is_durable());
    put(&mut opened.storage, "cart", "milk");
    opened.storage.sync().expect("syncs");
    drop(opened);
    let opened = open(folder.path());
    assert_eq!(opened.history, History::Continued);
    assert_eq!(opened.storage.get(b"cart"), Ok(Some(Bytes::from("milk"))));
}

#[test]
fn what_waits_for_a_sync_is_read_by_all_handles() {
    let folder = folder();
    let Opened { mut storage, .. } = open(folder.path());
    let other = storage.clone();
    put(&mut storage, "a", "1");
    put(&mut storage, "b", "1");
    storage.sync().expect("syncs");
    put(&mut storage, "b", "2");
    let mut batch = Batch::default();
    batch.delete(Bytes::from("a"));
    storage.apply(batch).expect("applies");
    assert_eq!(other.get(b"a"), Ok(None));
    let found = other.scan(Bytes::new()..Bytes::from("z"), 10);
    assert_eq!(found, Ok(vec![(Bytes::from("b"), Bytes::from("2"))]));
}

#[test]
fn a_full_buffer_is_written_unasked() {
    let folder = folder();
    let Opened { mut storage, .. } = open(folder.path());
    let before = size(folder.path());
    for n in 0..=STORAGE_BUFFER_BYTES / 1_000_000 {
        put(&mut storage, &format!("key {n}"), vec![7; 1_000_000]);
    }
    assert!(size(folder.path()) > before + STORAGE_BUFFER_BYTES as u64 / 2);
    assert_eq!(storage.health().syncs, 0);
}

#[test]
fn whoever_fills_the_buffer_asks_for_a_sync_and_waits_for_the_disk_only_when_it_is_far_behind() {
    let folder = folder();
    let Opened { mut storage, .. } = open(folder.path());
    let asked = Arc::new(AtomicUsize::new(0));
    let asking = Arc::clone(&asked);
    storage.when_full(move || {
        asking.fetch_add(1, SeqCst);
    });
    let before = size(folder.path());
    let mut filled = 0;
    let mut fill = |upto: usize| {
        while filled <= upto {
            put(&mut storage, &format!("key {filled}"), vec![7; 1_000_000]);
            filled += 1_000_000;
        }
    };
    fill(STORAGE_BUFFER_BYTES - 2_000_000);
    assert_eq!(asked.load(SeqCst), 0);
    fill(STORAGE_BUFFER_BYTES_MAX - 2_000_000);
    assert!(asked.load(SeqCst) > 0);
    assert_eq!(size(folder.path()), before, "nobody has synced");
    fill(STORAGE_BUFFER_BYTES_MAX);
    assert!(size(folder.path()) > before + STORAGE_BUFFER_BYTES_MAX as u64 / 2);
}

/// Opens what `break_it` did to a database; it must be told as lost, and kept if there is anything.
fn lost(break_it: impl FnOnce(&Path)) {
    let folder = folder();
    let mut opened = open(folder.path());
    put(&mut opened.storage, "cart", "milk");
    opened.storage.sync().expect("syncs");
    drop(opened);
    break_it(folder.path());
    let refusing = EngineOptions {
        on_loss: OnLoss::Refuse,
        ..buffered()
    };
    let refused = RedbStorage::open(folder.path(), refusing).expect_err("it is lost");
    assert!(matches!(refused, OpenError::Lost { .. }), "{refused}");
    let there = folder.path().join("redb").exists();
    let opened = open(folder.path());
    assert_eq!(opened.storage.get(b"cart"), Ok(None));
    match opened.history {
        History::Lost { quarantined_to, .. } => assert_eq!(quarantined_to.is_some(), there),
        other => panic!("{other:?} is not a loss"),
    }
}

#[test]
fn a_redb_that_vanished_or_is_empty_is_lost_and_not_fresh() {
    lost(|folder| fs::remove_dir_all(folder.join("redb")).expect("removes"));
    lost(|folder| fs::remove_file(folder.join("redb/db")).expect("removes"));
    lost(|folder| fs::write(folder.join("redb/db"), b"").expect("empties"));
}

#[test]
fn a_cut_zeroed_or_foreign_redb_is_lost() {
    let db = |folder: &Path| folder.join("redb/db");
    lost(|folder| {
        let bytes = fs::read(db(folder)).expect("reads");
        fs::write(db(folder), &bytes[..bytes.len() / 2]).expect("cuts");
    });
    lost(|folder| fs::write(db(folder), vec![0; size(folder) as usize]).expect("zeroes"));
    lost(|folder| fs::write(db(folder), b"no database at all").expect("writes"));
    let other = folder();
    drop(open(other.path()));
    lost(|folder| {
        fs::copy(db(other.path()), db(folder)).expect("copies");
    });
}

#[test]
fn an_older_copy_of_a_redb_is_lost() {
    let folder = folder();
    drop(open(folder.path()));
    let db = folder.path().join("redb/db");
    let old = fs::read(&db).expect("reads");
    drop(open(folder.path()));
    fs::write(&db, old).expect("writes");
    assert!(matches!(open(folder.path()).history, History::Lost { .. }));
}

/// If its last commit is damaged, redb falls back to the one before. A damaged slot without roots must not pass for that one.
#[test]
fn a_redb_with_both_commits_damaged_is_not_opened_as_an_empty_one() {
    const VALUE: &[u8] = b"value-that-rots";
    const FLAGS_OFFSET: usize = 9;
    const SLOT_OFFSETS: [usize; 2] = [64, 192];
    let folder = folder();
    let db = folder.path().join("redb/db");
    let Opened { mut storage, .. } = open(folder.path());
    put(&mut storage, "cart", VALUE);
    storage.sync().expect("syncs");
    let mut bytes = fs::read(&db).expect("reads"); // As a kill leaves it.
    drop(storage);
    let value = bytes.windows(VALUE.len()).position(|found| found == VALUE);
    bytes[value.expect("it was synced")] ^= 1;
    let older = SLOT_OFFSETS[usize::from(bytes[FLAGS_OFFSET] & 1 == 0)];
    bytes[older + 1..older + 3].fill(0);
    fs::write(&db, bytes).expect("writes");
    match open(folder.path()).history {
        History::Lost { reason, .. } => assert!(reason.contains("corrupted"), "{reason}"),
        other => panic!("{other:?} is not a loss"),
    }
}

#[test]
fn one_large_value_does_not_keep_a_redb_from_shrinking() {
    const KEYS: usize = 4_000;
    let folder = folder();
    let Opened { mut storage, .. } = open(folder.path());
    for number in 0..KEYS {
        put(&mut storage, &format!("key {number:05}"), vec![7; 3_000]);
    }
    storage.sync().expect("syncs");
    let large = Bytes::from(vec![9; 900_000]);
    put(&mut storage, "large", large.clone());
    storage.sync().expect("syncs");
    // What remains is spread over the file, so that no gap fits the large value.
    let mut batch = Batch::default();
    for number in (0..KEYS).filter(|number| !number.is_multiple_of(40)) {
        batch.delete(Bytes::from(format!("key {number:05}")));
    }
    storage.apply(batch).expect("applies");
    storage.sync().expect("syncs");
    drop(storage);
    let sizes = compact(folder.path(), &buffered(), drop).expect("compacts");
    assert!(sizes.bytes_after < sizes.bytes_before / 4, "{sizes:?}");
    assert!(open(folder.path()).storage.get(b"large") == Ok(Some(large)));
}

/// The folder of one engine, opened as the other's: refused with the fix, and nothing is changed.
fn check_refusal(refused: &OpenError, found: &str, asked: &str) {
    let text = refused.to_string();
    assert!(text.contains(&format!("database of {found}")), "{text}");
    assert!(text.contains(&format!("configured for {asked}")), "{text}");
    assert!(
        text.contains(&format!("set `storage = \"{found}\"`")),
        "{text}"
    );
}

#[test]
fn a_sled_folder_is_refused_by_redb_with_the_fix() {
    let folder = folder();
    drop(SledStorage::open(folder.path(), buffered()).expect("opens"));
    let refused = RedbStorage::open(folder.path(), buffered()).expect_err("it is sled's");
    check_refusal(&refused, "sled", "redb");
    fs::remove_file(folder.path().join("marker")).expect("removes");
    let refused = RedbStorage::open(folder.path(), buffered()).expect_err("its files are sled's");
    check_refusal(&refused, "sled", "redb");
    let opened = SledStorage::open(folder.path(), buffered()).expect("it is as it was");
    assert_eq!(opened.history, History::Continued);
}

#[test]
fn a_redb_folder_is_refused_by_sled_with_the_fix() {
    let folder = folder();
    drop(open(folder.path()));
    let refused = SledStorage::open(folder.path(), buffered()).expect_err("it is redb's");
    check_refusal(&refused, "redb", "sled");
    fs::remove_dir_all(folder.path().join("redb")).expect("removes");
    let refused = SledStorage::open(folder.path(), buffered()).expect_err("the marker says so");
    check_refusal(&refused, "redb", "sled");
    assert!(matches!(open(folder.path()).history, History::Lost { .. }));
}

/// Runs in a process of its own, whose files may not grow beyond 24 MiB.
fn fill_up(folder: &Path, mut storage: impl Storage) {
    for n in 0u32.. {
        let mut batch = Batch::default();
        let key = Bytes::from(n.to_be_bytes().to_vec());
        batch.put(key, Bytes::from(vec![n as u8; 70_000]));
        let done = storage.apply(batch).and_then(|()| storage.sync());
        let Err(error) = done else {
            fs::write(folder.join("synced"), n.to_be_bytes()).expect("a small file fits");
            continue;
        };
        assert!(matches!(error, StorageError::Full(_)), "{error}");
        assert!(
            storage.sync().is_err(),
            "a failed write is never tried again"
        );
        return;
    }
}

#[cfg(target_os = "linux")]
fn full_disk_loses_nothing<S: Storage>(
    test: &str,
    open: impl Fn(&Path) -> rejoin_storage::open::Opened<S>,
) {
    if let Ok(folder) = std::env::var("REJOIN_TEST_FOLDER") {
        let folder = Path::new(&folder);
        return fill_up(folder, open(folder).storage); // The limited process that this test starts.
    }
    let folder = folder();
    let child = std::env::current_exe().expect("this test has a program");
    let limited = format!("trap '' XFSZ; ulimit -f 24576; exec \"$0\" {test} --exact");
    let status = std::process::Command::new("bash")
        .args(["-c", &limited])
        .arg(child)
        .env("REJOIN_TEST_FOLDER", folder.path())
        .status()
        .expect("bash runs");
    assert!(status.success());
    let synced = fs::read(folder.path().join("synced")).expect("something was synced");
    let last = u32::from_be_bytes(synced.try_into().expect("four bytes"));
    let rejoin_storage::open::Opened { storage, history } = open(folder.path());
    assert_eq!(history, History::Continued);
    for n in 0..=last {
        let value = storage.get(&n.to_be_bytes()).expect("reads");
        assert_eq!(value.expect("was synced"), vec![n as u8; 70_000]);
    }
}

#[test]
#[cfg(target_os = "linux")]
fn a_full_disk_makes_redb_read_only_and_loses_nothing_synced() {
    let test = "storage::redb::a_full_disk_makes_redb_read_only_and_loses_nothing_synced";
    full_disk_loses_nothing(test, open);
}

#[test]
#[cfg(all(target_os = "linux", feature = "rocksdb"))]
fn a_full_disk_makes_rocksdb_read_only_and_loses_nothing_synced() {
    let test = "storage::redb::a_full_disk_makes_rocksdb_read_only_and_loses_nothing_synced";
    full_disk_loses_nothing(test, |folder| {
        // With the largest memtables, one log reaches the limit.
        let options = EngineOptions {
            cache_bytes: 256 * 1024 * 1024,
            ..buffered()
        };
        RocksdbStorage::open(folder, options).expect("opens")
    });
}
