//! One node's copy of the keys: reads, merges what arrives, and makes the dots of coordinated writes.
//!
//! Dynamo 4.4, 4.5. Does not send messages and does not wait for the disk: the caller holds acknowledgements back until the
//! storage has synced.
//!
//! Invariant: a dot is made only under an actor that this process drew for this life of the record (law 4).

use super::attestations::Attestations;
use super::candidates::{Removable, RemovalCandidate};
use super::change::KeyChange;
use super::counters::ReplicaCounters;
use super::disk_space::DiskSpace;
use super::fingerprint::{TreeUpdate, fingerprint};
use super::hint_index::HintIndex;
use super::layout::ReplicaRole;
use super::record::{Arrival, MergeLogEntry, Presence, Provenance, Record};
pub use super::refusal::{CoordinateError, WriteError};
use super::steady_clock::SteadyClock;
use super::storage::{Batch, Storage, StorageError};
use super::usage::{Usage, UsageCounts};
use super::write_guard::WriteGuard;
use crate::bucket::activation::Retention;
use crate::bucket::removed::RemovedBuckets;
use crate::causality::context::Context;
use crate::causality::dot::{Actor, ActorSource, Dot, Incarnation};
use crate::causality::object::Object;
use crate::causality::trail::{Receipt, RequestTag};
use crate::causality::version::{Content, Version};
use crate::limits::{
    ACTORS_MAX, CLOCK_SKEW_MS_MAX, OBJECT_BYTES_MAX, SIBLINGS_MAX, SIBLINGS_WARN, VALUE_BYTES_MAX,
};
use crate::names::{BucketName, Key, Millis, Now};
use crate::ring::partition::PartitionId;
use bytes::Bytes;
use std::cell::Cell;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

/// A coordinated write as stored in the local copy.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Coordinated {
    pub dot: Dot,
    pub object: Object,
    /// The merge log entry, for the other replicas.
    pub replaced: Option<MergeLogEntry>,
}

/// A version that is ready for its dot.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct PendingWrite {
    /// Covers what the client has seen and what a merge took in.
    pub context: Context,
    pub version: Version,
    pub merge: Option<MergeInputs>,
    /// The requests that get a receipt.
    pub requests: Vec<RequestTag>,
    /// From [`ReplicaStore::reserve_dot`], if the value is valid only under that dot.
    pub reserved: Option<Dot>,
    /// The other parts of a state that is too large for one value. They become siblings under the next dots.
    pub parts: Vec<Bytes>,
    /// Expired siblings may still belong to the key, as in a bucket with a type.
    pub keeps_expired: bool,
}

impl PendingWrite {
    pub fn new(context: Context, version: Version) -> Self {
        Self {
            context,
            version,
            merge: None,
            requests: Vec::new(),
            reserved: None,
            parts: Vec::new(),
            keeps_expired: false,
        }
    }
}

/// What a merge on put took in, before its dot is known.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct MergeInputs {
    pub merged_by: Option<crate::names::Digest>,
    pub merged_at_ms: u64,
    pub inputs: Vec<Version>,
    pub provenance: Option<Provenance>,
}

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
struct Counted {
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
    actors: ActorSource,
    pub(super) counters: ReplicaCounters,
    pub(super) hint_index: HintIndex,
    pub(super) usage: UsageCounts,
    /// Updates for the hash trees; the store's owner takes them at every turn.
    pub(super) noted: Vec<TreeUpdate>,
    pub(super) attestations: Attestations,
    /// The merge log retention of the buckets that set one.
    pub(super) retentions: BTreeMap<BucketName, Retention>,
    guard: WriteGuard,
    /// Changes not yet taken; the machine takes them after every step.
    changes: Vec<KeyChange>,
    /// Records that were read in order, since the store was made.
    pub(super) walked: Cell<u64>,
    pub(super) clock: SteadyClock,
    pub(super) storage: S,
}

