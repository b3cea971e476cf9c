//! One node's copy of the keys: reads records, merges what arrives, and stores the result.
//!
//! Dynamo 4.4, 4.5. Does not send messages and does not wait for the disk: the caller holds acknowledgements back until the
//! storage has synced.

use super::attestations::Attestations;
use super::candidates::{Removable, RemovalCandidate};
use super::change::KeyChange;
use super::change_journal::ends::Journals;
use super::checkpoint::delta::RecordChange;
use super::counters::ReplicaCounters;
use super::damaged_records::DamagedRecords;
use super::disk::ShardDisk;
use super::disk_space::DiskSpace;
use super::fingerprint::{TreeUpdate, fingerprint};
use super::hint_index::HintIndex;
use super::layout::{ReplicaRole, vote_key};
use super::merge_ages::MergeAges;
use super::pending_write::OfferedDots;
pub use super::pending_write::{Coordinated, MergeInputs, PendingWrite, StandIn};
use super::record::{Arrival, MergeLogEntry, Presence, Record};
pub use super::refusal::{CoordinateError, WriteError};
use super::retirements::Retirements;
use super::steady_clock::SteadyClock;
use super::storage::{Batch, Storage, StorageError};
use super::usage::{Usage, UsageCounts};
use super::votes::VoterState;
use super::write_guard::WriteGuard;
use crate::bucket::activation::Retention;
use crate::bucket::removed::RemovedBuckets;
use crate::causality::dot::{Actor, ActorSource, Incarnation};
use crate::causality::object::Object;
use crate::limits::{ACTORS_MAX, SIBLINGS_MAX, SIBLINGS_WARN};
use crate::names::{BucketName, Key, Millis, Now};
use crate::ring::partition::PartitionId;
use std::cell::{Cell, RefCell};
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

/// What tombstone collection takes out of a record.
pub(super) struct Removal {
    pub partition: PartitionId,
    pub key: Key,
    pub batch: Batch,
    /// What the trees count for the key, before and after.
    pub before: u128,
    pub after: u128,
    pub values: usize,
    /// The actors that are retired; 0 if the whole record goes.
    pub actors: usize,
}

/// The state of a key before a write, as trees and watchers see it.
pub(super) struct Counted {
    /// By the trees.
    before: u128,
    /// The fingerprint of the object alone.
    stood: u128,
    with_merges: bool,
    usage: Usage,
    candidate: Option<RemovalCandidate>,
    /// This node's own copy, where the write is a hint for another.
    beside: Option<Object>,
}

/// The copies of one shard.
#[derive(Debug)]
pub struct ReplicaStore<S: ?Sized> {
    pub(super) actors: ActorSource,
    pub(super) offered: BTreeMap<Actor, OfferedDots>,
    pub(super) votes: VoterState,
    pub(super) counters: ReplicaCounters,
    pub(super) damage: DamagedRecords,
    pub(super) hint_index: HintIndex,
    pub(super) usage: UsageCounts,
    /// Updates for the hash trees; the store's owner takes them at every turn.
    pub(super) noted: Vec<TreeUpdate>,
    pub(super) attestations: Attestations,
    pub(super) retirements: Retirements,
    pub(super) journals: Journals,
    /// The merge log retention of the buckets that set one.
    pub(super) retentions: BTreeMap<BucketName, Retention>,
    /// For each recount, the former retention, and the key after which it still applies.
    pub(super) former_retentions: BTreeMap<(PartitionId, BucketName), (Retention, Option<Key>)>,
    pub(super) merge_ages: MergeAges,
    guard: WriteGuard,
    /// Changes not yet taken; the machine takes them after every step.
    changes: Vec<KeyChange>,
    /// Records that were read in order, since the store was made.
    pub(super) walked: Cell<u64>,
    pub(super) clock: SteadyClock,
    /// Whether a bucket may have merge log entries in a partition, as far as that is known.
    pub(super) merging: RefCell<BTreeMap<BucketName, BTreeMap<PartitionId, bool>>>,
    pub(super) storage: ShardDisk<S>,
}

