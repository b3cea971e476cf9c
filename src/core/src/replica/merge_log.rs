//! The merge log: the inputs of merges on put, kept beside a record so that a wrong resolver can be undone (Dynamo 4.4).
//!
//! Replicas converge on the same entries: the latest of their union, by merge time and dot, up to the bucket's limit. Age does
//! not affect that choice, because clocks differ; `merge_expiry` deletes old entries.
//!
//! Invariant: an entry that arrives with a put or a hint is kept, whatever its timestamp; only older merges give way to it (law
//! 1).

use super::fingerprint::tree_number;
use super::layout::{merge_log_prefix, retained_key, retained_of_bucket, retained_range};
use super::record::{Arrival, MergeLogEntry};
use super::storage::{Batch, Mutation, Storage, StorageError};
use super::store::ReplicaStore;
use crate::bucket::BucketTable;
use crate::bucket::activation::Retention;
use crate::causality::dot::Dot;
use crate::causality::object::Object;
use crate::causality::version::Version;
use crate::limits::EXCHANGE_RETAINED_BYTES_MAX;
use crate::limits::versions::RETAINED_MERGES_READ_MAX;
use crate::names::{BucketName, Key};
use crate::ring::partition::PartitionId;

impl<S: Storage + ?Sized> ReplicaStore<S> {
    /// Sets the merge log retention of these buckets. A removed bucket keeps its own until `on_cleared`, because the hash trees
    /// have counted its records by it.
    pub fn keep_merges(&mut self, buckets: &BucketTable) {
        let retentions = buckets.iter();
        let retentions = retentions.map(|(name, known)| (name.clone(), known.retention));
        let mut kept = std::mem::take(&mut self.retentions);
        kept.retain(|bucket, _| self.removed().contains(bucket));
        kept.extend(retentions);
        self.retentions = kept;
        self.merge_ages.on_buckets(buckets);
    }

    /// The retention of a key; the default if its bucket is not known yet.
    pub(super) fn retention_of(&self, key: &Key) -> Retention {
        let retention = self.retentions.get(key.bucket());
        retention.copied().unwrap_or_default()
    }

    /// The entries that are not stored yet and would be kept.
    pub(super) fn not_retained(
        &mut self,
        partition: PartitionId,
        key: &Key,
        replaced: &[MergeLogEntry],
        arrival: Arrival,
    ) -> Result<Vec<MergeLogEntry>, StorageError> {
        if replaced.is_empty() {
            return Ok(Vec::new());
        }
        let kept = self.retained(partition, key)?;
        let is_new = |merge: &&MergeLogEntry| !kept.iter().any(|old| old.dot == merge.dot);
        let mut new: Vec<MergeLogEntry> = replaced.iter().filter(is_new).cloned().collect();
        if arrival == Arrival::Compared {
            let cutoff_ms = self.merge_cutoff_ms(&(partition, key.bucket().clone()));
            new.retain(|merge| merge.merged_at_ms >= cutoff_ms);
            let all = kept.iter().chain(&new).cloned().collect();
            let chosen = chosen(all, self.retention_of(key));
            new.retain(|merge| chosen.iter().any(|kept| kept.dot == merge.dot));
        }
        Ok(new)
    }

    /// The hash tree value of a key with this object.
    pub(super) fn tree_number(
        &self,
        partition: PartitionId,
        key: &Key,
        object: &Object,
    ) -> Result<u128, StorageError> {
        if object.is_empty() {
            return Ok(0);
        }
        let chosen = chosen(
            self.retained(partition, key)?,
            self.counted_retention(partition, key),
        );
        let dots = chosen.iter().map(|merge| merge.dot);
        Ok(tree_number(key, object, dots))
    }

    /// The same once a batch is applied that changes no other key's merge log.
    pub(super) fn tree_number_after(
        &self,
        batch: &Batch,
        (partition, key): (PartitionId, &Key),
        object: &Object,
    ) -> Result<u128, StorageError> {
        if object.is_empty() {
            return Ok(0);
        }
        let mut merges = self.retained(partition, key)?;
        for change in &batch.changes {
            let (Mutation::Put { key: place, .. } | Mutation::Delete { key: place }) = change;
            if merge_log_prefix(place).is_some() {
                merges.retain(|merge| retained_key(partition, key, merge.dot) != *place);
                if let Mutation::Put { value, .. } = change {
                    merges.extend(MergeLogEntry::decode(value.clone()).ok());
                }
            }
        }
        let counted = chosen(merges, self.counted_retention(partition, key));
        Ok(tree_number(
            key,
            object,
            counted.iter().map(|merge| merge.dot),
        ))
    }

    /// Stores entries from anti-entropy, keeping the latest of both replicas.
    fn retain_compared(
        &mut self,
        partition: PartitionId,
        key: &Key,
        new: Vec<MergeLogEntry>,
        batch: &mut Batch,
    ) -> Result<(), StorageError> {
        let kept = self.retained(partition, key)?;
        let all: Vec<MergeLogEntry> = kept.iter().cloned().chain(new).collect();
        let chosen = chosen(all, self.retention_of(key));
        for old in &kept {
            if chosen.iter().all(|merge| merge.dot != old.dot) {
                batch.delete(retained_key(partition, key, old.dot));
            }
        }
        for merge in &chosen {
            if kept.iter().all(|old| old.dot != merge.dot) {
                batch.put(retained_key(partition, key, merge.dot), merge.encode());
                self.counters.merges_retained += 1;
            }
        }
        Ok(())
    }

