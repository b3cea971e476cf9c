//! What a scrub of some items has found: reading them all while the copies elsewhere are still good.
//!
//! An item that nobody reads may rot for years. The engines walk, check each envelope, and look each key up
//! as a get does. Repairs nothing: the shards do that.
//!
//! Invariant: a walk that goes on from `next` passes over no item that was there all the time.

use bytes::Bytes;

/// A part of a walk.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct Scrubbed {
    /// Items looked at, good and bad.
    pub items: usize,
    /// Their keys, and the values of the good ones before compression.
    pub bytes: usize,
    /// Keys of items that are not believed.
    pub corrupt: Vec<Bytes>,
    /// Where to go on; `None` at the end. Behind a full slice there may be nothing.
    pub next: Option<Bytes>,
}

impl Scrubbed {
    /// One more item; says whether that is enough.
    pub fn add(&mut self, key: Bytes, is_good: bool, items_max: usize) -> bool {
        self.items += 1;
        self.bytes += key.len();
        let is_last = self.items >= items_max;
        if is_last {
            self.next = Some([&key[..], &[0]].concat().into());
        }
        if !is_good {
            self.corrupt.push(key);
        }
        is_last
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::open::{Durability, EngineOptions};
    use crate::redb_engine::RedbStorage;
    use crate::sled_engine::SledStorage;
    use rejoin_core::replica::storage::{Batch, Storage, StorageError};
    use std::ops::Range;

    const KEY: &[u8] = b"key";
    const GARBAGE: &[u8] = b"this is no envelope";

    fn options() -> EngineOptions {
        EngineOptions {
            durability: Durability::Forgone,
            ..EngineOptions::default()
        }
    }

    fn is_corrupt_until_a_repair_is_applied<S: Storage>(
        mut storage: S,
        scrub: fn(&S, Range<Bytes>, usize) -> Result<Scrubbed, StorageError>,
    ) {
        let corrupt = |storage: &S| {
            let scrubbed = scrub(storage, Bytes::new()..Bytes::from("z"), usize::MAX);
            scrubbed.expect("it scrubs").corrupt
        };
        assert_eq!(corrupt(&storage), [KEY]);
        let mut batch = Batch::default();
        batch.put(Bytes::from(KEY), Bytes::from("repaired"));
        storage.apply(batch).expect("it applies");
        assert!(corrupt(&storage).is_empty());
    }

    #[test]
    fn sled_does_not_report_an_item_whose_repair_waits_for_a_sync() {
        let folder = tempfile::tempdir().expect("a folder");
        let opened = SledStorage::open(folder.path(), options()).expect("it opens");
        opened.storage.when_full(|| {});
        opened.storage.write_raw(KEY, GARBAGE);
        is_corrupt_until_a_repair_is_applied(opened.storage, SledStorage::scrub);
    }

    #[test]
    fn a_scrub_and_a_scan_tell_the_node_of_the_damage_that_they_meet() {
        let folder = tempfile::tempdir().expect("a folder");
        let storage = SledStorage::open(folder.path(), options())
            .expect("it opens")
            .storage;
        let (tell, told) = std::sync::mpsc::sync_channel(8);
        storage.when_corrupt(move |key| tell.send(key.to_vec()).expect("the test listens"));
        storage.write_raw(KEY, GARBAGE);
        storage
            .scrub(Bytes::new()..Bytes::from("z"), 10)
            .expect("it scrubs");
        storage
            .scan(Bytes::new()..Bytes::from("z"), 10)
            .expect("it scans");
        assert_eq!(Vec::from_iter(told.try_iter()), [KEY, KEY]);
    }

    #[test]
    fn sled_scan_shows_a_damaged_record_and_skips_other_damaged_items() {
        let folder = tempfile::tempdir().expect("a folder");
        let opened = SledStorage::open(folder.path(), options()).expect("it opens");
        let record = Bytes::from_static(b"o\0\0\x05noteskey");
        opened.storage.write_raw(KEY, GARBAGE);
        opened.storage.write_raw(&record, GARBAGE);
        let found = opened.storage.scan(Bytes::new()..Bytes::from("z"), 10);
        assert_eq!(found, Ok(vec![(record, Bytes::new())]));
    }

    #[test]
    fn redb_does_not_report_an_item_whose_repair_waits_for_a_sync() {
        let folder = tempfile::tempdir().expect("a folder");
        let open = || RedbStorage::open(folder.path(), options()).expect("it opens");
        drop(open());
        let database = redb::Database::open(folder.path().join("redb/db")).expect("it is closed");
        let transaction = database.begin_write().expect("it begins");
        let items = redb::TableDefinition::<&[u8], &[u8]>::new("items");
        let mut table = transaction.open_table(items).expect("the table exists");
        table.insert(KEY, GARBAGE).expect("it inserts");
        drop(table);
        transaction.commit().expect("it commits");
        drop(database);
        is_corrupt_until_a_repair_is_applied(open().storage, RedbStorage::scrub);
    }
}
