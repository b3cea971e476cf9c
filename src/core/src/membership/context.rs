//! What the components of a membership node share: its identity, the time, and the catalog with the only way to change it.
//!
//! Invariant: a catalog is stored before it is published, and published before the others hear of it.

use super::blockers::SickNodes;
use super::copies;
use super::gossip::{Gossip, Reply};
use super::heard::Heard;
use super::memo::MembershipMemo;
use super::node_set::NodeSet;
use super::open_departures;
use super::overlay::Overlay;
use super::plan::{ChangePlan, PlanError, Requester, Wish, check_survivors, plan_beside};
use super::snapshot::{CommitError, MembershipEffect, NodeIdentity, Snapshot, placement_of};
use crate::health::{Ability, Ailment};
use crate::limits::PROGRESS_INTERVAL_MS;
use crate::limits::gossip::{
    EARLIER_HASHES_MAX, NEWS_PAUSE_MS_MAX, NEWS_PAUSE_MS_MIN, PULL_STALLED_MS,
};
use crate::metadata::catalog::{Catalog, EditError};
use crate::metadata::departure::{Departure, DiskId};
use crate::metadata::journal::CatalogJournal;
use crate::metadata::origin;
use crate::metadata::row::{Fact, Subject};
use crate::names::{Millis, NodeId, Now};
use crate::ring::placement::Placement;
use bytes::Bytes;
use std::collections::{BTreeSet, VecDeque};
use std::sync::Arc;

/// Given to a component with each input.
#[derive(Debug)]
pub struct MembershipContext {
    identity: NodeIdentity,
    snapshot: Arc<Snapshot>,
    journal: CatalogJournal,
    now: Now,
    heard: Heard,
    overlay: Overlay,
    /// The participating nodes that are known to have had this catalog, at first or second hand.
    holders: NodeSet,
    /// The latest earlier hashes of the catalog, and when each was replaced.
    earlier: VecDeque<(u64, Millis)>,
    memo: Arc<dyn MembershipMemo>,
    rng: u64,
    /// The last change under which this node took part with the disk that it has.
    member_under: Option<u64>,
    /// Its departure by that change. Nobody else records it if a removal interrupts the change after the last handover.
    coming_departure: Option<Departure>,
    /// When this node next writes its progress into the catalog.
    progress_due: Option<Millis>,
    /// The peers that this node suspects.
    pub unreachable: BTreeSet<NodeId>,
    pub sick: SickNodes,
}

impl MembershipContext {
    pub fn new(
        identity: NodeIdentity,
        (journal, catalog): (CatalogJournal, Catalog),
        seed: u64,
        now: Now,
        memo: Arc<dyn MembershipMemo>,
    ) -> Self {
        let placement = Arc::new(placement_of(&catalog, &identity, None, &*memo));
        let member_under = catalog
            .change()
            .filter(|_| placement.nodes().contains(&identity.me))
            .map(|change| change.version);
        let snapshot = Snapshot::of(catalog, placement, identity.facts.disk);
        let heard = Heard::new(now.monotonic);
        Self {
            overlay: Overlay::new(&snapshot, &identity.me),
            holders: known_holders(&snapshot, &identity.me, &heard),
            earlier: VecDeque::new(),
            memo,
            snapshot,
            identity,
            journal,
            now,
            heard,
            rng: seed,
            unreachable: BTreeSet::new(),
            sick: SickNodes::new(),
            member_under,
            coming_departure: None,
            progress_due: Some(now.monotonic.after(PROGRESS_INTERVAL_MS)), // Earlier progress may be unreported.
        }
    }

    pub fn identity(&self) -> &NodeIdentity {
        &self.identity
    }

    pub fn me(&self) -> &NodeId {
        &self.identity.me
    }

    pub fn now(&self) -> Now {
        self.now
    }

    pub fn set_time(&mut self, now: Now) {
        self.now = now;
    }

    pub fn heard(&self) -> &Heard {
        &self.heard
    }

    pub fn hear(&mut self, from: &NodeId, hash: u64) {
        self.heard.note(from, hash, self.now.monotonic);
        if hash == self.snapshot.hash
            && let Ok(index) = self.snapshot.placement.nodes().binary_search(from)
        {
            self.holders.insert(index);
        }
    }

    pub fn holders(&self) -> &NodeSet {
        &self.holders
    }

    /// A peer has named nodes that have had the catalog with this hash.
    pub fn hear_of_holders(&mut self, hash: u64, holders: Bytes) {
        if hash == self.snapshot.hash
            && !self.holders.is_full()
            && let Ok(holders) = NodeSet::decode(holders, self.snapshot.placement.nodes().len())
        {
            self.holders.unite(&holders);
        }
    }

