//! Takes puts and deletes in, finds the node that coordinates each, and passes on what concerns the open ones.
//!
//! A put that this node does not keep, or cannot store, is forwarded. So is an ordered write while a primary ahead of this node
//! can be reached.

mod execution;
mod guarded;
mod token_outcomes;

use super::consultation::Consultation;
use super::forward::{ForwardDedup, Forwards};
use super::held_writes::HeldWrites;
use super::key_queues::KeyQueues;
use super::put_entry::{
    await_disk, awaits_plugin, doubts_quorum, enforce_bucket_quorums, other_primaries, route_here,
    stays_until_sick,
};
use super::put_plan::PutPlan;
use super::relay::{RelayReport, Relays};
use super::votes::Votes;
use super::yielding::YieldedKeys;
use crate::causality::object::Object;
use crate::coordinator::forward::{Forward, ForwardStep, Resort};
use crate::coordinator::put::PutCoordinator;
use crate::coordinator::put::needs::is_ordered;
use crate::coordinator::put::receipts::RecentReceipts;
use crate::coordinator::put::step::{ClientWrite, PutOrigin, PutRoute, PutStep};
use crate::coordinator::request::{PutError, PutReply, PutRequest};
use crate::limits::SHARD_TURN_BYTES;
use crate::limits::writes::KEY_QUEUE_MAX;
use crate::machine::context::ShardContext;
use crate::machine::context::disk_queue::DeferredPut;
use crate::machine::context::in_flight::{InFlightKind, QueuedRequest};
use crate::machine::effect::Effect;
use crate::machine::message::{Message, ReplicaFailure};
use crate::machine::requests::tokens::sending::doubts_deciders;
use crate::machine::requests::tokens::undecided::{OfferSubject, OpenOffers};
use crate::names::{ClientId, Key, Millis, NodeId, QuestionNumber, RequestId};
use crate::reconcile::answer::Answer;
use std::collections::{BTreeMap, VecDeque};

type PutOutcome = Result<Box<PutReply>, PutError>;

/// The open puts of a shard.
#[derive(Debug, Default)]
pub struct Puts {
    open: BTreeMap<RequestId, Box<PutCoordinator>>,
    queues: KeyQueues,
    forwards: Forwards,
    held: HeldWrites,
    offers: OpenOffers,
    votes: Votes,
    dedup: ForwardDedup,
    yielded: YieldedKeys,
    relays: Relays,
    receipts: RecentReceipts,
    wanted_reads: VecDeque<Consultation>,
}

impl Puts {
    /// Coordinates a client's put, or forwards it.
    pub fn start(
        &mut self,
        cx: &mut ShardContext,
        client: ClientId,
        mut request: PutRequest,
        deadline: Millis,
    ) {
        enforce_bucket_quorums(cx, &mut request);
        let origin = PutOrigin::Client(client);
        let plan = match PutPlan::admit(cx, &request) {
            Ok(plan) => plan,
            Err(error) => return reply(cx, origin, Err(error)),
        };
        let may_yield = self.yielded.may_yield(cx, &request.key, plan.is_ordered());
        let primaries = plan.primaries_ahead(may_yield);
        if let Some(failure) = plan.lack_of_space() {
            let insists = plan.is_ordered() || plan.other_fallbacks().is_empty();
            let (primaries, resort) = (
                plan.other_primaries(),
                Resort::Others(plan.other_fallbacks()),
            );
            let forward = Forward::start(client, request, primaries, resort, deadline);
            let forward = forward.around_sick_nodes(Vec::new(), insists);
            self.forward(cx, forward.for_want_of_room(), failure);
        } else if plan.is_primary() && primaries.is_empty() {
            let route = plan.checked_route(&origin);
            self.coordinate(
                cx,
                ClientWrite {
                    origin,
                    request,
                    deadline,
                },
                route,
                false,
            );
        } else {
            let insists = plan.is_ordered() && (!plan.is_primary() || may_yield);
            let fallbacks = plan.fitter_fallbacks();
            let forward = Forward::start(client, request, primaries, Resort::Fallback, deadline)
                .around_sick_nodes(fallbacks, insists);
            self.forward(cx, forward, "no replica could be reached".to_owned());
        }
    }

