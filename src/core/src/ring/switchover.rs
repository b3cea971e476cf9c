//! How far each partition is with one change of the owners (Dynamo 4.9).
//!
//! A partition is with its old owners until every node that must move some of its data has reported that all of it has arrived;
//! then, at once, with its new ones. Leaves preference lists and zones to `placement`.
//!
//! A change that interrupts another one begins, in each partition, with the owners that any node has seen there. Until it is
//! certain that no node has seen later ones, the partition is undecided: it is served, and nothing of it moves (`docs/design.md#membership-changes`).
//!
//! Invariant: a partition switches only when it is decided, and every node with a duty in it has released it.

use super::change::{ChangeError, ChangeId, ChangeProgress, Holders, Interrupted, RingChange};
use super::duties::{Duty, duties};
use super::member::Member;
use super::owners::OwnerTable;
use super::partition::{PartitionId, Partitions};
use super::partition_set::PartitionSet;
use super::preference::Ring;
use super::replicas::{ALL_PER_ZONE, ALL_SPREAD, Replicas};
use super::zone_holders::{ZoneHolder, ZoneHolders, ZonedBefore};
use crate::limits::N_MAX;
use crate::names::NodeId;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

/// The owners before and after a change, and the nodes' progress between them. `Placement` documents the queries that it passes on.
#[derive(Debug, Clone)]
pub(super) struct Switchover {
    change: ChangeId,
    before: OwnerTable,
    goal: OwnerTable,
    tracks_zones: bool,
    origin: Option<Box<Origin>>,
    /// By partition: no node can have seen later owners than `before` names.
    decided: Vec<bool>,
    after: Arc<Ring>,
    dead: BTreeSet<NodeId>,
    released: BTreeMap<NodeId, PartitionSet>,
    copied: BTreeMap<NodeId, PartitionSet>,
    /// By partition, the nodes that have a duty in it.
    movers: Arc<Vec<BTreeSet<NodeId>>>,
    /// By partition: it is with its new owners.
    switched: Vec<bool>,
}

