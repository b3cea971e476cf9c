//! The coordinator's side of the vote on one key: gathers promises, finishes what others have left, and proposes its own writes.
//!
//! Promises under one ballot are a mandate. It serves every write that had arrived when they were asked for, one after the other.
//!
//! Invariant: a write is decided and proposed only while the local copy has every guarded write of the key that may have been chosen.

use super::canvass::{Canvass, CanvassEnd};
use super::desk::{VoteDesk, VoteReport, VotedKey};
use super::spreading::spread;
use crate::causality::object::Object;
use crate::causality::trail::Receipt;
use crate::coordinator::put::votes::electorate::Electorate;
use crate::coordinator::put::votes::exchange::{VoteAsk, VoteRequest};
use crate::coordinator::put::votes::tally::Vote;
use crate::coordinator::request::{PutError, Rejection};
use crate::coordinator::token::{TokenId, WriteToken};
use crate::limits::votes::{VOTE_FAILURES_MAX, VOTE_PAUSE_MS_MAX};
use crate::machine::context::ShardContext;
use crate::machine::context::in_flight::InFlightKind;
use crate::machine::context::peer_state::PeerState;
use crate::names::{Millis, NodeId, RequestId};
use crate::replica::disk::waiter::{DiskWaiter, ReadClass};
use crate::replica::layout::ReplicaRole;
use crate::replica::store::WriteError;
use crate::replica::votes::proposal::{BallotNumber, ProposalFate, ProposedWrite};
use std::collections::BTreeMap;
use std::sync::Arc;
use xxhash_rust::xxh3::xxh3_64_with_seed;

#[derive(Debug)]
pub struct KeyVote {
    voted: VotedKey,
    /// The puts that have not been stored or refused.
    members: BTreeMap<RequestId, Member>,
    /// Those that have the key's turn, or have had it, and wait for a mandate.
    waiting: Vec<RequestId>,
    /// A member has not been asked for, or this node has a proposal to finish.
    wants_poll: bool,
    poll: Poll,
    mandate: Option<Mandate>,
    /// The proposal that the voters are asked to accept.
    motion: Option<Canvass>,
    own: Option<OwnProposal>,
    /// Since the last write that was chosen: how often it has begun again, and how often for want of voters.
    tries: u8,
    failures: u8,
    /// Since when it has waited for voters without a success.
    waits_since: Option<Millis>,
}

#[derive(Debug)]
struct Member {
    tokens: Vec<WriteToken>,
    /// The hashes of its chosen request ids, and the receipts that have been found for them.
    ids: BTreeMap<u64, Option<Receipt>>,
    cover: Cover,
}

/// Whether the voters have answered since a write arrived. Older answers may lack an ordinary write that it must see.
#[derive(Debug, PartialEq)]
enum Cover {
    None,
    Asked,
    /// With the tokens that they could not vouch for.
    Granted(Vec<TokenId>),
}

#[derive(Debug)]
enum Poll {
    Idle,
    /// Until the timer with this id.
    Paused(RequestId),
    Open(Box<Canvass>),
}

#[derive(Debug, Clone)]
pub struct Mandate {
    pub ballot: BallotNumber,
    pub electorate: Arc<Electorate>,
    pub quick: Vec<NodeId>,
}

/// A write of this node whose fate is not known.
#[derive(Debug)]
struct OwnProposal {
    /// None once its clients have stopped waiting.
    put: Option<RequestId>,
    ballot: BallotNumber,
    proposal: Arc<ProposedWrite>,
}

impl KeyVote {
    pub fn new(voted: VotedKey) -> Self {
        Self {
            voted,
            members: BTreeMap::new(),
            waiting: Vec::new(),
            wants_poll: true,
            poll: Poll::Idle,
            mandate: None,
            motion: None,
            own: None,
            tries: 0,
            failures: 0,
            waits_since: None,
        }
    }

    pub fn waits_since(&self) -> Option<Millis> {
        self.waits_since
    }

    /// The undecided writes that it may still store.
    pub fn proposals(&self) -> impl Iterator<Item = &Arc<ProposedWrite>> {
        let moved = self.motion.iter().filter_map(|it| it.request.proposal());
        moved.chain(self.own.iter().map(|own| &own.proposal))
    }

