//! The current owners of each partition, also while the owners change (Dynamo 4.3, 4.9).
//!
//! An immutable snapshot of one change, which answers who keeps a partition and in which zone. Until a partition has switched
//! (`switchover`), its new owners are pending: they are sent every write, count for no quorum, and are not read. Knows nothing of
//! which nodes can be reached.
//!
//! Invariant: the primaries of a partition are distinct nodes at every moment of a change, and each write that W of them
//! acknowledged is on W of the primaries after it.

use super::change::{ChangeError, ChangeId, ChangeProgress, Holders, Interrupted, RingChange};
use super::duties::Duty;
use super::member::Member;
use super::partition::{PartitionId, Partitions};
use super::partition_set::PartitionSet;
use super::preference::Ring;
use super::refill::{Holding, Refill};
use super::replicas::{ALL_PER_ZONE, ALL_SPREAD, Replicas};
use super::switchover::Switchover;
use crate::codec::Writer;
use crate::limits::STANDARD_PARTITIONS_MAX;
use crate::limits::zones::FALLBACKS_MAX;
use crate::names::{Key, NodeId};
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use xxhash_rust::xxh3::xxh3_64;

/// The nodes of one partition, for buckets that keep some number of copies.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct PreferenceList {
    /// The nodes that keep the copies, best first.
    pub primaries: Vec<NodeId>,
    /// The future owners. They receive every write, are never counted, and are read only in place of an owner that has handed off
    /// all its data to them.
    pub pending: Vec<NodeId>,
    /// For each outgoing owner, the nodes that take over its data.
    pub heirs: BTreeMap<NodeId, Vec<NodeId>>,
    /// The rest of the preference list, in the order in which they are used as fallbacks.
    pub fallbacks: Vec<NodeId>,
}

/// The nodes that have left, by any change.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct Leavers {
    /// They take no part any more: what they send is dropped, and they hand over nothing.
    pub departed: BTreeSet<NodeId>,
    /// They hand over their remaining data, and nothing is removed permanently before they have.
    pub draining: BTreeSet<NodeId>,
}

/// Where every partition is.
#[derive(Debug, Clone)]
pub struct Placement {
    version: u64,
    mandates: u64,
    switchover: Switchover,
    /// The zones of the members before this change, and before those that it interrupts.
    former_zones: Arc<BTreeMap<NodeId, String>>,
    /// All participating nodes are known to use exactly this placement.
    is_agreed: bool,
    /// A node was given up without a majority.
    is_unproven: bool,
    /// Nodes of a change that lost against this one. They may hold the only copies of writes acknowledged on their side.
    owing: BTreeSet<NodeId>,
    /// All current and future owners, without dead nodes.
    nodes: Vec<NodeId>,
    hash: u64,
    leavers: Arc<Leavers>,
    refills: Arc<BTreeMap<NodeId, Refill>>,
    open_refills: Arc<BTreeMap<NodeId, u64>>,
}

impl Placement {
    /// The placement of a change at its current progress. Progress counts for it, and for the changes that it interrupts.
    pub fn new(
        change: &RingChange,
        progress: BTreeMap<NodeId, ChangeProgress>,
    ) -> Result<Self, ChangeError> {
        let placement = Self {
            version: change.version,
            mandates: change.mandates,
            switchover: Switchover::new(change, change.id())?,
            former_zones: Arc::new(change.former_zones()),
            is_agreed: false,
            is_unproven: !change.unproven.is_empty(),
            owing: BTreeSet::new(),
            nodes: Vec::new(),
            hash: 0,
            leavers: Arc::default(),
            refills: Arc::default(),
            open_refills: Arc::default(),
        };
        Ok(placement.advanced(progress))
    }

    /// The same placement with another set of nodes that have left.
    pub fn with_leavers(self, leavers: Leavers) -> Self {
        Self {
            leavers: Arc::new(leavers),
            ..self
        }
    }

    /// The same placement while these nodes are being refilled.
    pub fn with_refills(self, refills: BTreeMap<NodeId, Refill>) -> Self {
        Self {
            open_refills: Arc::new(
                refills
                    .iter()
                    .map(|(node, refill)| (node.clone(), refill.id))
                    .collect(),
            ),
            refills: Arc::new(
                refills
                    .into_iter()
                    .filter(|(_, refill)| !refill.is_over())
                    .collect(),
            ),
            ..self
        }
    }

