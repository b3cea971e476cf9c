//! The operations that wait for one turn of a key: one guest call, one store and one replication for all of them.
//!
//! Not in the paper. `attempt` chooses the writers and builds the version; this file tracks which clients still wait.
//!
//! Invariant: an operation that has failed before the store is not part of what is stored.

use super::answers::{FirstAnswer, OwnAnswer};
use super::attempt::ApplyAttempt;
use super::mixed_kinds::{check_offer, takes_offers};
use super::receipts::RecentReceipts;
use super::replication::Acknowledgements;
use super::review::Review;
use super::step::{ClientWrite, LocalCopy, PutConclusion, PutStep, ReadPurpose};
use super::validation::{check_outcome, type_failure, weigh};
use crate::bucket::{Binding, Properties};
use crate::causality::context::Context;
use crate::causality::dot::Dot;
use crate::causality::trail::RequestTag;
use crate::causality::version::Content;
use crate::coordinator::guest_deadline::{judge_by, out_of_time};
use crate::coordinator::request::{
    GetError, PutError, PutReply, PutRequest, Rejection, Resolved, Ttl, WriteKind,
};
use crate::coordinator::warning::Warning;
use crate::limits::resolving::{UPDATE_BATCH_BYTES, UPDATES_PER_CALL_MAX};
use crate::names::{Millis, NodeId};
use crate::reconcile::answer::{Answer, GuestFailure};
use crate::reconcile::question::Sender;
use crate::reconcile::update::{StateView, UpdateEffect, UpdateOutcome, WantedView};
use crate::replica::store::{Coordinated, PendingWrite};
use bytes::Bytes;

/// Operations on one key that have the same options.
#[derive(Debug)]
pub struct OperationBatch {
    /// The first request, for its key and its options.
    template: PutRequest,
    properties: Properties,
    me: NodeId,
    members: Vec<Member>,
    /// How many members one turn takes.
    size_max: usize,
    /// The members beyond that, until the router has queued them again.
    overflow: Vec<Member>,
    failures: Vec<(ClientWrite, PutError)>,
    /// Since the last member joined.
    has_read_replicas: bool,
    /// A whole replica has answered that read.
    knows_key: bool,
    /// When a guest was asked, and until when it is waited for.
    wait: (Millis, Millis),
    phase: Phase,
}

#[derive(Debug)]
struct Member {
    write: ClientWrite,
    tag: Option<RequestTag>,
    /// The dot in its receipt, if it has been stored before.
    replayed: Option<Dot>,
    first_answer: Option<Box<FirstAnswer>>,
    /// It has no receipt, but the state of its exact bucket holds it.
    is_repeated: bool,
    /// Its condition does not hold. In an exact bucket the cause may be its own first attempt, which only the type can tell.
    unmet: Option<PutError>,
    answer: OwnAnswer,
}

#[derive(Debug)]
enum Phase {
    ReadingLocal,
    InLine,
    /// With the number of members when the guest was asked.
    Applying(ApplyAttempt, usize),
    ReadingReplicas,
    Validating(Box<Review>, Box<PendingWrite>, Shown),
    Prepared(Shown),
}

/// The answer of the bucket's type.
#[derive(Debug, Default)]
struct Applied {
    state: Option<Bytes>,
    parts: Vec<Bytes>,
    view: Option<StateView>,
    outcomes: Vec<(UpdateOutcome, UpdateEffect)>,
    fuel: u64,
}

/// What the members' replies have in common.
#[derive(Debug)]
struct Shown {
    has_value: bool,
    /// Covers the key after the last operation.
    context: Context,
    warnings: Vec<Warning>,
}

impl OperationBatch {
    pub fn new(write: ClientWrite, properties: Properties, me: NodeId) -> Self {
        // A validator has to see the state after each operation, and a condition the one before.
        let is_alone = properties.validator.is_some() || write.request.terms.condition.is_some();
        let size_max = if is_alone { 1 } else { UPDATES_PER_CALL_MAX };
        let mut batch = Self::empty(write.request.clone(), properties, me, size_max);
        batch.join(write);
        batch
    }