    /// Whether the catalog has this hash or had it lately, so that a peer with it knows nothing new.
    pub fn has_had(&self, hash: u64) -> bool {
        let is_recent = |at| self.now.monotonic.since(at) < PULL_STALLED_MS;
        hash == self.snapshot.hash
            || self
                .earlier
                .iter()
                .any(|(earlier, at)| *earlier == hash && is_recent(*at))
    }

    pub fn memo(&self) -> &dyn MembershipMemo {
        &*self.memo
    }

    pub fn on_standstill(&mut self, late_ms: u64) {
        self.heard.on_standstill(late_ms, self.now.monotonic);
    }

    pub fn progress_due(&self) -> Option<Millis> {
        self.progress_due
    }

    pub fn schedule_progress(&mut self) {
        self.progress_due
            .get_or_insert(self.now.monotonic.after(PROGRESS_INTERVAL_MS));
    }

    /// Whether progress is to be written now; clears the timer if so.
    pub fn take_due_progress(&mut self) -> bool {
        self.progress_due
            .take_if(|due| *due <= self.now.monotonic)
            .is_some()
    }

    /// Makes the next write a full copy, because rows were reverted.
    pub fn restart_journal(&mut self) {
        self.journal.start_over();
    }

    /// Gives the data folder a new id, with which this node has never taken part.
    pub fn renew_disk(&mut self) {
        self.identity.facts.disk = self.another_disk();
        self.member_under = None;
        self.coming_departure = None;
    }

    pub fn snapshot(&self) -> &Arc<Snapshot> {
        &self.snapshot
    }

    /// Whether the node knows a cluster, as a member or not.
    pub fn has_cluster(&self) -> bool {
        self.snapshot.catalog.change().is_some()
    }

    /// Checks that the members accept this node's edits. Otherwise no change may be acknowledged: it would apply only on this
    /// node, permanently (law 13).
    pub fn check_heard(&self) -> Result<(), CommitError> {
        let me = &self.identity.me;
        match self.snapshot.is_heard(me) {
            true => Ok(()),
            false => Err(CommitError::Outsider(me.clone())),
        }
    }

    /// Whether members that give copies away wait until this node knows of it.
    pub fn takes_part(&self) -> bool {
        let (me, snapshot) = (&self.identity.me, &self.snapshot);
        let change = snapshot.catalog.change();
        let is_dead = change.is_some_and(|change| change.dead.contains(me));
        snapshot.placement.nodes().contains(me) && !is_dead
    }

    /// Plans a change and computes its cost.
    pub fn plan(&self, wish: &Wish, asked: Requester) -> Result<ChangePlan, PlanError> {
        let Snapshot {
            catalog, placement, ..
        } = &*self.snapshot;
        let force = asked.force;
        let plan = plan_beside(&self.sick, catalog, placement, wish, asked)?;
        if !force {
            check_survivors(catalog, placement, wish, &self.unreadable())?;
        }
        Ok(plan)
    }

    /// The nodes from which some copies cannot be fetched now.
    pub fn unreadable(&self) -> BTreeSet<NodeId> {
        let failing = self
            .sick
            .iter()
            .filter(|(_, health)| !health.can(Ability::Read) || health.has(Ailment::Damaged));
        failing
            .map(|(node, _)| node)
            .chain(&self.unreachable)
            .cloned()
            .collect()
    }

    /// Edits rows locally, and lets the other nodes know.
    pub fn edit(
        &mut self,
        rows: Vec<(Subject, Fact)>,
        effects: &mut Vec<MembershipEffect>,
    ) -> Result<(), EditError> {
        let mut catalog = Catalog::clone(&self.snapshot.catalog);
        let mut subjects = Vec::new();
        for (subject, fact) in rows {
            catalog.edit(subject.clone(), fact, self.identity.me.clone())?;
            if subject == Subject::Policy {
                subjects.push(Subject::Pause); // The edit may affect both rows.
            }
            if let Some(earlier) = copies::raised_quorum(
                &self.snapshot.catalog,
                &catalog,
                &self.snapshot.placement,
                &subject,
            ) {
                catalog.edit(Subject::EarlierQuorum, earlier, self.identity.me.clone())?;
                subjects.push(Subject::EarlierQuorum);
            }
            subjects.push(subject);
        }
        self.adopt(catalog, effects);
        self.tell_neighbours(&subjects, effects);
        Ok(())
    }

