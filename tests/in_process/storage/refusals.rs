//! A database that is refused, put aside or rolled back keeps every byte that it had, on every engine.

use bytes::Bytes;
use rejoin_core::replica::storage::Batch;
use rejoin_storage::accept::{Acceptance, accept_rollback};
use rejoin_storage::any_engine::AnyEngine;
use rejoin_storage::compact::compact;
use rejoin_storage::convert::convert;
use rejoin_storage::marker::EngineName;
use rejoin_storage::open::{Durability, EngineOptions, History, OpenError};
use rejoin_storage::space::Space;
use rejoin_storage::witness::Redundancy;
use rejoin_testkit::scratch;
use std::collections::BTreeMap;
use std::fs;
use std::os::unix::fs::FileExt as _;
use std::path::{Path, PathBuf};
use tempfile::TempDir;

const KEYS: usize = 100;

/// The files below a folder, by their paths within it.
type Image = BTreeMap<PathBuf, Vec<u8>>;

fn options() -> EngineOptions {
    EngineOptions {
        durability: Durability::Forgone,
        ..EngineOptions::default()
    }
}

fn open(data: &Path, engine: EngineName) -> Result<(AnyEngine, History), OpenError> {
    AnyEngine::open_with_history(data, engine, &options())
}

fn temporary() -> TempDir {
    tempfile::tempdir_in(scratch::parent()).expect("a temporary folder")
}

fn value(number: usize) -> String {
    format!("<the value of key {number}>")
}

fn image(folder: &Path) -> Image {
    let mut files = Image::new();
    for entry in fs::read_dir(folder).expect("lists").flatten() {
        let name = PathBuf::from(entry.file_name());
        if entry.path().is_dir() {
            let inner = image(&entry.path()).into_iter();
            files.extend(inner.map(|(path, bytes)| (name.join(path), bytes)));
        } else if entry.file_name() != "lock" {
            files.insert(name, fs::read(entry.path()).expect("reads"));
        }
    }
    files
}

fn unpack(files: &Image, folder: &Path) {
    for (name, bytes) in files {
        let path = folder.join(name);
        fs::create_dir_all(path.parent().expect("it is inside")).expect("creates");
        fs::write(path, bytes).expect("writes");
    }
}

fn unpacked(files: &Image) -> TempDir {
    let folder = temporary();
    unpack(files, folder.path());
    folder
}

fn of_engine(files: &Image, engine: EngineName) -> Image {
    let inside = |(name, bytes): (&PathBuf, &Vec<u8>)| {
        let name = name.strip_prefix(engine.as_str()).ok()?;
        Some((name.to_owned(), bytes.clone()))
    };
    files.iter().filter_map(inside).collect()
}

#[track_caller]
fn assert_holds(folder: &Path, wanted: &Image, case: &str) {
    let found = image(folder);
    let mut changed = Vec::from_iter(found.keys().chain(wanted.keys()));
    changed.retain(|name| found.get(*name) != wanted.get(*name));
    assert!(changed.is_empty(), "{case}: changed {changed:?}");
}

/// The only copy of all keys, as a kill leaves it in its second session. Each key has a sync of its own.
fn killed(engine: EngineName, padding: usize) -> Image {
    let folder = temporary();
    drop(open(folder.path(), engine).expect("a new folder opens"));
    let (mut database, _) = open(folder.path(), engine).expect("opens again");
    database.guard().set_redundancy(Redundancy::OnlyCopy);
    for number in 0..KEYS {
        let mut batch = Batch::default();
        let padded = value(number) + &".".repeat(padding);
        batch.put(format!("key {number}").into(), padded.into());
        database.storage_mut().apply(batch).expect("applies");
        database.storage_mut().sync().expect("syncs");
    }
    image(folder.path())
}

