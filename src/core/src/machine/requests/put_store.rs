//! The steps of a put that touch the store: reads the local copy, writes it, and sends it to the replicas (Dynamo 4.5, 4.6).
//!
//! After a `StorageError` nothing is stored, and another node may try.
//!
//! Invariant: the local replica has a write before it is sent to any other, unless it is an offer. It is sent to the nodes that own
//! the key at that moment.

use super::key_queues::KeyQueues;
use super::put_plan::PutPlan;
use super::relay::{Relays, WaitingPut};
use crate::causality::dot::Dot;
use crate::coordinator::put::PutCoordinator;
use crate::coordinator::put::needs::WriteMethod;
use crate::coordinator::put::receipts::RecentReceipts;
use crate::coordinator::put::step::{LocalCopy, PutStep};
use crate::coordinator::put::tokens::progress::Basis;
use crate::coordinator::replica_slot::ReplicaRequest;
use crate::coordinator::request::PutError;
use crate::limits::TRANSITION_HOLD_MS;
use crate::machine::context::ShardContext;
use crate::machine::message::{Message, ReplicaWrite};
use crate::machine::requests::tokens::undecided::OpenOffers;
use crate::names::{NodeId, RequestId};
use crate::replica::layout::ReplicaRole;
use crate::replica::record::Record;
use crate::replica::storage::StorageError;
use crate::replica::store::{CoordinateError, Coordinated, PendingWrite};
use std::borrow::Cow;

/// Shows the put what this node has of its key. A primary's record is left in `record`, so that it is not read again.
pub fn read_local(
    cx: &mut ShardContext,
    id: RequestId,
    put: &mut PutCoordinator,
    record: &mut Option<Record>,
    queues: &mut KeyQueues,
    recent: &RecentReceipts,
    offers: &OpenOffers,
) -> Result<PutStep, StorageError> {
    let key = put.request().key.clone();
    let role = put.replication.role().clone();
    let partition = cx.view.partition_of(&key);
    let object = match role {
        ReplicaRole::Home => {
            let own = record.insert(cx.store.record(partition, &key)?);
            if put.tokens.may_build_on_offers && offers.add_undecided(&key, own) {
                put.tokens.basis = Basis::Offered;
            } else if put.tokens.is_ordered && put.request().terms.token.is_some() {
                put.tokens.basis = Basis::Exactly(own.object.clone());
            }
            if let Some(vote) = &mut put.vote {
                vote.ordinal = own.object.ordinal(vote.order);
            }
            own.object.clone()
        }
        ReplicaRole::Hint(_) => cx.store.known(partition, &key)?,
    };
    let object = cx
        .view
        .properties(&key)
        .map_or(Cow::Borrowed(&object), |bucket| bucket.with_expiry(&object));
    let bytes = object.size_bytes();
    queues.on_read(&key, id, bytes, cx.now.monotonic);
    cx.in_flight.on_read(bytes);
    let retained = if put.is_unmerge() {
        cx.store.retained(partition, &key)?
    } else {
        Vec::new()
    };
    let repeats = put
        .writes()
        .filter(|it| cx.backings.of(&it.request).is_some());
    put.tokens.repeats = repeats.map(|write| write.origin.clone()).collect();
    let dot = match (put.driver.needs().method, record) {
        (WriteMethod::Value | WriteMethod::Unmerge, _) => Dot::UNASSIGNED,
        (WriteMethod::Save | WriteMethod::Operations, Some(own)) => {
            cx.store.reserve_dot(own, &object)
        }
        (WriteMethod::Save | WriteMethod::Operations, None) => {
            let own = cx.store.record_at(&role, partition, &key)?;
            cx.store.reserve_dot(&own, &object)
        }
    };
    let local = LocalCopy {
        object: &object,
        retained: &retained,
        kept: put.vote.as_ref().map_or(&[], |vote| &vote.receipts),
        recent,
        backings: &cx.backings,
        now: cx.now,
        horizon_ms: cx.view.settings().tombstone_horizon_ms,
    };
    Ok(put.driver.on_local(local, dot))
}