    pub fn neighbours(&self) -> &[NodeId] {
        &self.overlay.neighbours
    }

    /// The nodes that want to join and are not members.
    pub fn waiting(&self) -> &[NodeId] {
        &self.overlay.waiting
    }

    pub fn is_sparse(&self) -> bool {
        self.overlay.is_sparse
    }

    /// Whether this node and a peer pull rows from each other. A newcomer exchanges whole catalogs instead.
    pub fn pulls_with(&self, peer: &NodeId) -> bool {
        let catalog = &self.snapshot.catalog;
        catalog.change().is_some() && catalog.node(peer).is_some()
    }

    /// The pause between two pulls, or two announcements, in which news gather.
    pub fn news_pause_ms(&self) -> u64 {
        let placement = &self.snapshot.placement;
        let pause_ms = (placement.nodes().len() as u64).clamp(NEWS_PAUSE_MS_MIN, NEWS_PAUSE_MS_MAX);
        if placement.is_settled() {
            pause_ms
        } else {
            2 * pause_ms
        }
    }

    /// A random index below `length`, which is not zero.
    pub fn roll_below(&mut self, length: usize) -> usize {
        (self.roll() % length as u64) as usize
    }

    /// The next of a fixed sequence of numbers that look random (splitmix64).
    pub fn roll(&mut self) -> u64 {
        self.rng = self.rng.wrapping_add(0x9e37_79b9_7f4a_7c15);
        let mut mixed = self.rng;
        mixed = (mixed ^ (mixed >> 30)).wrapping_mul(0xbf58_476d_1ce4_e5b9);
        mixed = (mixed ^ (mixed >> 27)).wrapping_mul(0x94d0_49bb_1331_11eb);
        mixed ^ (mixed >> 31)
    }

    /// All rows, or those of some subjects.
    pub fn rows(&self, subjects: Option<&[Subject]>, reply: Reply) -> Gossip {
        let catalog = &self.snapshot.catalog;
        let rows = match subjects {
            Some(subjects) => catalog.excerpt(subjects).encode(),
            None => catalog.encode(),
        };
        let hash = self.snapshot.hash;
        Gossip::Rows { rows, hash, reply }
    }

    /// Sends local edits to the neighbours immediately; later rounds make up for lost messages.
    pub fn tell_neighbours(&self, subjects: &[Subject], effects: &mut Vec<MembershipEffect>) {
        let has_short_form =
            |subject: &Subject| matches!(subject, Subject::Change | Subject::Progress(_));
        if self.is_sparse() && subjects.iter().any(has_short_form) {
            return; // The next announcement makes the neighbours pull them.
        }
        let rows = self.snapshot.catalog.excerpt(subjects).encode();
        for to in self.neighbours() {
            let reply = if self.pulls_with(to) {
                Reply::Hash
            } else {
                Reply::Difference
            };
            let gossip = Gossip::Rows {
                rows: rows.clone(),
                hash: self.snapshot.hash,
                reply,
            };
            effects.push(MembershipEffect::Send {
                to: to.clone(),
                gossip,
            });
        }
    }

    /// Switches to another catalog.
    pub fn adopt(&mut self, mut catalog: Catalog, effects: &mut Vec<MembershipEffect>) {
        let last = Arc::clone(&self.snapshot);
        let mut placement = placement_of(&catalog, &self.identity, Some(&last), self.memo());
        if self.note_departures(&mut catalog, &placement) {
            placement = placement_of(&catalog, &self.identity, Some(&last), self.memo());
        }
        if placement.nodes().contains(self.me()) {
            origin::record_first_disks(&mut catalog);
        }
        catalog.end_transitions(&placement);
        let before = self.snapshot.departed(&self.identity.me).is_some();
        let items = self.journal.write(&self.snapshot.catalog, &catalog);
        effects.push(MembershipEffect::Store(items));
        self.snapshot = Snapshot::of(catalog, Arc::new(placement), self.identity.facts.disk);
        if !self
            .snapshot
            .catalog
            .is_equal_but_for_progress(&last.catalog)
            || self.snapshot.placement.nodes() != last.placement.nodes()
        {
            self.overlay = Overlay::new(&self.snapshot, self.me());
        }
        self.holders = known_holders(&self.snapshot, self.me(), &self.heard);
        self.earlier.push_front((last.hash, self.now.monotonic));
        self.earlier.truncate(EARLIER_HASHES_MAX);
        effects.push(MembershipEffect::Publish(Arc::clone(&self.snapshot)));
        if self.owes_progress_report() {
            self.schedule_progress();
        }
        self.note_agreement(effects);
        if !before {
            self.tell_departure(effects);
        }
    }

