//! Who the members are, and the operator who changes that: through real gossip, or through the directory.
//!
//! Invariant: one node at most is outside the ring.

use super::{Cue, Service};
use crate::gossip::{Configuration, GossipShell as _};
use crate::node::Node;
use rand::RngExt as _;
use rejoin_core::membership::plan::Wish;
use rejoin_core::membership::snapshot::Snapshot;
use rejoin_core::metadata::facts::PROTOCOL_MAX;
use rejoin_core::ring::placement::Placement;
use std::sync::Arc;

/// Without gossip, every node learns of a placement within this time, each at its own moment.
const SPREAD_MS: u64 = 40;

impl Service {
    /// The latest that any node knows.
    pub fn placement(&self) -> Arc<Placement> {
        let known = self.snapshots().map(|snapshot| &snapshot.placement);
        let latest = known.max_by_key(|it| (it.version(), it.is_settled()));
        Arc::clone(latest.unwrap_or(&self.directory.placement))
    }

    /// Whether nothing moves, and the nodes that gossip all know that.
    pub fn is_settled(&self) -> bool {
        let placement = self.placement();
        let is_known = |node: &Node| {
            let snapshot = node.membership.as_ref().map(|it| it.snapshot());
            snapshot.is_none_or(|it| {
                it.placement.hash() == placement.hash() && it.cluster_version() == PROTOCOL_MAX
            })
        };
        let mut nodes = self.cluster.nodes.iter();
        placement.is_settled()
            && nodes.all(|node| !placement.nodes().contains(&node.id) || is_known(node))
    }

    /// Whether a server would take a client's request at this node.
    pub fn serves(&self, node: usize) -> bool {
        let node = &self.cluster.nodes[node];
        let is_member = match &node.membership {
            Some(membership) => {
                membership.check_heard().is_ok() && membership.snapshot().catalog.has_had_buckets()
            }
            None => self.directory.placement.nodes().contains(&node.id),
        };
        node.is_up() && is_member
    }

    /// Joins and departures that have ended, in a cluster without gossip.
    pub fn changes_completed(&self) -> usize {
        self.directory.completed
    }

    /// From now on, one node after the other leaves and joins again.
    pub fn keep_changing_members(&mut self) {
        self.keeps_changing = true;
        let after_ms = self.cluster.rng.random_range(0..200);
        self.cluster.cue(after_ms, Cue::ChangeMembers);
    }

    /// The node outside the ring joins. If there is none, this one leaves. Returns false if the change is refused.
    pub fn change_members(&mut self, leaver: usize) -> bool {
        let placement = self.placement();
        let mut ids = self.cluster.nodes.iter().map(|node| node.id.clone());
        let wish = match ids.find(|id| placement.members().iter().all(|it| it.id != *id)) {
            Some(outsider) => Wish::Join([outsider].into()),
            None => Wish::Leave([self.cluster.nodes[leaver].id.clone()].into()),
        };
        if !self.layout.gossips {
            let is_committed = self.directory.commit(&wish);
            if is_committed {
                self.spread_placement();
            }
            return is_committed;
        }
        let is_informed = |node: &usize| {
            let membership = self.cluster.nodes[*node].membership.as_ref();
            self.serves(*node)
                && membership.is_some_and(|it| it.snapshot().placement.hash() == placement.hash())
        };
        let mut is_committed = false;
        if let Some(speaker) = (0..self.cluster.nodes.len()).find(is_informed) {
            self.with_membership(speaker, |membership, now, effects| {
                is_committed = membership.commit(now, &wish, None, false, effects).is_ok();
            });
        }
        is_committed
    }

    /// Restarts a node on an empty disk, which the others refill.
    pub fn replace_disk(&mut self, node: usize) {
        self.stop(node);
        self.cluster.nodes[node].disk.borrow_mut().wipe();
        if !self.layout.gossips {
            self.directory.begin_refill(&self.cluster.nodes[node].id);
            self.spread_placement();
        }
        self.start(node);
    }

    pub(super) fn change_any_member(&mut self) {
        let leaver = self.cluster.rng.random_range(0..self.cluster.nodes.len());
        assert!(
            self.change_members(leaver),
            "nothing moves, so any node may leave"
        );
    }

    /// A founder that has lost its disk knows only the founders.
    pub(super) fn configuration(&self, node: usize) -> Configuration {
        let is_first_start = self.cluster.nodes[node].life == 0;
        let founding = self.directory.founding_catalog(is_first_start);
        Configuration {
            zone: self.layout.zones[node].to_owned(),
            partitions: self.directory.placement.partitions(),
            founding,
        }
    }

    pub(super) fn spread_placement(&mut self) {
        for node in 0..self.cluster.nodes.len() {
            let after_ms = self.cluster.rng.random_range(1..SPREAD_MS);
            self.cluster.cue(after_ms, Cue::LearnPlacement(node));
        }
        let hash = self.directory.placement.hash();
        self.cluster.cue(SPREAD_MS, Cue::Agree(hash));
    }

    /// Former owners drop their copies only under a placement that all nodes are known to use.
    pub(super) fn agree(&mut self, hash: u64) {
        let placement = &mut self.directory.placement;
        if placement.hash() != hash || placement.is_agreed() {
            return;
        }
        *placement = Arc::new(placement.agreed());
        if placement.is_settled() && self.keeps_changing {
            self.keep_changing_members();
        }
        self.spread_placement();
    }

    fn snapshots(&self) -> impl Iterator<Item = &Snapshot> {
        let nodes = self.cluster.nodes.iter();
        nodes.filter_map(|node| Some(&**node.membership.as_ref()?.snapshot()))
    }
}
