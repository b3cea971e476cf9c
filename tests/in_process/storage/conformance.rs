//! What every engine promises, asked of each: order, bounds, atomic batches, deletion, reopening.
//!
//! A random history of batches, scans, syncs and reopenings must look the same on an engine as on a
//! `BTreeMap`. Values reach beyond one chunk, so that runs are written, replaced and removed.
//!
//! Does not test durability or corruption: `tests/in_process/storage/sled.rs`, `tests/in_process/storage/redb.rs` and
//! `tests/power_loss/main.rs` do.

use bytes::Bytes;
use proptest::prelude::*;
use rejoin_core::replica::storage::{Batch, Item, KeyOrder, ReadLimit, Storage};
use rejoin_storage::changes::KEY_BYTES_MAX;
use rejoin_storage::memory::MemoryStorage;
use rejoin_storage::open::{Durability, EngineOptions};
use rejoin_storage::redb_engine::RedbStorage;
#[cfg(feature = "rocksdb")]
use rejoin_storage::rocksdb_engine::RocksdbStorage;
use rejoin_storage::sled_engine::SledStorage;
use std::collections::BTreeMap;
use std::path::Path;

fn buffered() -> EngineOptions {
    EngineOptions {
        durability: Durability::Forgone,
        shards: 2,
        ..EngineOptions::default()
    }
}

fn sled(folder: &Path) -> SledStorage {
    let opened = SledStorage::open(folder, buffered());
    opened.expect("the folder is free").storage
}

/// As a shard has it: batches wait in memory for the next sync.
fn sled_of_a_shard(folder: &Path) -> SledStorage {
    let storage = sled(folder);
    storage.when_full(|| {});
    storage
}

fn redb(folder: &Path) -> RedbStorage {
    let opened = RedbStorage::open(folder, buffered());
    opened.expect("the folder is free").storage
}

/// With the smallest memtables, so that items are spread over several tables.
#[cfg(feature = "rocksdb")]
fn rocksdb(folder: &Path) -> RocksdbStorage {
    let options = EngineOptions {
        cache_bytes: 256 * 1024,
        ..buffered()
    };
    let opened = RocksdbStorage::open(folder, options);
    opened.expect("the folder is free").storage
}

/// Runs the claim on every engine.
fn on_every_engine(claim: impl Fn(&mut dyn Storage)) {
    claim(&mut MemoryStorage::new());
    let folder = tempfile::tempdir().expect("a temporary folder");
    claim(&mut sled(&folder.path().join("sled")));
    claim(&mut sled_of_a_shard(&folder.path().join("shard")));
    claim(&mut redb(&folder.path().join("redb")));
    #[cfg(feature = "rocksdb")]
    claim(&mut rocksdb(&folder.path().join("rocksdb")));
}

fn put(storage: &mut dyn Storage, items: &[(&[u8], &[u8])]) {
    let mut batch = Batch::default();
    for (key, value) in items {
        batch.put(Bytes::copy_from_slice(key), Bytes::copy_from_slice(value));
    }
    storage.apply(batch).expect("applies");
}

fn delete(storage: &mut dyn Storage, key: &[u8]) {
    let mut batch = Batch::default();
    batch.delete(Bytes::copy_from_slice(key));
    storage.apply(batch).expect("applies");
}

fn keys(storage: &dyn Storage, from: &[u8], to: &[u8], items_max: usize) -> Vec<Vec<u8>> {
    let range = Bytes::copy_from_slice(from)..Bytes::copy_from_slice(to);
    let items = storage.scan(range, items_max).expect("scans");
    items.into_iter().map(|(key, _)| key.to_vec()).collect()
}

#[test]
fn a_scan_is_ordered_and_keeps_its_bounds() {
    on_every_engine(|storage| {
        for key in [b"d", b"b", b"a", b"c", b"e"] {
            put(storage, &[(key, b"value")]);
        }
        assert_eq!(keys(storage, b"b", b"d", 10), [b"b", b"c"]);
        assert_eq!(keys(storage, b"", b"z", 3), [b"a", b"b", b"c"]);
        assert_eq!(keys(storage, b"b\0", b"c\0", 10), [b"c"]);
        assert!(keys(storage, b"d", b"b", 10).is_empty());
        assert!(keys(storage, b"b", b"b", 10).is_empty());
        assert!(keys(storage, b"a", b"z", 0).is_empty());
    });
}

