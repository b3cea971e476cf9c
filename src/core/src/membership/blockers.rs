//! The nodes that keep partitions from moving (invariant 19).
//!
//! Plans, the policy and the status all ask here. A node without room blocks only what it has to receive.
//!
//! Invariant: this never excuses a node from a move. Only a committed change does.

use crate::health::{Ability, Ailment, Health};
use crate::metadata::catalog::Catalog;
use crate::names::NodeId;
use crate::ring::duties::Duty;
use crate::ring::partition::PartitionId;
use crate::ring::placement::Placement;
use crate::ring::replicas::Replicas;
use std::collections::{BTreeMap, BTreeSet};

/// The nodes that are up and have an ailment, in one node's opinion.
pub type SickNodes = BTreeMap<NodeId, Health>;

/// What a move needs of a node.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum MoveRole {
    /// It sends records, or only reports its progress.
    Sender,
    /// It stores records, and may send some too.
    Receiver,
}

impl MoveRole {
    pub fn is_blocked_by(self, health: Health) -> bool {
        match self {
            Self::Sender => !health.can(Ability::Delete) || health.has(Ailment::NoProgress),
            Self::Receiver => !health.can(Ability::Upkeep),
        }
    }
}

/// The nodes that the change under way still needs, each in its most demanding role.
pub fn roles(catalog: &Catalog, placement: &Placement) -> BTreeMap<NodeId, MoveRole> {
    let mut roles = BTreeMap::new();
    for (node, role) in roles_by_partition(catalog, placement).flatten() {
        let known = roles.entry(node).or_insert(role);
        *known = role.max(*known);
    }
    roles
}

/// The sick nodes that cannot do their part in the change under way.
pub fn blockers(catalog: &Catalog, placement: &Placement, sick: &SickNodes) -> Vec<NodeId> {
    if sick.is_empty() {
        return Vec::new();
    }
    roles(catalog, placement)
        .into_iter()
        .filter(|(node, role)| {
            sick.get(node)
                .is_some_and(|health| role.is_blocked_by(*health))
        })
        .map(|(node, _)| node)
        .collect()
}

/// Whether a change is under way, and every partition that is left waits for a node without room.
pub fn is_out_of_room(catalog: &Catalog, placement: &Placement, sick: &SickNodes) -> bool {
    let lacks_room = |(node, role): &(NodeId, MoveRole)| {
        sick.get(node)
            .is_some_and(|health| health.lacks_room() && role.is_blocked_by(*health))
    };
    !placement.is_switched_everywhere()
        && placement.undecided() == 0
        && roles_by_partition(catalog, placement).all(|roles| roles.iter().any(lacks_room))
}

fn roles_by_partition(
    catalog: &Catalog,
    placement: &Placement,
) -> impl Iterator<Item = Vec<(NodeId, MoveRole)>> {
    let kinds: BTreeSet<Replicas> = catalog
        .buckets()
        .flat_map(|(_, bucket)| bucket.replicas().parts())
        .collect();
    placement
        .unsettled()
        .map(move |partition| roles_in(placement, partition, &kinds))
}

fn roles_in(
    placement: &Placement,
    partition: PartitionId,
    kinds: &BTreeSet<Replicas>,
) -> Vec<(NodeId, MoveRole)> {
    let mut roles: Vec<(NodeId, MoveRole)> = placement
        .awaited(partition)
        .into_iter()
        .map(|node| (node.clone(), MoveRole::Sender))
        .collect();
    for (node, duty) in kinds.iter().flat_map(|n| placement.duties(partition, *n)) {
        if placement.has_released(&node, partition) {
            continue;
        }
        let (own, peers, theirs) = match duty {
            Duty::Give(heirs) => (MoveRole::Sender, heirs, MoveRole::Receiver),
            Duty::Take(sources) => (MoveRole::Receiver, sources, MoveRole::Sender),
        };
        roles.push((node, own));
        roles.extend(peers.into_iter().map(|peer| (peer, theirs)));
    }
    roles
}