    /// Keeps the inputs of merges, and drops the oldest beyond the bucket's bounds in number, age or bytes. The latest incoming
    /// entry is always kept, whatever its timestamp: it may be the only copy.
    pub(super) fn retain(
        &mut self,
        partition: PartitionId,
        key: &Key,
        mut replaced: Vec<MergeLogEntry>,
        arrival: Arrival,
        batch: &mut Batch,
    ) -> Result<(), StorageError> {
        let section = (partition, key.bucket().clone());
        for merge in &replaced {
            self.merge_ages.note(section.clone(), merge.merged_at_ms);
        }
        if arrival == Arrival::Compared {
            return self.retain_compared(partition, key, replaced, batch);
        }
        let Retention {
            merges,
            age_ms,
            bytes,
        } = self.retention_of(key);
        let mut kept = self.retained(partition, key)?;
        kept.retain(|old| replaced.iter().all(|new| new.dot != old.dot));
        kept.sort_by_key(latest_first);
        replaced.sort_by_key(latest_first);
        replaced.truncate(merges);
        let latest_ms = replaced.first().map_or(0, |merge| merge.merged_at_ms);
        self.note_sent_merge(&section, latest_ms);
        // An entry must have expired by both the merging node's clock and the local clock.
        let since_ms = self
            .retained_since_ms(&section)
            .min(latest_ms.saturating_sub(age_ms));
        let mut left = bytes;
        let mut fits = |merge: &MergeLogEntry| {
            let fits = merge.size_bytes() <= left;
            left = left.saturating_sub(merge.size_bytes());
            fits
        };
        let many = replaced.len();
        for (place, new) in replaced.into_iter().enumerate() {
            if fits(&new) || place == 0 {
                batch.put(retained_key(partition, key, new.dot), new.encode());
                self.counters.merges_retained += 1;
            }
        }
        for (place, old) in kept.iter().enumerate() {
            let is_old = old.merged_at_ms < since_ms;
            if place + many >= merges || is_old || !fits(old) {
                batch.delete(retained_key(partition, key, old.dot));
            }
        }
        Ok(())
    }

    /// The merge log entries of a key.
    pub fn retained(
        &self,
        partition: PartitionId,
        key: &Key,
    ) -> Result<Vec<MergeLogEntry>, StorageError> {
        if !self.has_merges(partition, key.bucket())? {
            return Ok(Vec::new());
        }
        retained_in(&self.storage, partition, key)
    }

    /// Whether a bucket may have merge log entries in a partition. Most have none, which spares a read for each key.
    pub fn has_merges(
        &self,
        partition: PartitionId,
        bucket: &BucketName,
    ) -> Result<bool, StorageError> {
        if let Some(known) = self
            .merging
            .borrow()
            .get(bucket)
            .and_then(|known| known.get(&partition))
        {
            return Ok(*known);
        }
        let has_merges = !self
            .storage
            .scan(retained_of_bucket(partition, bucket), 1)?
            .is_empty();
        self.note_merging(partition, bucket, has_merges);
        Ok(has_merges)
    }

    pub(super) fn note_merging(
        &self,
        partition: PartitionId,
        bucket: &BucketName,
        has_merges: bool,
    ) {
        self.merging
            .borrow_mut()
            .entry(bucket.clone())
            .or_default()
            .insert(partition, has_merges);
    }
}

/// Equal on all replicas, whatever their clocks say.
fn latest_first(merge: &MergeLogEntry) -> (std::cmp::Reverse<u64>, Dot) {
    (std::cmp::Reverse(merge.merged_at_ms), merge.dot)
}

/// The merges that a bucket keeps, the latest first. The first is kept whatever its size.
fn chosen(mut merges: Vec<MergeLogEntry>, retention: Retention) -> Vec<MergeLogEntry> {
    merges.sort_by_key(latest_first);
    merges.truncate(retention.merges);
    let mut left = retention.bytes;
    let mut is_first = true;
    merges.retain(|merge| {
        let fits = std::mem::take(&mut is_first) || merge.size_bytes() <= left;
        left = left.saturating_sub(if fits { merge.size_bytes() } else { 0 });
        fits
    });
    merges
}

/// As `ReplicaStore::retained`, for callers that have the storage but no replica store.
pub fn retained_in(
    storage: &(impl Storage + ?Sized),
    partition: PartitionId,
    key: &Key,
) -> Result<Vec<MergeLogEntry>, StorageError> {
    let range = retained_range(partition, key);
    let items = storage.scan(range, RETAINED_MERGES_READ_MAX)?;
    Ok(items
        .into_iter()
        .filter_map(|(_, bytes)| MergeLogEntry::decode(bytes).ok())
        .collect())
}

/// The latest merges, as far as a message or a backup record takes them.
pub fn as_much_as_fits(mut replaced: Vec<MergeLogEntry>) -> Vec<MergeLogEntry> {
    replaced.sort_by_key(latest_first);
    let mut left = EXCHANGE_RETAINED_BYTES_MAX;
    replaced.retain(|merge| {
        let bytes: usize = merge.inputs.iter().map(Version::size_bytes).sum();
        let fits = bytes <= left;
        left -= if fits { bytes } else { 0 };
        fits
    });
    replaced
}
