//! Coordinates gets: executes the steps of `coordinator::get`, and repairs stale replicas (Dynamo 4.5, 5).
//!
//! Invariant: a get ends in one reply, and then in at most one repair of each stale replica.

use super::consultation::Consultation;
use super::read_plan::ReadPlan;
use crate::bucket::{Ack, BucketKind, Policy};
use crate::causality::object::Object;
use crate::coordinator::get::{GetCoordinator, GetStep};
use crate::coordinator::quorum::ReadKind;
use crate::coordinator::replica_slot::{ReplicaRequest, Standing};
use crate::coordinator::request::{GetError, GetRequest, PutError};
use crate::limits::{READ_REPAIR_WINDOW_MS, UNHEDGED_ONE_IN};
use crate::machine::context::ShardContext;
use crate::machine::context::disk_queue::{DeferredWork, ReadRepair};
use crate::machine::context::in_flight::{InFlightKind, QueuedRequest};
use crate::machine::context::peer_state::PeerState;
use crate::machine::effect::Effect;
use crate::machine::message::{Message, ReplicaFailure};
use crate::names::{ClientId, Key, Millis, NodeId, QuestionNumber, RequestId};
use crate::replica::disk::waiter::ReadClass;
use crate::replica::merge_log::as_much_as_fits;
use std::collections::{BTreeMap, VecDeque};
use xxhash_rust::xxh3::xxh3_64;

/// The open gets of a shard.
#[derive(Debug, Default)]
pub struct Gets {
    open: BTreeMap<RequestId, Box<GetCoordinator>>,
    started: u64,
    /// The write that each unanswered get without a client reads for.
    writes: BTreeMap<RequestId, Consultation>,
    finished_reads: VecDeque<(Consultation, Result<Object, PutError>)>,
}

impl Gets {
    pub fn start(
        &mut self,
        cx: &mut ShardContext,
        client: ClientId,
        request: GetRequest,
        expected_bytes: usize,
        deadline: Millis,
    ) {
        self.started += 1;
        match admit(cx, Some(client), request, deadline, self.started) {
            Ok(get) => {
                let id = cx.in_flight.open(InFlightKind::Get, deadline);
                self.open.insert(id, Box::new(get));
                if expected_bytes > 0 {
                    cx.in_flight.hold(id, expected_bytes);
                }
                self.step(cx, id, |get| get.check());
            }
            Err(error) => cx.outbox.push(Effect::ReplyGet {
                client,
                outcome: Err(error),
            }),
        }
    }

    /// Reads replicas for a write. It ends in one result of `take_finished_read`, and asks no guest.
    pub fn start_for_write(&mut self, cx: &mut ShardContext, mut write: Consultation) {
        let (request, deadline) = (write.request.clone(), write.until);
        self.started += 1;
        match admit(cx, None, request, deadline, self.started) {
            Ok(mut get) => {
                if write.awaits_reconnection() {
                    get = get.awaiting(|node| {
                        node != cx.view.me() && cx.peers.state(node) != PeerState::Down
                    });
                }
                let id = cx.in_flight.open(InFlightKind::Get, deadline);
                self.open.insert(id, Box::new(get));
                self.writes.insert(id, write);
                self.step(cx, id, |get| get.check());
            }
            Err(error) => {
                let found = write.on_failure(error, (&Object::default(), 0, 0));
                self.finished_reads.push_back((write, found));
            }
        }
    }

    /// A write, and all that its read has found.
    pub fn take_finished_read(&mut self) -> Option<(Consultation, Result<Object, PutError>)> {
        self.finished_reads.pop_front()
    }

    pub fn on_reply(
        &mut self,
        cx: &mut ShardContext,
        id: RequestId,
        from: NodeId,
        outcome: Result<Object, ReplicaFailure>,
        standing: Standing,
    ) {
        self.step(cx, id, |get| match (outcome, standing) {
            (Ok(object), _) if standing.is_as_asked() => get.on_reply(from, object, standing),
            (Ok(object), _) => get.on_released(&from, standing, Some(object)),
            (Err(ReplicaFailure::NotKept), _) => get.on_released(&from, standing, None),
            (Err(ReplicaFailure::Overloaded), _) => get.on_overloaded(&from),
            (Err(_), _) => get.on_failure(&from),
        });
    }

    /// A replica holds what this node holds.
    pub fn on_match(&mut self, cx: &mut ShardContext, id: RequestId, from: NodeId) {
        let me = cx.view.me().clone();
        self.step(cx, id, |get| match get.reply_of(&me).cloned() {
            Some(object) => get.on_reply(from, object, Standing::Asked),
            None => get.on_failure(&from), // Nothing was named that it could match.
        });
    }