impl Switchover {
    /// Nothing is done yet.
    pub fn new(change: &RingChange, id: ChangeId) -> Result<Self, ChangeError> {
        let count = u16::try_from(change.before.partitions()).unwrap_or(u16::MAX);
        let partitions = Partitions::new(count).expect("a change that exists has a ring");
        let after = Arc::new(Ring::new(partitions, change.members.clone())?);
        let origin = match &change.interrupted {
            Some(last) => Some(Box::new(Origin {
                switchover: Self::new(&last.change, last.id)?,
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
        let mut switchover = Self {
            change: id,
            before,
            goal,
            tracks_zones: change.zoned_before.is_tracked(),
            decided: vec![origin.is_none(); usize::from(partitions.count())],
            origin,
            after,
            dead: change.dead.clone(),
            released: BTreeMap::new(),
            copied: BTreeMap::new(),
            movers: Arc::default(),
            switched: vec![false; usize::from(partitions.count())],
        };
        switchover.find_all_movers();
        Ok(switchover)
    }

    /// Replaces the known progress. Returns whether the set of switched partitions changed.
    pub fn advance(&mut self, rows: &BTreeMap<NodeId, ChangeProgress>) -> bool {
        self.apply(ProgressReports { rows, later: &[] })
    }

    pub fn change(&self) -> ChangeId {
        self.change
    }

    /// The ring once the change is over.
    pub fn ring(&self) -> &Ring {
        &self.after
    }

    /// The owners when the change began.
    pub fn start(&self) -> &OwnerTable {
        &self.before
    }

    /// The owners once the change is over.
    pub fn goal(&self) -> &OwnerTable {
        &self.goal
    }

    /// The owners of a partition as of now.
    pub fn owners(&self, partition: PartitionId) -> &OwnerTable {
        if self.is_switched(partition) {
            &self.goal
        } else {
            &self.before
        }
    }

    /// The nodes that the change gives up.
    pub fn dead(&self) -> &BTreeSet<NodeId> {
        &self.dead
    }

    /// Whether the change moves replicas that are kept per zone.
    pub fn tracks_zones(&self) -> bool {
        self.tracks_zones
    }

    /// Whether the change began before an earlier one was over.
    pub fn interrupts(&self) -> bool {
        self.origin.is_some()
    }

    /// All nodes that may have acted on this change or those that it interrupts: their old and new owners.
    pub fn everybody(&self) -> BTreeSet<NodeId> {
        let members = self.after.members().iter().map(|member| member.id.clone());
        let zoned = self.before.zoned.iter().flat_map(|zoned| zoned.iter());
        let before = self
            .before()
            .nodes()
            .iter()
            .chain(zoned.map(|holder| &holder.node))
            .cloned();
        let earlier = self.origin.iter();
        let earlier = earlier.flat_map(|origin| origin.switchover.everybody());
        let all: BTreeSet<NodeId> = members.chain(before).chain(earlier).collect();
        all.difference(&self.dead).cloned().collect()
    }

    pub fn is_decided(&self, partition: PartitionId) -> bool {
        let decided = self.decided.get(usize::from(partition.0));
        decided.copied().unwrap_or(true)
    }

    pub fn undecided(&self) -> usize {
        self.decided.iter().filter(|decided| !**decided).count()
    }

    pub fn switched(&self) -> PartitionSet {
        let mut set = PartitionSet::none(self.partitions());
        let all = self.partitions().all();
        for partition in all.filter(|partition| self.is_switched(*partition)) {
            set.insert(partition);
        }
        set
    }

    pub fn is_switched(&self, partition: PartitionId) -> bool {
        let switched = self.switched.get(usize::from(partition.0));
        switched.copied().unwrap_or(true)
    }

    pub fn is_switched_everywhere(&self) -> bool {
        self.switched.iter().all(|switched| *switched)
    }

    pub fn before(&self) -> &Holders {
        &self.before.spread
    }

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

    pub fn duties(&self, partition: PartitionId, n: impl Into<Replicas>) -> BTreeMap<NodeId, Duty> {
        let n = n.into();
        let before: Vec<_> = self.before.owners(partition, n).collect();
        let after: Vec<_> = self.goal.owners(partition, n).collect();
        duties(&before, &after, &self.dead)
    }

    pub fn movers(&self, partition: PartitionId) -> &BTreeSet<NodeId> {
        &self.movers[usize::from(partition.0)]
    }

    pub fn awaited(&self, partition: PartitionId) -> Vec<&NodeId> {
        let movers = self.movers(partition).iter();
        let is_copied = self.is_copied(partition);
        let is_done = |node: &NodeId| match is_copied {
            true => self.has_released(node, partition),
            false => self.has_copied(node, partition),
        };
        movers.filter(|node| !is_done(node)).collect()
    }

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

    fn partitions(&self) -> Partitions {
        self.after.partitions()
    }

    fn apply(&mut self, reports: ProgressReports<'_>) -> bool {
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
        if let Some(mut origin) = self.origin.take() {
            let later: Vec<ChangeId> = [self.change].iter().chain(reports.later).copied().collect();
            let reports = ProgressReports {
                later: &later,
                ..reports
            };
            origin.switchover.apply(reports);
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
            let everybody = origin.switchover.everybody();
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
        let has_switched = switched != self.switched;
        self.switched = switched;
        has_switched
    }

    fn find_all_movers(&mut self) {
        let all = self.after.partitions().all();
        self.movers = Arc::new(all.map(|p| self.find_movers(p)).collect());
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
}

/// The location of partitions that were still moving when a change began.
#[derive(Debug, Clone)]
struct Origin {
    /// The interrupted change, with all known progress.
    switchover: Switchover,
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

impl Origin {
    fn is_switched(&self, partition: PartitionId) -> bool {
        self.switched.contains(partition) || self.switchover.is_switched(partition)
    }

    /// The latest owners that any node is known to have seen.
    fn owners(&self, partition: PartitionId) -> &OwnerTable {
        if self.is_switched(partition) {
            &self.switchover.goal
        } else {
            &self.switchover.before
        }
    }

    fn zone_holders(&self) -> ZoneHolders {
        ZoneHolders::gather(self.switchover.partitions(), |partition| {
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
        let mut movers = self.switchover.movers(partition).iter();
        self.switchover.is_decided(partition)
            && movers.any(|node| {
                reports.has_gone_on(node) && !self.switchover.has_released(node, partition)
            })
    }
}