impl<S: Storage + ?Sized> ReplicaStore<S> {
    pub fn new(storage: S, incarnation: Incarnation) -> Self
    where
        S: Sized,
    {
        Self {
            storage,
            actors: ActorSource::new(incarnation),
            counters: ReplicaCounters::default(),
            changes: Vec::new(),
            hint_index: HintIndex::default(),
            usage: UsageCounts::default(),
            noted: Vec::new(),
            attestations: Attestations::new(incarnation),
            guard: WriteGuard::new(),
            retentions: BTreeMap::new(),
            walked: Cell::default(),
            clock: SteadyClock::default(),
        }
    }

    /// Time has passed.
    pub fn on_time(&mut self, now: Now) {
        self.clock.on_time(now);
        self.attestations.on_time(now);
    }

    /// The tree updates since the last call.
    pub fn take_noted(&mut self) -> Vec<TreeUpdate> {
        std::mem::take(&mut self.noted)
    }

    /// Refuses further writes to these buckets in these partitions.
    pub fn freeze(&mut self, frozen: BTreeMap<PartitionId, BTreeSet<BucketName>>) {
        self.guard.frozen = frozen;
    }

    /// Refuses further writes to these buckets.
    pub fn set_removed(&mut self, removed: Arc<RemovedBuckets>) {
        self.usage.forget(|bucket| removed.contains(bucket));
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
        &self.storage
    }

    /// The records that changed since the last call, in the order in which they did.
    pub fn take_changes(&mut self) -> Vec<KeyChange> {
        std::mem::take(&mut self.changes)
    }

