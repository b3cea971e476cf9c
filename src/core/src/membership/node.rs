//! The membership state machine of one node: keeps its catalog, gossips, commits membership changes, follows the policy.
//!
//! Dynamo 4.8. One per node, beside the shards; it receives time and messages, and returns what is to be sent and stored. Moves
//! no data: the shards do, and report their progress to it.
//!
//! Invariant: a catalog is stored before it is published, and published before the others hear of it.

use super::gossip::{Gossip, Reply};
use super::opinions::{Opinions, Suspicion};
use super::plan::{ChangePlan, PlanError, Requester, Wish, electorate, plan};
use super::snapshot::{
    CommitError, MembershipEffect, NodeIdentity, PartitionStage, ProposalId, Snapshot, TooEarly,
    placement_of,
};
use crate::bucket::transition::TransitionReport;
use crate::limits::{
    DEPARTURES_OF_OUTSIDER_MAX, GOSSIP_INTERVAL_MS, MAJORITY_TIMEOUT_MS, OPINION_LIFE_MS,
    POLICY_INTERVAL_MS, PROGRESS_INTERVAL_MS, PROPOSALS_MAX,
};
use crate::metadata::catalog::{Catalog, EditError};
use crate::metadata::departure::DiskId;
use crate::metadata::facts::NodeFacts;
use crate::metadata::journal::{CatalogJournal, StoredItem};
use crate::metadata::row::{Fact, Subject};
use crate::names::{BucketName, Millis, NodeId, Now};
use crate::ring::change::ChangeId;
use crate::ring::partition::PartitionId;
use bytes::Bytes;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

/// From this version of the peer protocol on, nodes answer [`Gossip::Question`].
const CONFIRMS_SINCE: u32 = 5;

/// The membership state machine of one node.
#[derive(Debug)]
pub struct MembershipNode {
    pub(super) identity: NodeIdentity,
    pub(super) snapshot: Arc<Snapshot>,
    pub(super) journal: CatalogJournal,
    pub(super) now: Now,
    pub(super) opinions: Opinions,
    pub(super) suspects: BTreeMap<NodeId, u64>,
    /// The catalog hash that each peer last reported, and when.
    pub(super) heard: BTreeMap<NodeId, (u64, Millis)>,
    /// When a node that wants to join was first heard of.
    pub(super) knocked: BTreeMap<NodeId, Millis>,
    pub(super) seeds: BTreeSet<NodeId>,
    /// Known nodes that have not heard of this one: they have lost their disks, or the news of it.
    pub(super) forgetful: BTreeSet<NodeId>,
    /// The shards' progress reports for the current change, kept for the life of the process.
    pub(super) moved: Vec<(ChangeId, PartitionId, PartitionStage)>,
    /// The shards' reports on buckets whose N, R or W changed, and which shards sent each.
    pub(super) reported: BTreeMap<BucketReport, BTreeSet<u16>>,
    /// Reports on open transitions that all shards have sent.
    pub(super) reports: Vec<BucketReport>,
    pub(super) timers: Timers,
    pub(super) rng: u64,
    /// Changes that wait for confirmation by a majority.
    pub(super) proposals: Vec<Proposal>,
    proposed: u64,
    /// The last change under which this node took part with the disk that it has.
    pub(super) member_under: Option<u64>,
    /// Departed disks that were reported as having returned, and when each was last answered.
    pub(super) returned: BTreeMap<(NodeId, DiskId), Millis>,
    /// When the process started.
    pub(super) since: Millis,
    /// This node has left the cluster alive in this life of the process, and holds nothing of it any more.
    pub(super) is_done: bool,
}

/// How far a node is with a transition of a bucket.
pub type BucketReport = (BucketName, u64, TransitionReport);

/// A proposed change, and the nodes that have responded since it was proposed.
#[derive(Debug)]
pub(super) struct Proposal {
    id: ProposalId,
    wish: Wish,
    expected: Option<u64>,
    force: bool,
    until: Millis,
    /// The nodes that confirmed that they know nothing that this node does not.
    agreeing: BTreeSet<NodeId>,
}