/// Flips a bit in the first copy of a value in each file.
fn flip(files: &Image, number: usize) -> Image {
    let value = value(number);
    let mut flipped = files.clone();
    for bytes in flipped.values_mut() {
        let mut windows = bytes.windows(value.len());
        if let Some(offset) = windows.position(|part| part == value.as_bytes()) {
            bytes[offset] ^= 1;
        }
    }
    assert!(flipped != *files, "{value} is in no file");
    flipped
}

/// Damage with which the engine opens, but as an older database. redb can only go back by one commit.
fn rolled_back(engine: EngineName) -> Image {
    let number = if engine == EngineName::Redb { 99 } else { 3 };
    flip(&killed(engine, 0), number)
}

fn entries_named(folder: &Path, prefix: &str) -> Vec<PathBuf> {
    let entries = fs::read_dir(folder).expect("lists").flatten();
    entries
        .filter(|entry| entry.file_name().to_string_lossy().starts_with(prefix))
        .map(|entry| entry.path())
        .collect()
}

fn accept(data: &Path) -> History {
    match accept_rollback(data, &options(), 1, false).expect("accepts") {
        Acceptance::Node(history) => history,
        other => panic!("{other:?} concerns more than this node"),
    }
}

/// Unless the damage goes unnoticed: the folder is refused unchanged, and is kept whole when the loss is accepted.
fn is_refused_and_kept(files: &Image, engine: EngineName, case: &str) -> bool {
    let folder = unpacked(files);
    let data = folder.path();
    let Err(refusal) = open(data, engine) else {
        return false;
    };
    assert_holds(data, files, case);
    let is_empty = matches!(accept(data), History::Lost { .. });
    let has_warned = refusal.to_string().contains("start empty");
    assert_eq!(has_warned, is_empty, "{case}: {refusal}");
    let kept = ["discarded-", "quarantine-"].map(|prefix| entries_named(data, prefix));
    assert_holds(&kept.concat()[0], &of_engine(files, engine), case);
    true
}

fn no_refusal_changes_a_damaged_log(engine: EngineName) {
    let files = rolled_back(engine);
    let folder = unpacked(&files);
    let data = folder.path();
    for start in 1..=3 {
        let refused = open(data, engine).expect_err("it has lost writes");
        assert!(refused.to_string().contains("backwards"), "{refused}");
        assert_holds(data, &files, &format!("start {start}"));
    }
    for &other in EngineName::BUILT.iter().filter(|name| **name != engine) {
        open(data, other).expect_err("it is of another engine");
        convert(data, other, &options(), drop).expect_err("it has lost writes");
    }
    compact(data, &options(), drop).expect_err("it has lost writes");
    assert_holds(data, &files, "other engines and commands");
}

fn any_damaged_file_is_kept(engine: EngineName) {
    let sound = killed(engine, 0);
    let mut refusals = 0;
    for (name, bytes) in &sound {
        let is_read = ["db", "conf", "snap.", ".log", ".sst", "MANIFEST", "CURRENT"]
            .iter()
            .any(|kind| {
                name.file_name()
                    .is_some_and(|name| name.to_string_lossy().contains(kind))
            });
        if !is_read {
            continue;
        }
        let used = bytes.iter().rposition(|byte| *byte != 0).unwrap_or(0);
        for damage in ["header", "type", "end", "zeros", "cut", "removed"] {
            let mut files = sound.clone();
            let bytes = files.get_mut(name).expect("it is a copy");
            match damage {
                "header" => bytes[0] ^= 1,
                // In RocksDB's logs and manifests, this is a type on which it would hang.
                "type" => bytes[6] = 5,
                "end" => bytes[used] ^= 1,
                "zeros" => bytes[used / 2..].fill(0),
                "cut" => bytes.truncate(used / 2),
                _ => drop(files.remove(name)),
            }
            // The engine's folder stays.
            files.insert(Path::new(engine.as_str()).join("README"), Vec::new());
            let case = format!("{damage} of {}", name.display());
            refusals += usize::from(is_refused_and_kept(&files, engine, &case));
        }
    }
    assert!(
        refusals >= 4,
        "only {refusals} kinds of damage were refused"
    );
}

