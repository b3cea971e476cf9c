//! Refuses writes to partitions that were handed off, to removed buckets, and to a full disk.
//!
//! The caller sets these conditions.
//!
//! Invariant: a refused write stores nothing.

use super::disk_space::DiskSpace;
use super::layout::ReplicaRole;
use super::storage::StorageError;
use crate::bucket::removed::RemovedBuckets;
use crate::names::{BucketName, Key};
use crate::ring::partition::PartitionId;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

/// The conditions under which a replica store refuses a write.
#[derive(Debug)]
pub(super) struct WriteGuard {
    pub room: DiskSpace,
    /// Removed buckets, whose writes are refused in every role.
    pub removed: Arc<RemovedBuckets>,
    /// Buckets of which this node takes no writes any more, by partition: it has given them away.
    pub frozen: BTreeMap<PartitionId, BTreeSet<BucketName>>,
}

impl WriteGuard {
    pub fn new() -> Self {
        Self {
            room: DiskSpace::Ok,
            removed: Arc::default(),
            frozen: BTreeMap::new(),
        }
    }

    /// Every writer calls this first: a batch that is refused here is not stored.
    pub fn check_room(&self) -> Result<(), StorageError> {
        match self.room {
            DiskSpace::Exhausted => Err(StorageError::ReadOnly(
                "the disk of this node is full; free some space".to_owned(),
            )),
            DiskSpace::Ok | DiskSpace::Low => Ok(()),
        }
    }

    pub fn check_open(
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
