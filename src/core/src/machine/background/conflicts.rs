//! Counts the keys of a shard that have several values, for the metrics.
//!
//! Every write reports its key, and a walk over the records finds the others. The first walk also counts the buckets' usage and
//! completes the index of dead keys. Nothing is merged: under a new dot, a merge would bring back what a client who had seen its inputs
//! removes later (invariant 9).
//!
//! Invariant: the table is bounded, and a full one costs no further walk until half of it is free again.

use super::turn::TurnOutcome;
use crate::limits::{CONFLICTS_KNOWN_MAX, KEYS_KNOWN_BYTES_MAX, WALK_RETRY_MS};
use crate::machine::context::ShardContext;
use crate::names::{BucketName, Key, Millis};
use crate::repair::admission::WorkKind;
use crate::replica::conflicts::ConflictPage;
use crate::replica::disk::waiter::DiskWaiter;
use crate::replica::key_table::KeyTable;
use crate::ring::partition::PartitionId;
use std::collections::{BTreeMap, BTreeSet, VecDeque};

/// The keys of a shard that have siblings, as far as there is room for them.
#[derive(Debug)]
pub struct KnownConflicts {
    known: KeyTable<()>,
    /// Some keys may not have fitted.
    has_overflowed: bool,
    /// The partitions that the walk has yet to read, and its position in the first.
    ahead: VecDeque<PartitionId>,
    after: Option<Key>,
    /// The partitions in which a slice could not be read, and when to try them again.
    unread: BTreeSet<PartitionId>,
    retry_at: Option<Millis>,
}

impl Default for KnownConflicts {
    fn default() -> Self {
        Self {
            known: KeyTable::with_room(CONFLICTS_KNOWN_MAX, KEYS_KNOWN_BYTES_MAX),
            has_overflowed: false,
            ahead: VecDeque::new(),
            after: None,
            unread: BTreeSet::new(),
            retry_at: None,
        }
    }
}

impl KnownConflicts {
    pub fn count(&self) -> u64 {
        self.known.len() as u64
    }

    pub fn keys(&self) -> impl Iterator<Item = &Key> {
        self.known.keys()
    }

    pub fn by_bucket(&self) -> BTreeMap<BucketName, u64> {
        let mut counts = BTreeMap::new();
        for key in self.keys() {
            *counts.entry(key.bucket().clone()).or_insert(0) += 1;
        }
        counts
    }

    /// This node's record of a key now has so many values.
    pub fn on_changed(&mut self, key: &Key, values: usize) {
        if values <= 1 {
            self.known.remove(key);
        } else if !self.known.is_full() {
            self.known.insert(key.clone(), ());
        } else if !self.known.contains(key) {
            self.has_overflowed = true;
        }
    }

    /// Starts a walk over all partitions.
    pub fn walk(&mut self, cx: &ShardContext) {
        self.ahead = cx.view.partitions().collect();
        self.after = None;
        self.has_overflowed = false;
    }

    pub fn walk_again(&mut self, partition: PartitionId) {
        if !self.ahead.contains(&partition) {
            self.ahead.push_back(partition);
        }
    }

    /// Whether a walk has read every record.
    pub fn is_complete(&self) -> bool {
        self.ahead.is_empty() && self.unread.is_empty()
    }

    pub fn is_complete_for(&self, partition: PartitionId) -> bool {
        !self.ahead.contains(&partition) && !self.unread.contains(&partition)
    }

    /// Takes the keys that an earlier process knew, in place of the first walk.
    pub fn restore(&mut self, keys: &[Key]) {
        self.ahead.clear();
        self.add_restored(keys);
    }

    /// The same for one partition, before the first walk has read anything.
    pub fn restore_partition(&mut self, partition: PartitionId, keys: &BTreeSet<Key>) {
        self.ahead.retain(|next| *next != partition);
        self.add_restored(keys);
    }

    pub fn next_deadline(&self) -> Option<Millis> {
        self.wants_walk().then_some(Millis(0))
    }

    /// Reads one slice of the records. `Idle` means that the walk is over, or waits for the disk.
    pub fn turn(&mut self, cx: &mut ShardContext) -> TurnOutcome {
        if self.ahead.is_empty()
            && self
                .retry_at
                .take_if(|at| *at <= cx.now.monotonic)
                .is_some()
        {
            self.ahead.extend(std::mem::take(&mut self.unread));
        }
        if self.wants_walk() {
            self.walk(cx);
        }
        let Some(&partition) = self.ahead.front() else {
            return TurnOutcome::Idle;
        };
        if !cx.permit_reading(WorkKind::Merges, &DiskWaiter::Conflicts) {
            return TurnOutcome::Throttled;
        }
        let after = self.after.as_ref();
        if !cx.is_loaded(&DiskWaiter::Conflicts, || {
            cx.store.probe_conflicts(partition, after)
        }) {
            return TurnOutcome::Idle;
        }
        // After a failure, the partition's dead keys may be missing from the index.
        let found = cx.store.conflicts(partition, after).unwrap_or_else(|_| {
            self.unread.insert(partition);
            self.retry_at = Some(cx.now.monotonic.after(WALK_RETRY_MS));
            ConflictPage::default()
        });
        found.keys.iter().for_each(|key| self.on_changed(key, 2));
        self.after = found.next;
        if self.after.is_none() {
            self.ahead.pop_front();
        }
        if self.ahead.is_empty() {
            TurnOutcome::Idle
        } else {
            TurnOutcome::Progressed
        }
    }

    fn wants_walk(&self) -> bool {
        self.ahead.is_empty() && self.has_overflowed && self.known.is_half_empty()
    }

    /// What is saved does not say whether the table had overflowed. If it had, at least half of it is in use.
    fn add_restored<'a>(&mut self, keys: impl IntoIterator<Item = &'a Key>) {
        keys.into_iter().for_each(|key| self.on_changed(key, 2));
        self.has_overflowed |= !self.known.is_half_empty();
    }
}
