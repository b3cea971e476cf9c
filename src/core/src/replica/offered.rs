//! The dots that this node has made for offers and proposals, and has not stored (`docs/design-tokens.md`, `docs/design-votes.md`).
//!
//! Invariant: while an actor has an open offer, only further offers count under it. If one may have been stored elsewhere but is not
//! stored here, the actor is retired (law 4).

use super::layout::ReplicaRole;
use super::pending_write::{Coordinated, PendingWrite};
use super::record::{Arrival, Presence, Record};
use super::refusal::{CoordinateError, WriteError};
use super::storage::Storage;
use super::store::ReplicaStore;
use crate::causality::dot::Actor;
use crate::names::Key;
use crate::ring::partition::PartitionId;

impl<S: Storage + ?Sized> ReplicaStore<S> {
    /// Makes a write's object as `coordinate_on` does, and stores nothing. Call `end_offer` when it is decided.
    pub(crate) fn begin_offer(
        &mut self,
        partition: PartitionId,
        key: &Key,
        mut record: Record,
        write: PendingWrite,
    ) -> Result<Coordinated, CoordinateError> {
        let home = &ReplicaRole::Home;
        self.guard().check_open(home, partition, key)?;
        // An undecided write that it does not build on has that actor's next dot.
        record
            .header
            .take_if(|actor| self.last_offered(*actor) > record.object.count_of(*actor));
        let (dot, replaced) = self.add_version(home, partition, key, &mut record, write)?;
        let offered = self.offered.entry(dot.actor).or_default();
        offered.open += 1;
        offered.last_counter = record.object.count_of(dot.actor);
        Ok(Coordinated {
            dot,
            object: record.object,
            replaced,
        })
    }

    /// Stores an offer that a peer has accepted.
    pub(crate) fn commit_offer(
        &mut self,
        partition: PartitionId,
        key: &Key,
        offered: &Coordinated,
    ) -> Result<(), WriteError> {
        let merged = self.merge(
            &ReplicaRole::Home,
            (partition, key),
            (offered.object.clone(), Some(offered.dot.actor)),
            &offered.replaced,
            Arrival::Sent,
            Presence::Unknown,
        );
        merged.map(drop)
    }

    /// `is_in_doubt`: it may be stored elsewhere, and is not here.
    pub(crate) fn end_offer(&mut self, actor: Actor, is_in_doubt: bool) {
        if is_in_doubt {
            self.actors.retire(actor);
        }
        if let Some(offered) = self.offered.get_mut(&actor) {
            offered.open -= 1;
            if offered.open == 0 {
                self.offered.remove(&actor);
            }
        }
    }

    /// The last count that an open offer has under an actor; 0 if there is none.
    pub(super) fn last_offered(&self, actor: Actor) -> u64 {
        self.offered.get(&actor).map_or(0, |it| it.last_counter)
    }
}