    /// Starts an unmerge of a key of which this node is a primary.
    pub fn start_unmerge(&mut self, cx: &mut ShardContext, write: ClientWrite) {
        self.take(cx, write, false);
    }

    /// Takes a `Forward` or a `ForwardReply`; ignores other messages.
    pub fn on_forward_message(&mut self, cx: &mut ShardContext, from: NodeId, message: Message) {
        match message {
            Message::Forward {
                request_id,
                request,
                timeout_ms,
                is_fallback,
            } if self.dedup.insert(&from, request_id, is_fallback) => {
                let origin = PutOrigin::Forwarded { from, request_id };
                let write = ClientWrite {
                    origin,
                    request: *request,
                    deadline: cx.deadline(timeout_ms),
                };
                self.take(cx, write, is_fallback);
            }
            Message::ForwardReply {
                request_id,
                outcome,
            } => {
                let outcome = outcome.map(|reply| *reply);
                let refused = self
                    .forwards
                    .step(cx, request_id, |forward| forward.on_reply(&from, outcome));
                self.take_back(cx, refused);
            }
            _ => {}
        }
    }

    pub fn on_forward_timer(&mut self, cx: &mut ShardContext, id: RequestId) {
        let refused = self.forwards.on_timer(cx, id);
        self.take_back(cx, refused);
    }

    pub fn on_reply(
        &mut self,
        cx: &mut ShardContext,
        id: RequestId,
        from: &NodeId,
        outcome: Result<(), ReplicaFailure>,
    ) {
        if self.offers.get(id).is_some() && !self.on_offer_answered(cx, id, from, outcome.is_ok()) {
            return;
        }
        let Some(replication) = self.open.get_mut(&id).map(|put| &mut put.replication) else {
            return self.relays.on_reply(cx, id, from, outcome.is_ok());
        };
        let step = match outcome {
            Ok(()) => replication.on_ack(from, |node| cx.view.placement().zone_of(node)),
            Err(ReplicaFailure::Overloaded) => replication.on_overloaded(from),
            Err(ReplicaFailure::Full) => replication.on_full(from),
            Err(_) => replication.on_failure(from),
        };
        self.step(cx, id, |_| step);
    }

    pub fn relays(&self) -> &Relays {
        &self.relays
    }

    pub fn relays_mut(&mut self) -> &mut Relays {
        &mut self.relays
    }

    pub fn on_relay_report(&mut self, cx: &mut ShardContext, id: RequestId, report: RelayReport) {
        match report {
            RelayReport::Acknowledged(node) => {
                let zone = cx.view.placement().zone_of(&node).to_owned();
                self.step(cx, id, |put| put.replication.on_relayed(&zone));
            }
            RelayReport::Ended => self.step(cx, id, |put| put.replication.on_relay_ended()),
        }
    }

    /// A peer has fallen silent: the puts that can do without it go on.
    pub fn on_doubt(&mut self, cx: &mut ShardContext, peer: &NodeId) {
        self.choose_coordinators(cx);
        self.forwards.on_doubt(cx, peer);
        for id in Vec::from_iter(self.offers.awaiting(peer)) {
            self.review_offer(cx, id);
        }
    }

    /// Lets the puts go on that wait to be forwarded, if a primary is known to be ready now.
    pub fn choose_coordinators(&mut self, cx: &mut ShardContext) {
        for id in self.forwards.held_back() {
            let refused = self.forwards.step(cx, id, |_| ForwardStep::Wait);
            self.take_back(cx, refused);
        }
    }

    /// Starts the held writes anew. Those that still lack a quorum are held again, or refused.
    pub fn release_held(&mut self, cx: &mut ShardContext) {
        for (write, is_last_resort) in self.held.release_all(cx) {
            self.start_again(cx, write, is_last_resort);
        }
    }

