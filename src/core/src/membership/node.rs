//! The membership state machine of one node: keeps its catalog, gossips, commits membership changes, follows the policy.
//!
//! Dynamo 4.8. One per node, beside the shards; it receives time and messages, and returns what is to be sent and stored. Moves
//! no data: the shards do, and report their progress to it.
//!
//! Invariant: each component owns its state; this file passes inputs to them, and chooses the answer to a message.

use super::blockers::SickNodes;
use super::context::MembershipContext;
use super::departures::Departures;
use super::difference::{self, Difference};
use super::failures::Failures;
use super::gossip::{Gossip, GossipRound, Reply};
use super::joining::Joining;
use super::memo::{MembershipMemo, NoMemo};
use super::opinions::Suspicion;
use super::plan::{ChangePlan, PlanError, Requester, Wish};
use super::policy::{PolicyHold, PolicyView, RemovalForecast, decide};
use super::progress::{BucketReport, Progress};
use super::proposals::Proposals;
use super::pulls::Pulls;
use super::rounds::{GossipRounds, RoundPurpose};
use super::snapshot::{
    CommitError, MembershipEffect, NodeIdentity, PartitionStage, ProposalId, Snapshot,
};
use super::{commit, departures, introduction, joining, merging};
use super::{founding, refill};
use crate::codec::DecodeError;
use crate::health::Ability;
use crate::limits::{POLICY_INTERVAL_MS, STANDSTILL_MS};
use crate::metadata::catalog::{Catalog, EditError};
use crate::metadata::departure::DiskId;
use crate::metadata::journal::CatalogJournal;
use crate::metadata::row::{Fact, Subject};
use crate::names::{Millis, NodeId, Now};
use crate::ring::change::ChangeId;
use crate::ring::partition::PartitionId;
use crate::ring::refill::{RefillCause, Refilled};
use bytes::Bytes;
use std::collections::BTreeMap;
use std::sync::Arc;

/// The membership state machine of one node.
#[derive(Debug)]
pub struct MembershipNode {
    cx: MembershipContext,
    rounds: GossipRounds,
    pulls: Pulls,
    failures: Failures,
    joining: Joining,
    proposals: Proposals,
    progress: Progress,
    departures: Departures,
    policy_due: Millis,
    several_away_at: Option<Millis>,
    hold: Option<PolicyHold>,
    forecast: RemovalForecast,
}

impl MembershipNode {
    /// With the catalog that the disk holds, or the first of a cluster, or an empty one.
    pub fn new(identity: NodeIdentity, catalog: Catalog, seed: u64, now: Now) -> Self {
        Self::with_journal(identity, (CatalogJournal::default(), catalog), seed, now)
    }

    /// The same, with the known layout of the catalog on disk.
    pub fn with_journal(
        identity: NodeIdentity,
        stored: (CatalogJournal, Catalog),
        seed: u64,
        now: Now,
    ) -> Self {
        Self::with_memo(identity, stored, seed, now, Arc::new(NoMemo))
    }

    /// The same, for one of many nodes in a process.
    pub fn with_memo(
        identity: NodeIdentity,
        stored: (CatalogJournal, Catalog),
        seed: u64,
        now: Now,
        memo: Arc<dyn MembershipMemo>,
    ) -> Self {
        Self {
            cx: MembershipContext::new(identity, stored, seed, now, memo),
            pulls: Pulls::new(now.monotonic),
            rounds: GossipRounds::new(seed, now.monotonic),
            failures: Failures::default(),
            joining: Joining::default(),
            proposals: Proposals::new(seed),
            progress: Progress::default(),
            departures: Departures::default(),
            several_away_at: None,
            hold: None,
            forecast: RemovalForecast::default(),
            policy_due: now.monotonic.after(POLICY_INTERVAL_MS),
        }
    }

    pub fn snapshot(&self) -> &Arc<Snapshot> {
        self.cx.snapshot()
    }

    /// Whether the node knows a cluster, as a member or not.
    pub fn has_cluster(&self) -> bool {
        self.cx.has_cluster()
    }

    /// Checks that the members accept this node's edits. Otherwise no change may be acknowledged: it would apply only on this
    /// node, permanently (law 13).
    pub fn check_heard(&self) -> Result<(), CommitError> {
        self.cx.check_heard()
    }

    /// Whether members that give copies away wait until this node knows of it.
    pub fn takes_part(&self) -> bool {
        self.cx.takes_part()
    }

