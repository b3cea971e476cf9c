//! What merges on put replaced, kept beside a record so that a wrong resolver can be undone (Dynamo 4.4).
//!
//! Replicas end with the same merges: those of all of them, the latest by the time and the dot of the merge, as many as
//! the bucket keeps. How old they are has no say there, because clocks differ; age ends a merge when another one
//! comes.
//!
//! Invariant: what comes with a put or a hint is kept, whatever its clock says; only older merges give way to it (law 1).

use super::fingerprint::tree_number;
use super::layout::{retained_key, retained_range};
use super::record::{Arrival, MergeLogEntry};
use super::storage::{Batch, Storage, StorageError};
use super::store::ReplicaStore;
use crate::bucket::BucketTable;
use crate::bucket::activation::Retention;
use crate::causality::dot::Dot;
use crate::causality::object::Object;
use crate::causality::version::Version;
use crate::limits::EXCHANGE_RETAINED_BYTES_MAX;
use crate::limits::versions::RETAINED_MERGES_READ_MAX;
use crate::names::Key;
use crate::ring::partition::PartitionId;

impl<S: Storage + ?Sized> ReplicaStore<S> {
    /// From now on so much is kept in these buckets.
    pub fn keep_merges(&mut self, buckets: &BucketTable) {
        let retentions = buckets.iter();
        let retentions = retentions.map(|(name, known)| (name.clone(), known.retention));
        self.retentions = retentions.collect();
    }

    /// How much is kept of a key; of a bucket that is not known yet, what is usual.
    pub(super) fn retention_of(&self, key: &Key) -> Retention {
        let retention = self.retentions.get(key.bucket());
        retention.copied().unwrap_or_default()
    }

    /// Those whose inputs are not kept yet, and would be.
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
            let all = kept.iter().chain(&new).cloned().collect();
            let chosen = chosen(all, self.retention_of(key));
            new.retain(|merge| chosen.iter().any(|kept| kept.dot == merge.dot));
        }
        Ok(new)
    }

    /// What the trees count for a key under which this object stands.
    pub(super) fn tree_number(
        &self,
        partition: PartitionId,
        key: &Key,
        object: &Object,
    ) -> Result<u128, StorageError> {
        if object.is_empty() {
            return Ok(0);
        }
        let chosen = chosen(self.retained(partition, key)?, self.retention_of(key));
        let dots = chosen.iter().map(|merge| merge.dot);
        Ok(tree_number(key, object, dots))
    }

    /// Keeps what a comparison has brought: of all merges the latest, whichever replica had them.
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

    /// Keeps the inputs of merges, and drops the oldest beyond the bucket's bounds in number, age or bytes. The
    /// latest of what comes is always kept, whatever its clock says: nobody else may have it.
    pub(super) fn retain(
        &mut self,
        partition: PartitionId,
        key: &Key,
        mut replaced: Vec<MergeLogEntry>,
        arrival: Arrival,
        batch: &mut Batch,
    ) -> Result<(), StorageError> {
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
        // Both the clock of whoever merged and the own one have to say that the time of a merge is over.
        let now_ms = self.clock.shown_ms().map_or(0, |own| own.min(latest_ms));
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
            let is_old = now_ms.saturating_sub(old.merged_at_ms) > age_ms;
            if place + many >= merges || is_old || !fits(old) {
                batch.delete(retained_key(partition, key, old.dot));
            }
        }
        Ok(())
    }

    /// What merges on put replaced under a key, as far as it is still kept.
    pub fn retained(
        &self,
        partition: PartitionId,
        key: &Key,
    ) -> Result<Vec<MergeLogEntry>, StorageError> {
        retained_in(&self.storage, partition, key)
    }
}

/// Equal on all replicas, whatever their clocks say.
fn latest_first(merge: &MergeLogEntry) -> (std::cmp::Reverse<u64>, Dot) {
    (std::cmp::Reverse(merge.merged_at_ms), merge.dot)
}

/// Of these merges those that a bucket keeps, the latest first. The first is kept whatever it weighs.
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

/// As `ReplicaStore::retained`, for whoever has the storage and no copies.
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

/// The latest merges, as far as a message or a saved record takes them.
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
