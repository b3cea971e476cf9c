//! Lists one bucket of a partition, for hash trees that have counted it under other settings.
//!
//! What a tree counts for a key depends on the retention of its merges. Does not decide when to recount.
//!
//! Invariant: a key is counted under its former retention until the recount has passed it.

use super::layout::{ReplicaRole, keys_range, object_at, order};
use super::listing::Slice;
use super::storage::{Storage, StorageError};
use super::store::ReplicaStore;
use super::walk::walk;
use crate::bucket::activation::Retention;
use crate::limits::SLICE_ITEMS_MAX;
use crate::names::{BucketName, Key};
use crate::ring::partition::PartitionId;
use bytes::Bytes;
use std::ops::Range;

impl<S: Storage + ?Sized> ReplicaStore<S> {
    /// Call it before the bucket's new settings reach `keep_merges`.
    pub fn begin_recount(&mut self, partition: PartitionId, bucket: BucketName) {
        let retention = self.retentions.get(&bucket).copied().unwrap_or_default();
        let former = self.former_retentions.entry((partition, bucket));
        former.or_insert((retention, None));
    }

    /// The partition's trees are about to be built anew.
    pub fn cancel_recounts(&mut self, partition: PartitionId) {
        self.former_retentions
            .retain(|(other, _), _| *other != partition);
    }

    /// The next slice of a bucket, as the trees have counted it and as they count it from now on.
    pub fn recount(
        &mut self,
        partition: PartitionId,
        bucket: &BucketName,
        after: Option<&Key>,
    ) -> Result<(Slice, Slice), StorageError> {
        let range = bucket_range(partition, bucket, after);
        let former = self.slice_in(partition, range.clone())?;
        let section = (partition, bucket.clone());
        let Some((retention, _)) = self.former_retentions.remove(&section) else {
            return Ok((former.clone(), former));
        };
        let current = if self.has_merges(partition, bucket)? {
            self.slice_in(partition, range)?
        } else {
            former.clone()
        };
        if let Some(last) = former.continues_after() {
            self.former_retentions
                .insert(section, (retention, Some(last.clone())));
        }
        Ok((former, current))
    }

    /// Tries the reads of `recount`.
    pub fn probe_recount(&self, partition: PartitionId, bucket: &BucketName, after: Option<&Key>) {
        drop(self.has_merges(partition, bucket));
        let range = bucket_range(partition, bucket, after);
        drop(walk(&self.storage, range, SLICE_ITEMS_MAX, |place, _| {
            if let Some(key) = object_at(&place) {
                self.probe_log(partition, &key, false);
            }
        }));
    }

    /// The retention under which the trees count a key.
    pub(super) fn counted_retention(&self, partition: PartitionId, key: &Key) -> Retention {
        match self
            .former_retentions
            .get(&(partition, key.bucket().clone()))
        {
            Some((former, after)) if Some(order(key)) > after.as_ref().map(order) => *former,
            _ => self.retention_of(key),
        }
    }
}

fn bucket_range(partition: PartitionId, bucket: &BucketName, after: Option<&Key>) -> Range<Bytes> {
    let head = ReplicaRole::Home.head(partition, bucket);
    match after {
        Some(key) => keys_range(&head, b"", key.bytes()),
        None => keys_range(&head, b"", b""),
    }
}
