//! A shard as the coordinator of gets: carries out the steps of `coordinator::get` (Dynamo 4.5, 5).
//!
//! Invariant: a get ends in one reply, and then in at most one repair of each stale replica.

use super::budget::Waiting;
use super::effect::Effect;
use super::message::Message;
use super::request_table::Conversation;
use super::router::Machine;
use crate::bucket::Ack;
use crate::coordinator::get::{GetCoordinator, GetStep};
use crate::coordinator::quorum::Needed;
use crate::coordinator::quorum_tracker::QuorumTracker;
use crate::coordinator::replica_slot::ReplicaRequest;
use crate::coordinator::request::{GetError, GetRequest};
use crate::limits::READ_REPAIR_WINDOW_MS;
use crate::names::{ClientId, Key, Millis, Ticket};
use crate::replica::merge_log::as_much_as_fits;
use crate::replica::storage::Storage;

impl<S: Storage> Machine<S> {
    pub(super) fn on_get(
        &mut self,
        client: ClientId,
        request: GetRequest,
        timeout_ms: u64,
        effects: &mut Vec<Effect>,
    ) {
        self.activity.gets += 1;
        if self.requests.budget.has_room() {
            return self.begin_get((client, 0), request, timeout_ms, effects);
        }
        let waiting = Waiting::Get {
            client,
            request,
            expected: 0,
        };
        self.wait_for_room(waiting, timeout_ms, effects);
    }

    /// Begins a get that is known to hold so many bytes, if anything is known.
    pub(super) fn begin_get(
        &mut self,
        (client, expected): (ClientId, usize),
        request: GetRequest,
        timeout_ms: u64,
        effects: &mut Vec<Effect>,
    ) {
        match self.open_get(client, request, timeout_ms) {
            Ok(ticket) => {
                if expected > 0 {
                    self.requests.hold(ticket, expected);
                }
                self.with_get(ticket, effects, |get| get.check());
            }
            Err(error) => {
                let outcome = Err(error);
                effects.push(Effect::ReplyGet { client, outcome });
            }
        }
    }

    pub(super) fn open_get(
        &mut self,
        client: ClientId,
        request: GetRequest,
        timeout_ms: u64,
    ) -> Result<Ticket, GetError> {
        if let Some(limit) = self.overload() {
            return Err(GetError::Overloaded { limit });
        }
        let Some(properties) = self.view.properties(&request.key) else {
            return Err(GetError::NoSuchBucket(request.key.bucket().clone()));
        };
        let needed = Needed::new(
            request.r.unwrap_or(properties.r),
            request.pr.unwrap_or(properties.pr),
        );
        properties.check_quorum("r", needed.answers)?;
        properties.check_primaries("pr", needed.primaries)?;
        let preference_list = self.view.preference_list(&request.key, properties.n);
        let needed = needed.widened(&properties, preference_list.primaries.len());
        let tracker =
            QuorumTracker::new(preference_list, |node| self.detector.is_down(node), needed);
        let tracker = tracker.awaiting(|node| self.contacts.is_awaited(node));
        let deadline = self.requests.deadline(timeout_ms);
        let times = (self.requests.now.wall_ms, deadline);
        let late = self.late();
        let get = GetCoordinator::start(client, request.key, properties, tracker, late, times);
        Ok(self
            .requests
            .open(deadline, Conversation::Get(Box::new(get))))
    }

    /// When somebody is asked beside those who are silent, and how long each spell of waiting is.
    pub(super) fn late(&self) -> (Millis, u64) {
        let spell_ms = self.settings.stand_in_after_ms;
        (self.requests.now.monotonic.after(spell_ms), spell_ms)
    }

    pub(super) fn with_get(
        &mut self,
        ticket: Ticket,
        effects: &mut Vec<Effect>,
        turn: impl FnOnce(&mut GetCoordinator) -> GetStep,
    ) {
        let Some(get) = self.requests.get(ticket) else {
            return; // A late reply to a conversation that has ended.
        };
        let step = turn(get);
        if self.weigh_get(ticket) {
            return;
        }
        let Some(get) = self.requests.get(ticket) else {
            return;
        };
        let client = get.client;
        let (key, replica_requests) = (get.key.clone(), get.take_replica_requests());
        self.read_at(ticket, &key, replica_requests, effects);
        match step {
            GetStep::Wait => {}
            GetStep::Reconcile(question) => {
                let now = self.requests.now.monotonic;
                let until = self.requests.get(ticket).map(|get| get.on_asked(now));
                self.ask(ticket, *question, until.unwrap_or(now), effects);
            }
            GetStep::Answer(reply) => {
                let outcome = Ok(reply);
                effects.push(Effect::ReplyGet { client, outcome });
                let window = self.requests.now.monotonic.after(READ_REPAIR_WINDOW_MS);
                self.requests.set_timer(ticket, window);
                self.requests.budget.on_answered(ticket);
            }
            GetStep::Fail(error) => {
                let outcome = Err(error);
                effects.push(Effect::ReplyGet { client, outcome });
                self.requests.close(ticket);
            }
        }
        let Some(get) = self.requests.get(ticket) else {
            return;
        };
        if get.is_complete() {
            return self.repair(ticket, effects);
        }
        if !get.is_answered() {
            let wakes_at = get.wakes_at();
            self.requests.set_timer(ticket, wakes_at);
        }
    }

    fn read_at(
        &mut self,
        ticket: Ticket,
        key: &Key,
        replica_requests: Vec<ReplicaRequest>,
        effects: &mut Vec<Effect>,
    ) {
        for ReplicaRequest { to, hint_for } in replica_requests {
            self.activity.stand_ins += u64::from(hint_for.is_some());
            let message = Message::Read {
                ticket,
                key: key.clone(),
                hint_for,
                placement_version: self.view.placement.precedence(),
            };
            self.send(to, message, effects);
        }
    }

    /// A spell of waiting is over, or the deadline of a get that has no answer yet, or the end of the wait for stragglers.
    pub(super) fn on_get_timer(&mut self, ticket: Ticket, effects: &mut Vec<Effect>) {
        let Some(get) = self.requests.get(ticket) else {
            return;
        };
        let (silent, is_answered) = (get.silent(), get.is_answered());
        self.on_silence(&silent);
        if is_answered {
            return self.repair(ticket, effects);
        }
        let now = self.requests.now.monotonic;
        self.with_get(ticket, effects, |get| get.on_timer(now));
    }

    /// Sends what was gathered to the replicas that lack some of it, and ends the conversation.
    pub(super) fn repair(&mut self, ticket: Ticket, effects: &mut Vec<Effect>) {
        let Some(Conversation::Get(get)) = self.requests.close(ticket) else {
            return;
        };
        let (stale, object) = get.stale();
        // What merges replaced is compared between replicas; where this node keeps it, it goes along at once.
        let replaced = match stale.is_empty() {
            true => Vec::new(),
            false => {
                let partition = self.view.placement.partition_of(&get.key);
                let retained = self.replicas.retained(partition, &get.key);
                as_much_as_fits(retained.unwrap_or_default())
            }
        };
        for to in stale {
            self.activity.read_repairs += 1;
            let message = Message::Write {
                ticket,
                key: get.key.clone(),
                object: object.clone(),
                replaced: replaced.clone(),
                ack: Ack::Buffered,
                hint_for: None,
                placement_version: self.view.placement.precedence(),
                is_new: false,
            };
            self.send(to, message, effects);
        }
    }
}
