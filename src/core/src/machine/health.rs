//! A shard's opinion of its peers: what counts as evidence, and what follows from it (Dynamo 4.8.3).
//!
//! Invariant: only an answer proves that a peer can be reached; a request from it proves one direction.

use super::effect::Effect;
use super::message::{Message, ReplicaFailure};
use super::request_table::Conversation;
use super::router::Machine;
use crate::coordinator::request::PutError;
use crate::names::{NodeId, Ticket};
use crate::repair::inquiry::{TreeAnswer, TreeRefusal};
use crate::repair::settings::RepairSettings;
use crate::replica::storage::Storage;
use crate::ring::placement::Placement;
use std::sync::Arc;

impl<S: Storage> Machine<S> {
    /// The peers that are down in this shard's opinion, and for how many milliseconds nothing came back from them.
    pub fn opinions(&self) -> Vec<(NodeId, u64)> {
        self.detector.opinions(self.requests.now.monotonic)
    }

    /// The peers that this shard suspects, or holds for down.
    pub fn doubted(&self) -> Vec<NodeId> {
        self.detector.doubted()
    }

    pub(super) fn set(&mut self, settings: RepairSettings) {
        self.detector.set(settings.suspect_ms, settings.probe_ms);
        let (count, bytes) = (settings.hints_max, settings.hint_bytes_max);
        self.replicas.set_hints_max(count, bytes);
        self.background.set(self.requests.now.monotonic, &settings);
        self.settings = settings;
        self.requests.budget.share_with(settings.share.shards);
        self.contacts.set(settings.first_contact_ms);
        let nodes = self.view.placement.nodes();
        self.contacts
            .on_nodes(&self.me, nodes, self.requests.now.monotonic);
    }

    pub(super) fn on_placement(&mut self, placement: Arc<Placement>) {
        let nodes = placement.nodes();
        let has_departed = placement.has_departed(&self.me);
        self.detector
            .retain(|peer| !has_departed && nodes.contains(peer));
        let now = self.requests.now.monotonic;
        self.contacts.on_nodes(&self.me, nodes, now);
        self.view.placement = placement;
    }

    pub(super) fn on_peer(&mut self, peer: &NodeId, is_connected: bool) {
        let now = self.requests.now.monotonic;
        match is_connected {
            true => {
                self.contacts.on_connected(peer);
                self.detector.on_sign(peer, now);
                self.offers.on_up(peer, now); // No pause after failures that are over.
            }
            false => {
                self.contacts.on_lost(peer);
                self.on_silence(std::slice::from_ref(peer));
            }
        }
    }

    /// Whether it is known that nothing gets to a peer now: it has no connection, or it is down.
    pub(super) fn is_out_of_reach(&self, peer: &NodeId) -> bool {
        self.contacts.is_unconnected(peer) || self.detector.is_down(peer)
    }

    /// What a message says of its sender.
    pub(super) fn weigh(&mut self, from: &NodeId, message: &Message) {
        if *from == self.me {
            return;
        }
        if is_turned_away(message) {
            self.pressure
                .on_busy(from.clone(), self.requests.now.monotonic);
        }
        if is_out_of_room(message) {
            self.pressure
                .on_full(from.clone(), self.requests.now.monotonic);
        }
        let unreachable = Err(ReplicaFailure::Unreachable);
        let is_lost = match message {
            Message::ReadReply { outcome, .. } => {
                matches!(outcome, Err(ReplicaFailure::Unreachable))
            }
            Message::ListReply { outcome, .. } => {
                matches!(outcome, Err(ReplicaFailure::Unreachable))
            }
            Message::WriteReply { outcome, .. } => *outcome == unreachable,
            Message::Repaired { answer, .. } => {
                matches!(**answer, TreeAnswer::Refused(TreeRefusal::Unreachable))
            }
            Message::ForwardReply { outcome: Ok(_), .. } | Message::Pong { .. } => false,
            // A put that got nowhere is told in words.
            Message::ForwardReply {
                outcome: Err(_), ..
            } => return,
            Message::Read { .. }
            | Message::Write { .. }
            | Message::Forward { .. }
            | Message::List { .. }
            | Message::Repair { .. }
            | Message::Ping { .. } => {
                return self.detector.on_sign(from, self.requests.now.monotonic);
            }
        };
        match is_lost {
            true => self.on_silence(std::slice::from_ref(from)),
            false => self.on_answer(from),
        }
    }

    fn on_answer(&mut self, peer: &NodeId) {
        self.contacts.on_met(peer);
        if self.detector.on_answer(peer) {
            self.offers.on_up(peer, self.requests.now.monotonic);
        }
    }

