//! Compressed values on every engine: they read like others, take less space, and mark their folder.

use bytes::Bytes;
use rand::rngs::StdRng;
use rand::{RngExt as _, SeedableRng as _};
use rejoin_core::replica::storage::{Batch, Item, KeyOrder, ReadLimit, Storage};
use rejoin_storage::compact::compact;
use rejoin_storage::convert::convert;
use rejoin_storage::marker::EngineName;
use rejoin_storage::open::{Durability, EngineOptions, History};
use rejoin_storage::redb_engine::RedbStorage;
#[cfg(feature = "rocksdb")]
use rejoin_storage::rocksdb_engine::RocksdbStorage;
use rejoin_storage::sled_engine::SledStorage;
use rejoin_storage::space::allocated_bytes;
use std::ops::Range;
use std::path::Path;

fn options() -> EngineOptions {
    EngineOptions {
        durability: Durability::Forgone,
        ..EngineOptions::default()
    }
}

fn open(folder: &Path, engine: EngineName, is_compressing: bool) -> Box<dyn Storage> {
    macro_rules! opened {
        ($engine:ty) => {{
            let opened = <$engine>::open(folder, options()).unwrap();
            assert!(matches!(
                opened.history,
                History::Fresh | History::Continued
            ));
            if is_compressing {
                opened.storage.guard().start_compressing().unwrap();
            }
            let scrubbed = opened.storage.scrub(everything(), usize::MAX).unwrap();
            assert!(scrubbed.corrupt.is_empty());
            Box::new(opened.storage)
        }};
    }
    match engine {
        EngineName::Sled => opened!(SledStorage),
        EngineName::Redb => opened!(RedbStorage),
        #[cfg(feature = "rocksdb")]
        EngineName::Rocksdb => opened!(RocksdbStorage),
        #[cfg(not(feature = "rocksdb"))]
        EngineName::Rocksdb => panic!("this build has no RocksDB"),
    }
}

fn everything() -> Range<Bytes> {
    Bytes::new()..Bytes::from_static(&[0xff])
}

/// Text of four letters, which shrinks to about a quarter.
fn item(name: &str, bytes: usize) -> Item {
    let mut rng = StdRng::seed_from_u64(bytes as u64);
    let value = (0..bytes).map(|_| rng.random_range(b'a'..=b'd'));
    (format!("{name} {bytes:08}").into(), value.collect())
}

fn store(storage: &mut dyn Storage, items: &[Item]) {
    let mut batch = Batch::default();
    for (key, value) in items {
        batch.put(key.clone(), value.clone());
    }
    storage.apply(batch).unwrap();
    storage.sync().unwrap();
}

fn format_of(folder: &Path) -> String {
    let marker = std::fs::read_to_string(folder.join("marker")).unwrap();
    marker.split_whitespace().nth(1).unwrap().to_owned()
}

#[test]
fn values_of_both_forms_are_read_whatever_the_setting() {
    // On sled: too short to compress, inline, inline only when compressed, and in chunks either way.
    let items = |name| [10, 1_000, 20_000, 200_000].map(|bytes| item(name, bytes));
    for &engine in EngineName::BUILT {
        let folder = tempfile::tempdir().unwrap();
        let folder = folder.path();
        let mut all = Vec::new();
        for (name, is_compressing) in [("a", false), ("b", true), ("c", false)] {
            let mut storage = open(folder, engine, is_compressing);
            store(&mut *storage, &items(name));
            all.extend(items(name));
            if engine == EngineName::Rocksdb {
                assert_eq!(format_of(folder), "4");
            } else {
                assert_eq!(format_of(folder) == "3", name != "a");
            }
            assert!(storage.scan(everything(), usize::MAX).unwrap() == all);
            for (key, value) in &all {
                assert!(storage.get(key).unwrap().as_ref() == Some(value));
            }
        }
        // The limit bounds memory, so it counts the bytes that are returned.
        let limit = ReadLimit {
            items: 99,
            bytes: 21_000,
        };
        let range = Bytes::from("b")..Bytes::from("c");
        let page = open(folder, engine, false).scan_from(range, KeyOrder::Ascending, limit);
        assert!(page.unwrap() == items("b")[..3]);
    }
}

#[test]
fn files_are_smaller_and_stay_so_in_a_copy() {
    const DATA_BYTES: u64 = 4_000_000;
    let items = Vec::from_iter((0..200).map(|number| item("key", 20_000 + number)));
    let folder = tempfile::tempdir().unwrap();
    let folder = folder.path();
    store(&mut *open(folder, EngineName::Redb, true), &items);
    let check = |engine| {
        let bytes = allocated_bytes(folder).unwrap();
        assert!(bytes < DATA_BYTES * 2 / 3, "{engine:?}: {bytes}");
        assert_eq!(format_of(folder), "3");
        assert!(open(folder, engine, false).scan(everything(), 999).unwrap() == items);
    };
    check(EngineName::Redb);
    convert(folder, EngineName::Sled, &options(), drop).unwrap();
    compact(folder, &options(), drop).unwrap();
    #[cfg(feature = "rocksdb")]
    {
        convert(folder, EngineName::Rocksdb, &options(), drop).unwrap();
        compact(folder, &options(), drop).unwrap();
        assert!(allocated_bytes(folder).unwrap() < DATA_BYTES * 2 / 3);
    }
    convert(folder, EngineName::Redb, &options(), drop).unwrap();
    check(EngineName::Redb);
}