    fn empty(template: PutRequest, properties: Properties, me: NodeId, size_max: usize) -> Self {
        Self {
            template,
            properties,
            me,
            members: Vec::new(),
            size_max,
            overflow: Vec::new(),
            failures: Vec::new(),
            has_read_replicas: false,
            knows_key: false,
            wait: (Millis(0), Millis(0)),
            phase: Phase::ReadingLocal,
        }
    }

    pub fn template(&self) -> &PutRequest {
        &self.template
    }

    /// A batch of several is nobody's: if its call fails, each member tries alone.
    pub fn sender(&self) -> Sender {
        match self.members.as_slice() {
            [only] => only.write.request.sender(),
            _ => Sender::default(),
        }
    }

    pub fn deadline(&self) -> Millis {
        self.deadlines().max().unwrap_or_default()
    }

    /// Whether batches like this one take more than one operation.
    pub fn can_grow(&self) -> bool {
        self.size_max > 1
    }

    pub fn is_reading_local(&self) -> bool {
        matches!(self.phase, Phase::ReadingLocal)
    }

    pub fn is_in_line(&self) -> bool {
        matches!(self.phase, Phase::InLine)
    }

    /// Whether it has read the key, and has not stored its result yet.
    pub fn is_working(&self) -> bool {
        matches!(
            self.phase,
            Phase::Applying(..) | Phase::ReadingReplicas | Phase::Validating(..)
        )
    }

    /// A repetition of a member stays out, and finds that member's receipt in a later turn.
    pub fn accepts(&self, request: &PutRequest) -> bool {
        let id = &request.terms.request_id;
        let token = |request: &PutRequest| request.terms.token.map(|it| it.token);
        let deciders = |request| token(request).map(|it| it.deciders);
        let bytes: usize = self.requests().map(|it| it.version.size_bytes()).sum();
        request.terms.kind == WriteKind::Operation
            && request.terms.condition.is_none()
            && request.terms.caller.is_none() // The bucket has got a validator since this batch began.
            && self.is_in_line()
            && self.members.len() < self.size_max
            && bytes + request.version.size_bytes() <= UPDATE_BATCH_BYTES
            && request.options == self.template.options
            && (id.is_empty() || self.requests().all(|it| it.terms.request_id != id))
            && deciders(request) == deciders(&self.template)
            && (token(request).is_none() || self.requests().all(|it| token(it) != token(request)))
    }

    pub fn join(&mut self, write: ClientWrite) {
        self.members.push(Member {
            tag: write.request.tag(),
            write,
            replayed: None,
            first_answer: None,
            is_repeated: false,
            unmet: None,
            answer: OwnAnswer::default(),
        });
        self.has_read_replicas = false;
    }

    pub fn take_overflow(&mut self) -> Option<Self> {
        if self.overflow.is_empty() {
            return None;
        }
        let template = self.template.clone();
        let empty = Self::empty(
            template,
            self.properties.clone(),
            self.me.clone(),
            self.size_max,
        );
        Some(Self {
            members: std::mem::take(&mut self.overflow),
            phase: Phase::InLine,
            has_read_replicas: self.has_read_replicas,
            knows_key: self.knows_key,
            ..empty
        })
    }

    pub fn take_failures(&mut self) -> Vec<(ClientWrite, PutError)> {
        std::mem::take(&mut self.failures)
    }

    pub fn writes(&self) -> impl Iterator<Item = &ClientWrite> {
        self.members.iter().map(|member| &member.write)
    }

    /// The operations that it stores for the first time, with their answers.
    pub fn fresh(&self) -> impl Iterator<Item = (&PutRequest, Option<FirstAnswer>)> {
        let fresh = self.members.iter().filter(|it| it.replayed.is_none());
        fresh.map(|member| (&member.write.request, member.answer.kept()))
    }