    pub fn on_held_timer(&mut self, cx: &mut ShardContext, id: RequestId) {
        let Some((write, is_last_resort)) = self.held.release(cx, id) else {
            return;
        };
        if cx.now.monotonic < write.deadline {
            return self.start_again(cx, write, is_last_resort);
        }
        let why = "too few of the key's nodes have answered this node before the deadline";
        reply(cx, write.origin, Err(PutError::NotStored(why.to_owned())));
    }

    fn start_again(&mut self, cx: &mut ShardContext, write: ClientWrite, is_last_resort: bool) {
        match write.origin {
            // With a token, it may have come back only because the primaries were doubted.
            PutOrigin::Client(client)
                if !is_last_resort
                    || cx.leaves_doubted(&write.request)
                    || cx.passes_doubted(&write.request) =>
            {
                self.start(cx, client, write.request, write.deadline)
            }
            _ => self.take(cx, write, is_last_resort),
        }
    }

    pub fn on_answer(
        &mut self,
        cx: &mut ShardContext,
        id: RequestId,
        number: QuestionNumber,
        answer: Answer,
    ) {
        let now = cx.now.monotonic;
        self.step(cx, id, |put| put.driver.on_answer(number, answer, now));
    }

    pub fn take_wanted_read(&mut self) -> Option<Consultation> {
        self.wanted_reads.pop_front()
    }

    /// Syncs what the replicas hold into the local copy, and lets the put go on.
    pub fn on_replicas(
        &mut self,
        cx: &mut ShardContext,
        read: Consultation,
        found: Result<Object, PutError>,
    ) {
        let id = read.write;
        let Some(put) = self.open.get(&id) else {
            return;
        };
        let found = match found {
            Ok(found) => found,
            Err(error) => return self.step(cx, id, |_| PutStep::Fail(error)),
        };
        if let Err(error) = cx.write_base(
            put.replication.role(),
            &put.request().key,
            found.clone(),
            &[],
        ) {
            self.leave_to_others(cx, id, &error.to_string());
            return self.pass_turn_on(cx, id);
        }
        match read.next {
            Some(next) => self.wanted_reads.push_back(*next),
            None => self.step(cx, id, |put| {
                put.driver
                    .on_replicas(&found, read.is_confirmed(), read.heard())
            }),
        }
    }

    pub fn on_timer(&mut self, cx: &mut ShardContext, id: RequestId) {
        if self.on_vote_timer(cx, id) || self.on_holdup_timer(cx, id) {
            return;
        }
        if let Some(put) = self.open.get(&id) {
            cx.on_silence(&put.replication.silent());
        }
        let now = cx.now.monotonic;
        self.step(cx, id, |put| put.on_timer(now));
    }

    /// Whether a put to a heavy key waits for nothing but the next tick.
    pub fn has_heavy_put(&self, cx: &ShardContext) -> bool {
        cx.in_flight.has_memory() && self.queues.can_give_room()
    }

    /// Lets puts to heavy keys go on, as many as one step may.
    pub fn run_heavy_puts(&mut self, cx: &mut ShardContext) {
        while cx.in_flight.has_memory()
            && cx.in_flight.step_bytes() < SHARD_TURN_BYTES
            && let Some(id) = self.queues.give_room()
        {
            self.step(cx, id, |_| PutStep::ReadLocal);
        }
    }

    pub fn waiting_for(&self, peer: &NodeId) -> impl Iterator<Item = RequestId> {
        self.open
            .iter()
            .filter_map(|(id, put)| put.replication.asks(peer).then_some(*id))
            .chain(self.offers.awaiting(peer))
    }

    /// The key of each write in progress, and the object that it is sending.
    pub fn open_writes(&self) -> impl Iterator<Item = (&Key, Option<&Object>)> {
        let own = self.open.iter().map(|(id, put)| {
            let stored = match self.offers.get(*id).map(|offer| &offer.subject) {
                Some(OfferSubject::Write(offered, _)) => Some(offered),
                _ => put.replication.stored(),
            };
            (&put.request().key, stored.map(|stored| &stored.object))
        });
        let proposed = self.votes.proposals();
        let proposed = proposed.map(|(key, it)| (key, Some(&it.written.object)));
        own.chain(self.offers.orphans()).chain(proposed).chain(
            self.relays
                .writes()
                .map(|write| (&write.key, Some(&write.object))),
        )
    }

