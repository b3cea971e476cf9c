//! Tracks which of this node's own records are damaged, so that reads fail and a repair starts (invariant 17).
//!
//! Fetches nothing; `machine::background::mending` does. Hints and merge log entries confirm no absence, so a damaged one counts
//! as missing.
//!
//! Invariant: reading a damaged record again does not rebuild its tree again.

use super::damaged_records::DamagedRecords;
use super::fingerprint::TreeUpdate;
use super::storage::{Storage, StorageError};
use super::store::ReplicaStore;
use crate::names::Key;
use crate::ring::partition::PartitionId;
use bytes::Bytes;

impl<S: Storage + ?Sized> ReplicaStore<S> {
    /// Whether a record is known to be damaged, and has not been replaced yet.
    pub fn has_damage(&self) -> bool {
        self.damage.count() > 0
    }

    pub fn damage(&self) -> &DamagedRecords {
        &self.damage
    }

    /// The engine has found the item under this storage key damaged.
    pub fn on_damage(&mut self, place: &Bytes) {
        self.storage.on_damage(place);
        self.damage.report(place);
    }

    /// Fails if the record that was just read is empty because it is damaged.
    pub fn check_intact(&self, partition: PartitionId, key: &Key) -> Result<(), StorageError> {
        if self.damage.contains(partition, key) {
            return Err(StorageError::Corrupt(key.to_string()));
        }
        Ok(())
    }

    pub(super) fn confirm_damage(&mut self, partition: PartitionId, key: &Key) {
        self.damage.report_key(partition, key.clone());
        if self.damage.contains(partition, key) {
            return;
        }
        self.counters.checksum_errors += 1;
        // After an eviction, a rebuild would report the evicted record, which would start the next rebuild.
        if self.damage.insert(partition, key) {
            self.noted.push(TreeUpdate::Doubtful(partition));
        }
    }

    /// The record is readable or gone. If it was damaged, it is unknown what the tree counts for it.
    pub(super) fn clear_damage(&mut self, partition: PartitionId, key: &Key) {
        if self.damage.remove(partition, key) {
            self.noted.push(TreeUpdate::Doubtful(partition));
        }
    }
}
