//! Which nodes stay connected without traffic: all of a small cluster, and in a large one each node and its successors.
//!
//! Opens and closes nothing. Successors are in the order of names, which all nodes agree on.
//!
//! Invariant: on each side of any partition, every unreachable node is watched by some node.

use super::snapshot::Snapshot;
use crate::limits::links::{FULL_MESH_NODES_MAX, LINK_CHECKS_MAX, SUCCESSORS_WATCHED};
use crate::names::NodeId;

/// Whether the nodes of this cluster close idle connections.
pub fn is_sparse(snapshot: &Snapshot) -> bool {
    snapshot.placement.nodes().len() > FULL_MESH_NODES_MAX
}

/// The other nodes of a sorted list, beginning after `me` and wrapping around.
pub fn successors<'a>(nodes: &'a [NodeId], me: &'a NodeId) -> impl Iterator<Item = &'a NodeId> {
    let (before, after) = nodes.split_at(nodes.partition_point(|node| node <= me));
    after.iter().chain(before).filter(move |node| *node != me)
}

/// The successors to stay connected to. Each unreachable one is replaced by two, so that the end of a long gap is found soon.
pub fn watched<'a>(
    nodes: &'a [NodeId],
    me: &'a NodeId,
    is_unreachable: impl Fn(&NodeId) -> bool,
) -> Vec<&'a NodeId> {
    let gap = successors(nodes, me)
        .take_while(|node| is_unreachable(node))
        .count();
    successors(nodes, me)
        .filter(|node| !is_unreachable(node))
        .take(LINK_CHECKS_MAX.min(SUCCESSORS_WATCHED + gap))
        .collect()
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::collections::BTreeSet;

    fn nodes(count: usize) -> Vec<NodeId> {
        let name = |index| NodeId::new(&format!("n{index:04}")).expect("a good name");
        (0..count).map(name).collect()
    }

    #[test]
    fn the_last_node_watches_the_first_ones() {
        let nodes = nodes(20);
        assert_eq!(
            watched(&nodes, &nodes[19], |_| false),
            [&nodes[0], &nodes[1]]
        );
    }

    #[test]
    fn an_isolated_node_finds_every_other_unreachable_a_few_at_a_time() {
        let nodes = nodes(1_000);
        let mut unreachable = BTreeSet::new();
        for _ in 0..40 {
            let dialled = watched(&nodes, &nodes[500], |node| unreachable.contains(node));
            assert!(dialled.len() <= LINK_CHECKS_MAX);
            unreachable.extend(dialled.into_iter().cloned());
        }
        assert_eq!(unreachable.len(), 999);
    }
}
