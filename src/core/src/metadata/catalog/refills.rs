//! The refills that a catalog knows, and the partitions that they leave without a whole copy (invariant 17).
//!
//! Invariant: a node without a row counts as whole.

use super::Catalog;
use crate::metadata::row::{Edit, Fact, Row, Subject};
use crate::names::{BucketName, Digest, NodeId};
use crate::ring::partition::PartitionId;
use crate::ring::placement::Placement;
use crate::ring::refill::{Holding, Refill, RefillCause};
use crate::ring::replicas::Replicas;
use std::collections::{BTreeMap, BTreeSet};

/// The affected partitions of each bucket that has some.
pub type PartitionsByBucket = BTreeMap<BucketName, Vec<PartitionId>>;

impl Catalog {
    pub fn refill(&self, node: &NodeId) -> Option<&Refill> {
        match self.fact(&Subject::Refill(node.clone()))? {
            Fact::Refill(refill) => Some(refill),
            _ => None,
        }
    }

    /// The refills that are not closed. The nodes are in ascending order.
    pub fn refills_among(&self, nodes: &[NodeId]) -> BTreeMap<NodeId, Refill> {
        self.rows
            .after(Subject::Author(Digest([u8::MAX; 32])))
            .filter_map(|(subject, row)| match (subject, &row.fact) {
                (Subject::Refill(node), Fact::Refill(refill))
                    if !refill.is_closed && nodes.binary_search(node).is_ok() =>
                {
                    Some((node.clone(), refill.clone()))
                }
                _ => None,
            })
            .collect()
    }

    /// Records that a node has had two disks, in a row that names neither, so that the node finds out. All nodes write the same row.
    pub fn note_rival_disks(&mut self, node: NodeId) {
        if self.refill(&node).is_none() {
            let edit = Edit {
                count: 1,
                by: node.clone(),
            };
            let fact = Fact::Refill(Refill::finished(0, u64::MAX, RefillCause::Loss));
            self.insert(Subject::Refill(node), Row::new(edit, fact));
        }
    }

    /// Founders that no known node has met. They may not have started yet, or be all that is left of the cluster's earlier disks.
    pub fn unheard_members(&self) -> impl Iterator<Item = &NodeId> {
        let members = self.change().into_iter().flat_map(|change| &change.members);
        members
            .map(|member| &member.id)
            .filter(|node| self.node(node).is_none())
    }

    /// Whether any bucket was ever created.
    pub fn has_had_buckets(&self) -> bool {
        self.rows.buckets().next().is_some()
    }

    /// The partitions that a node owns and has not been refilled with.
    pub fn missing_at(
        &self,
        placement: &Placement,
        node: &NodeId,
        refill: &Refill,
    ) -> BTreeSet<PartitionId> {
        let counts: BTreeSet<Replicas> = self
            .buckets()
            .map(|(_, bucket)| bucket.replicas())
            .collect();
        let is_missing = |partition, n| {
            refill.holding(partition, n) != Holding::Whole && placement.is_owner(partition, n, node)
        };
        placement
            .partitions()
            .all()
            .filter(|partition| counts.iter().any(|n| is_missing(*partition, *n)))
            .collect()
    }

    /// The partitions that cannot be refilled: an owner has lost them, and no member has them whole.
    pub fn lost_partitions(&self, placement: &Placement) -> PartitionsByBucket {
        if placement.refills().is_empty() {
            return BTreeMap::new();
        }
        self.without_whole_copy(
            placement,
            |_| true,
            |partition, n| {
                placement
                    .refills()
                    .keys()
                    .any(|node| placement.holding(partition, n, node) == Holding::Emptied)
            },
        )
    }

    /// Of the partitions that matter, those that no node which counts has whole.
    pub fn without_whole_copy(
        &self,
        placement: &Placement,
        counts: impl Fn(&NodeId) -> bool,
        matters: impl Fn(PartitionId, Replicas) -> bool,
    ) -> PartitionsByBucket {
        let mut by_replicas = BTreeMap::new();
        let mut by_bucket = BTreeMap::new();
        for (name, bucket) in self.buckets() {
            let n = bucket.replicas();
            let settled = bucket.settled_replicas();
            let has_copy = |partition| {
                placement.primaries(partition, settled).iter().any(|node| {
                    counts(node) && placement.holding(partition, n, node) == Holding::Whole
                })
            };
            let found: &mut Vec<_> = by_replicas.entry((n, settled)).or_insert_with(|| {
                placement
                    .partitions()
                    .all()
                    .filter(|partition| !has_copy(*partition) && matters(*partition, n))
                    .collect()
            });
            if !found.is_empty() {
                by_bucket.insert(name.clone(), found.clone());
            }
        }
        by_bucket
    }
}
