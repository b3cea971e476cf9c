//! The votes that a shard coordinates: one for each key with guarded writes (`docs/design-votes.md`).
//!
//! Knows the puts only by their ids, and tells them what has happened through reports.
//!
//! Invariant: a proposal that this shard has accepted does not stay undecided while a majority of its voters can be reached.

mod canvass;
pub mod desk;
pub mod key_vote;
pub mod spreading;

use crate::causality::object::Object;
use crate::coordinator::put::step::ClientWrite;
use crate::coordinator::put::tokens::offer::TokenClaim;
use crate::coordinator::put::votes::exchange::{VoteAnswer, VoteAsk, VoteRequest};
use crate::coordinator::request::PutError;
use crate::limits::votes::{FINISH_AFTER_MS, FINISHED_AT_ONCE_MAX};
use crate::machine::context::ShardContext;
use crate::machine::message::ReplicaFailure;
use crate::names::{Key, Millis, NodeId, RequestId};
use crate::replica::votes::proposal::{BallotNumber, ProposedWrite};
use canvass::{Canvass, CanvassEnd};
use desk::{VoteDesk, VoteReport, VotedKey};
use key_vote::KeyVote;
use std::collections::BTreeMap;
use std::sync::Arc;

#[derive(Debug, Default)]
pub struct Votes {
    keys: BTreeMap<VotedKey, KeyVote>,
    spendings: BTreeMap<RequestId, Box<Spending>>,
    desk: VoteDesk,
    /// When it next looks for accepted proposals whose outcome it has not heard.
    reviews_at: Option<Millis>,
}

/// A refusal that waits until no other attempt with the write's token can be stored.
#[derive(Debug)]
struct Spending {
    canvass: Canvass,
    write: ClientWrite,
    error: PutError,
}

impl Votes {
    pub fn get(&self, voted: &VotedKey) -> Option<&KeyVote> {
        self.keys.get(voted)
    }

    /// Gives an input to a key's vote, which begins if there is none, and takes the steps that follow.
    pub fn step(
        &mut self,
        cx: &mut ShardContext,
        voted: &VotedKey,
        input: impl FnOnce(&mut KeyVote, &mut ShardContext, &mut VoteDesk),
    ) {
        let entry = self.keys.entry(voted.clone());
        let vote = entry.or_insert_with(|| KeyVote::new(voted.clone()));
        input(vote, cx, &mut self.desk);
        if !vote.advance(cx, &mut self.desk) {
            self.keys.remove(voted);
        }
    }

    pub fn leave(&mut self, cx: &mut ShardContext, voted: &VotedKey, put: RequestId) {
        if self.keys.contains_key(voted) {
            self.step(cx, voted, |vote, _, _| vote.leave(put));
        }
    }

    /// Spends the token of a write that was refused under this ballot.
    pub fn spend(
        &mut self,
        cx: &mut ShardContext,
        (voted, ballot): (VotedKey, BallotNumber),
        write: ClientWrite,
        error: PutError,
    ) {
        let Some((electorate, claim)) = voted.electorate(cx).zip(TokenClaim::of(&write.request))
        else {
            return self
                .desk
                .report(VoteReport::Refused(Box::new(write), Some(error)));
        };
        let ask = VoteAsk::Spend(claim);
        let request = VoteRequest { ballot, ask };
        let canvass = Canvass::new(cx, voted.key, request, Arc::new(electorate), Vec::new());
        let id = canvass.id;
        cx.in_flight.hold(id, write.request.version.size_bytes());
        let spending = Spending {
            canvass,
            write,
            error,
        };
        self.spendings.insert(id, Box::new(spending));
        self.advance_spending(cx, id);
    }

    pub fn on_reply(
        &mut self,
        cx: &mut ShardContext,
        id: RequestId,
        from: &NodeId,
        outcome: Result<VoteAnswer, ReplicaFailure>,
    ) {
        if let Some(spending) = self.spendings.get_mut(&id) {
            spending.canvass.on_reply(cx, from, outcome);
            self.advance_spending(cx, id);
        } else if let Some(voted) = self.desk.requests.get(&id).cloned() {
            self.step(cx, &voted, |vote, cx, _| {
                if let Some(canvass) = vote.canvass(id) {
                    canvass.on_reply(cx, from, outcome);
                }
            });
        }
    }