fn foreign_or_newer_marker_changes_nothing(engine: EngineName) {
    let mut files = rolled_back(engine);
    let other = temporary();
    drop(open(other.path(), engine).expect("a new folder opens"));
    let (database, _) = open(other.path(), engine).expect("opens again");
    database.guard().set_redundancy(Redundancy::OnlyCopy);
    let beside = image(other.path()).into_iter();
    files.extend(beside.filter(|(name, _)| !name.starts_with(engine.as_str())));
    assert!(is_refused_and_kept(&files, engine, "another database"));

    files.insert("marker".into(), b"rejoin-storage-format 99\n".to_vec());
    let folder = unpacked(&files);
    open(folder.path(), engine).expect_err("it is of a later release");
    accept_rollback(folder.path(), &options(), 1, false).expect_err("the same");
    assert_holds(folder.path(), &files, "a later format");
}

fn replica_keeps_what_it_gives_up(engine: EngineName) {
    for (redundancy, prefix) in [
        (Redundancy::Unchecked, "quarantine-"),
        (Redundancy::CheckedByPeers, "discarded-"),
    ] {
        let folder = unpacked(&killed(engine, 0));
        let data = folder.path();
        let (mut database, _) = open(data, engine).expect("it is sound");
        database.guard().set_redundancy(redundancy);
        let mut batch = Batch::default();
        batch.put("last".into(), value(KEYS).into());
        database.storage_mut().apply(batch).expect("applies");
        database.storage_mut().sync().expect("syncs");
        let files = flip(&image(data), KEYS);

        let folder = unpacked(&files);
        for _ in 0..2 {
            drop(open(folder.path(), engine).expect("it goes on"));
        }
        let kept = entries_named(folder.path(), prefix);
        assert_eq!(kept.len(), 1, "{redundancy:?}");
        assert_holds(&kept[0], &of_engine(&files, engine), prefix);
    }
}

fn starts_that_fail_later_put_no_more_aside(engine: EngineName) {
    for is_readable in [true, false] {
        let mut files = rolled_back(engine);
        if !is_readable {
            of_engine(&files, engine).into_keys().for_each(|name| {
                files.insert(Path::new(engine.as_str()).join(name), vec![7; 100]);
            });
        }
        let folder = unpacked(&files);
        let data = folder.path();
        fs::create_dir(data.join("marker.new")).expect("creates");
        for _ in 0..3 {
            accept_rollback(data, &options(), 1, false).expect_err("it cannot write its marker");
        }
        let kept = ["discarded-", "quarantine-"].map(|prefix| entries_named(data, prefix));
        assert_eq!(kept.concat().len(), 1, "{kept:?}");
        assert_holds(&kept.concat()[0], &of_engine(&files, engine), "kept");
    }
}

fn loss_is_accepted_without_space_for_a_copy(engine: EngineName) {
    let folder = unpacked(&rolled_back(engine));
    let data = folder.path();
    // It has no blocks, but a copy would need them.
    let ballast = fs::File::create(data.join(engine.as_str()).join("ballast")).expect("creates");
    let space = Space::of(data).expect("it is mounted");
    ballast.set_len(space.total).expect("grows");
    let History::RolledBack { reason } = accept(data) else {
        panic!("it did not keep the database");
    };
    assert!(reason.contains("no space for a copy"), "{reason}");
    let (database, _) = open(data, engine).expect("it opens");
    let first = database.storage().get(b"key 0");
    assert_eq!(first, Ok(Some(Bytes::from(value(0)))));
    if engine != EngineName::Redb {
        let kept = &entries_named(data, "discarded-")[0];
        drop(fs::remove_file(kept.join("ballast")));
        flip(&image(kept), KEYS - 1);
    }
}