/// Keys that are spread in many ways. Those that count down make pages on which sled's own backward iterator panics.
fn unevenly_spread_keys() -> Vec<Vec<u8>> {
    let mut keys = Vec::new();
    for number in 0..60u64 {
        for owner in 1..4u8 {
            keys.push([&[owner][..], &(u64::MAX - number).to_be_bytes()].concat());
        }
        keys.push(format!("decimal/{:012}", number * 37).into_bytes());
        keys.push([&b"zeros"[..], &vec![0; number as usize]].concat());
        keys.push(format!("long/{}/{number}", "x".repeat(number as usize % 3 * 200)).into_bytes());
    }
    keys
}

#[test]
fn a_range_is_read_from_either_end_through_the_buffer_up_to_a_limit() {
    on_every_engine(|storage| {
        let mut model = BTreeMap::new();
        for key in unevenly_spread_keys() {
            put(storage, &[(&key, b"synced")]);
            model.insert(Bytes::from(key), Bytes::from("synced"));
        }
        storage.sync().expect("syncs");
        for (index, key) in unevenly_spread_keys().into_iter().enumerate() {
            if index % 7 == 0 {
                delete(storage, &key);
                model.remove(&key[..]);
            } else if index % 11 == 0 {
                let beside = [&key[..], b"+"].concat();
                put(storage, &[(&key, b"newer"), (&beside, b"newer")]);
                model.extend([key, beside].map(|key| (key.into(), Bytes::from("newer"))));
            }
        }
        let mut edges: Vec<Bytes> = model.keys().step_by(97).cloned().collect();
        edges.insert(0, Bytes::new());
        edges.push(Bytes::from_static(&[0xff]));
        let limits = [(1, usize::MAX), (21, usize::MAX), (21, 20), (999, 9_999)];
        for (index, start) in edges.iter().enumerate() {
            for end in &edges[index..] {
                for (items, bytes) in limits {
                    for order in [KeyOrder::Ascending, KeyOrder::Descending] {
                        let range = start.clone()..end.clone();
                        let limit = ReadLimit { items, bytes };
                        let all = model.range(range.clone());
                        let all = all.map(|(key, value)| (key.clone(), value.clone()));
                        let expected = limit.take(order.arrange(all));
                        let found = storage.scan_from(range.clone(), order, limit);
                        assert_eq!(found, Ok(expected), "{range:?} {order:?} {limit:?}");
                    }
                }
            }
        }
    });
}

#[test]
fn records_of_several_shards_are_scanned_in_order_from_either_end() {
    on_every_engine(|storage| {
        let key = |number: u8| Bytes::from(vec![b'o', 0, number / 2, number]);
        for number in 0..8 {
            put(storage, &[(&key(number), &[number])]);
        }
        let numbers = |from: u8, to: u8, order: KeyOrder| -> Vec<u8> {
            let items = storage.scan_from(key(from)..key(to), order, ReadLimit::of_items(5));
            let items = items.expect("scans");
            items.iter().map(|(_, value)| value[0]).collect()
        };
        assert_eq!(numbers(0, 8, KeyOrder::Ascending), [0, 1, 2, 3, 4]);
        assert_eq!(numbers(0, 8, KeyOrder::Descending), [7, 6, 5, 4, 3]);
        assert_eq!(numbers(2, 3, KeyOrder::Ascending), [2]);
    });
}

#[test]
fn a_handle_reads_what_another_wrote_after_its_last_read() {
    fn check(mut writer: impl Storage, shard: &impl Storage) {
        let long = vec![7; 20_000];
        for value in [&b"first"[..], b"second", &long, b"third"] {
            put(&mut writer, &[(b"key", value)]);
            writer.sync().expect("syncs");
            assert_eq!(shard.get(b"key").expect("reads").as_deref(), Some(value));
        }
        delete(&mut writer, b"key");
        writer.sync().expect("syncs");
        assert_eq!(shard.get(b"key"), Ok(None));
    }
    let folder = tempfile::tempdir().expect("a temporary folder");
    let direct = sled(&folder.path().join("direct"));
    check(direct.clone(), &direct);
    let buffered = sled(&folder.path().join("buffered"));
    buffered.when_full(|| {});
    check(buffered.clone(), &buffered);
    let redb = redb(&folder.path().join("redb"));
    check(redb.clone(), &redb);
    #[cfg(feature = "rocksdb")]
    {
        let rocksdb = rocksdb(&folder.path().join("rocksdb"));
        check(rocksdb.clone(), &rocksdb);
    }
}

