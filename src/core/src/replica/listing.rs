//! Lists a partition's records one slice at a time, and drops misplaced replicas.
//!
//! Dynamo 4.7, 4.9. Decides nothing: a caller that drops a record has made sure that its owners have it.
//!
//! Invariant: a slice is bounded in items and, except for its last chunk, in bytes.

use super::candidates::RemovalCandidate;
use super::fingerprint::{TreeUpdate, fingerprint};
use super::layout::{object_at, object_key, object_range, order, retained_of_bucket};
use super::record::{Presence, Record};
use super::storage::{Batch, KeyOrder, ReadLimit, Storage, StorageError};
use super::store::ReplicaStore;
use super::usage::Usage;
use crate::limits::{SLICE_BYTES, SLICE_CHUNK_ITEMS, SLICE_ITEMS_MAX};
use crate::names::{BucketName, Key};
use crate::ring::partition::PartitionId;
use bytes::Bytes;
use std::collections::BTreeMap;
use std::ops::Range;

/// Some of the keys of a partition, in the order in which they are stored, each with the number that trees count for it.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct Slice {
    pub items: Vec<(Key, u128)>,
    /// Nothing comes after the last item.
    pub is_last: bool,
}

/// Fewer keys are read one by one. That is as cheap, and notices a damaged record, which a scan passes over.
const PROBED_KEYS_MIN: usize = 8;

impl<S: Storage + ?Sized> ReplicaStore<S> {
    /// The keys after `after`, as far as `upto` or the bounds of a slice.
    pub fn slice(
        &self,
        partition: PartitionId,
        after: Option<&Key>,
        upto: Option<&Key>,
    ) -> Result<Slice, StorageError> {
        let mut range = object_range(partition);
        if let Some(after) = after {
            range.start = behind(&object_key(partition, after));
        }
        if let Some(upto) = upto {
            range.end = behind(&object_key(partition, upto));
        }
        let mut slice = Slice::default();
        let mut merging = BTreeMap::new();
        while slice.items.is_empty() && !slice.is_last {
            let mut next = range.start.clone();
            let mut found = Vec::new();
            slice.is_last = self.walk(range.clone(), SLICE_ITEMS_MAX, |place, value| {
                next = behind(&place);
                // A record that cannot be read is skipped: it counts as missing.
                if let (Some(key), Ok(record)) = (object_at(&place), Record::decode(value)) {
                    let fingerprint = fingerprint(&key, &record.object);
                    found.push((key, fingerprint, record.object));
                }
            })?;
            for (key, fingerprint, object) in found {
                let number = match self.has_merges(partition, &key, &mut merging)? {
                    true => self.tree_number(partition, &key, &object)?,
                    false => fingerprint,
                };
                slice.items.push((key, number));
            }
            range.start = next;
        }
        Ok(slice)
    }

    /// Finds out with two reads whether all these keys are new here, as in a refill. The result holds until a key is written.
    pub fn presence(&self, partition: PartitionId, keys: &[Key]) -> Presence {
        let Some(range) = range_around(partition, keys) else {
            return Presence::Unknown;
        };
        let is_empty = |range| {
            self.storage
                .scan(range, 1)
                .is_ok_and(|found| found.is_empty())
        };
        if is_empty(range) && is_empty(retained_of_bucket(partition, keys[0].bucket())) {
            Presence::Absent
        } else {
            Presence::Unknown
        }
    }

    /// The records of the first keys, as long as they are neighbours on the disk, as in a refill. One scan reads them, and
    /// displaces nothing from the cache of items. The caller reads the others one by one, and so meets any error.
    pub fn adjacent_records(
        &self,
        partition: PartitionId,
        keys: &[Key],
        bytes_max: usize,
    ) -> Vec<Record> {
        let limit = ReadLimit {
            items: keys.len(),
            bytes: bytes_max,
        };
        let found = range_around(partition, keys).and_then(|range| {
            self.storage
                .scan_from(range, KeyOrder::Ascending, limit)
                .ok()
        });
        found
            .into_iter()
            .flatten()
            .zip(keys)
            .take_while(|((place, _), key)| *place == object_key(partition, key))
            .map_while(|((_, value), _)| Record::decode(value).ok())
            .collect()
    }

