//! The index of the records that tombstone collection may remove, so that it finds them without reading live data (law 18).
//!
//! The index is derived: an entry is checked against its record before use, and the first walk of a process adds missing ones. So
//! an earlier release may ignore it. An entry is written before its record and deleted after it, each in a batch of its own, which
//! spares sled's journal.
//!
//! Invariant: each write of a removable record first renews the stamp in its entry.

use super::attestations::STAMP_BYTES;
use super::layout::{candidate_at, candidate_key, candidate_prefix};
use super::listing::behind;
use super::storage::{Batch, Storage, StorageError};
use super::store::ReplicaStore;
use crate::causality::object::Object;
use crate::limits::ACTORS_RETIRE_FROM;
use crate::names::Key;
use crate::ring::partition::PartitionId;
use bytes::Bytes;

/// What can be removed of an object. It depends only on the object, so all nodes agree on it.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Removable {
    /// All of it: only tombstones are left. The time of the last only orders the index.
    Deleted(u64),
    /// Actors without a version, when there are too many.
    IdleActors,
    /// All of it, once this time has passed.
    Expiring(u64),
}

/// An entry of the index.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Candidate {
    pub partition: PartitionId,
    pub key: Key,
    pub removable: Removable,
}

/// Consecutive entries, with their stamps.
#[derive(Debug, Default)]
pub struct CandidatePage {
    pub entries: Vec<(Candidate, Bytes)>,
    /// Where to continue; none at the end.
    pub next: Option<Bytes>,
}

impl Removable {
    pub fn of(object: &Object) -> Option<Self> {
        if object.is_empty() {
            return None;
        }
        if object.values().next().is_none() {
            let times = object.versions().map(|(_, version)| version.written_at_ms);
            return Some(Self::Deleted(times.max().unwrap_or(0)));
        }
        if object.actors() > ACTORS_RETIRE_FROM && object.has_idle_actors() {
            return Some(Self::IdleActors);
        }
        object
            .values()
            .try_fold(0, |last, version| Some(version.expires_at_ms?.max(last)))
            .map(Self::Expiring)
    }

    /// When the key was deleted, or expires.
    pub fn dead_since_ms(self) -> Option<u64> {
        match self {
            Self::Deleted(time) | Self::Expiring(time) => Some(time),
            Self::IdleActors => None,
        }
    }

    /// Where the entries from this one on begin.
    pub fn start(self, partition: PartitionId) -> Bytes {
        candidate_prefix(partition, self.rank()).into()
    }

    fn rank(self) -> (u8, u64) {
        match self {
            Self::Deleted(time) => (0, time),
            Self::IdleActors => (1, 0),
            Self::Expiring(time) => (2, time),
        }
    }
}

impl Candidate {
    pub fn of(partition: PartitionId, key: &Key, object: &Object) -> Option<Self> {
        Removable::of(object).map(|removable| Self {
            partition,
            key: key.clone(),
            removable,
        })
    }

    /// The entry with this storage key.
    pub fn at(place: &Bytes) -> Option<Self> {
        let (partition, rank, key) = candidate_at(place)?;
        let removable = match rank {
            (0, time) => Removable::Deleted(time),
            (1, 0) => Removable::IdleActors,
            (2, time) => Removable::Expiring(time),
            _ => return None,
        };
        Some(Self {
            partition,
            key,
            removable,
        })
    }

    pub fn place(&self) -> Bytes {
        candidate_key(self.partition, self.removable.rank(), &self.key)
    }
}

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
                .filter_map(|(place, stamp)| Some((Candidate::at(&place)?, stamp)))
                .collect(),
        })
    }

    /// The object that an entry stands for. An outdated entry is deleted.
    pub fn verify(&mut self, candidate: &Candidate) -> Result<Option<Object>, StorageError> {
        let object = self.record(candidate.partition, &candidate.key)?.object;
        if Removable::of(&object) == Some(candidate.removable) {
            return Ok(Some(object));
        }
        self.unindex(candidate);
        Ok(None)
    }

    /// Writes an entry with a fresh stamp.
    pub fn index(&mut self, candidate: &Candidate) -> Result<(), StorageError> {
        let mut batch = Batch::default();
        batch.put(candidate.place(), self.attestations.stamp());
        self.counters.candidates_indexed += 1;
        self.apply_guarded(batch)
    }

    /// Notes the time of a key's last merge behind its stamp, so that the record is left alone while its merge log is retained.
    pub fn note_last_merge(&mut self, candidate: &Candidate) -> Result<(), StorageError> {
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
    pub(super) fn ensure_indexed(&mut self, candidate: &Candidate) -> Result<Bytes, StorageError> {
        match self.storage.get(&candidate.place()) {
            Ok(Some(stamp)) => Ok(stamp),
            Ok(None) | Err(StorageError::Corrupt(_)) => {
                self.index(candidate).map(|()| self.attestations.stamp())
            }
            Err(error) => Err(error),
        }
    }

    pub(super) fn unindex(&mut self, candidate: &Candidate) {
        let mut batch = Batch::default();
        batch.delete(candidate.place());
        drop(self.apply_guarded(batch)); // An entry that stays is found by `verify`.
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::names::BucketName;

    #[test]
    fn stored_form_stays_as_it_is() {
        let key = Key::new(BucketName::new("b").unwrap(), "key".into()).unwrap();
        for (removable, golden) in [
            (
                Removable::Deleted(7),
                b"x\0\x05\0\0\0\0\0\0\0\0\x07\x01bkey",
            ),
            (
                Removable::IdleActors,
                b"x\0\x05\x01\0\0\0\0\0\0\0\0\x01bkey",
            ),
            (
                Removable::Expiring(258),
                b"x\0\x05\x02\0\0\0\0\0\0\x01\x02\x01bkey",
            ),
        ] {
            let candidate = Candidate {
                partition: PartitionId(5),
                key: key.clone(),
                removable,
            };
            let place = candidate.place();
            assert_eq!(place, golden[..]);
            assert_eq!(Candidate::at(&place), Some(candidate));
            assert!((0..15).all(|end| Candidate::at(&place.slice(..end)).is_none()));
        }
    }
}