    /// These have been waited for in vain. Who takes no part any more is not waited for again, so nothing would
    /// ever end a doubt about it, and what is kept for it would never be offered to its heirs.
    pub(super) fn on_silence(&mut self, peers: &[NodeId]) {
        if self.view.placement.has_departed(&self.me) {
            return; // Members drop its messages, so no probe would ever be answered.
        }
        let nodes = self.view.placement.nodes();
        let others = peers.iter().filter(|peer| **peer != self.me);
        for peer in others.filter(|peer| nodes.contains(peer)) {
            self.detector.on_silence(peer, self.requests.now.monotonic);
        }
    }

    pub(super) fn on_probe_timer(&mut self, effects: &mut Vec<Effect>) {
        let turn = self.detector.on_time(self.requests.now.monotonic);
        for to in turn.probes {
            let ticket = self.requests.ticket();
            let message = Message::Ping { ticket };
            effects.push(Effect::Send { to, message });
        }
        for peer in turn.down {
            self.give_up_on(&peer, effects);
        }
    }

    /// Asks the peers that were met just now what nobody could ask them before.
    pub(super) fn greet(&mut self, effects: &mut Vec<Effect>) {
        for peer in self.contacts.take_newly_met() {
            for ticket in self.reads_of(&peer) {
                self.with_get(ticket, effects, |get| get.on_met(&peer));
                self.with_listing(ticket, effects, |listing| listing.on_met(&peer));
            }
        }
    }

    /// The peers that have not been met in time count as out of reach from now on.
    pub(super) fn give_up_awaiting(&mut self, effects: &mut Vec<Effect>) {
        for peer in self.contacts.on_time(self.requests.now.monotonic) {
            for ticket in self.reads_of(&peer) {
                self.with_get(ticket, effects, |get| get.on_given_up(&peer));
                self.with_listing(ticket, effects, |listing| listing.on_given_up(&peer));
            }
        }
    }

    /// The gets and listings that ask for a copy of a peer.
    fn reads_of(&self, peer: &NodeId) -> Vec<Ticket> {
        let conversations = self.requests.conversations.iter();
        let reads = conversations.filter(|(_, (_, conversation))| match conversation {
            Conversation::Get(get) => get.is_about(peer),
            Conversation::List(listing) => listing.is_about(peer),
            _ => false,
        });
        reads.map(|(ticket, _)| *ticket).collect()
    }

    /// A peer is down: nobody waits for its answer any longer.
    fn give_up_on(&mut self, peer: &NodeId, effects: &mut Vec<Effect>) {
        let conversations = self.requests.conversations.iter();
        let waiting: Vec<Ticket> = conversations
            .filter(|(_, (_, conversation))| match conversation {
                Conversation::Get(get) => get.asks(peer),
                Conversation::Put(put) => put.asks(peer),
                Conversation::List(listing) => listing.asks(peer),
                Conversation::Restore(restore) => restore.missing().any(|node| node == peer),
                Conversation::Forward(_) | Conversation::Delivery(_) | Conversation::Waiting(_) => {
                    false
                }
            })
            .map(|(ticket, _)| *ticket)
            .collect();
        for ticket in waiting {
            match self.requests.conversation(ticket) {
                Some(Conversation::Get(_)) => {
                    self.with_get(ticket, effects, |get| get.on_failure(peer));
                }
                Some(Conversation::Put(_)) => {
                    self.with_put(ticket, effects, |put| put.on_failure(peer));
                }
                Some(Conversation::List(_)) => {
                    self.with_listing(ticket, effects, |listing| listing.on_failure(peer));
                }
                Some(Conversation::Restore(_)) => {
                    let outcome = Err(ReplicaFailure::Unreachable);
                    self.on_restore_answered(peer, ticket, outcome, effects);
                }
                _ => {}
            }
        }
    }
}

/// Whether its sender has too much to do.
fn is_turned_away(message: &Message) -> bool {
    match message {
        Message::ReadReply { outcome, .. } => *outcome == Err(ReplicaFailure::Overloaded),
        Message::WriteReply { outcome, .. } => *outcome == Err(ReplicaFailure::Overloaded),
        Message::ListReply { outcome, .. } => *outcome == Err(ReplicaFailure::Overloaded),
        Message::ForwardReply { outcome, .. } => {
            matches!(outcome, Err(PutError::Overloaded { .. }))
        }
        _ => false,
    }
}

/// Whether its sender has no room on its disk.
fn is_out_of_room(message: &Message) -> bool {
    match message {
        Message::WriteReply { outcome, .. } => *outcome == Err(ReplicaFailure::Full),
        Message::ForwardReply { outcome, .. } => matches!(outcome, Err(PutError::DiskFull(_))),
        _ => false,
    }
}
