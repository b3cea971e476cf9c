//! When a node tells whom the hash of its catalog, and what it knows of failures (Dynamo 4.8.1).
//!
//! Once a round it asks one neighbour. In a sparse overlay it also announces news to all neighbours, which pull the rows.
//!
//! Invariant: a round or an announcement sends a neighbour one message, whatever the size of a sparse overlay.

use super::context::MembershipContext;
use super::departures::is_draining;
use super::failures::Failures;
use super::gossip::{Gossip, GossipRound};
use super::opinions::Suspicion;
use super::snapshot::MembershipEffect;
use crate::limits::gossip::{HOLDERS_FANOUT, NEIGHBOUR_SILENCE_MS, POLL_INTERVAL_MS};
use crate::limits::{GOSSIP_INTERVAL_MS, OPINION_LIFE_MS};
use crate::names::{Millis, NodeId};
use std::collections::{BTreeMap, BTreeSet};

/// The schedule of gossip.
#[derive(Debug)]
pub struct GossipRounds {
    due: Millis,
    /// Counts the rounds, so that the neighbours take turns.
    turn: usize,
    told: BTreeMap<NodeId, Told>,
    announce_from: Millis,
    poll_from: Millis,
}

/// What a neighbour in a sparse overlay was sent last.
#[derive(Debug, Clone, Copy, Default)]
struct Told {
    hash: u64,
    /// How many nodes were known to have that catalog.
    holders: usize,
    /// The sequence of the failure reports.
    reports: u64,
}

/// Why a node sends its hash.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum RoundPurpose {
    Ask,
    Tell,
    /// Asks whom the receiver misses. Outside a sparse overlay, every message says that.
    Poll,
    /// Answers a poll.
    Vote,
}

impl GossipRounds {
    pub fn new(seed: u64, now: Millis) -> Self {
        Self {
            due: now.after(seed % GOSSIP_INTERVAL_MS),
            turn: usize::from(seed as u16),
            told: BTreeMap::new(),
            announce_from: now,
            poll_from: now,
        }
    }

    pub fn due(&self) -> Millis {
        self.due
    }

    /// When `announce` has something to send.
    pub fn announcement_due(&self, cx: &MembershipContext) -> Option<Millis> {
        let has_news =
            cx.is_sparse() && cx.neighbours().iter().any(|node| self.lacks_news(cx, node));
        has_news.then(|| self.announce_from.max(cx.now().monotonic))
    }

    pub fn run(
        &mut self,
        cx: &mut MembershipContext,
        failures: &mut Failures,
        effects: &mut Vec<MembershipEffect>,
    ) {
        self.due = cx.now().monotonic.after(GOSSIP_INTERVAL_MS);
        self.told.retain(|node, _| cx.neighbours().contains(node));
        let leavers = failures.on_round(cx);
        if !cx.has_cluster() || cx.neighbours().is_empty() {
            return;
        }
        if cx.is_sparse() {
            return self.run_sparse(cx, failures, leavers, effects);
        }
        if !failures.own_opinion(cx).is_empty() || is_draining(cx) {
            for to in cx.neighbours() {
                self.send(cx, failures, to, RoundPurpose::Tell, effects);
            }
        }
        let index = cx.roll_below(cx.neighbours().len());
        self.send(
            cx,
            failures,
            &cx.neighbours()[index],
            RoundPurpose::Ask,
            effects,
        );
    }

    /// Tells all neighbours of a new catalog, and a few of them of further nodes that have it.
    pub fn announce(
        &mut self,
        cx: &MembershipContext,
        failures: &Failures,
        effects: &mut Vec<MembershipEffect>,
    ) {
        let now = cx.now().monotonic;
        if self.announcement_due(cx).is_none_or(|due| due > now) {
            return;
        }
        self.announce_from = now.after(cx.news_pause_ms());
        let mut lacking: Vec<&NodeId> = cx
            .neighbours()
            .iter()
            .filter(|node| self.lacks_news(cx, node))
            .collect();
        lacking.sort_by_key(|node| self.told(node).holders);
        for (rank, to) in lacking.into_iter().enumerate() {
            if rank < HOLDERS_FANOUT
                || cx.holders().is_full()
                || self.told(to).hash != cx.snapshot().hash
            {
                self.send(cx, failures, to, RoundPurpose::Tell, effects);
            }
        }
    }

