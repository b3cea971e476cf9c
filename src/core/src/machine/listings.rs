//! A shard as the coordinator of a step of a listing, and as a replica that is asked for one.
//!
//! Invariant: a step ends in one reply, and changes nothing anywhere.

use super::effect::Effect;
use super::message::{Message, ReplicaFailure};
use super::request_table::Conversation;
use super::router::Machine;
use crate::coordinator::listing::{ListStep, Listing};
use crate::coordinator::quorum::Needed;
use crate::coordinator::quorum_tracker::QuorumTracker;
use crate::coordinator::replica_slot::{ReplicaRequest, Standing};
use crate::coordinator::request::GetError;
use crate::names::{ClientId, NodeId, Ticket};
use crate::replica::key_range::KeyRange;
use crate::replica::layout::ReplicaRole;
use crate::replica::storage::{Storage, StorageError};

impl<S: Storage> Machine<S> {
    pub(super) fn on_list(
        &mut self,
        client: ClientId,
        key_range: KeyRange,
        timeout_ms: u64,
        effects: &mut Vec<Effect>,
    ) {
        match self.open_listing(client, key_range, timeout_ms) {
            Ok(ticket) => self.with_listing(ticket, effects, |listing| listing.check()),
            Err(error) => {
                let outcome = Err(error);
                effects.push(Effect::ReplyList { client, outcome });
            }
        }
    }

    fn open_listing(
        &mut self,
        client: ClientId,
        key_range: KeyRange,
        timeout_ms: u64,
    ) -> Result<Ticket, GetError> {
        self.activity.lists += 1;
        if let Some(limit) = self.overload() {
            return Err(GetError::Overloaded { limit });
        }
        let Some(properties) = self.view.buckets.get(&key_range.bucket) else {
            return Err(GetError::NoSuchBucket(key_range.bucket.clone()));
        };
        let needed = Needed::new(properties.r, properties.pr);
        let preference_list = self
            .view
            .placement
            .preference_list(key_range.partition, properties.n);
        let needed = needed.widened(properties, preference_list.primaries.len());
        let tracker =
            QuorumTracker::new(preference_list, |node| self.detector.is_down(node), needed);
        let tracker = tracker.awaiting(|node| self.contacts.is_awaited(node));
        let deadline = self.requests.deadline(timeout_ms);
        let listing = Listing::start(client, key_range, tracker, self.late(), deadline);
        let conversation = Conversation::List(Box::new(listing));
        Ok(self.requests.open(deadline, conversation))
    }

    pub(super) fn with_listing(
        &mut self,
        ticket: Ticket,
        effects: &mut Vec<Effect>,
        turn: impl FnOnce(&mut Listing) -> ListStep,
    ) {
        let Some(listing) = self.requests.listing(ticket) else {
            return; // A late reply to a step that has ended.
        };
        let step = turn(listing);
        let (client, wakes_at) = (listing.client, listing.wakes_at());
        let (key_range, replica_requests) =
            (listing.key_range.clone(), listing.take_replica_requests());
        let outcome = match step {
            ListStep::Wait => {
                self.requests.set_timer(ticket, wakes_at);
                return self.list_at(ticket, &key_range, replica_requests, effects);
            }
            ListStep::Answer(keys) => Ok(keys),
            ListStep::Fail(error) => Err(error),
        };
        self.requests.close(ticket);
        effects.push(Effect::ReplyList { client, outcome });
    }

    fn list_at(
        &mut self,
        ticket: Ticket,
        key_range: &KeyRange,
        replica_requests: Vec<ReplicaRequest>,
        effects: &mut Vec<Effect>,
    ) {
        for ReplicaRequest { to, hint_for } in replica_requests {
            self.activity.stand_ins += u64::from(hint_for.is_some());
            let message = Message::List {
                ticket,
                key_range: key_range.clone(),
                hint_for,
                placement_version: self.view.placement.precedence(),
            };
            self.send(to, message, effects);
        }
    }

    /// A spell of waiting is over, or the deadline.
    pub(super) fn on_listing_timer(&mut self, ticket: Ticket, effects: &mut Vec<Effect>) {
        let silent = self
            .requests
            .listing(ticket)
            .map(|listing| listing.silent());
        self.on_silence(&silent.unwrap_or_default());
        let now = self.requests.now.monotonic;
        self.with_listing(ticket, effects, |listing| listing.on_timer(now));
    }

    /// Answers with the keys of this node's copies, or, where it stands in for another, of all that it knows.
    pub(super) fn serve_list(
        &mut self,
        from: NodeId,
        ticket: Ticket,
        (key_range, hint_for): (&KeyRange, Option<NodeId>),
        placement_version: u64,
        effects: &mut Vec<Effect>,
    ) {
        let wall_ms = self.requests.now.wall_ms;
        let place = self.place(hint_for);
        let (partition, bucket) = (key_range.partition, &key_range.bucket);
        let standing = self.standing(&place, partition, bucket, placement_version);
        // Until the partition has switched, who has released it drops nothing of it.
        let lists = standing == Standing::Asked
            || (standing == Standing::GaveAway && !self.view.placement.is_switched(partition));
        let listed = match place {
            _ if self.turns_away(&from) => Err(ReplicaFailure::Overloaded),
            _ if self.is_removed(bucket) || !lists => Err(ReplicaFailure::NotKept),
            ReplicaRole::Hint(_) => Ok(self.replicas.list_known(key_range, wall_ms)),
            ReplicaRole::Home => Ok(self.replicas.list(key_range, wall_ms)),
        };
        let outcome = listed.and_then(|listed| {
            let failed = |error: StorageError| ReplicaFailure::Storage(error.to_string());
            listed.map_err(failed)
        });
        let outcome = match outcome {
            Ok(listed) if listed.keys.is_empty() && self.is_behind(&place, placement_version) => {
                Err(ReplicaFailure::NotKept)
            }
            outcome => outcome,
        };
        let message = Message::ListReply {
            ticket,
            outcome,
            standing,
        };
        self.send(from, message, effects);
    }
}
