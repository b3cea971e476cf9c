//! Which nodes are unreachable, in this node's opinion and in those of the others (Dynamo 4.8.3).
//!
//! Invariant: nothing about requests follows from it.

use super::context::MembershipContext;
use super::opinions::{Opinions, Suspicion};
use crate::limits::DRAINING_SILENCE_MS;
use crate::names::{Millis, NodeId};
use std::collections::{BTreeMap, BTreeSet};

/// What this node knows of failures.
#[derive(Debug, Default)]
pub struct Failures {
    opinions: Opinions,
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
    }

    /// All nodes that this one misses.
    pub fn own_opinion(&self, cx: &MembershipContext) -> Vec<Suspicion> {
        self.suspects
            .iter()
            .map(|(node, down_ms)| (node.clone(), *down_ms))
            .chain(silent_leavers(cx))
            .collect()
    }
}

/// Nodes that left alive, still had to hand something over when they were last heard of, and are silent.
pub fn silent_leavers(cx: &MembershipContext) -> Vec<Suspicion> {
    let now = cx.now().monotonic;
    let draining = cx.snapshot().catalog.draining_nodes().into_iter();
    let others = draining.filter(|node| *node != *cx.me());
    let silent = others.map(|node| {
        let silent_ms = cx.heard().silent_ms(&node, now);
        (node, silent_ms)
    });
    silent
        .filter(|(_, silent_ms)| *silent_ms >= DRAINING_SILENCE_MS)
        .collect()
}
