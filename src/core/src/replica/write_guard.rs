//! Refuses writes to partitions that were handed off, to removed buckets, and to a full disk.
//!
//! The caller sets these conditions.
//!
//! Invariant: a refused write stores nothing.

use super::disk_space::DiskSpace;
use super::layout::ReplicaRole;
use super::storage::{Storage, StorageError};
use super::store::ReplicaStore;
use crate::names::Key;
use crate::ring::partition::PartitionId;

impl<S: Storage + ?Sized> ReplicaStore<S> {
    /// Sets the disk space level.
    pub fn set_room(&mut self, room: DiskSpace) {
        self.room = room;
    }

    pub fn room(&self) -> DiskSpace {
        self.room
    }

    /// Every writer calls this first: a batch that is refused here is not stored.
    pub(super) fn check_room(&self) -> Result<(), StorageError> {
        match self.room {
            DiskSpace::Exhausted => Err(StorageError::ReadOnly(
                "the disk of this node is full; free some space".to_owned(),
            )),
            DiskSpace::Ok | DiskSpace::Low => Ok(()),
        }
    }

    pub(super) fn check_open(
        &self,
        place: &ReplicaRole,
        partition: PartitionId,
        key: &Key,
    ) -> Result<(), StorageError> {
        self.check_room()?;
        if self.removed.contains(key.bucket()) {
            let reason = format!("the bucket {} was removed", key.bucket());
            return Err(StorageError::ReadOnly(reason));
        }
        match self.frozen.get(&partition) {
            Some(buckets) if *place == ReplicaRole::Home && buckets.contains(key.bucket()) => Err(
                StorageError::ReadOnly("this node has handed the partition over".to_owned()),
            ),
            _ => Ok(()),
        }
    }
}
