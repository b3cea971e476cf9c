//! Coordinates the pages of change feeds: executes the steps of `coordinator::feed`.
//!
//! Any shard can coordinate any page. Each round has its own request id, so a late answer is never taken for that of a later one.
//!
//! Invariant: a page ends in one reply.

use crate::coordinator::feed::query::{FeedQuery, JournalAnswer};
use crate::coordinator::feed::round::Questions;
use crate::coordinator::feed::{FeedCoordinator, FeedRequest, FeedStep};
use crate::coordinator::request::GetError;
use crate::health::Health;
use crate::machine::context::ShardContext;
use crate::machine::context::in_flight::InFlightKind;
use crate::machine::effect::Effect;
use crate::machine::message::{Message, ReplicaFailure};
use crate::names::{BucketName, ClientId, Millis, NodeId, RequestId};
use crate::ring::partition::PartitionId;
use std::collections::BTreeMap;

/// The open pages of a shard.
#[derive(Debug, Default)]
pub struct Feeds {
    open: BTreeMap<RequestId, (ClientId, Box<FeedCoordinator>)>,
}

impl Feeds {
    pub fn start(
        &mut self,
        cx: &mut ShardContext,
        client: ClientId,
        request: FeedRequest,
        deadline: Millis,
    ) {
        match admit(cx, request, deadline) {
            Ok(page) => {
                let id = cx.in_flight.open(InFlightKind::Feed, deadline);
                self.open.insert(id, (client, Box::new(page)));
                self.step(cx, id, |_| {});
            }
            Err(error) => cx.outbox.push(Effect::ReplyFeed {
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
        outcome: Result<Vec<JournalAnswer>, ReplicaFailure>,
    ) {
        self.step(cx, id, |page| match outcome {
            Ok(parts) => page.round.on_answer(from, parts),
            Err(_) => page.round.on_failure(from),
        });
    }

    /// An owner tells a shard once, however many of its pages wait.
    pub fn on_changed(&mut self, cx: &mut ShardContext, bucket: &BucketName) {
        for id in Vec::from_iter(self.open.keys().copied()) {
            self.step(cx, id, |page| page.is_woken |= page.bucket == *bucket);
        }
    }

    pub fn on_peer_down(&mut self, cx: &mut ShardContext, peer: &NodeId) {
        for id in Vec::from_iter(self.open.keys().copied()) {
            self.step(cx, id, |page| page.round.on_failure(peer));
        }
    }

    pub fn on_timer(&mut self, cx: &mut ShardContext, id: RequestId) {
        if let Some((_, page)) = self.open.get_mut(&id) {
            let silent = page.on_timer(cx.now.monotonic);
            cx.on_silence(&silent);
            self.step(cx, id, |_| {});
        }
    }

    fn step(
        &mut self,
        cx: &mut ShardContext,
        mut id: RequestId,
        input: impl FnOnce(&mut FeedCoordinator),
    ) {
        let Some((client, mut page)) = self.open.remove(&id) else {
            return;
        };
        input(&mut page);
        let now = cx.now.monotonic;
        loop {
            match page.advance(now) {
                FeedStep::Wait => break,
                FeedStep::Ask(mut questions, listens) => {
                    cx.in_flight.close(id);
                    id = cx.in_flight.open(InFlightKind::Feed, now);
                    questions.retain(|node, _| !cx.peers.is_down(node));
                    page.spare_slow(&mut questions, &cx.nodes_that(Health::is_slow));
                    page.on_asked(&questions, cx.wait_round(), now);
                    send_queries(cx, id, &page.bucket, questions, listens);
                }
                FeedStep::End => {
                    cx.in_flight.close(id);
                    return cx.outbox.push(Effect::ReplyFeed {
                        client,
                        outcome: Ok(Box::new(page.finish())),
                    });
                }
            }
        }
        cx.in_flight.hold(id, page.held_bytes());
        cx.in_flight.set_timer(id, page.wakes_at());
        self.open.insert(id, (client, page));
    }
}

fn admit(
    cx: &ShardContext,
    request: FeedRequest,
    deadline: Millis,
) -> Result<FeedCoordinator, GetError> {
    if let Some(limit) = cx
        .in_flight
        .overload()
        .or((!cx.in_flight.has_memory()).then(|| cx.in_flight.count()))
    {
        return Err(GetError::Overloaded { limit });
    }
    let partitions = request.cursor.partitions();
    let is_of_this_ring = partitions.end <= cx.view.placement().partitions().count();
    let Some(properties) = cx
        .view
        .buckets()
        .get(&request.bucket)
        .filter(|_| is_of_this_ring)
    else {
        return Err(GetError::NoSuchBucket(request.bucket));
    };
    let scopes = partitions.map(|partition| {
        cx.view
            .scope(PartitionId(partition), properties, properties.zoning.quorum)
    });
    Ok(FeedCoordinator::new(
        request,
        properties.clone(),
        scopes.collect(),
        cx.now.monotonic,
        deadline,
    ))
}

fn send_queries(
    cx: &mut ShardContext,
    request_id: RequestId,
    bucket: &BucketName,
    questions: Questions,
    listens: bool,
) {
    for (to, parts) in questions {
        let is_own_shard = parts.iter().all(|part| cx.view.holds(part.partition));
        let placement_version = cx
            .view
            .placement()
            .precedence_in(parts.iter().map(|part| part.partition));
        let query = Box::new(FeedQuery {
            bucket: bucket.clone(),
            parts,
            placement_version,
            listens,
        });
        cx.outbox
            .send_to_shards(to, Message::Feed { request_id, query }, is_own_shard);
    }
}
