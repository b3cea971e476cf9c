//! Fetches the rows that differ from peers that have another catalog.
//!
//! In a sparse overlay a node pulls from one peer at a time, so that a row arrives once although all neighbours announce it.
//!
//! Invariant: two nodes that pulls do not reconcile exchange their whole catalogs.

use super::context::MembershipContext;
use super::difference;
use super::gossip::{Gossip, Reply};
use super::snapshot::MembershipEffect;
use crate::limits::gossip::{PULL_PAUSES_MAX, PULL_STALLED_MS, PULL_TIMEOUT_MS, PULL_TRIES_MAX};
use crate::names::{Millis, NodeId};
use std::collections::BTreeMap;

/// The peers to pull from, and the last pull from each.
#[derive(Debug)]
pub struct Pulls {
    /// With the hash that each reported.
    candidates: BTreeMap<NodeId, u64>,
    attempts: BTreeMap<NodeId, Attempt>,
    next_from: Millis,
}

#[derive(Debug)]
struct Attempt {
    /// This node's hash, and the peer's.
    hashes: (u64, u64),
    sent_at: Millis,
    /// Pulls for this hash of the peer.
    tries: u8,
    /// When a pull between these two catalogs was first answered.
    answered_at: Option<Millis>,
}

impl Pulls {
    pub fn new(now: Millis) -> Self {
        Self {
            candidates: BTreeMap::new(),
            attempts: BTreeMap::new(),
            next_from: now,
        }
    }

    pub fn due(&self, cx: &MembershipContext) -> Option<Millis> {
        (!self.candidates.is_empty()).then(|| self.next_from.max(cx.now().monotonic))
    }

    /// A peer has reported the hash of its catalog.
    pub fn on_hash(
        &mut self,
        cx: &MembershipContext,
        from: &NodeId,
        theirs: u64,
        effects: &mut Vec<MembershipEffect>,
    ) {
        if cx.has_had(theirs) || !cx.pulls_with(from) {
            self.candidates.remove(from);
        } else if cx.is_sparse() {
            self.candidates.insert(from.clone(), theirs);
        } else {
            self.pull(cx, from, theirs, effects);
        }
    }

    pub fn on_answer(&mut self, cx: &MembershipContext, from: &NodeId) {
        if let Some(attempt) = self.attempts.get_mut(from) {
            attempt.answered_at.get_or_insert(cx.now().monotonic);
            if self.candidates.get(from) == Some(&attempt.hashes.1) {
                self.candidates.remove(from);
            }
            self.next_from = self
                .next_from
                .min(attempt.sent_at.after(cx.news_pause_ms()));
        }
    }

    pub fn tick(&mut self, cx: &mut MembershipContext, effects: &mut Vec<MembershipEffect>) {
        while !self.candidates.is_empty() && self.next_from <= cx.now().monotonic {
            let index = cx.roll_below(self.candidates.len());
            let from = self
                .candidates
                .keys()
                .nth(index)
                .expect("the index is below the length")
                .clone();
            if let Some(theirs) = self.candidates.remove(&from)
                && !cx.has_had(theirs)
            {
                self.pull(cx, &from, theirs, effects);
                // It stays a candidate until it answers, because the pull may be lost.
                if self
                    .attempts
                    .get(&from)
                    .is_some_and(|last| last.answered_at.is_none() && last.tries < PULL_TRIES_MAX)
                {
                    self.candidates.insert(from, theirs);
                    self.next_from = self
                        .next_from
                        .max(cx.now().monotonic.after(cx.news_pause_ms()));
                }
            }
        }
    }

    fn pull(
        &mut self,
        cx: &MembershipContext,
        from: &NodeId,
        theirs: u64,
        effects: &mut Vec<MembershipEffect>,
    ) {
        let now = cx.now().monotonic;
        let snapshot = cx.snapshot();
        let hashes = (snapshot.hash, theirs);
        let last = self
            .attempts
            .get(from)
            .filter(|last| last.hashes.1 == theirs);
        let tries = last.map_or(1, |last| last.tries.saturating_add(1));
        let last = last.filter(|last| last.hashes == hashes);
        if last.is_some_and(|last| now.since(last.sent_at) < PULL_TIMEOUT_MS) {
            return;
        }
        let mut answered_at = last.and_then(|last| last.answered_at);
        // A node whose edits the members reject gives them up only for a whole catalog.
        let patience_ms = if snapshot.is_heard(from) && snapshot.is_heard(cx.me()) {
            PULL_STALLED_MS
        } else {
            0
        };
        let gossip = match answered_at.take_if(|at| now.since(*at) >= patience_ms) {
            Some(_) => cx.rows(None, Reply::Rows),
            None => Gossip::Pull {
                hash: snapshot.hash,
                summary: difference::summary(snapshot, None),
            },
        };
        effects.push(MembershipEffect::Send {
            to: from.clone(),
            gossip,
        });
        self.attempts.insert(
            from.clone(),
            Attempt {
                hashes,
                sent_at: now,
                tries,
                answered_at,
            },
        );
        self.next_from = now.after(PULL_TIMEOUT_MS.min(PULL_PAUSES_MAX * cx.news_pause_ms()));
    }
}
