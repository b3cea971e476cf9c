//! When a shard looks for dead keys in its partitions, and what it has found there (law 18).
//!
//! Not in the paper. The partitions take turns in groups, so that removal is spread over the interval.
//!
//! Invariant: memory follows the number of partitions, not that of keys.

use crate::limits::REAP_GROUPS;
use crate::names::Millis;
use crate::ring::partition::PartitionId;
use std::collections::{BTreeMap, BTreeSet};
use xxhash_rust::xxh3::xxh3_64;

/// Statistics of tombstone garbage collection since the process started.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub struct Reaping {
    pub walks_finished: u64,
    pub is_walking: bool,
    /// Keys that are being attested, or that wait for the end of the horizon.
    pub pending: usize,
    /// Keys that every node attested.
    pub granted: u64,
    /// Keys that a node did not attest or did not remove.
    pub refused: u64,
}

/// Deleted and expired keys that are still stored.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub struct DeadKeyTally {
    pub keys: u64,
    /// When the oldest of them died, by the wall clock.
    pub oldest_ms: Option<u64>,
}

/// The backlog of each partition at its last visit, less what has been removed since.
#[derive(Debug, Default)]
pub struct Backlogs(BTreeMap<PartitionId, DeadKeyTally>);

/// The visits to a shard's partitions.
#[derive(Debug, Default)]
pub struct ReapWalk {
    /// 0: only on command.
    interval_ms: u64,
    next_at: Option<Millis>,
    group: usize,
    todo: BTreeSet<PartitionId>,
    /// The partitions are visited in a circle, so that none starves.
    last: Option<PartitionId>,
    /// `todo` holds the last partitions of a walk.
    is_finishing: bool,
    pub finished: u64,
}

impl DeadKeyTally {
    pub fn plus(self, other: Self) -> Self {
        Self {
            keys: self.keys + other.keys,
            oldest_ms: self.oldest_ms.into_iter().chain(other.oldest_ms).min(),
        }
    }
}

impl Backlogs {
    pub fn set(&mut self, partition: PartitionId, backlog: DeadKeyTally) {
        if backlog.keys == 0 {
            self.0.remove(&partition);
        } else {
            self.0.insert(partition, backlog);
        }
    }

    pub fn on_removed(&mut self, partition: PartitionId, removed: u64) {
        if let Some(&known) = self.0.get(&partition) {
            self.set(
                partition,
                DeadKeyTally {
                    keys: known.keys.saturating_sub(removed),
                    ..known
                },
            );
        }
    }

    pub fn total(&self) -> DeadKeyTally {
        self.0
            .values()
            .copied()
            .fold(DeadKeyTally::default(), DeadKeyTally::plus)
    }
}

impl ReapWalk {
    /// The first visit follows after half of the interval, at a time that differs by seed.
    pub fn set_interval(&mut self, now: Millis, interval_ms: u64, seed: u64) {
        self.interval_ms = interval_ms;
        let jitter_ms = xxh3_64(&seed.to_be_bytes()) % (interval_ms / REAP_GROUPS as u64 + 1);
        self.next_at = (interval_ms > 0).then(|| now.after(interval_ms / 2 + jitter_ms));
    }

    pub fn next_at(&self) -> Option<Millis> {
        self.next_at
    }

    /// Adds the next group of the shard's partitions, if it is due.
    pub fn on_time(&mut self, now: Millis, partitions: impl Iterator<Item = PartitionId>) {
        if self.next_at.is_none_or(|at| at > now) {
            return;
        }
        let partitions: Vec<_> = partitions.collect();
        let groups = partitions.len().clamp(1, REAP_GROUPS);
        self.todo
            .extend(partitions.into_iter().skip(self.group).step_by(groups));
        self.group = (self.group + 1) % groups;
        self.is_finishing |= self.group == 0;
        self.next_at = Some(now.after(self.interval_ms.div_ceil(groups as u64)));
    }

    /// Begins a whole walk now.
    pub fn begin(&mut self, partitions: impl Iterator<Item = PartitionId>) {
        self.todo.extend(partitions);
        self.is_finishing = true;
    }

    pub fn revisit(&mut self, partition: PartitionId) {
        self.todo.insert(partition);
    }

    pub fn is_idle(&self) -> bool {
        self.todo.is_empty()
    }

    /// The partition to visit, once the last visit is over.
    pub fn take_next(&mut self) -> Option<PartitionId> {
        let ahead = self
            .last
            .and_then(|last| self.todo.range(last..).find(|next| **next != last));
        self.last = ahead.or(self.todo.first()).copied();
        if self.last.is_none() && std::mem::take(&mut self.is_finishing) {
            self.finished += 1;
        }
        self.todo.take(&self.last?)
    }
}
