//! A shard as the coordinator of puts and deletes: carries out the steps of `coordinator::put` and `forward`.
//!
//! Dynamo 4.5, 4.6. Invariant: the local copy has the write before any other replica is sent it.

use super::budget::Waiting;
use super::effect::Effect;
use super::message::Message;
use super::request_table::Conversation;
use super::router::Machine;
use super::seating::needed;
use crate::bucket::{Properties, check_durable};
use crate::coordinator::forward::{Forward, Resort};
use crate::coordinator::put::{self, PutCoordinator, PutOrigin};
use crate::coordinator::replica_slot::ReplicaRequest;
use crate::coordinator::request::{PutError, PutReply, PutRequest};
use crate::coordinator::unmerge::Unmerged;
use crate::limits::{PUT_STRAGGLERS_MS, SHARD_WAITING_MAX};
use crate::names::{ClientId, Millis, Ticket};
use crate::reconcile::question::Question;
use crate::replica::layout::ReplicaRole;
use crate::replica::record::MergeLogEntry;
use crate::replica::storage::{Storage, StorageError};
use crate::ring::placement::PreferenceList;

/// A put that was let in: by which rules it goes, and to whom.
pub(super) struct Admitted {
    pub(super) properties: Properties,
    pub(super) preference_list: PreferenceList,
}

impl<S: Storage> Machine<S> {
    pub(super) fn on_put(
        &mut self,
        client: ClientId,
        request: PutRequest,
        timeout_ms: u64,
        effects: &mut Vec<Effect>,
    ) {
        self.activity.puts += 1;
        if self.requests.budget.has_room() {
            return self.begin_put(client, request, timeout_ms, effects);
        }
        let request = Box::new(request);
        self.wait_for_room(Waiting::Put { client, request }, timeout_ms, effects);
    }

    pub(super) fn begin_put(
        &mut self,
        client: ClientId,
        request: PutRequest,
        timeout_ms: u64,
        effects: &mut Vec<Effect>,
    ) {
        let deadline = self.requests.deadline(timeout_ms);
        let origin = PutOrigin::Client(client);
        match self.admit(&request) {
            Err(error) => self.reply_put(origin, Err(error), effects),
            Ok(admitted) if !self.has_room_for(&request) => {
                self.leave_for_want_of_room(client, request, admitted, deadline, effects);
            }
            Ok(admitted) if admitted.preference_list.primaries.contains(&self.me) => {
                self.coordinate(
                    origin,
                    request,
                    admitted,
                    ReplicaRole::Home,
                    deadline,
                    effects,
                );
            }
            Ok(admitted) => {
                let primaries = self.in_order(&request, admitted.preference_list.primaries);
                let resort = Resort::Fallback;
                let forward = Forward::start(client, request, primaries, resort, deadline);
                self.pass_on(forward, "no replica could be reached".to_owned(), effects);
            }
        }
    }

    /// Checks a put against its bucket and names the nodes of its key.
    pub(super) fn admit(&self, request: &PutRequest) -> Result<Admitted, PutError> {
        if let Some(limit) = self.overload() {
            return Err(PutError::Overloaded { limit });
        }
        let Some(properties) = self.view.properties(&request.key) else {
            return Err(PutError::NoSuchBucket(request.key.bucket().clone()));
        };
        if let Some(w) = request.w {
            properties.check_quorum("w", w)?;
        }
        if let Some(pw) = request.pw {
            properties.check_primaries("pw", pw)?;
        }
        if let Some(dw) = request.dw {
            check_durable(dw, request.w.unwrap_or(properties.w))?;
        }
        request.version.check(properties.value_bytes_max)?;
        let preference_list = self.view.preference_list(&request.key, properties.n);
        Ok(Admitted {
            properties,
            preference_list,
        })
    }

    pub(super) fn coordinate(
        &mut self,
        origin: PutOrigin,
        request: PutRequest,
        admitted: Admitted,
        place: ReplicaRole,
        deadline: Millis,
        effects: &mut Vec<Effect>,
    ) {
        let needed = needed(&request, &admitted.properties);
        if self.are_too_many_busy(&admitted.preference_list, needed) {
            let limit = SHARD_WAITING_MAX;
            return self.reply_put(origin, Err(PutError::Overloaded { limit }), effects);
        }
        if let Some(error) =
            self.too_few_disks(&origin, &request, &admitted.preference_list, needed)
        {
            return self.reply_put(origin, Err(error), effects);
        }
        if let Some(error) = self.too_few_reachable(&admitted.preference_list, needed) {
            return self.reply_put(origin, Err(error), effects);
        }
        let ticket = self.open_put(origin, request, admitted, place, deadline);
        self.with_put(ticket, effects, |put| put.begin());
    }

