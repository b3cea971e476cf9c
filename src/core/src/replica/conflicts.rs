//! Scans a partition for keys that have several values. On the way it counts the usage, and completes the index of candidates.
//!
//! Dynamo 4.4. Decides nothing; a value that has expired still counts, since only a clock can tell.
//!
//! Invariant: a step is bounded in records and in bytes, like every other walk.

use super::candidates::RemovalCandidate;
use super::layout::object_at;
use super::listing::slice_range;
use super::record::Record;
use super::storage::{Storage, StorageError};
use super::store::ReplicaStore;
use super::usage::Usage;
use crate::limits::SLICE_ITEMS_MAX;
use crate::names::Key;
use crate::ring::partition::PartitionId;

/// What one step of a walk found.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct ConflictPage {
    pub keys: Vec<Key>,
    /// The key after which the next step continues; none: the partition has no more.
    pub next: Option<Key>,
}

impl<S: Storage + ?Sized> ReplicaStore<S> {
    /// The keys in conflict after `after`, as far as one step goes.
    pub fn conflicts(
        &mut self,
        partition: PartitionId,
        after: Option<&Key>,
    ) -> Result<ConflictPage, StorageError> {
        if after.is_none() {
            self.usage.on_walk_begun(partition);
        }
        let range = slice_range(partition, after, None);
        let (mut found, mut last) = (ConflictPage::default(), None);
        let mut records = Vec::new();
        let mut candidates = Vec::new();
        let is_last = self.walk(range, SLICE_ITEMS_MAX, |place, value| {
            let Some(key) = object_at(&place) else {
                return; // No put can have written this key.
            };
            last = Some(key.clone());
            // A corrupt record counts as missing; the other replicas have it.
            let object = Record::decode(value).unwrap_or_default().object;
            if object.rival_values() > 1 {
                found.keys.push(key.clone());
            }
            candidates.extend(RemovalCandidate::of(partition, &key, &object));
            let usage = Usage::new(&key, &object);
            records.push((key, usage));
        })?;
        for candidate in &candidates {
            self.ensure_indexed(candidate)?;
        }
        records.retain(|(key, _)| !self.removed().contains(key.bucket()));
        self.usage.on_walked(partition, records, is_last);
        found.next = last.filter(|_| !is_last);
        Ok(found)
    }
}
