//! What a membership change does to the copies of each bucket.
//!
//! Invariant: no plan gives up a last copy unless it is forced, and each plan names the protections that it weakens.

use crate::bucket::zones::zone_sizes;
use crate::metadata::catalog::Catalog;
use crate::metadata::row::{Fact, Subject};
use crate::names::{BucketName, NodeId};
use crate::ring::change::RingChange;
use crate::ring::member::Member;
use crate::ring::placement::Placement;
use crate::ring::replicas::Replicas;
use std::collections::BTreeSet;

/// A bucket whose writes can be acknowledged by the nodes that are given up, away or emptied, and the number of those nodes.
pub fn sole_witnesses(
    catalog: &Catalog,
    placement: &Placement,
    gone: &[&NodeId],
    unreachable: &BTreeSet<NodeId>,
) -> Option<(BucketName, usize)> {
    let gone = gone
        .iter()
        .copied()
        .filter(|node| placement.nodes().contains(node));
    gone.clone().next()?;
    let missing = count_missing(catalog, placement, gone.chain(unreachable).collect());
    let (name, _) = quorums(catalog, placement).find(|(_, nodes)| *nodes <= missing)?;
    Some((name.clone(), missing))
}

/// Whether the nodes that are away may hold the only copies of a write to this bucket.
pub fn may_hide_writes(
    catalog: &Catalog,
    placement: &Placement,
    bucket: &BucketName,
    away: &BTreeSet<NodeId>,
) -> bool {
    let missing = count_missing(catalog, placement, away.iter().collect());
    !away.is_empty()
        && quorums(catalog, placement).any(|(name, nodes)| name == bucket && nodes <= missing)
}

/// These nodes, with the others whose part in earlier writes cannot be counted on.
fn count_missing<'a>(
    catalog: &'a Catalog,
    placement: &'a Placement,
    mut nodes: BTreeSet<&'a NodeId>,
) -> usize {
    if let Some(change) = catalog.change().filter(|_| !placement.is_settled()) {
        nodes.extend(&change.dead);
    }
    nodes.extend(placement.open_refills().keys());
    nodes.len()
}

/// The fewest nodes that may have acknowledged a recent write, by bucket.
fn quorums<'a>(
    catalog: &'a Catalog,
    placement: &Placement,
) -> impl Iterator<Item = (&'a BucketName, usize)> {
    let zones = placement.zones().len();
    catalog
        .buckets()
        .map(move |(name, bucket)| (name, bucket.least_acknowledging(zones)))
        .chain(earlier_quorum(catalog))
}

/// The lowest write quorum that has been raised since all nodes last had the same catalog.
pub fn earlier_quorum(catalog: &Catalog) -> Option<(&BucketName, usize)> {
    match catalog.fact(&Subject::EarlierQuorum)? {
        Fact::EarlierQuorum(Some((bucket, nodes))) => Some((bucket, *nodes)),
        _ => None,
    }
}

/// The new [`earlier_quorum`], if the edit of a row calls for one.
pub fn raised_quorum(
    before: &Catalog,
    after: &Catalog,
    placement: &Placement,
    edited: &Subject,
) -> Option<Fact> {
    let Subject::Bucket(name) = edited else {
        return None;
    };
    let [old, new] = [before.bucket(name)?, after.bucket(name)?]
        .map(|bucket| bucket.least_acknowledging(placement.zones().len()));
    let is_lowest = earlier_quorum(after).is_none_or(|(_, nodes)| old < nodes);
    (old < new && is_lowest).then(|| Fact::EarlierQuorum(Some((name.clone(), old))))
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
    if let Some((bucket, _)) = sole_witnesses(catalog, placement, gone, &BTreeSet::new()) {
        warnings.push(format!(
            "the nodes that are given up may hold the only copies of recent writes to the bucket {bucket}; keep their data folders"
        ));
    }
    for node in catalog.unheard_members().filter(|node| gone.contains(node)) {
        warnings.push(format!(
            "{node} has never been heard from; if it has a data folder, keep it"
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
