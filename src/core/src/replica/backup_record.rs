//! A record as a backup holds it: the object under its key, with its siblings, its clock and its tombstones, and its merge log
//! entries.
//!
//! Not in the paper. Read page by page from what one node stores, its own copies and its hints (4.6); brought back by a replica
//! write like any other (law 5). Omits the header: it names an actor of the process that wrote the record, and no other process
//! may use it (law 4).
//!
//! Invariant: two backup records of one key unite by `sync`, in any order.

use super::layout::{ReplicaRole, behind, keys_range, retained_of_bucket};
use super::layout::{decode_hint_key, hint_key, hints_range, object_at, object_key, object_range};
use super::merge_log::{as_much_as_fits, retained_in};
use super::record::{MergeLogEntry, Record};
use super::storage::{Storage, StorageError};
use super::walk::walk;
use crate::causality::object::Object;
use crate::codec::{DecodeError, Reader, Writer};
use crate::limits::operations::SAVED_BYTES_MAX;
use crate::limits::{
    BUCKET_STORED_BYTES_MAX, KEY_BYTES_MAX, RETAINED_MERGES_MAX, SLICE_BYTES, SLICE_ITEMS_MAX,
};
use crate::names::{BucketName, Key, NameError, NodeId, RECEIPT_PREFIX};
use crate::ring::partition::PartitionId;
use bytes::Bytes;
use std::collections::BTreeMap;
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

/// A part of a partition that a backup asks for.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum BackupSelector {
    Bucket(BucketName),
    Key(Key),
    /// The records of the bucket's request ids, which no journal names.
    Receipts(BucketName),
}

impl BackupSelector {
    /// The inverse of [`Self::order`].
    pub fn at(bucket: BucketName, key: Bytes) -> Result<Self, NameError> {
        match &key[..] {
            [] => Ok(Self::Bucket(bucket)),
            RECEIPT_PREFIX => Ok(Self::Receipts(bucket)),
            _ => Key::new(bucket, key).map(Self::Key),
        }
    }

    /// Its place in `layout::order`: that of its key, or before all the keys that it contains.
    pub fn order(&self) -> (usize, &str, &[u8]) {
        match self {
            Self::Bucket(bucket) => (bucket.as_str().len(), bucket.as_str(), &[]),
            Self::Key(key) => super::layout::order(key),
            Self::Receipts(bucket) => (bucket.as_str().len(), bucket.as_str(), RECEIPT_PREFIX),
        }
    }

    pub fn contains(&self, key: &Key) -> bool {
        match self {
            Self::Bucket(bucket) => key.bucket() == bucket,
            Self::Key(selected) => key == selected,
            Self::Receipts(bucket) => key.bucket() == bucket && key.is_receipt(),
        }
    }

    fn range(&self, partition: PartitionId) -> Range<Bytes> {
        match self {
            Self::Bucket(bucket) => {
                keys_range(&ReplicaRole::Home.head(partition, bucket), b"", b"")
            }
            Self::Key(key) => object_key(partition, key)..behind_key(partition, key),
            Self::Receipts(bucket) => keys_range(
                &ReplicaRole::Home.head(partition, bucket),
                RECEIPT_PREFIX,
                b"",
            ),
        }
    }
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

/// One page of the selected records of a partition. The selectors are sorted.
pub fn selected_page(
    storage: &impl Storage,
    partition: PartitionId,
    selectors: &[BackupSelector],
    from: Option<Bytes>,
) -> Result<BackupPage, StorageError> {
    let mut from = from.unwrap_or_default();
    let mut found = BackupPage::default();
    let mut bytes = 0;
    for selector in selectors {
        let Range { start, end } = selector.range(partition);
        if end <= from {
            continue;
        }
        let part = match selector {
            BackupSelector::Key(key) => key_page(storage, partition, key)?,
            BackupSelector::Bucket(_) | BackupSelector::Receipts(_) => {
                page(storage, start.max(from)..end.clone(), |place| {
                    Some((partition, object_at(place)?))
                })?
            }
        };
        for record in part.items {
            bytes += record.object.size_bytes();
            bytes += record
                .replaced
                .iter()
                .map(MergeLogEntry::size_bytes)
                .sum::<usize>();
            found.items.push(record);
        }
        found.damaged.extend(part.damaged);
        if part.next.is_some()
            || bytes >= SLICE_BYTES
            || found.items.len() + found.damaged.len() >= SLICE_ITEMS_MAX
        {
            found.next = Some(part.next.unwrap_or(end));
            break;
        }
        from = end;
    }
    Ok(found)
}

/// Whether a bucket has any record in a partition.
pub fn has_copies(
    storage: &impl Storage,
    partition: PartitionId,
    bucket: &BucketName,
) -> Result<bool, StorageError> {
    let range = BackupSelector::Bucket(bucket.clone()).range(partition);
    Ok(!storage.scan(range, 1)?.is_empty())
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

/// A get, because a scan of one key cannot use an engine's filters.
fn key_page(
    storage: &impl Storage,
    partition: PartitionId,
    key: &Key,
) -> Result<BackupPage, StorageError> {
    let mut found = BackupPage::default();
    let stored = storage.get(&object_key(partition, key));
    match stored.map(|bytes| bytes.map_or(Ok(Record::default()), Record::decode)) {
        Ok(Ok(record)) if record.object.is_empty() => {}
        Ok(Ok(record)) => found.items.push(BackupRecord {
            key: key.clone(),
            object: record.object,
            replaced: as_much_as_fits(retained_in(storage, partition, key)?),
        }),
        Ok(Err(_)) | Err(StorageError::Corrupt(_)) => found.damaged.push(key.clone()),
        Err(error) => return Err(error),
    }
    Ok(found)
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
    // Most buckets have no merge log, which one read shows.
    let mut has_merges = BTreeMap::new();
    for ((partition, key), object) in found {
        let has_merges = has_merges
            .entry((partition, key.bucket().clone()))
            .or_insert_with(|| {
                !storage
                    .scan(retained_of_bucket(partition, key.bucket()), 1)
                    .is_ok_and(|log| log.is_empty())
            });
        let replaced = if *has_merges {
            as_much_as_fits(retained_in(storage, partition, &key)?)
        } else {
            Vec::new()
        };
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
