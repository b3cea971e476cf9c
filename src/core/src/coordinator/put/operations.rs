//! The operations that wait for one turn of a key: one guest call, one store and one replication for all of them.
//!
//! Not in the paper. `attempt` chooses the writers and builds the version; this file tracks which clients still wait.
//!
//! Invariant: an operation that has failed before the store is not part of what is stored.

use super::attempt::ApplyAttempt;
use super::replication::Acknowledgements;
use super::step::{ClientWrite, LocalCopy, PutConclusion, PutOrigin, PutStep};
use super::validation::{type_failure, validate, weigh};
use crate::bucket::{Binding, Properties};
use crate::causality::context::Context;
use crate::causality::dot::Dot;
use crate::causality::object::Object;
use crate::causality::trail::RequestTag;
use crate::causality::version::{Content, Version};
use crate::coordinator::guest_deadline::{judge_by, out_of_time};
use crate::coordinator::request::{
    PutError, PutReply, PutRequest, Rejection, Resolved, Ttl, WriteKind,
};
use crate::coordinator::warning::Warning;
use crate::limits::VALUE_BYTES_MAX;
use crate::limits::resolving::{UPDATE_BATCH_BYTES, UPDATES_PER_CALL_MAX};
use crate::limits::writes::LATEST_READ_MS;
use crate::names::{Millis, NodeId};
use crate::reconcile::answer::{Answer, GuestFailure, shown};
use crate::reconcile::update::{StateView, UpdateOutcome};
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
    failures: Vec<(PutOrigin, PutError)>,
    has_read_replicas: bool,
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
}

#[derive(Debug)]
enum Phase {
    ReadingLocal,
    InLine,
    /// With the number of members when the guest was asked.
    Applying(ApplyAttempt, usize),
    /// The result stands unless the replicas hold more.
    ReadingReplicas(ApplyAttempt, usize, Applied),
    Validating(Box<PendingWrite>, Shown),
    Prepared(Shown),
}

/// The answer of the bucket's type.
#[derive(Debug, Default)]
struct Applied {
    state: Option<(Bytes, StateView)>,
    outcomes: Vec<UpdateOutcome>,
    fuel: u64,
}

/// What the members' replies have in common.
#[derive(Debug)]
struct Shown {
    view: Option<Version>,
    /// Covers the versions in the view.
    context: Context,
    warnings: Vec<Warning>,
}

