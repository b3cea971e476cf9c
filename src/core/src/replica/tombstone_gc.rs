//! Removes data from a replica once all nodes have attested it: tombstones, expired values, and actors without versions.
//!
//! Not in the paper, which never says what becomes of a delete; its own truncation of clocks (4.4) is not followed, because a
//! truncated clock misstates causality. Does not decide when: `repair::proof` shows that it is time.
//!
//! Invariant: a record is removed only if it is exactly the object that was attested, and never a version that holds a value
//! unless a delete has voided it, or its time has passed by the clock of every node.

use super::attestations::ProofId;
use super::candidates::{Removable, RemovalCandidate};
use super::checkpoint::delta::RecordChange;
use super::fingerprint::fingerprint;
use super::layout::{ReplicaRole, hint_key, object_key, retained_key};
use super::record::{MergeLogEntry, Record};
use super::retirements::name_of;
use super::storage::{Batch, Storage, StorageError};
use super::store::{Removal, ReplicaStore};
use super::usage::Usage;
use crate::causality::object::Object;
use crate::limits::CLOCK_SKEW_MS_MAX;
use crate::names::{Key, Now};
use crate::ring::partition::PartitionId;

/// The latest expiry time that no clock within the allowed skew of this one has yet to reach.
pub fn expired_by(wall_ms: u64) -> u64 {
    wall_ms.saturating_sub(CLOCK_SKEW_MS_MAX)
}

/// Nothing but tombstones.
pub fn is_deleted(object: &Object) -> bool {
    !object.is_empty() && object.values().next().is_none()
}

impl<S: Storage + ?Sized> ReplicaStore<S> {
    /// Whether this node has a copy or a hint in a partition, or has had one during a proof.
    pub fn has_held_any(&self, partition: PartitionId, proof: ProofId) -> bool {
        self.attestations
            .watch(partition, proof)
            .is_none_or(|watch| watch.has_struck_any())
            || self.hint_index.may_have_any(partition)
            || self.has_any(partition).unwrap_or(true)
    }

    /// Whether this node has had only this object of a key since the proof opened: its own copy, if it must keep one, and no hint.
    /// Of a long clock, `wanted` names only the actors that have rested.
    pub fn attest(
        &mut self,
        partition: PartitionId,
        proof: ProofId,
        (key, wanted): (&Key, u128),
        is_primary: bool,
        now: Now,
    ) -> bool {
        let watch = self.attestations.watch(partition, proof);
        let Some(watch) = watch.filter(|watch| !watch.is_struck(key)) else {
            return false;
        };
        let is_quiet = !watch.is_busy(key);
        let is_hinted = |home| {
            let hint = self.storage.get(&hint_key(home, partition, key));
            !matches!(hint, Ok(None)) // An unreadable item may be a hint.
        };
        // A hint of a write in doubt is not counted, and may be there.
        if wanted == 0 || self.hint_index().possible_homes().iter().any(is_hinted) {
            return false;
        }
        let object = match self.storage.get(&object_key(partition, key)) {
            Ok(None) => return !is_primary && is_quiet,
            Ok(Some(bytes)) => match Record::decode(bytes) {
                Ok(record) => record.object,
                Err(_) => return false,
            },
            Err(_) => return false,
        };
        if Removable::of(&object) == Some(Removable::IdleActors) {
            let rested = watch.rested(&object);
            let is_wanted = name_of(key, &rested) == wanted;
            if is_wanted {
                self.retirements.on_attested(key, rested, now.monotonic);
            }
            return is_wanted;
        }
        RemovalCandidate::of(partition, key, &object).is_some_and(|candidate| {
            is_quiet
                && fingerprint(key, &object) == wanted
                && self.is_due(&candidate, now)
                && self
                    .ensure_indexed(&candidate)
                    .is_ok_and(|stamp| self.covers(partition, proof, &stamp))
        })
    }

    /// What a collector asks the members to attest of a record.
    pub fn name_removal(
        &self,
        candidate: &RemovalCandidate,
        proof: ProofId,
        object: &Object,
    ) -> u128 {
        match self.attestations.watch(candidate.partition, proof) {
            Some(watch) if candidate.removable == Removable::IdleActors => {
                name_of(&candidate.key, &watch.rested(object))
            }
            _ => fingerprint(&candidate.key, object),
        }
    }

    /// Whether a record with this stamp is part of a proof.
    pub fn covers(&self, partition: PartitionId, proof: ProofId, stamp: &[u8]) -> bool {
        self.attestations
            .watch(partition, proof)
            .is_some_and(|watch| watch.covers(stamp))
    }

    /// Whether this node's clock allows the removal.
    pub fn is_due(&self, candidate: &RemovalCandidate, now: Now) -> bool {
        match candidate.removable {
            Removable::IdleActors => true,
            Removable::Expiring(at_ms) if at_ms > expired_by(now.wall_ms) => false,
            _ => self.is_past_retention(candidate.partition, &candidate.key, now),
        }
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

    /// Removes the attested actors of a key, or its record if that is still the attested object. Returns whether it did.
    pub fn reap(
        &mut self,
        partition: PartitionId,
        key: &Key,
        wanted: u128,
        now: Now,
    ) -> Result<bool, StorageError> {
        let mut record = self.record(partition, key)?;
        let Some(candidate) =
            RemovalCandidate::of(partition, key, &record.object).filter(|candidate| {
                if candidate.removable == Removable::IdleActors {
                    return self.retirements.on_proven(key, wanted);
                }
                fingerprint(key, &record.object) == wanted && self.is_due(candidate, now)
            })
        else {
            return Ok(false);
        };
        let before = self.tree_number(partition, key, &record.object)?;
        let stood = fingerprint(key, &record.object);
        let mut batch = Batch::default();
        let place = ReplicaRole::Home.storage_key(partition, key);
        let is_whole = candidate.removable != Removable::IdleActors;
        let mut retired = 0;
        if is_whole {
            // A consumer has had an event for each tombstone, but none for an expiry.
            if !is_deleted(&record.object) {
                self.journal_change(partition, key, 0)?;
            }
            batch.delete(place);
            for replaced in self.retained(partition, key)? {
                batch.delete(retained_key(partition, key, replaced.dot));
            }
        } else {
            let actors = record.object.actors();
            self.retirements
                .keep_out(&ReplicaRole::Home, key, &mut record);
            retired = actors - record.object.actors();
            if retired == 0 {
                return Ok(false);
            }
            if let Some(expiring) = RemovalCandidate::of(partition, key, &record.object) {
                self.index(&expiring)?;
            }
            batch.put(place, record.encode());
        }
        // The merge log stays if the record stays.
        let after = match is_whole {
            true => 0,
            false => before
                .wrapping_sub(stood)
                .wrapping_add(fingerprint(key, &record.object)),
        };
        self.describe(&mut batch, (partition, key), |_| {
            Ok(if is_whole {
                RecordChange::removal(before, Usage::new(key, &record.object))
            } else {
                RecordChange::of_numbers([before, after], &record.object)
            })
        });
        self.remove(Removal {
            partition,
            key: key.clone(),
            batch,
            before,
            after,
            values: record.object.rival_values(),
            actors: retired,
        })?;
        if is_whole || Removable::of(&record.object) != Some(candidate.removable) {
            self.unindex(&candidate);
        }
        if is_whole {
            let usage = Usage::new(key, &record.object);
            self.usage
                .on_changed(partition, key, usage, Usage::default());
        }
        Ok(true)
    }
}