#[test]
fn keys_may_be_prefixes_of_each_other_and_empty() {
    on_every_engine(|storage| {
        put(
            storage,
            &[(b"ab", b"2"), (b"", b"0"), (b"a", b"1"), (b"abc", b"3")],
        );
        assert_eq!(
            keys(storage, b"", b"b", 10),
            [&b""[..], b"a", b"ab", b"abc"]
        );
        delete(storage, b"ab");
        assert_eq!(storage.get(b"ab"), Ok(None));
        assert_eq!(storage.get(b"abc"), Ok(Some(Bytes::from("3"))));
        assert_eq!(storage.get(b""), Ok(Some(Bytes::from("0"))));
    });
}

#[test]
fn an_empty_value_is_a_value() {
    on_every_engine(|storage| {
        put(storage, &[(b"key", b"")]);
        assert_eq!(storage.get(b"key"), Ok(Some(Bytes::new())));
        assert_eq!(storage.get(b"other"), Ok(None));
    });
}

#[test]
fn deleting_what_is_not_there_is_no_error() {
    on_every_engine(|storage| {
        delete(storage, b"key");
        assert_eq!(storage.get(b"key"), Ok(None));
    });
}

#[test]
fn the_last_change_of_a_key_in_a_batch_counts() {
    on_every_engine(|storage| {
        let mut batch = Batch::default();
        batch.put(Bytes::from("a"), Bytes::from("first"));
        batch.delete(Bytes::from("a"));
        batch.put(Bytes::from("b"), Bytes::from("first"));
        batch.put(Bytes::from("b"), Bytes::from("second"));
        storage.apply(batch).expect("applies");
        assert_eq!(storage.get(b"a"), Ok(None));
        assert_eq!(storage.get(b"b"), Ok(Some(Bytes::from("second"))));
    });
}

#[test]
fn an_empty_batch_is_no_error() {
    on_every_engine(|storage| storage.apply(Batch::default()).expect("applies"));
}

#[test]
fn the_longest_keys_and_large_values_come_back() {
    on_every_engine(|storage| {
        let long = vec![b'k'; KEY_BYTES_MAX];
        let large: Vec<u8> = (0..3_000_000u32).map(|n| n as u8).collect();
        put(storage, &[(&long, &large), (b"small", b"value")]);
        assert_eq!(
            storage.get(&long).expect("reads").as_deref(),
            Some(&large[..])
        );
        put(storage, &[(&long, b"replaced")]);
        assert_eq!(storage.get(&long), Ok(Some(Bytes::from("replaced"))));
    });
}

/// Until it executes its program, a child process has copies of all descriptors, and so shares the locks.
#[test]
fn a_closed_folder_is_free_while_another_thread_starts_processes() {
    let folder = tempfile::tempdir().expect("a temporary folder");
    let reopenings: &[fn(&Path)] = &[
        |path| drop(rejoin_storage::folder::lock(path).expect("the folder is free")),
        |path| drop(sled(&path.join("sled"))),
        |path| drop(redb(&path.join("redb"))),
        #[cfg(feature = "rocksdb")]
        |path| drop(rocksdb(&path.join("rocksdb"))),
    ];
    for reopen in reopenings {
        let starter = std::thread::spawn(|| {
            for _ in 0..200 {
                std::process::Command::new("true")
                    .status()
                    .expect("it runs");
            }
        });
        while !starter.is_finished() {
            reopen(folder.path());
        }
        starter.join().expect("all processes ran");
    }
}

/// One step of a random history.
#[derive(Debug, Clone)]
enum Step {
    Apply(Vec<(Vec<u8>, Option<usize>)>),
    Get(Vec<u8>),
    Scan(Vec<u8>, Vec<u8>, usize),
    Sync,
    Reopen,
}

/// Keys of no partition, and records of three partitions, which belong to both shards.
fn key() -> impl Strategy<Value = Vec<u8>> {
    prop_oneof![
        proptest::collection::vec(0..4u8, 0..4),
        (0..3u8, 0..4u8).prop_map(|(partition, name)| vec![b'o', 0, partition, name]),
    ]
}

