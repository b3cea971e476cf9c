//! Sends writes to other zones, and passes on those that come from one: executes the steps of `coordinator::relay` (Dynamo 4.6).
//!
//! Invariant: only a write from another zone is passed on, and only within this one, so it takes at most two hops.

use crate::coordinator::relay::Relay;
use crate::health::Ability;
use crate::limits::MESSAGE_LIFE_MS_MAX;
use crate::limits::zones::{RELAY_WAIT_MS, RELAYS_MAX};
use crate::machine::context::ShardContext;
use crate::machine::context::in_flight::InFlightKind;
use crate::machine::context::peer_state::PeerState;
use crate::machine::message::{Message, ReplicaWrite};
use crate::names::{Millis, NodeId, RequestId};
use std::collections::{BTreeMap, VecDeque};

/// The writes that a shard is passing on.
#[derive(Debug, Default)]
pub struct Relays {
    open: BTreeMap<RequestId, OpenRelay>,
    reports: VecDeque<(RequestId, RelayReport)>,
}

/// A put whose client waits for other zones.
#[derive(Debug, Clone, Copy)]
pub struct WaitingPut {
    pub id: RequestId,
    pub deadline: Millis,
    /// How many other zones it still needs.
    pub zones: u8,
}

/// What a waiting put is told.
#[derive(Debug)]
pub enum RelayReport {
    Acknowledged(NodeId),
    /// No further zone will acknowledge.
    Ended,
}

#[derive(Debug)]
struct OpenRelay {
    relay: Relay,
    write: ReplicaWrite,
    crosses_zones: bool,
    since: Millis,
    put: Option<WaitingPut>,
}

impl Relays {
    /// Sends a write to one primary of each of these zones.
    pub fn send_to_zones(
        &mut self,
        cx: &mut ShardContext,
        write: ReplicaWrite,
        zones: &[Vec<NodeId>],
        put: Option<WaitingPut>,
    ) {
        self.start(cx, write, zones.to_vec(), true, put);
    }

    /// Sends a write that came from another zone to the other primaries of this one.
    pub fn pass_on(&mut self, cx: &mut ShardContext, write: ReplicaWrite) {
        let Some(replicas) = cx.view.n_of(&write.key) else {
            return; // Anti-entropy spreads it once the bucket is known.
        };
        let partition = cx.view.partition_of(&write.key);
        let list = cx.view.preference_list(partition, replicas);
        let legs = list
            .primaries
            .iter()
            .filter(|node| *node != cx.view.me() && !cx.view.is_remote(partition, node))
            .map(|node| vec![node.clone()])
            .collect();
        self.start(cx, write, legs, false, None);
    }

    pub fn on_reply(
        &mut self,
        cx: &mut ShardContext,
        id: RequestId,
        from: &NodeId,
        is_stored: bool,
    ) {
        let Some(open) = self.open.get_mut(&id) else {
            return;
        };
        if !is_stored {
            open.relay.on_failure(from);
        } else if open.relay.on_ack(from)
            && let Some(put) = &mut open.put
        {
            put.zones = put.zones.saturating_sub(1);
            self.reports
                .push_back((put.id, RelayReport::Acknowledged(from.clone())));
        }
        self.advance(cx, id);
    }

    /// A second copy would only share the narrow link, so none is sent unless a client waits. A write that may be too old when it
    /// arrives stays with this peer, which has its pieces for the hint.
    pub fn on_in_transit(&mut self, id: RequestId, peer: &NodeId, now: Millis) {
        if let Some(open) = self.open.get_mut(&id)
            && open.put.is_none_or(|put| put.zones == 0)
        {
            let is_last = now.since(open.since) > MESSAGE_LIFE_MS_MAX / 2;
            open.relay.wait_for(peer, now.after(RELAY_WAIT_MS), is_last);
        }
    }

    pub fn on_peer_down(&mut self, cx: &mut ShardContext, peer: &NodeId) {
        let waiting = self
            .open
            .iter()
            .filter(|(_, open)| open.relay.waits_for(peer));
        for id in Vec::from_iter(waiting.map(|(id, _)| *id)) {
            self.on_reply(cx, id, peer, false);
        }
    }

    /// Stores what is still unacknowledged as hints.
    pub fn cut_short(&mut self, cx: &mut ShardContext, id: RequestId) {
        if let Some(open) = self.open.get_mut(&id) {
            open.relay.give_up();
            self.advance(cx, id);
        }
    }

    pub fn advance(&mut self, cx: &mut ShardContext, id: RequestId) {
        let Some(open) = self.open.get_mut(&id) else {
            return;
        };
        let step = open.relay.advance(cx.now.monotonic);
        cx.on_silence(&step.late);
        for to in step.send_to {
            let ReplicaWrite {
                key,
                object,
                replaced,
                ack,
                is_new,
            } = open.write.clone();
            let partition = cx.view.partition_of(&key);
            let message = Message::Write {
                request_id: id,
                key,
                object,
                replaced,
                ack,
                hint_for: None,
                placement_version: cx.view.placement().precedence_in([partition]),
                is_new,
                passes_on: open.crosses_zones,
                is_from_hint: false,
                offer: None,
            };
            cx.outbox.send(to, message);
        }
        for home in step.hint_for {
            cx.keep_missed_write(
                home,
                &open.write.key,
                &open.write.object,
                &open.write.replaced,
            );
        }
        if let Some(at) = open.relay.wakes_at() {
            cx.in_flight.set_timer(id, at);
            if open.put.is_none_or(|put| put.zones == 0) {
                cx.in_flight.on_answered(id);
            }
        } else {
            self.reports
                .extend(open.put.map(|put| (put.id, RelayReport::Ended)));
            self.open.remove(&id);
            cx.in_flight.close(id);
        }
    }

    /// A waiting put, and news for it.
    pub fn take_report(&mut self) -> Option<(RequestId, RelayReport)> {
        self.reports.pop_front()
    }

    pub fn writes(&self) -> impl Iterator<Item = &ReplicaWrite> {
        self.open.values().map(|open| &open.write)
    }

    /// A node of each unacknowledged leg, and when its write set out.
    pub fn unconfirmed(&self) -> impl Iterator<Item = (&NodeId, Millis)> {
        self.open
            .values()
            .flat_map(|open| open.relay.homes().map(|home| (home, open.since)))
    }

    fn start(
        &mut self,
        cx: &mut ShardContext,
        write: ReplicaWrite,
        legs: Vec<Vec<NodeId>>,
        crosses_zones: bool,
        put: Option<WaitingPut>,
    ) {
        if self.open.len() >= RELAYS_MAX
            && let Some(&oldest) = self.open.keys().next()
        {
            self.cut_short(cx, oldest);
        }
        let since = cx.now.monotonic;
        let mut relay = match put {
            Some(put) => Relay::new(cx.view.settings().fallback_after_ms, put.deadline),
            None => Relay::new(RELAY_WAIT_MS, since),
        };
        for mut nodes in legs {
            nodes.sort_by_key(|node| {
                (
                    !cx.peers.state(node).can_receive(),
                    !cx.can(node, Ability::Store),
                    cx.peers.state(node).is_doubted(),
                )
            });
            if let Some(home) = nodes.first().cloned() {
                nodes.retain(|node| cx.peers.state(node) != PeerState::Down);
                relay.add_leg(home, nodes);
            }
        }
        let id = cx.in_flight.open(InFlightKind::Relay, since);
        cx.in_flight.hold(id, write.object.size_bytes());
        self.open.insert(
            id,
            OpenRelay {
                relay,
                write,
                crosses_zones,
                since,
                put,
            },
        );
        self.advance(cx, id);
    }
}
