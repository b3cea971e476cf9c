//! One write at the node that makes its dot: decide what to store, store it, replicate it.
//!
//! Dynamo 4.5, 4.6 (the coordinator writes locally, sends to the others, succeeds after W). `needs` says what a write must wait
//! for, `driver` waits for it, and `decide` says what is stored. The local write is the router's, and `replication` counts the
//! acknowledgements. With a write token, `tokens` has a peer store the write first. A guarded write needs the consent of `votes` instead.
//!
//! Invariant: before `PutStep::Store` nothing was stored and every error says so; after it every error is `Unknown` (invariant 8).

mod answers;
mod decide;
pub mod driver;
pub mod needs;
pub mod preview;
pub mod receipts;
pub mod replication;
pub mod step;
pub mod tokens;
pub mod votes;

use super::request::{PutError, PutRequest};
use crate::causality::dot::Dot;
use crate::causality::object::Object;
use crate::names::{Millis, NodeId};
use crate::replica::store::PendingWrite;
use answers::FirstAnswer;
use decide::turn::Write;
use driver::WriteDriver;
use needs::WriteMethod;
use receipts::RecentReceipts;
use replication::Replication;
use std::sync::Arc;
use step::{ClientWrite, PutConclusion, PutRoute, PutStep, ReadPurpose};
use tokens::offer::TokenClaim;
use tokens::progress::{Holdup, TokenProgress};
use votes::progress::{VoteProgress, VoteWait};

/// A write in flight.
#[derive(Debug)]
pub struct PutCoordinator {
    pub driver: WriteDriver,
    pub replication: Replication,
    pub tokens: TokenProgress,
    /// None for an ordinary write.
    pub vote: Option<VoteProgress>,
}

impl PutCoordinator {
    /// A write that this node coordinates between now and its deadline.
    pub fn start(write: ClientWrite, me: NodeId, mut route: PutRoute, wall_ms: u64) -> Self {
        if write.request.terms.is_forced && write.request.version.is_tombstone() {
            route.properties.validator = None;
        }
        let tokens = TokenProgress::new(&write.request, &route.properties);
        let driver = WriteDriver::new(write, route.properties, me, wall_ms);
        let is_guarded = driver.needs().read == Some(ReadPurpose::Vote);
        Self {
            tokens,
            driver,
            vote: is_guarded.then(|| VoteProgress::new(route.order)),
            replication: Replication::new(
                route.tracker,
                route.owners,
                route.role,
                route.write_zones,
            ),
        }
    }

    /// The request; of a batch, one that has its key and its quorums.
    pub fn request(&self) -> &PutRequest {
        &self.driver.first().request
    }

    /// The writes whose clients wait.
    pub fn writes(&self) -> impl Iterator<Item = &ClientWrite> {
        self.driver.writes.iter().map(|write| &*write.client)
    }

    pub fn is_unmerge(&self) -> bool {
        self.driver.needs().method == WriteMethod::Unmerge
    }

    /// Whether it brings a client's value, rather than a delete or an unmerge.
    pub fn is_new_value(&self) -> bool {
        !self.is_unmerge() && !self.request().version.is_tombstone()
    }

    /// The first step.
    pub fn begin(&mut self, now: Millis) -> PutStep {
        if let Err(error) = self.replication.check_possible() {
            return PutStep::Fail(error);
        }
        if self.driver.bucket().needs_previous()
            && !self.is_unmerge()
            && self.request().terms.caller.is_none()
        {
            let why = "the node that was asked does not know the bucket's validator yet";
            return PutStep::Fail(PutError::NotStored(why.to_owned()));
        }
        self.driver.begin(now)
    }

    /// The operations that a batch has left for the next turn of its key.
    pub fn take_overflow(&mut self) -> Option<Self> {
        Some(Self {
            driver: self.driver.take_overflow()?,
            replication: self.replication.clone(),
            tokens: self.tokens.clone(),
            vote: self.vote.as_ref().map(|vote| VoteProgress::new(vote.order)),
        })
    }

    /// Whether the writes behind it have to wait.
    ///
    /// Two kinds keep the turn during the first wait round of their replication. Behind a batch, the next one fills. Behind a
    /// conditional write, the losers wait until a get would show them the winner.
    pub fn holds_turn(&self) -> bool {
        if let Some(wait) = self.vote_wait() {
            return wait.yields_at.is_some();
        }
        if let Some(holdup) = self.tokens.holdup {
            return matches!(holdup, Holdup::Parked(_)) || !self.tokens.may_build_on_offers;
        }
        let keeps_turn = self.driver.can_grow() || self.request().terms.condition.is_some();
        self.driver.is_working() || (keeps_turn && self.replication.is_in_first_round())
    }