fn step() -> impl Strategy<Value = Step> {
    let length = prop_oneof![4 => 0..64usize, 1 => 8_100..8_300usize, 1 => 20_000..90_000usize];
    let change = (key(), proptest::option::weighted(0.7, length));
    prop_oneof![
        8 => proptest::collection::vec(change, 1..6).prop_map(Step::Apply),
        4 => (key(), key(), 0..20usize).prop_map(|(from, to, max)| Step::Scan(from, to, max)),
        4 => key().prop_map(Step::Get),
        1 => Just(Step::Sync),
        1 => Just(Step::Reopen),
    ]
}

fn value(key: &[u8], length: usize) -> Bytes {
    key.iter()
        .copied()
        .chain(0..=255)
        .cycle()
        .take(length)
        .collect()
}

fn batch(changes: &[(Vec<u8>, Option<usize>)], model: &mut BTreeMap<Bytes, Bytes>) -> Batch {
    let mut batch = Batch::default();
    for (key, length) in changes {
        let bytes = Bytes::copy_from_slice(key);
        match length.map(|length| value(key, length)) {
            Some(value) => {
                model.insert(bytes.clone(), value.clone());
                batch.put(bytes, value);
            }
            None => {
                model.remove(&bytes);
                batch.delete(bytes);
            }
        }
    }
    batch
}

fn expected(model: &BTreeMap<Bytes, Bytes>, from: &[u8], to: &[u8], max: usize) -> Vec<Item> {
    let inside = model
        .iter()
        .filter(|(key, _)| &key[..] >= from && &key[..] < to);
    inside
        .take(max)
        .map(|(key, value)| (key.clone(), value.clone()))
        .collect()
}

fn check<S: Storage>(steps: &[Step], mut storage: S, reopen: impl Fn(S) -> S) {
    let mut model = BTreeMap::new();
    for step in steps {
        match step {
            Step::Apply(changes) => storage.apply(batch(changes, &mut model)).expect("applies"),
            Step::Sync => storage.sync().expect("syncs"),
            Step::Reopen => storage = reopen(storage),
            Step::Get(key) => assert_eq!(storage.get(key), Ok(model.get(&key[..]).cloned())),
            Step::Scan(from, to, max) => {
                let range = Bytes::copy_from_slice(from)..Bytes::copy_from_slice(to);
                let found = storage.scan(range, *max).expect("scans");
                assert_eq!(found, expected(&model, from, to, *max));
            }
        }
    }
    for (key, value) in &model {
        assert_eq!(storage.get(key).expect("reads").as_ref(), Some(value));
    }
    let all = storage.scan(Bytes::new()..Bytes::from_static(&[0xff]), usize::MAX);
    assert_eq!(all.expect("scans"), model.into_iter().collect::<Vec<_>>());
}

proptest! {
    #![proptest_config(ProptestConfig { cases: 24, ..ProptestConfig::default() })]

    #[test]
    fn memory_is_a_map(steps in proptest::collection::vec(step(), 1..40)) {
        check(&steps, MemoryStorage::new(), |storage| storage);
    }

    #[test]
    fn sled_is_a_map_over_reopenings(steps in proptest::collection::vec(step(), 1..40)) {
        let folder = tempfile::tempdir().expect("a temporary folder");
        check(&steps, sled(folder.path()), |storage| {
            drop(storage);
            sled(folder.path())
        });
    }

    #[test]
    fn sled_with_its_buffer_is_a_map_over_reopenings(steps in proptest::collection::vec(step(), 1..40)) {
        let folder = tempfile::tempdir().expect("a temporary folder");
        check(&steps, sled_of_a_shard(folder.path()), |storage| {
            drop(storage);
            sled_of_a_shard(folder.path())
        });
    }

    #[cfg(feature = "rocksdb")]
    #[test]
    fn rocksdb_is_a_map_over_reopenings(steps in proptest::collection::vec(step(), 1..40)) {
        let folder = tempfile::tempdir().expect("a temporary folder");
        check(&steps, rocksdb(folder.path()), |storage| {
            drop(storage);
            rocksdb(folder.path())
        });
    }

    #[test]
    fn redb_is_a_map_over_reopenings(steps in proptest::collection::vec(step(), 1..40)) {
        let folder = tempfile::tempdir().expect("a temporary folder");
        check(&steps, redb(folder.path()), |storage| {
            drop(storage);
            redb(folder.path())
        });
    }
}
