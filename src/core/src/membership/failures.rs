//! Which nodes are unreachable, in this node's opinion and in those of the others (Dynamo 4.8.3).
//!
//! Invariant: nothing about requests follows from it.

use super::context::MembershipContext;
use super::gossip::FailureReport;
use super::opinions::{Opinions, Suspicion};
use super::watch::NeighbourWatch;
use crate::limits::DRAINING_SILENCE_MS;
use crate::limits::gossip::LEAVERS_WATCHED_MAX;
use crate::names::{Millis, NodeId};
use crate::ring::member;
use std::collections::{BTreeMap, BTreeSet};

/// What this node knows of failures.
#[derive(Debug, Default)]
pub struct Failures {
    opinions: Opinions,
    watch: NeighbourWatch,
    /// The peers that this node's shards cannot reach, and for how many milliseconds.
    suspects: BTreeMap<NodeId, u64>,
}

impl Failures {
    pub fn opinions(&self) -> &Opinions {
        &self.opinions
    }

    pub fn suspects(&self) -> BTreeSet<NodeId> {
        self.suspects.keys().cloned().collect()
    }

    /// Replaces the list of peers that this node's shards cannot reach.
    pub fn on_suspects(&mut self, cx: &MembershipContext, suspects: Vec<Suspicion>) {
        let me = cx.me().clone();
        self.opinions.note(me, suspects.clone(), cx.now().monotonic);
        self.suspects = suspects.into_iter().collect();
    }

    pub fn on_opinion(
        &mut self,
        cx: &MembershipContext,
        observer: NodeId,
        suspects: Vec<Suspicion>,
    ) {
        self.opinions.note(observer, suspects, cx.now().monotonic);
    }

    pub fn on_standstill(&mut self, late_ms: u64, now: Millis) {
        self.opinions.on_standstill(late_ms, now);
        self.watch.on_standstill(late_ms, now);
    }

    pub fn watch(&self) -> &NeighbourWatch {
        &self.watch
    }

    pub fn on_asked(&mut self, node: &NodeId, now: Millis) {
        self.watch.on_asked(node, now);
    }

    pub fn on_contact(&mut self, node: &NodeId) {
        self.watch.on_contact(node);
    }

    pub fn on_reports(&mut self, cx: &MembershipContext, reports: Vec<FailureReport>) {
        for report in reports {
            if cx.snapshot().is_heard(&report.observer) {
                self.watch.keep(report, cx.now().monotonic);
            }
        }
    }

    /// Renews this node's report. Returns the reported leavers, which it asks itself: shards do not watch nodes that have left.
    pub fn on_round(&mut self, cx: &MembershipContext) -> BTreeSet<NodeId> {
        if !cx.is_sparse() {
            self.watch.clear();
            return BTreeSet::new();
        }
        let reported: BTreeSet<&NodeId> = self
            .watch
            .reported(cx.now().monotonic)
            .map(|(node, ..)| node)
            .filter(|node| cx.snapshot().placement.is_draining(node) && *node != cx.me())
            .collect();
        let leavers: BTreeSet<NodeId> = reported
            .into_iter()
            .take(LEAVERS_WATCHED_MAX)
            .cloned()
            .collect();
        self.watch
            .on_round(cx.me(), cx.now(), cx.neighbours(), &leavers);
        leavers
    }

    /// The suspected nodes by name, each with its observers and the milliseconds without contact.
    pub fn suspected(&self, now: Millis) -> BTreeMap<NodeId, Vec<Suspicion>> {
        let mut all = self.opinions.all(now);
        for (node, observer, silent_ms) in self.watch.reported(now) {
            let observers = all.entry(node.clone()).or_default();
            if let Err(index) = observers.binary_search_by(|(known, _)| known.cmp(observer)) {
                observers.insert(index, (observer.clone(), silent_ms));
            }
        }
        all
    }

    /// Whether this node would give one up if a majority missed it too.
    pub fn needs_votes(&self, cx: &MembershipContext) -> bool {
        let policy = cx.snapshot().catalog.policy();
        let members = cx.snapshot().placement.members();
        let is_overdue = |window_ms| {
            self.suspects.iter().any(|(node, down_ms)| {
                *down_ms >= window_ms && member::position(members, node).is_some()
            })
        };
        !policy.paused
            && (policy.replace_after_ms.is_some_and(is_overdue)
                || !self.silent_leavers(cx).is_empty())
    }

    /// All nodes that this one misses.
    pub fn own_opinion(&self, cx: &MembershipContext) -> Vec<Suspicion> {
        self.suspects
            .iter()
            .map(|(node, down_ms)| (node.clone(), *down_ms))
            .chain(self.silent_leavers(cx))
            .collect()
    }

    /// Nodes that left alive, still had to hand something over when they were last heard of, and are silent.
    pub fn silent_leavers(&self, cx: &MembershipContext) -> Vec<Suspicion> {
        let now = cx.now().monotonic;
        let draining = cx.snapshot().catalog.draining_nodes().into_iter();
        let others = draining.filter(|node| *node != *cx.me());
        let silent = others.map(|node| {
            let silent_ms = if cx.is_sparse() {
                self.watch.silent_ms(&node, now).unwrap_or(0)
            } else {
                cx.heard().silent_ms(&node, now)
            };
            (node, silent_ms)
        });
        silent
            .filter(|(_, silent_ms)| *silent_ms >= DRAINING_SILENCE_MS)
            .collect()
    }
}