    /// Fails if the validator's verdict does not hold for this copy of the key, which may have changed while it ran.
    pub fn check_judged(&self, local: &Object, write: &PendingWrite) -> Result<(), PutError> {
        let bucket = self.driver.bucket();
        if bucket.guards_outcomes() && !bucket.allows_siblings() && !write.version.is_tombstone() {
            decide::verdicts::check_unchanged(local, &write.context)?;
        }
        Ok(())
    }

    /// It was stored under `dot`, and repeats are to get the same answers.
    pub fn keep_answers(&self, recent: &mut RecentReceipts, dot: Dot) {
        for (request, answer) in self.fresh() {
            if let Some((tag, answer)) = request.tag().zip(answer) {
                recent.keep_answer(tag, dot, answer);
            }
        }
    }

    /// What it claims for its tokens, still without a dot.
    pub fn claims(&self) -> Vec<TokenClaim> {
        let claim = |(request, answer): (&PutRequest, Option<_>)| {
            Some(TokenClaim {
                answer: answer.map(Box::new),
                ..TokenClaim::of(request)?
            })
        };
        self.fresh().filter_map(claim).collect()
    }

    fn vote_wait(&self) -> Option<VoteWait> {
        self.vote.as_ref()?.wait
    }

    /// The writes that it stores for the first time. An operation that can be repeated comes with its answer.
    fn fresh(&self) -> impl Iterator<Item = (&PutRequest, Option<FirstAnswer>)> {
        let is_operation = self.driver.needs().method == WriteMethod::Operations;
        let fresh = self.driver.writes.iter().filter(|write| write.is_fresh());
        fresh.map(move |write| {
            let terms = &write.request().terms;
            let is_kept = is_operation && (terms.token.is_some() || !terms.request_id.is_empty());
            let reply = write.reply.as_ref().filter(|_| is_kept);
            let answer = reply.and_then(|it| FirstAnswer::new(it.view.as_ref()?, it.changed?));
            (write.request(), answer)
        })
    }

    /// When `on_timer` is due.
    pub fn wakes_at(&self) -> Millis {
        if let Some(wait) = self.vote_wait() {
            let deadlines = self.writes().map(|write| write.deadline);
            return deadlines.chain(wait.yields_at).min().unwrap_or_default();
        }
        let other = match self.tokens.holdup {
            Some(Holdup::Parked(until) | Holdup::Offered(until)) => {
                return self
                    .writes()
                    .map(|write| write.deadline)
                    .fold(until, Millis::min);
            }
            None => self.replication.wakes_at(self.driver.deadline()),
        };
        other
            .into_iter()
            .chain(self.driver.wakes_at())
            .min()
            .unwrap_or_default()
    }

    /// Handles a timeout: of a guest, of a wait round, or a client's deadline.
    pub fn on_timer(&mut self, now: Millis) -> PutStep {
        let deadline = self.driver.deadline();
        match self.replication.wakes_at(deadline) {
            None => self.driver.on_timer(now),
            Some(at) if now < at => {
                self.driver.expire(now, || self.replication.out_of_time());
                PutStep::Wait
            }
            Some(_) => self.replication.on_timer(now, deadline),
        }
    }

    /// The outcome for each origin that still waits: this error, or else success. An unmerge that succeeds has none here.
    pub fn conclude(&mut self, error: Option<PutError>) -> Vec<PutConclusion> {
        let stored = self.replication.stored();
        debug_assert!(
            stored.is_none() || matches!(error, None | Some(PutError::Unknown { .. })),
            "a stored write fails only with an unknown outcome, not with {error:?}"
        );
        let acks = self.replication.acknowledgements();
        let writes = std::mem::take(&mut self.driver.writes);
        let conclude = |Write {
                            client,
                            earlier,
                            reply,
                            ..
                        }| {
            if let Some(error) = &error {
                return Some((client.origin.clone(), Err(error.clone())));
            }
            let (mut reply, stored) = reply.zip(stored)?;
            reply.dot = earlier.unwrap_or(stored.dot);
            reply.replicas_answered = acks.replicas;
            reply.primaries_answered = acks.primaries;
            reply.durable_answered = acks.durable;
            reply.zones = acks.zones.to_vec();
            if self.driver.needs().method == WriteMethod::Value {
                decide::values::complete_reply(
                    &mut reply,
                    &client.request,
                    self.driver.bucket(),
                    stored,
                );
            }
            Some((client.origin.clone(), Ok(reply)))
        };
        writes.into_iter().filter_map(conclude).collect()
    }

    /// The requests of a write that has stored nothing, so that another node can take them.
    pub fn into_writes(self) -> impl Iterator<Item = ClientWrite> {
        let writes = self.driver.writes.into_iter();
        writes.map(|write| Arc::unwrap_or_clone(write.client))
    }
}