    /// Whether this node has left and still has to hand over what it holds, or has departed with it.
    pub fn has_left(&self) -> bool {
        departures::has_left(&self.cx)
    }

    /// When `tick` is due.
    pub fn next_deadline(&self) -> Millis {
        [
            self.proposals.next_deadline(),
            self.cx.progress_due(),
            self.pulls.due(&self.cx),
            self.rounds.announcement_due(&self.cx),
        ]
        .into_iter()
        .flatten()
        .fold(self.rounds.due().min(self.policy_due), Millis::min)
    }

    /// Participating nodes whose last reported catalog equals this node's, this node included.
    pub fn agreeing(&self) -> usize {
        if self.cx.is_sparse() {
            let is_counted = self
                .snapshot()
                .placement
                .nodes()
                .binary_search(self.cx.me())
                .is_ok();
            return self.cx.holders().count() + usize::from(!is_counted);
        }
        let agreeing = self.cx.heard().having(self.snapshot().hash);
        1 + agreeing.filter(|node| self.knows(node)).count()
    }

    /// The suspected nodes by name, each with its observers and the milliseconds without contact.
    pub fn suspected(&self, now: Now) -> BTreeMap<NodeId, Vec<Suspicion>> {
        self.failures.suspected(now.monotonic)
    }

    /// Publishes this node's current address if the catalog has a different one.
    pub fn introduce(
        &mut self,
        now: Now,
        effects: &mut Vec<MembershipEffect>,
    ) -> Result<(), EditError> {
        self.cx.set_time(now);
        introduction::introduce(&mut self.cx, effects)
    }

    /// Edits rows locally, and lets the other nodes know.
    pub fn edit(
        &mut self,
        now: Now,
        rows: Vec<(Subject, Fact)>,
        effects: &mut Vec<MembershipEffect>,
    ) -> Result<(), EditError> {
        self.cx.set_time(now);
        self.cx.edit(rows, effects)
    }

    /// Plans a change and computes its cost.
    pub fn plan(&self, wish: &Wish, asked: Requester) -> Result<ChangePlan, PlanError> {
        self.cx.plan(wish, asked)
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
        self.cx.set_time(now);
        let id = self
            .proposals
            .propose(&self.cx, wish, expected, force, effects)?;
        self.proposals
            .decide(&mut self.cx, &mut self.progress, effects);
        Ok(id)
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
        self.cx.set_time(now);
        let asked = commit::requester(&self.cx, force, !force);
        commit::commit(
            &mut self.cx,
            &mut self.progress,
            wish,
            expected,
            asked,
            effects,
        )
    }

    /// Records a shard's progress with a partition in this change.
    pub fn on_moved(
        &mut self,
        now: Now,
        change: ChangeId,
        partition: PartitionId,
        stage: PartitionStage,
    ) {
        self.cx.set_time(now);
        self.progress
            .on_moved(&mut self.cx, change, partition, stage);
    }

    /// Records a shard's progress with a bucket whose N, R or W changed.
    pub fn on_reported(&mut self, now: Now, report: BucketReport, (shard, shards): (u16, u16)) {
        self.cx.set_time(now);
        self.progress
            .on_reported(&mut self.cx, report, (shard, shards));
    }

    /// Records a shard's progress with this node's refill.
    pub fn on_refilled(&mut self, now: Now, report: Refilled) {
        self.cx.set_time(now);
        self.progress.on_refilled(&mut self.cx, report);
    }

    /// This node's disk went backwards, and has to be refilled.
    pub fn on_lost_writes(
        &mut self,
        now: Now,
        cause: RefillCause,
        effects: &mut Vec<MembershipEffect>,
    ) {
        self.cx.set_time(now);
        refill::begin(&mut self.cx, cause, effects);
    }

    /// Lets the owners of lost partitions go on with what they have between them.
    pub fn accept_loss(
        &mut self,
        now: Now,
        effects: &mut Vec<MembershipEffect>,
    ) -> Result<(), CommitError> {
        self.cx.set_time(now);
        self.cx.check_heard()?;
        refill::accept_loss(&mut self.cx, effects);
        Ok(())
    }

    /// Why the policy does not replace a member that is overdue.
    pub fn policy_hold(&self) -> Option<&PolicyHold> {
        self.hold.as_ref()
    }

    /// Replaces the list of peers that this node's shards cannot reach.
    pub fn on_suspects(&mut self, now: Now, suspects: Vec<Suspicion>) {
        self.cx.set_time(now);
        self.failures.on_suspects(&self.cx, suspects);
        self.cx.unreachable = self.failures.suspects();
    }

