//! A put that has become a version: into the local copy first, then to the others (Dynamo 4.5).
//!
//! Invariant: the local copy has the write before any other replica is sent it.

use super::effect::Effect;
use super::router::Machine;
use crate::coordinator::merge::PendingWrite;
use crate::coordinator::replica_slot::ReplicaRequest;
use crate::coordinator::request::PutError;
use crate::limits::TRANSITION_HOLD_MS;
use crate::names::{Key, Ticket};
use crate::replica::layout::ReplicaRole;
use crate::replica::storage::{Storage, StorageError};
use crate::replica::store::{CoordinateError, Coordinated};

impl<S: Storage> Machine<S> {
    pub(super) fn store(&mut self, ticket: Ticket, store: PendingWrite, effects: &mut Vec<Effect>) {
        let Some(put) = self.requests.put(ticket) else {
            return;
        };
        let (key, place) = (put.request.key.clone(), put.place().clone());
        let partition = self.view.placement.partition_of(&key);
        if !self.is_still_seated(ticket) {
            let error = "this node has handed the partition over".to_owned();
            return self.leave_to_others(ticket, StorageError::ReadOnly(error), effects);
        }
        if place != ReplicaRole::Home && self.has_left() {
            let error =
                PutError::NotStored(format!("{} has left the cluster; ask a member", self.me));
            return self.end_put(ticket, Err(error), effects);
        }
        if !self.is_unchanged(ticket, &store) {
            let error = PutError::NotStored("the key was written meanwhile".to_owned());
            return self.end_put(ticket, Err(error), effects);
        }
        if let Some(error) = self.has_lost_its_quorum(ticket) {
            return self.end_put(ticket, Err(error), effects);
        }
        let PendingWrite {
            context,
            version,
            merge,
        } = store;
        match self
            .replicas
            .coordinate(&place, partition, &key, &context, version, merge)
        {
            Ok(coordinated) => {
                self.note_hint(&place);
                self.count_merge(ticket);
                self.replicate(ticket, &key, coordinated, effects);
            }
            Err(CoordinateError::Storage(error)) => self.leave_to_others(ticket, error, effects),
            Err(CoordinateError::MaybeStored(reason)) => {
                self.with_put(ticket, effects, |put| put.on_maybe_stored(reason));
            }
            Err(error) => {
                let error = PutError::TooLarge(error.to_string());
                self.end_put(ticket, Err(error), effects);
            }
        }
    }

    /// Sends the stored object to the quorum tracker, and to the pending owners, which are not waited for; the local copy
    /// acknowledges like a remote one. A pending owner may stand in as well, so its own copy goes under a ticket of
    /// its own: the acknowledgement of that copy finds no put, and does not count for W.
    pub(super) fn replicate(
        &mut self,
        ticket: Ticket,
        key: &Key,
        coordinated: Coordinated,
        effects: &mut Vec<Effect>,
    ) {
        self.requests.hold(ticket, coordinated.object.size_bytes());
        let (late, me) = (self.late(), self.me.clone());
        let now = self.requests.now.monotonic;
        let Some(put) = self.requests.put(ticket) else {
            return;
        };
        let ack = put.ack_of(&me);
        put.on_stored(coordinated, late);
        let tracker = put.take_replica_requests();
        let properties = self.view.properties(key);
        let nodes = self.view.placement.nodes();
        if properties
            .as_ref()
            .is_some_and(|p| p.may_be_read_by_fewer(nodes))
        {
            put.hold(now, TRANSITION_HOLD_MS);
        }
        let n = properties.map_or(0, |properties| properties.n);
        let pending = self.view.preference_list(key, n).pending.into_iter();
        let pending: Vec<ReplicaRequest> = pending
            .map(|to| ReplicaRequest { to, hint_for: None })
            .collect();
        self.write_at(ticket, tracker, effects);
        let uncounted = self.requests.ticket();
        self.write_under(ticket, uncounted, pending, effects);
        self.acknowledge(me, ticket, Ok(()), ack, effects);
    }
}
