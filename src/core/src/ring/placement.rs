//! The current owners of each partition, also while the owners change (Dynamo 4.3, 4.9).
//!
//! An immutable snapshot of one change and of how far every node is with it. A partition is with its old owners until every node
//! that must move some of its data has reported that all of it has arrived; then, at once, with its new ones. Until then the new
//! ones are pending: they are sent every write, count for no quorum, and are not read. Knows nothing of which nodes can be
//! reached.
//!
//! A change that interrupts another one begins, in each partition, with the owners that any node has seen there. Until it is
//! certain that no node has seen later ones, the partition is undecided: it is served, and nothing of it moves (`docs/design.md#membership-changes`).
//!
//! Invariant: the primaries of a partition are distinct nodes at every moment of a change, and each write that W of them
//! acknowledged is on W of the primaries after it.

use super::change::{ChangeError, ChangeId, ChangeProgress, Holders, Interrupted, RingChange};
use super::duties::{Duty, duties};
use super::member::Member;
use super::owners::OwnerTable;
use super::partition::{PartitionId, Partitions};
use super::partition_set::PartitionSet;
use super::preference::Ring;
use super::replicas::Replicas;
use super::zone_holders::{ZoneHolder, ZoneHolders, ZonedBefore};
use crate::codec::Writer;
use crate::limits::zones::FALLBACKS_MAX;
use crate::limits::{N_MAX, STANDARD_PARTITIONS_MAX};
use crate::names::{Key, NodeId};
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use xxhash_rust::xxh3::xxh3_64;

/// Every holder of the whole ring, and every holder of the zones.
const ALL_SPREAD: Replicas = Replicas::spread(N_MAX);
const ALL_PER_ZONE: Replicas = Replicas::per_zone(N_MAX);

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

/// The location of partitions that were still moving when a change began.
#[derive(Debug, Clone)]
struct Origin {
    /// The interrupted change, with all known progress.
    placement: Placement,
    /// Partitions that the interrupting node knew to be with its new owners.
    switched: PartitionSet,
}

/// The nodes' progress reports, and the changes after the one being examined.
#[derive(Clone, Copy)]
struct ProgressReports<'a> {
    rows: &'a BTreeMap<NodeId, ChangeProgress>,
    later: &'a [ChangeId],
}

impl ProgressReports<'_> {
    /// Whether a node has left this change for a later one, so that its reported progress in this one is final.
    fn has_gone_on(&self, node: &NodeId) -> bool {
        let row = self.rows.get(node);
        row.is_some_and(|row| self.later.contains(&row.change))
    }
}

/// Where every partition is.
#[derive(Debug, Clone)]
pub struct Placement {
    version: u64,
    mandates: u64,
    change: ChangeId,
    before: OwnerTable,
    /// The owners once the change is over.
    goal: OwnerTable,
    /// The change moves replicas that are kept per zone.
    tracks_zones: bool,
    /// The zones of the members before this change, and before those that it interrupts.
    former_zones: Arc<BTreeMap<NodeId, String>>,
    origin: Option<Box<Origin>>,
    /// By partition: no node can have seen later owners than `before` names.
    decided: Vec<bool>,
    after: Arc<Ring>,
    dead: BTreeSet<NodeId>,
    released: BTreeMap<NodeId, PartitionSet>,
    copied: BTreeMap<NodeId, PartitionSet>,
    /// All participating nodes are known to use exactly this placement.
    is_agreed: bool,
    /// A node was given up without a majority.
    is_unproven: bool,
    /// Nodes of a change that lost against this one. They may hold the only copies of writes acknowledged on their side.
    owing: BTreeSet<NodeId>,
    /// By partition, the nodes that have a duty in it.
    movers: Arc<Vec<BTreeSet<NodeId>>>,
    /// By partition: it is with its new owners.
    switched: Vec<bool>,
    /// All current and future owners, without dead nodes.
    nodes: Vec<NodeId>,
    hash: u64,
    leavers: Arc<Leavers>,
}

