//! Bucket garbage collection: deletes the replicas, hints and merge log entries of removed buckets.
//!
//! Not in the paper. Goes from bucket to bucket over everything that is stored, without looking at the records of those that are
//! not removed, so it needs no list of what there may be. Does not decide when.
//!
//! Invariant: one call looks at one bucket, and deletes a bounded number of records.

use super::candidates::RemovalCandidate;
use super::fingerprint::TreeUpdate;
use super::hint_index::HintUpdate;
use super::layout::{
    BucketRange, after_partition, behind, bucket_range_at, decode_hint_key, kinds, object_at,
};
use super::record::Record;
use super::storage::{Batch, Storage, StorageError};
use super::store::ReplicaStore;
use super::walk::walk;
use crate::limits::SLICE_ITEMS_MAX;
use crate::ring::partition::PartitionId;
use bytes::Bytes;
use std::ops::ControlFlow;

impl<S: Storage + ?Sized> ReplicaStore<S> {
    /// Deletes some records of a removed bucket in this shard's partitions, or passes another bucket, starting at `from`. Returns
    /// where to continue; none at the end. The hints must be indexed first.
    pub fn clear_some(
        &mut self,
        from: &Bytes,
        is_mine: impl Fn(PartitionId) -> bool,
    ) -> Result<Option<Bytes>, StorageError> {
        match self.next_to_clear(from, is_mine)? {
            ControlFlow::Break(bucket_range) => self.clear(bucket_range).map(Some),
            ControlFlow::Continue(next) => Ok(next),
        }
    }

    /// Tries the reads of `clear_some`.
    pub fn probe_clearing(&self, from: &Bytes, is_mine: impl Fn(PartitionId) -> bool) {
        if let Ok(ControlFlow::Break(bucket_range)) = self.next_to_clear(from, is_mine) {
            drop(walk(
                &self.storage,
                bucket_range.range,
                SLICE_ITEMS_MAX,
                |place, _| {
                    if let Some(key) = object_at(&place) {
                        self.probe_log(bucket_range.partition, &key, false);
                    }
                },
            ));
        }
    }

    /// No record of a removed bucket is left.
    pub fn on_cleared(&mut self) {
        let mut retentions = std::mem::take(&mut self.retentions);
        retentions.retain(|bucket, _| !self.removed().contains(bucket));
        self.retentions = retentions;
    }

    fn next_to_clear(
        &self,
        from: &Bytes,
        is_mine: impl Fn(PartitionId) -> bool,
    ) -> Result<ControlFlow<BucketRange, Option<Bytes>>, StorageError> {
        let Some(place) = self.first_place(from)? else {
            return Ok(ControlFlow::Continue(None));
        };
        Ok(ControlFlow::Continue(Some(match bucket_range_at(&place) {
            None => behind(&place), // This release writes no such key.
            Some(bucket_range) if !is_mine(bucket_range.partition) => {
                after_partition(&bucket_range)
            }
            Some(bucket_range) if !self.removed().contains(&bucket_range.bucket) => {
                bucket_range.range.end
            }
            Some(bucket_range) => return Ok(ControlFlow::Break(bucket_range)),
        })))
    }

    /// The first record of a key from here on, of whatever kind.
    fn first_place(&self, from: &Bytes) -> Result<Option<Bytes>, StorageError> {
        for kind in kinds() {
            let start = kind.start.max(from.clone());
            if start < kind.end
                && let Some((place, _)) = self.storage.scan(start..kind.end, 1)?.pop()
            {
                return Ok(Some(place));
            }
        }
        Ok(None)
    }

    /// Deletes a slice of a removed bucket.
    fn clear(&mut self, bucket_range: BucketRange) -> Result<Bytes, StorageError> {
        let mut batch = Batch::default();
        let partition = bucket_range.partition;
        let mut objects = Vec::new();
        let mut damaged = Vec::new();
        let mut entries = Vec::new();
        let mut next = bucket_range.range.start.clone();
        let is_last = self.walk(
            bucket_range.range.clone(),
            SLICE_ITEMS_MAX,
            |place, value| {
                match (object_at(&place), Record::decode(value.clone())) {
                    (Some(key), Ok(record)) => objects.push((key, record.object)),
                    (key, _) => damaged.extend(key),
                }
                if let (Some(home), Ok(_)) = (&bucket_range.home, decode_hint_key(&place)) {
                    entries.push((home.clone(), value.len()));
                }
                next = behind(&place);
                batch.delete(place);
            },
        )?;
        let records = batch.changes.len() as u64;
        let numbers = objects
            .iter()
            .map(|(key, object)| self.tree_number(partition, key, object))
            .collect::<Result<Vec<_>, _>>()?;
        if records > 0 {
            self.delete(batch)
                .inspect_err(|_| self.noted.push(TreeUpdate::Doubtful(partition)))?;
        }
        for ((key, object), before) in objects.into_iter().zip(numbers) {
            if let Some(candidate) = RemovalCandidate::of(partition, &key, &object) {
                self.unindex(&candidate);
            }
            self.noted.push(TreeUpdate::Changed {
                partition,
                key,
                before,
                after: 0,
                values: 0,
            });
        }
        for key in &damaged {
            self.clear_damage(partition, key);
            self.noted.push(TreeUpdate::Doubtful(partition));
        }
        self.counters.records_cleared += records;
        for (home, bytes) in entries {
            self.hint_index.enter(HintUpdate {
                home,
                partition,
                had: Some(bytes),
                has: None,
            });
        }
        Ok(if is_last {
            bucket_range.range.end
        } else {
            next
        })
    }
}