    pub fn into_writes(self) -> Vec<ClientWrite> {
        self.members.into_iter().map(|it| it.write).collect()
    }

    pub fn on_line(&mut self) {
        self.phase = Phase::InLine;
    }

    /// A single operation reads the replicas before its turn, so that it holds up no other. A batch first waits for its members.
    pub fn begin(&mut self) -> PutStep {
        if self.can_grow() {
            PutStep::ReadLocal
        } else {
            self.read_replicas()
        }
    }

    pub fn has_read_replicas(&self) -> bool {
        self.has_read_replicas
    }

    pub fn read_replicas(&mut self) -> PutStep {
        self.has_read_replicas = true;
        self.phase = Phase::ReadingReplicas;
        PutStep::ReadReplicas(match self.template.terms.condition {
            _ if self.properties.needs_previous() => ReadPurpose::Previous,
            Some(_) => ReadPurpose::Condition,
            None => ReadPurpose::Latest,
        })
    }

    /// Starts an attempt, whose result is to be stored under `dot`.
    pub fn on_local(&mut self, local: LocalCopy<'_>, dot: Dot) -> PutStep {
        self.expire(local.now.monotonic, PutError::too_late);
        let attempt = ApplyAttempt::new(local.object, dot, local.now.wall_ms);
        let size = attempt.capacity().min(self.size_max);
        if self.members.len() > size {
            self.overflow = self.members.split_off(size);
        }
        let (binding, is_exact) = (self.plugin().cloned(), self.properties.is_exact());
        self.fail_where(|member| {
            let request = &member.write.request;
            member.replayed = local.earlier_dot(request)?;
            if let Some(dot) = member.replayed {
                member.first_answer = local.first_answer(request, dot);
                return Ok(());
            }
            if let Some(condition) = request.terms.condition {
                member.unmet = condition
                    .check_typed(&request.context, local.object, local.now.wall_ms)
                    .err()
                    .map(PutError::from);
                if let Some(error) = member.unmet.take_if(|_| !is_exact || member.tag.is_none()) {
                    return Err(error);
                }
            }
            binding.as_ref().map(drop).map_err(PutError::clone)
        });
        let Some(binding) = binding.ok().filter(|_| !self.members.is_empty()) else {
            return self.settle(&attempt, Applied::default());
        };
        let fresh = self.members.iter().filter(|it| it.replayed.is_none());
        // A shadow is compared by its views.
        let is_seen = self.properties.activation.shadow.is_some()
            || self.requests().any(|request| !request.terms.omits_view);
        let requests = fresh.map(|member| {
            let view = match (member.write.request.terms.omits_view, is_seen) {
                _ if takes_offers(&self.properties) => WantedView::Own,
                (false, _) => WantedView::Own,
                (true, true) => WantedView::Last,
                (true, false) => WantedView::None,
            };
            (&member.write.request, view)
        });
        let question = attempt.question(&self.template.key, requests, &binding, &self.properties);
        self.phase = Phase::Applying(attempt, self.members.len());
        PutStep::Ask(Box::new(question))
    }

    /// A guest was asked; returns its deadline.
    pub fn on_asked(&mut self, now: Millis) -> Millis {
        self.wait = (now, judge_by(now, self.deadline()));
        self.wait.1
    }

