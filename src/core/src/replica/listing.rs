//! Lists a partition's records one slice at a time, and drops misplaced replicas.
//!
//! Dynamo 4.7, 4.9. Decides nothing: a caller that drops a record has made sure that its owners have it.
//!
//! Invariant: a slice is bounded in items and, except for its last record, in bytes.

use super::candidates::RemovalCandidate;
use super::checkpoint::delta::RecordChange;
use super::fingerprint::{TreeUpdate, fingerprint};
use super::layout::{behind, object_at, object_key, object_range, order};
use super::record::{Presence, Record};
use super::storage::{Batch, KeyOrder, ReadLimit, Storage, StorageError};
use super::store::ReplicaStore;
use super::usage::Usage;
use super::walk::walk;
use crate::limits::SLICE_ITEMS_MAX;
use crate::names::Key;
use crate::ring::partition::PartitionId;
use bytes::Bytes;
use std::ops::Range;

/// Some of the keys of a partition, in the order in which they are stored, each with the number that trees count for it.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct Slice {
    pub items: Vec<(Key, u128)>,
    /// Nothing comes after the last item.
    pub is_last: bool,
}

impl Slice {
    /// The key after which the next slice begins; none if this is the last.
    pub fn continues_after(&self) -> Option<&Key> {
        let (key, _) = self.items.last()?;
        (!self.is_last).then_some(key)
    }
}

/// Fewer keys are read one by one, which is as cheap.
const PROBED_KEYS_MIN: usize = 8;

impl<S: Storage + ?Sized> ReplicaStore<S> {
    /// The keys after `after`, as far as `upto` or the bounds of a slice.
    pub fn slice(
        &self,
        partition: PartitionId,
        after: Option<&Key>,
        upto: Option<&Key>,
    ) -> Result<Slice, StorageError> {
        self.slice_in(partition, slice_range(partition, after, upto))
    }

    pub(super) fn slice_in(
        &self,
        partition: PartitionId,
        mut range: Range<Bytes>,
    ) -> Result<Slice, StorageError> {
        let mut slice = Slice::default();
        while slice.items.is_empty() && !slice.is_last {
            let mut next = range.start.clone();
            let mut found = Vec::new();
            slice.is_last = self.walk(range.clone(), SLICE_ITEMS_MAX, |place, value| {
                next = behind(&place);
                // A damaged record is left out, so that an exchange fetches it.
                if let (Some(key), Ok(record)) = (object_at(&place), Record::decode(value)) {
                    let fingerprint = fingerprint(&key, &record.object);
                    found.push((key, fingerprint, record.object));
                } else {
                    self.damage.report(&place);
                }
            })?;
            for (key, fingerprint, object) in found {
                let number = match self.has_merges(partition, key.bucket())? {
                    true => self.tree_number(partition, &key, &object)?,
                    false => fingerprint,
                };
                slice.items.push((key, number));
            }
            range.start = next;
        }
        Ok(slice)
    }

    /// Finds out with one read whether all these keys are new here, as in a refill. The result holds until a key is written.
    pub fn presence(&self, partition: PartitionId, keys: &[Key]) -> Presence {
        self.try_presence(partition, keys)
            .unwrap_or(Presence::Unknown)
    }

    pub(super) fn try_presence(
        &self,
        partition: PartitionId,
        keys: &[Key],
    ) -> Result<Presence, StorageError> {
        Ok(match range_around(partition, keys) {
            Some(range)
                if !self.has_merges(partition, keys[0].bucket())?
                    && self.storage.scan(range.clone(), 1)?.is_empty() =>
            {
                Presence::Absent
            }
            _ => Presence::Unknown,
        })
    }

    /// The records of the first keys, as long as they are neighbours on the disk, as in a refill. One scan reads them.
    /// The caller reads the others one by one, and so meets any error.
    pub fn adjacent_records(
        &self,
        partition: PartitionId,
        keys: &[Key],
        bytes_max: usize,
    ) -> Vec<Record> {
        let found = self
            .adjacent(partition, keys, bytes_max)
            .unwrap_or_default();
        found
            .into_iter()
            .map_while(|value| Record::decode(value).ok())
            .collect()
    }

    pub(super) fn adjacent(
        &self,
        partition: PartitionId,
        keys: &[Key],
        bytes_max: usize,
    ) -> Result<Vec<Bytes>, StorageError> {
        let Some(range) = range_around(partition, keys) else {
            return Ok(Vec::new());
        };
        let limit = ReadLimit {
            items: keys.len(),
            bytes: bytes_max,
        };
        let found = self
            .storage
            .scan_from(range, KeyOrder::Ascending, limit)?
            .into_iter()
            .zip(keys);
        Ok(found
            .map_while(|((place, value), key)| {
                (place == object_key(partition, key)).then_some(value)
            })
            .collect())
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
        self.journal_change(partition, key, 0)?;
        self.attestations.strike(partition, key);
        self.describe(&mut batch, (partition, key), |_| {
            Ok(RecordChange::removal(before, Usage::new(key, &object)))
        });
        let applied = self.storage.apply(batch);
        if applied.is_ok() {
            self.counters.storage_writes += 1;
            self.clear_damage(partition, key);
            if let Some(candidate) = RemovalCandidate::of(partition, key, &object) {
                self.unindex(&candidate);
            }
            let usage = Usage::new(key, &object);
            self.usage
                .on_changed(partition, key, usage, Usage::default());
        }
        match &applied {
            Ok(()) => self.noted.push(TreeUpdate::Changed {
                partition,
                key: key.clone(),
                before,
                after: 0,
                values: 0,
            }),
            Err(error) => self.on_write_failed(partition, error),
        }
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

/// The records of a partition after `after`, up to and with `upto`.
pub(super) fn slice_range(
    partition: PartitionId,
    after: Option<&Key>,
    upto: Option<&Key>,
) -> Range<Bytes> {
    let whole = object_range(partition);
    let past = |key| behind(&object_key(partition, key));
    after.map_or(whole.start, past)..upto.map_or(whole.end, past)
}
