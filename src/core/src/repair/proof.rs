//! One proof that the dead keys of a partition can be removed, as its collector sees it (law 9).
//!
//! Not in the paper. All members open a watch, which fixes the set: the records stored until then. A horizon later they confirm it.
//! The horizon is longer than any message lives, so nothing older is in flight by then. The members that hold anything of the
//! partition then attest the keys, a batch at a time.
//!
//! While a member is away, sick or given up without a majority, the collector asks only for clocks, and replaces expired values
//! with tombstones.
//!
//! Invariant: a key is removed only if all members have answered both rounds, and all holders have attested the key.

use super::inquiry::{Attestation, TreeAnswer};
use crate::limits::{ATTESTATION_TIMEOUT_MS, SECOND_ROUNDS_MAX};
use crate::names::{Key, Millis, NodeId, RequestId};
use crate::replica::tombstone_gc::expired_by;
use std::collections::BTreeSet;

/// What the collector does next. Each step but `Rest` and the last two is a question, which is reported with `on_asked`.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum ProofStep {
    Open,
    /// Wait until this time, and then take `Close`.
    Rest(Millis),
    Close,
    /// Ask the holders to attest the next batch.
    Attest,
    /// Tell the holders to remove these keys.
    Remove(Vec<(Key, u128)>),
    /// Ask the reachable members for the time.
    Clocks,
    /// Replace the next batch of expired values, and wait for the other owners to take it.
    Release,
    Failed,
    Done,
}

/// A question that not all have answered.
#[derive(Debug)]
struct Round {
    id: RequestId,
    waiting: BTreeSet<NodeId>,
    until: Millis,
    /// The keys that it is about, and whether all answers so far have granted each.
    keys: Vec<((Key, u128), bool)>,
    attestations: Vec<(NodeId, Attestation)>,
    has_failed: bool,
}

#[derive(Debug)]
pub struct RemovalProof {
    pub step: ProofStep,
    /// The members that are asked about each key.
    pub holders: Vec<NodeId>,
    /// Values up to this expiry time have expired by enough clocks.
    pub expired_by_ms: u64,
    members: usize,
    horizon_ms: u64,
    second_rounds: u32,
    round: Option<Round>,
}

impl RemovalProof {
    /// `first` is `Open` or `Clocks`.
    pub fn new(first: ProofStep, members: usize, horizon_ms: u64) -> Self {
        Self {
            step: first,
            holders: Vec::new(),
            expired_by_ms: 0,
            members,
            horizon_ms,
            second_rounds: 0,
            round: None,
        }
    }

    /// When the open question times out; none if the next step can be taken.
    pub fn waits_until(&self) -> Option<Millis> {
        self.round.as_ref().map(|round| round.until)
    }

    pub fn awaits(&self, id: RequestId) -> bool {
        self.round.as_ref().is_some_and(|round| round.id == id)
    }

    pub fn on_asked(&mut self, now: Millis, id: RequestId, nodes: &[NodeId], keys: &[(Key, u128)]) {
        self.round = Some(Round {
            id,
            waiting: nodes.iter().cloned().collect(),
            until: now.after(ATTESTATION_TIMEOUT_MS),
            keys: keys.iter().map(|key| (key.clone(), true)).collect(),
            attestations: Vec::new(),
            has_failed: false,
        });
    }

    pub fn on_answer(&mut self, from: &NodeId, answer: &TreeAnswer) {
        let Some(round) = &mut self.round else { return };
        if !round.waiting.remove(from) {
            return;
        }
        match answer {
            TreeAnswer::Attested(attestation) if round.keys.is_empty() => {
                round.attestations.push((from.clone(), *attestation))
            }
            TreeAnswer::Granted(granted)
                if !granted.is_empty() && granted.len() == round.keys.len() =>
            {
                for ((_, so_far), granted) in round.keys.iter_mut().zip(granted) {
                    *so_far &= granted;
                }
            }
            _ => round.has_failed = true,
        }
    }

    /// Ends the question if all have answered or its time is up. Returns the number of refused keys, and the silent nodes.
    pub fn advance(&mut self, now: Millis) -> Option<(usize, BTreeSet<NodeId>)> {
        let round = self
            .round
            .take_if(|round| round.waiting.is_empty() || round.until <= now)?;
        let has_failed = round.has_failed || !round.waiting.is_empty();
        let asked = round.keys.len();
        let granted: Vec<_> = round
            .keys
            .into_iter()
            .filter_map(|(key, is_granted)| (is_granted && !has_failed).then_some(key))
            .collect();
        let refused = asked - granted.len();
        let watched_ms = round
            .attestations
            .iter()
            .map(|(_, one)| one.watched_ms)
            .min()
            .flatten();
        self.step = match (&self.step, watched_ms) {
            (ProofStep::Clocks, _) => self.by_clocks(
                &round.attestations,
                (self.members / 2 + 1).max(2),
                ProofStep::Release,
            ),
            _ if has_failed => ProofStep::Failed,
            // A member measures the horizon as well, by a clock that may be a little slower.
            (ProofStep::Open, Some(_)) => {
                ProofStep::Rest(now.after(self.horizon_ms + self.horizon_ms / 256 + 1))
            }
            (ProofStep::Close, Some(watched_ms)) if watched_ms >= self.horizon_ms => {
                let holders = round.attestations.iter().filter(|(_, one)| one.is_holder);
                self.holders = holders.map(|(node, _)| node.clone()).collect();
                self.by_clocks(&round.attestations, self.members, ProofStep::Attest)
            }
            // The mark of some disk has not reached all nodes yet.
            (ProofStep::Close, Some(_)) if self.second_rounds + 1 < SECOND_ROUNDS_MAX => {
                self.second_rounds += 1;
                ProofStep::Rest(now.after(self.horizon_ms / 2))
            }
            (ProofStep::Attest, _) if !granted.is_empty() => ProofStep::Remove(granted),
            (ProofStep::Attest | ProofStep::Remove(_), _) => ProofStep::Attest,
            (ProofStep::Release, _) => ProofStep::Release,
            _ => ProofStep::Failed,
        };
        Some((refused, round.waiting))
    }

    /// Goes on with the time that at least `needed` clocks have reached.
    fn by_clocks(
        &mut self,
        attestations: &[(NodeId, Attestation)],
        needed: usize,
        next: ProofStep,
    ) -> ProofStep {
        let mut clocks: Vec<u64> = attestations.iter().map(|(_, one)| one.wall_ms).collect();
        clocks.sort_unstable();
        let Some(wall_ms) = clocks
            .len()
            .checked_sub(needed)
            .and_then(|index| clocks.get(index))
        else {
            return ProofStep::Failed;
        };
        self.expired_by_ms = expired_by(*wall_ms);
        next
    }
}
