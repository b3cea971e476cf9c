//! Removes data from a replica once all nodes have attested it: tombstones, expired values, and actors without versions.
//!
//! Not in the paper, which never says what becomes of a delete; its own truncation of clocks (4.4) is not followed, because a
//! truncated clock misstates causality. Does not decide when: `repair::tombstone_gc` proves that it is time.
//!
//! Invariant: a record is removed only if it is exactly the object that was attested, and never a version that holds a value
//! unless its time has passed by the clock of every node.

use super::fingerprint::fingerprint;
use super::layout::{ReplicaRole, hint_key, object_at, object_key, object_range, retained_key};
use super::listing::behind;
use super::record::{MergeLogEntry, Record};
use super::storage::{Batch, Storage, StorageError};
use super::store::{Removal, ReplicaStore};
use super::usage::Usage;
use crate::causality::object::Object;
use crate::limits::{
    ACTORS_RETIRE_FROM, CLOCK_SKEW_MS_MAX, REAP_BATCH_MAX, SLICE_BYTES, SLICE_CHUNK_ITEMS,
    SLICE_ITEMS_MAX,
};
use crate::names::{Key, Now};
use crate::ring::partition::PartitionId;
use bytes::Bytes;

/// The result of scanning some records of a partition.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct Survey {
    /// Keys with data that is removable regardless of time, with the fingerprints of their objects.
    pub found: Vec<(Key, u128)>,
    /// Keys whose values have all expired, by this node's clock.
    pub expired: Vec<(Key, u128)>,
    /// When the last of those expired.
    pub expired_at_ms: u64,
    /// Where to continue; none at the end of the partition.
    pub next: Option<Bytes>,
}

/// The removable part of an object. It depends only on the object, so all attesting nodes agree on it.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Removable {
    /// All of it: only tombstones are left.
    Deleted,
    /// Actors without a version, when there are too many.
    IdleActors,
    /// All of it, once this time has passed: no value lasts for longer.
    Expiring(u64),
    Nothing,
}

impl Removable {
    fn of(object: &Object) -> Self {
        let times = object.values().map(|version| version.expires_at_ms);
        let has_idle = object.actors() > ACTORS_RETIRE_FROM && object.has_idle_actors();
        match times.collect::<Option<Vec<u64>>>() {
            _ if object.is_empty() => Self::Nothing,
            Some(times) if times.is_empty() => Self::Deleted,
            _ if has_idle => Self::IdleActors,
            Some(times) => Self::Expiring(times.into_iter().max().unwrap_or(u64::MAX)),
            None => Self::Nothing,
        }
    }
}

/// Whether a value expired long enough before this wall-clock time that no clock within the allowed skew still shows it.
pub fn is_long_expired(expired_at_ms: u64, wall_ms: u64) -> bool {
    expired_at_ms <= wall_ms.saturating_sub(CLOCK_SKEW_MS_MAX)
}

/// Nothing but tombstones.
pub fn is_deleted(object: &Object) -> bool {
    !object.is_empty() && object.values().next().is_none()
}

impl Survey {
    fn note(&mut self, key: Key, object: &Object, wall_ms: u64) {
        match Removable::of(object) {
            Removable::Deleted | Removable::IdleActors => {
                let fingerprint = fingerprint(&key, object);
                self.found.push((key, fingerprint));
            }
            Removable::Expiring(at_ms) if is_long_expired(at_ms, wall_ms) => {
                let fingerprint = fingerprint(&key, object);
                self.expired_at_ms = self.expired_at_ms.max(at_ms);
                self.expired.push((key, fingerprint));
            }
            Removable::Expiring(_) | Removable::Nothing => {}
        }
    }
}

impl<S: Storage + ?Sized> ReplicaStore<S> {
    /// Looks for removable data, in a bounded number of records from `from` on.
    pub fn survey(
        &self,
        partition: PartitionId,
        from: Option<Bytes>,
        wall_ms: u64,
    ) -> Result<Survey, StorageError> {
        let mut range = object_range(partition);
        if let Some(from) = from {
            range.start = from;
        }
        let mut survey = Survey::default();
        let (mut seen, mut bytes) = (0, 0);
        while seen < SLICE_ITEMS_MAX
            && bytes < SLICE_BYTES
            && survey.found.len().max(survey.expired.len()) + SLICE_CHUNK_ITEMS <= REAP_BATCH_MAX
        {
            let items = self.storage().scan(range.clone(), SLICE_CHUNK_ITEMS)?;
            let is_last = items.len() < SLICE_CHUNK_ITEMS;
            for (place, value) in items {
                seen += 1;
                bytes += value.len();
                range.start = behind(&place);
                if let (Some(key), Ok(record)) = (object_at(&place), Record::decode(value)) {
                    survey.note(key, &record.object, wall_ms);
                }
            }
            if is_last {
                return Ok(survey);
            }
        }
        survey.next = Some(range.start);
        Ok(survey)
    }

