//! Counts, finds and deletes the hints that a node keeps for other nodes (Dynamo 4.6).
//!
//! A hint is a record like a copy, in a range of its own. Does not decide when it is handed over.
//!
//! Invariant: a hint is deleted only if it has not changed since it was sent.

use super::hint_index::{HintIndex, HintUpdate};
use super::layout::{
    ReplicaRole, behind, decode_hint_key, hint_key, hint_range, hints_after, hints_range,
    retained_range,
};
use super::record::{MergeLogEntry, Record};
use super::storage::{Batch, Storage, StorageError};
use super::store::ReplicaStore;
use crate::causality::object::Object;
use crate::limits::HINT_SLICE_ITEMS;
use crate::limits::versions::RETAINED_MERGES_READ_MAX;
use crate::names::{Key, NodeId};
use crate::ring::partition::PartitionId;
use bytes::Bytes;
use std::collections::BTreeSet;

/// A hint as it is stored.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Hint {
    pub home: NodeId,
    pub partition: PartitionId,
    pub key: Key,
    pub object: Object,
    /// The record as it was read.
    pub bytes: Bytes,
}

impl<S: Storage + ?Sized> ReplicaStore<S> {
    pub fn hint_index(&self) -> &HintIndex {
        &self.hint_index
    }

    pub fn set_hints_max(&mut self, count: usize, bytes: usize) {
        self.hint_index.set_max(count, bytes);
    }

    pub fn note_hint_dropped(&mut self) {
        self.counters.hints_dropped += 1;
    }

    /// Everything that this node knows of a key: its own copy, and its hints.
    pub fn known(&mut self, partition: PartitionId, key: &Key) -> Result<Object, StorageError> {
        let mut object = self.record(partition, key)?.object;
        for home in self.hint_index.possible_homes() {
            let place = ReplicaRole::Hint(home);
            object.sync(self.record_at(&place, partition, key)?.object);
        }
        Ok(object)
    }

    /// The hint index update for a hint of this size; refused beyond the quota.
    pub(super) fn admit_hint(
        &mut self,
        place: &ReplicaRole,
        partition: PartitionId,
        key: &Key,
        bytes: usize,
    ) -> Result<Option<HintUpdate>, StorageError> {
        let ReplicaRole::Hint(home) = place else {
            return Ok(None);
        };
        let entry = HintUpdate {
            home: home.clone(),
            partition,
            had: self.hint_bytes(home, partition, key)?.map(|had| had.len()),
            has: Some(bytes),
        };
        if !self.hint_index.admits(&entry) {
            self.note_hint_dropped();
            let reason = "it keeps as many hints as it may";
            return Err(StorageError::ReadOnly(reason.to_owned()));
        }
        Ok(Some(entry))
    }

    fn hint_bytes(
        &self,
        home: &NodeId,
        partition: PartitionId,
        key: &Key,
    ) -> Result<Option<Bytes>, StorageError> {
        match self.storage.get(&hint_key(home, partition, key)) {
            Err(StorageError::Corrupt(_)) => Ok(None),
            other => other,
        }
    }

    /// Counts some of the hints that an earlier process left, from `from` on. Returns where to continue.
    pub fn count_hints(
        &mut self,
        from: Option<Bytes>,
        serves: impl Fn(PartitionId) -> bool,
    ) -> Result<Option<Bytes>, StorageError> {
        let mut range = hints_range();
        if let Some(from) = from {
            range.start = from;
        }
        let items = self.storage.scan(range, HINT_SLICE_ITEMS)?;
        let is_last = items.len() < HINT_SLICE_ITEMS;
        let mut next = None;
        for (place, bytes) in items {
            next = Some(behind(&place));
            let Ok((home, partition, _)) = decode_hint_key(&place) else {
                continue;
            };
            if !serves(partition) {
                return Ok(Some(hints_after(&home, partition))); // Another shard counts those.
            }
            self.hint_index.enter(HintUpdate {
                home,
                partition,
                had: None,
                has: Some(bytes.len()),
            });
        }
        Ok(next.filter(|_| !is_last))
    }

    /// The next hints for a node, from `from` on; an empty answer means that there are no more after it.
    pub fn hints_for(
        &mut self,
        home: &NodeId,
        from: Option<Bytes>,
        items_max: usize,
    ) -> Result<Vec<Hint>, StorageError> {
        let mut unreadable = Vec::new();
        let hints = self.read_hints(home, from, items_max, &mut unreadable);
        for partition in unreadable {
            self.hint_index.strike(home, partition);
            self.attestations.strike_all(partition);
        }
        hints
    }

    /// Tries the reads of `hints_for` and `retained_with`.
    pub fn probe_hints_for(&self, home: &NodeId, from: Option<Bytes>, items_max: usize) {
        for hint in self
            .read_hints(home, from, items_max, &mut Vec::new())
            .unwrap_or_default()
        {
            self.probe_log(hint.partition, &hint.key, false);
        }
    }

