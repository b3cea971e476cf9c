//! The client requests that a shard coordinates: passes replies, timers and failures to the component of each (Dynamo 5).
//!
//! The state machines in `coordinator` decide; the components here execute their steps.
//!
//! Invariant: a shard under load refuses or queues only new requests; one that has started is answered.

mod consultation;
mod feed;
mod feed_waits;
mod forward;
mod get;
mod held_writes;
mod key_queues;
mod list;
mod put;
mod put_entry;
mod put_plan;
mod put_store;
mod put_vote;
mod read_plan;
mod relay;
mod restore;
mod scan;
mod tokens;
mod unmerge;
mod votes;
mod yielding;

use super::context::ShardContext;
use super::context::disk_queue::DeferredWork;
use super::context::in_flight::{InFlightKind, QueuedRequest};
use super::effect::Effect;
use super::event::Event;
use super::message::{Message, ReplicaFailure, ReplicaWrite};
use crate::causality::object::Object;
use crate::coordinator::feed::wake::FeedWake;
use crate::coordinator::put::step::PutStep;
use crate::coordinator::request::{GetError, PutError};
use crate::limits::SHARD_TURN_BYTES;
use crate::names::{Key, Millis, NodeId, RequestId};
use crate::reconcile::answer::Answer;
use feed::Feeds;
use feed_waits::FeedWaits;
use get::Gets;
use list::Listings;
use put::Puts;
use restore::Restores;
use scan::Scans;
use std::collections::BTreeSet;

/// One component for each kind of request.
#[derive(Debug, Default)]
pub struct ClientRequests {
    gets: Gets,
    puts: Puts,
    listings: Listings,
    scans: Scans,
    feeds: Feeds,
    restores: Restores,
}

impl ClientRequests {
    /// Starts a client's request, or passes a guest's answer to one. Ignores other events.
    pub fn on_event(&mut self, cx: &mut ShardContext, event: Event) {
        match event {
            Event::Get {
                client,
                mut request,
                timeout_ms,
            } => {
                cx.activity.gets += 1;
                request.key = cx.view.current_key(request.key);
                let deadline = cx.deadline(timeout_ms);
                self.submit(
                    cx,
                    QueuedRequest::Get {
                        client,
                        request,
                        expected_bytes: 0,
                    },
                    deadline,
                );
            }
            Event::Put {
                client,
                mut request,
                timeout_ms,
            } => {
                cx.activity.puts += 1;
                request.key = cx.view.current_key(request.key);
                let deadline = cx.deadline(timeout_ms);
                self.submit(cx, QueuedRequest::Put { client, request }, deadline);
            }
            Event::List {
                client,
                key_range,
                options,
                timeout_ms,
            } => self
                .listings
                .start(cx, client, key_range, options, timeout_ms),
            Event::Scan {
                client,
                mut request,
                timeout_ms,
            } => {
                request.bucket = cx.view.current_bucket(&request.bucket);
                let deadline = cx.deadline(timeout_ms);
                let request = QueuedRequest::Scan {
                    client,
                    request,
                    expected_bytes: 0,
                };
                self.submit(cx, request, deadline);
            }
            Event::Feed {
                client,
                request,
                timeout_ms,
            } => {
                let deadline = cx.deadline(timeout_ms);
                self.feeds.start(cx, client, *request, deadline);
            }
            Event::Restore {
                client,
                saved,
                timeout_ms,
            } => self.restores.start(cx, client, saved, timeout_ms),
            Event::Unmerge {
                client,
                request,
                timeout_ms,
            } => unmerge::start(cx, &mut self.puts, client, *request, timeout_ms),
            Event::Answered {
                request_id,
                number,
                answer,
            } => {
                cx.activity.guest_failures += u64::from(matches!(answer, Answer::Failed(_)));
                match cx.in_flight.kind(request_id) {
                    Some(InFlightKind::Scan) => self.scans.on_resolved(cx, request_id, answer),
                    Some(InFlightKind::Feed) => self.feeds.on_resolved(cx, request_id, answer),
                    Some(InFlightKind::Get) => self
                        .gets
                        .step(cx, request_id, |get| get.on_resolved(answer)),
                    _ => self.puts.on_answer(cx, request_id, number, answer),
                }
            }
            _ => {}
        }
    }