    /// Replaces the list of sick nodes, which may include this one.
    pub fn on_health(&mut self, sick: SickNodes) {
        self.cx.sick = sick;
    }

    /// A node that the configuration names as a seed is reachable (4.8.2).
    pub fn on_seed(&mut self, now: Now, seed: NodeId, effects: &mut Vec<MembershipEffect>) {
        self.cx.set_time(now);
        self.joining.on_seed(&self.cx, seed, effects);
    }

    /// A node is reachable: it is asked for news at once, so that one that has just started need not wait for a round.
    pub fn on_met(&mut self, now: Now, node: NodeId, effects: &mut Vec<MembershipEffect>) {
        self.cx.set_time(now);
        if self.has_cluster() && self.knows(&node) {
            self.send_hash(&node, RoundPurpose::Ask, effects);
        }
    }

    /// This node has left, and holds neither copies nor hints: its folder starts over with a new disk id.
    pub fn on_empty(&mut self, now: Now, effects: &mut Vec<MembershipEffect>) {
        self.cx.set_time(now);
        self.departures.on_empty(&mut self.cx, effects);
    }

    /// Handles gossip from a departed disk: informs the sender of its departure and ignores the message.
    pub fn on_departed(
        &mut self,
        now: Now,
        from: NodeId,
        disk: DiskId,
        effects: &mut Vec<MembershipEffect>,
    ) {
        self.cx.set_time(now);
        self.departures.on_departed(&self.cx, from, disk, effects);
    }

    /// Time has passed.
    pub fn tick(&mut self, now: Now, effects: &mut Vec<MembershipEffect>) {
        self.cx.set_time(now);
        let at = now.monotonic;
        // A pause of this process, or perhaps of the whole cluster, does not count as silence of its peers.
        let late_ms = at.since(self.rounds.due());
        if late_ms > STANDSTILL_MS {
            self.failures.on_standstill(late_ms, at);
            self.cx.on_standstill(late_ms);
        }
        self.progress.tick(&mut self.cx, effects);
        if self.rounds.due() <= at {
            self.run_round(effects);
        }
        if self.policy_due <= at {
            self.policy_due = at.after(POLICY_INTERVAL_MS);
            self.follow_policy(effects);
        }
        self.pulls.tick(&mut self.cx, effects);
        self.rounds.announce(&self.cx, &self.failures, effects);
        self.cx.note_agreement(effects);
        self.proposals
            .decide(&mut self.cx, &mut self.progress, effects);
    }

    pub fn on_gossip(
        &mut self,
        now: Now,
        from: NodeId,
        gossip: Gossip,
        effects: &mut Vec<MembershipEffect>,
    ) {
        self.cx.set_time(now);
        let is_known = self.knows(&from);
        self.failures.on_contact(&from);
        match gossip {
            Gossip::Knock { facts, token } => {
                joining::on_knock(&mut self.cx, from, facts, &token, effects)
            }
            Gossip::Refused { why } => self.joining.on_refused(&self.cx, from, &why, effects),
            _ if !is_known && !joining::has_knocked(&self.cx, &from) => {
                joining::refuse(from, "it has not heard of you", effects);
            }
            Gossip::Digest {
                hash,
                suspects,
                is_answer,
            } => {
                self.on_hash(&from, hash, suspects, effects);
                if !is_answer {
                    self.answer_digest(from, hash, effects);
                }
            }
            Gossip::Round(round) => self.on_round(from, round, effects),
            Gossip::Pull { hash, summary } => self.on_pull(from, hash, summary, effects),
            Gossip::Pulled { hash, difference } => self.on_pulled(from, hash, difference, effects),
            Gossip::Rows { rows, hash, reply } => self.on_rows(from, rows, hash, reply, effects),
            Gossip::Question { request_id, hash } => {
                self.on_question(from, request_id, hash, effects)
            }
            Gossip::Agreed { request_id } if is_known => self.proposals.on_agreed(from, request_id),
            Gossip::Agreed { .. } | Gossip::Ledger { .. } => {}
        }
        self.cx.note_agreement(effects);
        self.proposals
            .decide(&mut self.cx, &mut self.progress, effects);
        self.departures.tell_end(&self.cx, effects);
    }

    fn knows(&self, node: &NodeId) -> bool {
        self.joining.knows(&self.cx, node)
    }