    pub fn on_answer(&mut self, answer: Answer, now: Millis) -> PutStep {
        match std::mem::replace(&mut self.phase, Phase::ReadingLocal) {
            Phase::Applying(attempt, asked) => match answer {
                Answer::Applied {
                    state,
                    parts,
                    view,
                    outcomes,
                    effects,
                    fuel,
                } => {
                    let applied = Applied {
                        state,
                        parts,
                        view,
                        outcomes: outcomes.into_iter().zip(effects).collect(),
                        fuel,
                    };
                    self.on_applied(&attempt, asked, applied, now)
                }
                Answer::Failed(failure) => self.on_failed_call(&attempt, &failure),
                _ => PutStep::Fail(
                    Rejection::TypeFailed
                        .error("nothing was stored: the bucket's plugin answered another question"),
                ),
            },
            Phase::Validating(mut review, write, mut shown) => {
                let Some(answer) = review.on_answer(answer) else {
                    let question = review.question();
                    self.phase = Phase::Validating(review, write, shown);
                    return PutStep::Ask(question);
                };
                match weigh(answer, self.properties.validator_mode) {
                    Ok(warning) => {
                        shown.warnings.extend(warning);
                        self.phase = Phase::Prepared(shown);
                        PutStep::Store(write)
                    }
                    Err(error) => PutStep::Fail(error),
                }
            }
            later => {
                self.phase = later; // It answered after its time.
                PutStep::Wait
            }
        }
    }

    pub fn on_replicas(&mut self, knows_key: bool) -> PutStep {
        self.knows_key = knows_key;
        self.phase = Phase::ReadingLocal;
        PutStep::ReadLocal
    }

    /// The batch was stored under `dot`.
    pub fn keep_answers(&self, recent: &mut RecentReceipts, dot: Dot) {
        for member in self.members.iter().filter(|it| it.replayed.is_none()) {
            if let Some((tag, answer)) = member
                .tag
                .and_then(|tag| Some((tag, member.answer.kept()?)))
            {
                recent.keep_answer(tag, dot, answer);
            }
        }
    }

    /// The first deadline of a member or of a guest.
    pub fn wakes_at(&self) -> Option<Millis> {
        let guest = self.awaited_guest().map(|_| self.wait.1);
        self.deadlines().chain(guest).min()
    }

    /// Handles a timeout before the store.
    pub fn on_timer(&mut self, now: Millis) -> PutStep {
        self.expire(now, PutError::too_late);
        if self.members.is_empty() {
            return PutStep::Close;
        }
        let late = self.awaited_guest().filter(|_| now >= self.wait.1);
        match late.map(|binding| out_of_time(binding, self.wait)) {
            Some(failure) => self.on_answer(Answer::Failed(failure), now),
            None => PutStep::Wait,
        }
    }

    /// Fails the members whose deadline has passed.
    pub fn expire(&mut self, now: Millis, error: impl Fn() -> PutError) {
        self.fail_where(|member| {
            if now < member.write.deadline {
                Ok(())
            } else {
                Err(error())
            }
        });
    }

    pub fn conclude(
        &mut self,
        stored: Result<&Coordinated, PutError>,
        acks: Acknowledgements,
    ) -> Vec<PutConclusion> {
        let members = std::mem::take(&mut self.members);
        let reply = |member: &Member| {
            let stored = stored.clone()?;
            let Phase::Prepared(shown) = &self.phase else {
                unreachable!("only a prepared batch is stored");
            };
            let mut context = shown.context.clone();
            context.omits_own_write = !member.answer.is_current;
            context.fastest = Some(self.me.clone());
            Ok(Box::new(PutReply {
                dot: member.replayed.unwrap_or(stored.dot),
                context,
                siblings: usize::from(shown.has_value),
                resolved: Resolved::Single,
                merged: None,
                view: member.answer.view.clone(),
                changed: member.answer.changed,
                is_replayed: member.is_replay(),
                replicas_answered: acks.replicas,
                primaries_answered: acks.primaries,
                durable_answered: acks.durable,
                zones: acks.zones.to_vec(),
                coordinator: self.me.clone(),
                warnings: shown.warnings.clone(),
                is_token_stale: false,
            }))
        };
        let conclude = |member: &Member| (member.write.origin.clone(), reply(member));
        members.iter().map(conclude).collect()
    }

    fn requests(&self) -> impl Iterator<Item = &PutRequest> {
        self.members.iter().map(|member| &member.write.request)
    }

    fn deadlines(&self) -> impl Iterator<Item = Millis> {
        self.members.iter().map(|member| member.write.deadline)
    }

