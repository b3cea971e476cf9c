//! Puts one request to the voters of a key, and finds out how it ends.
//!
//! A proposal goes to just enough voters, and to the others when one of those is silent. Any other request goes to all.
//!
//! Invariant: a canvass ends within the longest deadline.

use crate::coordinator::put::votes::electorate::Electorate;
use crate::coordinator::put::votes::exchange::{Promise, VoteAnswer, VoteAsk, VoteRequest};
use crate::coordinator::put::votes::tally::{Vote, VoteTally};
use crate::coordinator::token::TokenId;
use crate::health::Ability;
use crate::limits::DEADLINE_MAX_MS;
use crate::limits::votes::{VOTE_CONTACT_MS, VOTE_PROBE_MS};
use crate::machine::context::ShardContext;
use crate::machine::context::in_flight::InFlightKind;
use crate::machine::context::peer_state::PeerState;
use crate::machine::message::{Message, ReplicaFailure};
use crate::names::{Key, Millis, NodeId, RequestId};
use crate::replica::disk::waiter::DiskWaiter;
use crate::replica::votes::proposal::BallotNumber;
use std::sync::Arc;

#[derive(Debug)]
pub struct Canvass {
    pub id: RequestId,
    pub key: Key,
    pub request: VoteRequest,
    pub tally: VoteTally,
    /// With the index of each voter.
    pub promises: Vec<(usize, Promise)>,
    /// The highest ballot that has got in its way.
    pub rival: BallotNumber,
    /// The latest failure of a voter's storage, with its name.
    pub storage_failure: Option<String>,
    /// The voters that are asked first, in this order.
    quick: Vec<NodeId>,
    /// This node accepts only after a peer has. If a rival gets in the way, the proposal has then left no trace.
    accepts_last: bool,
    has_passing_failure: bool,
    since: Millis,
    repeats_at: Millis,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum CanvassEnd {
    Won,
    Outbid,
    /// Too few voters take part. `may_pass`: some are up, and may do so in a moment.
    Failed {
        may_pass: bool,
    },
}

impl Canvass {
    /// Sends nothing until it is advanced.
    pub fn new(
        cx: &mut ShardContext,
        key: Key,
        request: VoteRequest,
        electorate: Arc<Electorate>,
        quick: Vec<NodeId>,
    ) -> Self {
        let now = cx.now.monotonic;
        let id = cx
            .in_flight
            .open(InFlightKind::Vote, now.after(VOTE_PROBE_MS));
        // A voter that this node cannot reach may be coordinating the key too.
        let mut voters = electorate.voters.iter();
        let may_have_rival = voters.any(|it| cx.peers.state(it) != PeerState::Answering);
        let mut tally = VoteTally::new(Arc::clone(&electorate));
        let is_value = request.proposal().is_some_and(|it| it.is_value());
        for (voter, node) in electorate.voters.iter().enumerate() {
            if is_value && cx.health_of(node).lacks_room() {
                tally.set(voter, Vote::Skipped);
            }
        }
        Self {
            id,
            key,
            accepts_last: may_have_rival
                && matches!(request.ask, VoteAsk::Accept { is_new: true, .. }),
            request,
            tally,
            promises: Vec::new(),
            rival: BallotNumber::default(),
            storage_failure: None,
            quick,
            has_passing_failure: false,
            since: now,
            repeats_at: now.after(cx.view.settings().fallback_after_ms),
        }
    }

    pub fn on_reply(
        &mut self,
        cx: &mut ShardContext,
        from: &NodeId,
        outcome: Result<VoteAnswer, ReplicaFailure>,
    ) {
        let voter = self.tally.electorate().index_of(from);
        let is_open = |it: &usize| matches!(self.tally.vote(*it), Vote::Awaited | Vote::Failed);
        let Some(voter) = voter.filter(is_open) else {
            return;
        };
        let vote = match outcome {
            Ok(VoteAnswer::Promised(promise)) => {
                self.promises.push((voter, promise));
                Vote::Yes
            }
            Ok(VoteAnswer::Agreed) => Vote::Yes,
            Ok(VoteAnswer::Outbid(ballot)) => {
                self.rival = self.rival.max(ballot);
                Vote::No
            }
            Ok(VoteAnswer::Spent(claim)) => {
                cx.backings.learn(claim);
                Vote::No
            }
            Err(ReplicaFailure::Storage(why)) => {
                self.storage_failure = Some(format!("{from}: {why}"));
                Vote::Failed
            }
            Err(failure) => {
                self.has_passing_failure |= matches!(
                    failure,
                    ReplicaFailure::NotKept | ReplicaFailure::Overloaded
                );
                Vote::Failed
            }
        };
        self.tally.set(voter, vote);
    }

    /// Pings the voters that owe an answer, because one that has answered something else would never be doubted. Asks them again
    /// after each wait round.
    pub fn on_timer(&mut self, cx: &mut ShardContext) {
        let now = cx.now.monotonic;
        cx.in_flight.set_timer(self.id, now.after(VOTE_PROBE_MS));
        let is_due = now >= self.repeats_at;
        if is_due {
            self.repeats_at = now.after(cx.view.settings().fallback_after_ms);
        }
        for (_, node) in self.tally.with(Vote::Awaited) {
            cx.probe(node);
            if is_due && !cx.peers.is_lively(&cx.view, node, now) {
                cx.on_silence([node]);
            }
            if is_due && !cx.peers.state(node).is_doubted() {
                self.send(cx, node);
            }
        }
    }

