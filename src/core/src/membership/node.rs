//! The membership state machine of one node: keeps its catalog, gossips, commits membership changes, follows the policy.
//!
//! Dynamo 4.8. One per node, beside the shards; it receives time and messages, and returns what is to be sent and stored. Moves
//! no data: the shards do, and report their progress to it.
//!
//! Invariant: each component owns its state; this file only passes inputs to them.

use super::context::MembershipContext;
use super::departures::Departures;
use super::failures::Failures;
use super::gossip::{Gossip, Reply};
use super::joining::Joining;
use super::opinions::Suspicion;
use super::plan::{ChangePlan, PlanError, Requester, Wish};
use super::policy::PolicyView;
use super::policy::decide;
use super::progress::{BucketReport, Progress};
use super::proposals::Proposals;
use super::rounds::Rounds;
use super::snapshot::{
    CommitError, MembershipEffect, NodeIdentity, PartitionStage, ProposalId, Snapshot,
};
use super::{commit, departures, introduction, joining, merging, rounds};
use crate::limits::{POLICY_INTERVAL_MS, STANDSTILL_MS};
use crate::metadata::catalog::{Catalog, EditError};
use crate::metadata::departure::DiskId;
use crate::metadata::journal::{CatalogJournal, StoredItem};
use crate::metadata::row::{Fact, Subject};
use crate::names::{Millis, NodeId, Now};
use crate::ring::change::ChangeId;
use crate::ring::partition::PartitionId;
use bytes::Bytes;
use std::collections::BTreeMap;
use std::sync::Arc;

/// The membership state machine of one node.
#[derive(Debug)]
pub struct MembershipNode {
    cx: MembershipContext,
    rounds: Rounds,
    failures: Failures,
    joining: Joining,
    proposals: Proposals,
    progress: Progress,
    departures: Departures,
    policy_due: Millis,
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
        Self {
            cx: MembershipContext::new(identity, (journal, catalog), seed, now),
            rounds: Rounds::new(seed, now.monotonic),
            failures: Failures::default(),
            joining: Joining::default(),
            proposals: Proposals::new(seed),
            progress: Progress::default(),
            departures: Departures::default(),
            policy_due: now.monotonic.after(POLICY_INTERVAL_MS),
        }
    }

    pub fn snapshot(&self) -> &Arc<Snapshot> {
        self.cx.snapshot()
    }

    /// The items to store at a clean shutdown, so that an earlier release finds the whole catalog.
    pub fn last_items(&mut self) -> Vec<StoredItem> {
        self.cx.last_items()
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
        [self.proposals.next_deadline(), self.cx.progress_due()]
            .into_iter()
            .flatten()
            .fold(self.rounds.due().min(self.policy_due), Millis::min)
    }

    /// Participating nodes whose last reported catalog equals this node's, this node included.
    pub fn agreeing(&self) -> usize {
        let agreeing = self.cx.heard().having(self.snapshot().hash);
        1 + agreeing.filter(|node| self.knows(node)).count()
    }

    /// The suspected nodes by name, each with its observers and the milliseconds without contact.
    pub fn suspected(&self, now: Now) -> BTreeMap<NodeId, Vec<Suspicion>> {
        self.failures.opinions().all(now.monotonic)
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

    /// Edits rows locally and sends them to all nodes.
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

    /// Replaces the list of peers that this node's shards cannot reach.
    pub fn on_suspects(&mut self, now: Now, suspects: Vec<Suspicion>) {
        self.cx.set_time(now);
        self.failures.on_suspects(&self.cx, suspects);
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
            let gossip = self.digest(false);
            effects.push(MembershipEffect::Send { to: node, gossip });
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
                self.cx.hear(&from, hash);
                if is_known {
                    self.failures.on_opinion(&self.cx, from.clone(), suspects);
                }
                if hash == self.snapshot().hash {
                    self.proposals
                        .ask_electorates(&self.cx, Some(&from), effects); // It may have differed when it was asked.
                }
                if !is_answer {
                    self.answer_digest(from, hash, effects);
                }
            }
            Gossip::Rows { rows, hash, reply } => self.on_rows(from, rows, hash, reply, effects),
            Gossip::Question { request_id, hash } => {
                self.cx.hear(&from, hash);
                let gossip = match hash == self.snapshot().hash {
                    true => Gossip::Agreed { request_id },
                    false => self.cx.rows(None, Reply::Rows),
                };
                effects.push(MembershipEffect::Send { to: from, gossip });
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

    fn digest(&self, is_answer: bool) -> Gossip {
        rounds::digest(&self.cx, &self.failures, is_answer)
    }

    fn answer_digest(&mut self, to: NodeId, theirs: u64, effects: &mut Vec<MembershipEffect>) {
        let gossip = match theirs == self.snapshot().hash {
            true => self.digest(true),
            false => self.cx.rows(None, Reply::Rows),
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
        self.merge(&from, incoming, theirs, effects);
        let is_equal = theirs == self.snapshot().hash;
        let gossip = match reply {
            Reply::Nothing => return,
            Reply::Difference if !is_equal => self.cx.rows(None, Reply::Rows),
            Reply::Rows if !is_equal => self.cx.rows(None, Reply::Hash),
            Reply::Difference | Reply::Rows | Reply::Hash => self.digest(true),
        };
        effects.push(MembershipEffect::Send { to: from, gossip });
    }

    fn merge(
        &mut self,
        from: &NodeId,
        mut incoming: Catalog,
        theirs: u64,
        effects: &mut Vec<MembershipEffect>,
    ) {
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
        self.joining.on_round(&self.cx, effects);
        self.rounds.run(&mut self.cx, &self.failures, effects);
        self.proposals.ask_electorates(&self.cx, None, effects);
    }

    fn follow_policy(&mut self, effects: &mut Vec<MembershipEffect>) {
        departures::give_up_silent_leavers(&mut self.cx, &mut self.failures, effects);
        let ready = self.joining.ready(&self.cx);
        let suspects = self.failures.suspects();
        let Snapshot {
            catalog, placement, ..
        } = &**self.snapshot();
        let wish = decide(&PolicyView {
            me: self.cx.me(),
            catalog,
            placement,
            opinions: self.failures.opinions(),
            suspects: &suspects,
            ready: &ready,
            now: self.cx.now().monotonic,
        });
        let Some(wish) = wish else { return };
        if self.proposals.is_proposed(&wish) {
            return;
        }
        if let Err(error) = self.propose(self.cx.now(), &wish, None, false, effects) {
            effects.push(MembershipEffect::Tell(format!(
                "the policy asks to {wish}, but {error}"
            )));
        }
    }
}
