//! The nodes that vote on the guarded writes of a partition, and which of them make a quorum.
//!
//! While N or the owners change, a quorum needs a majority of the earlier replicas, and one of the later ones.
//!
//! Invariant: the quorums of two nodes overlap, even if only one of them has heard of such a change.

use crate::bucket::Properties;
use crate::causality::ordinals::VoteOrder;
use crate::coordinator::scope::ReplicaScope;
use crate::names::NodeId;
use crate::ring::partition::PartitionId;
use crate::ring::placement::Placement;
use crate::ring::replicas::Replicas;

#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Electorate {
    pub order: VoteOrder,
    /// The primaries in their order, and then the nodes that are becoming primaries.
    pub voters: Vec<NodeId>,
    primaries: usize,
    /// How many primaries a get would ask. A guarded write waits for as many, so that it sees the ordinary writes that a get would.
    pub readers: usize,
    /// Each has indexes into `voters`.
    groups: Vec<Vec<usize>>,
}

impl Electorate {
    pub fn new(
        placement: &Placement,
        partition: PartitionId,
        bucket: &Properties,
        scope: &ReplicaScope,
        me: &NodeId,
    ) -> Self {
        let zone = (!scope.remote.is_empty()).then(|| placement.zone_in(partition, me));
        let primaries = scope.list.primaries.len();
        let needed = scope.read_quorum(bucket, None, None);
        let mut electorate = Self {
            order: Self::order(placement, partition, scope, me),
            voters: scope.list.primaries.clone(),
            primaries,
            readers: needed.widened(bucket, primaries).answers.into(),
            groups: Vec::new(),
        };
        let is_switched = placement.is_switched(partition);
        if is_switched && bucket.open_transition().is_none() {
            electorate.groups.push(Vec::from_iter(0..primaries));
            return electorate;
        }
        let settings = [
            bucket.settled_replicas(),
            bucket.replicas(),
            bucket.chosen_replicas(),
        ];
        for part in settings.into_iter().flat_map(Replicas::parts) {
            let goal = (!is_switched).then(|| placement.goal(partition, part));
            for mut nodes in goal
                .into_iter()
                .chain([placement.primaries(partition, part)])
            {
                nodes.retain(|it| zone.is_none_or(|zone| placement.zone_in(partition, it) == zone));
                electorate.add_group(nodes);
            }
        }
        electorate
    }

    pub fn order(
        placement: &Placement,
        partition: PartitionId,
        scope: &ReplicaScope,
        me: &NodeId,
    ) -> VoteOrder {
        if scope.remote.is_empty() {
            VoteOrder::GLOBAL
        } else {
            VoteOrder::of_zone(placement.zone_in(partition, me))
        }
    }

    pub fn index_of(&self, node: &NodeId) -> Option<usize> {
        self.voters.iter().position(|voter| voter == node)
    }

    pub fn is_quorum(&self, is_in: impl Fn(usize) -> bool) -> bool {
        self.groups.iter().all(|group| has_majority(group, &is_in))
    }

    /// Whether these voters include one of each earlier quorum. Nodes that are only becoming primaries were in none by themselves.
    pub fn overlaps_quorums(&self, is_in: impl Fn(usize) -> bool) -> bool {
        let is_present = |group: &&Vec<usize>| group.iter().all(|it| *it < self.primaries);
        let mut present = self.groups.iter().filter(is_present);
        present.all(|group| has_majority(group, &is_in))
    }

    /// Whether a further voter would bring these nearer to a quorum.
    pub fn needs(&self, voter: usize, is_in: impl Fn(usize) -> bool) -> bool {
        let mut groups = self.groups.iter();
        groups.any(|group| group.contains(&voter) && !has_majority(group, &is_in))
    }

    fn add_group(&mut self, nodes: Vec<NodeId>) {
        let index = |node: NodeId| {
            self.index_of(&node).unwrap_or_else(|| {
                self.voters.push(node);
                self.voters.len() - 1
            })
        };
        let mut group = Vec::from_iter(nodes.into_iter().map(index));
        group.sort_unstable();
        if !group.is_empty() && !self.groups.contains(&group) {
            self.groups.push(group);
        }
    }
}

fn has_majority(group: &[usize], is_in: impl Fn(usize) -> bool) -> bool {
    2 * group.iter().filter(|voter| is_in(**voter)).count() > group.len()
}