    /// The end of a wait round, the deadline, or the end of the wait for stragglers.
    pub fn on_timer(&mut self, cx: &mut ShardContext, id: RequestId) {
        let Some(get) = self.open.get(&id) else {
            return;
        };
        let now = cx.now.monotonic;
        if !get.is_answered() && now < get.wakes_at() {
            return self.step(cx, id, |_| GetStep::Wait); // It stops waiting for this node's disk.
        }
        cx.on_silence(&get.silent());
        match get.is_answered() {
            true => self.finish(cx, id),
            false => self.step(cx, id, |get| get.on_timer(now)),
        }
    }

    pub fn matching(
        &self,
        test: impl Fn(&GetCoordinator) -> bool,
    ) -> impl Iterator<Item = RequestId> {
        self.open
            .iter()
            .filter_map(move |(id, get)| test(get).then_some(*id))
    }

    /// Gives an input to a get, if it is still open, and executes the step that follows.
    pub fn step(
        &mut self,
        cx: &mut ShardContext,
        id: RequestId,
        input: impl FnOnce(&mut GetCoordinator) -> GetStep,
    ) {
        let Some(get) = self.open.get_mut(&id) else {
            return;
        };
        let step = input(get);
        if get.expected_bytes() > 0 {
            // A write that has started is not queued, and neither is its read.
            if !get.is_answered() && !cx.in_flight.may_hold(id) && !self.writes.contains_key(&id) {
                return self.requeue(cx, id);
            }
            cx.in_flight.hold(id, get.expected_bytes());
        }
        send_reads(cx, id, get);
        let (client, now) = (get.client, cx.now.monotonic);
        match step {
            GetStep::Wait => {}
            GetStep::Reconcile(question) => cx.ask_guest(
                (id, QuestionNumber::default()),
                *question,
                None,
                get.on_asked(now),
            ),
            GetStep::Answer(mut reply) => {
                // No replica is the fastest if all have handed the key over. The context must still not look absent.
                if reply.context.is_absent() {
                    reply.context.fastest = Some(cx.view.me().clone());
                }
                if reply.versions.is_empty() {
                    reply.context.note_no_value();
                }
                if let Some(mut write) = self.writes.remove(&id) {
                    write.is_unconfirmed = !get.is_confirmed();
                    let siblings = std::mem::take(&mut reply.siblings);
                    let found = Object::from_parts(&reply.context, siblings);
                    let is_for_condition = write.enough.is_none();
                    // Nothing is known of the key, so no condition on it can be judged.
                    let is_unknown = is_for_condition && reply.is_unconfirmed && found.is_empty();
                    let found = if is_unknown {
                        Err(GetError::NoWholeReplica.into())
                    } else {
                        Ok(found)
                    };
                    self.finished_reads.push_back((write, found));
                    if !is_for_condition {
                        self.close(cx, id); // The write repairs the replicas.
                        return;
                    }
                } else {
                    let zones = cx.view.placement().zones_among(get.sources());
                    reply.zones = zones.into_iter().map(str::to_owned).collect();
                    let outcome = if reply.is_unconfirmed && !get.request.options.allows_partial {
                        Err(GetError::NoWholeReplica)
                    } else {
                        Ok(reply)
                    };
                    cx.outbox.push(Effect::ReplyGet { client, outcome });
                }
                cx.in_flight.set_timer(id, now.after(READ_REPAIR_WINDOW_MS));
                cx.in_flight.on_answered(id);
            }
            GetStep::Fail(error) => {
                if let Some(mut write) = self.writes.remove(&id) {
                    write.is_unconfirmed = !get.is_confirmed();
                    let found = write.on_failure(error, get.gathered());
                    self.finished_reads.push_back((write, found));
                } else {
                    let outcome = Err(name_damage(cx, &get.request.key, error));
                    cx.outbox.push(Effect::ReplyGet { client, outcome });
                }
                self.close(cx, id);
                return;
            }
        }
        if get.is_complete() {
            self.finish(cx, id);
        } else if !get.is_answered() {
            cx.in_flight.set_timer(id, get.wakes_at());
        }
    }

    /// Ends an answered get with read repair.
    pub fn finish(&mut self, cx: &mut ShardContext, request_id: RequestId) {
        let Some(get) = self.close(cx, request_id) else {
            return;
        };
        let (mut stale, object) = get.stale();
        stale.retain(|node| object.values().next().is_none() || !cx.health_of(node).lacks_room());
        if stale.is_empty() {
            return;
        }
        let key = &get.request.key;
        let work = ReadRepair {
            request_id,
            key: key.clone(),
            object: object.clone(),
            stale,
        };
        match cx.line_for(Some(key), ReadClass::Key, |cx| {
            cx.store.probe_log(cx.view.partition_of(key), key, false)
        }) {
            Some(line) => cx.defer(line, DeferredWork::ReadRepair(work)),
            None => repair(cx, work),
        }
    }

