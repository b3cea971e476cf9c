//! A shard as a replica: answers reads, merges what arrives, acknowledges (Dynamo 4.5, 4.6).
//!
//! Invariant: a durable acknowledgement leaves only as `SendOnceSynced` (law 8).

use super::effect::Effect;
use super::message::{Message, ReplicaFailure};
use super::router::Machine;
use crate::bucket::Ack;
use crate::causality::object::Object;
use crate::coordinator::replica_slot::Standing;
use crate::names::{BucketName, Key, NodeId, Ticket};
use crate::replica::layout::ReplicaRole;
use crate::replica::record::MergeLogEntry;
use crate::replica::storage::{Storage, StorageError};
use crate::ring::partition::PartitionId;

impl<S: Storage> Machine<S> {
    /// Answers with this node's copy, or, where it stands in for another, with all that it knows.
    pub(super) fn serve_read(
        &mut self,
        from: NodeId,
        ticket: Ticket,
        (key, hint_for): (&Key, Option<NodeId>),
        placement_version: u64,
        effects: &mut Vec<Effect>,
    ) {
        let partition = self.view.placement.partition_of(key);
        let place = self.place(hint_for);
        let standing = self.standing(&place, partition, key.bucket(), placement_version);
        let found = match place {
            _ if self.turns_away(&from) => Err(ReplicaFailure::Overloaded),
            _ if self.is_removed(key.bucket()) => Err(ReplicaFailure::NotKept),
            ReplicaRole::Hint(_) => known(self.replicas.known(partition, key)),
            ReplicaRole::Home => {
                known(self.replicas.record(partition, key).map(|kept| kept.object))
            }
        };
        // What it has still is told whoever keeps it; that it has nothing says something only of a replica.
        let knows = standing == Standing::Asked && !self.is_behind(&place, placement_version);
        let outcome = match found {
            Ok(object) if object.is_empty() && !knows => Err(ReplicaFailure::NotKept),
            found => found,
        };
        let message = Message::ReadReply {
            ticket,
            outcome,
            standing,
        };
        self.send(from, message, effects);
    }

    /// In which capacity this node answers about a bucket in a partition.
    pub(super) fn standing(
        &self,
        place: &ReplicaRole,
        partition: PartitionId,
        bucket: &BucketName,
        placement_version: u64,
    ) -> Standing {
        let placement = &self.view.placement;
        let has_given =
            placement.has_released(&self.me, partition) || placement.is_switched(partition);
        match self.may_show(place, partition, bucket, placement_version) {
            // An asker with an earlier view takes this node for a primary. It has given the partition away since, and missed writes.
            true if *place == ReplicaRole::Home
                && placement_version < placement.precedence()
                && self.view.is_pending(partition, bucket, &self.me) =>
            {
                Standing::Outsider
            }
            true => Standing::Asked,
            false
                if placement_version == placement.precedence()
                    && self.view.has_never_kept(partition, bucket, &self.me) =>
            {
                Standing::Asked
            }
            false if placement_version == placement.precedence() && has_given => Standing::GaveAway,
            false => Standing::Outsider,
        }
    }

    /// Whether a node that asks this one to stand in goes by owners that are not the owners any more: those who are may
    /// know what it does not.
    pub(super) fn is_behind(&self, place: &ReplicaRole, placement_version: u64) -> bool {
        *place != ReplicaRole::Home && placement_version < self.view.placement.precedence()
    }

    /// Merges what was sent into this node's copy, or into what it keeps for another.
    pub(super) fn serve_write(
        &mut self,
        (key, hint_for): (&Key, Option<NodeId>),
        object: Object,
        replaced: &[MergeLogEntry],
        placement_version: u64,
    ) -> Result<(), ReplicaFailure> {
        let partition = self.view.placement.partition_of(key);
        let place = self.place(hint_for);
        if place == ReplicaRole::Home && !self.accepts(partition, key.bucket(), placement_version) {
            return Err(ReplicaFailure::NotKept);
        }
        if place != ReplicaRole::Home && self.has_left() {
            return Err(ReplicaFailure::NotKept);
        }
        self.write_copy(&place, key, object, replaced)
    }

    /// Whether this node has left the cluster. A member with an earlier view may still ask it as a fallback, and it must refuse:
    /// once it has been found empty, it delivers no hint any more (law 1).
    pub(super) fn has_left(&self) -> bool {
        let placement = &self.view.placement;
        placement.is_draining(&self.me) || placement.has_departed(&self.me)
    }

    pub(super) fn write_copy(
        &mut self,
        place: &ReplicaRole,
        key: &Key,
        object: Object,
        replaced: &[MergeLogEntry],
    ) -> Result<(), ReplicaFailure> {
        let partition = self.view.placement.partition_of(key);
        match self.replicas.write(place, partition, key, object, replaced) {
            Ok(_) => {
                self.note_hint(place);
                Ok(())
            }
            Err(error) => Err(ReplicaFailure::Storage(error.to_string())),
        }
    }

    pub(super) fn place(&self, hint_for: Option<NodeId>) -> ReplicaRole {
        match hint_for {
            Some(home) if home != self.me => ReplicaRole::Hint(home),
            _ => ReplicaRole::Home,
        }
    }

    /// Whether what this node has of a bucket in one of its roles is anything to go by.
    pub(super) fn may_show(
        &self,
        place: &ReplicaRole,
        partition: PartitionId,
        bucket: &BucketName,
        placement_version: u64,
    ) -> bool {
        !self.is_removed(bucket)
            && (*place != ReplicaRole::Home || self.accepts(partition, bucket, placement_version))
    }

    /// Whether this node keeps the keys of a bucket in a partition, or the sender knows of a change that this node has not heard of yet.
    pub(super) fn accepts(
        &self,
        partition: PartitionId,
        bucket: &BucketName,
        placement_version: u64,
    ) -> bool {
        placement_version > self.view.placement.precedence()
            || self.view.keeps(partition, bucket, &self.me)
    }

    /// A durable acknowledgement waits for the disk, a failure or a buffered one does not (law 8).
    pub(super) fn acknowledge(
        &mut self,
        to: NodeId,
        ticket: Ticket,
        outcome: Result<(), ReplicaFailure>,
        ack: Ack,
        effects: &mut Vec<Effect>,
    ) {
        let waits = outcome.is_ok() && ack == Ack::Durable;
        let message = Message::WriteReply { ticket, outcome };
        match waits {
            true => effects.push(Effect::SendOnceSynced { to, message }),
            false => self.send(to, message, effects),
        }
    }

    pub(super) fn send(&mut self, to: NodeId, message: Message, effects: &mut Vec<Effect>) {
        match to == self.me {
            true => self.requests.to_self.push_back(message),
            false => effects.push(Effect::Send { to, message }),
        }
    }
}

fn known(found: Result<Object, StorageError>) -> Result<Object, ReplicaFailure> {
    found.map_err(|error| ReplicaFailure::Storage(error.to_string()))
}