impl Placement {
    /// The placement of a change at its current progress. Progress counts for it, and for the changes that it interrupts.
    pub fn new(
        change: &RingChange,
        progress: BTreeMap<NodeId, ChangeProgress>,
    ) -> Result<Self, ChangeError> {
        let placement = Self::begun(change, change.id())?;
        Ok(placement.advanced(progress))
    }

    /// Nothing is done yet.
    fn begun(change: &RingChange, id: ChangeId) -> Result<Self, ChangeError> {
        let count = u16::try_from(change.before.partitions()).unwrap_or(u16::MAX);
        let partitions = Partitions::new(count).expect("a change that exists has a ring");
        let after = Arc::new(Ring::new(partitions, change.members.clone())?);
        let origin = match &change.interrupted {
            Some(last) => Some(Box::new(Origin {
                placement: Self::begun(&last.change, last.id)?,
                switched: last.switched.clone(),
            })),
            None => None,
        };
        let assign = |members: &[Member]| {
            let has_zones = members.iter().any(|member| !member.zone.is_empty());
            has_zones.then(|| Arc::new(ZoneHolders::assign(partitions, members)))
        };
        let goal = OwnerTable {
            spread: Arc::new(Holders::of(&after)),
            zoned: assign(after.members()),
        };
        let before = OwnerTable {
            spread: Arc::new(change.before.clone()),
            zoned: match &change.zoned_before {
                ZonedBefore::Untracked => goal.zoned.clone(),
                ZonedBefore::Derived => assign(&change.members_before),
                ZonedBefore::Listed(holders) => Some(Arc::clone(holders)),
            },
        };
        let mut placement = Self {
            version: change.version,
            mandates: change.mandates,
            change: id,
            before,
            goal,
            former_zones: Arc::new(change.former_zones()),
            tracks_zones: change.zoned_before.is_tracked(),
            decided: vec![origin.is_none(); usize::from(partitions.count())],
            origin,
            after,
            dead: change.dead.clone(),
            released: BTreeMap::new(),
            copied: BTreeMap::new(),
            is_agreed: false,
            is_unproven: !change.unproven.is_empty(),
            owing: BTreeSet::new(),
            movers: Arc::default(),
            switched: vec![false; usize::from(partitions.count())],
            nodes: Vec::new(),
            hash: 0,
            leavers: Arc::default(),
        };
        placement.find_all_movers();
        Ok(placement)
    }

    /// The same placement with another set of nodes that have left.
    pub fn with_leavers(self, leavers: Leavers) -> Self {
        Self {
            leavers: Arc::new(leavers),
            ..self
        }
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
        placement.advance(ProgressReports {
            rows: &progress,
            later: &[],
        });
        placement.is_agreed = self.is_agreed && placement.hash == self.hash;
        placement
    }

