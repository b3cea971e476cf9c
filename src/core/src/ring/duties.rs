//! What each node has to move when the owners of a partition change (Dynamo 4.9).
//!
//! An old owner is paired with a new one, by rank, so that as many copies are left as there were.
//!
//! Invariant: replicas that are kept per zone are paired within their zone, so a local quorum survives the change.

use crate::names::NodeId;
use std::collections::{BTreeMap, BTreeSet};

/// What one node has to move of one partition, for buckets that keep some number of copies.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Duty {
    /// Give all that it holds to each of these.
    Give(Vec<NodeId>),
    /// Fetch all that these nodes hold; the node that should have sent it is dead or does not exist.
    Take(Vec<NodeId>),
}

/// An owner and its zone. The zone is empty for replicas that are spread over the whole ring.
pub(super) type Owner<'a> = (&'a NodeId, &'a str);

pub(super) fn duties(
    before: &[Owner],
    after: &[Owner],
    dead: &BTreeSet<NodeId>,
) -> BTreeMap<NodeId, Duty> {
    let is_among = |owners: &[Owner], node| owners.iter().any(|(other, _)| *other == node);
    // Those of the same zone come first, so that little is left to cross between zones.
    let nearest = |owners: &[Owner], zone: &str| {
        let mut owners = owners.to_vec();
        owners.sort_by_key(|(_, other)| *other != zone);
        Vec::from_iter(owners.into_iter().map(|(node, _)| node.clone()))
    };
    let mut unpaired = after.to_vec();
    unpaired.retain(|(node, _)| !is_among(before, *node));
    let mut orphans = Vec::new();
    let mut duties = BTreeMap::new();
    for &(old, zone) in before.iter().filter(|(node, _)| !is_among(after, *node)) {
        let index = unpaired.iter().position(|(_, other)| *other == zone);
        let heir = index.map(|index| unpaired.remove(index));
        if dead.contains(old) {
            orphans.extend(heir);
        } else {
            let heirs = heir.map_or_else(|| nearest(after, zone), |(heir, _)| vec![heir.clone()]);
            duties.insert(old.clone(), Duty::Give(heirs));
        }
    }
    // A node that changes zones need not have what its new zone has acknowledged.
    let moved = after
        .iter()
        .filter(|owner| is_among(before, owner.0) && !before.contains(owner));
    for (new, zone) in orphans.iter().chain(&unpaired).chain(moved) {
        let mut sources = nearest(before, zone);
        sources.retain(|node| !dead.contains(node));
        duties.insert((*new).clone(), Duty::Take(sources));
    }
    duties
}
