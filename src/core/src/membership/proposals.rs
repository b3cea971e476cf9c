//! Membership changes that wait until a majority confirms that it knows nothing newer.
//!
//! Invariant: every proposal is decided by its deadline.

use super::commit::{check, commit, requester};
use super::context::MembershipContext;
use super::gossip::Gossip;
use super::plan::{Wish, check_survivors, electorate};
use super::progress::Progress;
use super::snapshot::{CommitError, MembershipEffect, ProposalId};
use crate::limits::gossip::MAJORITY_TIMEOUT_MS_PER_MEMBER;
use crate::limits::{MAJORITY_TIMEOUT_MS, PROPOSALS_MAX};
use crate::names::{Millis, NodeId};
use std::collections::BTreeSet;

/// The changes that wait for confirmation.
#[derive(Debug)]
pub struct Proposals {
    proposals: Vec<Proposal>,
    proposed: u64,
}

/// A proposed change, and the nodes that have responded since it was proposed.
#[derive(Debug)]
struct Proposal {
    id: ProposalId,
    wish: Wish,
    expected: Option<u64>,
    force: bool,
    since: Millis,
    until: Millis,
    /// The policy gives a member up, which needs all the others.
    is_replacement: bool,
    /// The nodes that confirmed that they know nothing that this node does not.
    agreeing: BTreeSet<NodeId>,
}

impl Proposals {
    /// Ids start at the seed, so that no answer to an earlier life of the process counts.
    pub fn new(seed: u64) -> Self {
        Self {
            proposals: Vec::new(),
            proposed: seed,
        }
    }

    pub fn next_deadline(&self) -> Option<Millis> {
        self.proposals.iter().map(|proposal| proposal.until).min()
    }

    pub fn propose(
        &mut self,
        cx: &MembershipContext,
        wish: &Wish,
        expected: Option<u64>,
        force: bool,
        effects: &mut Vec<MembershipEffect>,
    ) -> Result<ProposalId, CommitError> {
        let asked = requester(cx, force, true);
        check(cx, wish, expected, asked)?;
        if self.proposals.len() >= PROPOSALS_MAX {
            return Err(CommitError::Busy(PROPOSALS_MAX));
        }
        self.proposed = self.proposed.wrapping_add(1);
        let id = ProposalId(self.proposed);
        let to_dial = if cx.is_sparse() {
            cx.snapshot().placement.nodes().len() as u64
        } else {
            0
        };
        self.proposals.push(Proposal {
            id,
            wish: wish.clone(),
            is_replacement: false,
            since: cx.now().monotonic,
            expected,
            force,
            until: cx
                .now()
                .monotonic
                .after(MAJORITY_TIMEOUT_MS + to_dial * MAJORITY_TIMEOUT_MS_PER_MEMBER),
            agreeing: BTreeSet::from([cx.me().clone()]),
        });
        self.ask_electorates(cx, None, effects);
        Ok(id)
    }

    /// Proposes a change that no operator has asked for.
    pub fn propose_by_policy(
        &mut self,
        cx: &MembershipContext,
        wish: &Wish,
        effects: &mut Vec<MembershipEffect>,
    ) -> Result<(), CommitError> {
        self.propose(cx, wish, None, false, effects)?;
        let proposal = self.proposals.last_mut().expect("it was just proposed");
        proposal.is_replacement = !wish.given_up().is_empty();
        Ok(())
    }

    /// Whether it waits for a majority already.
    pub fn is_proposed(&self, wish: &Wish) -> bool {
        self.proposals.iter().any(|proposal| proposal.wish == *wish)
    }

    /// Asks the nodes that have not agreed yet, or one of them, whether their catalog equals this one. Requests that were lost or
    /// found a difference are repeated each round.
    pub fn ask_electorates(
        &self,
        cx: &MembershipContext,
        only: Option<&NodeId>,
        effects: &mut Vec<MembershipEffect>,
    ) {
        let Some(last) = cx.snapshot().catalog.change() else {
            return;
        };
        for proposal in &self.proposals {
            let gossip = Gossip::Question {
                request_id: proposal.id.0,
                hash: cx.snapshot().hash,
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
    pub fn on_agreed(&mut self, from: NodeId, request_id: u64) {
        let proposals = self.proposals.iter_mut();
        let mut asked = proposals.filter(|proposal| proposal.id.0 == request_id);
        if let Some(proposal) = asked.next() {
            proposal.agreeing.insert(from);
        }
    }

    /// Commits what a majority has agreed to, and gives up what it has not agreed to in time.
    pub fn decide(
        &mut self,
        cx: &mut MembershipContext,
        progress: &mut Progress,
        effects: &mut Vec<MembershipEffect>,
    ) {
        let mut place = 0;
        while let Some(proposal) = self.proposals.get(place) {
            let Some(last) = cx.snapshot().catalog.change() else {
                return;
            };
            let all = electorate(last, &proposal.wish);
            let agreeing = all.intersection(&proposal.agreeing).count();
            let has_majority = 2 * agreeing > all.len();

            if (!has_majority || proposal.unconfirmed(cx).next().is_some())
                && proposal.until > cx.now().monotonic
            {
                place += 1;
                continue;
            }
            let proposal = self.proposals.remove(place);
            let outcome = match (has_majority || proposal.force, proposal.objection(cx)) {
                (true, Some(objection)) => Err(objection),
                (true, None) => {
                    let asked = requester(cx, proposal.force, has_majority);
                    let (wish, expected) = (&proposal.wish, proposal.expected);
                    commit(cx, progress, wish, expected, asked, effects)
                }
                (false, _) => Err(CommitError::Minority {
                    agreeing,
                    needed: all.len() / 2 + 1,
                    of: all.len(),
                }),
            };
            effects.push(MembershipEffect::Decided {
                id: proposal.id,
                outcome: outcome.map(Box::new),
            });
        }
    }
}

impl Proposal {
    /// If members are given up without force, the others that have not agreed yet. Failure detectors notice the nodes of one outage
    /// at different times, so such a change waits for answers.
    fn unconfirmed<'a>(&'a self, cx: &'a MembershipContext) -> impl Iterator<Item = &'a NodeId> {
        let gone = self.wish.given_up();
        let members = if self.force || gone.is_empty() {
            &[]
        } else {
            cx.snapshot().placement.members()
        };
        members
            .iter()
            .map(|member| &member.id)
            .filter(move |node| !self.agreeing.contains(*node) && !gone.contains(node))
    }

    fn objection(&self, cx: &MembershipContext) -> Option<CommitError> {
        let gone = *self.wish.given_up().first().filter(|_| !self.force)?;
        let now = cx.now().monotonic;
        let silent: Vec<NodeId> = self
            .unconfirmed(cx)
            .filter(|node| cx.heard().silent_ms(node, now) >= now.since(self.since) / 2)
            .cloned()
            .collect();
        if self.is_replacement && (self.agreeing.contains(gone) || !cx.unreachable.contains(gone)) {
            return Some(CommitError::Returned(gone.clone()));
        }
        if self.is_replacement && !silent.is_empty() {
            return Some(CommitError::SeveralAway(silent));
        }
        let mut unreachable = cx.unreadable();
        unreachable.extend(silent);
        check_survivors(
            &cx.snapshot().catalog,
            &cx.snapshot().placement,
            &self.wish,
            &unreachable,
        )
        .err()
        .map(CommitError::from)
    }
}