    /// Opens a put. The caller gives it its first input.
    fn open(&mut self, cx: &mut ShardContext, write: ClientWrite, route: PutRoute) -> RequestId {
        let put = PutCoordinator::start(write, cx.view.me().clone(), route, cx.now.wall_ms);
        let id = cx.in_flight.open(InFlightKind::Put, put.driver.deadline());
        self.open.insert(id, Box::new(put));
        id
    }

    /// Gives an input to a put, if it is still open, and executes the steps that follow.
    pub fn step(
        &mut self,
        cx: &mut ShardContext,
        id: RequestId,
        input: impl FnOnce(&mut PutCoordinator) -> PutStep,
    ) {
        if let Some(put) = self.open.get_mut(&id) {
            let step = input(put);
            self.execute(cx, id, step);
            self.pass_turn_on(cx, id);
        }
    }

    /// Goes on with a put whose key is now in memory. Its owners may have changed meanwhile.
    pub fn resume(&mut self, cx: &mut ShardContext, put: DeferredPut) {
        let write = put.write;
        match (self.route(cx, &write, put.is_last_resort), &write.origin) {
            (Ok(_), &PutOrigin::Client(client)) if !cx.in_flight.has_memory() => {
                cx.in_flight.enqueue(
                    QueuedRequest::Put {
                        client,
                        request: Box::new(write.request),
                    },
                    write.deadline,
                );
            }
            (Ok(route), _) if route.role == put.role => self.begin(cx, write, route),
            (_, &PutOrigin::Client(client)) if !put.is_last_resort => {
                self.start(cx, client, write.request, write.deadline)
            }
            (route, _) => self.coordinate(cx, write, route, put.is_last_resort),
        }
    }

    /// Offers the put to the other primaries. If none takes it, it comes back and waits until its deadline.
    pub fn on_disk_timeout(&mut self, cx: &mut ShardContext, put: DeferredPut, is_shed: bool) {
        let write = put.write;
        let failure = format!("the disk of {} has not answered in time", cx.view.me());
        let limit = cx.disk_queue.count();
        let may_move = !put.is_last_resort && cx.now.monotonic < write.deadline;
        let starts_over = may_move && stays_until_sick(cx, &write.request);
        match write.origin {
            // With these two errors, a forwarding node asks no other primary for an ordered write.
            origin if is_shed => reply(cx, origin, Err(PutError::Overloaded { limit })),
            origin @ PutOrigin::Forwarded { .. } if cx.now.monotonic >= write.deadline => {
                reply(cx, origin, Err(PutError::too_late()))
            }
            _ if starts_over => self.start_again(cx, write, false),
            PutOrigin::Client(client) if may_move => {
                let primaries = other_primaries(cx, &write.request);
                self.forward(
                    cx,
                    Forward::start(
                        client,
                        write.request,
                        primaries,
                        Resort::Fallback,
                        write.deadline,
                    ),
                    failure,
                );
            }
            origin => reply(cx, origin, Err(PutError::NotStored(failure))),
        }
    }

    fn take(&mut self, cx: &mut ShardContext, mut write: ClientWrite, is_last_resort: bool) {
        enforce_bucket_quorums(cx, &mut write.request);
        let route = self.route(cx, &write, is_last_resort);
        self.coordinate(cx, write, route, is_last_resort);
    }

    fn route(
        &mut self,
        cx: &ShardContext,
        write: &ClientWrite,
        is_last_resort: bool,
    ) -> Result<PutRoute, PutError> {
        let route = route_here(cx, write, is_last_resort)?;
        if !is_last_resort {
            let is_ordered = is_ordered(&write.request, &route.properties);
            self.yielded.check(cx, write, is_ordered, || {
                let mut open = self.open.values();
                open.any(|put| {
                    put.request().key == write.request.key && !put.replication.is_answered()
                })
            })?;
        }
        Ok(route)
    }

