//! Coordinates the pages of change feeds: executes the steps of `coordinator::feed`.
//!
//! Any shard can coordinate any page. Each round has its own request id, so a late answer is never taken for that of a later one.
//!
//! Invariant: a page ends in one reply.

use super::feed_waits::{FeedWaits, is_lost};
use crate::coordinator::feed::query::{FeedQuery, JournalAnswer};
use crate::coordinator::feed::round::Questions;
use crate::coordinator::feed::showing::{PageShowing, ShowingStep};
use crate::coordinator::feed::{FeedCoordinator, FeedRequest, FeedStep};
use crate::coordinator::request::GetError;
use crate::health::Health;
use crate::machine::context::ShardContext;
use crate::machine::context::in_flight::InFlightKind;
use crate::machine::context::peer_state::PeerState;
use crate::machine::effect::Effect;
use crate::machine::message::{Message, ReplicaFailure};
use crate::names::{ClientId, Millis, NodeId, QuestionNumber, RequestId};
use crate::reconcile::answer::Answer;
use crate::replica::change_journal::topic::FeedTopic;
use crate::ring::partition::PartitionId;
use std::collections::BTreeMap;

/// The open pages of a shard.
#[derive(Debug, Default)]
pub struct Feeds {
    open: BTreeMap<RequestId, (ClientId, Box<FeedCoordinator>)>,
    read: BTreeMap<RequestId, Box<ReadPage>>,
    pub waits: FeedWaits,
}

/// A page that waits for its resolver.
#[derive(Debug)]
struct ReadPage {
    client: ClientId,
    held_bytes: usize,
    page: PageShowing,
}

impl Feeds {
    pub fn start(
        &mut self,
        cx: &mut ShardContext,
        client: ClientId,
        request: FeedRequest,
        deadline: Millis,
    ) {
        match admit(cx, &mut self.waits, request, deadline) {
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

    pub fn on_resolved(&mut self, cx: &mut ShardContext, id: RequestId, answer: Answer) {
        if let Some(mut read) = self.read.remove(&id) {
            read.page.on_resolved(answer);
            self.show(cx, id, read);
        }
    }

    pub fn on_peer_down(&mut self, cx: &mut ShardContext, peer: &NodeId) {
        self.waits.on_link(cx, peer);
        for id in Vec::from_iter(self.open.keys().copied()) {
            self.step(cx, id, |page| page.round.on_failure(peer));
        }
    }

    /// Lets the pages go on that wait only for owners which they can do without.
    pub fn leave_doubted(&mut self, cx: &mut ShardContext) {
        for id in Vec::from_iter(self.open.keys().copied()) {
            self.step(cx, id, |_| {});
        }
    }

    pub fn on_tick(&mut self, cx: &mut ShardContext) {
        if self.waits.check_owners(cx) {
            self.leave_doubted(cx);
        }
    }

    pub fn on_timer(&mut self, cx: &mut ShardContext, id: RequestId) {
        if let Some((_, page)) = self.open.get_mut(&id) {
            let silent = page.on_timer(cx.now.monotonic);
            cx.on_silence(&silent);
            self.step(cx, id, |_| {});
        } else if let Some(read) = self.read.remove(&id) {
            self.show(cx, id, read);
        }
    }

    fn show(&mut self, cx: &mut ShardContext, mut id: RequestId, mut read: Box<ReadPage>) {
        match read.page.advance(cx.now.monotonic) {
            ShowingStep::Wait(until) => cx.in_flight.set_timer(id, until),
            ShowingStep::Resolve(question, until) => {
                cx.in_flight.close(id);
                id = cx.in_flight.open(InFlightKind::Feed, until);
                cx.in_flight.hold(id, read.held_bytes);
                cx.ask_guest((id, QuestionNumber::default()), *question, None, until);
            }
            ShowingStep::End => {
                cx.in_flight.close(id);
                let page = Box::new(read.page.finish());
                cx.activity.feed_resets += page.lost_histories;
                return cx.outbox.push(Effect::ReplyFeed {
                    client: read.client,
                    outcome: Ok(page),
                });
            }
        }
        self.read.insert(id, read);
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
            let left_out = page.leave_out(|node| cx.peers.state(node).is_doubted(), false);
            if page.listens {
                self.waits.on_left_out(left_out);
                let lost = page.leave_out(|node| is_lost(cx, node), true);
                self.waits.on_left_out(lost);
            }
            match page.advance(now) {
                FeedStep::Wait => break,
                FeedStep::Ask(mut questions, listens) => {
                    cx.in_flight.close(id);
                    id = cx.in_flight.open(InFlightKind::Feed, now);
                    questions.retain(|node, _| cx.peers.state(node) != PeerState::Down);
                    page.spare_slow(&mut questions, &cx.nodes_that(Health::is_slow));
                    page.on_asked(&questions, cx.wait_round(), now);
                    send_queries(cx, id, &page.topic, questions, listens);
                }
                FeedStep::End => {
                    let read = ReadPage {
                        client,
                        held_bytes: page.held_bytes(),
                        page: page.finish(cx.now),
                    };
                    return self.show(cx, id, Box::new(read));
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
    waits: &mut FeedWaits,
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
    let scopes: Vec<_> = partitions
        .map(|partition| {
            cx.view
                .scope(PartitionId(partition), properties, properties.zoning.quorum)
        })
        .collect();
    if request.listens {
        waits.add(cx, &request, properties, &scopes);
    }
    Ok(FeedCoordinator::new(
        request,
        properties.clone(),
        scopes,
        cx.now.monotonic,
        deadline,
    ))
}

fn send_queries(
    cx: &mut ShardContext,
    request_id: RequestId,
    topic: &FeedTopic,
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
            topic: topic.clone(),
            parts,
            placement_version,
            listens,
        });
        cx.outbox
            .send_to_shards(to, Message::Feed { request_id, query }, is_own_shard);
    }
}
