//! One write at the node that makes its dot: decide what to store, store it, replicate it.
//!
//! Dynamo 4.5, 4.6 (the coordinator writes locally, sends to the others, succeeds after W). A `Preparation` decides what a put or
//! a delete stores, an `OperationBatch` what operations store, a `Saving` what is stored where edits merge, and an
//! `Unmerging` what replaces a wrong merge. A `Replication`
//! counts the acknowledgements. The local write is the router's.
//!
//! Invariant: before `PutStep::Store` nothing was stored and every error says so; after it every error is `Unknown` (law 8).

mod answers;
mod attempt;
pub mod backings;
pub mod ballot;
mod mixed_kinds;
pub mod offer;
pub mod offering;
mod operations;
mod outcome;
mod preparation;
pub mod preview;
pub mod receipts;
pub mod replication;
mod review;
mod saving;
mod side_effect;
pub mod step;
mod unmerging;
mod validation;

use super::request::{GetError, PutError, PutRequest, WriteKind};
use super::unmerge::Unmerged;
use crate::causality::dot::Dot;
use crate::causality::object::Object;
use crate::names::{ClientId, Millis, NodeId};
use crate::reconcile::answer::Answer;
use crate::reconcile::question::{Question, Sender};
use crate::replica::store::PendingWrite;
use offer::TokenClaim;
use offering::{Holdup, Offering};
use operations::OperationBatch;
use preparation::Preparation;
use receipts::RecentReceipts;
use replication::Replication;
use saving::Saving;
use step::{
    ClientWrite, LocalCopy, PrimariesHeard, PutConclusion, PutOrigin, PutRoute, PutStep,
    ReadPurpose,
};
use unmerging::Unmerging;

/// A write in flight.
#[derive(Debug)]
pub struct PutCoordinator {
    work: Work,
    replication: Replication,
    pub offering: Offering,
    /// It had to read the key, and no whole replica answered.
    pub is_unconfirmed: bool,
    /// Who has answered, if its last read looked for writes that this node lacks.
    pub heard: PrimariesHeard,
    /// Its validator must be shown the caller and the previous value.
    needs_previous: bool,
    guards_outcome: bool,
}

#[derive(Debug)]
#[expect(
    clippy::large_enum_variant,
    reason = "a box would cost every plain put an allocation"
)]
enum Work {
    Value(Preparation),
    Operations(OperationBatch),
    Save(Saving),
    Unmerge(Unmerging),
}