    /// Has the next poll cover a put. A batch enrols again when it has grown.
    pub fn enrol(&mut self, put: RequestId, tokens: Vec<WriteToken>, ids: Vec<u64>) {
        let member = Member {
            tokens,
            ids: ids.into_iter().map(|id| (id, None)).collect(),
            cover: Cover::None,
        };
        self.members.insert(put, member);
        self.wants_poll = true;
    }

    pub fn leave(&mut self, put: RequestId) {
        self.members.remove(&put);
        self.waiting.retain(|other| *other != put);
        if let Some(own) = &mut self.own {
            own.put.take_if(|other| *other == put);
        }
        self.wants_poll &= !self.members.is_empty();
    }

    /// The mandate under which a put may be decided now, and its tokens that cannot be used.
    pub fn grant(&self, put: RequestId) -> Option<(&Mandate, &[TokenId])> {
        let mandate = self.mandate.as_ref().filter(|_| self.motion.is_none())?;
        match &self.members.get(&put)?.cover {
            Cover::Granted(unsure) => Some((mandate, unsure)),
            Cover::None | Cover::Asked => None,
        }
    }

    /// The earlier writes with a put's request ids. While it has a grant, that is all of them.
    pub fn receipts(&self, put: RequestId) -> Vec<Receipt> {
        let ids = self.members.get(&put).into_iter().flat_map(|it| &it.ids);
        ids.filter_map(|(_, receipt)| *receipt).collect()
    }

    /// Reports the put as ready once it has a grant.
    pub fn await_grant(&mut self, put: RequestId) {
        if !self.waiting.contains(&put) {
            self.waiting.push(put);
        }
    }

    /// The put must have a grant.
    pub fn propose(
        &mut self,
        cx: &mut ShardContext,
        desk: &mut VoteDesk,
        put: RequestId,
        proposal: Arc<ProposedWrite>,
    ) {
        let mandate = self.mandate.as_ref().expect("the put has a grant");
        self.own = Some(OwnProposal {
            put: Some(put),
            ballot: mandate.ballot,
            proposal: Arc::clone(&proposal),
        });
        self.move_for(cx, desk, proposal, true);
    }

    pub fn canvass(&mut self, id: RequestId) -> Option<&mut Canvass> {
        match &mut self.poll {
            Poll::Open(poll) if poll.id == id => Some(poll),
            _ => self.motion.as_mut().filter(|motion| motion.id == id),
        }
    }

    pub fn on_timer(&mut self, cx: &mut ShardContext, desk: &mut VoteDesk, id: RequestId) {
        match self.canvass(id) {
            Some(canvass) => canvass.on_timer(cx),
            None => self.close_poll(cx, desk),
        }
    }

    /// Takes every step that it can. Returns false once nothing is left to do.
    pub fn advance(&mut self, cx: &mut ShardContext, desk: &mut VoteDesk) -> bool {
        while self.advance_motion(cx, desk) || self.advance_poll(cx, desk) {}
        for put in std::mem::take(&mut self.waiting) {
            match self.grant(put) {
                Some(_) => desk.report(VoteReport::Ready(put)),
                None => self.waiting.push(put),
            }
        }
        let is_finishing = self.members.is_empty() && self.mandate.is_none();
        let is_needed = !self.members.is_empty()
            || self.motion.is_some()
            || (is_finishing && !matches!(self.poll, Poll::Idle));
        if !is_needed {
            self.close_poll(cx, desk);
            self.end_own(cx, desk, true);
        }
        is_needed
    }

    /// Returns whether a poll has begun or ended.
    fn advance_poll(&mut self, cx: &mut ShardContext, desk: &mut VoteDesk) -> bool {
        let poll = match &mut self.poll {
            Poll::Idle if self.wants_poll => {
                self.begin_poll(cx, desk);
                return true;
            }
            Poll::Open(poll) => poll,
            Poll::Idle | Poll::Paused(_) => return false,
        };
        let Some(end) = ending(cx, poll) else {
            return false;
        };
        let Poll::Open(poll) = std::mem::replace(&mut self.poll, Poll::Idle) else {
            unreachable!("it is open");
        };
        desk.close(cx, &poll);
        if end != CanvassEnd::Won {
            self.on_setback(cx, desk, &poll, end);
        } else if let Err(error) = self.on_promised(cx, desk, &poll) {
            self.give_up(cx, desk, |put| VoteReport::Unfit(put, error.to_string()));
        }
        true
    }