impl<S: Storage + ?Sized> ReplicaStore<S> {
    pub fn new(storage: S, incarnation: Incarnation) -> Self
    where
        S: Sized,
    {
        Self {
            storage: ShardDisk::new(storage),
            merging: RefCell::default(),
            actors: ActorSource::new(incarnation),
            offered: BTreeMap::new(),
            votes: VoterState::default(),
            counters: ReplicaCounters::default(),
            damage: DamagedRecords::default(),
            changes: Vec::new(),
            hint_index: HintIndex::default(),
            usage: UsageCounts::default(),
            noted: Vec::new(),
            attestations: Attestations::new(incarnation),
            retirements: Retirements::default(),
            journals: Journals::default(),
            guard: WriteGuard::new(),
            retentions: BTreeMap::new(),
            former_retentions: BTreeMap::new(),
            merge_ages: MergeAges::default(),
            walked: Cell::default(),
            clock: SteadyClock::default(),
        }
    }

    /// Time has passed.
    pub fn on_time(&mut self, now: Now) {
        self.clock.on_time(now);
        self.storage.begin_step(now.monotonic);
        self.attestations.on_time(now);
        self.retirements.on_time(now.monotonic);
    }

    /// The tree updates since the last call.
    pub fn take_noted(&mut self) -> Vec<TreeUpdate> {
        if let Some(log) = self.storage.checkpoints_mut() {
            for update in &self.noted {
                if let TreeUpdate::Doubtful(partition) = update {
                    log.doubt(*partition);
                    self.usage.doubt(*partition);
                }
            }
        }
        std::mem::take(&mut self.noted)
    }

    /// Refuses further writes to these buckets in these partitions.
    pub fn freeze(&mut self, frozen: BTreeMap<PartitionId, BTreeSet<BucketName>>) {
        self.guard.frozen = frozen;
    }

    /// Refuses further writes to these buckets.
    pub fn set_removed(&mut self, removed: Arc<RemovedBuckets>) {
        self.usage.forget(|bucket| removed.contains(bucket));
        self.merging
            .get_mut()
            .retain(|bucket, _| !removed.contains(bucket));
        self.guard.removed = removed;
    }

    pub fn removed(&self) -> &RemovedBuckets {
        &self.guard.removed
    }

    /// Sets the disk space level.
    pub fn set_room(&mut self, room: DiskSpace) {
        self.guard.room = room;
    }

    pub fn room(&self) -> DiskSpace {
        self.guard.room
    }

    pub(super) fn guard(&self) -> &WriteGuard {
        &self.guard
    }

    pub fn incarnation(&self) -> Incarnation {
        self.actors.incarnation()
    }

    pub fn counters(&self) -> ReplicaCounters {
        self.counters
    }

    pub fn records_walked(&self) -> u64 {
        self.walked.get()
    }

    pub fn usage(&self) -> &UsageCounts {
        &self.usage
    }

    pub fn usage_mut(&mut self) -> &mut UsageCounts {
        &mut self.usage
    }

    /// What this node has attested.
    pub fn attestations(&mut self) -> &mut Attestations {
        &mut self.attestations
    }

    pub fn attestations_given(&self) -> u64 {
        self.attestations.opened()
    }

    /// When the attestations need their next clock check.
    pub fn wakes_at(&self) -> Option<Millis> {
        self.attestations.wakes_at()
    }

    pub fn storage(&self) -> &S {
        self.storage.engine()
    }

    pub fn disk(&self) -> &ShardDisk<S> {
        &self.storage
    }

    pub fn disk_mut(&mut self) -> &mut ShardDisk<S> {
        &mut self.storage
    }

    /// The records that changed since the last call, in the order in which they did.
    pub fn take_changes(&mut self) -> Vec<KeyChange> {
        std::mem::take(&mut self.changes)
    }

    /// This node's own record of a key; empty if there is none or it is damaged. `check_intact` says which.
    pub fn record(&mut self, partition: PartitionId, key: &Key) -> Result<Record, StorageError> {
        self.record_at(&ReplicaRole::Home, partition, key)
    }