    /// Takes a forwarded put, or a reply. Ignores other messages, and replies to requests that have ended.
    pub fn on_message(&mut self, cx: &mut ShardContext, from: NodeId, message: Message) {
        let id = message.request_id();
        match message {
            Message::ReadReply {
                outcome, standing, ..
            } => self.gets.on_reply(cx, id, from, outcome, standing),
            Message::ReadMatch { .. } => self.gets.on_match(cx, id, from),
            Message::ListReply {
                outcome, standing, ..
            } => self.listings.on_reply(cx, id, &from, outcome, standing),
            Message::ScanReply { outcome, .. } => self.scans.on_reply(cx, id, &from, outcome),
            Message::FeedReply { outcome, .. } => self.feeds.on_reply(cx, id, &from, outcome),
            Message::FeedChanged { topic, .. } => {
                cx.outbox.push(Effect::WakeFeeds(FeedWake::Changed(topic)))
            }
            Message::WriteReply { outcome, .. } => match cx.in_flight.kind(id) {
                Some(InFlightKind::Restore) => self.restores.on_reply(cx, id, &from, outcome),
                _ => self.puts.on_reply(cx, id, &from, outcome),
            },
            Message::OfferReply { refusal, .. } => self.puts.on_offer_reply(cx, id, &from, refusal),
            Message::VoteReply { outcome, .. } => {
                let outcome = outcome.map(|answer| *answer);
                self.puts.votes_mut().on_reply(cx, id, &from, outcome)
            }
            Message::Repaired {
                answer, holding, ..
            } => self
                .restores
                .on_batch_reply(cx, id, &from, &answer, holding),
            message => self.puts.on_forward_message(cx, from, message),
        }
    }

    pub fn on_timer(&mut self, cx: &mut ShardContext, id: RequestId) {
        match cx.in_flight.kind(id) {
            Some(InFlightKind::Get) => self.gets.on_timer(cx, id),
            Some(InFlightKind::Put) => self.puts.on_timer(cx, id),
            Some(InFlightKind::Forward) => self.puts.on_forward_timer(cx, id),
            Some(InFlightKind::HeldWrite) => self.puts.on_held_timer(cx, id),
            Some(InFlightKind::Vote) => self.puts.votes_mut().on_timer(cx, id),
            Some(InFlightKind::Relay) => self.puts.relays_mut().advance(cx, id),
            Some(InFlightKind::List) => self.listings.on_timer(cx, id),
            Some(InFlightKind::Scan) => self.scans.on_timer(cx, id),
            Some(InFlightKind::Feed) => self.feeds.on_timer(cx, id),
            Some(InFlightKind::Restore) => self.restores.on_timer(cx, id),
            Some(InFlightKind::Queued) => {
                if let Some((request, _)) = cx.in_flight.dequeue(id) {
                    refuse(cx, &request);
                }
            }
            Some(InFlightKind::HintDelivery) | None => {}
        }
    }

    /// This node's own copy is asked for a request, and has to be read from the disk.
    pub fn on_own_disk_awaited(&self, cx: &mut ShardContext, id: RequestId) {
        self.gets.on_own_disk_awaited(cx, id);
    }

    /// Goes on with work whose records are now in memory. Ignores messages.
    pub fn resume(&mut self, cx: &mut ShardContext, work: DeferredWork) {
        match work {
            DeferredWork::Put(put) => self.puts.resume(cx, *put),
            DeferredWork::MissedWrite(write) => cx.store_missed_write(write),
            DeferredWork::ReadRepair(repair) => get::repair(cx, repair),
            DeferredWork::Message { .. } => {}
        }
    }

    /// Gives up work that has waited for the disk. Anti-entropy makes up for a hint or a read repair.
    pub fn on_disk_timeout(&mut self, cx: &mut ShardContext, work: DeferredWork, is_shed: bool) {
        match work {
            DeferredWork::Put(put) => self.puts.on_disk_timeout(cx, *put, is_shed),
            DeferredWork::MissedWrite(write) => cx.drop_missed_write(&write.home),
            DeferredWork::ReadRepair(_) | DeferredWork::Message { .. } => {}
        }
    }