    /// The ids of the refills that are not closed. Their nodes may be whole already, and still catch up with owners that were away.
    pub fn open_refills(&self) -> &BTreeMap<NodeId, u64> {
        &self.open_refills
    }

    /// The refills that are under way.
    pub fn refills(&self) -> &BTreeMap<NodeId, Refill> {
        &self.refills
    }

    /// Whether copies are being restored: to a node that is refilled, or in place of a member that was given up.
    pub fn lacks_copies(&self) -> bool {
        let replaces_dead = !self.switchover.dead().is_empty() && !self.is_switched_everywhere();
        replaces_dead || !self.refills.is_empty()
    }

    /// How much an owner has of a partition. Only the owner's own placement is sure to be up to date.
    pub fn holding(&self, partition: PartitionId, n: Replicas, node: &NodeId) -> Holding {
        match self
            .refills
            .get(node)
            .map_or(Holding::Whole, |refill| refill.holding(partition, n))
        {
            // It may still answer, but no refill of it is followed any more.
            _ if self.is_dead(node) => Holding::Behind,
            // Its earlier disk had handed everything over.
            Holding::Emptied if !self.keeps(partition, n, node) => Holding::Behind,
            holding => holding,
        }
    }

    /// Whether a node is a primary of a partition, or is becoming one.
    pub fn is_owner(&self, partition: PartitionId, n: Replicas, node: &NodeId) -> bool {
        self.switchover
            .owners(partition)
            .contains(partition, n, node)
            || self.switchover.goal().contains(partition, n, node)
    }

    /// Whether the change under way has given a node up.
    pub fn is_dead(&self, node: &NodeId) -> bool {
        self.switchover.dead().contains(node)
    }

    /// Whether a node has left permanently, and neither brings nor takes anything any more.
    pub fn has_departed(&self, node: &NodeId) -> bool {
        self.leavers.departed.contains(node)
    }

    /// Whether a node has left and still hands over what it holds.
    pub fn is_draining(&self, node: &NodeId) -> bool {
        self.leavers.draining.contains(node)
    }

    /// Whether only participating nodes hold data, so that they can attest a removal.
    pub fn is_complete(&self) -> bool {
        self.is_settled() && self.leavers.draining.is_empty()
    }

    /// The same change with more progress.
    pub fn advanced(&self, progress: BTreeMap<NodeId, ChangeProgress>) -> Self {
        let mut placement = self.clone();
        let has_switched = placement.switchover.advance(&progress);
        // The nodes and the hash take long to compute, and most reports change neither.
        let is_stale = self.switchover.interrupts() || self.nodes.is_empty();
        if is_stale || self.is_switched_everywhere() != placement.is_switched_everywhere() {
            placement.nodes = placement.taking_part();
        }
        if is_stale || has_switched {
            placement.hash = placement.compute_hash();
        }
        placement.is_agreed = self.is_agreed && placement.hash == self.hash;
        placement
    }

    /// The same placement, while these nodes hand over what they hold from a change that lost.
    pub fn owed_by(&self, mut owing: BTreeSet<NodeId>) -> Self {
        owing.retain(|node| !self.switchover.dead().contains(node));
        let mut placement = self.clone();
        placement.owing = owing;
        placement.nodes = placement.taking_part();
        placement.hash = placement.compute_hash();
        placement.is_agreed = self.is_agreed && placement.hash == self.hash;
        placement
    }

    /// Nodes that hand over what they hold from a change that lost. Nothing is settled before they have.
    pub fn owing(&self) -> &BTreeSet<NodeId> {
        &self.owing
    }

    /// Whether tombstones may be removed: nothing moves, and no node was given up that others may still count as a member and
    /// that could bring deleted data back.
    pub fn may_reap(&self) -> bool {
        self.is_settled() && !self.is_unproven
    }

    /// The same placement, marked as used by all participating nodes.
    pub fn agreed(&self) -> Self {
        Self {
            is_agreed: true,
            ..self.clone()
        }
    }

    /// Whether all participating nodes are known to use exactly this placement, so that they agree when a node is not an owner.
    pub fn is_agreed(&self) -> bool {
        self.is_agreed
    }

