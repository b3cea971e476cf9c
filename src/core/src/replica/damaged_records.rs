//! The keys whose records a shard knows or suspects to be damaged.
//!
//! Invariant: every read finds damage on the disk itself, so an entry that does not fit here only delays a repair.

use super::layout::{object_at, partition_prefix};
use crate::limits::damage::DAMAGED_KEYS_MAX;
use crate::names::Key;
use crate::ring::partition::PartitionId;
use bytes::Bytes;
use std::cell::{Cell, RefCell};
use std::collections::BTreeSet;

/// The damaged records of a shard.
#[derive(Debug, Default)]
pub struct DamagedRecords {
    /// A read of the key has failed, and the record has not been replaced since.
    confirmed: BTreeSet<(PartitionId, Key)>,
    /// To be read again, and fetched if they are damaged.
    suspects: RefCell<BTreeSet<(PartitionId, Key)>>,
    sightings: Cell<u64>,
}

impl DamagedRecords {
    pub fn contains(&self, partition: PartitionId, key: &Key) -> bool {
        !self.confirmed.is_empty() && self.confirmed.contains(&(partition, key.clone()))
    }

    /// Whether such a key of a partition is known or suspected to be damaged.
    pub fn any_in(&self, partition: PartitionId, test: impl Fn(&Key) -> bool) -> bool {
        let suspects = self.suspects.borrow();
        let mut all = self.confirmed.iter().chain(suspects.iter());
        all.any(|(its, key)| *its == partition && test(key))
    }

    /// Grows whenever a read meets a damaged record.
    pub fn sightings(&self) -> u64 {
        self.sightings.get()
    }

    /// A read has found the item under this storage key damaged.
    pub fn report(&self, place: &Bytes) {
        if let (Some((partition, _)), Some(key)) = (partition_prefix(place), object_at(place)) {
            self.report_key(partition, key);
        }
    }

    pub fn report_key(&self, partition: PartitionId, key: Key) {
        self.sightings.update(|count| count + 1);
        let mut suspects = self.suspects.borrow_mut();
        if suspects.len() < DAMAGED_KEYS_MAX && !self.contains(partition, &key) {
            suspects.insert((partition, key));
        }
    }

    pub fn next_suspect(&self) -> Option<(PartitionId, Key)> {
        self.suspects.borrow().first().cloned()
    }

    pub fn dismiss_suspect(&self, partition: PartitionId, key: &Key) {
        self.suspects.borrow_mut().remove(&(partition, key.clone()));
    }

    /// Queues the records that are still damaged for another attempt.
    pub fn requeue(&self) {
        let mut suspects = self.suspects.borrow_mut();
        let free = DAMAGED_KEYS_MAX.saturating_sub(suspects.len());
        suspects.extend(self.confirmed.iter().take(free).cloned());
    }

    pub(super) fn count(&self) -> usize {
        self.confirmed.len()
    }

    /// The latest record always gets an entry, because its reader goes on to check or replace it. False if that evicted another.
    pub(super) fn insert(&mut self, partition: PartitionId, key: &Key) -> bool {
        let fits = self.confirmed.len() < DAMAGED_KEYS_MAX;
        if !fits {
            self.confirmed.pop_first();
        }
        self.confirmed.insert((partition, key.clone()));
        fits
    }

    pub(super) fn remove(&mut self, partition: PartitionId, key: &Key) -> bool {
        !self.confirmed.is_empty() && self.confirmed.remove(&(partition, key.clone()))
    }
}
