//! The periodic work of a membership node: gossip rounds, the policy, and progress reports (Dynamo 4.8.1, 4.8.2).
//!
//! Invariant: a tick sets every timer that is due to a later time.

use super::gossip::{Gossip, Reply};
use super::node::MembershipNode;
use super::policy::{PolicyView, decide};
use super::snapshot::{MembershipEffect, PartitionStage, Snapshot, placement_of};
use crate::bucket::Properties;
use crate::limits::{
    GOSSIP_INTERVAL_MS, JOIN_DELAY_MS, OPINION_LIFE_MS, POLICY_INTERVAL_MS, PROGRESS_INTERVAL_MS,
    STANDSTILL_MS,
};
use crate::metadata::catalog::Catalog;
use crate::metadata::row::{Fact, Subject};
use crate::names::{NodeId, Now};
use crate::ring::change::{ChangeId, ChangeProgress};
use crate::ring::partition_set::PartitionSet;
use std::collections::BTreeSet;
use std::sync::Arc;

impl MembershipNode {
    /// Time has passed.
    pub fn tick(&mut self, now: Now, effects: &mut Vec<MembershipEffect>) {
        self.now = now;
        let at = now.monotonic;
        let late_ms = at.since(self.timers.gossip);
        if late_ms > STANDSTILL_MS {
            self.on_standstill(late_ms);
        }
        if self.timers.progress.is_some_and(|due| due <= at) {
            self.timers.progress = None;
            self.forget_closed_reports();
            // Edits of a non-participating node are not accepted; its admission sets the timer again.
            if self.check_heard().is_ok() {
                self.tell_progress(effects);
                self.tell_reports(effects);
            }
        }
        if self.timers.gossip <= at {
            self.timers.gossip = at.after(GOSSIP_INTERVAL_MS);
            self.gossip(effects);
            self.ask_electorates(None, effects);
        }
        if self.timers.policy <= at {
            self.timers.policy = at.after(POLICY_INTERVAL_MS);
            self.follow_policy(effects);
        }
        self.note_agreement(effects);
        self.decide_proposals(effects);
    }

    /// Handles a pause of this process, or perhaps of the whole cluster: the pause does not count as silence of its peers.
    fn on_standstill(&mut self, late_ms: u64) {
        let now = self.now.monotonic;
        self.opinions.on_standstill(late_ms, now);
        self.since = self.since.after(late_ms).min(now);
        for (_, heard_at) in self.heard.values_mut() {
            *heard_at = heard_at.after(late_ms).min(now);
        }
    }

    fn gossip(&mut self, effects: &mut Vec<MembershipEffect>) {
        if !self.has_cluster() {
            for seed in self.seeds.clone() {
                self.knock_at(seed, effects);
            }
            return;
        }
        let introduced = self.introduce_again(effects);
        if let Err(error) = introduced {
            effects.push(MembershipEffect::Tell(format!(
                "this node cannot announce itself: {error}"
            )));
        }
        for node in std::mem::take(&mut self.forgetful) {
            self.knock_at(node, effects);
        }
        let others = self.others();
        if !self.suspects.is_empty() || self.is_draining() || !self.silent_leavers().is_empty() {
            for to in others.iter().cloned() {
                let gossip = self.digest(true);
                effects.push(MembershipEffect::Send { to, gossip });
            }
        }
        let places = others.len() as u64;
        if places > 0 {
            let place = self.roll() % places;
            let to = others[place as usize].clone();
            let gossip = self.digest(false);
            effects.push(MembershipEffect::Send { to, gossip });
        }
    }

    /// The gossip targets: participating nodes and nodes that want to join.
    pub(super) fn others(&self) -> Vec<NodeId> {
        let Snapshot {
            catalog, placement, ..
        } = &*self.snapshot;
        let nodes = catalog.nodes();
        let wanting = nodes.filter(|(_, facts)| facts.wants_to_join);
        let wanting = wanting.map(|(node, _)| node.clone());
        let all: BTreeSet<NodeId> = placement.nodes().iter().cloned().chain(wanting).collect();
        all.into_iter()
            .filter(|node| *node != self.identity.me)
            .collect()
    }

    /// The next of a fixed sequence of numbers that look random (splitmix64).
    pub(super) fn roll(&mut self) -> u64 {
        self.rng = self.rng.wrapping_add(0x9e37_79b9_7f4a_7c15);
        let mut mixed = self.rng;
        mixed = (mixed ^ (mixed >> 30)).wrapping_mul(0xbf58_476d_1ce4_e5b9);
        mixed = (mixed ^ (mixed >> 27)).wrapping_mul(0x94d0_49bb_1331_11eb);
        mixed ^ (mixed >> 31)
    }