    /// What this node keeps of a key in one of its roles.
    pub fn record_at(
        &mut self,
        place: &ReplicaRole,
        partition: PartitionId,
        key: &Key,
    ) -> Result<Record, StorageError> {
        let record = match self.storage.get(&place.storage_key(partition, key)) {
            Ok(None) => Some(Record::default()),
            Ok(Some(bytes)) => Record::decode(bytes).ok(),
            Err(StorageError::Corrupt(_)) => None,
            Err(error) => return Err(error),
        };
        match (place, &record) {
            (ReplicaRole::Home, Some(_)) => self.clear_damage(partition, key),
            (ReplicaRole::Home, None) => self.confirm_damage(partition, key),
            (ReplicaRole::Hint(_), Some(_)) => {}
            (ReplicaRole::Hint(_), None) => self.counters.checksum_errors += 1,
        }
        Ok(record.unwrap_or_default())
    }

    /// Merges an object that arrived by any path. Returns whether anything changed.
    pub fn write(
        &mut self,
        place: &ReplicaRole,
        partition: PartitionId,
        key: &Key,
        incoming: Object,
        replaced: &[MergeLogEntry],
    ) -> Result<bool, WriteError> {
        self.merge(
            place,
            (partition, key),
            (incoming, None),
            replaced,
            Arrival::Sent,
            Presence::Unknown,
        )
    }

    /// The same for an object from anti-entropy: both replicas end with the same merge log.
    pub fn write_compared(
        &mut self,
        partition: PartitionId,
        key: &Key,
        incoming: Object,
        replaced: &[MergeLogEntry],
        presence: Presence,
    ) -> Result<bool, WriteError> {
        let arrival = Arrival::Compared;
        self.merge(
            &ReplicaRole::Home,
            (partition, key),
            (incoming, None),
            replaced,
            arrival,
            presence,
        )
    }

    /// `offered_by` is the actor under which this node has offered the object.
    pub(super) fn merge(
        &mut self,
        place: &ReplicaRole,
        (partition, key): (PartitionId, &Key),
        (incoming, offered_by): (Object, Option<Actor>),
        replaced: &[MergeLogEntry],
        arrival: Arrival,
        presence: Presence,
    ) -> Result<bool, WriteError> {
        self.guard.check_open(place, partition, key)?;
        let mut record = match presence {
            Presence::Unknown => self.record_at(place, partition, key)?,
            Presence::Absent => Record::default(),
        };
        self.forget_overtaken_header(&mut record, |actor| incoming.count_of(actor));
        let before = record.clone();
        record.object.sync(incoming);
        let is_current =
            |actor: &Actor| record.object.count_of(*actor) <= self.last_offered(*actor);
        record.header = offered_by.filter(is_current).or(record.header);
        self.retirements.keep_out(place, key, &mut record);
        let fresh = self.not_retained(partition, key, replaced, arrival)?;
        if record == before && fresh.is_empty() {
            return Ok(false);
        }
        if offered_by.is_none() {
            self.guard
                .check_reserve(&before.object, &record.object, &fresh)?;
        }
        check_readable(&record.object)?;
        record.object.cache_encoding();
        let mut counted = self.count(place, (partition, key), &before.object, !fresh.is_empty())?;
        if let (Presence::Absent, Some(counted)) = (presence, &mut counted) {
            counted.with_merges = !fresh.is_empty();
        }
        self.attestations
            .on_changed(partition, key, &before.object, &record.object);
        let merges = (fresh, arrival);
        self.store(place, partition, key, &record, merges, counted.as_ref())?;
        self.note(counted, partition, key, &record);
        Ok(true)
    }

    /// Drops the header if another clock has dots by its actor that this replica has not seen: the record has lost writes.
    pub(super) fn forget_overtaken_header(
        &mut self,
        record: &mut Record,
        named: impl Fn(Actor) -> u64,
    ) {
        let Some(actor) = record.header else { return };
        let named = named(actor);
        // A peer may pass an offer on before this node hears that it was accepted.
        if named > record.object.count_of(actor)
            && self.actors.owns(actor)
            && named > self.last_offered(actor)
        {
            record.header = None;
            self.counters.amnesia_detected += 1;
        }
    }

