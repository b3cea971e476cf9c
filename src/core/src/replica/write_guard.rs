//! Refuses writes to partitions that were handed off, to removed buckets, and to a full disk.
//!
//! The caller sets these conditions.
//!
//! Invariant: a refused write stores nothing.

use super::disk_space::{DiskSpace, NEARLY_FULL};
use super::layout::ReplicaRole;
use super::record::MergeLogEntry;
use super::storage::StorageError;
use crate::bucket::removed::RemovedBuckets;
use crate::causality::object::Object;
use crate::causality::version::Version;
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

    /// The reserve of a nearly full disk is for deleting. Hints, repairs and transfers would fill it with the values that were refused.
    pub fn check_reserve(
        &self,
        before: &Object,
        after: &Object,
        merges: &[MergeLogEntry],
    ) -> Result<(), StorageError> {
        let bytes = |object: &Object| object.values().map(Version::size_bytes).sum::<usize>();
        if self.room == DiskSpace::Low
            && bytes(after) + merges.iter().map(MergeLogEntry::size_bytes).sum::<usize>()
                > bytes(before)
        {
            return Err(StorageError::ReadOnly(NEARLY_FULL.to_owned()));
        }
        Ok(())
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