    pub(super) fn digest(&self, is_answer: bool) -> Gossip {
        let now = self.suspects.iter();
        let suspects = now.map(|(node, down_ms)| (node.clone(), *down_ms));
        Gossip::Digest {
            hash: self.snapshot.hash,
            suspects: suspects.chain(self.silent_leavers()).collect(),
            is_answer,
        }
    }

    /// All rows, or those of some subjects.
    pub(super) fn rows(&self, subjects: Option<&[Subject]>, reply: Reply) -> Gossip {
        let catalog = &self.snapshot.catalog;
        let rows = match subjects {
            Some(subjects) => catalog.only(subjects).encode(),
            None => catalog.encode(),
        };
        let hash = self.snapshot.hash;
        Gossip::Rows { rows, hash, reply }
    }

    /// Sends local edits to all nodes immediately; later rounds make up for lost messages.
    pub(super) fn tell_everybody(&self, subjects: &[Subject], effects: &mut Vec<MembershipEffect>) {
        let gossip = self.rows(Some(subjects), Reply::Difference); // Its bytes are shared by all copies.
        for to in self.others() {
            let gossip = gossip.clone();
            effects.push(MembershipEffect::Send { to, gossip });
        }
    }

    /// Switches to another catalog.
    pub(super) fn adopt(&mut self, mut catalog: Catalog, effects: &mut Vec<MembershipEffect>) {
        let last = Arc::clone(&self.snapshot);
        let last = Some(&*last);
        let mut placement = placement_of(&catalog, &self.identity, last);
        if self.note_departures(&mut catalog, &placement) {
            placement = placement_of(&catalog, &self.identity, last);
        }
        catalog.end_transitions(&placement);
        let before = self.snapshot.departed(&self.identity.me).is_some();
        let items = self.journal.write(&self.snapshot.catalog, &catalog);
        effects.push(MembershipEffect::Store(items));
        self.snapshot = Snapshot::of(catalog, Arc::new(placement), self.identity.facts.disk);
        effects.push(MembershipEffect::Publish(Arc::clone(&self.snapshot)));
        if self.owes_progress_report() {
            let at = self.now.monotonic.after(PROGRESS_INTERVAL_MS);
            self.timers.progress.get_or_insert(at);
        }
        self.note_agreement(effects);
        if !before {
            self.tell_departure(effects);
        }
    }

    /// Whether this node has adopted a change that interrupts others, and has not reported that yet. Until all nodes have, it is
    /// not certain where the interrupted changes left the partitions.
    pub(super) fn owes_progress_report(&self) -> bool {
        let Snapshot {
            catalog, placement, ..
        } = &*self.snapshot;
        let me = &self.identity.me;
        let Some(change) = catalog
            .change()
            .filter(|change| change.interrupted.is_some())
        else {
            return false;
        };
        let is_reported = catalog.has_reported(me, change.id());
        placement.undecided() > 0 && placement.nodes().contains(me) && !is_reported
    }

    /// Publishes the agreement once all participating nodes use this node's placement. No node goes back to an earlier one.
    pub(super) fn note_agreement(&mut self, effects: &mut Vec<MembershipEffect>) {
        let Snapshot {
            placement, hash, ..
        } = &*self.snapshot;
        if placement.is_agreed() || !self.has_cluster() {
            return;
        }
        let agrees = |node: &NodeId| {
            let heard = self.heard.get(node);
            *node == self.identity.me || heard.is_some_and(|(theirs, _)| theirs == hash)
        };
        if placement.nodes().iter().all(agrees) {
            let placement = Arc::new(placement.agreed());
            let snapshot = Snapshot::clone(&self.snapshot);
            self.snapshot = Arc::new(Snapshot {
                placement,
                ..snapshot
            });
            effects.push(MembershipEffect::Publish(Arc::clone(&self.snapshot)));
        }
    }

