//! How nodes get to know each other: seeds, the join token, and the newcomers that wait to become members (Dynamo 4.8.2).
//!
//! Invariant: a join request adds a row only if it carries the token.

use super::context::MembershipContext;
use super::gossip::{Gossip, Reply};
use super::policy::doubt_about_zone;
use super::snapshot::MembershipEffect;
use crate::limits::JOIN_DELAY_MS;
use crate::limits::gossip::{JOIN_GATHERING_MS_MAX, JOIN_QUIET_MS_MAX, JOIN_QUIET_MS_PER_NODE};
use crate::metadata::facts::NodeFacts;
use crate::metadata::row::{Fact, Subject};
use crate::names::{Millis, NodeId};
use std::collections::{BTreeMap, BTreeSet};

/// Both sides of joining a cluster.
#[derive(Debug, Default)]
pub struct Joining {
    seeds: BTreeSet<NodeId>,
    /// Known nodes that have not heard of this one: they have lost their disks, or the news of it.
    forgetful: BTreeSet<NodeId>,
    /// When a node that wants to join was first heard of.
    knocked: BTreeMap<NodeId, Millis>,
    /// Since when newcomers have been arriving without a long pause.
    wave_since: Option<Millis>,
}

impl Joining {
    /// A new node trusts its configured seeds; any other node trusts the participating nodes.
    pub fn knows(&self, cx: &MembershipContext, node: &NodeId) -> bool {
        match cx.has_cluster() {
            true => cx.snapshot().is_heard(node),
            false => self.seeds.contains(node),
        }
    }

    /// A node that the configuration names as a seed is reachable (4.8.2).
    pub fn on_seed(
        &mut self,
        cx: &MembershipContext,
        seed: NodeId,
        effects: &mut Vec<MembershipEffect>,
    ) {
        self.seeds.insert(seed.clone());
        if !cx.has_cluster() {
            knock_at(cx, seed, effects);
        }
    }

    pub fn on_refused(
        &mut self,
        cx: &MembershipContext,
        from: NodeId,
        why: &str,
        effects: &mut Vec<MembershipEffect>,
    ) {
        effects.push(MembershipEffect::Stranger(format!(
            "{from} does not let this node in: {why}"
        )));
        if cx.has_cluster() && self.knows(cx, &from) {
            self.forgetful.insert(from); // Retried next round, so that two nodes do not refuse each other endlessly.
        }
    }

    /// Shows the token to the seeds, or later to the nodes that have refused this one.
    pub fn on_round(&mut self, cx: &MembershipContext, effects: &mut Vec<MembershipEffect>) {
        let nodes = if cx.has_cluster() {
            std::mem::take(&mut self.forgetful)
        } else {
            self.seeds.clone()
        };
        for node in nodes {
            knock_at(cx, node, effects);
        }
    }

    /// Whether newcomers are still arriving. Those that join in one change move each partition once.
    pub fn is_gathering(&self, now: Millis) -> bool {
        let further = self.knocked.len().saturating_sub(1) as u64;
        let quiet_ms = (JOIN_DELAY_MS + further * JOIN_QUIET_MS_PER_NODE).min(JOIN_QUIET_MS_MAX);
        self.knocked.values().any(|at| now.since(*at) < quiet_ms)
            && now.since(self.wave_since.unwrap_or(now)) < JOIN_GATHERING_MS_MAX
    }

    /// Nodes that want to join, have been known for long enough, and were in contact recently.
    pub fn ready(&mut self, cx: &MembershipContext) -> BTreeSet<NodeId> {
        let now = cx.now().monotonic;
        let catalog = &cx.snapshot().catalog;
        let waiting = cx
            .waiting()
            .iter()
            .filter_map(|node| Some((node, catalog.node(node)?)));
        let wanting = waiting.filter(|(node, facts)| {
            catalog.departure(node, facts.disk).is_none()
                && doubt_about_zone(catalog, &facts.zone).is_none()
        });
        let wanting: BTreeSet<NodeId> = wanting.map(|(node, _)| node.clone()).collect();
        self.knocked.retain(|node, _| wanting.contains(node));
        for node in &wanting {
            self.knocked.entry(node.clone()).or_insert(now);
        }

        let is_arriving = self
            .knocked
            .values()
            .any(|at| now.since(*at) < JOIN_QUIET_MS_MAX);
        self.wave_since = is_arriving.then(|| self.wave_since.unwrap_or(now));
        let waited = self
            .knocked
            .iter()
            .filter(|(_, since)| now.since(**since) >= JOIN_DELAY_MS);
        let ready = waited.filter(|(node, _)| cx.heard().is_recent(node, now));
        ready.map(|(node, _)| node.clone()).collect()
    }
}

/// Whether a node has shown the token, or was a member: it is sent the cluster's state, so that it can join.
pub fn has_knocked(cx: &MembershipContext, node: &NodeId) -> bool {
    cx.has_cluster() && cx.snapshot().catalog.node(node).is_some()
}

pub fn on_knock(
    cx: &mut MembershipContext,
    from: NodeId,
    facts: NodeFacts,
    token: &[u8],
    effects: &mut Vec<MembershipEffect>,
) {
    let admits = cx
        .identity()
        .token
        .as_ref()
        .is_some_and(|ours| is_equal(ours, token));
    if !admits {
        effects.push(MembershipEffect::Stranger(format!(
            "{from} wants to join without the token; ignored"
        )));
        return refuse(from, "the join token is not this cluster's", effects);
    }
    if !cx.has_cluster() {
        return; // It waits to be let in itself.
    }
    if cx.snapshot().catalog.node(&from) != Some(&facts) {
        let rows = vec![(Subject::Node(from.clone()), Fact::Node(facts))];
        if let Err(error) = cx.edit(rows, effects) {
            return refuse(from, &error.to_string(), effects);
        }
    }
    let gossip = cx.rows(None, Reply::Hash);
    effects.push(MembershipEffect::Send { to: from, gossip });
}

pub fn refuse(to: NodeId, why: &str, effects: &mut Vec<MembershipEffect>) {
    let why = why.to_owned();
    let gossip = Gossip::Refused { why };
    effects.push(MembershipEffect::Send { to, gossip });
}

/// Shows the token to a node that may not have heard of this one.
fn knock_at(cx: &MembershipContext, to: NodeId, effects: &mut Vec<MembershipEffect>) {
    let Some(token) = cx.identity().token.clone() else {
        return;
    };
    let facts = match cx.snapshot().catalog.node(cx.me()) {
        // A node that has left does not ask to join again.
        Some(known) => known.clone(),
        None => NodeFacts {
            wants_to_join: true,
            ..cx.identity().facts.clone()
        },
    };
    let gossip = Gossip::Knock { facts, token };
    effects.push(MembershipEffect::Send { to, gossip });
}

/// Compares two secrets in a time that does not depend on where they differ.
fn is_equal(ours: &[u8], theirs: &[u8]) -> bool {
    let differing = ours.iter().zip(theirs).fold(0, |sum, (a, b)| sum | (a ^ b));
    ours.len() == theirs.len() && differing == 0
}
