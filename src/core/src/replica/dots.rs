//! Makes the dots of the writes that this node coordinates (Dynamo 4.4).
//!
//! Invariant: a dot is made only under an actor that this process drew for this life of the record (law 4).

use super::candidates::is_worn;
use super::layout::ReplicaRole;
use super::pending_write::{Coordinated, MergeInputs, PendingWrite};
use super::record::{Arrival, MergeLogEntry, Record};
use super::refusal::CoordinateError;
use super::storage::{Storage, StorageError};
use super::store::ReplicaStore;
use crate::causality::context::Context;
use crate::causality::dot::{Actor, Dot};
use crate::causality::object::Object;
use crate::causality::trail::Receipt;
use crate::causality::version::{Content, Version};
use crate::limits::edits::DOCUMENT_RECEIPTS_MAX;
use crate::limits::{ACTORS_MAX, CLOCK_SKEW_MS_MAX, OBJECT_BYTES_MAX};
use crate::names::Key;
use crate::ring::partition::PartitionId;
use std::sync::Arc;

impl<S: Storage + ?Sized> ReplicaStore<S> {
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
    pub fn reserve_dot(&mut self, own: &Record, known: &Object) -> Dot {
        let last = own.header.map(|actor| Dot {
            actor,
            counter: own.object.count_of(actor),
        });
        let is_usable = |last: &Dot| {
            self.actors.owns(last.actor)
                && self.last_offered(last.actor) == 0
                && known.count_of(last.actor) == last.counter
                && last.counter < u64::from(u32::MAX) // Leaves room for a range of counters for each dot.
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
        let has_merges = write.merge.is_some() || write.further.iter().any(|it| it.merge.is_some());
        self.guard().check_open(place, partition, key)?;
        let counted = self.count(place, (partition, key), &record.object, has_merges)?;
        let before = if is_worn(&record.object) {
            record.object.clone()
        } else {
            Object::default()
        };
        record.header.take_if(|actor| self.last_offered(*actor) > 0);
        let (dot, replaced) = self.add_version(place, partition, key, &mut record, write)?;
        self.attestations
            .on_changed(partition, key, &before, &record.object);
        let merges = (replaced.clone(), Arrival::Sent);
        self.store(place, partition, key, &record, merges, counted.as_ref())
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

    /// Gives a write its dot in a record, which the caller stores or offers. Also returns the entries for the merge log.
    pub(super) fn add_version(
        &mut self,
        place: &ReplicaRole,
        partition: PartitionId,
        key: &Key,
        record: &mut Record,
        write: PendingWrite,
    ) -> Result<(Dot, Vec<MergeLogEntry>), CoordinateError> {
        let PendingWrite {
            mut context,
            mut version,
            merge,
            requests,
            reserved,
            parts,
            mut originals,
            further,
            keeps_expired,
            order,
            life,
        } = write;
        let is_unmerge = !originals.is_empty();
        if let ReplicaRole::Hint(_) = place {
            let known = self.known(partition, key)?;
            self.forget_overtaken_header(record, |actor| known.count_of(actor));
            record.object.sync(known);
        }
        self.forget_overtaken_header(record, |actor| context.count_of(actor));
        // A merge has taken in what it replaces, so a stand-in that has arrived meanwhile stays beside it.
        if !is_unmerge && version.merged_by.is_none() {
            context = record.object.replaced_by(&context);
        }
        let size_before = record.object.size_bytes();
        let receipts = covered_receipts(&record.object, &context);
        let ordinals = record.object.next_ordinals(order);
        record.object.discard(&context);
        self.retirements.keep_out(place, key, record);
        if !keeps_expired {
            self.forget_own_expired(&mut record.object);
        }
        let own = record
            .header
            .filter(|actor| self.actors.owns(*actor) && !is_unmerge);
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
        debug_assert!(
            self.actors.owns(actor),
            "{dot} is made under an actor of this process"
        );
        debug_assert!(
            context.count_of(actor) < dot.counter,
            "a write's context does not cover its own dot {dot}"
        );
        let mut trail = version.trail.map(Arc::unwrap_or_clone).unwrap_or_default();
        trail.advance(dot, 1 + parts.len() as u64);
        trail.set_receipts(dot, &requests, receipts, version.written_at_ms);
        if version.stamps.is_some() {
            trail.receipts.truncate(DOCUMENT_RECEIPTS_MAX);
        }
        version.trail = trail.shared();
        let lives = life.map_or_else(Vec::new, |(step, read)| {
            read.next_lives(step, dot, &context, version.written_at_ms)
        });
        version.note_lives(&lives, ordinals.len());
        version.note_ordinals(&ordinals);
        version.note_originals(actor, &originals);
        record.header = Some(actor);
        let part = |part| Version {
            content: Content::Value(part),
            ..version.clone()
        };
        let parts = Vec::from_iter(parts.into_iter().map(part));
        for version in std::iter::once(version).chain(parts) {
            record.object.event(actor, version);
        }
        let mut replaced = Vec::from_iter(merge.map(|merge| merge.into_entry(dot)));
        let mut actor = actor;
        for mut next in further {
            if next.originals != originals {
                (actor, originals) = (self.unnamed_actor(&record.object), next.originals);
            }
            next.version.note_lives(&lives, ordinals.len());
            next.version.note_ordinals(&ordinals);
            next.version.note_originals(actor, &originals);
            let dot = record.object.event(actor, next.version);
            replaced.extend(next.merge.map(|merge| merge.into_entry(dot)));
        }
        debug_assert!(
            record.object.version(dot).is_some(),
            "the write is stored under {dot}"
        );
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
        Ok((dot, replaced))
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