    fn begin_poll(&mut self, cx: &mut ShardContext, desk: &mut VoteDesk) {
        self.wants_poll = false;
        let Some(electorate) = self.voted.electorate(cx) else {
            let why = "this node has handed the partition over";
            return self.give_up(cx, desk, |put| VoteReport::Unfit(put, why.to_owned()));
        };
        let kept = self.mandate.as_ref();
        let kept = kept.filter(|mandate| *mandate.electorate == electorate);
        let (ballot, electorate) = match kept {
            Some(mandate) => (mandate.ballot, Arc::clone(&mandate.electorate)),
            None => {
                self.drop_mandate(cx, desk);
                (desk.next_ballot(cx, &self.voted.key), Arc::new(electorate))
            }
        };
        let mut tokens = Vec::new();
        let mut ids = Vec::new();
        for member in self
            .members
            .values_mut()
            .filter(|it| it.cover == Cover::None)
        {
            member.cover = Cover::Asked;
            tokens.extend(&member.tokens);
            ids.extend(member.ids.keys());
        }
        let key = self.voted.key.clone();
        // A put keeps its key in memory.
        let local = (!self.members.is_empty()).then(|| local_copy(cx, &self.voted).ok());
        let known = local.flatten().map(|object| object.clock_hash());
        let ask = VoteAsk::Prepare { known, tokens, ids };
        let poll = Canvass::new(cx, key, VoteRequest { ballot, ask }, electorate, Vec::new());
        desk.open(poll.id, &self.voted);
        self.waits_since.get_or_insert(cx.now.monotonic);
        self.poll = Poll::Open(Box::new(poll));
    }

    fn on_promised(
        &mut self,
        cx: &mut ShardContext,
        desk: &mut VoteDesk,
        poll: &Canvass,
    ) -> Result<(), WriteError> {
        let key = self.voted.key.clone();
        let mut accepted = Vec::new();
        for (_, promise) in &poll.promises {
            if !promise.object.is_empty() {
                cx.write_base(&ReplicaRole::Home, &key, promise.object.clone(), &[])?;
            }
            for claim in &promise.claims {
                cx.backings.learn(claim.clone());
            }
            accepted.extend(promise.accepted.clone());
            self.note_receipts(promise.receipts.iter().copied());
        }
        for (_, proposal) in &accepted {
            if proposal.fate_in(&local_copy(cx, &self.voted)?) == ProposalFate::Stored {
                self.note_receipts(proposal.kept_receipts());
            }
        }
        let unsure = poll.unsure_tokens();
        for member in self
            .members
            .values_mut()
            .filter(|it| it.cover == Cover::Asked)
        {
            let ids = member.tokens.iter().map(|token| token.id(&key));
            member.cover = Cover::Granted(ids.filter(|id| unsure.contains(id)).collect());
        }
        if self.motion.is_none() {
            self.waits_since = None;
        }
        // What the first promises under a ballot did not show can never be chosen.
        if self.mandate.is_some() {
            return Ok(());
        }
        self.mandate = Some(Mandate {
            ballot: poll.request.ballot,
            electorate: Arc::clone(poll.tally.electorate()),
            quick: poll.tally.agreed().to_vec(),
        });
        self.recover(cx, desk, accepted)
    }

    fn note_receipts(&mut self, receipts: impl Iterator<Item = Receipt>) {
        for receipt in receipts {
            for member in self.members.values_mut() {
                if let Some(found) = member.ids.get_mut(&receipt.tag.id) {
                    *found = Some(receipt);
                }
            }
        }
    }