    /// This node's own record of a key; empty if there is none or it is corrupt.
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
        match self.storage.get(&place.storage_key(partition, key)) {
            Ok(None) => Ok(Record::default()),
            Ok(Some(bytes)) => {
                Ok(Record::decode(bytes).unwrap_or_else(|_| self.corrupt(partition)))
            }
            Err(StorageError::Corrupt(_)) => Ok(self.corrupt(partition)),
            Err(error) => Err(error),
        }
    }

    /// A corrupt record counts as missing; the other replicas have it.
    fn corrupt(&mut self, partition: PartitionId) -> Record {
        self.counters.checksum_errors += 1;
        self.noted.push(TreeUpdate::Doubtful(partition));
        Record::default()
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
            incoming,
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
            incoming,
            replaced,
            arrival,
            presence,
        )
    }

    fn merge(
        &mut self,
        place: &ReplicaRole,
        (partition, key): (PartitionId, &Key),
        incoming: Object,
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
        let fresh = self.not_retained(partition, key, replaced, arrival)?;
        if record == before && fresh.is_empty() {
            return Ok(false);
        }
        self.guard
            .check_reserve(&before.object, &record.object, &fresh)?;
        check_readable(&record.object)?;
        record.object.cache_encoding();
        let mut counted = self.count(place, (partition, key), &before.object, !fresh.is_empty())?;
        if let (Presence::Absent, Some(counted)) = (presence, &mut counted) {
            counted.with_merges = !fresh.is_empty();
        }
        let merges = (fresh, arrival);
        self.store(place, partition, key, &record, merges)?;
        self.note(counted, partition, key, &record);
        Ok(true)
    }

    /// Makes the next dot for a client's version: `event(discard(local, context), actor, version)`.
    ///
    /// A fallback starts from all that it knows, and writes a hint for the primary that it replaces.
    pub fn coordinate(
        &mut self,
        place: &ReplicaRole,
        partition: PartitionId,
        key: &Key,
        context: &Context,
        version: Version,
        merge: Option<MergeInputs>,
    ) -> Result<Coordinated, CoordinateError> {
        let record = self.record_at(place, partition, key)?;
        let write = PendingWrite {
            merge,
            ..PendingWrite::new(context.clone(), version)
        };
        self.coordinate_on(place, partition, key, record, write)
    }

    /// The dot for operations on `known`, which holds at least this node's `own` record.
    ///
    /// A plugin adds to what the state has under the dot's actor. So the record's actor goes on only if a live value holds all its
    /// operations. After a delete or an expiry it would start from zero, and a surviving copy of its old total would swallow the
    /// new operations. Siblings that may be too large to merge are each changed alone, so all of them must hold its operations.
    pub fn reserve_dot(&mut self, own: &Record, known: &Object, wall_ms: u64) -> Dot {
        let last = own.header.map(|actor| Dot {
            actor,
            counter: own.object.count_of(actor),
        });
        let is_usable = |last: &Dot| {
            let holds_all = |value: &Version| value.marks().contains(last);
            self.actors.owns(last.actor)
                && known.count_of(last.actor) == last.counter
                && last.counter < u64::from(u32::MAX) // Leaves room for a range of counters for each dot.
                && known.live(wall_ms).any(holds_all)
                && (known.size_bytes() <= VALUE_BYTES_MAX || known.live(wall_ms).all(holds_all))
        };
        match last.filter(is_usable) {
            Some(last) => Dot {
                actor: last.actor,
                counter: last.counter + 1,
            },
            None => Dot {
                actor: self.unnamed_actor(known),
                counter: 1,
            },
        }
    }

    /// The same for a caller that has just read `record` with [`Self::record_at`], and has written nothing since.
    pub(crate) fn coordinate_on(
        &mut self,
        place: &ReplicaRole,
        partition: PartitionId,
        key: &Key,
        mut record: Record,
        write: PendingWrite,
    ) -> Result<Coordinated, CoordinateError> {
        let PendingWrite {
            context,
            mut version,
            merge,
            requests,
            reserved,
            parts,
            keeps_expired,
        } = write;
        self.guard.check_open(place, partition, key)?;
        let counted = self.count(place, (partition, key), &record.object, merge.is_some())?;
        if let ReplicaRole::Hint(_) = place {
            let known = self.known(partition, key)?;
            self.forget_overtaken_header(&mut record, |actor| known.count_of(actor));
            record.object.sync(known);
        }
        self.forget_overtaken_header(&mut record, |actor| context.count_of(actor));
        let size_before = record.object.size_bytes();
        let receipts = covered_receipts(&record.object, &context);
        record.object.discard(&context);
        if !keeps_expired {
            self.forget_own_expired(&mut record.object);
        }
        let own = record.header.filter(|actor| self.actors.owns(*actor));
        let actor = match (reserved, own.filter(|actor| record.object.has_room(*actor))) {
            (Some(dot), own)
                if self.actors.owns(dot.actor) && (dot.counter == 1 || own == Some(dot.actor)) =>
            {
                dot.actor
            }
            (Some(_), _) => return Err(CoordinateError::Overtaken),
            (None, Some(actor)) => actor,
            (None, None) => self.unnamed_actor(&record.object),
        };
        let dot = Dot {
            actor,
            counter: record.object.count_of(actor).saturating_add(1),
        };
        if reserved.is_some_and(|reserved| reserved != dot) {
            return Err(CoordinateError::Overtaken);
        }
        let mut trail = version.trail.map(Arc::unwrap_or_clone).unwrap_or_default();
        trail.mark(Dot {
            actor,
            counter: dot.counter + parts.len() as u64,
        });
        trail.set_receipts(dot, &requests, receipts, version.written_at_ms);
        version.trail = trail.shared();
        record.header = Some(actor);
        let part = |part| Version {
            content: Content::Value(part),
            ..version.clone()
        };
        let parts = Vec::from_iter(parts.into_iter().map(part));
        for version in std::iter::once(version).chain(parts) {
            record.object.event(actor, version);
        }
        let found = record.object.size_bytes();
        if found > OBJECT_BYTES_MAX && found > size_before {
            let siblings = record.object.values().count();
            return Err(CoordinateError::ObjectTooLarge { found, siblings });
        }
        if record.object.actors() > ACTORS_MAX {
            let found = record.object.actors();
            return Err(CoordinateError::TooManyActors { found });
        }
        record.object.cache_encoding();
        let replaced = merge.map(|merge| MergeLogEntry {
            dot,
            merged_by: merge.merged_by,
            merged_at_ms: merge.merged_at_ms,
            inputs: merge.inputs,
            provenance: merge.provenance,
        });
        let fresh: Vec<MergeLogEntry> = replaced.clone().into_iter().collect();
        self.store(place, partition, key, &record, (fresh, Arrival::Sent))
            .map_err(|error| match error {
                StorageError::Failed(why) | StorageError::Full(why) => {
                    CoordinateError::MaybeStored(why)
                }
                error => error.into(),
            })?;
        self.note(counted, partition, key, &record);
        Ok(Coordinated {
            dot,
            object: record.object,
            replaced,
        })
    }

    /// Drops expired versions that this process wrote: the same clock, not adjusted since, set the expiry and shows that it has
    /// passed. Versions of other writers are only hidden: their clocks may differ, so they are removed once all nodes attest the
    /// expiry (`tombstone_gc`).
    fn forget_own_expired(&self, object: &mut Object) {
        let Some(steady_ms) = self.clock.wall_ms() else {
            return;
        };
        let forgotten_ms = steady_ms.saturating_sub(CLOCK_SKEW_MS_MAX);
        if object
            .versions()
            .any(|(_, version)| version.is_expired(forgotten_ms))
        {
            let own = self.actors.incarnation();
            object.discard(&object.expired(forgotten_ms, |actor| actor.incarnation == own));
        }
    }

    /// Drops the header if another clock has dots by its actor that this replica has not seen: the record has lost writes.
    fn forget_overtaken_header(&mut self, record: &mut Record, named: impl Fn(Actor) -> u64) {
        let Some(actor) = record.header else { return };
        if self.actors.owns(actor) && named(actor) > record.object.count_of(actor) {
            record.header = None;
            self.counters.amnesia_detected += 1;
        }
    }

    /// An actor that the object does not name. A forged context can name one before it is given out, with
    /// a count that leaves no room for a next one.
    fn unnamed_actor(&mut self, object: &Object) -> Actor {
        loop {
            let actor = self.actors.fresh();
            if !object.names(actor) {
                return actor;
            }
        }
    }

    /// Applies a record, and what was replaced in it, in one batch.
    fn store(
        &mut self,
        place: &ReplicaRole,
        partition: PartitionId,
        key: &Key,
        record: &Record,
        (replaced, arrival): (Vec<MergeLogEntry>, Arrival),
    ) -> Result<(), StorageError> {
        if *place != ReplicaRole::Home {
            self.attestations.strike(partition, key);
        } else if let Some(candidate) = RemovalCandidate::of(partition, key, &record.object) {
            self.index(&candidate)?;
        }
        let bytes = record.encode();
        let hint = self.admit_hint(place, partition, key, bytes.len())?;
        let mut batch = Batch::default();
        batch.put(place.storage_key(partition, key), bytes);
        if !replaced.is_empty() {
            self.retain(partition, key, replaced, arrival, &mut batch)?;
        }
        let applied = self.apply(batch, record);
        if applied.is_err() {
            self.noted.push(TreeUpdate::Doubtful(partition));
        }
        match (hint, &applied) {
            (Some(entry), Ok(())) => self.hint_index.enter(entry),
            (Some(entry), Err(error)) if error.is_in_doubt() => self.hint_index.doubt(entry.home),
            _ => {}
        }
        applied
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
    fn count(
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
    fn note(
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
        if stands != counted.stood {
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
                values: object.values().count(),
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
            self.noted.push(TreeUpdate::Doubtful(partition));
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

/// The receipts of the versions that a write replaces. It takes them over, so that a late retry stays harmless.
fn covered_receipts(object: &Object, context: &Context) -> Vec<Receipt> {
    object
        .versions()
        .filter(|(dot, _)| dot.counter <= context.count_of(dot.actor))
        .flat_map(|(_, version)| version.receipts())
        .copied()
        .collect()
}

/// Law 11 also applies to local writes: a record beyond the decoder's bounds would be taken for a corrupt one, and lost.
fn check_readable(object: &Object) -> Result<(), WriteError> {
    let (actors, siblings) = (object.actors(), object.versions().count());
    if actors > ACTORS_MAX || siblings > SIBLINGS_MAX {
        return Err(WriteError::Unreadable { actors, siblings });
    }
    Ok(())
}
