//! Who gossips with whom.
//!
//! In a small cluster all nodes are neighbours. In a large one the nodes stand in a few rings, each in the order of another hash
//! of their names, and in one ring per zone; neighbours stand side by side. Random rings keep paths short and survive the loss of
//! many nodes, and the ring of a zone holds it together when it is cut off.
//!
//! Invariant: among participating nodes the relation is symmetric, and follows from the catalog alone.

use super::snapshot::Snapshot;
use crate::limits::gossip::{COMPLETE_OVERLAY_NODES_MAX, OVERLAY_RINGS_MAX};
use crate::names::NodeId;
use crate::ring::member;
use std::collections::BTreeSet;
use xxhash_rust::xxh3::xxh3_64_with_seed;

/// One node's place in the overlay.
#[derive(Debug)]
pub struct Overlay {
    /// Each node has a few neighbours, and passes news on to them. Otherwise all are neighbours.
    pub is_sparse: bool,
    /// In ascending order. A node that takes no part has neighbours, but in a sparse overlay it is not one of theirs.
    pub neighbours: Vec<NodeId>,
    /// The nodes that want to join and are not members.
    pub waiting: Vec<NodeId>,
}

impl Overlay {
    pub fn new(snapshot: &Snapshot, me: &NodeId) -> Self {
        let Snapshot {
            catalog, placement, ..
        } = snapshot;
        let members = catalog.change().map_or(&[][..], |change| &change.members);
        let waiting: Vec<NodeId> = catalog
            .nodes()
            .filter(|(node, facts)| {
                facts.wants_to_join && member::position(members, node).is_none()
            })
            .map(|(node, _)| node.clone())
            .collect();
        let takes_part = |node: &NodeId| placement.nodes().binary_search(node).is_ok();
        let outside = waiting.iter().filter(|node| !takes_part(node));
        let is_sparse = catalog.change().is_some()
            && placement.nodes().len() + outside.count() > COMPLETE_OVERLAY_NODES_MAX;
        let mut neighbours = if is_sparse {
            ring_neighbours(snapshot, me)
        } else {
            placement.nodes().iter().chain(&waiting).cloned().collect()
        };
        neighbours.remove(me);
        Self {
            is_sparse,
            neighbours: neighbours.into_iter().collect(),
            waiting,
        }
    }
}

/// The nodes to which a node sends routine gossip, in ascending order.
pub fn neighbours(snapshot: &Snapshot, me: &NodeId) -> Vec<NodeId> {
    Overlay::new(snapshot, me).neighbours
}

fn ring_neighbours(snapshot: &Snapshot, me: &NodeId) -> BTreeSet<NodeId> {
    let nodes = snapshot.placement.nodes();
    let draining = snapshot.catalog.draining_nodes();
    let mut neighbours = BTreeSet::new();
    for ring in 0..nodes
        .len()
        .max(2)
        .ilog2()
        .div_ceil(2)
        .min(OVERLAY_RINGS_MAX)
    {
        let position =
            |node: &NodeId| xxh3_64_with_seed(node.as_str().as_bytes(), !u64::from(ring));
        let own = position(me);
        let distances: Vec<(u64, &NodeId)> = nodes
            .iter()
            .chain(&draining)
            .filter(|node| *node != me)
            .map(|node| (position(node).wrapping_sub(own), node))
            .collect();
        let nearest = [distances.iter().min(), distances.iter().max()];
        neighbours.extend(
            nearest
                .into_iter()
                .flatten()
                .map(|(_, node)| (*node).clone()),
        );
    }
    let members = snapshot.placement.members();
    if let Some(own) = member::position(members, me) {
        let mut zone = members[own + 1..]
            .iter()
            .chain(&members[..own])
            .filter(|member| member.zone == members[own].zone);
        let nearest = [zone.next(), zone.next_back()];
        neighbours.extend(
            nearest
                .into_iter()
                .flatten()
                .map(|member| member.id.clone()),
        );
    }
    neighbours
}