    /// Whether it is certain where a partition was when the change was committed.
    pub fn is_decided(&self, partition: PartitionId) -> bool {
        self.switchover.is_decided(partition)
    }

    /// Partitions of which it is not certain where they were when the change was committed.
    pub fn undecided(&self) -> usize {
        self.switchover.undecided()
    }

    /// The partitions that are with their new owners.
    pub fn switched(&self) -> PartitionSet {
        self.switchover.switched()
    }

    /// What the next change must record of `last`, this placement's change; none if nothing of it moves. Once its starting owners
    /// are certain, the changes that it interrupted no longer matter.
    pub fn interrupted(&self, last: &RingChange) -> Option<Box<Interrupted>> {
        self.switchover.interrupted(last)
    }

    /// Where everything was when the change began, as far as is known.
    pub fn before(&self) -> &Holders {
        self.switchover.before()
    }

    /// A node that has left is no longer asked once none of its data is needed.
    fn taking_part(&self) -> Vec<NodeId> {
        let members = self
            .switchover
            .ring()
            .members()
            .iter()
            .map(|member| member.id.clone());
        let leaving = match self.is_settled() {
            true => BTreeSet::new(),
            false if self.is_switched_everywhere() => BTreeSet::new(),
            false => self.switchover.everybody(),
        };
        let owing = self.owing.iter().cloned();
        let nodes: BTreeSet<NodeId> = members.chain(leaving).chain(owing).collect();
        nodes.difference(self.switchover.dead()).cloned().collect()
    }

    /// The placement of a node that belongs to no cluster yet: older than every change there is.
    pub fn alone(partitions: Partitions, me: NodeId) -> Self {
        let ring = Ring::new(partitions, vec![Member::new(me)]);
        let placement = Self::still(ring.expect("one member is a ring"));
        Self {
            version: 0,
            ..placement
        }
    }

    /// A cluster in which nothing changes.
    pub fn still(ring: Ring) -> Self {
        let partitions = ring.partitions();
        let change = RingChange::first(partitions, ring.members().to_vec());
        let change = change.expect("the members of a ring are good");
        Self::new(&change, BTreeMap::new()).expect("the members of a ring are good")
    }

    /// Counts the changes of the cluster.
    pub fn version(&self) -> u64 {
        self.version
    }

    /// Orders placements as the catalog orders their changes: of two, every node ends with the greater one, so a node with the
    /// smaller one has not heard of a change yet. The number of a change alone does not say so.
    pub fn precedence(&self) -> u64 {
        let version = self.version.min(u64::from(u32::MAX));
        self.mandates.min(u64::from(u32::MAX)) << 32 | version
    }

    /// The precedence that a coordinator claims in a request about these partitions. If one is undecided, a replica may know of
    /// later owners under the same change, so the request counts as coming from an earlier view.
    pub fn precedence_in(&self, partitions: impl IntoIterator<Item = PartitionId>) -> u64 {
        let is_certain = partitions.into_iter().all(|it| self.is_decided(it));
        self.precedence().saturating_sub(u64::from(!is_certain))
    }

    /// The change that this placement belongs to.
    pub fn change(&self) -> ChangeId {
        self.switchover.change()
    }

    pub fn partitions(&self) -> Partitions {
        self.switchover.ring().partitions()
    }

    pub fn partition_of(&self, key: &Key) -> PartitionId {
        self.switchover.ring().partition_of(key)
    }

    /// The members once the change is over, in ascending order of their names.
    pub fn members(&self) -> &[Member] {
        self.switchover.ring().members()
    }

    /// All participating nodes, leaving nodes included, in ascending order.
    pub fn nodes(&self) -> &[NodeId] {
        &self.nodes
    }

    /// Whether every partition is with its new owners, and no other node may hold what they lack.
    pub fn is_settled(&self) -> bool {
        self.is_switched_everywhere() && self.owing.is_empty()
    }

    /// Whether every partition is with its new owners.
    pub fn is_switched_everywhere(&self) -> bool {
        self.switchover.is_switched_everywhere()
    }

    /// A partition beyond the ring, as a peer or a disk might name it, has no owners, old or new.
    pub fn is_switched(&self, partition: PartitionId) -> bool {
        self.switchover.is_switched(partition)
    }

