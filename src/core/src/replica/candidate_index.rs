//! The index of the records that tombstone collection may remove, so that it finds them without reading live data (law 18).
//!
//! The index is derived: an entry is checked against its record before use, and the first walk of a process adds missing ones.
//! An entry is written before its record and deleted after it, each in a batch of its own, which spares sled's journal.
//!
//! Invariant: each write of a removable record first renews the stamp in its entry.

use super::attestations::STAMP_BYTES;
use super::candidates::{CandidatePage, Removable, RemovalCandidate};
use super::layout::behind;
use super::storage::{Batch, Storage, StorageError};
use super::store::ReplicaStore;
use crate::causality::object::Object;
use crate::names::Key;
use crate::ring::partition::PartitionId;
use bytes::Bytes;

impl<S: Storage + ?Sized> ReplicaStore<S> {
    /// The entries from `from` on, without those that expire after `expired_by_ms`.
    pub fn candidates(
        &self,
        partition: PartitionId,
        from: Bytes,
        expired_by_ms: u64,
        items_max: usize,
    ) -> Result<CandidatePage, StorageError> {
        let end = Removable::Expiring(expired_by_ms.saturating_add(1)).start(partition);
        if from >= end {
            return Ok(CandidatePage::default());
        }
        let items = self.storage.scan(from..end, items_max)?;
        Ok(CandidatePage {
            next: items
                .last()
                .filter(|_| items.len() == items_max)
                .map(|(place, _)| behind(place)),
            entries: items
                .into_iter()
                .filter_map(|(place, stamp)| Some((RemovalCandidate::at(&place)?, stamp)))
                .collect(),
        })
    }

    /// The object that an entry stands for. An outdated entry is deleted.
    pub fn verify(&mut self, candidate: &RemovalCandidate) -> Result<Option<Object>, StorageError> {
        let object = self.record(candidate.partition, &candidate.key)?.object;
        if Removable::of(&object) == Some(candidate.removable) {
            return Ok(Some(object));
        }
        // A stored index may list it as deleted.
        if let Some(removable @ Removable::IdleActors) = Removable::of(&object) {
            self.index(&RemovalCandidate {
                removable,
                ..candidate.clone()
            })?;
        }
        self.unindex(candidate);
        Ok(None)
    }

    /// Writes an entry with a fresh stamp.
    pub fn index(&mut self, candidate: &RemovalCandidate) -> Result<(), StorageError> {
        let mut batch = Batch::default();
        batch.put(candidate.place(), self.attestations.stamp());
        self.counters.candidates_indexed += 1;
        self.apply_guarded(batch)
    }

    /// Notes the time of a key's last merge behind its stamp, so that the record is left alone while its merge log is retained.
    pub fn note_last_merge(&mut self, candidate: &RemovalCandidate) -> Result<(), StorageError> {
        let merges = self.retained(candidate.partition, &candidate.key)?;
        let Some(last_ms) = merges.iter().map(|merge| merge.merged_at_ms).max() else {
            return Ok(());
        };
        let mut stamp = self.ensure_indexed(candidate)?;
        stamp.truncate(STAMP_BYTES);
        let mut batch = Batch::default();
        batch.put(
            candidate.place(),
            [&stamp[..], &last_ms.to_be_bytes()].concat().into(),
        );
        self.apply_guarded(batch)
    }

    /// Whether an entry says that its key's merge log is still retained.
    pub fn is_retained(&self, key: &Key, stamp: &[u8], wall_ms: u64) -> bool {
        let last_ms = stamp
            .get(STAMP_BYTES..)
            .and_then(<[u8]>::first_chunk)
            .copied()
            .map(u64::from_be_bytes);
        last_ms
            .is_some_and(|last_ms| wall_ms.saturating_sub(last_ms) <= self.retention_of(key).age_ms)
    }

    /// The stamp of an entry, which is written first if it is missing or damaged.
    pub(super) fn ensure_indexed(
        &mut self,
        candidate: &RemovalCandidate,
    ) -> Result<Bytes, StorageError> {
        match self.storage.get(&candidate.place()) {
            Ok(Some(stamp)) => Ok(stamp),
            Ok(None) | Err(StorageError::Corrupt(_)) => {
                self.index(candidate).map(|()| self.attestations.stamp())
            }
            Err(error) => Err(error),
        }
    }

    pub(super) fn unindex(&mut self, candidate: &RemovalCandidate) {
        let mut batch = Batch::default();
        batch.delete(candidate.place());
        drop(self.apply_guarded(batch)); // An entry that stays is found by `verify`.
    }
}
