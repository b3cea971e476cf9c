//! Buckets of which some keys have fewer owners than they should: the cluster is too small, or nodes are not reached.
//!
//! Looks at the placement alone, so it knows nothing of single records.

use rejoin_core::membership::snapshot::Snapshot;
use rejoin_core::names::NodeId;
use rejoin_wire::proto::v1 as proto;
use std::collections::{BTreeMap, BTreeSet};

/// Partitions with fewer owners than required replicas, and the fewest owners in one of them.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
struct Missing {
    partitions: u32,
    owners_min: u32,
}

/// The buckets whose keys have fewer than n owners among the nodes that are reached.
pub fn shortages(snapshot: &Snapshot, reached: &BTreeSet<NodeId>) -> Vec<proto::Shortage> {
    let partitions_total = u32::from(snapshot.placement.partitions().count());
    let mut by_copies: BTreeMap<u8, Option<Missing>> = BTreeMap::new();
    let mut shortages = Vec::new();
    for (bucket, properties) in snapshot.catalog.buckets() {
        let n = properties.n;
        let missing = by_copies.entry(n);
        let missing = missing.or_insert_with(|| missing_of(snapshot, reached, n));
        if let Some(missing) = missing {
            shortages.push(proto::Shortage {
                bucket: bucket.to_string(),
                n: n.into(),
                partitions: missing.partitions,
                partitions_total,
                owners_min: missing.owners_min,
            });
        }
    }
    shortages
}

fn missing_of(snapshot: &Snapshot, reached: &BTreeSet<NodeId>, n: u8) -> Option<Missing> {
    let placement = &snapshot.placement;
    let owners = placement.partitions().all().map(|partition| {
        let primaries = placement.primaries(partition, n).into_iter();
        primaries.filter(|node| reached.contains(node)).count() as u32
    });
    let few: Vec<u32> = owners.filter(|count| *count < n.into()).collect();
    Some(Missing {
        partitions: few.len() as u32,
        owners_min: few.iter().copied().min()?,
    })
}