    fn coordinate(
        &mut self,
        cx: &mut ShardContext,
        write: ClientWrite,
        route: Result<PutRoute, PutError>,
        is_last_resort: bool,
    ) {
        match route {
            // Stamped now, it would count as newer than the writes that were acknowledged while it waited.
            Ok(_) if cx.now.monotonic >= write.deadline => {
                reply(cx, write.origin, Err(PutError::too_late()))
            }
            Ok(route) if let Some(until) = awaits_plugin(cx, &write, &route) => {
                self.held.hold(cx, write, is_last_resort, until)
            }
            Ok(route) if doubts_quorum(cx, &write.request, &route) => {
                self.held.hold(cx, write, is_last_resort, Millis(u64::MAX))
            }
            Ok(route) => match doubts_deciders(cx, &write.request) {
                Ok(true) => self.held.hold(cx, write, is_last_resort, Millis(u64::MAX)),
                Ok(false) => {
                    if let Some(write) = await_disk(cx, write, &route.role, is_last_resort) {
                        self.begin(cx, write, route);
                    }
                }
                Err(error) => reply(cx, write.origin, Err(error)),
            },
            Err(error) => reply(cx, write.origin, Err(error)),
        }
    }

    fn begin(&mut self, cx: &mut ShardContext, mut write: ClientWrite, route: PutRoute) {
        write.request.terms.previous_release = route.properties.previous_release;
        if let Some(write) = self.join_queue(cx, write) {
            let id = self.open(cx, write, route);
            let now = cx.now.monotonic;
            self.step(cx, id, |put| put.begin(now));
        }
    }

    /// Adds an operation to the batch at the end of its key's queue, or refuses an ordered write if that queue is full. Otherwise
    /// returns the write.
    fn join_queue(&mut self, cx: &mut ShardContext, mut write: ClientWrite) -> Option<ClientWrite> {
        let Some((last, length)) = self.queues.last(&write.request.key) else {
            return Some(write);
        };
        if let Some(put) = self.open.get_mut(&last) {
            let Some(refused) = put.driver.try_join(write) else {
                cx.in_flight.set_timer(last, put.wakes_at());
                return None;
            };
            write = refused;
        }
        if length >= KEY_QUEUE_MAX && write.request.asks_for_order() {
            let limit = KEY_QUEUE_MAX;
            reply(cx, write.origin, Err(PutError::Overloaded { limit }));
            return None;
        }
        Some(write)
    }

    fn forward(&mut self, cx: &mut ShardContext, forward: Forward, failure: String) {
        let refused = self.forwards.start(cx, forward, failure);
        self.take_back(cx, refused);
    }

    /// Coordinates a put that no primary has taken: as a fallback, or as the primary that this node has become meanwhile.
    fn take_back(&mut self, cx: &mut ShardContext, refused: Option<Box<Forward>>) {
        let Some(forward) = refused else {
            return;
        };
        let is_next = forward.is_next_in_line();
        let write = ClientWrite {
            origin: PutOrigin::Client(forward.client),
            request: forward.request,
            deadline: forward.deadline,
        };
        // It may fall sick itself while the put waits, and then has to yield in its turn.
        let is_next = is_next
            && PutPlan::new(cx, &write.request)
                .is_ok_and(|plan| plan.is_primary() && plan.is_ordered());
        if is_next && self.yielded.may_yield(cx, &write.request.key, true) {
            self.start(cx, forward.client, write.request, write.deadline);
        } else {
            self.take(cx, write, !is_next);
        }
    }
}

fn reply(cx: &mut ShardContext, origin: PutOrigin, outcome: PutOutcome) {
    match origin {
        PutOrigin::Client(client) => cx.outbox.push(Effect::ReplyPut { client, outcome }),
        PutOrigin::Forwarded { from, request_id } => cx.outbox.send(
            from,
            Message::ForwardReply {
                request_id,
                outcome,
            },
        ),
        PutOrigin::Unmerge { client, .. } => {
            let outcome = outcome.map(|_| unreachable!("`answer` reports its success"));
            cx.outbox.push(Effect::ReplyUnmerge { client, outcome });
        }
    }
}