    fn send_hash(
        &mut self,
        to: &NodeId,
        purpose: RoundPurpose,
        effects: &mut Vec<MembershipEffect>,
    ) {
        self.rounds
            .send(&self.cx, &self.failures, to, purpose, effects);
    }

    fn send_catalog(&self, to: NodeId, reply: Reply, effects: &mut Vec<MembershipEffect>) {
        let gossip = self.cx.rows(None, reply);
        effects.push(MembershipEffect::Send { to, gossip });
    }

    fn on_hash(
        &mut self,
        from: &NodeId,
        hash: u64,
        suspects: Vec<Suspicion>,
        effects: &mut Vec<MembershipEffect>,
    ) {
        self.cx.hear(from, hash);
        if self.knows(from) {
            self.failures.on_opinion(&self.cx, from.clone(), suspects);
        }
        if hash == self.snapshot().hash {
            // It may have differed when it was asked.
            self.proposals
                .ask_electorates(&self.cx, Some(from), effects);
        }
    }

    fn answer_digest(&mut self, to: NodeId, theirs: u64, effects: &mut Vec<MembershipEffect>) {
        if theirs == self.snapshot().hash {
            self.send_hash(&to, RoundPurpose::Tell, effects);
        } else {
            self.send_catalog(to, Reply::Rows, effects);
        }
    }

    fn on_round(&mut self, from: NodeId, round: GossipRound, effects: &mut Vec<MembershipEffect>) {
        let purpose = if round.suspects.is_empty() {
            RoundPurpose::Tell
        } else {
            RoundPurpose::Vote
        };
        self.on_hash(&from, round.hash, round.suspects, effects);
        if self.cx.is_sparse() && self.knows(&from) {
            self.cx.hear_of_holders(round.hash, round.holders);
            self.failures.on_reports(&self.cx, round.reports);
        }
        self.pulls.on_hash(&self.cx, &from, round.hash, effects);
        if round.is_answer {
            return;
        }
        if self.cx.pulls_with(&from) {
            self.send_hash(&from, purpose, effects);
        } else {
            self.answer_digest(from, round.hash, effects);
        }
    }

    fn on_question(
        &mut self,
        from: NodeId,
        request_id: u64,
        theirs: u64,
        effects: &mut Vec<MembershipEffect>,
    ) {
        self.cx.hear(&from, theirs);
        if theirs == self.snapshot().hash {
            effects.push(MembershipEffect::Send {
                to: from,
                gossip: Gossip::Agreed { request_id },
            });
        } else if self.cx.is_sparse() && self.cx.pulls_with(&from) {
            self.send_hash(&from, RoundPurpose::Tell, effects);
            self.pulls.on_hash(&self.cx, &from, theirs, effects);
        } else {
            // The proposal has a deadline, and this takes the fewest round trips.
            self.send_catalog(from, Reply::Rows, effects);
        }
    }

    fn on_pull(
        &mut self,
        from: NodeId,
        theirs: u64,
        summary: Bytes,
        effects: &mut Vec<MembershipEffect>,
    ) {
        let difference = match difference::answer(self.snapshot(), summary) {
            Ok(difference) => difference,
            Err(error) => return effects.push(rejection(&from, &error)),
        };
        let gossip = Gossip::Pulled {
            hash: self.snapshot().hash,
            difference,
        };
        effects.push(MembershipEffect::Send {
            to: from.clone(),
            gossip,
        });
        self.cx.hear(&from, theirs);
        self.pulls.on_hash(&self.cx, &from, theirs, effects);
    }