#[derive(Debug)]
pub(super) struct Timers {
    pub(super) gossip: Millis,
    pub(super) policy: Millis,
    pub(super) progress: Option<Millis>,
}

impl MembershipNode {
    /// With the catalog that the disk holds, or the first of a cluster, or an empty one.
    pub fn new(identity: NodeIdentity, catalog: Catalog, seed: u64, now: Now) -> Self {
        Self::with_journal(identity, (CatalogJournal::default(), catalog), seed, now)
    }

    /// The same, with the known layout of the catalog on disk.
    pub fn with_journal(
        identity: NodeIdentity,
        (journal, catalog): (CatalogJournal, Catalog),
        seed: u64,
        now: Now,
    ) -> Self {
        let placement = Arc::new(placement_of(&catalog, &identity, None));
        let change = catalog.change();
        let change = change.filter(|_| placement.nodes().contains(&identity.me));
        let member_under = change.map(|change| change.version);
        Self {
            snapshot: Snapshot::of(catalog, placement, identity.facts.disk),
            journal,
            member_under,
            returned: BTreeMap::new(),
            since: now.monotonic,
            is_done: false,
            identity,
            now,
            opinions: Opinions::default(),
            suspects: BTreeMap::new(),
            heard: BTreeMap::new(),
            knocked: BTreeMap::new(),
            seeds: BTreeSet::new(),
            forgetful: BTreeSet::new(),
            moved: Vec::new(),
            reported: BTreeMap::new(),
            reports: Vec::new(),
            timers: Timers {
                gossip: now.monotonic.after(seed % GOSSIP_INTERVAL_MS),
                policy: now.monotonic.after(POLICY_INTERVAL_MS),
                progress: Some(now.monotonic.after(PROGRESS_INTERVAL_MS)), // Earlier progress may be unreported.
            },
            rng: seed,
            proposals: Vec::new(),
            proposed: seed, // So that no answer to an earlier life of the process counts.
        }
    }

    pub fn snapshot(&self) -> &Arc<Snapshot> {
        &self.snapshot
    }

    /// The items to store at a clean shutdown, so that an earlier release finds the whole catalog.
    pub fn last_items(&mut self) -> Vec<StoredItem> {
        match self.journal.has_rows() {
            true => self.journal.write_whole(&self.snapshot.catalog),
            false => Vec::new(),
        }
    }

    /// Whether the node knows a cluster, as a member or not.
    pub fn has_cluster(&self) -> bool {
        self.snapshot.catalog.change().is_some()
    }

    /// When `tick` is due.
    pub fn next_deadline(&self) -> Millis {
        let due = self.timers.gossip.min(self.timers.policy);
        let proposals = self.proposals.iter().map(|proposal| proposal.until);
        let due = proposals.fold(due, Millis::min);
        self.timers.progress.map_or(due, |at| due.min(at))
    }

    /// Participating nodes whose last reported catalog equals this node's, this node included.
    pub fn agreeing(&self) -> usize {
        let Snapshot { hash, .. } = &*self.snapshot;
        let heard = self.heard.iter();
        let agreeing = heard.filter(|(node, (theirs, _))| theirs == hash && self.knows(node));
        1 + agreeing.count()
    }

    /// Publishes this node's current address if the catalog has a different one.
    pub fn introduce(
        &mut self,
        now: Now,
        effects: &mut Vec<MembershipEffect>,
    ) -> Result<(), EditError> {
        if self.snapshot.departed(&self.identity.me).is_some() {
            self.tell_departure(effects);
            return Ok(());
        }
        self.tell_outside(effects);
        let mine = NodeFacts {
            wants_to_join: false,
            ..self.identity.facts.clone()
        };
        let known = self.snapshot.catalog.node(&self.identity.me);
        let is_known = known.is_some_and(|known| {
            NodeFacts {
                wants_to_join: false,
                ..known.clone()
            } == mine
        });
        if is_known || !self.has_cluster() {
            return Ok(());
        }
        let me = &self.identity.me;
        let catalog = &self.snapshot.catalog;
        let replaced = catalog.replaced_disk(me, catalog.disk(me), mine.disk);
        let mut rows: Vec<(Subject, Fact)> = replaced.into_iter().collect();
        rows.push((Subject::Node(me.clone()), Fact::Node(mine)));
        self.edit(now, rows, effects)
    }

