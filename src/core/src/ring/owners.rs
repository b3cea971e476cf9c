//! The owners of every partition on one side of a change, for both kinds of replicas.
//!
//! Invariant: a list names a node once, even if both kinds choose it.

use super::change::Holders;
use super::duties::Owner;
use super::partition::PartitionId;
use super::replicas::Replicas;
use super::zone_holders::ZoneHolders;
use crate::names::NodeId;
use std::sync::Arc;

#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) struct OwnerTable {
    pub spread: Arc<Holders>,
    /// None if no member has a zone. They are then one zone, whose holders are the same as `spread`.
    pub zoned: Option<Arc<ZoneHolders>>,
}

impl OwnerTable {
    /// Best first.
    pub fn owners(
        &self,
        partition: PartitionId,
        replicas: Replicas,
    ) -> impl Iterator<Item = Owner<'_>> {
        let zoned = move || {
            self.zoned
                .iter()
                .flat_map(move |zoned| zoned.first(partition, replicas.per_zone))
        };
        let count = match self.zoned {
            Some(_) => replicas.spread,
            None => replicas.spread.max(replicas.per_zone),
        };
        let spread = self
            .spread
            .of_partition(partition)
            .take(usize::from(count))
            .filter(move |node| zoned().all(|holder| holder.node != **node));
        zoned()
            .map(|holder| (&holder.node, &*holder.zone))
            .chain(spread.map(|node| (node, "")))
    }

    pub fn nodes(&self, partition: PartitionId, replicas: Replicas) -> Vec<NodeId> {
        self.owners(partition, replicas)
            .map(|(node, _)| node.clone())
            .collect()
    }

    pub fn contains(&self, partition: PartitionId, replicas: Replicas, node: &NodeId) -> bool {
        self.owners(partition, replicas)
            .any(|(owner, _)| owner == node)
    }
}