    /// Applies a record, and what was replaced in it, in one batch.
    pub(super) fn store(
        &mut self,
        place: &ReplicaRole,
        partition: PartitionId,
        key: &Key,
        record: &Record,
        (replaced, arrival): (Vec<MergeLogEntry>, Arrival),
        counted: Option<&Counted>,
    ) -> Result<(), StorageError> {
        if *place == ReplicaRole::Home {
            self.keep_receipts(key, &record.object)?;
        }
        if *place != ReplicaRole::Home {
            self.attestations.strike(partition, key);
        } else if let Some(candidate) = RemovalCandidate::of(partition, key, &record.object) {
            self.index(&candidate)?;
        }
        let bytes = record.encode();
        if *place == ReplicaRole::Home {
            self.journal_change(partition, key, bytes.len())?;
        }
        let hint = self.admit_hint(place, partition, key, bytes.len())?;
        let mut batch = Batch::default();
        let storage_key = place.storage_key(partition, key);
        batch.put(storage_key.clone(), bytes);
        let ends_vote =
            *place == ReplicaRole::Home && self.votes.is_decided_by(key, &record.object);
        if ends_vote {
            batch.delete(vote_key(partition, key));
        }
        let is_counted = counted.is_some() || !replaced.is_empty();
        if !replaced.is_empty() {
            self.retain(partition, key, replaced, arrival, &mut batch)?;
            self.note_merging(partition, key.bucket(), true);
        }
        if is_counted {
            self.describe(&mut batch, (partition, key), |batch| match counted {
                Some(counted) => self.change_by(batch, (partition, key), counted, record),
                None => Ok(RecordChange::default()),
            });
        }
        let applied = self.apply(batch, record);
        if let Err(error) = &applied {
            self.on_write_failed(partition, error);
        } else if matches!(place, ReplicaRole::Home) {
            self.clear_damage(partition, key);
            let clock = record.object.clock_hash();
            self.storage.remember_clock(&storage_key, clock);
            if ends_vote {
                self.votes.on_removed(key, &record.object);
            }
        }
        match (hint, &applied) {
            (Some(entry), Ok(())) => self.hint_index.enter(entry),
            (Some(entry), Err(error)) if error.is_in_doubt() => self.hint_index.doubt(entry.home),
            _ => {}
        }
        applied
    }

    /// What `note` will find once the batch is applied.
    fn change_by(
        &self,
        batch: &Batch,
        (partition, key): (PartitionId, &Key),
        counted: &Counted,
        record: &Record,
    ) -> Result<RecordChange, StorageError> {
        let object = counted.beside.as_ref().unwrap_or(&record.object);
        let after = if counted.with_merges {
            self.tree_number_after(batch, (partition, key), object)?
        } else {
            fingerprint(key, object)
        };
        Ok(RecordChange {
            numbers: [counted.before, after],
            usage: [counted.usage, Usage::new(key, object)],
            values: object.rival_values(),
        })
    }

    /// An engine with checkpoints also refuses writes while it catches up, which must not cost a scan.
    pub(super) fn on_write_failed(&mut self, partition: PartitionId, error: &StorageError) {
        if error.is_in_doubt() || self.storage.checkpoints().is_none() {
            self.noted.push(TreeUpdate::Doubtful(partition));
        }
    }

    /// After a failure it is unknown which dots are on the disk, so none of their actors is used again: what a restart brings
    /// back could otherwise be another value under the same dot (law 4).
    fn apply(&mut self, batch: Batch, record: &Record) -> Result<(), StorageError> {
        if let Err(error) = self.storage.apply(batch) {
            if error.is_in_doubt() {
                self.actors.retire_all();
            }
            return Err(error);
        }
        self.counters.storage_writes += 1;
        self.count_siblings(record.object.values().count());
        Ok(())
    }

