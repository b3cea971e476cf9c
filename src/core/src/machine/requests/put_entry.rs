//! What a put needs before this node opens it: a route, and its key in memory.
//!
//! Invariant: an open put holds its key in memory until it has stored its version, so none of its steps waits for the disk.

use super::put_plan::PutPlan;
use crate::bucket::zones::QuorumScope;
use crate::coordinator::durable::Durable;
use crate::coordinator::put::PutCoordinator;
use crate::coordinator::put::step::{ClientWrite, PutOrigin, PutRoute};
use crate::coordinator::request::{PutError, PutRequest};
use crate::limits::disk::SICK_AFTER_MS;
use crate::limits::reads::PUT_DISK_WAIT_MS;
use crate::limits::writes::AFTER_PLUGIN_WAIT_MS;
use crate::machine::context::ShardContext;
use crate::machine::context::disk_queue::{DeferredPut, DeferredWork};
use crate::names::{Millis, NodeId, RequestId};
use crate::replica::disk::waiter::{DiskWaiter, ReadClass};
use crate::replica::layout::ReplicaRole;

/// Where a validator guards outcomes, drops the options of a client that ask for less than the bucket does. With them, a write could
/// miss an acknowledged one, or be missed by the next.
pub fn enforce_bucket_quorums(cx: &ShardContext, request: &mut PutRequest) {
    if request.terms.caller.is_none() {
        return;
    }
    let Some(bucket) = cx
        .view
        .properties(&request.key)
        .filter(|it| it.guards_outcomes())
    else {
        return;
    };
    let zones = &mut request.options.zones;
    zones.quorum.take_if(|quorum| *quorum == QuorumScope::Local);
    zones
        .write_zones
        .take_if(|count| *count < bucket.zoning.write_zones);
    let Ok(scope) = PutPlan::new(cx, request).map(PutPlan::into_scope) else {
        return;
    };
    let usual = scope.write_quorum(bucket, None, None);
    let options = &mut request.options;
    options.w.take_if(|w| (1..usual.answers).contains(w));
    options.pw.take_if(|pw| *pw < usual.primaries);
    let durable = |asked| Durable::of(asked, bucket, usual.answers, cx.view.me()).needed;
    if durable((options.dw, options.ack)) < durable((None, None)) {
        (options.dw, options.ack) = (None, None);
    }
}

/// The route on which this node coordinates a put. As the last resort, it need not be a primary.
pub fn route_here(
    cx: &ShardContext,
    write: &ClientWrite,
    is_last_resort: bool,
) -> Result<PutRoute, PutError> {
    let plan = PutPlan::admit(cx, &write.request)?;
    if matches!(write.origin, PutOrigin::Forwarded { .. }) && !cx.in_flight.has_memory() {
        // Not queued: another primary may have memory now.
        Err(PutError::Overloaded {
            limit: cx.in_flight.count(),
        })
    } else if let Some(why) = plan.lack_of_space() {
        Err(PutError::DiskFull(why))
    } else if plan.is_primary() || is_last_resort {
        plan.checked_route(&write.origin)
    } else {
        Err(PutError::NotStored(format!(
            "{} keeps no copy of this key",
            cx.view.me()
        )))
    }
}

/// Whether the put's quorum depends on peers that are silent, but not yet known to be lost.
pub fn doubts_quorum(cx: &ShardContext, request: &PutRequest, route: &PutRoute) -> bool {
    let needed = route.tracker.needed();
    cx.view.settings().sign_of_life_ms > 0
        && !cx.peers.doubted().is_empty()
        && PutPlan::new(cx, request).is_ok_and(|plan| {
            let is_lost = |node: &NodeId| !cx.peers.state(node).can_receive();
            let is_silent = |node: &NodeId| is_lost(node) || cx.peers.state(node).is_doubted();
            plan.check_without(needed, is_silent).is_err()
                && plan.check_without(needed, is_lost).is_ok()
        })
}

/// Until when a put waits for a validator, or the type or resolver that it depends on, which this node is still loading. It then goes on, and fails if it needs that.
pub fn awaits_plugin(cx: &ShardContext, write: &ClientWrite, route: &PutRoute) -> Option<Millis> {
    let bucket = &route.properties;
    let data_type = bucket.data_type().and(bucket.policy.resolver());
    let mut needed = bucket
        .validator
        .iter()
        .chain(data_type)
        .chain(bucket.upgrader());
    let until = Millis(write.deadline.0.saturating_sub(AFTER_PLUGIN_WAIT_MS));
    (needed.any(|binding| cx.lacks_plugin(binding.digest))
        && !(write.request.terms.is_forced && write.request.version.is_tombstone())
        && cx.now.monotonic < until)
        .then_some(until)
}

/// Has the put wait for the disk, or returns it if it need not.
pub fn await_disk(
    cx: &mut ShardContext,
    write: ClientWrite,
    role: &ReplicaRole,
    is_last_resort: bool,
) -> Option<ClientWrite> {
    let (key, now) = (&write.request.key, cx.now.monotonic);
    let class = match write.origin {
        PutOrigin::Unmerge { .. } => ReadClass::Key,
        _ => ReadClass::Client,
    };
    let Some(line) = cx.line_for(Some(key), class, |cx| cx.probe_put(key, role)) else {
        return Some(write);
    };
    let brief = now.after(PUT_DISK_WAIT_MS.min(write.deadline.since(now) / 2));
    let is_forwarded = matches!(write.origin, PutOrigin::Forwarded { .. });
    let until = if is_last_resort && is_forwarded && cx.store.disk().is_hung(now) {
        brief
    } else if is_last_resort {
        write.deadline
    } else if stays_until_sick(cx, &write.request) {
        now.after(SICK_AFTER_MS).min(write.deadline)
    } else {
        brief
    };
    let put = DeferredPut {
        write,
        role: role.clone(),
        is_last_resort,
    };
    cx.disk_queue
        .push(line, DeferredWork::Put(Box::new(put)), now, until);
    None
}

/// A second coordinator could let two ordered writes win, so they leave this node only when it yields all of them.
pub fn stays_until_sick(cx: &ShardContext, request: &PutRequest) -> bool {
    PutPlan::new(cx, request)
        .is_ok_and(|plan| plan.is_ordered() || plan.other_primaries().is_empty())
        || request.options.require_first_primary
}

pub fn other_primaries(cx: &ShardContext, request: &PutRequest) -> Vec<NodeId> {
    PutPlan::new(cx, request)
        .map(|plan| plan.other_primaries())
        .unwrap_or_default()
}

/// Called whenever an open put begins to wait.
pub fn keep_loaded(cx: &mut ShardContext, id: RequestId, put: &PutCoordinator) {
    let waiter = DiskWaiter::Put(id);
    if put.replication.stored().is_some() {
        cx.store.disk_mut().release(&waiter);
    } else if !cx.store.disk().has_begun(&waiter) {
        cx.store.disk().is_loaded(&waiter, ReadClass::Key, || {
            cx.probe_put(&put.request().key, put.replication.role())
        });
    }
}