    /// Proposes the undecided write with the highest ballot again, because it may have been chosen.
    fn recover(
        &mut self,
        cx: &mut ShardContext,
        desk: &mut VoteDesk,
        mut accepted: Vec<(BallotNumber, Arc<ProposedWrite>)>,
    ) -> Result<(), WriteError> {
        let key = self.voted.key.clone();
        let kept = cx.store.votes().accepted().get(&key).cloned();
        accepted.extend(
            self.own
                .iter()
                .map(|it| (it.ballot, Arc::clone(&it.proposal))),
        );
        // This node's own promise may be missing. A proposal under a later ballot is none of this ballot's business.
        let ballot = self.mandate.as_ref().map(|mandate| mandate.ballot);
        let earlier = kept.iter().filter(|it| Some(it.ballot) < ballot);
        accepted.extend(earlier.map(|it| (it.ballot, Arc::clone(&it.proposal))));
        if accepted.is_empty() {
            return Ok(());
        }
        let local = local_copy(cx, &self.voted)?;
        let mut open = Vec::new();
        for (ballot, proposal) in accepted {
            match fate(cx, &proposal, &local) {
                ProposalFate::Open => open.push((ballot, proposal)),
                ProposalFate::Stored => cx.backings.learn_all(&proposal),
                ProposalFate::Lost => {}
            }
        }
        if kept.is_some_and(|kept| fate(cx, &kept.proposal, &local) != ProposalFate::Open) {
            cx.store.drop_proposal(&key, &local)?;
        }
        self.settle_own(cx, desk, &local)?;
        let rank =
            |(ballot, proposal): &(BallotNumber, Arc<ProposedWrite>)| (*ballot, proposal.ordinal());
        if let Some((_, proposal)) = open.into_iter().max_by_key(rank) {
            self.move_for(cx, desk, proposal, false);
        }
        Ok(())
    }

    fn move_for(
        &mut self,
        cx: &mut ShardContext,
        desk: &mut VoteDesk,
        proposal: Arc<ProposedWrite>,
        is_new: bool,
    ) {
        let Mandate {
            ballot,
            electorate,
            quick,
        } = self.mandate.clone().expect("it has promises");
        let bytes = proposal.size_bytes();
        let ask = VoteAsk::Accept { proposal, is_new };
        let key = self.voted.key.clone();
        let motion = Canvass::new(cx, key, VoteRequest { ballot, ask }, electorate, quick);
        cx.in_flight.hold(motion.id, bytes);
        desk.open(motion.id, &self.voted);
        self.waits_since.get_or_insert(cx.now.monotonic);
        self.motion = Some(motion);
    }

    /// Returns whether the motion has ended.
    fn advance_motion(&mut self, cx: &mut ShardContext, desk: &mut VoteDesk) -> bool {
        let Some(mut end) = self.motion.as_mut().and_then(|motion| ending(cx, motion)) else {
            return false;
        };
        let motion = self.motion.take().expect("it has ended");
        desk.close(cx, &motion);
        let VoteAsk::Accept { proposal, is_new } = &motion.request.ask else {
            unreachable!("a motion has a proposal");
        };
        if self.voted.electorate(cx).as_ref() != Some(motion.tally.electorate()) {
            end = CanvassEnd::Outbid;
        }
        if end != CanvassEnd::Won {
            if *is_new && motion.tally.has_no_trace() {
                self.end_own(cx, desk, false);
            }
            self.on_setback(cx, desk, &motion, end);
            return true;
        }
        for (key, record) in proposal.receipt_records(&self.voted.key) {
            spread(cx, &key, &record, &[], motion.tally.agreed());
        }
        if let Err(error) = self.on_chosen(cx, desk, proposal) {
            self.give_up(cx, desk, |put| VoteReport::Unfit(put, error.to_string()));
        }
        true
    }

    fn on_chosen(
        &mut self,
        cx: &mut ShardContext,
        desk: &mut VoteDesk,
        proposal: &Arc<ProposedWrite>,
    ) -> Result<(), WriteError> {
        (self.tries, self.failures, self.waits_since) = (0, 0, None);
        self.note_receipts(proposal.kept_receipts());
        let written = &proposal.written;
        let is_own = |own: &OwnProposal| own.proposal.written.dot == written.dot;
        if !self.own.as_ref().is_some_and(is_own) {
            let key = &self.voted.key;
            let object = written.object.clone();
            cx.write_base(&ReplicaRole::Home, key, object, &written.replaced)?;
            cx.backings.learn_all(proposal);
            desk.report(VoteReport::Chosen {
                key: key.clone(),
                put: None,
                proposal: Arc::clone(proposal),
            });
        }
        self.settle_own(cx, desk, &written.object)?;
        // It may build on a write that this node has only now learnt of, and so be neither stored nor lost.
        if self.own.is_some() {
            self.drop_mandate(cx, desk);
            self.wants_poll = true;
        }
        Ok(())
    }