    /// The row of a node that had this name, or this one before it lost its disk, may have been edited more often.
    pub(super) fn introduce_again(
        &mut self,
        effects: &mut Vec<MembershipEffect>,
    ) -> Result<(), EditError> {
        let facts = self.snapshot.catalog.node(&self.identity.me);
        let is_other = facts.is_some_and(|known| {
            let mine = &self.identity.facts;
            known.disk != mine.disk || known.peer_address != mine.peer_address
        });
        match is_other && self.snapshot.departed(&self.identity.me).is_none() {
            true => self.introduce(self.now, effects),
            false => Ok(()),
        }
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

    /// Edits rows locally and sends them to all nodes.
    pub fn edit(
        &mut self,
        now: Now,
        rows: Vec<(Subject, Fact)>,
        effects: &mut Vec<MembershipEffect>,
    ) -> Result<(), EditError> {
        self.now = now;
        let mut catalog = Catalog::clone(&self.snapshot.catalog);
        let mut subjects = Vec::new();
        for (subject, fact) in rows {
            catalog.edit(subject.clone(), fact, self.identity.me.clone())?;
            if subject == Subject::Policy {
                subjects.push(Subject::Pause); // The edit may affect both rows.
            }
            subjects.push(subject);
        }
        self.adopt(catalog, effects);
        self.tell_everybody(&subjects, effects);
        Ok(())
    }

    /// Plans a change and computes its cost.
    pub fn plan(&self, wish: &Wish, asked: Requester) -> Result<ChangePlan, PlanError> {
        let Snapshot {
            catalog, placement, ..
        } = &*self.snapshot;
        plan(catalog, placement, wish, asked)
    }

    /// Asks a majority whether it knows of anything that this node does not, and commits the change when it does not:
    /// `MembershipEffect::Decided` reports the result. A change that is forced is committed without a majority in the end.
    pub fn propose(
        &mut self,
        now: Now,
        wish: &Wish,
        expected: Option<u64>,
        force: bool,
        effects: &mut Vec<MembershipEffect>,
    ) -> Result<ProposalId, CommitError> {
        self.now = now;
        let asked = self.asked(force, true);
        self.check(wish, expected, asked)?;
        if self.proposals.len() >= PROPOSALS_MAX {
            return Err(CommitError::Busy(PROPOSALS_MAX));
        }
        self.proposed = self.proposed.wrapping_add(1);
        let id = ProposalId(self.proposed);
        self.proposals.push(Proposal {
            id,
            wish: wish.clone(),
            expected,
            force,
            until: now.monotonic.after(MAJORITY_TIMEOUT_MS),
            agreeing: BTreeSet::from([self.identity.me.clone()]),
        });
        self.ask_electorates(None, effects);
        self.decide_proposals(effects);
        Ok(id)
    }

    /// Whether it waits for a majority already.
    pub(super) fn is_proposed(&self, wish: &Wish) -> bool {
        self.proposals.iter().any(|proposal| proposal.wish == *wish)
    }

    /// Asks the nodes that have not agreed yet, or one of them, whether their catalog equals this one. Requests that were lost or
    /// found a difference are repeated each round.
    pub(super) fn ask_electorates(
        &self,
        only: Option<&NodeId>,
        effects: &mut Vec<MembershipEffect>,
    ) {
        let Some(last) = self.snapshot.catalog.change() else {
            return;
        };
        for proposal in &self.proposals {
            let gossip = Gossip::Question {
                request_id: proposal.id.0,
                hash: self.snapshot.hash,
            };
            let asked = electorate(last, &proposal.wish).into_iter();
            let asked = asked.filter(|node| only.is_none_or(|only| only == node));
            for to in asked.filter(|node| !proposal.agreeing.contains(node)) {
                let gossip = gossip.clone();
                effects.push(MembershipEffect::Send { to, gossip });
            }
        }
    }

    /// A node has said that it knows nothing that this one does not.
    fn on_agreed(&mut self, from: NodeId, request_id: u64) {
        let proposals = self.proposals.iter_mut();
        let mut asked = proposals.filter(|proposal| proposal.id.0 == request_id);
        if let Some(proposal) = asked.next() {
            proposal.agreeing.insert(from);
        }
    }

    /// Commits what a majority has agreed to, and gives up what it has not agreed to in time.
    pub(super) fn decide_proposals(&mut self, effects: &mut Vec<MembershipEffect>) {
        let mut place = 0;
        while let Some(proposal) = self.proposals.get(place) {
            let Some(last) = self.snapshot.catalog.change() else {
                return;
            };
            let all = electorate(last, &proposal.wish);
            let agreeing = all.intersection(&proposal.agreeing).count();
            let has_majority = 2 * agreeing > all.len();
            if !has_majority && proposal.until > self.now.monotonic {
                place += 1;
                continue;
            }
            let proposal = self.proposals.remove(place);
            let outcome = match has_majority || proposal.force {
                true => {
                    let asked = self.asked(proposal.force, has_majority);
                    let (wish, expected) = (&proposal.wish, proposal.expected);
                    self.commit_asked(wish, expected, asked, effects)
                }
                false => Err(self.why_no_majority(&all, &proposal.agreeing)),
            };
            effects.push(MembershipEffect::Decided {
                id: proposal.id,
                outcome: outcome.map(Box::new),
            });
        }
    }

    /// A node of an earlier release never confirms, so its silence is no sign of a partition and no reason to use force.
    fn why_no_majority(&self, all: &BTreeSet<NodeId>, agreeing: &BTreeSet<NodeId>) -> CommitError {
        let needed = all.len() / 2 + 1;
        let lacking: Vec<NodeId> = all
            .difference(agreeing)
            .filter(|node| {
                let facts = self.snapshot.catalog.node(node);
                facts.is_some_and(|facts| facts.speaks.max < CONFIRMS_SINCE)
            })
            .cloned()
            .collect();
        let agreeing = all.intersection(agreeing).count();
        if agreeing + lacking.len() >= needed {
            return CommitError::TooEarly(TooEarly {
                what: "a change of the members",
                needed: CONFIRMS_SINCE,
                lacking,
            });
        }
        CommitError::Minority {
            agreeing,
            needed,
            of: all.len(),
        }
    }

    /// Commits without asking other nodes. `force`: the caller has no majority; otherwise it guarantees that it has one.
    /// `expected` is the version of the reviewed plan; none: any version.
    pub fn commit(
        &mut self,
        now: Now,
        wish: &Wish,
        expected: Option<u64>,
        force: bool,
        effects: &mut Vec<MembershipEffect>,
    ) -> Result<ChangePlan, CommitError> {
        self.now = now;
        let asked = self.asked(force, !force);
        self.commit_asked(wish, expected, asked, effects)
    }

    fn asked(&self, force: bool, has_majority: bool) -> Requester {
        Requester {
            by: self.identity.me.clone(),
            at_ms: self.now.wall_ms,
            force,
            has_majority,
        }
    }

    fn check(
        &self,
        wish: &Wish,
        expected: Option<u64>,
        asked: Requester,
    ) -> Result<ChangePlan, CommitError> {
        let force = asked.force;
        let plan = self.plan(wish, asked)?;
        self.check_heard()?;
        if !force && !self.takes_part() {
            return Err(CommitError::Outsider(self.identity.me.clone()));
        }
        if let Some(expected) = expected.filter(|expected| *expected != plan.change.version) {
            let found = plan.change.version;
            return Err(CommitError::Overtaken { expected, found });
        }
        Ok(plan)
    }

    fn commit_asked(
        &mut self,
        wish: &Wish,
        expected: Option<u64>,
        asked: Requester,
        effects: &mut Vec<MembershipEffect>,
    ) -> Result<ChangePlan, CommitError> {
        self.tell_progress(effects); // Local transfer progress is part of the placement.
        let plan = self.check(wish, expected, asked)?;
        let change = Box::new(plan.change.clone());
        let mut rows = vec![(Subject::Change, Fact::Change(change))];
        rows.extend(self.consequences(wish));
        self.edit(self.now, rows, effects)?;
        let version = plan.change.version;
        effects.push(MembershipEffect::Tell(format!(
            "change {version} of the members: {wish}"
        )));
        Ok(plan)
    }

    /// Whether members that give copies away wait until this node knows of it.
    pub fn takes_part(&self) -> bool {
        let (me, snapshot) = (&self.identity.me, &self.snapshot);
        let change = snapshot.catalog.change();
        let is_dead = change.is_some_and(|change| change.dead.contains(me));
        snapshot.placement.nodes().contains(me) && !is_dead
    }

    /// Extra edits, so that a node that left does not rejoin automatically and a stopped change does not restart.
    fn consequences(&self, wish: &Wish) -> Vec<(Subject, Fact)> {
        let catalog = &self.snapshot.catalog;
        let mut rows = Vec::new();
        if let Wish::Remove(node) | Wish::Replace { gone: node, .. } = wish
            && catalog.overruled().owing().contains(node)
        {
            let mut overruled = catalog.overruled();
            overruled.done(node); // What only it holds is given up with it.
            rows.push((Subject::Overruled, Fact::Overruled(overruled)));
        }
        rows.extend(self.consequence(wish));
        rows
    }

    fn consequence(&self, wish: &Wish) -> Option<(Subject, Fact)> {
        let catalog = &self.snapshot.catalog;
        match wish {
            Wish::Leave(node) | Wish::Remove(node) | Wish::Replace { gone: node, .. } => {
                let mut facts = catalog.node(node)?.clone();
                facts.wants_to_join = false;
                Some((Subject::Node(node.clone()), Fact::Node(facts)))
            }
            Wish::Cancel => {
                let mut policy = catalog.policy();
                policy.auto_join = false;
                Some((Subject::Policy, Fact::Policy(policy)))
            }
            Wish::Join(_) | Wish::Resize { .. } => None,
        }
    }

    /// Records a shard's progress with a partition in this change.
    pub fn on_moved(
        &mut self,
        now: Now,
        change: ChangeId,
        partition: PartitionId,
        stage: PartitionStage,
    ) {
        self.now = now;
        let moved = (change, partition, stage);
        // A shard says again that nothing is left whenever it is asked for again.
        if stage != PartitionStage::Drained || !self.moved.contains(&moved) {
            self.moved.push(moved);
        }
        let at = now.monotonic.after(PROGRESS_INTERVAL_MS);
        self.timers.progress.get_or_insert(at);
    }

    /// Records a shard's progress with a bucket whose N, R or W changed.
    pub fn on_reported(&mut self, now: Now, report: BucketReport, (shard, shards): (u16, u16)) {
        self.now = now;
        let said = self.reported.entry(report.clone()).or_default();
        said.insert(shard);
        if said.len() >= usize::from(shards) {
            self.reported.remove(&report);
            if !self.reports.contains(&report) {
                self.reports.push(report);
            }
            let at = now.monotonic.after(PROGRESS_INTERVAL_MS);
            self.timers.progress.get_or_insert(at);
        }
    }

    /// Replaces the list of peers that this node's shards cannot reach.
    pub fn on_suspects(&mut self, now: Now, suspects: Vec<Suspicion>) {
        self.now = now;
        let me = self.identity.me.clone();
        self.opinions.note(me, suspects.clone(), now.monotonic);
        self.suspects = suspects.into_iter().collect();
    }

    /// The suspected nodes by name, each with its observers and the milliseconds without contact.
    pub fn suspected(&self, now: Now) -> BTreeMap<NodeId, Vec<Suspicion>> {
        self.opinions.all(now.monotonic)
    }

    /// A node that the configuration names as a seed is reachable (4.8.2).
    pub fn on_seed(&mut self, now: Now, seed: NodeId, effects: &mut Vec<MembershipEffect>) {
        self.now = now;
        self.seeds.insert(seed.clone());
        if !self.has_cluster() {
            self.knock_at(seed, effects);
        }
    }

    /// A node is reachable: it is asked for news at once, so that one that has just started need not wait for a round.
    pub fn on_met(&mut self, now: Now, node: NodeId, effects: &mut Vec<MembershipEffect>) {
        self.now = now;
        if self.has_cluster() && self.knows(&node) {
            let gossip = self.digest(false);
            effects.push(MembershipEffect::Send { to: node, gossip });
        }
    }

    /// Shows the token to a node that may not have heard of this one.
    pub(super) fn knock_at(&self, to: NodeId, effects: &mut Vec<MembershipEffect>) {
        let Some(token) = self.identity.token.clone() else {
            return;
        };
        let facts = match self.snapshot.catalog.node(&self.identity.me) {
            // A node that has left does not ask to join again.
            Some(known) => known.clone(),
            None => NodeFacts {
                wants_to_join: true,
                ..self.identity.facts.clone()
            },
        };
        let gossip = Gossip::Knock { facts, token };
        effects.push(MembershipEffect::Send { to, gossip });
    }

    pub fn on_gossip(
        &mut self,
        now: Now,
        from: NodeId,
        gossip: Gossip,
        effects: &mut Vec<MembershipEffect>,
    ) {
        self.now = now;
        let is_known = self.knows(&from);
        match gossip {
            Gossip::Knock { facts, token } => self.on_knock(from, facts, &token, effects),
            Gossip::Refused { why } => {
                effects.push(MembershipEffect::Stranger(format!(
                    "{from} does not let this node in: {why}"
                )));
                if self.has_cluster() && is_known {
                    self.forgetful.insert(from); // Retried next round, so that two nodes do not refuse each other endlessly.
                }
            }
            _ if !is_known && !self.has_knocked(&from) => {
                self.refuse(from, "it has not heard of you", effects);
            }
            Gossip::Digest {
                hash,
                suspects,
                is_answer,
            } => {
                self.hear(&from, hash);
                if is_known {
                    self.opinions.note(from.clone(), suspects, now.monotonic);
                }
                if hash == self.snapshot.hash {
                    self.ask_electorates(Some(&from), effects); // It may have differed when it was asked.
                }
                if !is_answer {
                    self.answer_digest(from, hash, effects);
                }
            }
            Gossip::Rows { rows, hash, reply } => self.on_rows(from, rows, hash, reply, effects),
            Gossip::Question { request_id, hash } => {
                self.hear(&from, hash);
                let gossip = match hash == self.snapshot.hash {
                    true => Gossip::Agreed { request_id },
                    false => self.rows(None, Reply::Rows),
                };
                effects.push(MembershipEffect::Send { to: from, gossip });
            }
            Gossip::Agreed { request_id } if is_known => self.on_agreed(from, request_id),
            Gossip::Agreed { .. } | Gossip::Ledger { .. } => {}
        }
        self.note_agreement(effects);
        self.decide_proposals(effects);
        self.tell_end(effects);
    }

    /// A new node trusts its configured seeds; any other node trusts the participating nodes.
    fn knows(&self, node: &NodeId) -> bool {
        match self.has_cluster() {
            true => self.snapshot.is_heard(node),
            false => self.seeds.contains(node),
        }
    }

    /// Whether a node has shown the token, or was a member: it is sent the cluster's state, so that it can join.
    fn has_knocked(&self, node: &NodeId) -> bool {
        self.has_cluster() && self.snapshot.catalog.node(node).is_some()
    }

    /// The rows accepted from a non-participating node: normally only its rows about itself.
    ///
    /// All rows are accepted if this node may be the outdated one: they show the sender, which has presented the token, as a
    /// member under a later change. That claim is trusted if the token alone would make it a member, or if all known nodes have
    /// been silent for a while. A node known here to have left is never trusted to be back: the members will report that.
    fn rows_of_outsider(&self, from: &NodeId, incoming: Catalog) -> Catalog {
        let Snapshot {
            catalog, placement, ..
        } = &*self.snapshot;
        let members = incoming.change().map_or(&[][..], |change| &change.members);
        let is_member = members.iter().any(|member| member.id == *from);
        let is_later = is_member && incoming.has_later_change(catalog);
        let policy = catalog.policy();
        let joins_freely = policy.auto_join && !policy.paused;
        let may_be_back = !placement.has_departed(from) && (joins_freely || self.is_cut_off());
        match is_later && may_be_back {
            true => incoming,
            false => {
                // With a disk of its own that has left: it brings nothing back.
                let known = catalog.departures_of(from).count();
                incoming.said_by(from, DEPARTURES_OF_OUTSIDER_MAX.saturating_sub(known))
            }
        }
    }

    /// If the members do not accept this node's edits: a member's catalog to replace the local one, keeping only this node's rows
    /// about itself. Merged catalogs would differ for ever in the rows that the members reject. None: merge as usual.
    fn yielded(&self, from: &NodeId, incoming: &Catalog, theirs: u64) -> Option<Catalog> {
        let Snapshot {
            catalog, placement, ..
        } = &*self.snapshot;
        let me = &self.identity.me;
        let is_of_member = placement.nodes().binary_search(from).is_ok();
        if self.snapshot.is_heard(me) || !is_of_member {
            return None;
        }
        // An earlier change is accepted if this node is outside the cluster under it too: disks may have lost the later one, and
        // the members accept it only from each other. A catalog in which this node takes part, under an earlier change or with
        // less progress of the same one, may be out of date.
        if !incoming.has_later_change(catalog) && self.would_be_heard(incoming) {
            return None;
        }
        let is_whole = incoming.hash() == theirs;
        let mut yielded = incoming.clone();
        let is_merged = yielded.merge(catalog.said_by(me, usize::MAX)).is_ok();
        (is_whole && is_merged).then_some(yielded)
    }

    /// Whether this node's messages would be accepted under another catalog.
    fn would_be_heard(&self, catalog: &Catalog) -> bool {
        let placement = Arc::new(placement_of(catalog, &self.identity, None));
        let snapshot = Snapshot::of(catalog.clone(), placement, self.identity.facts.disk);
        snapshot.is_heard(&self.identity.me)
    }

    /// Whether all other participating nodes have been silent for the lifetime of an opinion.
    fn is_cut_off(&self) -> bool {
        let now = self.now.monotonic;
        let is_lately = |at: Millis| now.since(at) <= OPINION_LIFE_MS;
        let mut others = self.snapshot.placement.nodes().iter();
        let is_heard = |node: &NodeId| {
            let heard = self.heard.get(node);
            *node != self.identity.me && heard.is_some_and(|(_, at)| is_lately(*at))
        };
        !is_lately(self.since) && !others.any(is_heard)
    }

    pub(super) fn hear(&mut self, from: &NodeId, hash: u64) {
        let at = self.now.monotonic;
        self.heard.insert(from.clone(), (hash, at));
    }

    fn answer_digest(&mut self, to: NodeId, theirs: u64, effects: &mut Vec<MembershipEffect>) {
        let gossip = match theirs == self.snapshot.hash {
            true => self.digest(true),
            false => self.rows(None, Reply::Rows),
        };
        effects.push(MembershipEffect::Send { to, gossip });
    }

    fn on_rows(
        &mut self,
        from: NodeId,
        rows: Bytes,
        theirs: u64,
        reply: Reply,
        effects: &mut Vec<MembershipEffect>,
    ) {
        let incoming = match Catalog::decode(rows) {
            Ok(incoming) => incoming,
            Err(error) => {
                let what = format!("metadata rows from {from} were rejected: they {error}");
                return effects.push(MembershipEffect::Stranger(what));
            }
        };
        let incoming = match self.knows(&from) {
            true => incoming,
            false => self.rows_of_outsider(&from, incoming),
        };
        let (incoming, beyond) = incoming.within_reach_of(&self.snapshot.catalog);
        if let Some(subject) = beyond.first() {
            effects.push(MembershipEffect::Stranger(format!(
                "an update of {subject} from {from} was rejected: its edit count is implausibly \
                 high"
            )));
        }
        self.settle_rival_disks(&incoming, effects);
        let catalog = &self.snapshot.catalog;
        let overruled = catalog.overruled_edits(&incoming, &self.identity.me);
        let yielded = self.yielded(&from, &incoming, theirs);
        let merged = match yielded {
            Some(yielded) => {
                self.journal.start_over();
                Ok(Some(yielded).filter(|yielded| yielded != &**catalog))
            }
            None => catalog.merged(&incoming),
        };
        if let Err(error) = &merged {
            let what = format!("metadata rows from {from} were not merged: {error}");
            effects.push(MembershipEffect::Stranger(what));
        }
        if let Ok(Some(catalog)) = merged {
            for (subject, by) in overruled {
                let what = format!(
                    "the edit of {subject} that was made here was overruled by one that {by} made \
                     at the same time; check the result and edit it again"
                );
                effects.push(MembershipEffect::Overruled(what));
            }
            self.adopt(catalog, effects);
            if !self.moved.is_empty() || !self.reports.is_empty() {
                // A row from an earlier process of this node may have replaced the progress reported since.
                let at = self.now.monotonic.after(PROGRESS_INTERVAL_MS);
                self.timers.progress.get_or_insert(at);
            }
        }
        self.hear(&from, theirs);
        let is_equal = theirs == self.snapshot.hash;
        let gossip = match reply {
            Reply::Nothing => return,
            Reply::Difference if !is_equal => self.rows(None, Reply::Rows),
            Reply::Rows if !is_equal => self.rows(None, Reply::Hash),
            Reply::Difference | Reply::Rows | Reply::Hash => self.digest(true),
        };
        effects.push(MembershipEffect::Send { to: from, gossip });
    }

    fn on_knock(
        &mut self,
        from: NodeId,
        facts: NodeFacts,
        token: &[u8],
        effects: &mut Vec<MembershipEffect>,
    ) {
        let admits = self
            .identity
            .token
            .as_ref()
            .is_some_and(|ours| is_equal(ours, token));
        if !admits {
            effects.push(MembershipEffect::Stranger(format!(
                "{from} wants to join without the token; ignored"
            )));
            return self.refuse(from, "the join token is not this cluster's", effects);
        }
        if !self.has_cluster() {
            return; // It waits to be let in itself.
        }
        if self.snapshot.catalog.node(&from) != Some(&facts) {
            let rows = vec![(Subject::Node(from.clone()), Fact::Node(facts))];
            if let Err(error) = self.edit(self.now, rows, effects) {
                return self.refuse(from, &error.to_string(), effects);
            }
        }
        let gossip = self.rows(None, Reply::Hash);
        effects.push(MembershipEffect::Send { to: from, gossip });
    }

    fn refuse(&self, to: NodeId, why: &str, effects: &mut Vec<MembershipEffect>) {
        let why = why.to_owned();
        let gossip = Gossip::Refused { why };
        effects.push(MembershipEffect::Send { to, gossip });
    }
}

/// Compares two secrets in a time that does not depend on where they differ.
fn is_equal(ours: &[u8], theirs: &[u8]) -> bool {
    let differing = ours.iter().zip(theirs).fold(0, |sum, (a, b)| sum | (a ^ b));
    ours.len() == theirs.len() && differing == 0
}