    /// Partitions that are still with their old owners.
    pub fn unsettled(&self) -> impl Iterator<Item = PartitionId> {
        self.partitions().all().filter(|p| !self.is_switched(*p))
    }

    /// The holders of a partition as of now, best first.
    pub fn holders(&self, partition: PartitionId) -> Vec<NodeId> {
        self.primaries(partition, ALL_SPREAD)
    }

    /// The same for buckets that keep replicas per zone. The zones take turns.
    pub fn zone_holders(&self, partition: PartitionId) -> Vec<NodeId> {
        self.primaries(partition, ALL_PER_ZONE)
    }

    /// The zone of a node that takes part; empty if it has none.
    pub fn zone_of(&self, node: &NodeId) -> &str {
        match self
            .members()
            .binary_search_by(|member| member.id.cmp(node))
        {
            Ok(index) => &self.members()[index].zone,
            Err(_) => self.former_zones.get(node).map_or("", String::as_str),
        }
    }

    /// The zone for which a node counts in a partition. A node that changes zones counts for its old one until the switch.
    pub fn zone_in(&self, partition: PartitionId, node: &NodeId) -> &str {
        let zoned = self.switchover.owners(partition).zoned.iter();
        let mut holders = zoned.flat_map(|zoned| zoned.of_partition(partition));
        holders
            .find(|holder| holder.node == *node)
            .map_or_else(|| self.zone_of(node), |holder| &holder.zone)
    }

    /// The zones of the nodes that take part, in ascending order.
    pub fn zones(&self) -> Vec<&str> {
        self.zones_among(&self.nodes)
    }