    /// Whether the key's bucket has merge log entries; `known` caches earlier results.
    pub fn has_merges(
        &self,
        partition: PartitionId,
        key: &Key,
        known: &mut BTreeMap<BucketName, bool>,
    ) -> Result<bool, StorageError> {
        if let Some(has_merges) = known.get(key.bucket()) {
            return Ok(*has_merges);
        }
        let range = retained_of_bucket(partition, key.bucket());
        let has_merges = !self.storage.scan(range, 1)?.is_empty();
        known.insert(key.bucket().clone(), has_merges);
        Ok(has_merges)
    }

    /// Visits the records of a range in their order: at least one if there is one, at most this many, and fewer if they are
    /// large. Returns whether nothing comes after the last.
    pub(super) fn walk(
        &self,
        range: Range<Bytes>,
        items_max: usize,
        mut visit: impl FnMut(Bytes, Bytes),
    ) -> Result<bool, StorageError> {
        walk(&self.storage, range, items_max, |place, value| {
            self.walked.update(|count| count + 1);
            visit(place, value);
        })
    }

    /// Whether anything is stored for a partition.
    pub fn has_any(&self, partition: PartitionId) -> Result<bool, StorageError> {
        let found = self.storage.scan(object_range(partition), 1)?;
        Ok(!found.is_empty())
    }

    /// Deletes a record and its merge log entries.
    pub fn forget(&mut self, partition: PartitionId, key: &Key) -> Result<(), StorageError> {
        self.guard().check_room()?;
        let object = self.record(partition, key)?.object;
        let before = self.tree_number(partition, key, &object)?;
        let mut batch = Batch::default();
        batch.delete(object_key(partition, key));
        for replaced in self.retained(partition, key)? {
            batch.delete(super::layout::retained_key(partition, key, replaced.dot));
        }
        self.attestations.strike(partition, key);
        let applied = self.storage.apply(batch);
        if applied.is_ok() {
            self.counters.storage_writes += 1;
            if let Some(candidate) = RemovalCandidate::of(partition, key, &object) {
                self.unindex(&candidate);
            }
            let usage = Usage::new(key, &object);
            self.usage
                .on_changed(partition, key, usage, Usage::default());
        }
        self.noted.push(match applied {
            Ok(()) => TreeUpdate::Changed {
                partition,
                key: key.clone(),
                before,
                after: 0,
                values: 0,
            },
            Err(_) => TreeUpdate::Doubtful(partition),
        });
        applied
    }
}

/// From the first key to the last, if they are ordered, of one bucket, and enough to be worth a scan.
fn range_around(partition: PartitionId, keys: &[Key]) -> Option<Range<Bytes>> {
    let [first, .., last] = keys else { return None };
    (keys.len() >= PROBED_KEYS_MIN
        && first.bucket() == last.bucket()
        && keys.is_sorted_by(|key, next| order(key) < order(next)))
    .then(|| object_key(partition, first)..behind(&object_key(partition, last)))
}

/// As `ReplicaStore::walk`, for callers that have the storage but no replica store.
pub(super) fn walk(
    storage: &(impl Storage + ?Sized),
    mut range: Range<Bytes>,
    items_max: usize,
    mut visit: impl FnMut(Bytes, Bytes),
) -> Result<bool, StorageError> {
    let (mut seen, mut bytes) = (0, 0);
    while range.start < range.end {
        let chunk = SLICE_CHUNK_ITEMS.min(items_max - seen);
        let found = storage.scan(range.clone(), chunk)?;
        let is_last = found.len() < chunk;
        for (place, value) in found {
            seen += 1;
            bytes += value.len();
            range.start = behind(&place);
            visit(place, value);
        }
        if is_last {
            break;
        }
        if seen >= items_max || bytes >= SLICE_BYTES {
            return Ok(false);
        }
    }
    Ok(true)
}

/// The first storage key after this one.
pub(super) fn behind(place: &Bytes) -> Bytes {
    [place.as_ref(), &[0]].concat().into()
}
