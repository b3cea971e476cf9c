//! Adds the delta of a write to its batch.
//!
//! Invariant: a write whose effect is unknown gets no delta, so the log deletes its partition's checkpoint.

use super::delta::{Delta, MergeLogState, RecordChange, counted_limits};
use crate::names::Key;
use crate::replica::storage::{Batch, Storage, StorageError};
use crate::replica::store::ReplicaStore;
use crate::ring::partition::PartitionId;

impl<S: Storage + ?Sized> ReplicaStore<S> {
    /// The batch must be complete, change only this key, and be the next to change the partition's records.
    pub(in crate::replica) fn describe(
        &self,
        batch: &mut Batch,
        (partition, key): (PartitionId, &Key),
        change: impl FnOnce(&Batch) -> Result<RecordChange, StorageError>,
    ) {
        if let Some(log) = self.storage.checkpoints()
            && log.is_valid(partition)
            && !self.damage.contains(partition, key)
            && let Ok(change) = change(batch)
        {
            let delta = Delta {
                key: key.clone(),
                change,
                merges: self.merge_log_state(partition, key),
            };
            log.append(batch, partition, &delta);
        }
    }

    fn merge_log_state(&self, partition: PartitionId, key: &Key) -> Option<MergeLogState> {
        let has_merges = *self.merging.borrow().get(key.bucket())?.get(&partition)?;
        has_merges.then(|| {
            let age = self
                .merge_ages
                .sections
                .get(&(partition, key.bucket().clone()));
            MergeLogState {
                limits: counted_limits(self.counted_retention(partition, key)),
                oldest_ms: age.and_then(|age| age.oldest_ms).unwrap_or(u64::MAX),
            }
        })
    }
}
