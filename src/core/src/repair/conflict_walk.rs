//! The position of a shard's walk over its records, which finds the keys in conflict.
//!
//! Not in the paper. Reads nothing itself.
//!
//! Invariant: a paused walk resumes where it stopped, so conflicts that stay cannot hide those behind them.

use crate::names::Key;
use crate::ring::partition::PartitionId;
use std::collections::VecDeque;

/// One walk at a time.
#[derive(Debug, Default)]
pub struct ConflictWalk {
    /// Partitions still to be read, and the position in the first.
    partitions: VecDeque<PartitionId>,
    after: Option<Key>,
    is_paused: bool,
    has_ended_before: bool,
}

impl ConflictWalk {
    pub fn begin(&mut self, partitions: impl Iterator<Item = PartitionId>) {
        self.partitions = partitions.collect();
        self.after = None;
        self.is_paused = false;
    }

    /// Whether some of the partition is still to be read.
    pub fn awaits(&self, partition: PartitionId) -> bool {
        self.partitions.contains(&partition)
    }

    pub fn include(&mut self, partition: PartitionId) {
        if !self.awaits(partition) {
            self.partitions.push_back(partition);
        }
    }

    /// Leaves a partition out of a walk that has not read anything yet.
    pub fn skip(&mut self, partition: PartitionId) {
        if let Some(index) = self.partitions.iter().position(|next| *next == partition) {
            self.partitions.remove(index);
        }
        self.has_ended_before |= self.is_over();
    }

    pub fn is_over(&self) -> bool {
        self.partitions.is_empty()
    }

    pub fn is_running(&self) -> bool {
        !self.is_over() && !self.is_paused
    }

    /// Where to read next, while it runs.
    pub fn place(&self) -> Option<(PartitionId, Option<Key>)> {
        let partition = *self.partitions.front()?;
        (!self.is_paused).then(|| (partition, self.after.clone()))
    }

    /// Moves behind this key, or without one to the next partition.
    pub fn advance(&mut self, after: Option<Key>) {
        self.after = after;
        if self.after.is_none() {
            self.partitions.pop_front();
            self.has_ended_before |= self.is_over();
        }
    }

    /// Returns whether it has paused. The first walk never does, because it also counts the buckets' usage.
    pub fn try_pause(&mut self) -> bool {
        self.is_paused = self.has_ended_before;
        self.is_paused
    }

    pub fn resume(&mut self) {
        self.is_paused = false;
    }
}