    /// For the member that follows the policy in a sparse overlay: asks the newcomers whether they are still there, and all
    /// members for their opinions while a node may have to be given up.
    pub fn poll(
        &mut self,
        cx: &MembershipContext,
        failures: &Failures,
        effects: &mut Vec<MembershipEffect>,
    ) {
        let now = cx.now().monotonic;
        if now < self.poll_from {
            return;
        }
        self.poll_from = now.after(POLL_INTERVAL_MS);
        for to in cx.waiting() {
            if !cx.heard().is_recent(to, now.after(OPINION_LIFE_MS / 2)) {
                self.send(cx, failures, to, RoundPurpose::Ask, effects);
            }
        }
        if failures.needs_votes(cx) {
            for to in cx
                .snapshot()
                .placement
                .nodes()
                .iter()
                .filter(|node| *node != cx.me())
            {
                self.send(cx, failures, to, RoundPurpose::Poll, effects);
            }
        }
    }

    /// Sends this node's hash.
    pub fn send(
        &mut self,
        cx: &MembershipContext,
        failures: &Failures,
        to: &NodeId,
        purpose: RoundPurpose,
        effects: &mut Vec<MembershipEffect>,
    ) {
        let hash = cx.snapshot().hash;
        let is_answer = matches!(purpose, RoundPurpose::Tell | RoundPurpose::Vote);
        let has_opinion =
            !cx.is_sparse() || matches!(purpose, RoundPurpose::Poll | RoundPurpose::Vote);
        let suspects: Vec<Suspicion> = if has_opinion {
            failures.own_opinion(cx)
        } else {
            Vec::new()
        };
        let mut round = GossipRound {
            hash,
            suspects,
            is_answer,
            ..GossipRound::default()
        };
        if cx.is_sparse() && cx.neighbours().contains(to) {
            let told = self.told.entry(to.clone()).or_default();
            round.reports = failures
                .watch()
                .reports_after(told.reports, cx.now().monotonic);
            *told = Told {
                hash,
                holders: 0,
                reports: failures.watch().sequence(),
            };
            if cx.heard().has(to, hash) {
                round.holders = cx.holders().encode();
                told.holders = cx.holders().count();
            }
        } else if cx.is_sparse() && cx.heard().has(to, hash) {
            round.holders = cx.holders().encode();
        }
        let gossip = if cx.pulls_with(to) {
            Gossip::Round(round)
        } else {
            Gossip::Digest {
                hash,
                suspects: round.suspects,
                is_answer,
            }
        };
        effects.push(MembershipEffect::Send {
            to: to.clone(),
            gossip,
        });
    }

    fn run_sparse(
        &mut self,
        cx: &mut MembershipContext,
        failures: &mut Failures,
        mut asked: BTreeSet<NodeId>,
        effects: &mut Vec<MembershipEffect>,
    ) {
        let now = cx.now().monotonic;
        self.turn = self.turn.wrapping_add(1);
        asked.insert(cx.neighbours()[self.turn % cx.neighbours().len()].clone());
        let mut answering = 0;
        for node in cx.neighbours() {
            match failures.watch().silent_ms(node, now) {
                None => answering += 1,
                // One lost message must not look like a failure.
                Some(silent_ms) if silent_ms < NEIGHBOUR_SILENCE_MS => {
                    asked.insert(node.clone());
                }
                Some(_) => {}
            }
        }
        for to in &asked {
            failures.on_asked(to, now);
            self.send(cx, failures, to, RoundPurpose::Ask, effects);
        }
        for to in cx.neighbours() {
            if self.told(to).reports < failures.watch().sequence() {
                self.send(cx, failures, to, RoundPurpose::Tell, effects);
            }
        }
        // With so few neighbours left, the overlay may have fallen apart where the network has not.
        let nodes = cx.snapshot().placement.nodes().len();
        if 3 * answering <= cx.neighbours().len() && nodes > 0 {
            let index = cx.roll_below(nodes);
            let to = &cx.snapshot().placement.nodes()[index];
            if to != cx.me() && !cx.neighbours().contains(to) {
                self.send(cx, failures, to, RoundPurpose::Ask, effects);
            }
        }
    }

    fn told(&self, node: &NodeId) -> Told {
        self.told.get(node).copied().unwrap_or_default()
    }

    fn lacks_news(&self, cx: &MembershipContext, node: &NodeId) -> bool {
        let told = self.told(node);
        told.hash != cx.snapshot().hash
            || (told.holders < cx.holders().count() && cx.heard().has(node, told.hash))
    }
}