    pub(super) fn tell_progress(&mut self, effects: &mut Vec<MembershipEffect>) {
        let Some(change) = self.snapshot.catalog.change() else {
            return self.moved.clear();
        };
        let id = change.id();
        let me = self.identity.me.clone();
        let partitions = self.snapshot.placement.partitions();
        let known = self.snapshot.catalog.progress().remove(&me);
        let known = known.filter(|progress| progress.fits(partitions));
        let mut is_news = self.owes_progress_report();
        let mut progress = match known {
            Some(progress) if progress.change == id => progress,
            Some(progress) => {
                let chain: Vec<ChangeId> = change.chain().map(|last| last.id).collect();
                progress.next(id, partitions, &chain)
            }
            None => ChangeProgress::none(id, partitions),
        };
        let mut drained = PartitionSet::none(partitions);
        let mut rows = Vec::new();
        // Progress of a superseded change is not reported.
        self.moved.retain(|(moved_for, ..)| *moved_for == id);
        for (_, partition, stage) in self.moved.iter().copied() {
            is_news |= match stage {
                PartitionStage::Copied => progress.copied.insert(partition),
                PartitionStage::Released => progress.released.insert(partition),
                PartitionStage::Drained => {
                    drained.insert(partition);
                    false // It is told of all partitions at once.
                }
            };
        }
        let is_drained = drained.len() == usize::from(partitions.count());
        if is_drained && self.snapshot.placement.owing().contains(&me) {
            let mut overruled = self.snapshot.catalog.overruled();
            overruled.done(&me);
            rows.push((Subject::Overruled, Fact::Overruled(overruled)));
        }
        if is_news {
            rows.push((Subject::Progress(me), Fact::Progress(progress)));
        }
        if !rows.is_empty()
            && let Err(error) = self.edit(self.now, rows, effects)
        {
            effects.push(MembershipEffect::Tell(format!(
                "cannot announce the progress of transfers: {error}"
            )));
        }
    }

    /// Drops the reports of finished transitions.
    fn forget_closed_reports(&mut self) {
        let catalog = &self.snapshot.catalog;
        self.reports.retain(|(bucket, transition, _)| {
            let known = catalog.bucket(&bucket.of(0)); // Shards report under the stored name.
            let open = known.and_then(Properties::open_transition);
            open.is_some_and(|open| open.id == *transition)
        });
    }

    /// Reports this node's progress with buckets whose N, R or W changed. A report is not an edit and overrides none. It is kept
    /// until the transition ends, because a member's rows may replace the rows that carried it.
    fn tell_reports(&mut self, effects: &mut Vec<MembershipEffect>) {
        let mut catalog = Catalog::clone(&self.snapshot.catalog);
        let me = &self.identity.me;
        let reports = self.reports.iter();
        let news = reports.filter(|(bucket, transition, report)| {
            catalog.report(bucket, *transition, me, *report)
        });
        let subjects: BTreeSet<Subject> = news
            .map(|(bucket, ..)| Subject::Bucket(bucket.of(0)))
            .collect();
        if !subjects.is_empty() {
            let subjects: Vec<Subject> = subjects.into_iter().collect();
            self.adopt(catalog, effects);
            self.tell_everybody(&subjects, effects);
        }
    }

    fn follow_policy(&mut self, effects: &mut Vec<MembershipEffect>) {
        self.give_up_silent_leavers(effects);
        let ready = self.ready();
        let suspects: BTreeSet<NodeId> = self.suspects.keys().cloned().collect();
        let Snapshot {
            catalog, placement, ..
        } = &*self.snapshot;
        let wish = decide(&PolicyView {
            me: &self.identity.me,
            catalog,
            placement,
            opinions: &self.opinions,
            suspects: &suspects,
            ready: &ready,
            now: self.now.monotonic,
        });
        let Some(wish) = wish else { return };
        if self.is_proposed(&wish) {
            return;
        }
        if let Err(error) = self.propose(self.now, &wish, None, false, effects) {
            effects.push(MembershipEffect::Tell(format!(
                "the policy asks to {wish}, but {error}"
            )));
        }
    }

    /// Nodes that want to join, have been known for long enough, and were in contact recently.
    fn ready(&mut self) -> BTreeSet<NodeId> {
        let now = self.now.monotonic;
        let catalog = &self.snapshot.catalog;
        let members = catalog.change().map_or(&[][..], |change| &change.members);
        let wanting = catalog.nodes().filter(|(node, facts)| {
            facts.wants_to_join
                && catalog.departure(node, facts.disk).is_none()
                && !members.iter().any(|member| member.id == **node)
                && catalog.check_protocol(node, facts.speaks.max).is_ok()
        });
        let wanting: BTreeSet<NodeId> = wanting.map(|(node, _)| node.clone()).collect();
        self.knocked.retain(|node, _| wanting.contains(node));
        for node in &wanting {
            self.knocked.entry(node.clone()).or_insert(now);
        }
        let heard_lately = |node: &NodeId| {
            let heard = self.heard.get(node);
            heard.is_some_and(|(_, at)| now.since(*at) <= OPINION_LIFE_MS)
        };
        let waited = self
            .knocked
            .iter()
            .filter(|(_, since)| now.since(**since) >= JOIN_DELAY_MS);
        let ready = waited.filter(|(node, _)| heard_lately(node));
        ready.map(|(node, _)| node.clone()).collect()
    }
}
