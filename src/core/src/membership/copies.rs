//! What a membership change does to the copies of each bucket.
//!
//! Invariant: no plan gives up a last copy unless it is forced, and each plan names the protections that it weakens.

use crate::bucket::zones::zone_sizes;
use crate::metadata::catalog::Catalog;
use crate::names::{BucketName, NodeId};
use crate::ring::change::RingChange;
use crate::ring::member::Member;
use crate::ring::placement::Placement;
use crate::ring::replicas::Replicas;
use std::collections::BTreeSet;

/// What one node has seen of the others' failures.
#[derive(Debug, Default)]
pub struct Outages {
    pub unreachable: BTreeSet<NodeId>,
    /// The nodes that have had to be refilled since all were last reachable. What they lost may be only on a node that is away.
    pub emptied: BTreeSet<NodeId>,
}

impl Outages {
    pub fn note_refills(&mut self, placement: &Placement) {
        if self.unreachable.is_empty() {
            self.emptied.clear();
        }
        self.emptied.extend(placement.refills().keys().cloned());
    }
}

/// A bucket whose writes can be acknowledged by the nodes that are given up, away or emptied, and the number of those nodes.
pub fn sole_witnesses(
    catalog: &Catalog,
    placement: &Placement,
    gone: &[&NodeId],
    outages: &Outages,
) -> Option<(BucketName, usize)> {
    let mut nodes: BTreeSet<&NodeId> = gone
        .iter()
        .copied()
        .filter(|node| placement.nodes().contains(node))
        .collect();
    nodes.first()?;
    nodes.extend(
        catalog
            .change()?
            .dead
            .iter()
            .filter(|_| !placement.is_settled()),
    );
    nodes.extend(
        outages
            .unreachable
            .iter()
            .chain(&outages.emptied)
            .chain(placement.refills().keys()),
    );
    let zones = placement.zones().len();
    let (name, _) = catalog
        .buckets()
        .find(|(_, bucket)| bucket.least_acknowledging(zones) <= nodes.len())?;
    Some((name.clone(), nodes.len()))
}

/// A bucket, and the number of its partitions that would have no whole copy within reach once these nodes are given up.
pub fn last_copies(
    catalog: &Catalog,
    placement: &Placement,
    gone: &[&NodeId],
    unreachable: &BTreeSet<NodeId>,
) -> Option<(BucketName, usize)> {
    let gone: BTreeSet<&NodeId> = gone
        .iter()
        .copied()
        .filter(|node| !placement.is_dead(node))
        .collect();
    if gone.is_empty() {
        return None;
    }
    let mut affected = catalog.without_whole_copy(
        placement,
        |node| !gone.contains(node) && !unreachable.contains(node),
        |partition, n| {
            placement
                .primaries(partition, n)
                .iter()
                .any(|node| gone.contains(node))
        },
    );
    affected
        .pop_first()
        .map(|(bucket, partitions)| (bucket, partitions.len()))
}

/// What the operator should know before committing a change that gives up the nodes in `gone`.
pub fn warnings(
    catalog: &Catalog,
    placement: &Placement,
    change: &RingChange,
    gone: &[&NodeId],
) -> Vec<String> {
    let mut warnings = Vec::new();
    let zones_before = zone_sizes(&change.members_before);
    let zones_after = zone_sizes(&change.members);
    if let Some((bucket, partitions)) = last_copies(catalog, placement, gone, &BTreeSet::new()) {
        warnings.push(format!(
            "this gives up the last whole copy of {partitions} partitions of the bucket {bucket}"
        ));
    }
    if let Some((bucket, _)) = sole_witnesses(catalog, placement, gone, &Outages::default()) {
        warnings.push(format!(
            "the nodes that are given up may hold the only copies of recent writes to the bucket {bucket}; keep their data folders"
        ));
    }
    let mut reported = BTreeSet::new();
    for (name, bucket) in catalog
        .buckets()
        .filter(|(_, bucket)| reported.insert(bucket.chosen_replicas()))
    {
        let [before, after] = [&change.members_before, &change.members]
            .map(|members| count(bucket.chosen_replicas(), members));
        if after < before {
            warnings.push(format!("the copies of each key drop from {before} to {after} in the bucket {name}, and in any with the same replicas"));
        }
    }
    for zone in zones_before
        .keys()
        .filter(|zone| !zone.is_empty() && !zones_after.contains_key(*zone))
    {
        warnings.push(format!("the zone {zone:?} will have no member"));
    }
    for zone in zones_after
        .keys()
        .filter(|zone| !zone.is_empty() && !zones_before.contains_key(*zone))
    {
        warnings.push(format!(
            "{zone:?} is a new zone, and will count as failing independently of the others"
        ));
    }
    warnings
}

/// The copies of a key among these members.
pub fn count(replicas: Replicas, members: &[Member]) -> usize {
    let per_zone: usize = zone_sizes(members)
        .into_values()
        .map(|size| size.min(replicas.per_zone.into()))
        .sum();
    per_zone.max(members.len().min(replicas.spread.into()))
}
