//! Coordinates listings, one key range at a time: executes the steps of `coordinator::listing`.
//!
//! Invariant: a listing ends in one reply, and changes nothing on any node.

use super::read_plan::ReadPlan;
use crate::coordinator::listing::{ListStep, Listing};
use crate::coordinator::quorum::ReadKind;
use crate::coordinator::quorum_tracker::QuorumTracker;
use crate::coordinator::replica_slot::{ReplicaRequest, Standing};
use crate::coordinator::request::{GetError, ReadOptions};
use crate::machine::context::ShardContext;
use crate::machine::context::in_flight::InFlightKind;
use crate::machine::effect::Effect;
use crate::machine::message::{Message, ReplicaFailure};
use crate::names::{ClientId, NodeId, RequestId};
use crate::replica::key_range::{KeyRange, Listed};
use std::collections::BTreeMap;

/// The open listings of a shard.
#[derive(Debug, Default)]
pub struct Listings {
    open: BTreeMap<RequestId, Listing>,
}

impl Listings {
    pub fn start(
        &mut self,
        cx: &mut ShardContext,
        client: ClientId,
        mut range: KeyRange,
        options: ReadOptions,
        timeout_ms: u64,
    ) {
        cx.activity.lists += 1;
        range.bucket = cx.view.current_bucket(&range.bucket);
        match admit(cx, &range, options) {
            Ok(tracker) => {
                let deadline = cx.deadline(timeout_ms);
                let id = cx.in_flight.open(InFlightKind::List, deadline);
                let mut listing = Listing::start(client, range, tracker, cx.wait_round(), deadline);
                listing.allows_partial = options.allows_partial;
                self.open.insert(id, listing);
                self.step(cx, id, |listing| listing.check());
            }
            Err(error) => cx.outbox.push(Effect::ReplyList {
                client,
                outcome: Err(error),
            }),
        }
    }

    pub fn on_reply(
        &mut self,
        cx: &mut ShardContext,
        id: RequestId,
        from: &NodeId,
        outcome: Result<Listed, ReplicaFailure>,
        standing: Standing,
    ) {
        self.step(cx, id, |listing| match (outcome, standing) {
            (Ok(listed), _) if standing.is_as_asked() => listing.on_reply(from, standing, listed),
            (Ok(listed), _) => listing.on_released(from, standing, Some(listed)),
            (Err(ReplicaFailure::NotKept), _) => listing.on_released(from, standing, None),
            (Err(ReplicaFailure::Overloaded), _) => listing.on_overloaded(from),
            (Err(_), _) => listing.on_failure(from),
        });
    }

    /// The end of a wait round, or the deadline.
    pub fn on_timer(&mut self, cx: &mut ShardContext, id: RequestId) {
        if let Some(listing) = self.open.get(&id) {
            cx.on_silence(&listing.silent());
        }
        let now = cx.now.monotonic;
        self.step(cx, id, |listing| listing.on_timer(now));
    }

    pub fn matching(&self, test: impl Fn(&Listing) -> bool) -> impl Iterator<Item = RequestId> {
        self.open
            .iter()
            .filter_map(move |(id, listing)| test(listing).then_some(*id))
    }

    /// Gives an input to a listing, if it is still open, and executes the step that follows.
    pub fn step(
        &mut self,
        cx: &mut ShardContext,
        id: RequestId,
        input: impl FnOnce(&mut Listing) -> ListStep,
    ) {
        let Some(listing) = self.open.get_mut(&id) else {
            return;
        };
        let outcome = match input(listing) {
            ListStep::Wait => {
                cx.in_flight.set_timer(id, listing.wakes_at());
                return send_lists(cx, id, listing);
            }
            ListStep::Answer(keys) => Ok(keys),
            ListStep::Fail(error) => Err(error),
        };
        let client = listing.client;
        self.open.remove(&id);
        cx.in_flight.close(id);
        cx.outbox.push(Effect::ReplyList { client, outcome });
    }
}

fn admit(
    cx: &ShardContext,
    range: &KeyRange,
    options: ReadOptions,
) -> Result<QuorumTracker, GetError> {
    if let Some(limit) = cx.in_flight.overload() {
        return Err(GetError::Overloaded { limit });
    }
    let Some(properties) = cx.view.buckets().get(&range.bucket) else {
        return Err(GetError::NoSuchBucket(range.bucket.clone()));
    };
    Ok(ReadPlan::new(properties, options)?.tracker(cx, range.partition, ReadKind::Range))
}

fn send_lists(cx: &mut ShardContext, request_id: RequestId, listing: &mut Listing) {
    for ReplicaRequest { to, hint_for } in listing.take_replica_requests() {
        cx.activity.fallbacks += u64::from(hint_for.is_some());
        let message = Message::List {
            request_id,
            key_range: listing.key_range.clone(),
            hint_for,
            placement_version: cx
                .view
                .placement()
                .precedence_in([listing.key_range.partition]),
        };
        cx.outbox.send(to, message);
    }
}
