//! A record as a backup holds it: the object under its key, with its siblings, its clock and its tombstones, and its merge log
//! entries.
//!
//! Not in the paper. Read page by page from what one node stores, its own copies and its hints (4.6); brought back by a replica
//! write like any other (law 5). Omits the header: it names an actor of the process that wrote the record, and no other process
//! may use it (law 4).
//!
//! Invariant: two backup records of one key unite by `sync`, in any order.

use super::layout::behind;
use super::layout::{decode_hint_key, hint_key, hints_range, object_at, object_key, object_range};
use super::listing::walk;
use super::merge_log::{as_much_as_fits, retained_in};
use super::record::{MergeLogEntry, Record};
use super::storage::{Storage, StorageError};
use crate::causality::object::Object;
use crate::codec::{DecodeError, Reader, Writer};
use crate::limits::operations::SAVED_BYTES_MAX;
use crate::limits::{BUCKET_STORED_BYTES_MAX, KEY_BYTES_MAX, RETAINED_MERGES_MAX, SLICE_ITEMS_MAX};
use crate::names::{BucketName, Key, NodeId};
use crate::ring::partition::PartitionId;
use bytes::Bytes;
use std::ops::Range;

const FORMAT: u8 = 1;

/// One record of a backup.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct BackupRecord {
    pub key: Key,
    pub object: Object,
    pub replaced: Vec<MergeLogEntry>,
}

/// Some of the records of a node, in the order in which they are stored.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct BackupPage {
    pub items: Vec<BackupRecord>,
    /// The keys between them whose records are damaged.
    pub damaged: Vec<Key>,
    /// Where to continue; none at the end.
    pub next: Option<Bytes>,
}

impl BackupRecord {
    /// Merges another copy of the same key.
    pub fn unite(&mut self, other: BackupRecord) {
        self.object.sync(other.object);
        for merge in other.replaced {
            if self.replaced.iter().all(|known| known.dot != merge.dot) {
                self.replaced.push(merge);
            }
        }
        let replaced = std::mem::take(&mut self.replaced);
        self.replaced = as_much_as_fits(replaced);
        self.replaced.truncate(RETAINED_MERGES_MAX);
    }

    /// Drops the merge log entries that are older than a bucket's retention.
    pub fn drop_expired_merges(&mut self, age_ms: u64, wall_ms: u64) {
        self.replaced
            .retain(|merge| wall_ms.saturating_sub(merge.merged_at_ms) <= age_ms);
    }

    /// Whether only nodes of `ORDERED_WRITES_SINCE` can read it.
    pub fn has_trail(&self) -> bool {
        let stored = self.object.versions().map(|(_, version)| version);
        let logged = self.replaced.iter().flat_map(|merge| &merge.inputs);
        stored.chain(logged).any(|version| version.trail.is_some())
    }

    pub fn encode(&self) -> Bytes {
        let mut writer = Writer::with_capacity(self.object.size_bytes() + 64);
        writer.byte(FORMAT);
        writer.bytes(self.key.bucket().as_str().as_bytes());
        writer.bytes(self.key.bytes());
        self.object.write(&mut writer);
        writer.number(self.replaced.len() as u64);
        for merge in &self.replaced {
            writer.bytes(&merge.encode());
        }
        writer.finish()
    }

    pub fn decode(bytes: Bytes) -> Result<Self, DecodeError> {
        let mut reader = Reader::new(bytes);
        reader.format(FORMAT)?;
        let bucket = reader.text("a bucket name", BUCKET_STORED_BYTES_MAX)?;
        let bucket =
            BucketName::stored(&bucket).map_err(|_| DecodeError::Malformed("a bucket name"))?;
        let key = reader.bytes("a key", KEY_BYTES_MAX)?;
        let key = Key::new(bucket, key).map_err(|_| DecodeError::Malformed("a key"))?;
        let object = Object::read(&mut reader)?;
        let mut replaced = Vec::new();
        for _ in 0..reader.number_max("merges", 2 * RETAINED_MERGES_MAX)? {
            replaced.push(MergeLogEntry::decode(
                reader.bytes("a merge", SAVED_BYTES_MAX)?,
            )?);
        }
        reader.finish()?;
        Ok(Self {
            key,
            object,
            replaced,
        })
    }
}

/// One page of a partition's records after a key.
pub fn copies_page(
    storage: &impl Storage,
    partition: PartitionId,
    from: Option<Bytes>,
) -> Result<BackupPage, StorageError> {
    let mut range = object_range(partition);
    if let Some(from) = from {
        range.start = from;
    }
    page(storage, range, |place| Some((partition, object_at(place)?)))
}

/// The hints of one key for these nodes.
pub fn hints_of<'a>(
    storage: &impl Storage,
    homes: impl Iterator<Item = &'a NodeId>,
    partition: PartitionId,
    key: &Key,
) -> Vec<(NodeId, Object)> {
    let mut hints = Vec::new();
    for home in homes {
        // A corrupt hint counts as missing, as on a read.
        if let Ok(Some(bytes)) = storage.get(&hint_key(home, partition, key))
            && let Ok(record) = Record::decode(bytes)
        {
            hints.push((home.clone(), record.object));
        }
    }
    hints
}

/// The storage key from which the records after a key are read.
pub fn behind_key(partition: PartitionId, key: &Key) -> Bytes {
    behind(&object_key(partition, key))
}

/// One page of the hints for all nodes, from a storage key on.
pub fn hints_page(storage: &impl Storage, from: Option<Bytes>) -> Result<BackupPage, StorageError> {
    let mut range = hints_range();
    if let Some(from) = from {
        range.start = from;
    }
    page(storage, range, |place| {
        let (_, partition, key) = decode_hint_key(place).ok()?;
        Some((partition, key))
    })
}

fn page(
    storage: &impl Storage,
    range: Range<Bytes>,
    name: impl Fn(&Bytes) -> Option<(PartitionId, Key)>,
) -> Result<BackupPage, StorageError> {
    let mut next = range.start.clone();
    let mut found = Vec::new();
    let mut damaged = Vec::new();
    let is_last = walk(storage, range, SLICE_ITEMS_MAX, |place, value| {
        next = behind(&place);
        match (name(&place), Record::decode(value)) {
            (Some(named), Ok(record)) if !record.object.is_empty() => {
                found.push((named, record.object));
            }
            (Some((_, key)), Err(_)) => damaged.push(key),
            _ => {}
        }
    })?;
    let mut items = Vec::new();
    for ((partition, key), object) in found {
        let replaced = as_much_as_fits(retained_in(storage, partition, &key)?);
        items.push(BackupRecord {
            key,
            object,
            replaced,
        });
    }
    Ok(BackupPage {
        items,
        damaged,
        next: (!is_last).then_some(next),
    })
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::limits::BUCKET_BYTES_MAX;

    #[test]
    fn a_record_of_a_bucket_with_the_longest_name_is_read_in_every_generation() {
        let name = BucketName::new(&"b".repeat(BUCKET_BYTES_MAX)).expect("a good name");
        for generation in [0, 1, u64::MAX] {
            let key = Key::new(name.of(generation), Bytes::from_static(b"k"));
            let saved = BackupRecord {
                key: key.expect("a good key"),
                object: Object::default(),
                replaced: Vec::new(),
            };
            assert_eq!(BackupRecord::decode(saved.encode()), Ok(saved));
        }
    }
}
