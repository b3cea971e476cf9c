//! Coordinates puts and deletes: executes the steps of `coordinator::put` (Dynamo 4.5, 4.6).
//!
//! A put that this node does not keep, or cannot store, is forwarded.
//!
//! Invariant: the local replica has the write before it is sent to any other, and it is sent to the nodes that own the key at
//! that moment.

use super::forward::{ForwardDedup, Forwards};
use super::heavy_keys::HeavyKeys;
use super::merge_queue::MergeQueue;
use super::put_plan::PutPlan;
use crate::coordinator::forward::{Forward, Resort};
use crate::coordinator::put::{PutCoordinator, PutOrigin, PutRoute, PutStep};
use crate::coordinator::replica_slot::ReplicaRequest;
use crate::coordinator::request::{PutError, PutReply, PutRequest};
use crate::coordinator::unmerge::Unmerged;
use crate::limits::{CONVERGE_TIMEOUT_MS, PUT_STRAGGLERS_MS, SHARD_TURN_BYTES, TRANSITION_HOLD_MS};
use crate::machine::context::ShardContext;
use crate::machine::context::in_flight::InFlightKind;
use crate::machine::context::outbox::Notice;
use crate::machine::effect::Effect;
use crate::machine::message::{Message, ReplicaFailure};
use crate::names::{ClientId, Key, Millis, NodeId, Now, RequestId};
use crate::replica::layout::ReplicaRole;
use crate::replica::record::Record;
use crate::replica::storage::StorageError;
use crate::replica::store::CoordinateError;
use crate::replica::store::{Coordinated, PendingWrite};
use std::collections::BTreeMap;

type PutOutcome = Result<Box<PutReply>, PutError>;

/// The open puts of a shard.
#[derive(Debug, Default)]
pub struct Puts {
    open: BTreeMap<RequestId, Box<PutCoordinator>>,
    merge_queue: MergeQueue,
    heavy_keys: HeavyKeys,
    forwards: Forwards,
    dedup: ForwardDedup,
}

impl Puts {
    /// Coordinates a client's put, or forwards it.
    pub fn start(
        &mut self,
        cx: &mut ShardContext,
        client: ClientId,
        request: PutRequest,
        deadline: Millis,
    ) {
        let origin = PutOrigin::Client(client);
        let plan = match PutPlan::admit(cx, &request) {
            Ok(plan) => plan,
            Err(error) => return reply(cx, origin, Err(error)),
        };
        if let Some(failure) = plan.lack_of_space() {
            let (primaries, resort) = (
                plan.other_primaries(),
                Resort::Others(plan.other_fallbacks()),
            );
            let forward = Forward::start(client, request, primaries, resort, deadline);
            self.forward(cx, forward.for_want_of_room(), failure);
        } else if plan.is_primary() {
            let route = plan.checked_route(&origin);
            self.coordinate(cx, origin, request, route, deadline);
        } else {
            let primaries = plan.other_primaries();
            let forward = Forward::start(client, request, primaries, Resort::Fallback, deadline);
            self.forward(cx, forward, "no replica could be reached".to_owned());
        }
    }

    /// Starts the background merge of a key of which this node is a primary.
    pub fn start_merge(&mut self, cx: &mut ShardContext, key: Key) {
        let request = PutRequest::background(key.clone(), cx.now.wall_ms);
        let origin = PutOrigin::Background(key);
        let route = PutPlan::new(cx, &request).and_then(|plan| plan.checked_route(&origin));
        let deadline = cx.deadline(CONVERGE_TIMEOUT_MS);
        self.coordinate(cx, origin, request, route, deadline);
    }

