//! Which peers this shard has a connection to, as far as it was told, and which it has not met since it started.
//!
//! Dynamo 4.8.3. A process that has just started has met nobody, so that a peer does not answer yet says nothing about
//! the peer. Until a peer is met, or has been waited for long enough, a node that stands in for it and knows nothing of a
//! key is no evidence that the key does not exist. Knows nothing of keys, and asks nobody: the shell dials.
//!
//! Invariant: a peer is awaited once in the life of a process, and for no longer than `await_ms`.

use crate::names::{Millis, NodeId};
use std::collections::{BTreeMap, BTreeSet};

/// The peers that are not simply connected.
#[derive(Debug, Default)]
pub struct Contacts {
    /// 0: nobody is awaited.
    await_ms: u64,
    /// Everybody who was ever named.
    named: BTreeSet<NodeId>,
    /// Not met yet; until when each is awaited.
    awaited: BTreeMap<NodeId, Millis>,
    /// Their connection broke, or could not be made.
    unconnected: BTreeSet<NodeId>,
    /// Whoever has a connection, whether it takes part yet or not: a node that joins is connected before it is named. As many
    /// as the shell has links.
    connected: BTreeSet<NodeId>,
    /// Met since this was last asked for.
    newly_met: Vec<NodeId>,
}

impl Contacts {
    /// How long a peer that is named from now on is awaited.
    pub fn set(&mut self, await_ms: u64) {
        self.await_ms = await_ms;
    }

    /// These nodes take part; who did and does not any more is forgotten.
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
        self.unconnected.remove(peer);
        if self.awaited.remove(peer).is_some() {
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

    /// The peers that were awaited and have been met since the last call.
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

    /// Whether this process has not met a peer yet, and still waits for it.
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