    fn awaited_guest(&self) -> Option<&Binding> {
        match self.phase {
            Phase::Applying(..) => self.properties.policy.resolver(),
            Phase::Validating(..) => self.properties.validator.as_ref(),
            _ => None,
        }
    }

    /// The plugin of the bucket's type, if it may decide what is stored.
    fn plugin(&self) -> Result<&Binding, PutError> {
        let why = match (self.properties.policy.resolver(), self.properties.paused()) {
            (_, Some(reason)) => reason,
            (Some(binding), None) if self.properties.merge_on_put => return Ok(binding),
            _ => {
                "the bucket's plugin may not merge on put; see `rejoin bucket describe`".to_owned()
            }
        };
        Err(Rejection::TypeFailed.error(format!("nothing was stored: {why}")))
    }

    /// Takes out the members for which `check` fails.
    fn fail_where(&mut self, mut check: impl FnMut(&mut Member) -> Result<(), PutError>) {
        self.members.retain_mut(|member| match check(member) {
            Ok(()) => true,
            Err(error) => {
                self.failures.push((member.write.clone(), error));
                false
            }
        });
    }

    /// The whole call failed, and any of the operations may be the cause.
    fn on_failed_call(&mut self, attempt: &ApplyAttempt, failure: &GuestFailure) -> PutStep {
        match self.members.as_slice() {
            [only] if only.replayed.is_some() => self.settle(attempt, Applied::default()),
            [_] => PutStep::Fail(type_failure(failure)),
            // Each tries alone. They start as a new batch, so that a late answer to this call reaches none of them.
            _ => {
                self.size_max = 1;
                self.overflow = std::mem::take(&mut self.members);
                PutStep::Close
            }
        }
    }

    fn on_applied(
        &mut self,
        attempt: &ApplyAttempt,
        asked: usize,
        applied: Applied,
        now: Millis,
    ) -> PutStep {
        if self.members.len() == asked {
            self.refuse_misapplied(&applied);
        }
        self.expire(now, PutError::too_late);
        if self.members.len() != asked {
            return PutStep::ReadLocal; // The state holds an operation whose client was told that nothing was stored.
        }
        let mut fresh = (0..asked).filter(|index| self.members[*index].replayed.is_none());
        if let Some(first_left) = fresh.nth(applied.outcomes.len().max(1)) {
            self.overflow = self.members.split_off(first_left);
        }
        self.settle(attempt, applied)
    }

    /// Only the first such operation is refused, because the later ones have met a state that holds it.
    fn refuse_misapplied(&mut self, applied: &Applied) {
        let knows_key = self.knows_key;
        let takes_offers = takes_offers(&self.properties);
        let mut outcomes = applied.outcomes.iter();
        let mut is_found = false;
        self.fail_where(|member| {
            if is_found || member.replayed.is_some() {
                return Ok(());
            }
            let verdict = match outcomes.next() {
                None | Some((_, UpdateEffect::Repeated)) => Ok(()),
                // A removal would miss what only the unreachable replicas hold (invariant 17).
                Some((UpdateOutcome::Accepted { needs_latest: true }, _)) if !knows_key => {
                    Err(GetError::NoWholeReplica.into())
                }
                Some((_, effect)) if takes_offers => check_offer(&member.write.request, effect),
                Some(_) => Ok(()),
            };
            is_found = verdict.is_err();
            verdict
        });
    }