    /// Whether this node has adopted a change that interrupts others, and has not reported that yet. Until all nodes have, it is
    /// not certain where the interrupted changes left the partitions.
    pub fn owes_progress_report(&self) -> bool {
        let Snapshot {
            catalog, placement, ..
        } = &*self.snapshot;
        let me = &self.identity.me;
        if catalog
            .change()
            .is_none_or(|change| change.interrupted.is_none())
        {
            return false;
        }
        let is_reported = catalog.has_reported(me, placement.change());
        placement.undecided() > 0 && placement.nodes().contains(me) && !is_reported
    }

    /// Publishes the agreement once all participating nodes use this node's placement. No node goes back to an earlier one.
    pub fn note_agreement(&mut self, effects: &mut Vec<MembershipEffect>) {
        let placement = &self.snapshot.placement;
        if !placement.is_agreed() && self.has_cluster() && self.is_held_by_all() {
            let placement = Arc::new(placement.agreed());
            let snapshot = Snapshot::clone(&self.snapshot);
            self.snapshot = Arc::new(Snapshot {
                placement,
                ..snapshot
            });
            effects.push(MembershipEffect::Publish(Arc::clone(&self.snapshot)));
        }
    }

    /// Whether all participating nodes have had this catalog.
    fn is_held_by_all(&self) -> bool {
        let agrees = |node: &NodeId| node == self.me() || self.heard.has(node, self.snapshot.hash);
        if self.is_sparse() {
            self.holders.is_full()
        } else {
            self.snapshot.placement.nodes().iter().all(agrees)
        }
    }

    /// Once no node is away with writes of a lower quorum, that quorum no longer restricts removals.
    pub fn forget_earlier_quorum(&mut self, effects: &mut Vec<MembershipEffect>) {
        if copies::earlier_quorum(&self.snapshot.catalog).is_some()
            && self.takes_part()
            && self.is_held_by_all()
        {
            self.edit(
                vec![(Subject::EarlierQuorum, Fact::EarlierQuorum(None))],
                effects,
            )
            .expect("no limit applies to this row");
        }
    }

    pub fn tell_departure(&self, effects: &mut Vec<MembershipEffect>) {
        if let Some(departure) = self.snapshot.departure_cause(&self.identity.me) {
            effects.push(MembershipEffect::Warn(format!(
                "this node left the cluster by {departure}. It keeps its data, but does not serve it or hand it over. `rejoin cluster departed` lists what it holds. To merge that into the cluster, run `rejoin backup create` here and `rejoin backup restore` at a member. To join again, start this node with an empty data folder"
            )));
        }
    }

    /// Records the nodes that left by a completed change, and this node if it left or is leaving with an earlier disk.
    fn note_departures(&mut self, catalog: &mut Catalog, placement: &Placement) -> bool {
        let mut is_changed = catalog.note_departures(placement);
        let (me, disk) = (self.identity.me.clone(), self.identity.facts.disk);
        if placement.nodes().contains(&me) {
            self.member_under = catalog.change().map(|change| change.version);
            self.coming_departure = catalog.coming_departure(&me);
            return open_departures::complete_after_joining(catalog, &me, disk) || is_changed;
        }
        // The node left after it took part with this disk; a member of an overruled change has not left by any change.
        let later = |departure: &Departure| {
            self.member_under
                .is_some_and(|version| departure.version > version)
        };
        let missed = catalog
            .departures_of(&me)
            .find(|(_, departure)| departure.is_complete && later(departure))
            .map(|(_, departure)| departure.clone())
            .or_else(|| open_departures::inherited(catalog, &me))
            .or_else(|| self.coming_departure.clone());
        if let Some(departure) = missed.filter(|_| placement.is_settled())
            && catalog.departure(&me, disk).is_none()
        {
            catalog.note_departure(me, disk, departure);
            is_changed = true;
        }
        is_changed
    }

    fn another_disk(&mut self) -> DiskId {
        loop {
            let disk = DiskId(self.roll());
            if disk != DiskId::default() {
                return disk;
            }
        }
    }
}

/// This node, and the peers that have reported its hash.
fn known_holders(snapshot: &Snapshot, me: &NodeId, heard: &Heard) -> NodeSet {
    let nodes = snapshot.placement.nodes();
    let mut holders = NodeSet::new(nodes.len());
    for node in heard.having(snapshot.hash).chain([me]) {
        if let Ok(index) = nodes.binary_search(node) {
            holders.insert(index);
        }
    }
    holders
}