    /// Acts on the fate of this node's own proposal, if these decided writes show it.
    fn settle_own(
        &mut self,
        cx: &mut ShardContext,
        desk: &mut VoteDesk,
        decided: &Object,
    ) -> Result<(), WriteError> {
        let Some(own) = &self.own else {
            return Ok(());
        };
        let key = &self.voted.key;
        let written = &own.proposal.written;
        match fate(cx, &own.proposal, decided) {
            ProposalFate::Open => {}
            ProposalFate::Lost => self.end_own(cx, desk, true),
            ProposalFate::Stored => {
                let partition = cx.view.partition_of(key);
                cx.store.commit_offer(partition, key, written)?;
                cx.store.end_offer(written.dot.actor, false);
                cx.backings.learn_all(&own.proposal);
                desk.report(VoteReport::Released(key.clone()));
                desk.report(VoteReport::Chosen {
                    key: key.clone(),
                    put: own.put,
                    proposal: Arc::clone(&own.proposal),
                });
                let put = own.put;
                let proposal = Arc::clone(&own.proposal);
                self.own = None;
                self.note_receipts(proposal.kept_receipts());
                put.into_iter().for_each(|put| self.leave(put));
            }
        }
        Ok(())
    }

    /// Forgets this node's proposal, and has its put decided anew. `has_left`: a voter may have it, so its dot is spent (invariant 4).
    fn end_own(&mut self, cx: &mut ShardContext, desk: &mut VoteDesk, has_left: bool) {
        if let Some(own) = self.own.take() {
            cx.store.end_offer(own.proposal.written.dot.actor, has_left);
            desk.report(VoteReport::Released(self.voted.key.clone()));
            if let Some(put) = own.put {
                desk.report(VoteReport::Withdrawn(put));
                self.await_grant(put);
            }
        }
    }

    /// Begins again under a new ballot, or fails the writes if that has no prospect.
    fn on_setback(
        &mut self,
        cx: &mut ShardContext,
        desk: &mut VoteDesk,
        canvass: &Canvass,
        end: CanvassEnd,
    ) {
        desk.outrank(canvass.rival);
        self.drop_mandate(cx, desk);
        self.tries = self.tries.saturating_add(1);
        if let CanvassEnd::Failed { may_pass } = end {
            self.failures += 1;
            // After a failed motion, a poll may still find a quorum among other voters.
            let is_hopeless = !may_pass && (canvass.request.is_prepare() || self.own.is_none());
            if is_hopeless || self.failures >= VOTE_FAILURES_MAX {
                let error = shortage(cx, canvass);
                return self.give_up(cx, desk, |put| VoteReport::Failed(put, error.clone()));
            }
        }
        // Without a client, it tries once more, and otherwise leaves the proposal to the next review.
        self.wants_poll = !self.members.is_empty() || self.tries == 1;
        if self.wants_poll && self.tries > 1 {
            let longest_ms = VOTE_PAUSE_MS_MAX.min(1 << self.tries.min(16));
            let drawn = xxh3_64_with_seed(&canvass.id.count.to_be_bytes(), canvass.id.life);
            let until = cx.now.monotonic.after(1 + drawn % longest_ms);
            let id = cx.in_flight.open(InFlightKind::Vote, until);
            desk.open(id, &self.voted);
            self.poll = Poll::Paused(id);
        }
    }