    /// What the hash trees count for this node's own copy before a write; none if the write does not concern it. Merges
    /// are looked at only where they can have changed, or count from now on.
    pub(super) fn count(
        &mut self,
        place: &ReplicaRole,
        (partition, key): (PartitionId, &Key),
        object: &Object,
        brings_merges: bool,
    ) -> Result<Option<Counted>, StorageError> {
        let beside = match (place, brings_merges) {
            (ReplicaRole::Home, _) => None,
            (ReplicaRole::Hint(_), false) => return Ok(None),
            (ReplicaRole::Hint(_), true) => Some(self.record(partition, key)?.object),
        };
        let own = beside.as_ref().unwrap_or(object);
        if beside.is_some() && own.is_empty() {
            return Ok(None);
        }
        let with_merges = brings_merges || own.is_empty();
        let stood = fingerprint(key, own);
        let before = match with_merges {
            true => self.tree_number(partition, key, own)?,
            false => stood,
        };
        Ok(Some(Counted {
            before,
            stood,
            with_merges,
            usage: Usage::new(key, own),
            candidate: RemovalCandidate::of(partition, key, own),
            beside,
        }))
    }

    /// Records a change for the hash trees and the watchers; both cover only this node's own copies.
    pub(super) fn note(
        &mut self,
        counted: Option<Counted>,
        partition: PartitionId,
        key: &Key,
        record: &Record,
    ) {
        let Some(counted) = counted else {
            return;
        };
        let object = counted.beside.as_ref().unwrap_or(&record.object);
        if let Some(outdated) = counted
            .candidate
            .filter(|known| Some(known.removable) != Removable::of(object))
        {
            self.unindex(&outdated);
        }
        let usage = Usage::new(key, object);
        self.usage.on_changed(partition, key, counted.usage, usage);
        let stands = fingerprint(key, object);
        if stands != counted.stood && !key.is_receipt() {
            self.changes.push(KeyChange::of(key, object));
        }
        let after = match counted.with_merges {
            true => self.tree_number(partition, key, object),
            false => Ok(stands),
        };
        self.noted.push(match after {
            Ok(after) if after == counted.before => return,
            Ok(after) => TreeUpdate::Changed {
                partition,
                key: key.clone(),
                before: counted.before,
                after,
                values: object.rival_values(),
            },
            Err(_) => TreeUpdate::Doubtful(partition),
        });
    }

    /// Deletes records that are no longer needed.
    pub(super) fn delete(&mut self, batch: Batch) -> Result<(), StorageError> {
        self.apply_guarded(batch)?;
        self.counters.storage_writes += 1;
        Ok(())
    }

    pub(super) fn apply_guarded(&mut self, batch: Batch) -> Result<(), StorageError> {
        self.guard.check_room()?;
        self.storage.apply(batch).inspect_err(|error| {
            if error.is_in_doubt() {
                self.actors.retire_all();
            }
        })
    }

    /// Applies the removal of attested data, and reports it to the trees and the counters.
    pub(super) fn remove(&mut self, removal: Removal) -> Result<(), StorageError> {
        let Removal {
            partition,
            key,
            batch,
            before,
            after,
            values,
            actors,
        } = removal;
        if let Err(error) = self.delete(batch) {
            self.on_write_failed(partition, &error);
            return Err(error);
        }
        self.noted.push(TreeUpdate::Changed {
            partition,
            key,
            before,
            after,
            values,
        });
        self.counters.tombstones_reaped += u64::from(actors == 0);
        self.counters.actors_retired += actors as u64;
        Ok(())
    }

    fn count_siblings(&mut self, siblings: usize) {
        self.counters.siblings_max = self.counters.siblings_max.max(siblings as u64);
        self.counters.siblings_warnings += u64::from(siblings > SIBLINGS_WARN);
    }
}

/// Law 11 also applies to local writes: a record beyond the decoder's bounds would be taken for a corrupt one, and lost.
fn check_readable(object: &Object) -> Result<(), WriteError> {
    let (actors, siblings) = (object.actors(), object.versions().count());
    if actors > ACTORS_MAX || siblings > SIBLINGS_MAX {
        return Err(WriteError::Unreadable { actors, siblings });
    }
    Ok(())
}