    /// Asks further voters if it needs them. Returns how it has ended, if it has.
    pub fn advance(&mut self, cx: &mut ShardContext) -> Option<CanvassEnd> {
        let electorate = Arc::clone(self.tally.electorate());
        for (voter, node) in electorate.voters.iter().enumerate() {
            match (cx.peers.state(node), self.tally.vote(voter)) {
                (PeerState::Down, Vote::Unasked) => self.tally.set(voter, Vote::Skipped),
                (PeerState::Down, Vote::Awaited) => self.tally.set(voter, Vote::Failed),
                _ => {}
            }
        }
        let mut awaited = self.tally.with(Vote::Awaited);
        let expects_more = awaited.any(|(_, node)| self.is_prompt(cx, node));
        drop(awaited);
        let is_outbid = self.tally.with(Vote::No).next().is_some();
        if self.tally.is_won() {
            return (!expects_more || !self.wants_more()).then_some(CanvassEnd::Won);
        }
        if is_outbid {
            return (!expects_more || self.request.is_prepare()).then_some(CanvassEnd::Outbid);
        }
        if !self.tally.can_win() || self.is_expired(cx) {
            let may_pass = self.has_passing_failure;
            return Some(CanvassEnd::Failed { may_pass });
        }
        self.ask(cx, &electorate);
        None
    }

    pub fn is_expired(&self, cx: &ShardContext) -> bool {
        cx.now.monotonic.since(self.since) >= DEADLINE_MAX_MS
    }

    /// The tokens of which the promises cannot tell whether another attempt has used them.
    pub fn unsure_tokens(&self) -> Vec<TokenId> {
        let promises = || self.promises.iter();
        let is_unsure = |token: &TokenId| {
            let is_sure =
                |voter| promises().any(|(from, it)| *from == voter && !it.unsure.contains(token));
            let mut claims = promises().flat_map(|(_, it)| &it.claims);
            !claims.any(|claim| claim.id == *token && claim.dot.is_some())
                && !self.tally.electorate().overlaps_quorums(is_sure)
        };
        let named = promises().flat_map(|(_, it)| &it.unsure);
        named.copied().filter(is_unsure).collect()
    }

    pub fn close(&self, cx: &mut ShardContext) {
        cx.in_flight.close(self.id);
        cx.store.disk_mut().release(&DiskWaiter::Put(self.id));
    }

    /// Whether more promises than a quorum would tell it more.
    fn wants_more(&self) -> bool {
        self.request.is_prepare()
            && (self.promises.len() < self.tally.electorate().readers
                || !self.unsure_tokens().is_empty())
    }

    /// Whether its answer can be expected soon.
    fn is_prompt(&self, cx: &ShardContext, node: &NodeId) -> bool {
        cx.now.monotonic.since(self.since) < cx.view.settings().fallback_after_ms
            && !cx.peers.state(node).is_doubted()
            && !cx.health_of(node).is_slow()
    }

    fn ask(&mut self, cx: &mut ShardContext, electorate: &Electorate) {
        let mut unasked = Vec::from_iter(self.tally.with(Vote::Unasked).map(|(voter, _)| voter));
        if unasked.is_empty() {
            return;
        }
        let voters = electorate.voters.iter().enumerate();
        let mut is_counted = Vec::from_iter(voters.map(|(voter, node)| {
            let vote = self.tally.vote(voter);
            vote == Vote::Yes || (vote == Vote::Awaited && self.is_prompt(cx, node))
        }));
        unasked.sort_by_key(|voter| {
            let node = &electorate.voters[*voter];
            let speed = self.quick.iter().position(|it| it == node);
            (
                cx.peers.state(node) != PeerState::Answering,
                !cx.can(node, Ability::Store),
                node != cx.view.me(),
                speed.unwrap_or(usize::MAX),
            )
        });
        let awaits_contact = cx.now.monotonic.since(self.since) < VOTE_CONTACT_MS;
        for voter in unasked {
            let node = &electorate.voters[voter];
            let state = cx.peers.state(node);
            let is_for_all = self.request.proposal().is_none() && state.can_receive();
            if !is_for_all && !electorate.needs(voter, |it| is_counted[it]) {
                continue;
            }
            is_counted[voter] = self.is_prompt(cx, node);
            let waits_for_peer =
                self.accepts_last && node == cx.view.me() && self.tally.agreed().is_empty();
            if !waits_for_peer && !(state == PeerState::Connecting && awaits_contact) {
                self.tally.set(voter, Vote::Awaited);
                self.send(cx, node);
            }
        }
    }

    fn send(&self, cx: &mut ShardContext, to: &NodeId) {
        let partition = cx.view.partition_of(&self.key);
        let message = Message::Vote {
            request_id: self.id,
            key: self.key.clone(),
            placement_version: cx.view.placement().precedence_in([partition]),
            request: Box::new(self.request.clone()),
        };
        cx.outbox.send(to.clone(), message);
    }
}