    /// Takes a `Forward` or a `ForwardReply`; ignores other messages.
    pub fn on_forward_message(&mut self, cx: &mut ShardContext, from: NodeId, message: Message) {
        match message {
            Message::Forward {
                request_id,
                request,
                timeout_ms,
                is_fallback,
            } if self.dedup.insert(&from, request_id) => {
                let origin = PutOrigin::Forwarded { from, request_id };
                let route = PutPlan::admit(cx, &request).and_then(|plan| {
                    if !cx.in_flight.has_memory() {
                        // Not queued: another primary may have memory now.
                        Err(PutError::Overloaded {
                            limit: cx.in_flight.count(),
                        })
                    } else if let Some(why) = plan.lack_of_space() {
                        Err(PutError::DiskFull(why))
                    } else if plan.is_primary() || is_fallback {
                        plan.checked_route(&origin)
                    } else {
                        let me = cx.view.me();
                        Err(PutError::NotStored(format!(
                            "{me} keeps no copy of this key"
                        )))
                    }
                });
                let deadline = cx.deadline(timeout_ms);
                self.coordinate(cx, origin, *request, route, deadline);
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
        self.step(cx, id, |put| match outcome {
            Ok(()) => put.on_ack(from),
            Err(ReplicaFailure::Overloaded) => put.on_overloaded(from),
            Err(ReplicaFailure::Full) => put.on_full(from),
            Err(_) => put.on_failure(from),
        });
    }

    pub fn on_timer(&mut self, cx: &mut ShardContext, id: RequestId) {
        if let Some(put) = self.open.get(&id) {
            cx.on_silence(&put.silent());
        }
        let now = cx.now.monotonic;
        self.step(cx, id, |put| put.on_timer(now));
    }

    /// Whether a put to a heavy key waits for nothing but the next tick.
    pub fn has_heavy_put(&self, cx: &ShardContext) -> bool {
        cx.in_flight.has_memory() && self.heavy_keys.has_next()
    }

    /// Lets puts to heavy keys go on, as many as one step may.
    pub fn run_heavy_puts(&mut self, cx: &mut ShardContext) {
        while cx.in_flight.has_memory()
            && cx.in_flight.step_bytes() < SHARD_TURN_BYTES
            && let Some(id) = self.heavy_keys.take_next()
        {
            self.step(cx, id, |_| PutStep::ReadLocal);
        }
    }

    pub fn waiting_for(&self, peer: &NodeId) -> impl Iterator<Item = RequestId> {
        self.open
            .iter()
            .filter_map(|(id, put)| put.asks(peer).then_some(*id))
    }

    pub fn keys(&self) -> impl Iterator<Item = &Key> {
        self.open.values().map(|put| &put.request.key)
    }

    /// Opens a put and stamps its version. The caller gives it its first input.
    pub fn open(
        &mut self,
        cx: &mut ShardContext,
        origin: PutOrigin,
        mut request: PutRequest,
        route: PutRoute,
        deadline: Millis,
    ) -> RequestId {
        let Now { monotonic, wall_ms } = cx.now;
        request.stamp(wall_ms, route.properties.ttl_ms);
        let me = cx.view.me().clone();
        let put = PutCoordinator::start(origin, request, me, route, monotonic, deadline);
        let id = cx.in_flight.open(InFlightKind::Put, deadline);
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
            self.advance_merge_queue(cx, id);
        }
    }

    fn coordinate(
        &mut self,
        cx: &mut ShardContext,
        origin: PutOrigin,
        request: PutRequest,
        route: Result<PutRoute, PutError>,
        deadline: Millis,
    ) {
        match route {
            // Stamped now, it would count as newer than the writes that were acknowledged while it waited.
            Ok(_) if cx.now.monotonic >= deadline => reply(cx, origin, Err(PutError::too_late())),
            Ok(route) => {
                let id = self.open(cx, origin, request, route, deadline);
                self.step(cx, id, PutCoordinator::begin);
            }
            Err(error) => reply(cx, origin, Err(error)),
        }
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
        let origin = PutOrigin::Client(forward.client);
        let route =
            PutPlan::admit(cx, &forward.request).and_then(|plan| match plan.lack_of_space() {
                Some(why) => Err(PutError::DiskFull(why)),
                None => plan.checked_route(&origin),
            });
        self.coordinate(cx, origin, forward.request, route, forward.deadline);
    }

    /// Executes steps until the put has to wait, or has ended.
    fn execute(&mut self, cx: &mut ShardContext, id: RequestId, mut step: PutStep) {
        let now = cx.now.monotonic;
        // Valid for this call only: while the put waits for a guest, the record can change.
        let mut record = None;
        while let Some(put) = self.open.get_mut(&id) {
            let replicas = put.take_replica_requests();
            send_writes(cx, id, put, replicas);
            let next = match step {
                PutStep::Wait if !put.is_over() => {
                    return cx.in_flight.set_timer(id, put.wakes_at());
                }
                PutStep::Wait | PutStep::Close => return self.finish(cx, id),
                PutStep::Ask(question) => {
                    let deadline = put.on_asked(now, &question);
                    cx.ask_guest(id, *question, deadline);
                    Ok(PutStep::Wait)
                }
                PutStep::ReadLocal
                    if put.is_reading_local()
                        && !self.heavy_keys.enter(&put.request.key, id, now) =>
                {
                    Ok(PutStep::Wait)
                }
                PutStep::ReadLocal
                    if put.may_merge() && !self.merge_queue.enter(&put.request.key, id) =>
                {
                    put.on_line(now);
                    Ok(PutStep::Wait)
                }
                PutStep::ReadLocal => read_local(cx, id, put, &mut record, &mut self.heavy_keys),
                PutStep::Store(write) => store(cx, id, put, *write, record.take()),
                PutStep::Answer(reply) => Ok(answer(cx, id, put, Ok(reply))),
                PutStep::Fail(error) => Ok(answer(cx, id, put, Err(error))),
            };
            match next {
                Ok(next) => step = next,
                Err(error) => return self.leave_to_others(cx, id, error.to_string()),
            }
        }
    }

    /// Lets the next puts of a key merge, once this one does not merge any more.
    fn advance_merge_queue(&mut self, cx: &mut ShardContext, mut id: RequestId) {
        while !self.open.get(&id).is_some_and(|put| put.is_merging())
            && let Some(next) = self.merge_queue.leave(id)
        {
            // A put that has waited too long has stored its value unmerged (law 2).
            if self.open.get(&next).is_some_and(|put| put.is_in_line()) {
                self.execute(cx, next, PutStep::ReadLocal);
            }
            id = next;
        }
    }

    /// Ends a put, and stores a hint for each primary that lacks the write.
    fn finish(&mut self, cx: &mut ShardContext, id: RequestId) {
        let Some(put) = self.close(cx, id) else {
            return;
        };
        let Some(stored) = put.stored() else {
            return;
        };
        for home in put.missing() {
            if home != *cx.view.me() {
                // This hint was not acknowledged to anybody. If the quota refuses it, anti-entropy repairs the primary.
                let _ = cx.write(
                    &ReplicaRole::Hint(home),
                    &put.request.key,
                    stored.object.clone(),
                    stored.replaced.as_slice(),
                );
            }
        }
    }

    /// This node cannot store the put, and has stored nothing. Another node may (law 2).
    fn leave_to_others(&mut self, cx: &mut ShardContext, id: RequestId, failure: String) {
        let Some(put) = self.close(cx, id) else {
            return;
        };
        let (&PutOrigin::Client(client), Ok(plan)) =
            (&put.origin, PutPlan::admit(cx, &put.request))
        else {
            return reply(cx, put.origin, Err(PutError::NotStored(failure)));
        };
        let (primaries, resort) = (
            plan.other_primaries(),
            Resort::Others(plan.other_fallbacks()),
        );
        let forward = Forward::start(client, put.request, primaries, resort, put.deadline);
        self.forward(cx, forward, failure);
    }

    fn close(&mut self, cx: &mut ShardContext, id: RequestId) -> Option<Box<PutCoordinator>> {
        let put = self.open.remove(&id)?;
        cx.in_flight.close(id);
        self.heavy_keys.leave(&put.request.key, id);
        Some(put)
    }
}

/// Shows the put what this node has of its key. A primary's record is left in `record`, so that it is not read again.
fn read_local(
    cx: &mut ShardContext,
    id: RequestId,
    put: &mut PutCoordinator,
    record: &mut Option<Record>,
    heavy_keys: &mut HeavyKeys,
) -> Result<PutStep, StorageError> {
    let key = &put.request.key;
    let partition = cx.view.partition_of(key);
    let object = match put.place() {
        ReplicaRole::Home => &record.insert(cx.store.record(partition, key)?).object,
        ReplicaRole::Hint(_) => &cx.store.known(partition, key)?,
    };
    let bytes = object.size_bytes();
    heavy_keys.on_read(key, id, bytes, cx.now.monotonic);
    cx.in_flight.on_read(bytes);
    Ok(put.on_local(object))
}

/// Stores the version locally and replicates it. After an error nothing is stored, and another node may try.
fn store(
    cx: &mut ShardContext,
    id: RequestId,
    put: &mut PutCoordinator,
    write: PendingWrite,
    record: Option<Record>,
) -> Result<PutStep, StorageError> {
    let refuse = |why| Ok(PutStep::Fail(PutError::NotStored(why)));
    if cx.now.monotonic >= put.deadline {
        return Ok(PutStep::Fail(PutError::too_late()));
    }
    let shortage = reroute(cx, put)?;
    let (key, role) = (&put.request.key, put.place());
    if *role != ReplicaRole::Home && cx.view.has_left() {
        return refuse(format!(
            "{} has left the cluster; ask a member",
            cx.view.me()
        ));
    }
    let partition = cx.view.partition_of(key);
    let record = record.map_or_else(|| cx.store.record_at(role, partition, key), Ok)?;
    // A background merge must never become a sibling of what a client wrote meanwhile (law 6).
    if put.is_background() && record.object.context() != write.context {
        return refuse("the key was written meanwhile".to_owned());
    }
    if let Some(error) = shortage {
        return Ok(PutStep::Fail(error));
    }
    match cx.store.coordinate_on(role, partition, key, record, write) {
        Ok(stored) => {
            cx.outbox.note_stored(role);
            if put.is_background() {
                cx.outbox.notify(Notice::Merged);
            }
            replicate(cx, id, put, stored);
            Ok(PutStep::Wait)
        }
        Err(CoordinateError::Storage(error)) => Err(error),
        Err(CoordinateError::MaybeStored(reason)) => Ok(put.on_maybe_stored(reason)),
        Err(error) => Ok(PutStep::Fail(PutError::TooLarge(error.to_string()))),
    }
}

/// Follows the owners, which may have changed while a guest ran. Returns the shortage if too few of them can be reached now.
fn reroute(cx: &ShardContext, put: &mut PutCoordinator) -> Result<Option<PutError>, StorageError> {
    let Ok(plan) = PutPlan::new(cx, &put.request) else {
        return Ok(None); // The bucket was removed; the store refuses the write.
    };
    let owners = plan.owners();
    if put.owners() == owners {
        return Ok(plan.check_reachable(put.needed()).err());
    }
    if !plan.allows(put.place()) {
        let why = "this node has handed the partition over";
        return Err(StorageError::ReadOnly(why.to_owned()));
    }
    let tracker = plan.tracker(put.place());
    let shortage = plan.check_reachable(tracker.needed()).err();
    put.reroute(tracker, owners);
    Ok(shortage)
}

/// Sends the stored object to the replicas and to the pending owners. The local replica acknowledges like a remote one.
fn replicate(
    cx: &mut ShardContext,
    request_id: RequestId,
    put: &mut PutCoordinator,
    stored: Coordinated,
) {
    cx.in_flight.hold(request_id, stored.object.size_bytes());
    let me = cx.view.me().clone();
    let ack = put.ack_of(&me);
    put.on_stored(stored, cx.wait_round());
    let properties = cx.view.properties(&put.request.key);
    if properties.is_some_and(|known| known.may_be_read_by_fewer(cx.view.placement().nodes())) {
        put.hold(cx.now.monotonic, TRANSITION_HOLD_MS);
    }
    let partition = cx.view.partition_of(&put.request.key);
    let list = cx
        .view
        .preference_list(partition, properties.map_or(0, |known| known.n));
    let replicas = put.take_replica_requests();
    send_writes(cx, request_id, put, replicas);
    // A pending owner may be a fallback as well. Its own copy goes under an id of no request, so that it does not count for W.
    let uncounted = cx.in_flight.next_id();
    let pending = list
        .pending
        .iter()
        .cloned()
        .map(|to| ReplicaRequest { to, hint_for: None });
    send_writes(cx, uncounted, put, pending);
    let outcome = Ok(());
    cx.outbox.acknowledge(
        me,
        Message::WriteReply {
            request_id,
            outcome,
        },
        ack,
    );
}

fn send_writes(
    cx: &mut ShardContext,
    request_id: RequestId,
    put: &PutCoordinator,
    replicas: impl IntoIterator<Item = ReplicaRequest>,
) {
    let Some(stored) = put.stored() else {
        return;
    };
    for ReplicaRequest { to, hint_for } in replicas {
        if to == *cx.view.me() {
            continue;
        }
        cx.activity.fallbacks += u64::from(hint_for.is_some());
        let message = Message::Write {
            request_id,
            key: put.request.key.clone(),
            object: stored.object.clone(),
            replaced: stored.replaced.as_slice().to_vec(),
            ack: put.ack_of(&to),
            hint_for,
            placement_version: cx.view.placement().precedence(),
            is_new: put.is_new_value(),
        };
        cx.outbox.send(to, message);
    }
}

/// Reports the outcome. A put that was stored then waits a little for the remaining replicas.
fn answer(
    cx: &mut ShardContext,
    id: RequestId,
    put: &mut PutCoordinator,
    outcome: PutOutcome,
) -> PutStep {
    cx.activity.put_warnings += outcome
        .as_ref()
        .map_or(0, |reply| reply.warnings.len() as u64);
    reply(cx, put.origin.clone(), outcome);
    if put.stored().is_none() {
        return PutStep::Close;
    }
    put.on_replied(cx.now.monotonic.after(PUT_STRAGGLERS_MS));
    cx.in_flight.on_answered(id);
    PutStep::Wait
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
        PutOrigin::Background(key) => {
            cx.update_trees();
            if outcome.is_err() {
                cx.outbox.notify(Notice::MergeFailed(key));
            }
        }
        PutOrigin::Unmerge { client, is_whole } => {
            let outcome = outcome.map(|reply| Unmerged::Rewritten {
                dot: reply.dot,
                is_whole,
            });
            cx.outbox.push(Effect::ReplyUnmerge { client, outcome });
        }
    }
}