    /// The other replicas are asked after this node, but a slow disk delays them by a small part of a wait round at most.
    pub fn on_own_disk_awaited(&self, cx: &mut ShardContext, id: RequestId) {
        if let Some(get) = self.open.get(&id).filter(|get| !get.is_answered()) {
            let at = cx
                .now
                .monotonic
                .after(cx.view.settings().fallback_after_ms / 10);
            cx.in_flight.set_timer(id, at.min(get.wakes_at()));
        }
    }

    /// The get needs memory that other requests hold. It starts again when they are done.
    fn requeue(&mut self, cx: &mut ShardContext, id: RequestId) {
        if let Some(get) = self.close(cx, id) {
            let queued = QueuedRequest::Get {
                client: get.client,
                request: get.request.clone(),
                expected_bytes: get.expected_bytes(),
            };
            cx.in_flight.enqueue(queued, get.deadline);
        }
    }

    fn close(&mut self, cx: &mut ShardContext, id: RequestId) -> Option<Box<GetCoordinator>> {
        self.open.remove(&id).inspect(|_| cx.in_flight.close(id))
    }
}

/// Replicas compare their merge logs too, so this node's entries go along.
pub fn repair(cx: &mut ShardContext, repair: ReadRepair) {
    let partition = cx.view.partition_of(&repair.key);
    let retained = cx
        .store
        .retained(partition, &repair.key)
        .map(|merges| cx.store.without_expired(partition, &repair.key, merges));
    let message = Message::Write {
        request_id: repair.request_id,
        key: repair.key,
        object: repair.object,
        replaced: as_much_as_fits(retained.unwrap_or_default()),
        ack: Ack::Buffered,
        hint_for: None,
        placement_version: cx.view.placement().precedence(),
        is_new: false,
        passes_on: false,
        is_from_hint: false,
        offer: None,
    };
    for to in repair.stale {
        cx.activity.read_repairs += 1;
        cx.outbox.send(to, message.clone());
    }
}

/// Without a client, the get returns the stored versions as they are.
fn admit(
    cx: &ShardContext,
    client: Option<ClientId>,
    request: GetRequest,
    deadline: Millis,
    number: u64,
) -> Result<GetCoordinator, GetError> {
    if let Some(limit) = cx.in_flight.overload() {
        return Err(GetError::Overloaded { limit });
    }
    if cx.now.monotonic >= deadline {
        return Err(GetError::NoAnswer);
    }
    let Some(properties) = cx.view.properties(&request.key) else {
        return Err(GetError::NoSuchBucket(request.key.bucket().clone()));
    };
    let plan = ReadPlan::new(properties, request.options)?;
    let partition = cx.view.partition_of(&request.key);
    let kind = if client.is_some() {
        ReadKind::Key
    } else {
        ReadKind::ForWrite
    };
    let tracker = plan.tracker(cx, partition, kind);
    let mut properties = properties.clone();
    if client.is_none() {
        properties.policy = Policy::Siblings;
        properties.kind = BucketKind::Values;
    }
    let mut get = GetCoordinator::start(
        client.unwrap_or(ClientId(0)),
        request,
        properties,
        tracker,
        cx.wait_round(),
        cx.now.wall_ms,
        deadline,
    );
    let (now, after_ms) = (cx.now.monotonic, cx.view.settings().hedge_after_ms);
    if after_ms > 0 && plan.may_hedge(cx, partition) {
        // Hashed, so that no pattern of requests keeps a key from one of its replicas.
        let turn = xxh3_64(&number.to_le_bytes());
        if !turn.is_multiple_of(UNHEDGED_ONE_IN) {
            // The replicas that are held back need time to answer too.
            let until = now.after(after_ms.min(deadline.since(now) / 2));
            get.hedge(until, cx.view.me(), (turn >> 32) as usize);
        }
    }
    Ok(get)
}

/// This node is asked before the others. They then send only an object that differs from its own.
fn send_reads(cx: &mut ShardContext, request_id: RequestId, get: &mut GetCoordinator) {
    let replica_requests = get.take_replica_requests(cx.view.me());
    if replica_requests.is_empty() {
        return;
    }
    let own = get.reply_of(cx.view.me()).filter(|own| !own.is_empty());
    let known = own.map(Object::clock_hash);
    let partition = cx.view.partition_of(&get.request.key);
    let placement_version = cx.view.placement().precedence_in([partition]);
    for ReplicaRequest { to, hint_for } in replica_requests {
        cx.activity.fallbacks += u64::from(hint_for.is_some());
        let message = Message::Read {
            request_id,
            key: get.request.key.clone(),
            hint_for,
            placement_version,
            known,
        };
        cx.outbox.send(to, message);
    }
}

/// Says why replicas were lacking, if this node's own record is the reason.
fn name_damage(cx: &ShardContext, key: &Key, error: GetError) -> GetError {
    let is_damaged = cx.store.damage().contains(cx.view.partition_of(key), key);
    match error {
        GetError::TooFewReplicas { .. } if is_damaged => GetError::Damaged(key.clone()),
        error => error,
    }
}