    pub(super) fn open_put(
        &mut self,
        origin: PutOrigin,
        mut request: PutRequest,
        admitted: Admitted,
        place: ReplicaRole,
        deadline: Millis,
    ) -> Ticket {
        let Admitted {
            properties,
            preference_list,
        } = admitted;
        let wall_ms = self.requests.now.wall_ms;
        request.version.written_at_ms = wall_ms;
        request.version.expires_at_ms = match request.version.is_tombstone() {
            true => None,
            false => request.ttl.expires_at_ms(wall_ms, properties.ttl_ms),
        };
        let tracker = self.tracker(&request, &properties, preference_list, &place);
        let drawn = (tracker, (self.view.placement.hash(), properties.n));
        let me = self.me.clone();
        let time = (self.requests.now.monotonic, deadline);
        let put = PutCoordinator::start(origin, request, properties, me, (drawn, place), time);
        self.requests
            .open(deadline, Conversation::Put(Box::new(put)))
    }

    pub(super) fn with_put(
        &mut self,
        ticket: Ticket,
        effects: &mut Vec<Effect>,
        turn: impl FnOnce(&mut PutCoordinator) -> put::PutStep,
    ) {
        self.turn_put(ticket, effects, turn);
        self.look_after_line(ticket, effects);
    }

    fn turn_put(
        &mut self,
        ticket: Ticket,
        effects: &mut Vec<Effect>,
        turn: impl FnOnce(&mut PutCoordinator) -> put::PutStep,
    ) {
        let Some(put) = self.requests.put(ticket) else {
            return; // A late reply to a conversation that has ended.
        };
        let step = turn(put);
        let replica_requests = put.take_replica_requests();
        self.write_at(ticket, replica_requests, effects);
        match step {
            put::PutStep::Wait => {}
            put::PutStep::Ask(question) => {
                let now = self.requests.now.monotonic;
                let until = self
                    .requests
                    .put(ticket)
                    .map(|put| put.on_asked(now, &question));
                self.ask(ticket, *question, until.unwrap_or(now), effects);
            }
            put::PutStep::ReadLocal => self.read_local(ticket, effects),
            put::PutStep::Store(store) => self.store(ticket, *store, effects),
            put::PutStep::Answer(reply) => self.answer_put(ticket, Ok(reply), effects),
            put::PutStep::Fail(error) => self.answer_put(ticket, Err(error), effects),
            put::PutStep::Close => return self.close_put(ticket),
        }
        let Some(put) = self.requests.put(ticket) else {
            return;
        };
        if put.is_over() {
            return self.close_put(ticket);
        }
        let wakes_at = put.wakes_at();
        self.requests.set_timer(ticket, wakes_at);
    }

    pub(super) fn on_put_timer(&mut self, ticket: Ticket, effects: &mut Vec<Effect>) {
        let silent = self.requests.put(ticket).map(|put| put.silent());
        self.on_silence(&silent.unwrap_or_default());
        let now = self.requests.now.monotonic;
        self.with_put(ticket, effects, |put| put.on_timer(now));
    }

    /// Sends what was stored to the replicas, or to those in their place.
    pub(super) fn write_at(
        &mut self,
        ticket: Ticket,
        replica_requests: Vec<ReplicaRequest>,
        effects: &mut Vec<Effect>,
    ) {
        self.write_under(ticket, ticket, replica_requests, effects);
    }

    /// Sends what a put has stored; the acknowledgements come under another ticket.
    pub(super) fn write_under(
        &mut self,
        put: Ticket,
        ticket: Ticket,
        replica_requests: Vec<ReplicaRequest>,
        effects: &mut Vec<Effect>,
    ) {
        let me = &self.me;
        let replica_requests = replica_requests
            .into_iter()
            .filter(|replica_request| replica_request.to != *me);
        for ReplicaRequest { to, hint_for } in replica_requests {
            let Some((put, coordinated)) = self
                .requests
                .put(put)
                .and_then(|put| Some((&*put, put.stored()?)))
            else {
                return;
            };
            self.activity.stand_ins += u64::from(hint_for.is_some());
            let message = Message::Write {
                ticket,
                key: put.request.key.clone(),
                object: coordinated.object.clone(),
                replaced: coordinated.replaced.clone().into_iter().collect(),
                ack: put.ack_of(&to),
                hint_for,
                placement_version: self.view.placement.precedence(),
                is_new: put.is_new_value(),
            };
            effects.push(Effect::Send { to, message });
        }
    }

