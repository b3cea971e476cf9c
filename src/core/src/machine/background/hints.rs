//! Hinted handoff: delivers the writes that this shard keeps for other nodes (Dynamo 4.6).
//!
//! Driven by time and by which nodes can be reached, never by traffic.
//!
//! Invariant: a hint is deleted only after every node that should have it has acknowledged it from its disk.

use crate::bucket::Ack;
use crate::limits::{HINT_DELIVERY_MS, HINT_SLICE_ITEMS};
use crate::machine::context::ShardContext;
use crate::machine::context::in_flight::InFlightKind;
use crate::machine::context::peer_state::PeerState;
use crate::machine::context::view::ShardView;
use crate::machine::message::{Message, ReplicaFailure};
use crate::names::{Millis, NodeId, RequestId};
use crate::repair::admission::WorkKind;
use crate::repair::hints::{Delivery, HintBacklog, Offers};
use crate::replica::disk::waiter::DiskWaiter;
use crate::replica::hints::Hint;
use crate::replica::record::MergeLogEntry;
use bytes::Bytes;
use std::collections::BTreeMap;

/// The schedule of a shard's hints, and the deliveries in flight.
#[derive(Debug, Default)]
pub struct HintDelivery {
    offers: Offers,
    deliveries: BTreeMap<RequestId, Delivery>,
    /// Where the indexing of stored hints continues after a storage error.
    index_cursor: Option<Bytes>,
    is_indexed: bool,
}

impl HintDelivery {
    /// Indexes the hints that an earlier process left, if that is still to do. A fallback needs the index to answer reads.
    pub fn index(&mut self, cx: &mut ShardContext) {
        if self.is_indexed {
            return;
        }
        let share = cx.view.settings().share;
        loop {
            match cx
                .store
                .count_hints(self.index_cursor.clone(), |partition| {
                    share.holds(partition)
                }) {
                Ok(None) => break,
                Ok(next) => self.index_cursor = next,
                Err(_) => return, // The next event tries again.
            }
        }
        self.is_indexed = true;
        for home in cx.store.hint_index().homes() {
            self.on_stored(cx, home);
        }
    }

    pub fn is_indexed(&self) -> bool {
        self.is_indexed
    }

    pub fn backlog(&self, cx: &ShardContext) -> Vec<HintBacklog> {
        let index = cx.store.hint_index();
        let backlog = |home| {
            let (tally, since) = (index.of(home), self.offers.since(home));
            HintBacklog {
                home: NodeId::clone(home),
                count: tally.count,
                bytes: tally.bytes,
                waiting_ms: since.map_or(0, |since| cx.now.monotonic.since(since)),
            }
        };
        index.homes().map(backlog).collect()
    }

    pub fn on_stored(&mut self, cx: &ShardContext, home: &NodeId) {
        self.offers
            .note(home, cx.now.monotonic, cx.view.settings().hint_retry_ms);
    }

    /// Ends the pause that followed failed deliveries to a peer.
    pub fn on_peer_up(&mut self, peer: &NodeId, now: Millis) {
        self.offers.on_up(peer, now);
    }

    pub fn next_deadline(&self, cx: &ShardContext) -> Option<Millis> {
        self.offers
            .next_at(|home| cx.peers.state(home) == PeerState::Down)
    }

    /// Sends the hints that are due, as many as the window and the background rate allow (6.5).
    pub fn on_tick(&mut self, cx: &mut ShardContext) {
        if cx.is_suspended() {
            return; // A delivered hint has to be deleted, which is a write.
        }
        for home in self.offers.due(cx.now.monotonic, |home| {
            cx.peers.state(home) == PeerState::Down
        }) {
            self.offer(cx, &home);
        }
        self.offers
            .retain(|home| cx.store.hint_index().of(home).count > 0);
    }

    pub fn awaits(&self, id: RequestId) -> bool {
        self.deliveries.contains_key(&id)
    }

    pub fn on_loaded(&mut self, home: &NodeId, now: Millis) {
        self.offers.hold(home, now);
    }

    /// Tries the reads of `on_reply`.
    pub fn probe(&self, cx: &ShardContext, id: RequestId) {
        if let Some(delivery) = self.deliveries.get(&id) {
            cx.store.probe_forgetting(&delivery.hint);
        }
    }

