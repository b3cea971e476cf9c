//! The steps of a guarded put that concern the vote on its key, and what it does when that reports (`docs/design-votes.md`).
//!
//! Invariant: a guarded put is decided only under a mandate, and stored only once a majority has accepted it (invariant 21).

use super::{Puts, reply};
use crate::coordinator::put::step::{ClientWrite, PutStep};
use crate::coordinator::put::tokens::offer::TokenClaim;
use crate::coordinator::request::{GetError, PutError};
use crate::machine::context::ShardContext;
use crate::machine::requests::put_store::{obstacle, refusal_step, replicate};
use crate::machine::requests::put_vote::{VoteBasis, stop_waiting, voted_key, wait};
use crate::machine::requests::votes::Votes;
use crate::machine::requests::votes::desk::VoteReport;
use crate::machine::requests::votes::key_vote::undecided;
use crate::machine::requests::votes::spreading::spread;
use crate::names::{Key, RequestId};
use crate::replica::record::Record;
use crate::replica::storage::StorageError;
use crate::replica::store::PendingWrite;
use crate::replica::votes::proposal::ProposedWrite;
use std::sync::Arc;

impl Puts {
    pub fn votes(&self) -> &Votes {
        &self.votes
    }

    pub fn votes_mut(&mut self) -> &mut Votes {
        &mut self.votes
    }

    pub fn on_vote_report(&mut self, cx: &mut ShardContext, report: VoteReport) {
        match report {
            VoteReport::Ready(id) => self.step(cx, id, |put| {
                stop_waiting(put);
                PutStep::ReadLocal
            }),
            VoteReport::Withdrawn(id) => {
                if let Some(put) = self.open.get_mut(&id) {
                    wait(cx, put, &self.votes, false);
                }
            }
            VoteReport::Chosen { key, put, proposal } => {
                self.receipts
                    .remember(&proposal.requests, proposal.written.dot);
                if !put.is_some_and(|id| self.on_chosen(cx, id, &proposal)) {
                    let written = &proposal.written;
                    let me = [cx.view.me().clone()];
                    spread(cx, &key, &written.object, &written.replaced, &me);
                }
            }
            VoteReport::Released(key) => self.release_line(cx, &key),
            // It has turned out to be a repeat since the report was made.
            VoteReport::Failed(id, _) | VoteReport::Unfit(id, _)
                if self
                    .open
                    .get(&id)
                    .is_some_and(|put| put.replication.stored().is_some()) => {}
            VoteReport::Failed(id, error) => self.step(cx, id, |put| {
                stop_waiting(put);
                PutStep::Fail(error)
            }),
            VoteReport::Unfit(id, why) => {
                self.leave_to_others(cx, id, &why);
                self.pass_turn_on(cx, id);
            }
            VoteReport::Refused(write, Some(error)) => reply(cx, write.origin, Err(error)),
            VoteReport::Refused(write, None) => self.take(cx, *write, false),
        }
    }

    /// Asks for the put's mandate, which it needs once it has the key's turn.
    pub(super) fn enrol(&mut self, cx: &mut ShardContext, id: RequestId) {
        let Some((voted, put)) = self.open.get(&id).and_then(|it| Some((voted_key(it)?, it)))
        else {
            return;
        };
        let tokens = put.writes().filter_map(|it| it.request.terms.token);
        let tokens = tokens.map(|used| used.token).collect();
        let ids = put.writes().filter_map(|it| it.request.chosen_tag());
        let ids = ids.map(|tag| tag.id).collect();
        self.votes
            .step(cx, &voted, |vote, _, _| vote.enrol(id, tokens, ids));
    }