    /// The distinct zones of these nodes, in ascending order.
    pub fn zones_among<'a>(&self, nodes: impl IntoIterator<Item = &'a NodeId>) -> Vec<&str> {
        let zones = nodes.into_iter().map(|node| self.zone_of(node));
        let mut zones: Vec<&str> = zones.filter(|zone| !zone.is_empty()).collect();
        zones.sort_unstable();
        zones.dedup();
        zones
    }

    /// Where everything is now: what the next change starts from.
    pub fn current(&self) -> Holders {
        Holders::gather(self.partitions(), |partition| self.holders(partition))
    }

    /// The nodes that keep the `n` copies of a partition, best first; fewer if the cluster is smaller.
    pub fn primaries(&self, partition: PartitionId, n: impl Into<Replicas>) -> Vec<NodeId> {
        self.switchover.owners(partition).nodes(partition, n.into())
    }

    /// The nodes that will keep the `n` copies of a partition once the change is over, best first.
    pub fn goal(&self, partition: PartitionId, n: impl Into<Replicas>) -> Vec<NodeId> {
        self.switchover.goal().nodes(partition, n.into())
    }

    /// Whether a node kept one of the `n` copies of a partition when the change began.
    pub fn was_primary(&self, partition: PartitionId, n: Replicas, node: &NodeId) -> bool {
        self.switchover.start().contains(partition, n, node)
    }

    /// Whether some setting of a bucket would make a node a primary of a partition.
    pub fn is_holder(&self, partition: PartitionId, node: &NodeId) -> bool {
        self.switchover
            .owners(partition)
            .contains(partition, ALL_SPREAD.union(ALL_PER_ZONE), node)
    }

    /// The nodes to ask for the `n` copies of a partition, in order (4.3).
    pub fn preference_list(
        &self,
        partition: PartitionId,
        n: impl Into<Replicas>,
    ) -> PreferenceList {
        let n = n.into();
        let primaries = self.primaries(partition, n);
        let (pending, heirs) = match self.is_switched(partition) {
            true => (Vec::new(), BTreeMap::new()),
            false => (self.arriving(partition, n), self.heirs(partition, n)),
        };
        PreferenceList {
            fallbacks: self.fallbacks(partition, |node| !primaries.contains(node)),
            primaries,
            pending,
            heirs,
        }
    }

    /// The first nodes of a partition's preference list that are eligible and can be asked as fallbacks.
    pub fn fallbacks(
        &self,
        partition: PartitionId,
        is_eligible: impl Fn(&NodeId) -> bool,
    ) -> Vec<NodeId> {
        let holders = self.holders(partition);
        let ranked = self.switchover.ring().preference_list(partition);
        let leaving = self.nodes.iter().filter(|node| !self.is_member(node));
        let rest = ranked.chain(leaving).filter(|node| !holders.contains(node));
        let is_stranger = |node| self.owing.contains(node) && !self.is_member(node);
        holders
            .iter()
            .chain(rest)
            .filter(|node| {
                is_eligible(node) && !is_stranger(*node) && !self.switchover.dead().contains(*node)
            })
            .take(FALLBACKS_MAX)
            .cloned()
            .collect()
    }

    fn is_member(&self, node: &NodeId) -> bool {
        self.members()
            .binary_search_by(|member| member.id.cmp(node))
            .is_ok()
    }

    /// Whether a node has to take writes of a partition for buckets of `n` copies: as primary or as pending.
    pub fn keeps(&self, partition: PartitionId, n: impl Into<Replicas>, node: &NodeId) -> bool {
        let n = n.into();
        // An old owner that has released the partition has handed off everything; a new write would be left behind.
        self.switchover.goal().contains(partition, n, node)
            || (!self.is_switched(partition)
                && !self.has_released(node, partition)
                && self.was_primary(partition, n, node))
    }

    fn heirs(&self, partition: PartitionId, n: Replicas) -> BTreeMap<NodeId, Vec<NodeId>> {
        let duties = n.parts().flat_map(|part| self.duties(partition, part));
        let given = duties.filter_map(|(owner, duty)| match duty {
            Duty::Give(heirs) => Some((owner, heirs)),
            Duty::Take(_) => None,
        });
        given.collect()
    }

    fn arriving(&self, partition: PartitionId, n: Replicas) -> Vec<NodeId> {
        let mut nodes = self.goal(partition, n);
        nodes.retain(|node| !self.was_primary(partition, n, node));
        nodes
    }

    /// What each node has to move of a partition, for one of the [`Replicas::parts`] of a bucket.
    pub fn duties(&self, partition: PartitionId, n: impl Into<Replicas>) -> BTreeMap<NodeId, Duty> {
        self.switchover.duties(partition, n)
    }

    /// The nodes that have a duty in a partition, whatever the number of copies.
    pub fn movers(&self, partition: PartitionId) -> &BTreeSet<NodeId> {
        self.switchover.movers(partition)
    }

    /// The nodes that a partition waits for while its owners change: those that have not copied what they have to, and once all
    /// have, those that have not released it.
    pub fn awaited(&self, partition: PartitionId) -> Vec<&NodeId> {
        self.switchover.awaited(partition)
    }

    /// Whether every node with a duty in a partition has fulfilled it once, so that releasing it takes little time.
    pub fn is_copied(&self, partition: PartitionId) -> bool {
        self.switchover.is_copied(partition)
    }

    pub fn has_copied(&self, node: &NodeId, partition: PartitionId) -> bool {
        self.switchover.has_copied(node, partition)
    }

    pub fn has_released(&self, node: &NodeId, partition: PartitionId) -> bool {
        self.switchover.has_released(node, partition)
    }

    /// Equal on nodes that agree on members, owners, and how far a change is.
    pub fn hash(&self) -> u64 {
        self.hash
    }

    fn compute_hash(&self) -> u64 {
        let mut writer = Writer::default();
        writer.number(self.version);
        writer.fixed(self.change().0);
        for member in self.members() {
            member.encode(&mut writer);
        }
        for node in &self.owing {
            writer.node(node);
        }
        // The owners follow from the change. The hash of a standard ring names them all the same: nodes and backups compare it.
        let omits_owners =
            !self.switchover.interrupts() && self.partitions().count() > STANDARD_PARTITIONS_MAX;
        for partition in self.partitions().all() {
            writer.byte(u8::from(self.is_switched(partition)));
            if omits_owners {
                continue;
            }
            let owners = self.switchover.owners(partition);
            let zoned = owners
                .zoned
                .iter()
                .filter(|_| self.switchover.tracks_zones());
            let zoned = zoned
                .flat_map(|zoned| zoned.of_partition(partition))
                .map(|holder| &holder.node);
            for node in owners.spread.of_partition(partition).chain(zoned) {
                writer.node(node);
            }
        }
        xxh3_64(&writer.finish())
    }
}
