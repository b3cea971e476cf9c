//! Joins and departures of the ordered scenario: one catalog for all nodes, in place of gossip.
//!
//! The machines move the data and report their progress. The main simulation covers concurrent and interrupted changes.
//!
//! Invariant: one node at most is outside the ring.

use rejoin_core::membership::plan::{Requester, Wish, plan};
use rejoin_core::metadata::catalog::Catalog;
use rejoin_core::metadata::facts::NodeFacts;
use rejoin_core::metadata::row::{Fact, Subject};
use rejoin_core::names::NodeId;
use rejoin_core::repair::transfer::TransferStage;
use rejoin_core::ring::change::{ChangeId, ChangeProgress, RingChange};
use rejoin_core::ring::member::Member;
use rejoin_core::ring::partition::{PartitionId, Partitions};
use rejoin_core::ring::placement::{Leavers, Placement};
use std::collections::BTreeMap;
use std::sync::Arc;

pub struct Membership {
    pub placement: Arc<Placement>,
    /// Joins and departures that have ended.
    pub completed: usize,
    pub catalog: Catalog,
    progress: BTreeMap<NodeId, ChangeProgress>,
    outsider: Option<NodeId>,
}

impl Membership {
    pub fn new(members: Vec<Member>) -> Self {
        let nodes = Vec::from_iter(members.iter().map(|member| member.id.clone()));
        let partitions = Partitions::new(8).expect("a count");
        let first = RingChange::first(partitions, members).expect("a ring");
        let placement = Placement::new(&first, BTreeMap::new()).expect("a ring");
        let mut catalog = Catalog::default();
        let facts = |node: &NodeId| {
            (
                Subject::Node(node.clone()),
                Fact::Node(NodeFacts::default()),
            )
        };
        let change = (Subject::Change, Fact::Change(Box::new(first)));
        for (subject, fact) in nodes.iter().map(facts).chain([change]) {
            let edited = catalog.edit(subject, fact, nodes[0].clone());
            edited.expect("in bounds");
        }
        Self {
            placement: Arc::new(placement),
            completed: 0,
            catalog,
            progress: BTreeMap::new(),
            outsider: None,
        }
    }

    /// The node outside the ring joins. If there is none, `leaver` leaves.
    pub fn change(&mut self, leaver: NodeId) {
        let wish = if let Some(outsider) = self.outsider.take() {
            Wish::Join([outsider].into())
        } else {
            self.outsider = Some(leaver.clone());
            Wish::Leave([leaver.clone()].into())
        };
        let requester = Requester {
            by: leaver.clone(),
            at_ms: 0,
            force: false,
            has_majority: true,
        };
        let planned = plan(&self.catalog, &self.placement, &wish, requester);
        let change = planned.expect("nothing moves").change;
        let placement = Placement::new(&change, BTreeMap::new()).expect("a ring");
        self.placement = Arc::new(placement.with_leavers(Leavers {
            draining: self.outsider.iter().cloned().collect(),
            ..Leavers::default()
        }));
        self.progress.clear();
        let fact = Fact::Change(Box::new(change));
        let edited = self.catalog.edit(Subject::Change, fact, leaver);
        edited.expect("in bounds");
    }

    /// Returns whether the report gives a new placement.
    pub fn on_progress(
        &mut self,
        node: NodeId,
        change: ChangeId,
        partition: PartitionId,
        stage: TransferStage,
    ) -> bool {
        if change != self.placement.change() || self.placement.is_settled() {
            return false;
        }
        let none = ChangeProgress::none(change, self.placement.partitions());
        let row = self.progress.entry(node).or_insert(none);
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
}