/// Stores the version locally and replicates it.
pub fn store(
    cx: &mut ShardContext,
    id: RequestId,
    put: &mut PutCoordinator,
    write: PendingWrite,
    record: Option<Record>,
    recent: &mut RecentReceipts,
    relays: &mut Relays,
) -> Result<PutStep, StorageError> {
    if let Some(error) = obstacle(cx, put)? {
        return Ok(PutStep::Fail(error));
    }
    let key = &put.request().key;
    let role = put.replication.role();
    let partition = cx.view.partition_of(key);
    let record = record.map_or_else(|| cx.store.record_at(role, partition, key), Ok)?;
    if put.driver.is_outdated(&record.object) {
        return Ok(PutStep::ReadLocal);
    }
    if let Err(error) = put.check_judged(&record.object, &write) {
        return Ok(PutStep::Fail(error));
    }
    let requests = write.requests.clone();
    match cx.store.coordinate_on(role, partition, key, record, write) {
        Ok(stored) => {
            recent.remember(&requests, stored.dot);
            put.keep_answers(recent, stored.dot);
            cx.outbox.note_stored(role);
            replicate(cx, id, put, stored, relays);
            Ok(PutStep::Wait)
        }
        Err(error) => refusal_step(put, error),
    }
}

/// What follows if the store has not given a write its dot.
pub fn refusal_step(put: &PutCoordinator, error: CoordinateError) -> Result<PutStep, StorageError> {
    match error {
        CoordinateError::Overtaken => Ok(PutStep::ReadLocal),
        CoordinateError::Storage(error) => Err(error),
        CoordinateError::MaybeStored(reason) => Ok(put.replication.on_maybe_stored(reason)),
        error => Ok(PutStep::Fail(PutError::TooLarge(error.to_string()))),
    }
}

/// Replicates the local copy for a repeated request: its first attempt may not have reached W replicas.
pub fn resend(
    cx: &mut ShardContext,
    id: RequestId,
    put: &mut PutCoordinator,
    dot: Dot,
    relays: &mut Relays,
) -> Result<PutStep, StorageError> {
    if let Some(error) = obstacle(cx, put)? {
        return Ok(PutStep::Fail(error));
    }
    let key = &put.request().key;
    let partition = cx.view.partition_of(key);
    let object = cx.store.known(partition, key)?;
    // This node's own acknowledgement must stand for a copy in the role in which it counts.
    if let Err(error) = cx.write_base(put.replication.role(), key, object.clone(), &[]) {
        return Ok(PutStep::Fail(PutError::NotStored(error.to_string())));
    }
    let retained = cx.store.retained(partition, key)?;
    let retained = cx.store.without_expired(partition, key, retained);
    let stored = Coordinated {
        dot,
        object,
        replaced: Vec::from_iter(retained.into_iter().find(|merge| merge.dot == dot)),
    };
    replicate(cx, id, put, stored, relays);
    Ok(PutStep::Wait)
}

/// Sends the stored object to the replicas that have not been asked yet.
pub fn send_requests(cx: &mut ShardContext, id: RequestId, put: &mut PutCoordinator) {
    let replicas = put.replication.take_requests();
    send_writes(cx, id, put, replicas);
}

/// Why the put cannot be stored now, if it cannot. Follows the owners, which may have changed while a guest ran.
pub fn obstacle(
    cx: &ShardContext,
    put: &mut PutCoordinator,
) -> Result<Option<PutError>, StorageError> {
    if cx.now.monotonic >= put.driver.deadline() {
        return Ok(Some(PutError::too_late()));
    }
    let shortage = reroute(cx, put)?;
    if *put.replication.role() != ReplicaRole::Home && cx.view.has_left() {
        let why = format!("{} has left the cluster; ask a member", cx.view.me());
        return Ok(Some(PutError::NotStored(why)));
    }
    Ok(shortage)
}