    /// Fails the operations that were not accepted, and stores the state for the others.
    fn settle(&mut self, attempt: &ApplyAttempt, applied: Applied) -> PutStep {
        let ttl = self.take_outcomes(attempt, applied.outcomes);
        let is_changed = self.members.iter().any(|it| it.replayed.is_none());
        let current = applied.view.and_then(|view| {
            if is_changed {
                Some(attempt.shown(view, ttl, &self.properties))
            } else {
                attempt.unchanged(view)
            }
        });
        for member in &mut self.members {
            if member.is_replay() && !member.write.request.terms.omits_view {
                member.answer = OwnAnswer::replay(member.first_answer.as_deref(), current.as_ref());
            }
        }
        if !is_changed {
            self.phase = Phase::Prepared(Shown {
                has_value: current.is_some(),
                context: attempt.context(),
                warnings: Vec::new(),
            });
            let replayed = self.members.first().and_then(|member| member.replayed);
            return replayed.map_or(PutStep::Close, PutStep::Resend);
        }
        let Some(state) = applied.state else {
            return PutStep::Fail(
                Rejection::TypeFailed
                    .error("nothing was stored: the bucket's plugin gave no state"),
            );
        };
        let version = attempt.version(state, ttl, &self.properties);
        let mut write = attempt.write(version, applied.fuel, &self.properties, &self.me);
        let fresh = self.members.iter().filter(|it| it.replayed.is_none());
        write.requests = fresh.filter_map(|member| member.tag).collect();
        write.parts = applied.parts;
        self.store(write, attempt)
    }

    /// Gives each new operation its answer or its error. Returns the last time to live that an accepted one names.
    fn take_outcomes(
        &mut self,
        attempt: &ApplyAttempt,
        outcomes: Vec<(UpdateOutcome, UpdateEffect)>,
    ) -> Ttl {
        let mut outcomes = outcomes.into_iter();
        let mut effects = Vec::new();
        self.fail_where(|member| {
            if member.replayed.is_none() {
                let (outcome, effect) = outcomes.next().unzip();
                if let Some(error) = member
                    .unmet
                    .take_if(|_| effect != Some(UpdateEffect::Repeated))
                {
                    return Err(error);
                }
                check_outcome(outcome)?;
                effects.extend(effect);
            }
            Ok(())
        });
        let (mut ttl, accepted) = (Ttl::Bucket, effects.len());
        let fresh = self.members.iter_mut().filter(|it| it.replayed.is_none());
        for ((member, effect), number) in fresh.zip(effects).zip(1..) {
            member.is_repeated = effect == UpdateEffect::Repeated;
            if member.write.request.ttl.is_named() && !member.is_repeated {
                ttl = member.write.request.ttl;
            }
            let UpdateEffect::Shown {
                view, is_changed, ..
            } = effect
            else {
                continue;
            };
            let request = &member.write.request;
            if !request.terms.omits_view {
                member.answer = OwnAnswer {
                    view: Some(attempt.shown(view, ttl, &self.properties)),
                    changed: Some(is_changed),
                    is_current: number == accepted,
                };
            }
        }
        ttl
    }

    fn store(&mut self, mut write: PendingWrite, attempt: &ApplyAttempt) -> PutStep {
        let state_bytes = write.version.bytes().map_or(0, Bytes::len);
        // With a validator, the template is the batch's only request.
        // A retry that the state already holds was judged the first time, and must not be reported as refused.
        let is_new = !self.members.iter().all(Member::is_replay);
        let review = self
            .properties
            .validator
            .as_ref()
            .filter(|_| is_new)
            .and_then(|_| {
                let state = write.version.clone();
                Review::of_client(&self.template, state, attempt.siblings(), &self.properties)
            });
        if let Some(part) = write.parts.pop() {
            write.version.content = Content::Value(part);
        }
        let mut context = write.context.clone();
        let own = write
            .reserved
            .map(|dot| (dot.actor, dot.counter + write.parts.len() as u64));
        context.join(&Context::from_clock(own.into_iter()));
        let shown = Shown {
            has_value: true,
            context,
            warnings: Warning::of(&self.properties, state_bytes, 1),
        };
        let Some(review) = review else {
            self.phase = Phase::Prepared(shown);
            return PutStep::Store(Box::new(write));
        };
        let question = review.question();
        self.phase = Phase::Validating(review, Box::new(write), shown);
        PutStep::Ask(question)
    }
}

impl Member {
    fn is_replay(&self) -> bool {
        self.replayed.is_some() || self.is_repeated
    }
}