    /// Ends all its puts. One that has been proposed has an unknown outcome.
    fn give_up(
        &mut self,
        cx: &mut ShardContext,
        desk: &mut VoteDesk,
        report: impl Fn(RequestId) -> VoteReport,
    ) {
        self.drop_mandate(cx, desk);
        let proposed = self.own.as_mut().and_then(|own| own.put.take());
        self.end_own(cx, desk, true);
        for put in std::mem::take(&mut self.members).into_keys() {
            desk.report(match proposed {
                Some(proposed) if put == proposed => VoteReport::Failed(put, undecided()),
                _ => report(put),
            });
        }
        self.waiting.clear();
        self.wants_poll = false;
    }

    /// A ballot is never used again after a setback: it could otherwise carry two writes for one place in the order.
    fn drop_mandate(&mut self, cx: &mut ShardContext, desk: &mut VoteDesk) {
        self.mandate = None;
        self.close_poll(cx, desk);
        if let Some(motion) = self.motion.take() {
            desk.close(cx, &motion);
        }
        for member in self.members.values_mut() {
            member.cover = Cover::None;
        }
    }

    fn close_poll(&mut self, cx: &mut ShardContext, desk: &mut VoteDesk) {
        match std::mem::replace(&mut self.poll, Poll::Idle) {
            Poll::Idle => {}
            Poll::Paused(id) => desk.close_timer(cx, id),
            Poll::Open(poll) => desk.close(cx, &poll),
        }
    }
}

/// The error of a write that a voter may have accepted.
pub fn undecided() -> PutError {
    PutError::Unheard {
        reason: "no majority of the key's primaries has confirmed the write".to_owned(),
    }
}

/// How a canvass has ended. A success waits until the key is in memory.
fn ending(cx: &mut ShardContext, canvass: &mut Canvass) -> Option<CanvassEnd> {
    let end = canvass.advance(cx)?;
    let waiter = DiskWaiter::Put(canvass.id);
    let probe = || cx.probe_put(&canvass.key, &ReplicaRole::Home);
    match end {
        CanvassEnd::Won if !cx.store.disk().is_loaded(&waiter, ReadClass::Key, probe) => canvass
            .is_expired(cx)
            .then_some(CanvassEnd::Failed { may_pass: false }),
        end => Some(end),
    }
}

fn local_copy(cx: &mut ShardContext, voted: &VotedKey) -> Result<Object, WriteError> {
    let partition = cx.view.partition_of(&voted.key);
    Ok(cx.store.record(partition, &voted.key)?.object)
}

/// A proposal is also lost if another attempt with one of its tokens has been refused.
fn fate(cx: &ShardContext, proposal: &ProposedWrite, decided: &Object) -> ProposalFate {
    match proposal.fate_in(decided) {
        ProposalFate::Open if cx.backings.refusal_in(proposal).is_some() => ProposalFate::Lost,
        fate => fate,
    }
}

fn shortage(cx: &ShardContext, canvass: &Canvass) -> PutError {
    let tally = &canvass.tally;
    let mut skipped = tally.with(Vote::Skipped);
    if !canvass.request.is_prepare() && skipped.any(|(_, node)| cx.health_of(node).lacks_room()) {
        let why = "the write needs a majority of the key's primaries, and too many of their disks are full";
        return PutError::NotStored(why.to_owned());
    }
    if let Some(failure) = &canvass.storage_failure {
        return Rejection::TooFewPrimaries.error(format!(
            "nothing was stored, because this write depends on what the key holds, which could not be read or written at a majority of its primaries: {failure}"
        ));
    }
    let silent = tally.with(Vote::Awaited).filter(|_| tally.can_win());
    let missing = tally.with(Vote::Skipped).chain(tally.with(Vote::Failed));
    let cause = |(_, node): (usize, &NodeId)| {
        if cx.peers.state(node) != PeerState::Answering {
            format!("{node} cannot be reached")
        } else if cx.view.placement().open_refills().contains_key(node) {
            format!("{node} has no vote until its refill has heard from all other nodes")
        } else {
            format!("{node} is not ready")
        }
    };
    let causes = Vec::from_iter(missing.chain(silent).map(cause));
    Rejection::TooFewPrimaries.error(format!(
        "nothing was stored: a write with a condition or a request id, or under a validator or a rule such as `sum`, needs a majority of the key's primaries, but {}; retry, and start or replace a node that stays down",
        causes.join(", and ")
    ))
}