    /// Attests that this node has only this object for a key: its own copy, if it must keep one, and no hint. The node then
    /// watches the key. Returns the attestation's age in milliseconds; none if it does not attest.
    pub fn attest(
        &mut self,
        partition: PartitionId,
        (key, fingerprint): (&Key, u128),
        is_primary: bool,
        now: Now,
    ) -> Option<u64> {
        if !self.holds_only(partition, (key, fingerprint), is_primary, now) {
            self.attestations().strike(key);
            return None;
        }
        self.attestations().give(key, fingerprint, now)
    }

    fn holds_only(
        &self,
        partition: PartitionId,
        (key, wanted): (&Key, u128),
        is_primary: bool,
        now: Now,
    ) -> bool {
        let is_hinted = |home| {
            let hint = self.storage().get(&hint_key(home, partition, key));
            !matches!(hint, Ok(None)) // An unreadable item may be a hint.
        };
        // A hint of a write in doubt is not counted, and may be there.
        if wanted == 0 || self.hint_index().possible_homes().iter().any(is_hinted) {
            return false;
        }
        let object = match self.storage().get(&object_key(partition, key)) {
            Ok(None) => return !is_primary,
            Ok(Some(bytes)) => match Record::decode(bytes) {
                Ok(record) => record.object,
                Err(_) => return false,
            },
            Err(_) => return false,
        };
        let may_go = match Removable::of(&object) {
            Removable::Deleted => self.is_past_retention(partition, key, now),
            Removable::Expiring(at_ms) => {
                is_long_expired(at_ms, now.wall_ms) && self.is_past_retention(partition, key, now)
            }
            Removable::IdleActors | Removable::Nothing => true,
        };
        may_go && fingerprint(key, &object) == wanted
    }

    /// Merge log entries stay available until their retention ends.
    fn is_past_retention(&self, partition: PartitionId, key: &Key, now: Now) -> bool {
        let age_ms = self.retention_of(key).age_ms;
        let is_over =
            |merge: &MergeLogEntry| now.wall_ms.saturating_sub(merge.merged_at_ms) > age_ms;
        match self.retained(partition, key) {
            Ok(retained) => retained.iter().all(is_over),
            Err(_) => false,
        }
    }

    /// Removes the collectable data from the record of a key, if it is still this object. Returns whether it did.
    pub fn reap(
        &mut self,
        partition: PartitionId,
        key: &Key,
        wanted: u128,
        now: Now,
    ) -> Result<bool, StorageError> {
        let mut record = self.record(partition, key)?;
        if wanted == 0 || fingerprint(key, &record.object) != wanted {
            return Ok(false);
        }
        let before = self.tree_number(partition, key, &record.object)?;
        let mut batch = Batch::default();
        let place = ReplicaRole::Home.storage_key(partition, key);
        let is_whole = match Removable::of(&record.object) {
            Removable::Deleted => true,
            Removable::Expiring(at_ms) if !is_long_expired(at_ms, now.wall_ms) => return Ok(false),
            Removable::Expiring(_) => true,
            Removable::IdleActors | Removable::Nothing => false,
        };
        let mut retired = 0;
        if is_whole {
            if !self.is_past_retention(partition, key, now) {
                return Ok(false);
            }
            batch.delete(place);
            for replaced in self.retained(partition, key)? {
                batch.delete(retained_key(partition, key, replaced.dot));
            }
        } else {
            let gone = record.object.retire_idle_actors();
            retired = gone.len();
            if retired == 0 {
                return Ok(false);
            }
            // Never write under an actor that other nodes have retired.
            record.header = record.header.filter(|actor| !gone.contains(actor));
            batch.put(place, record.encode());
        }
        // The merge log stays if the record stays.
        let after = match is_whole {
            true => 0,
            false => before
                .wrapping_sub(wanted)
                .wrapping_add(fingerprint(key, &record.object)),
        };
        self.remove(Removal {
            partition,
            key: key.clone(),
            batch,
            before,
            after,
            values: record.object.values().count(),
            actors: retired,
        })?;
        if is_whole {
            let usage = Usage::new(key, &record.object);
            self.usage
                .on_changed(partition, key, usage, Usage::default());
        }
        Ok(true)
    }
}
