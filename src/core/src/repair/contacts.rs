//! Tracks which peers this shard is connected to, and which it has had no contact with since it started.
//!
//! Dynamo 4.8.3. Just after the start, a peer's silence says nothing about the peer. Until the first contact or a timeout, an
//! empty answer from its fallback is no evidence that a key does not exist. Knows nothing of keys and sends nothing: the shell
//! connects.
//!
//! Invariant: a peer is awaited once in the life of a process, and for no longer than `await_ms`.

use crate::names::{Millis, NodeId};
use std::collections::{BTreeMap, BTreeSet};

/// The peers that are not simply connected.
#[derive(Debug, Default)]
pub struct Contacts {
    /// 0: no peer is awaited.
    await_ms: u64,
    /// All peers that were ever listed.
    named: BTreeSet<NodeId>,
    /// Peers without contact so far, and until when each is awaited.
    awaited: BTreeMap<NodeId, Millis>,
    /// Their connection broke, or could not be made.
    unconnected: BTreeSet<NodeId>,
    /// All connected peers, participating or not: a joining node connects before it is listed. Bounded by the shell's links.
    connected: BTreeSet<NodeId>,
    /// Peers contacted first or again since this list was last taken.
    newly_met: Vec<NodeId>,
}

impl Contacts {
    /// How long a peer that is named from now on is awaited.
    pub fn set(&mut self, await_ms: u64) {
        self.await_ms = await_ms;
    }

    /// Sets the participating nodes, and forgets former ones.
    pub fn on_nodes(&mut self, me: &NodeId, nodes: &[NodeId], now: Millis) {
        self.named.retain(|node| nodes.contains(node));
        self.awaited.retain(|node, _| nodes.contains(node));
        self.unconnected.retain(|node| nodes.contains(node));
        for node in nodes.iter().filter(|node| *node != me) {
            let is_new = self.named.insert(node.clone()) && !self.connected.contains(node);
            if is_new && self.await_ms > 0 {
                let until = now.after(self.await_ms);
                self.awaited.insert(node.clone(), until);
            }
        }
    }

    /// A connection to a peer came up.
    pub fn on_connected(&mut self, peer: &NodeId) {
        self.connected.insert(peer.clone());
        self.on_met(peer);
    }

    /// A peer answered.
    pub fn on_met(&mut self, peer: &NodeId) {
        let was_lost = self.unconnected.remove(peer);
        if self.awaited.remove(peer).is_some() || was_lost {
            self.newly_met.push(peer.clone());
        }
    }

    /// The connection to a peer broke, or could not be made.
    pub fn on_lost(&mut self, peer: &NodeId) {
        self.connected.remove(peer);
        if self.named.contains(peer) {
            self.unconnected.insert(peer.clone());
        }
    }

    /// The peers that were awaited or lost, and have been met since the last call.
    pub fn take_newly_met(&mut self) -> Vec<NodeId> {
        std::mem::take(&mut self.newly_met)
    }

    /// The peers that have been awaited for long enough.
    pub fn on_time(&mut self, now: Millis) -> Vec<NodeId> {
        let over = self.awaited.iter().filter(|(_, until)| **until <= now);
        let over: Vec<NodeId> = over.map(|(peer, _)| peer.clone()).collect();
        for peer in &over {
            self.awaited.remove(peer);
        }
        over
    }

    /// When `on_time` has something to do.
    pub fn next_at(&self) -> Option<Millis> {
        self.awaited.values().min().copied()
    }

    /// Whether this process still waits for its first contact with a peer.
    pub fn is_awaited(&self, peer: &NodeId) -> bool {
        self.awaited.contains_key(peer)
    }

    /// Whether it is known that there is no connection to a peer.
    pub fn is_unconnected(&self, peer: &NodeId) -> bool {
        self.unconnected.contains(peer) || self.is_awaited(peer)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn node(name: &str) -> NodeId {
        NodeId::new(name).expect("a good name")
    }

    #[test]
    fn a_peer_is_awaited_once_until_it_is_met_or_its_time_is_over() {
        let nodes = ["a", "b", "c"].map(node);
        let mut contacts = Contacts::default();
        contacts.set(100);
        contacts.on_nodes(&nodes[0], &nodes, Millis(0));
        assert!(!contacts.is_awaited(&nodes[0]), "a node has met itself");
        assert!(contacts.is_awaited(&nodes[1]) && contacts.is_unconnected(&nodes[1]));
        contacts.on_connected(&nodes[1]);
        assert_eq!(contacts.take_newly_met(), [node("b")]);
        assert!(!contacts.is_unconnected(&nodes[1]));
        contacts.on_lost(&nodes[1]);
        contacts.on_nodes(&nodes[0], &nodes, Millis(50));
        assert!(contacts.is_unconnected(&nodes[1]) && !contacts.is_awaited(&nodes[1]));
        assert_eq!(contacts.next_at(), Some(Millis(100)));
        assert_eq!(contacts.on_time(Millis(99)), []);
        assert_eq!(contacts.on_time(Millis(100)), [node("c")]);
        assert_eq!(contacts.next_at(), None);
    }

    #[test]
    fn a_peer_that_was_connected_before_it_takes_part_is_not_awaited() {
        let nodes = ["a", "b"].map(node);
        let mut contacts = Contacts::default();
        contacts.set(100);
        contacts.on_nodes(&nodes[0], &nodes[..1], Millis(0));
        contacts.on_connected(&nodes[1]);
        contacts.on_nodes(&nodes[0], &nodes, Millis(1));
        assert!(!contacts.is_awaited(&nodes[1]) && !contacts.is_unconnected(&nodes[1]));
        contacts.on_nodes(&nodes[0], &nodes[..1], Millis(2));
        contacts.on_lost(&nodes[1]);
        contacts.on_nodes(&nodes[0], &nodes, Millis(3));
        assert!(contacts.is_awaited(&nodes[1]), "it is gone again");
    }
}
