//! One catalog for all nodes, in place of gossip. The machines still move the data and report their progress.
//!
//! Invariant: changes follow each other; a cluster that gossips covers the concurrent and interrupted ones.

use rejoin_core::bucket::BucketTable;
use rejoin_core::machine::effect::Effect;
use rejoin_core::membership::plan::{Requester, Wish, plan};
use rejoin_core::metadata::catalog::Catalog;
use rejoin_core::metadata::facts::{NodeFacts, PROTOCOL_MAX, Speaks};
use rejoin_core::metadata::row::{Fact, Subject};
use rejoin_core::names::NodeId;
use rejoin_core::repair::transfer::TransferStage;
use rejoin_core::ring::change::{ChangeId, ChangeProgress, RingChange};
use rejoin_core::ring::member::Member;
use rejoin_core::ring::partition::{PartitionId, Partitions};
use rejoin_core::ring::placement::{Leavers, Placement};
use rejoin_core::ring::refill::{Refill, RefillCause};
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

pub(super) struct Directory {
    pub placement: Arc<Placement>,
    /// Joins and departures that have ended.
    pub completed: usize,
    first: RingChange,
    buckets: BucketTable,
    catalog: Catalog,
    progress: BTreeMap<NodeId, ChangeProgress>,
}

impl Directory {
    pub fn new(members: Vec<Member>, buckets: &BucketTable) -> Self {
        let partitions = Partitions::new(8).expect("a count");
        let first = RingChange::first(partitions, members.clone()).expect("a ring");
        let placement = Placement::new(&first, BTreeMap::new()).expect("a ring");
        let mut directory = Self {
            placement: Arc::new(placement),
            completed: 0,
            first,
            buckets: buckets.clone(),
            catalog: Catalog::default(),
            progress: BTreeMap::new(),
        };
        // A change moves the replicas of each zone only if the catalog has such a bucket.
        directory.catalog = directory.founding_catalog(true);
        for member in members {
            let facts = NodeFacts {
                weight: 1,
                zone: member.zone,
                speaks: Speaks::upto(PROTOCOL_MAX),
                ..NodeFacts::default()
            };
            directory.edit(Subject::Node(member.id), Fact::Node(facts));
        }
        directory
    }

    /// The same on all founders.
    pub fn founding_catalog(&self, has_buckets: bool) -> Catalog {
        let change = (Subject::Change, Fact::Change(Box::new(self.first.clone())));
        let buckets = self.buckets.iter().filter(|_| has_buckets);
        let buckets =
            buckets.map(|(name, it)| (Subject::Bucket(name.of(0)), Fact::Bucket(it.clone())));
        let mut catalog = Catalog::default();
        for (subject, fact) in std::iter::once(change).chain(buckets) {
            let edited = catalog.edit(subject, fact, self.operator());
            edited.expect("in bounds");
        }
        catalog
    }

    /// Returns false if the change is refused.
    pub fn commit(&mut self, wish: &Wish) -> bool {
        let requester = Requester {
            by: self.operator(),
            at_ms: 0,
            force: false,
            has_majority: true,
        };
        let Ok(planned) = plan(&self.catalog, &self.placement, wish, requester) else {
            return false;
        };
        let draining = match wish {
            Wish::Leave(leavers) => leavers.clone(),
            _ => BTreeSet::new(),
        };
        let placement = Placement::new(&planned.change, BTreeMap::new()).expect("a ring");
        self.placement = Arc::new(placement.with_leavers(Leavers {
            draining,
            ..Leavers::default()
        }));
        self.progress.clear();
        self.edit(Subject::Change, Fact::Change(Box::new(planned.change)));
        true
    }

    pub fn begin_refill(&mut self, node: &NodeId) {
        let refill = Refill::finished(1, 1, RefillCause::Loss);
        self.set_refill(node, refill.begun(self.placement.partitions()));
    }

    /// Returns whether a machine's report gives a new placement.
    pub fn on_progress(&mut self, node: &NodeId, report: Effect) -> bool {
        match report {
            Effect::Progress {
                change,
                partition,
                stage,
            } => self.on_moved(node, change, partition, stage),
            Effect::Refilled(part) => {
                let known = &self.placement.refills()[node];
                let mut refill = known.clone();
                refill.fill(self.placement.partitions(), part.partition, part.n);
                let is_new = refill != *known;
                if is_new {
                    self.set_refill(node, refill);
                }
                is_new
            }
            other => panic!("only a cluster that gossips knows what to do with {other:?}"),
        }
    }

    fn on_moved(
        &mut self,
        node: &NodeId,
        change: ChangeId,
        partition: PartitionId,
        stage: TransferStage,
    ) -> bool {
        if change != self.placement.change() || self.placement.is_settled() {
            return false;
        }
        let none = ChangeProgress::none(change, self.placement.partitions());
        let row = self.progress.entry(node.clone()).or_insert(none);
        let is_new = match stage {
            TransferStage::Copied => row.copied.insert(partition),
            TransferStage::Released => row.released.insert(partition),
            TransferStage::Copying | TransferStage::Releasing | TransferStage::Drained => false,
        };
        if is_new {
            let advanced = self.placement.advanced(self.progress.clone());
            self.completed += usize::from(advanced.is_settled());
            self.placement = Arc::new(advanced);
        }
        is_new
    }

    fn set_refill(&mut self, node: &NodeId, refill: Refill) {
        let refills = BTreeMap::from([(node.clone(), refill)]);
        self.placement = Arc::new(Placement::clone(&self.placement).with_refills(refills));
    }

    fn edit(&mut self, subject: Subject, fact: Fact) {
        let edited = self.catalog.edit(subject, fact, self.operator());
        edited.expect("in bounds");
    }

    fn operator(&self) -> NodeId {
        self.first.members[0].id.clone()
    }
}