/// Returns the shortage if too few of the current owners can be reached.
fn reroute(cx: &ShardContext, put: &mut PutCoordinator) -> Result<Option<PutError>, StorageError> {
    let Ok(plan) = PutPlan::new(cx, put.request()) else {
        return Ok(None); // The bucket was removed; the store refuses the write.
    };
    let owners = plan.owners();
    let replication = &put.replication;
    if replication.owners() == owners {
        return Ok(plan.check_reachable(replication.needed()).err());
    }
    if !plan.allows(replication.role()) {
        let why = "this node has handed the partition over";
        return Err(StorageError::ReadOnly(why.to_owned()));
    }
    let tracker = plan.tracker(replication.role());
    let shortage = plan
        .check_first_primary()
        .and_then(|()| plan.check_reachable(tracker.needed()));
    put.replication.reroute(tracker, owners);
    Ok(shortage.err())
}

/// Sends the stored object to the replicas, the pending owners and the other zones. The local replica acknowledges like a remote one.
pub fn replicate(
    cx: &mut ShardContext,
    request_id: RequestId,
    put: &mut PutCoordinator,
    stored: Coordinated,
    relays: &mut Relays,
) {
    cx.in_flight.hold(request_id, stored.object.size_bytes());
    let me = cx.view.me().clone();
    let deadline = put.driver.deadline();
    let properties = cx.view.properties(&put.request().key);
    let replication = &mut put.replication;
    let ack = replication.ack_of(&me);
    replication.on_stored(stored, cx.wait_round());
    if properties.is_some_and(|known| known.may_be_read_by_fewer(cx.view.placement().nodes())) {
        replication.hold(cx.now.monotonic, deadline, TRANSITION_HOLD_MS);
    }
    send_requests(cx, request_id, put);
    // A pending owner may be a fallback as well. Its own copy goes under an id of no request, so that it does not count for W.
    let uncounted = cx.in_flight.next_id();
    if let Ok(scope) = PutPlan::new(cx, put.request()).map(PutPlan::into_scope) {
        let pending = scope
            .list
            .pending
            .iter()
            .cloned()
            .map(|to| ReplicaRequest { to, hint_for: None });
        send_writes(cx, uncounted, put, pending);
        send_to_zones(cx, request_id, put, &scope.remote, relays);
    }
    let reply = Message::WriteReply {
        request_id,
        outcome: Ok(()),
    };
    cx.outbox.acknowledge(me, reply, ack);
}

fn send_to_zones(
    cx: &mut ShardContext,
    id: RequestId,
    put: &mut PutCoordinator,
    remote: &[Vec<NodeId>],
    relays: &mut Relays,
) {
    let (Some(first), Some(stored)) = (remote.iter().flatten().next(), put.replication.stored())
    else {
        return;
    };
    let write = ReplicaWrite {
        key: put.request().key.clone(),
        object: stored.object.clone(),
        replaced: stored.replaced.clone(),
        ack: put.replication.ack_of(first),
        is_new: put.is_new_value(),
    };
    let zones = put.replication.on_relay_started();
    let deadline = put.driver.deadline();
    relays.send_to_zones(
        cx,
        write,
        remote,
        (zones > 0).then_some(WaitingPut {
            id,
            deadline,
            zones,
        }),
    );
}

fn send_writes(
    cx: &mut ShardContext,
    request_id: RequestId,
    put: &PutCoordinator,
    replicas: impl IntoIterator<Item = ReplicaRequest>,
) {
    let Some(stored) = put.replication.stored() else {
        return;
    };
    for ReplicaRequest { to, hint_for } in replicas {
        if to == *cx.view.me() {
            continue;
        }
        cx.activity.fallbacks += u64::from(hint_for.is_some());
        let partition = cx.view.partition_of(&put.request().key);
        let message = Message::Write {
            request_id,
            key: put.request().key.clone(),
            object: stored.object.clone(),
            replaced: stored.replaced.clone(),
            ack: put.replication.ack_of(&to),
            hint_for,
            placement_version: cx.view.placement().precedence_in([partition]),
            is_new: put.is_new_value(),
            passes_on: false,
            is_from_hint: false,
            offer: None,
        };
        cx.outbox.send(to, message);
    }
}