macro_rules! suite {
    ($module:ident, $engine:expr) => {
        suite!($module, $engine;
            no_refusal_changes_a_damaged_log,
            any_damaged_file_is_kept,
            foreign_or_newer_marker_changes_nothing,
            replica_keeps_what_it_gives_up,
            starts_that_fail_later_put_no_more_aside,
            loss_is_accepted_without_space_for_a_copy
        );
    };
    ($module:ident, $engine:expr; $($test:ident),*) => {
        mod $module {
            $(#[test]
            fn $test() {
                super::$test($engine);
            })*
        }
    };
}

suite!(sled, super::EngineName::Sled);
suite!(redb, super::EngineName::Redb);
#[cfg(feature = "rocksdb")]
suite!(rocksdb, super::EngineName::Rocksdb);

/// sled zeroes the segments that it has freed, so here the values are compared instead of the files.
#[test]
fn sled_keeps_a_log_of_several_segments() {
    const SEGMENT_BYTES: usize = 8 * 1024 * 1024;
    const PADDING: usize = 100_000;
    let sound = killed(EngineName::Sled, PADDING);
    let flip_at = |log: &Path, offset: u64| {
        let log = fs::File::options().read(true).write(true).open(log);
        let (log, mut byte) = (log.expect("opens"), [0]);
        log.read_exact_at(&mut byte, offset).expect("reads");
        log.write_all_at(&[byte[0] ^ 1], offset).expect("writes");
    };
    let mut refusals = 0;
    let length = sound[Path::new("sled/db")].len() as u64;
    let segments = (0..length).step_by(SEGMENT_BYTES);
    // In each segment's header, and in one of its first messages.
    for offset in segments.flat_map(|start| [start + 5, (start + 2_000).min(length - 1)]) {
        let folder = unpacked(&sound);
        let data = folder.path();
        flip_at(&data.join("sled/db"), offset);
        let Err(refusal) = open(data, EngineName::Sled) else {
            continue;
        };
        refusals += 1;
        let history = accept(data);
        let told = format!("{history:?}");
        if matches!(history, History::Lost { .. }) {
            let refusal = refusal.to_string();
            let has_warned = refusal.contains("start empty") || refusal.contains("starts empty");
            assert!(has_warned, "{offset}: {refusal}");
        }
        assert!(!told.contains("panicked"), "{offset}: {told}");
        let kept = ["discarded-", "quarantine-"].map(|prefix| entries_named(data, prefix));
        for path in kept.concat() {
            assert!(told.contains(&*path.to_string_lossy()), "{told}");
        }
        // The quarantined one is the second choice: sled has tried to open it.
        let aside = temporary();
        fs::rename(&kept.concat()[0], aside.path().join("sled")).expect("moves");
        flip_at(&aside.path().join("sled/db"), offset);
        let (database, _) = open(aside.path(), EngineName::Sled).expect("it is sound again");
        for number in 0..KEYS {
            let found = database.storage().get(format!("key {number}").as_bytes());
            let wanted = value(number) + &".".repeat(PADDING);
            assert!(found == Ok(Some(wanted.into())), "key {number}, {offset}");
        }
    }
    assert!(refusals >= 4, "only {refusals} flips were refused");
}

/// As when the node is then refused for its name. No compaction of so much data ends within such a session.
#[cfg(feature = "rocksdb")]
#[test]
fn rocksdb_does_not_gain_a_table_with_each_short_session() {
    let folder = temporary();
    let (mut database, _) = open(folder.path(), EngineName::Rocksdb).expect("a new folder opens");
    let mut batch = Batch::default();
    for number in 0..KEYS {
        batch.put(format!("key {number}").into(), vec![7; 300_000].into());
    }
    database.storage_mut().apply(batch).expect("applies");
    database.storage_mut().sync().expect("syncs");
    drop(database);
    for _ in 0..50 {
        drop(open(folder.path(), EngineName::Rocksdb).expect("opens"));
    }
    let mut files = image(folder.path());
    files.retain(|name, _| name.extension().is_some_and(|end| end == "sst"));
    assert!(files.len() <= 40, "{} tables", files.len());
}