    pub fn on_timer(&mut self, cx: &mut ShardContext, id: RequestId) {
        if let Some(spending) = self.spendings.get_mut(&id) {
            spending.canvass.on_timer(cx);
            self.advance_spending(cx, id);
        } else if let Some(voted) = self.desk.requests.get(&id).cloned() {
            self.step(cx, &voted, |vote, cx, desk| vote.on_timer(cx, desk, id));
        }
    }

    /// A peer has fallen silent, or is lost: the votes that can do without it go on.
    pub fn on_peer_news(&mut self, cx: &mut ShardContext) {
        self.keys.retain(|_, vote| vote.advance(cx, &mut self.desk));
        for id in Vec::from_iter(self.spendings.keys().copied()) {
            self.advance_spending(cx, id);
        }
    }

    /// When `review` is due.
    pub fn reviews_at(&self) -> Option<Millis> {
        self.reviews_at
    }

    /// Call it at the end of each step.
    pub fn plan_review(&mut self, cx: &ShardContext) {
        let is_wanted = !cx.store.votes().accepted().is_empty() && !cx.is_suspended();
        let soonest = cx.now.monotonic.after(FINISH_AFTER_MS);
        self.reviews_at = is_wanted.then_some(self.reviews_at.unwrap_or(soonest));
    }

    /// Finishes the accepted proposals whose coordinators have fallen silent, if it is time to.
    pub fn review(&mut self, cx: &mut ShardContext) {
        let now = cx.now.monotonic;
        if self.reviews_at.take_if(|at| *at <= now).is_none() {
            return;
        }
        let accepted = cx.store.votes().accepted().iter();
        let old = accepted.filter(|(_, it)| now.since(it.since) >= FINISH_AFTER_MS);
        let old = old.map(|(key, it)| VotedKey {
            key: key.clone(),
            order: it.proposal.order,
        });
        let mut room = FINISHED_AT_ONCE_MAX;
        for voted in Vec::from_iter(old.filter(|_| cx.view.knows_buckets())) {
            let partition = cx.view.partition_of(&voted.key);
            let is_kept = cx.view.properties(&voted.key).is_some()
                && cx.view.keeps(partition, voted.key.bucket());
            if !is_kept {
                // If this fails, the next review tries again.
                drop(cx.store.drop_proposal(&voted.key, &Object::default()));
            } else if room > 0 && !self.keys.contains_key(&voted) {
                self.step(cx, &voted, |_, _, _| {});
                room -= usize::from(self.keys.contains_key(&voted));
            }
        }
    }

    /// The undecided writes that this shard may still store, with their keys.
    pub fn proposals(&self) -> impl Iterator<Item = (&Key, &Arc<ProposedWrite>)> {
        let keys = self.keys.iter();
        keys.flat_map(|(voted, vote)| vote.proposals().map(|it| (&voted.key, it)))
    }

    pub fn take_report(&mut self) -> Option<VoteReport> {
        self.desk.reports.pop_front()
    }

    fn advance_spending(&mut self, cx: &mut ShardContext, id: RequestId) {
        let Some(spending) = self.spendings.get_mut(&id) else {
            return;
        };
        let is_late = cx.now.monotonic >= spending.write.deadline;
        let end = spending.canvass.advance(cx);
        if end.is_none() && !is_late {
            return cx.in_flight.hasten(id, spending.write.deadline);
        }
        let Spending {
            canvass,
            write,
            error,
        } = *self.spendings.remove(&id).expect("it is open");
        canvass.close(cx);
        self.desk.outrank(canvass.rival);
        let error = match end {
            Some(CanvassEnd::Won) => Some(PutError::Final(Box::new(error))),
            Some(CanvassEnd::Outbid) if !is_late => None,
            _ => Some(error),
        };
        self.desk
            .report(VoteReport::Refused(Box::new(write), error));
    }
}