    /// Makes the put's object, and puts it to the vote.
    pub(super) fn propose(
        &mut self,
        cx: &mut ShardContext,
        id: RequestId,
        write: PendingWrite,
        record: Option<Record>,
    ) -> Result<PutStep, StorageError> {
        let put = self.open.get_mut(&id).expect("it has been decided");
        if let Some(error) = obstacle(cx, put)? {
            return Ok(PutStep::Fail(error));
        }
        let (voted, progress) = voted_key(put).zip(put.vote.clone()).expect("it is guarded");
        let partition = cx.view.partition_of(&voted.key);
        let record = record.map_or_else(|| cx.store.record(partition, &voted.key), Ok)?;
        let grant = self.votes.get(&voted).and_then(|it| it.grant(id));
        if grant.is_none_or(|(mandate, _)| Some(mandate.ballot) != progress.ballot)
            || record.object.ordinal(voted.order) != progress.ordinal
        {
            return Ok(PutStep::ReadLocal);
        }
        if let Err(error) = put.check_judged(&record.object, &write) {
            return Ok(PutStep::Fail(error));
        }
        let requests = write.requests.clone();
        let write = PendingWrite {
            order: Some(voted.order),
            ..write
        };
        let written = match cx.store.begin_offer(partition, &voted.key, record, write) {
            Ok(written) => written,
            Err(error) => return refusal_step(put, error),
        };
        let mut claims = put.claims();
        for claim in &mut claims {
            claim.dot = Some(written.dot);
        }
        let has_chosen_ids = put.writes().any(|it| it.request.chosen_tag().is_some());
        let proposal = Arc::new(ProposedWrite {
            order: voted.order,
            written,
            requests,
            claims: TokenClaim::encode_all(&claims),
            keeps_ids_ms: has_chosen_ids.then(|| put.driver.bucket().request_ids_kept_ms()),
        });
        wait(cx, put, &self.votes, true);
        self.offers.hold_line(&voted.key);
        self.votes.step(cx, &voted, |vote, cx, desk| {
            vote.propose(cx, desk, id, proposal)
        });
        Ok(PutStep::Wait)
    }

    /// Handles the timer of a put that waits for the vote. Returns whether that was all that is due.
    pub(super) fn on_vote_timer(&mut self, cx: &mut ShardContext, id: RequestId) -> bool {
        let now = cx.now.monotonic;
        let Some(put) = self.open.get_mut(&id) else {
            return false;
        };
        let Some(wait) = put.vote.as_mut().and_then(|vote| vote.wait.as_mut()) else {
            return false;
        };
        wait.yields_at.take_if(|at| *at <= now);
        let is_proposed = wait.is_proposed;
        let error = if is_proposed { undecided } else { unanswered };
        let key = put.request().key.clone();
        let step = if put.driver.expire(now, error) {
            PutStep::Wait
        } else {
            PutStep::Close
        };
        if is_proposed {
            self.release_line(cx, &key);
        }
        self.step(cx, id, |_| step);
        true
    }

    /// Tells the client of a guarded write of an error. If another attempt could still be stored, its token is spent first.
    pub(super) fn refuse_guarded(
        &mut self,
        cx: &mut ShardContext,
        basis: VoteBasis,
        write: ClientWrite,
        error: PutError,
    ) {
        let has_rivals = write.request.terms.token.is_some_and(|used| !used.is_sole);
        match (basis, error) {
            // One voter may be all that has heard of the earlier refusal.
            ((voted, Some(ballot)), PutError::Final(error)) => {
                self.votes.spend(cx, (voted, ballot), write, *error)
            }
            ((voted, Some(ballot)), error) if has_rivals && error.is_verdict() => {
                self.votes.spend(cx, (voted, ballot), write, error)
            }
            (_, error) => reply(cx, write.origin, Err(error)),
        }
    }

    /// Replicates a put that a majority has accepted. Returns false if it cannot count the acknowledgements.
    fn on_chosen(
        &mut self,
        cx: &mut ShardContext,
        id: RequestId,
        proposal: &ProposedWrite,
    ) -> bool {
        let Some(put) = self.open.get_mut(&id) else {
            return false;
        };
        stop_waiting(put);
        put.keep_answers(&mut self.receipts, proposal.written.dot);
        let is_routed = matches!(obstacle(cx, put), Ok(None));
        let step = if is_routed {
            replicate(cx, id, put, proposal.written.clone(), &mut self.relays);
            PutStep::Wait
        } else {
            PutStep::Fail(PutError::Unheard {
                reason: "too few replicas could be told in time that the write was chosen"
                    .to_owned(),
            })
        };
        self.step(cx, id, |_| step);
        is_routed
    }

    fn release_line(&mut self, cx: &mut ShardContext, key: &Key) {
        self.offers.release_line(key);
        self.unpark(cx, key, false);
    }
}

fn unanswered() -> PutError {
    GetError::NoAnswer.into()
}