    pub fn on_reply(
        &mut self,
        cx: &mut ShardContext,
        id: RequestId,
        from: &NodeId,
        outcome: Result<(), ReplicaFailure>,
    ) {
        if outcome.is_ok()
            && !self
                .deliveries
                .get_mut(&id)
                .is_some_and(|delivery| delivery.on_stored(from))
        {
            return;
        }
        let Some(Delivery { hint, .. }) = self.close(cx, id) else {
            return;
        };
        if outcome.is_ok()
            && let Ok(is_deleted) = cx.store.forget_hint(&hint)
        {
            cx.activity.hints_delivered += u64::from(is_deleted);
            self.offers.on_delivered(&hint, cx.now.monotonic);
        } else if outcome != Err(ReplicaFailure::Unreachable)
            || !self.offers.repeat_if_outlived(&hint, cx.now.monotonic)
        {
            self.on_failed(cx, &hint);
        }
    }

    /// A delivery that is still crossing a narrow link has not timed out.
    pub fn on_in_transit(&self, cx: &mut ShardContext, id: RequestId) {
        if self.awaits(id) {
            let deadline = cx.deadline(HINT_DELIVERY_MS);
            cx.in_flight.set_timer(id, deadline);
        }
    }

    pub fn on_timer(&mut self, cx: &mut ShardContext, id: RequestId) {
        if let Some(delivery) = self.close(cx, id) {
            cx.on_silence(delivery.missing());
            self.on_failed(cx, &delivery.hint);
        }
    }

    fn offer(&mut self, cx: &mut ShardContext, home: &NodeId) {
        let now = cx.now.monotonic;
        let settings = *cx.view.settings();
        let senders = cx.view.placement().members().len().max(2) - 1;
        let window = (settings.hint_window / senders)
            .max(HINT_SLICE_ITEMS)
            .min(settings.hint_window);
        while let (from, count @ 1..) = self.offers.room(home, window) {
            let waiter = DiskWaiter::Hints(home.clone());
            if !cx.permit_reading(WorkKind::Hints, &waiter) {
                return self.offers.hold(home, cx.rate.next_permit_at(now));
            }
            if !cx.is_loaded(&waiter, || {
                cx.store.probe_hints_for(home, from.clone(), count)
            }) {
                return self.offers.hold(home, now.after(settings.hint_retry_ms));
            }
            let hints = cx.store.hints_for(home, from, count).unwrap_or_default();
            if hints.is_empty() {
                break;
            }
            cx.rate.charge_hints(hints.len());
            for hint in hints {
                if self.offers.room(home, window).1 == 0 {
                    break; // They are larger than expected.
                }
                if !self.offers.on_sent(&hint, now) {
                    continue;
                }
                let Ok(replaced) = cx.store.retained_with(&hint) else {
                    return self.on_failed(cx, &hint);
                };
                self.deliver(cx, hint, replaced);
            }
        }
        self.offers.on_end(home, now, settings.hint_retry_ms);
    }

    fn deliver(&mut self, cx: &mut ShardContext, hint: Hint, replaced: Vec<MergeLogEntry>) {
        let request_id = cx
            .in_flight
            .open(InFlightKind::HintDelivery, cx.deadline(HINT_DELIVERY_MS));
        let recipients = recipients(&cx.view, &hint);
        let message = Message::Write {
            request_id,
            key: hint.key.clone(),
            object: hint.object.clone(),
            replaced,
            ack: Ack::Durable,
            hint_for: None,
            placement_version: cx.view.placement().precedence(),
            is_new: false,
            is_from_hint: true,
            offer: None,
            passes_on: matches!(&recipients[..], [home] if cx.view.is_relay(&hint.key, home)),
        };
        for to in &recipients {
            cx.outbox.send(to.clone(), message.clone());
        }
        self.deliveries
            .insert(request_id, Delivery::new(hint, recipients));
    }

    fn on_failed(&mut self, cx: &ShardContext, hint: &Hint) {
        self.offers
            .on_failed(hint, cx.now.monotonic, cx.view.settings().hint_retry_ms);
    }

    fn close(&mut self, cx: &mut ShardContext, id: RequestId) -> Option<Delivery> {
        self.deliveries
            .remove(&id)
            .inspect(|_| cx.in_flight.close(id))
    }
}

/// The home of a hint; or all primaries, if the home no longer keeps the partition.
///
/// A primary that was given up is left out. Waiting for it would repeat the delivery, so the others would go on counting as
/// behind, and a refill from them could hold up the very move that replaces it.
fn recipients(view: &ShardView, hint: &Hint) -> Vec<NodeId> {
    let placement = view.placement();
    match view.n_of(&hint.key) {
        Some(n) if !placement.keeps(hint.partition, n, &hint.home) => {
            let mut primaries = placement.primaries(hint.partition, n);
            if primaries.iter().any(|node| !placement.is_dead(node)) {
                primaries.retain(|node| !placement.is_dead(node));
            }
            primaries
        }
        _ => vec![hint.home.clone()],
    }
}