    /// When `on_tick` is due: at once, if a request was put off so that other inputs get their turn.
    pub fn next_deadline(&self, cx: &ShardContext) -> Option<Millis> {
        let has_deferred = self.puts.has_heavy_put(cx)
            || (cx.in_flight.has_memory() && cx.in_flight.first_queued().is_some());
        let deferred = has_deferred.then_some(cx.now.monotonic);
        let times = [self.feeds.waits.checks_at(), self.puts.votes().reviews_at()];
        deferred.or(times.into_iter().flatten().min())
    }

    pub fn plan_vote_review(&mut self, cx: &ShardContext) {
        self.puts.votes_mut().plan_review(cx);
    }

    pub fn feed_waits(&mut self) -> &mut FeedWaits {
        &mut self.feeds.waits
    }

    pub fn on_tick(&mut self, cx: &mut ShardContext) {
        self.puts.run_heavy_puts(cx);
        self.puts.votes_mut().review(cx);
        self.feeds.on_tick(cx);
    }

    /// A peer has fallen silent: the requests that can do without it go on.
    pub fn on_doubt(&mut self, cx: &mut ShardContext, peer: &NodeId) {
        self.scans.step_rounds(cx, |round| round.on_doubt(peer));
        self.feeds.leave_doubted(cx);
        self.puts.on_doubt(cx, peer);
        self.puts.votes_mut().on_peer_news(cx);
    }

    pub fn has_ordered_offer(&self, key: &Key) -> bool {
        self.puts.has_ordered_offer(key)
    }

    /// A peer has answered or was lost, which the writes that are held back wait to know.
    pub fn on_peer_news(&mut self, cx: &mut ShardContext) {
        self.puts.choose_coordinators(cx);
        self.puts.release_held(cx);
    }

    /// A plugin has been loaded, for which writes may be held back.
    pub fn on_plugins_ready(&mut self, cx: &mut ShardContext) {
        self.puts.release_held(cx);
    }

    /// A peer is down: no request waits for it any longer.
    pub fn on_peer_down(&mut self, cx: &mut ShardContext, peer: &NodeId) {
        self.scans
            .step_rounds(cx, |round| round.on_failure(peer, false));
        self.feeds.on_peer_down(cx, peer);
        self.puts.relays_mut().on_peer_down(cx, peer);
        let waiting = self
            .gets
            .matching(|get| get.asks(peer))
            .chain(self.listings.matching(|listing| listing.asks(peer)))
            .chain(self.puts.waiting_for(peer))
            .chain(self.restores.waiting_for(peer));
        // Each id is known to one component; the others ignore it.
        for id in waiting.collect::<BTreeSet<_>>() {
            self.gets.step(cx, id, |get| get.on_failure(peer));
            self.listings
                .step(cx, id, |listing| listing.on_failure(peer));
            self.puts
                .on_reply(cx, id, peer, Err(ReplicaFailure::Unreachable));
            self.restores
                .on_reply(cx, id, peer, Err(ReplicaFailure::Unreachable));
        }
        self.puts.votes_mut().on_peer_news(cx);
        self.on_peer_news(cx);
    }

    /// Sends the reads that waited for the first contact with a peer.
    pub fn resume_reads(&mut self, cx: &mut ShardContext) {
        for peer in cx.peers.contacts.take_newly_met() {
            self.scans.step_rounds(cx, |round| round.on_met(&peer));
            for id in self.reads_of(&peer) {
                self.gets.step(cx, id, |get| get.on_met(&peer));
                self.listings.step(cx, id, |listing| listing.on_met(&peer));
            }
        }
    }

    /// The first contact with a peer has timed out, or its disk has stalled: reads go on without it.
    pub fn stop_waiting_for(&mut self, cx: &mut ShardContext, peer: &NodeId) {
        self.scans.step_rounds(cx, |round| round.on_given_up(peer));
        for id in self.reads_of(peer) {
            self.gets.step(cx, id, |get| get.on_given_up(peer));
            self.listings
                .step(cx, id, |listing| listing.on_given_up(peer));
        }
    }