    /// Tries the reads that compare a slice of hints with this node's own copies, and forget them.
    pub fn probe_shedding(&self, home: &NodeId, from: Option<Bytes>) {
        let hints = self.read_hints(home, from, HINT_SLICE_ITEMS, &mut Vec::new());
        for hint in hints.unwrap_or_default() {
            self.probe_record(hint.partition, &hint.key);
            self.probe_forgetting(&hint);
        }
    }

    /// Tries the reads of `forget_hint`.
    pub fn probe_forgetting(&self, hint: &Hint) {
        drop(self.hint_bytes(&hint.home, hint.partition, &hint.key));
        if self.has_merges(hint.partition, hint.key.bucket()) == Ok(true) {
            self.probe_key(&ReplicaRole::Home, hint.partition, &hint.key, false);
        }
    }

    fn read_hints(
        &self,
        home: &NodeId,
        from: Option<Bytes>,
        items_max: usize,
        unreadable: &mut Vec<PartitionId>,
    ) -> Result<Vec<Hint>, StorageError> {
        let mut partition = match &from {
            Some(from) => decode_hint_key(from).map_or(PartitionId(0), |(_, found, _)| found),
            None => PartitionId(0),
        };
        let room = items_max.min(HINT_SLICE_ITEMS);
        let mut hints = Vec::new();
        while let Some(found) = self.hint_index.next_partition(home, partition)
            && hints.len() < room
        {
            let whole = hint_range(home, found);
            let start = from.as_deref().map(behind);
            let start = start.filter(|start| whole.contains(start));
            let range = start.clone().unwrap_or(whole.start)..whole.end;
            let items = self.storage.scan(range, room - hints.len())?;
            if items.is_empty() && start.is_none() {
                unreadable.push(found);
            }
            hints.extend(items.into_iter().filter_map(decode));
            let Some(next) = found.0.checked_add(1) else {
                break;
            };
            partition = PartitionId(next);
        }
        Ok(hints)
    }

    /// Deletes a hint that its home has, unless it has changed since. Returns whether it is gone.
    pub fn forget_hint(&mut self, hint: &Hint) -> Result<bool, StorageError> {
        let Hint {
            home,
            partition,
            key,
            bytes,
            ..
        } = hint;
        let stored = self.hint_bytes(home, *partition, key)?;
        if stored.as_ref() != Some(bytes) {
            return Ok(stored.is_none());
        }
        let mut batch = Batch::default();
        batch.delete(hint_key(home, *partition, key));
        if self.has_merges(*partition, key.bucket())? && !self.keeps_besides(hint)? {
            let range = retained_range(*partition, key);
            let retained = self.storage.scan(range, RETAINED_MERGES_READ_MAX)?;
            retained
                .into_iter()
                .for_each(|(place, _)| batch.delete(place));
        }
        self.attestations.strike(*partition, key);
        self.delete(batch)?;
        self.hint_index.enter(HintUpdate {
            home: home.clone(),
            partition: *partition,
            had: Some(bytes.len()),
            has: None,
        });
        Ok(true)
    }

    /// Lets the tombstone of an expired value replace that value in this node's hints too. A hint that stays only takes space.
    pub fn release_hints(&mut self, partition: PartitionId, key: &Key, tombstone: &Object) {
        for home in Vec::from_iter(self.hint_index.homes_in(partition).cloned()) {
            if let Ok(Some(_)) = self.hint_bytes(&home, partition, key) {
                drop(self.write(
                    &ReplicaRole::Hint(home),
                    partition,
                    key,
                    tombstone.clone(),
                    &[],
                ));
            }
        }
    }

    /// Whether anything else of the key is kept here, so that its merge log has to stay.
    fn keeps_besides(&mut self, hint: &Hint) -> Result<bool, StorageError> {
        let (partition, key) = (hint.partition, &hint.key);
        let homes: BTreeSet<NodeId> = self.hint_index.possible_homes();
        let others = homes.into_iter().filter(|home| *home != hint.home);
        let places: Vec<ReplicaRole> = others
            .map(ReplicaRole::Hint)
            .chain([ReplicaRole::Home])
            .collect();
        for place in places {
            if self.record_at(&place, partition, key)? != Record::default() {
                return Ok(true);
            }
        }
        Ok(false)
    }

    /// The merge log entries of a hint's key, for its home.
    pub fn retained_with(&mut self, hint: &Hint) -> Result<Vec<MergeLogEntry>, StorageError> {
        let merges = self.retained(hint.partition, &hint.key)?;
        Ok(self.without_expired(hint.partition, &hint.key, merges))
    }
}

fn decode((place, bytes): (Bytes, Bytes)) -> Option<Hint> {
    let (home, partition, key) = decode_hint_key(&place).ok()?;
    let record = Record::decode(bytes.clone()).ok()?;
    Some(Hint {
        home,
        partition,
        key,
        object: record.object,
        bytes,
    })
}