    /// The client has its answer; the put goes on for a little, if it was stored.
    fn answer_put(
        &mut self,
        ticket: Ticket,
        outcome: Result<Box<PutReply>, PutError>,
        effects: &mut Vec<Effect>,
    ) {
        let closes_at = self.requests.now.monotonic.after(PUT_STRAGGLERS_MS);
        match self.requests.put(ticket) {
            Some(put) if put.stored().is_some() => {
                put.on_replied(closes_at);
                self.requests.budget.on_answered(ticket);
                let Some(put) = self.requests.put(ticket) else {
                    return;
                };
                let origin = put.origin.clone();
                let warnings = outcome.as_ref().map_or(0, |reply| reply.warnings.len());
                self.activity.put_warnings += warnings as u64;
                self.reply_put(origin, outcome, effects);
            }
            _ => self.end_put(ticket, outcome, effects),
        }
    }

    /// Nobody is waited for any more: what a primary misses is kept for it here.
    fn close_put(&mut self, ticket: Ticket) {
        let Some(Conversation::Put(put)) = self.requests.close(ticket) else {
            return;
        };
        let Some(coordinated) = put.stored() else {
            return;
        };
        let missing = put.missing().into_iter().filter(|node| *node != self.me);
        for home in missing.collect::<Vec<_>>() {
            let object = coordinated.object.clone();
            let replaced: Vec<MergeLogEntry> = coordinated.replaced.clone().into_iter().collect();
            // Beyond the quota it is counted and left to the other ways of repair: it is no acknowledged copy.
            let place = ReplicaRole::Hint(home);
            let _ = self.write_copy(&place, &put.request.key, object, &replaced);
        }
    }

    pub(super) fn read_local(&mut self, ticket: Ticket, effects: &mut Vec<Effect>) {
        if !self.has_turn(ticket) {
            return;
        }
        let Some(put) = self.requests.put(ticket) else {
            return;
        };
        let key = put.request.key.clone();
        let stands_in = *put.place() != ReplicaRole::Home;
        let partition = self.view.placement.partition_of(&key);
        let found = match stands_in {
            true => self.replicas.known(partition, &key),
            false => self
                .replicas
                .record(partition, &key)
                .map(|kept| kept.object),
        };
        match found {
            Ok(object) => self.with_put(ticket, effects, |put| put.on_local(&object)),
            Err(error) => self.leave_to_others(ticket, error, effects),
        }
    }

    /// This node cannot store, and has stored nothing: another replica may (law 2).
    pub(super) fn leave_to_others(
        &mut self,
        ticket: Ticket,
        error: StorageError,
        effects: &mut Vec<Effect>,
    ) {
        let Some(Conversation::Put(put)) = self.requests.close(ticket) else {
            return;
        };
        let PutCoordinator {
            origin,
            request,
            deadline,
            ..
        } = *put;
        let admitted = self.admit(&request);
        match (origin, admitted) {
            (
                PutOrigin::Client(client),
                Ok(Admitted {
                    preference_list, ..
                }),
            ) => {
                let primaries = self.in_order(&request, preference_list.primaries);
                let resort = Resort::Others(self.in_order(&request, preference_list.fallbacks));
                let forward = Forward::start(client, request, primaries, resort, deadline);
                self.pass_on(forward, error.to_string(), effects);
            }
            (origin, _) => {
                let error = PutError::NotStored(error.to_string());
                self.reply_put(origin, Err(error), effects);
            }
        }
    }

    pub(super) fn end_put(
        &mut self,
        ticket: Ticket,
        outcome: Result<Box<PutReply>, PutError>,
        effects: &mut Vec<Effect>,
    ) {
        if let Some(Conversation::Put(put)) = self.requests.close(ticket) {
            self.reply_put(put.origin, outcome, effects);
        }
    }

    pub(super) fn reply_put(
        &mut self,
        origin: PutOrigin,
        outcome: Result<Box<PutReply>, PutError>,
        effects: &mut Vec<Effect>,
    ) {
        match origin {
            PutOrigin::Client(client) => effects.push(Effect::ReplyPut { client, outcome }),
            PutOrigin::Forwarded { from, ticket } => {
                self.send(from, Message::ForwardReply { ticket, outcome }, effects);
            }
            PutOrigin::Background(key) => self.on_converged(&key, &outcome),
            PutOrigin::Unmerge { client, is_whole } => {
                let outcome = outcome.map(|reply| Unmerged::Rewritten {
                    dot: reply.dot,
                    is_whole,
                });
                effects.push(Effect::ReplyUnmerge { client, outcome });
            }
        }
    }

    pub(super) fn ask(
        &mut self,
        ticket: Ticket,
        question: Question,
        deadline: Millis,
        effects: &mut Vec<Effect>,
    ) {
        self.activity.guest_calls += 1;
        let timeout_ms = deadline.since(self.requests.now.monotonic);
        effects.push(Effect::Ask {
            ticket,
            question,
            timeout_ms,
        });
    }
}