    fn reads_of(&self, peer: &NodeId) -> BTreeSet<RequestId> {
        let listings = self
            .listings
            .matching(|listing| listing.is_about(peer) || listing.asks(peer));
        self.gets
            .matching(|get| get.is_about(peer) || get.asks(peer))
            .chain(listings)
            .collect()
    }

    /// Passes on a read or a report that a write needs, starts the first queued request, or frees memory by cutting an answered one short.
    /// Returns whether it did any of these.
    pub fn advance_queue(&mut self, cx: &mut ShardContext) -> bool {
        if let Some((read, found)) = self.gets.take_finished_read() {
            self.puts.on_replicas(cx, read, found);
        } else if let Some(read) = self.puts.take_wanted_read() {
            self.gets.start_for_write(cx, read);
        } else if let Some(report) = self.puts.votes_mut().take_report() {
            self.puts.on_vote_report(cx, report);
        } else if let Some((put, report)) = self.puts.relays_mut().take_report() {
            self.puts.on_relay_report(cx, put, report);
        } else if cx.in_flight.has_memory() {
            // Requests that end within this step free their memory at once, so memory alone does not bound the step.
            if cx.in_flight.step_bytes() >= SHARD_TURN_BYTES {
                return false;
            }
            let first = cx.in_flight.first_queued();
            let Some((request, deadline)) = first.and_then(|id| cx.in_flight.dequeue(id)) else {
                return false;
            };
            self.submit(cx, request, deadline);
        } else {
            let Some(id) = cx.in_flight.next_answered() else {
                return false;
            };
            self.gets.finish(cx, id);
            self.puts.step(cx, id, |_| PutStep::Close);
            self.puts.relays_mut().cut_short(cx, id);
        }
        true
    }

    fn submit(&mut self, cx: &mut ShardContext, request: QueuedRequest, deadline: Millis) {
        match request {
            _ if !cx.in_flight.has_memory() => match cx.in_flight.overload() {
                Some(_) => refuse(cx, &request),
                None => cx.in_flight.enqueue(request, deadline),
            },
            QueuedRequest::Get {
                client,
                request,
                expected_bytes,
            } => self
                .gets
                .start(cx, client, request, expected_bytes, deadline),
            QueuedRequest::Scan {
                client,
                request,
                expected_bytes,
            } => self
                .scans
                .start(cx, client, *request, expected_bytes, deadline),
            QueuedRequest::Put { client, request } => {
                self.puts.start(cx, client, *request, deadline)
            }
        }
    }

    /// Sends a write from another zone to the other primaries of this one.
    pub fn pass_on(&mut self, cx: &mut ShardContext, write: ReplicaWrite) {
        self.puts.relays_mut().pass_on(cx, write);
    }

    /// The nodes that writes are being relayed to, and since when; oldest first.
    pub fn unconfirmed_relays(&self) -> impl Iterator<Item = (&NodeId, Millis)> {
        self.puts.relays().unconfirmed()
    }

    pub fn on_in_transit(&mut self, id: RequestId, peer: &NodeId, now: Millis) {
        self.puts.relays_mut().on_in_transit(id, peer, now);
    }

    /// A peer has answered that was doubted, or had been quiet.
    pub fn on_sign_of_life(&mut self, cx: &mut ShardContext, node: &NodeId) {
        self.feeds.waits.on_sign_of_life(cx, node);
        self.on_peer_news(cx);
    }

    /// The keys of open puts, with what they are sending. Until a put has ended, it may store a version or a hint.
    pub fn open_writes(&self) -> impl Iterator<Item = (&Key, Option<&Object>)> {
        self.puts.open_writes()
    }
}

fn refuse(cx: &mut ShardContext, request: &QueuedRequest) {
    let limit = cx.in_flight.count();
    cx.outbox.push(match *request {
        QueuedRequest::Get { client, .. } => Effect::ReplyGet {
            client,
            outcome: Err(GetError::Overloaded { limit }),
        },
        QueuedRequest::Scan { client, .. } => Effect::ReplyScan {
            client,
            outcome: Err(GetError::Overloaded { limit }),
        },
        QueuedRequest::Put { client, .. } => Effect::ReplyPut {
            client,
            outcome: Err(PutError::Overloaded { limit }),
        },
    });
}