impl OperationBatch {
    pub fn new(write: ClientWrite, properties: Properties, me: NodeId) -> Self {
        // A validator has to see the state after each operation.
        let size_max = match properties.validator {
            Some(_) => 1,
            None => UPDATES_PER_CALL_MAX,
        };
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
            wait: (Millis(0), Millis(0)),
            phase: Phase::ReadingLocal,
        }
    }

    pub fn template(&self) -> &PutRequest {
        &self.template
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
            Phase::Applying(..) | Phase::ReadingReplicas(..) | Phase::Validating(..)
        )
    }

    /// A repetition of a member stays out, and finds that member's receipt in a later turn.
    pub fn accepts(&self, request: &PutRequest) -> bool {
        let id = &request.terms.request_id;
        let bytes: usize = self.requests().map(|it| it.version.size_bytes()).sum();
        request.terms.kind == WriteKind::Operation
            && self.is_in_line()
            && self.members.len() < self.size_max
            && bytes + request.version.size_bytes() <= UPDATE_BATCH_BYTES
            && request.options == self.template.options
            && (id.is_empty() || self.requests().all(|it| it.terms.request_id != id))
    }

    pub fn join(&mut self, write: ClientWrite) {
        self.members.push(Member {
            tag: write.request.tag(),
            write,
            replayed: None,
        });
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
            ..empty
        })
    }

    pub fn take_failures(&mut self) -> Vec<(PutOrigin, PutError)> {
        std::mem::take(&mut self.failures)
    }

    pub fn into_writes(self) -> Vec<ClientWrite> {
        self.members.into_iter().map(|it| it.write).collect()
    }

    pub fn on_line(&mut self) {
        self.phase = Phase::InLine;
    }

    /// Starts an attempt, whose result is to be stored under `dot`.
    pub fn on_local(&mut self, local: LocalCopy<'_>, dot: Dot) -> PutStep {
        self.expire(local.now.monotonic, PutError::too_late);
        let attempt = ApplyAttempt::new(local.object, dot, local.now.wall_ms);
        let size = attempt.capacity().min(self.size_max);
        if self.members.len() > size {
            self.overflow = self.members.split_off(size);
        }
        let binding = self.plugin().cloned();
        self.fail_where(|member| {
            member.replayed = local.recent.find(member.tag, local.object)?;
            match (&binding, member.replayed) {
                (Err(error), None) => Err(error.clone()),
                _ => Ok(()),
            }
        });
        let Some(binding) = binding.ok().filter(|_| !self.members.is_empty()) else {
            return self.settle(&attempt, Applied::default());
        };
        let fresh = self.members.iter().filter(|it| it.replayed.is_none());
        let requests = fresh.map(|member| &member.write.request);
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
                    view,
                    outcomes,
                    fuel,
                } => {
                    let applied = Applied {
                        state: state.zip(view),
                        outcomes,
                        fuel,
                    };
                    self.on_applied(attempt, asked, applied, now)
                }
                Answer::Failed(failure) => self.on_failed_call(&attempt, &failure),
                _ => PutStep::Fail(
                    Rejection::TypeFailed
                        .error("nothing was stored: the bucket's plugin answered another question"),
                ),
            },
            Phase::Validating(write, mut shown) => {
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

    /// If the replicas could not be read, the operations go on with what this node has.
    pub fn on_replicas(&mut self, found: Option<Object>, now: Millis) -> PutStep {
        match std::mem::replace(&mut self.phase, Phase::ReadingLocal) {
            Phase::ReadingReplicas(attempt, asked, applied)
                if found.is_none_or(|found| attempt.has_seen(&found)) =>
            {
                self.on_applied(attempt, asked, applied, now)
            }
            _ => PutStep::ReadLocal,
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
            context.fastest = Some(self.me.clone());
            Ok(Box::new(PutReply {
                dot: member.replayed.unwrap_or(stored.dot),
                context,
                siblings: usize::from(shown.view.is_some()),
                resolved: Resolved::Single,
                merged: None,
                view: shown.view.clone(),
                is_replayed: member.replayed.is_some(),
                replicas_answered: acks.replicas,
                primaries_answered: acks.primaries,
                durable_answered: acks.durable,
                zones: acks.zones.to_vec(),
                coordinator: self.me.clone(),
                warnings: shown.warnings.clone(),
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
                self.failures.push((member.write.origin.clone(), error));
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
        attempt: ApplyAttempt,
        asked: usize,
        applied: Applied,
        now: Millis,
    ) -> PutStep {
        self.expire(now, PutError::too_late);
        if self.members.len() != asked {
            return PutStep::ReadLocal; // The state holds an operation whose client was told that nothing was stored.
        }
        let needs_latest = UpdateOutcome::Accepted { needs_latest: true };
        if self.has_read_replicas || !applied.outcomes.contains(&needs_latest) {
            return self.settle(&attempt, applied);
        }
        self.has_read_replicas = true;
        self.phase = Phase::ReadingReplicas(attempt, asked, applied);
        PutStep::ReadReplicas(judge_by(now, self.deadline()).min(now.after(LATEST_READ_MS)))
    }

    /// Fails the operations that were not accepted, and stores the state for the others.
    fn settle(&mut self, attempt: &ApplyAttempt, applied: Applied) -> PutStep {
        let state_bytes = applied.state.as_ref().map_or(0, |(state, _)| state.len());
        let mut outcomes = applied.outcomes.into_iter();
        self.fail_where(|member| match member.replayed {
            Some(_) => Ok(()),
            None => check_outcome(outcomes.next(), state_bytes),
        });
        let is_changed = self.members.iter().any(|it| it.replayed.is_none());
        let by = self.properties.policy.resolver().map(|it| it.digest);
        match (applied.state, by) {
            (Some((state, view)), Some(by)) if is_changed => {
                let fresh = self.members.iter().filter(|it| it.replayed.is_none());
                let mut ttls = fresh.clone().map(|member| member.write.request.ttl);
                let ttl = ttls.rfind(|ttl| *ttl != Ttl::Bucket).unwrap_or_default();
                let version = attempt.version(state, ttl, by, &self.properties);
                let mut write = attempt.write(version, applied.fuel, &self.properties, &self.me);
                write.requests = fresh.filter_map(|member| member.tag).collect();
                self.store(write, view)
            }
            _ if is_changed => PutStep::Fail(
                Rejection::TypeFailed
                    .error("nothing was stored: the bucket's plugin gave no state"),
            ),
            (state, _) => {
                self.phase = Phase::Prepared(Shown {
                    view: state.and_then(|(_, view)| attempt.unchanged(view)),
                    context: attempt.context(),
                    warnings: Vec::new(),
                });
                let replayed = self.members.first().and_then(|member| member.replayed);
                replayed.map_or(PutStep::Close, PutStep::Resend)
            }
        }
    }

    fn store(&mut self, write: PendingWrite, view: StateView) -> PutStep {
        let mut context = write.context.clone();
        let own = write.reserved.map(|dot| (dot.actor, dot.counter));
        context.join(&Context::from_clock(own.into_iter()));
        let state_bytes = write.version.bytes().map_or(0, Bytes::len);
        let shown = Shown {
            view: Some(Version {
                content: Content::Value(view.value),
                content_type: view.content_type,
                trail: None,
                ..write.version.clone()
            }),
            context,
            warnings: Warning::of(&self.properties, state_bytes, 1),
        };
        let Some(validator) = &self.properties.validator else {
            self.phase = Phase::Prepared(shown);
            return PutStep::Store(Box::new(write));
        };
        let step = validate(&self.template.key, validator, &write.version);
        self.phase = Phase::Validating(Box::new(write), shown);
        step
    }
}

fn check_outcome(outcome: Option<UpdateOutcome>, state_bytes: usize) -> Result<(), PutError> {
    let full = |bytes: usize, limit: usize| {
        Rejection::KeyFull.error(format!(
            "nothing was stored: the key is full; its state would have {bytes} bytes, and the limit is {limit}; continue under another key"
        ))
    };
    match outcome {
        // Siblings from the sides of a partition can be too large together.
        Some(UpdateOutcome::Accepted { .. }) if state_bytes > VALUE_BYTES_MAX => {
            Err(full(state_bytes, VALUE_BYTES_MAX))
        }
        Some(UpdateOutcome::Accepted { .. }) => Ok(()),
        Some(UpdateOutcome::Refused(refusal)) => Err(Rejection::OperationRefused.error(format!(
            "the bucket's type refused the operation: {}: {}",
            shown(&refusal.code),
            shown(&refusal.message)
        ))),
        Some(UpdateOutcome::Full { bytes, limit }) => Err(full(bytes, limit)),
        Some(UpdateOutcome::Failed(failure)) => Err(type_failure(&failure)),
        None => Err(Rejection::TypeFailed
            .error("nothing was stored: the bucket's plugin skipped the operation")),
    }
}