    fn on_pulled(
        &mut self,
        from: NodeId,
        theirs: u64,
        difference: Bytes,
        effects: &mut Vec<MembershipEffect>,
    ) {
        if !self.has_cluster() {
            return; // An earlier process pulled, with a catalog that is lost.
        }
        let hash = self.snapshot().hash;
        match Difference::decode(difference, self.snapshot(), self.cx.memo()) {
            Ok(Difference::Groups(groups)) => {
                let summary = difference::summary(self.snapshot(), Some(groups));
                return effects.push(MembershipEffect::Send {
                    to: from,
                    gossip: Gossip::Pull { hash, summary },
                });
            }
            Ok(Difference::Rows(rows)) => self.merge(&from, *rows, theirs, effects),
            Err(error) => effects.push(rejection(&from, &error)),
        }
        self.pulls.on_answer(&self.cx, &from);
        if self.snapshot().hash != hash {
            self.send_hash(&from, RoundPurpose::Tell, effects);
        }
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
            Err(error) => return effects.push(rejection(&from, &error)),
        };
        self.merge(&from, incoming, theirs, effects);
        let is_equal = theirs == self.snapshot().hash;
        match reply {
            Reply::Nothing => {}
            Reply::Difference if !is_equal => self.send_catalog(from, Reply::Rows, effects),
            Reply::Rows if !is_equal => self.send_catalog(from, Reply::Hash, effects),
            Reply::Difference | Reply::Rows | Reply::Hash => {
                self.send_hash(&from, RoundPurpose::Tell, effects);
                self.pulls.on_hash(&self.cx, &from, theirs, effects);
            }
        }
    }

    fn merge(
        &mut self,
        from: &NodeId,
        mut incoming: Catalog,
        theirs: u64,
        effects: &mut Vec<MembershipEffect>,
    ) {
        if founding::is_foreign(&self.snapshot().catalog, &incoming) {
            return founding::on_foreign(&mut self.cx, from, &incoming, theirs, effects);
        }
        if !founding::accepts(&self.cx, from, &incoming, theirs, effects) {
            return;
        }
        if !self.knows(from) {
            incoming = merging::rows_of_outsider(&self.cx, from, incoming);
        }
        if merging::merge(&mut self.cx, from, incoming, theirs, effects) {
            self.progress.on_merged(&mut self.cx);
        }
        self.cx.hear(from, theirs);
    }

    fn run_round(&mut self, effects: &mut Vec<MembershipEffect>) {
        if self.has_cluster()
            && let Err(error) = introduction::introduce_again(&mut self.cx, effects)
        {
            effects.push(MembershipEffect::Tell(format!(
                "this node cannot announce itself: {error}"
            )));
        }
        self.progress.advance_refill(&mut self.cx, effects);
        self.cx.forget_earlier_quorum(effects);
        self.joining.on_round(&self.cx, effects);
        self.rounds.run(&mut self.cx, &mut self.failures, effects);
        self.proposals.ask_electorates(&self.cx, None, effects);
    }

    fn follow_policy(&mut self, effects: &mut Vec<MembershipEffect>) {
        departures::give_up_silent_leavers(&mut self.cx, &mut self.failures, effects);
        let mut ready = self.joining.ready(&self.cx);
        ready.retain(|node| {
            self.cx
                .sick
                .get(node)
                .is_none_or(|health| health.can(Ability::Store))
        });
        if self.cx.unreachable.len() > 1 {
            self.several_away_at = Some(self.cx.now().monotonic);
        }
        let Snapshot {
            catalog, placement, ..
        } = &**self.cx.snapshot();
        let view = PolicyView {
            me: self.cx.me(),
            catalog,
            placement,
            opinions: self.failures.opinions(),
            unreachable: &self.cx.unreachable,
            several_away_at: self.several_away_at,
            sick: &self.cx.sick,
            ready: &ready,
            is_gathering: self.joining.is_gathering(self.cx.now().monotonic),
            now: self.cx.now().monotonic,
        };
        if self.cx.is_sparse() && view.is_first() {
            self.rounds.poll(&self.cx, &self.failures, effects);
        }
        let hold = match decide(&view, &mut self.forecast) {
            Ok(Some(wish)) if !self.proposals.is_proposed(&wish) => {
                self.propose_by_policy(&wish, effects)
            }
            Ok(_) => None,
            Err(hold) => Some(hold),
        };
        if hold != self.hold {
            effects.extend(
                hold.iter()
                    .map(|hold| MembershipEffect::Warn(hold.to_string())),
            );
            self.hold = hold;
        }
    }

    fn propose_by_policy(
        &mut self,
        wish: &Wish,
        effects: &mut Vec<MembershipEffect>,
    ) -> Option<PolicyHold> {
        let error = self
            .proposals
            .propose_by_policy(&self.cx, wish, effects)
            .err()?;
        let Some(node) = wish.given_up().pop().cloned() else {
            effects.push(MembershipEffect::Tell(format!(
                "the policy asks to {wish}, but {error}"
            )));
            return None;
        };
        Some(PolicyHold::new(node, error.to_string()))
    }
}

fn rejection(from: &NodeId, error: &DecodeError) -> MembershipEffect {
    MembershipEffect::Stranger(format!(
        "metadata rows from {from} were rejected: they {error}"
    ))
}