    /// The same placement, while these nodes hand over what they hold from a change that lost.
    pub fn owed_by(&self, mut owing: BTreeSet<NodeId>) -> Self {
        owing.retain(|node| !self.dead.contains(node));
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

    fn advance(&mut self, reports: ProgressReports<'_>) {
        let released = |row: &ChangeProgress| Some(row.released_under(self.change)?.clone());
        let copied = |row: &ChangeProgress| (row.change == self.change).then(|| row.copied.clone());
        let rows = reports.rows.iter();
        self.released = rows
            .clone()
            .filter_map(|(node, row)| Some((node.clone(), released(row)?)))
            .collect();
        self.copied = rows
            .filter_map(|(node, row)| Some((node.clone(), copied(row)?)))
            .collect();
        let may_be_unchanged = self.origin.is_none() && !self.nodes.is_empty();
        if let Some(mut origin) = self.origin.take() {
            let later: Vec<ChangeId> = [self.change].iter().chain(reports.later).copied().collect();
            let reports = ProgressReports {
                later: &later,
                ..reports
            };
            origin.placement.advance(reports);
            let partitions = self.after.partitions();
            let spread = |partition| origin.owners(partition).nodes(partition, ALL_SPREAD);
            let before = OwnerTable {
                spread: Arc::new(Holders::gather(partitions, spread)),
                zoned: if self.tracks_zones {
                    Some(Arc::new(origin.zone_holders()))
                } else {
                    self.goal.zoned.clone()
                },
            };
            let everybody = origin.placement.everybody();
            let mut living = everybody.difference(&self.dead);
            let have_all_gone_on = living.all(|node| reports.has_gone_on(node));
            let decided = partitions
                .all()
                .map(|partition| have_all_gone_on || origin.is_decided(partition, reports));
            let decided: Vec<bool> = decided.collect();
            self.origin = Some(origin);
            if before != self.before || decided != self.decided {
                (self.before, self.decided) = (before, decided);
                self.find_all_movers();
            }
        }
        let all = self.partitions().all();
        let switched: Vec<bool> = all.map(|p| self.is_all_released(p)).collect();
        if may_be_unchanged && switched == self.switched {
            return;
        }
        let was_over = self.is_switched_everywhere();
        self.switched = switched;
        if !may_be_unchanged || was_over != self.is_switched_everywhere() {
            self.nodes = self.taking_part();
        }
        self.hash = self.compute_hash();
    }

    fn find_all_movers(&mut self) {
        let all = self.after.partitions().all();
        self.movers = Arc::new(all.map(|p| self.find_movers(p)).collect());
    }

    /// All nodes that may have acted on this change or those that it interrupts: their old and new owners.
    fn everybody(&self) -> BTreeSet<NodeId> {
        let members = self.after.members().iter().map(|member| member.id.clone());
        let zoned = self.before.zoned.iter().flat_map(|zoned| zoned.iter());
        let before = self
            .before()
            .nodes()
            .iter()
            .chain(zoned.map(|holder| &holder.node))
            .cloned();
        let earlier = self.origin.iter();
        let earlier = earlier.flat_map(|origin| origin.placement.everybody());
        let all: BTreeSet<NodeId> = members.chain(before).chain(earlier).collect();
        all.difference(&self.dead).cloned().collect()
    }

    /// Whether it is certain where a partition was when the change was committed.
    pub fn is_decided(&self, partition: PartitionId) -> bool {
        let decided = self.decided.get(usize::from(partition.0));
        decided.copied().unwrap_or(true)
    }

    /// Partitions of which it is not certain where they were when the change was committed.
    pub fn undecided(&self) -> usize {
        self.decided.iter().filter(|decided| !**decided).count()
    }

    /// The partitions that are with their new owners.
    pub fn switched(&self) -> PartitionSet {
        let mut set = PartitionSet::none(self.partitions());
        let all = self.partitions().all();
        for partition in all.filter(|partition| self.is_switched(*partition)) {
            set.insert(partition);
        }
        set
    }

    /// What the next change must record of `last`, this placement's change; none if nothing of it moves. Once its starting owners
    /// are certain, the changes that it interrupted no longer matter.
    pub fn interrupted(&self, last: &RingChange) -> Option<Box<Interrupted>> {
        if self.is_switched_everywhere() {
            return None;
        }
        let is_certain = self.undecided() == 0;
        let change = RingChange {
            before: self.before().clone(),
            zoned_before: match &self.before.zoned {
                Some(holders) if self.tracks_zones && self.origin.is_some() && is_certain => {
                    ZonedBefore::Listed(Arc::clone(holders))
                }
                _ => last.zoned_before.clone(),
            },
            log: Vec::new(),
            ancestors: Vec::new(),
            interrupted: last.interrupted.clone().filter(|_| !is_certain),
            ..last.clone()
        };
        Some(Box::new(Interrupted {
            id: last.id(),
            change,
            switched: self.switched(),
        }))
    }

    /// Where everything was when the change began, as far as is known.
    pub fn before(&self) -> &Holders {
        &self.before.spread
    }

    /// A node that has left is no longer asked once none of its data is needed.
    fn taking_part(&self) -> Vec<NodeId> {
        let members = self.after.members().iter().map(|member| member.id.clone());
        let leaving = match self.is_settled() {
            true => BTreeSet::new(),
            false if self.is_switched_everywhere() => BTreeSet::new(),
            false => self.everybody(),
        };
        let owing = self.owing.iter().cloned();
        let nodes: BTreeSet<NodeId> = members.chain(leaving).chain(owing).collect();
        nodes.difference(&self.dead).cloned().collect()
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

    /// The change that this placement belongs to.
    pub fn change(&self) -> ChangeId {
        self.change
    }

    pub fn partitions(&self) -> Partitions {
        self.after.partitions()
    }

    pub fn partition_of(&self, key: &Key) -> PartitionId {
        self.after.partition_of(key)
    }

    /// The members once the change is over, in ascending order of their names.
    pub fn members(&self) -> &[Member] {
        self.after.members()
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
        self.switched.iter().all(|switched| *switched)
    }

    /// A partition beyond the ring, as a peer or a disk might name it, has no owners, old or new.
    pub fn is_switched(&self, partition: PartitionId) -> bool {
        let switched = self.switched.get(usize::from(partition.0));
        switched.copied().unwrap_or(true)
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
        let zoned = self.owners(partition).zoned.iter();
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

    fn owners(&self, partition: PartitionId) -> &OwnerTable {
        if self.is_switched(partition) {
            &self.goal
        } else {
            &self.before
        }
    }

    /// The nodes that keep the `n` copies of a partition, best first; fewer if the cluster is smaller.
    pub fn primaries(&self, partition: PartitionId, n: impl Into<Replicas>) -> Vec<NodeId> {
        self.owners(partition).nodes(partition, n.into())
    }

    /// The nodes that will keep the `n` copies of a partition once the change is over, best first.
    pub fn goal(&self, partition: PartitionId, n: impl Into<Replicas>) -> Vec<NodeId> {
        self.goal.nodes(partition, n.into())
    }

    /// Whether a node kept one of the `n` copies of a partition when the change began.
    pub fn was_primary(&self, partition: PartitionId, n: Replicas, node: &NodeId) -> bool {
        self.before.contains(partition, n, node)
    }

    /// Whether some setting of a bucket would make a node a primary of a partition.
    pub fn is_holder(&self, partition: PartitionId, node: &NodeId) -> bool {
        self.owners(partition)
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
        let ranked = self.after.preference_list(partition);
        let leaving = self.nodes.iter().filter(|node| !self.is_member(node));
        let rest = ranked.chain(leaving).filter(|node| !holders.contains(node));
        let is_stranger = |node| self.owing.contains(node) && !self.is_member(node);
        holders
            .iter()
            .chain(rest)
            .filter(|node| is_eligible(node) && !is_stranger(*node) && !self.dead.contains(*node))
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
        self.goal.contains(partition, n, node)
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
        let n = n.into();
        let before: Vec<_> = self.before.owners(partition, n).collect();
        let after: Vec<_> = self.goal.owners(partition, n).collect();
        duties(&before, &after, &self.dead)
    }

    /// The nodes that have a duty in a partition, whatever the number of copies.
    pub fn movers(&self, partition: PartitionId) -> &BTreeSet<NodeId> {
        &self.movers[usize::from(partition.0)]
    }

    /// The nodes that a partition waits for while its owners change: those that have not copied what they have to, and once all
    /// have, those that have not released it.
    pub fn awaited(&self, partition: PartitionId) -> Vec<&NodeId> {
        let movers = self.movers(partition).iter();
        let is_copied = self.is_copied(partition);
        let is_done = |node: &NodeId| match is_copied {
            true => self.has_released(node, partition),
            false => self.has_copied(node, partition),
        };
        movers.filter(|node| !is_done(node)).collect()
    }

    /// Empty while the partition is undecided: the senders depend on the previous owners.
    fn find_movers(&self, partition: PartitionId) -> BTreeSet<NodeId> {
        if !self.is_decided(partition) {
            return BTreeSet::new();
        }
        let changes = |all| {
            self.before
                .owners(partition, all)
                .ne(self.goal.owners(partition, all))
        };
        let mut kinds = Vec::new();
        if changes(ALL_SPREAD) {
            kinds.extend((1..=N_MAX).map(Replicas::spread));
        }
        if self.tracks_zones && changes(ALL_PER_ZONE) {
            kinds.extend((1..=N_MAX).map(Replicas::per_zone));
        }
        kinds
            .into_iter()
            .flat_map(|n| self.duties(partition, n).into_keys())
            .collect()
    }

    fn is_all_released(&self, partition: PartitionId) -> bool {
        let mut movers = self.movers(partition).iter();
        self.is_decided(partition) && movers.all(|node| self.has_released(node, partition))
    }

    /// Whether every node with a duty in a partition has fulfilled it once, so that releasing it takes little time.
    pub fn is_copied(&self, partition: PartitionId) -> bool {
        let mut movers = self.movers(partition).iter();
        self.is_decided(partition) && movers.all(|node| self.has_copied(node, partition))
    }

    pub fn has_copied(&self, node: &NodeId, partition: PartitionId) -> bool {
        let copied = self.copied.get(node);
        copied.is_some_and(|copied| copied.contains(partition))
    }

    pub fn has_released(&self, node: &NodeId, partition: PartitionId) -> bool {
        let released = self.released.get(node);
        released.is_some_and(|released| released.contains(partition))
    }

    /// Equal on nodes that agree on members, owners, and how far a change is.
    pub fn hash(&self) -> u64 {
        self.hash
    }

    fn compute_hash(&self) -> u64 {
        let mut writer = Writer::default();
        writer.number(self.version);
        writer.fixed(self.change.0);
        for member in self.members() {
            member.encode(&mut writer);
        }
        for node in &self.owing {
            writer.node(node);
        }
        // The owners follow from the change. Other rings keep the hash that earlier releases compute, which names them.
        let omits_owners =
            self.origin.is_none() && self.partitions().count() > STANDARD_PARTITIONS_MAX;
        for partition in self.partitions().all() {
            writer.byte(u8::from(self.is_switched(partition)));
            if omits_owners {
                continue;
            }
            let owners = self.owners(partition);
            let zoned = owners.zoned.iter().filter(|_| self.tracks_zones);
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

impl Origin {
    fn is_switched(&self, partition: PartitionId) -> bool {
        self.switched.contains(partition) || self.placement.is_switched(partition)
    }

    /// The latest owners that any node is known to have seen.
    fn owners(&self, partition: PartitionId) -> &OwnerTable {
        if self.is_switched(partition) {
            &self.placement.goal
        } else {
            &self.placement.before
        }
    }

    fn zone_holders(&self) -> ZoneHolders {
        ZoneHolders::gather(self.placement.partitions(), |partition| {
            self.owners(partition)
                .owners(partition, ALL_PER_ZONE)
                .map(|(node, zone)| ZoneHolder {
                    node: node.clone(),
                    zone: zone.into(),
                })
                .collect()
        })
    }

    /// Whether no node can have seen later owners than the known ones. Not all nodes need to have moved on to a later change: it
    /// is enough that one node whose release the switch needed has moved on without releasing.
    fn is_decided(&self, partition: PartitionId, reports: ProgressReports<'_>) -> bool {
        if self.is_switched(partition) {
            return true;
        }
        let mut movers = self.placement.movers(partition).iter();
        self.placement.is_decided(partition)
            && movers.any(|node| {
                reports.has_gone_on(node) && !self.placement.has_released(node, partition)
            })
    }
}