impl PutCoordinator {
    /// A write that this node coordinates between now and its deadline.
    pub fn start(write: ClientWrite, me: NodeId, mut route: PutRoute, wall_ms: u64) -> Self {
        if write.request.terms.is_forced && write.request.version.is_tombstone() {
            route.properties.validator = None;
        }
        let guards_outcome = route.properties.guards_outcomes();
        let needs_previous = route.properties.needs_previous();
        let offering = Offering::new(&write, &route.properties);
        let work = match write.request.terms.kind {
            _ if matches!(write.origin, PutOrigin::Unmerge { .. }) => {
                Work::Unmerge(Unmerging::new(write, route.properties, me))
            }
            _ if route.properties.edits.is_some() => {
                Work::Save(Saving::new(write, route.properties, me))
            }
            WriteKind::Version => {
                Work::Value(Preparation::new(write, route.properties, me, wall_ms))
            }
            WriteKind::Operation => {
                Work::Operations(OperationBatch::new(write, route.properties, me))
            }
        };
        Self {
            work,
            offering,
            is_unconfirmed: false,
            heard: PrimariesHeard::Few,
            needs_previous,
            guards_outcome,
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
        match &self.work {
            Work::Value(value) => &value.write().request,
            Work::Save(save) => &save.write().request,
            Work::Operations(batch) => batch.template(),
            Work::Unmerge(unmerge) => &unmerge.write().request,
        }
    }

    /// The deadline; of a batch, the latest.
    pub fn deadline(&self) -> Millis {
        match &self.work {
            Work::Value(value) => value.write().deadline,
            Work::Save(save) => save.write().deadline,
            Work::Operations(batch) => batch.deadline(),
            Work::Unmerge(unmerge) => unmerge.write().deadline,
        }
    }

    pub fn replication(&self) -> &Replication {
        &self.replication
    }

    pub fn replication_mut(&mut self) -> &mut Replication {
        &mut self.replication
    }

    pub fn is_unmerge(&self) -> bool {
        matches!(self.work, Work::Unmerge(_))
    }

    /// The client of an unmerge, and what it is told unless the write fails.
    pub fn unmerged(&self) -> Option<(ClientId, Unmerged)> {
        match &self.work {
            Work::Unmerge(unmerge) => unmerge.outcome(),
            _ => None,
        }
    }

    /// Whether this is an unmerge, and the key has been written since it was planned.
    pub fn is_outdated(&self, local: &Object) -> bool {
        matches!(&self.work, Work::Unmerge(unmerge) if unmerge.is_outdated(local))
    }

    /// Whether it brings a client's value, rather than a delete or an unmerge.
    pub fn is_new_value(&self) -> bool {
        match &self.work {
            Work::Value(_) | Work::Save(_) => !self.request().version.is_tombstone(),
            Work::Unmerge(_) => false,
            Work::Operations(_) => true,
        }
    }

    /// The first step.
    pub fn begin(&mut self) -> PutStep {
        if let Err(error) = self.replication.check_possible() {
            return PutStep::Fail(error);
        }
        if self.needs_previous && !self.is_unmerge() && self.request().terms.caller.is_none() {
            let why = "the node that was asked does not know the bucket's validator yet";
            return PutStep::Fail(PutError::NotStored(why.to_owned()));
        }
        match &mut self.work {
            Work::Value(value) => value.begin(),
            Work::Save(save) => save.begin(),
            Work::Operations(batch) => batch.begin(),
            Work::Unmerge(_) => PutStep::ReadReplicas(ReadPurpose::Unmerge),
        }
    }

    /// Takes in an operation, if this is a batch that has not started and has space for it.
    pub fn try_join(&mut self, write: ClientWrite) -> Option<ClientWrite> {
        match &mut self.work {
            Work::Operations(batch) if batch.accepts(&write.request) => {
                batch.join(write);
                None
            }
            _ => Some(write),
        }
    }

    /// The operations that a batch has left for the next turn of its key.
    pub fn take_overflow(&mut self) -> Option<Self> {
        let Work::Operations(batch) = &mut self.work else {
            return None;
        };
        Some(Self {
            work: Work::Operations(batch.take_overflow()?),
            replication: self.replication.clone(),
            offering: self.offering.clone(),
            is_unconfirmed: self.is_unconfirmed,
            heard: PrimariesHeard::Few,
            needs_previous: self.needs_previous,
            guards_outcome: self.guards_outcome,
        })
    }

    /// The operations that have failed while the rest of their batch goes on.
    pub fn take_failures(&mut self) -> Vec<(ClientWrite, PutError)> {
        match &mut self.work {
            Work::Value(_) | Work::Save(_) | Work::Unmerge(_) => Vec::new(),
            Work::Operations(batch) => batch.take_failures(),
        }
    }

    /// Whether it must have its key's turn before it reads the local copy.
    pub fn needs_turn(&self) -> bool {
        match &self.work {
            Work::Value(value) => value.needs_turn(),
            Work::Operations(_) | Work::Save(_) | Work::Unmerge(_) => true,
        }
    }

    /// Whether the writes behind it have to wait.
    ///
    /// Two kinds keep the turn during the first wait round of their replication. Behind a batch, the next one fills. Behind a
    /// conditional write, the losers wait until a get would show them the winner.
    pub fn holds_turn(&self) -> bool {
        match &self.work {
            _ if let Some(holdup) = self.offering.holdup => {
                matches!(holdup, Holdup::Parked(_)) || !self.offering.may_build_on_offers
            }
            Work::Unmerge(unmerge) => unmerge.is_working(),
            Work::Value(value) if value.is_merging() => true,
            Work::Save(save) if save.is_working() => true,
            Work::Value(_) | Work::Save(_) => {
                self.request().terms.condition.is_some() && self.replication.is_in_first_round()
            }
            Work::Operations(batch) => {
                let keeps_turn = batch.can_grow() || self.request().terms.condition.is_some();
                batch.is_working() || (keeps_turn && self.replication.is_in_first_round())
            }
        }
    }

    /// Whether it is about to read the local copy, and has not been queued for its turn.
    pub fn is_reading_local(&self) -> bool {
        match &self.work {
            Work::Value(value) => value.is_reading_local(),
            Work::Save(save) => save.is_reading_local(),
            Work::Operations(batch) => batch.is_reading_local(),
            Work::Unmerge(unmerge) => unmerge.is_reading_local(),
        }
    }

    /// It was queued for its turn.
    pub fn on_line(&mut self, now: Millis) {
        match &mut self.work {
            Work::Value(value) => value.on_line(now),
            Work::Save(save) => save.on_line(),
            Work::Operations(batch) => batch.on_line(),
            Work::Unmerge(unmerge) => unmerge.on_line(),
        }
    }

    pub fn is_in_line(&self) -> bool {
        match &self.work {
            Work::Value(value) => value.is_in_line(),
            Work::Save(save) => save.is_in_line(),
            Work::Operations(batch) => batch.is_in_line(),
            Work::Unmerge(unmerge) => unmerge.is_in_line(),
        }
    }

    /// Goes on with the local copy in hand. Only operations and saves call `reserve`, for the dot that they will be stored under.
    pub fn on_local<E>(
        &mut self,
        local: LocalCopy<'_>,
        reserve: impl FnOnce() -> Result<Dot, E>,
    ) -> Result<PutStep, E> {
        Ok(match &mut self.work {
            Work::Value(value) => value.on_local(local),
            Work::Save(save) => save.on_local(local, reserve()?),
            Work::Operations(batch) => batch.on_local(local, reserve()?),
            Work::Unmerge(unmerge) => unmerge.on_local(local),
        })
    }

    /// What it has to do in its turn before it reads the local copy.
    pub fn on_turn(&mut self) -> Option<PutStep> {
        match &mut self.work {
            Work::Operations(batch) if !batch.has_read_replicas() => Some(batch.read_replicas()),
            _ => None,
        }
    }

    /// The replicas were read, and the local copy has what they hold.
    pub fn on_replicas(&mut self, found: &Object) -> PutStep {
        if self.is_unconfirmed && self.must_know_key() {
            return PutStep::Fail(GetError::NoWholeReplica.into());
        }
        match &mut self.work {
            Work::Value(value) => value.on_replicas(found, !self.is_unconfirmed),
            Work::Save(save) => save.on_replicas(self.heard),
            Work::Operations(batch) => batch.on_replicas(!self.is_unconfirmed),
            Work::Unmerge(unmerge) => unmerge.on_replicas(),
        }
    }

    /// Whether the write would go wrong if it took an unreachable key for an absent one (invariant 17).
    fn must_know_key(&self) -> bool {
        let request = self.request();
        let depends_on_key = if request.version.is_tombstone() {
            // It would remove nothing. A forced one is the way to remove a damaged last copy.
            request.context.is_absent() && !request.terms.is_forced
        } else {
            // A put that has seen no document may only create one.
            matches!(self.work, Work::Save(_))
                && request.terms.kind == WriteKind::Version
                && (request.context.is_absent() || request.context.saw_no_value)
        };
        depends_on_key || self.needs_previous || self.is_unmerge()
    }

    /// Fails if the validator's verdict does not hold for this copy of the key, which may have changed while it ran.
    pub fn check_judged(&self, local: &Object, write: &PendingWrite) -> Result<(), PutError> {
        if self.guards_outcome && !write.version.is_tombstone() {
            outcome::check_unchanged(local, &write.context)?;
        }
        Ok(())
    }

    /// Whose input the next question is about, unless that input is stored whatever the answer.
    pub fn sender(&self) -> Option<Sender> {
        match &self.work {
            Work::Value(value) => value.sender(),
            Work::Save(save) => Some(save.write().request.sender()),
            Work::Operations(batch) => Some(batch.sender()),
            Work::Unmerge(_) => None,
        }
    }

    /// It was stored under `dot`, and replays are to get the same answers.
    pub fn keep_answers(&self, recent: &mut RecentReceipts, dot: Dot) {
        if let Work::Operations(batch) = &self.work {
            batch.keep_answers(recent, dot);
        }
    }

    /// A guest was asked; returns its deadline.
    pub fn on_asked(&mut self, now: Millis, question: &Question) -> Millis {
        match &mut self.work {
            Work::Value(value) => value.on_asked(now, question),
            Work::Save(save) => save.on_asked(now, question),
            Work::Operations(batch) => batch.on_asked(now),
            Work::Unmerge(unmerge) => unmerge.write().deadline,
        }
    }

    /// A guest has answered, or failed to.
    pub fn on_answer(&mut self, answer: Answer, now: Millis) -> PutStep {
        match &mut self.work {
            Work::Value(value) => value.on_answer(answer),
            Work::Save(save) => save.on_answer(answer),
            Work::Operations(batch) => batch.on_answer(answer, now),
            Work::Unmerge(unmerge) => unmerge.on_answer(answer),
        }
    }

    /// When `on_timer` is due.
    pub fn wakes_at(&self) -> Millis {
        if let Some(Holdup::Parked(until) | Holdup::Offered(until)) = self.offering.holdup {
            let first = self.writes().map(|write| write.deadline).min();
            return first.unwrap_or_default().min(until);
        }
        let replicas = self.replication.wakes_at(self.deadline());
        match (&self.work, replicas) {
            (Work::Value(_) | Work::Save(_) | Work::Unmerge(_), Some(at)) => at,
            (Work::Unmerge(_), None) => self.deadline(),
            (Work::Value(value), None) => value.wakes_at(),
            (Work::Save(save), None) => save.wakes_at(),
            (Work::Operations(batch), _) => {
                let times = replicas.into_iter().chain(batch.wakes_at());
                times.min().unwrap_or(self.deadline())
            }
        }
    }

    /// Handles a deadline while it is held up. Returns whether any of its clients still waits.
    pub fn outlives(&mut self, now: Millis, error: &PutError) -> bool {
        let is_alive = now < self.deadline();
        if is_alive && let Work::Operations(batch) = &mut self.work {
            batch.expire(now, || error.clone());
        }
        is_alive
    }

    /// The writes whose clients wait.
    pub fn writes(&self) -> impl Iterator<Item = &ClientWrite> {
        let (single, batch) = match &self.work {
            Work::Value(value) => (Some(value.write()), None),
            Work::Save(save) => (Some(save.write()), None),
            Work::Unmerge(unmerge) => (Some(unmerge.write()), None),
            Work::Operations(batch) => (None, Some(batch.writes())),
        };
        single.into_iter().chain(batch.into_iter().flatten())
    }

    /// What it claims for its tokens, still without a dot.
    pub fn claims(&self) -> Vec<TokenClaim> {
        let claim = |(request, answer): (&PutRequest, Option<_>)| {
            Some(TokenClaim {
                answer: answer.map(Box::new),
                ..TokenClaim::of(request)?
            })
        };
        match &self.work {
            Work::Operations(batch) => batch.fresh().filter_map(claim).collect(),
            _ => Vec::from_iter(claim((self.request(), None))),
        }
    }

    /// Handles a timeout: of a guest, of a wait round, or a client's deadline.
    pub fn on_timer(&mut self, now: Millis) -> PutStep {
        let deadline = self.deadline();
        match (&mut self.work, self.replication.wakes_at(deadline)) {
            (Work::Value(value), None) => value.on_timer(),
            (Work::Save(save), None) => save.on_timer(),
            (Work::Operations(batch), None) => batch.on_timer(now),
            (Work::Unmerge(_), None) => PutStep::Fail(PutError::too_late()),
            (Work::Operations(batch), Some(at)) if now < at => {
                batch.expire(now, || self.replication.out_of_time());
                PutStep::Wait
            }
            (_, Some(_)) => self.replication.on_timer(now, deadline),
        }
    }

    /// The outcome for each origin that still waits: this error, or else success. That of an unmerge comes from `unmerged`.
    pub fn conclude(&mut self, error: Option<PutError>) -> Vec<PutConclusion> {
        debug_assert!(
            self.replication.stored().is_none()
                || matches!(error, None | Some(PutError::Unknown { .. })),
            "a stored write fails only with an unknown outcome, not with {error:?}"
        );
        let stored = match (error, self.replication.stored()) {
            (None, Some(stored)) => Ok(stored),
            (Some(error), _) => Err(error),
            (None, None) if self.is_unmerge() => return Vec::new(),
            (None, None) => unreachable!("only a stored write is acknowledged"),
        };
        let acks = self.replication.acknowledgements();
        match &mut self.work {
            Work::Value(value) => {
                let reply = stored.map(|stored| Box::new(value.reply(stored, acks)));
                vec![(value.write().origin.clone(), reply)]
            }
            Work::Save(save) => {
                let reply = stored.map(|stored| Box::new(save.reply(stored, acks)));
                vec![(save.write().origin.clone(), reply)]
            }
            Work::Operations(batch) => batch.conclude(stored, acks),
            Work::Unmerge(unmerge) => {
                let origin = &unmerge.write().origin;
                Vec::from_iter(stored.err().map(|error| (origin.clone(), Err(error))))
            }
        }
    }

    /// The requests of a write that has stored nothing, so that another node can take them.
    pub fn into_writes(self) -> Vec<ClientWrite> {
        match self.work {
            Work::Value(value) => vec![value.into_write()],
            Work::Save(save) => vec![save.write().clone()],
            Work::Operations(batch) => batch.into_writes(),
            Work::Unmerge(unmerge) => vec![unmerge.write().clone()],
        }
    }
}
