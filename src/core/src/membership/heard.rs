//! What each peer last said of its catalog, and when.
//!
//! Invariant: a pause of this process does not count as silence of its peers.

use crate::limits::OPINION_LIFE_MS;
use crate::names::{Millis, NodeId};
use std::collections::BTreeMap;

/// The last contact with each peer.
#[derive(Debug)]
pub struct Heard {
    hashes: BTreeMap<NodeId, (u64, Millis)>,
    /// When the process started.
    since: Millis,
}

impl Heard {
    pub fn new(since: Millis) -> Self {
        Self {
            hashes: BTreeMap::new(),
            since,
        }
    }

    pub fn note(&mut self, node: &NodeId, hash: u64, now: Millis) {
        self.hashes.insert(node.clone(), (hash, now));
    }

    /// Whether this is the hash that a node reported last.
    pub fn has(&self, node: &NodeId, hash: u64) -> bool {
        self.hashes
            .get(node)
            .is_some_and(|(theirs, _)| *theirs == hash)
    }

    /// The nodes that reported this hash last.
    pub fn having(&self, hash: u64) -> impl Iterator<Item = &NodeId> {
        self.hashes
            .iter()
            .filter(move |(_, (theirs, _))| *theirs == hash)
            .map(|(node, _)| node)
    }

    /// Whether a node was in contact within the lifetime of an opinion.
    pub fn is_recent(&self, node: &NodeId, now: Millis) -> bool {
        self.hashes
            .get(node)
            .is_some_and(|(_, at)| now.since(*at) <= OPINION_LIFE_MS)
    }

    /// The time since the last contact, or since the process started.
    pub fn silent_ms(&self, node: &NodeId, now: Millis) -> u64 {
        let heard = self.hashes.get(node).map_or(self.since, |(_, at)| *at);
        now.since(heard.max(self.since))
    }

    pub fn running_ms(&self, now: Millis) -> u64 {
        now.since(self.since)
    }

    pub fn on_standstill(&mut self, late_ms: u64, now: Millis) {
        self.since = self.since.after(late_ms).min(now);
        for (_, at) in self.hashes.values_mut() {
            *at = at.after(late_ms).min(now);
        }
    }
}
