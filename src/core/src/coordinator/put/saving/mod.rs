//! One save, put or delete in a bucket that merges edits, up to the point where it is stored (`docs/design-edits.md`).
//!
//! `draft` computes the version. This file asks the resolver and the validator, and answers the client.
//!
//! Invariant: a reply's context covers the document in that reply, or else only the writer's own.

mod draft;

use super::outcome::{conflict, upgrade_refusal};
use super::replication::Acknowledgements;
use super::review::Review;
use super::step::{ClientWrite, LocalCopy, PrimariesHeard, PutStep, ReadPurpose};
use super::validation::{check_available, unvalidated, weigh};
use crate::bucket::{Binding, Properties};
use crate::causality::context::Context;
use crate::causality::document;
use crate::causality::dot::Dot;
use crate::causality::lifetime::with_expiries;
use crate::causality::object::Object;
use crate::causality::version::Version;
use crate::coordinator::condition::WriteCondition;
use crate::coordinator::guest_deadline::{judge_by, out_of_time, resolve_by};
use crate::coordinator::merge::Merge;
use crate::coordinator::request::{PreviewReply, PutError, PutReply, Resolved, Ttl, WriteKind};
use crate::coordinator::shown::{PolicyStep, ShownValues};
use crate::coordinator::warning::Warning;
use crate::limits::VALUE_BYTES_MAX;
use crate::names::{Millis, NodeId};
use crate::reconcile::answer::Answer;
use crate::reconcile::question::{Ask, Question};
use crate::reconcile::siblings::Siblings;
use crate::replica::store::{Coordinated, PendingWrite};
use bytes::Bytes;
use draft::{Draft, Drafting, refused};
use rejoin_edits::SeenSaves;

#[derive(Debug)]
pub struct Saving {
    write: ClientWrite,
    properties: Properties,
    me: NodeId,
    /// None: not all primaries have been asked.
    heard: Option<PrimariesHeard>,
    /// When a guest was asked, and until when it is waited for.
    wait: (Millis, Millis),
    /// An earlier question may still be answered, and that answer must not be taken for another's.
    is_resolver_late: bool,
    phase: Phase,
}

#[derive(Debug)]
enum Phase {
    ReadingReplicas,
    ReadingLocal,
    InLine,
    AskingAllPrimaries,
    Asking(Box<Attempt>, Asked),
    Prepared(Box<Attempt>),
}

#[derive(Debug)]
enum Asked {
    /// The resolver, about the document before the draft or, once there is one, after it.
    Conflict(Siblings),
    /// The resolver, whether it could merge the draft.
    Fit,
    /// The validator, about each document that a get would show. The last is in progress.
    Verdicts(Vec<Review>),
}

/// What has been worked out from one look at the key.
#[derive(Debug)]
struct Attempt {
    object: Object,
    dot: Dot,
    wall_ms: u64,
    /// The dot in the request's receipt.
    replayed: Option<Dot>,
    previous: Vec<Version>,
    draft: Option<Draft>,
    /// What a get shows afterwards.
    shown: ShownValues,
    warnings: Vec<Warning>,
}

impl Saving {
    /// The bucket must merge edits.
    pub fn new(write: ClientWrite, properties: Properties, me: NodeId) -> Self {
        Self {
            wait: (write.deadline, write.deadline),
            write,
            properties,
            me,
            heard: None,
            is_resolver_late: false,
            phase: Phase::ReadingReplicas,
        }
    }

    pub fn write(&self) -> &ClientWrite {
        &self.write
    }

    pub fn is_reading_local(&self) -> bool {
        matches!(self.phase, Phase::ReadingLocal)
    }

    pub fn is_in_line(&self) -> bool {
        matches!(self.phase, Phase::InLine)
    }

    /// Whether it has read the key, and has not stored its result yet.
    pub fn is_working(&self) -> bool {
        matches!(self.phase, Phase::AskingAllPrimaries | Phase::Asking(..))
    }

    pub fn begin(&mut self) -> PutStep {
        let request = &self.write.request;
        if request.ttl != Ttl::Bucket || request.version.expires_at_ms.is_some() {
            return PutStep::Fail(refused(
                "a request cannot choose or keep an expiry there; leave it out, and give the bucket a time to live",
            ));
        }
        PutStep::ReadReplicas(match request.terms.condition {
            _ if self.properties.needs_previous() => ReadPurpose::Previous,
            Some(_) => ReadPurpose::Condition,
            None => ReadPurpose::Latest,
        })
    }

    pub fn on_replicas(&mut self, heard: PrimariesHeard) -> PutStep {
        if matches!(self.phase, Phase::AskingAllPrimaries) {
            self.heard = Some(heard);
        }
        self.phase = Phase::ReadingLocal;
        PutStep::ReadLocal
    }

    pub fn on_line(&mut self) {
        self.phase = Phase::InLine;
    }

    /// Starts an attempt, whose result is to be stored under `dot`.
    pub fn on_local(&mut self, local: LocalCopy<'_>, dot: Dot) -> PutStep {
        let step = local.earlier_dot(&self.write.request).and_then(|replayed| {
            let attempt = Attempt {
                object: local.object.clone(),
                dot,
                wall_ms: local.now.wall_ms,
                replayed,
                previous: Vec::new(),
                draft: None,
                shown: ShownValues {
                    versions: Vec::new(),
                    resolved: Resolved::Single,
                },
                warnings: Vec::new(),
            };
            self.show(Box::new(attempt))
        });
        step.unwrap_or_else(PutStep::Fail)
    }

    /// A guest was asked; returns its deadline.
    pub fn on_asked(&mut self, now: Millis, question: &Question) -> Millis {
        let until = match &question.ask {
            Ask::Resolve(siblings) => {
                resolve_by(now, self.write.deadline, &question.binding, siblings)
            }
            _ => judge_by(now, self.write.deadline),
        };
        self.wait = (now, until);
        until
    }

    pub fn on_answer(&mut self, answer: Answer) -> PutStep {
        let step = match std::mem::replace(&mut self.phase, Phase::ReadingLocal) {
            Phase::Asking(attempt, Asked::Conflict(siblings)) => {
                self.on_resolved(attempt, &siblings, answer)
            }
            Phase::Asking(attempt, Asked::Fit) => match answer {
                Answer::Viewed {
                    view: Err(refusal), ..
                } => Err(upgrade_refusal(refusal)),
                Answer::Failed(failure) => Err(unvalidated(&failure)),
                _ => self.review(attempt),
            },
            Phase::Asking(attempt, Asked::Verdicts(reviews)) => {
                self.on_verdict(attempt, reviews, answer)
            }
            later => {
                self.phase = later; // It answered after its time.
                Ok(PutStep::Wait)
            }
        };
        step.unwrap_or_else(PutStep::Fail)
    }

    pub fn wakes_at(&self) -> Millis {
        self.awaited_guest()
            .map_or(self.write.deadline, |_| self.wait.1)
    }

    pub fn on_timer(&mut self) -> PutStep {
        match self.awaited_guest() {
            Some(guest) => self.on_answer(Answer::Failed(out_of_time(guest, self.wait))),
            None => PutStep::Fail(PutError::too_late()),
        }
    }

    pub fn reply(&self, stored: &Coordinated, acks: Acknowledgements) -> PutReply {
        let Phase::Prepared(attempt) = &self.phase else {
            unreachable!("only a prepared save is stored");
        };
        let own = &self.write.request.version;
        let view = self.view(attempt);
        let is_put = self.write.request.terms.kind == WriteKind::Version;
        let is_other = |shown: &&Version| {
            own.bytes()
                .zip(shown.bytes())
                .is_some_and(|(own, shown)| !rejoin_json::read_alike(own, shown))
        };
        let merged = attempt.only_shown().filter(|_| is_put).filter(is_other);
        let siblings = attempt.shown.versions.len();
        let bytes = attempt
            .only_shown()
            .and_then(Version::bytes)
            .map_or(0, Bytes::len);
        PutReply {
            dot: stored.dot,
            context: self.context(attempt),
            siblings: siblings.max(usize::from(!own.is_tombstone())),
            resolved: match &attempt.shown.resolved {
                Resolved::Single if merged.is_some() => Resolved::Merged {
                    by: self
                        .properties
                        .policy
                        .resolver()
                        .map(|binding| binding.digest),
                    fuel: 0,
                },
                other => other.clone(),
            },
            merged: merged.cloned(),
            changed: view.filter(|_| attempt.replayed.is_none()).map(
                |view| !matches!(&attempt.previous[..], [only] if only.content == view.content),
            ),
            view: view.cloned(),
            is_replayed: attempt.replayed.is_some(),
            replicas_answered: acks.replicas,
            primaries_answered: acks.primaries,
            durable_answered: acks.durable,
            zones: acks.zones.to_vec(),
            coordinator: self.me.clone(),
            warnings: [
                Warning::of(&self.properties, bytes, siblings),
                attempt.warnings.clone(),
            ]
            .concat(),
            is_token_stale: false,
        }
    }

    /// What a prepared put would come to.
    pub fn preview(&self) -> PreviewReply {
        let Phase::Prepared(attempt) = &self.phase else {
            unreachable!("only a prepared save is previewed");
        };
        let request = &self.write.request;
        let stored = attempt.only_shown().unwrap_or(&request.version).clone();
        let siblings = attempt.shown.versions.len();
        let mut warnings = Warning::of(
            &self.properties,
            stored.bytes().map_or(0, Bytes::len),
            siblings,
        );
        warnings.extend_from_slice(&attempt.warnings);
        PreviewReply {
            // A put that has not seen the stored document is refused.
            is_concurrent: false,
            stored,
            resolved: attempt.shown.resolved.clone(),
            siblings,
            warnings,
        }
    }

    /// Finds out what a get shows: of the draft if there is one, and otherwise of the key.
    fn show(&mut self, attempt: Box<Attempt>) -> Result<PutStep, PutError> {
        let shown = match PolicyStep::new(&attempt.latest(), &self.properties, attempt.wall_ms) {
            PolicyStep::Show(shown) => shown,
            PolicyStep::Resolve(binding, siblings) if self.is_resolver_late => {
                ShownValues::unanswered(binding, &siblings, self.wait)
            }
            PolicyStep::Resolve(binding, siblings) => {
                let question = self.question(binding, Ask::Resolve(siblings.clone()));
                self.phase = Phase::Asking(attempt, Asked::Conflict(siblings));
                return Ok(question);
            }
        };
        self.on_shown(attempt, shown)
    }

    /// A save does not need the resolver. A put and a validator do, to know what the key shows.
    fn on_resolved(
        &mut self,
        attempt: Box<Attempt>,
        siblings: &[Version],
        answer: Answer,
    ) -> Result<PutStep, PutError> {
        if let Err(error) = check_available(&answer) {
            let request = &self.write.request;
            let is_put =
                request.terms.kind == WriteKind::Version && !request.version.is_tombstone();
            if self.properties.needs_previous()
                || (is_put && attempt.draft.is_none() && !request.context.is_absent())
            {
                return Err(error);
            }
            self.is_resolver_late = true;
        }
        let binding = self.properties.policy.resolver().expect("it was asked");
        self.on_shown(
            attempt,
            ShownValues::answered(answer, binding, siblings, &self.properties),
        )
    }

    fn on_shown(
        &mut self,
        mut attempt: Box<Attempt>,
        shown: ShownValues,
    ) -> Result<PutStep, PutError> {
        attempt.shown = shown;
        if attempt.draft.is_some() {
            return self.guard(attempt);
        }
        if let Some(dot) = attempt.replayed {
            self.phase = Phase::Prepared(attempt);
            return Ok(PutStep::Resend(dot));
        }
        attempt.previous = std::mem::take(&mut attempt.shown.versions);
        self.check_condition(&attempt)?;
        let Some(mut draft) = self.drafting(&attempt).draft()? else {
            self.phase = Phase::AskingAllPrimaries;
            return Ok(PutStep::ReadReplicas(ReadPurpose::Missing));
        };
        attempt.warnings.append(&mut draft.warnings);
        attempt.draft = Some(draft);
        self.show(attempt)
    }

    fn check_condition(&self, attempt: &Attempt) -> Result<(), PutError> {
        let request = &self.write.request;
        if let Some(condition) = request.terms.condition {
            // A value beside the tombstone that has removed it does not count.
            let object = with_expiries(&attempt.object, |value| {
                if attempt.previous.is_empty() {
                    Some(0)
                } else {
                    value.expires_at_ms
                }
            });
            condition.check(&request.context, &object, attempt.wall_ms)?;
            // A writer's context can cover its own version, but not the saves that went into it.
            if condition == WriteCondition::IfContext
                && !attempt.previous.is_empty()
                && !SeenSaves::from(&request.context).includes(&SeenSaves::from(&object.context()))
            {
                return Err(condition.failure(attempt.previous.len(), &[]).into());
            }
        }
        Ok(())
    }

    /// A value that has lost could surface later, unjudged. So a validator of whole writes lets only the winners be stored.
    fn guard(&mut self, mut attempt: Box<Attempt>) -> Result<PutStep, PutError> {
        if !self.properties.needs_previous() || attempt.shown.versions.is_empty() {
            return self.review(attempt);
        }
        if let Resolved::Siblings { reason } = &attempt.shown.resolved {
            return Err(conflict(&format!(
                "the validator needs one document, and a field has concurrent values ({reason})"
            )));
        }
        let mut draft = attempt.draft.take().expect("it was shown");
        let drafting = self.drafting(&attempt);
        drafting.keep_only(&mut draft, &attempt.shown.versions[0])?;
        let kept = document::variants(&attempt.alone(&draft), drafting.layout, attempt.wall_ms);
        attempt.shown.versions = kept.map_err(refused)?;
        attempt.draft = Some(draft);
        match self
            .properties
            .upgrader()
            .filter(|_| self.properties.guards_stored())
            .zip(attempt.only_shown())
        {
            None => self.review(attempt),
            Some((binding, value)) => {
                let question = self.question(
                    binding,
                    Ask::Upgrade {
                        value: Box::new(value.clone()),
                        must_merge: true,
                    },
                );
                self.phase = Phase::Asking(attempt, Asked::Fit);
                Ok(question)
            }
        }
    }

    fn review(&mut self, attempt: Box<Attempt>) -> Result<PutStep, PutError> {
        let request = &self.write.request;
        let deleted;
        let outcomes: &[Version] = match &attempt.shown.versions[..] {
            _ if request.version.is_tombstone() && !self.properties.sees_writes() => &[],
            // What was created concurrently stays, and the validator has never seen it alone.
            left if request.version.is_tombstone() => {
                deleted = [left, &[Version::tombstone(attempt.wall_ms)]].concat();
                &deleted
            }
            // Nothing of a deferred save may be shown yet.
            [] => std::slice::from_ref(&request.version),
            shown => shown,
        };
        let reviews = outcomes
            .iter()
            .filter_map(|next| {
                Review::of_document(
                    request,
                    next,
                    &attempt.previous,
                    attempt
                        .draft
                        .as_ref()
                        .is_some_and(|draft| draft.has_hidden_change),
                    &self.properties,
                )
            })
            .collect();
        self.ask_validator(attempt, reviews)
    }

    fn on_verdict(
        &mut self,
        mut attempt: Box<Attempt>,
        mut reviews: Vec<Review>,
        answer: Answer,
    ) -> Result<PutStep, PutError> {
        if let Some(verdict) = reviews
            .last_mut()
            .and_then(|review| review.on_answer(answer))
        {
            reviews.pop();
            if let Some(warning) = weigh(verdict, self.properties.validator_mode)? {
                attempt.warnings.push(warning);
                reviews.clear();
            }
        }
        self.ask_validator(attempt, reviews)
    }

    fn ask_validator(
        &mut self,
        attempt: Box<Attempt>,
        reviews: Vec<Review>,
    ) -> Result<PutStep, PutError> {
        let Some(question) = reviews.last().map(Review::question) else {
            return self.store(attempt);
        };
        self.phase = Phase::Asking(attempt, Asked::Verdicts(reviews));
        Ok(PutStep::Ask(question))
    }

    fn store(&mut self, attempt: Box<Attempt>) -> Result<PutStep, PutError> {
        let request = &self.write.request;
        let draft = attempt.draft.as_ref().expect("it was shown");
        if !request.version.is_tombstone()
            && self.view(&attempt).is_none()
            && !self.context(&attempt).fits(&request.key)
        {
            return Err(refused(
                "the context has no room for another save; ask for the merged document with this one",
            ));
        }
        let merge = draft.is_lossy.then(|| {
            let stored = document::inputs(&attempt.object, attempt.wall_ms)
                .into_iter()
                .map(|(dot, version)| (version.clone(), Some(dot)));
            let own = Version {
                written_at_ms: attempt.wall_ms,
                ..request.version.clone()
            };
            Merge::again(
                stored.chain([(own, None)]).collect(),
                Context::default(),
                attempt.wall_ms,
            )
            .at(&self.me, self.properties.activation.epoch)
            .into_checkpoint(&draft.version, 0)
        });
        let write = PendingWrite {
            merge,
            requests: Vec::from_iter(request.tag()),
            reserved: Some(attempt.dot),
            keeps_expired: true,
            ..PendingWrite::new(attempt.object.context(), draft.version.clone())
        };
        self.phase = Phase::Prepared(attempt);
        Ok(PutStep::Store(Box::new(write)))
    }

    /// The merged document, if the writer goes on from that.
    fn view<'a>(&self, attempt: &'a Attempt) -> Option<&'a Version> {
        let request = &self.write.request;
        let is_behind = match &attempt.draft {
            Some(draft) => draft.is_behind,
            None => !SeenSaves::from(&attempt.object.context())
                .includes(&SeenSaves::from(&request.context)),
        };
        attempt.only_shown().filter(|_| {
            request.terms.kind == WriteKind::Operation && !request.terms.omits_view && !is_behind
        })
    }

    fn context(&self, attempt: &Attempt) -> Context {
        let mut context = match (self.view(attempt), &attempt.draft) {
            (Some(_), None) => attempt.object.context(),
            (Some(_), Some(_)) => {
                let mut all = attempt.object.context();
                all.cover(attempt.dot);
                all
            }
            (None, Some(draft)) => draft.own_context.clone(),
            (None, None) => self.drafting(attempt).replayed_context(
                attempt.replayed.unwrap_or(attempt.dot),
                attempt.only_shown(),
            ),
        };
        context.fastest = Some(self.me.clone());
        if self.write.request.version.is_tombstone() {
            context.note_no_value();
        }
        context
    }

    fn drafting<'a>(&'a self, attempt: &'a Attempt) -> Drafting<'a> {
        Drafting {
            request: &self.write.request,
            properties: &self.properties,
            layout: self
                .properties
                .edits
                .as_ref()
                .expect("the bucket merges edits"),
            object: &attempt.object,
            previous: &attempt.previous,
            dot: attempt.dot,
            wall_ms: attempt.wall_ms,
            heard: self.heard,
        }
    }

    fn question(&self, binding: &Binding, ask: Ask) -> PutStep {
        PutStep::Ask(Box::new(Question {
            key: self.write.request.key.clone(),
            binding: binding.clone(),
            ask,
        }))
    }

    fn awaited_guest(&self) -> Option<&Binding> {
        match self.phase {
            Phase::Asking(_, Asked::Verdicts(_)) => self.properties.validator.as_ref(),
            Phase::Asking(..) => self.properties.policy.resolver(),
            _ => None,
        }
    }
}

impl Attempt {
    /// The key after the draft, if there is one.
    fn latest(&self) -> Object {
        self.draft
            .as_ref()
            .map_or_else(|| self.object.clone(), |draft| self.alone(draft))
    }

    fn alone(&self, draft: &Draft) -> Object {
        let mut object = Object::default();
        object.event(self.dot.actor, draft.version.clone());
        object
    }

    /// None for siblings, and for a document that does not fit into a reply between nodes.
    fn only_shown(&self) -> Option<&Version> {
        match &self.shown.versions[..] {
            [only] if only.check(VALUE_BYTES_MAX).is_ok() => Some(only),
            _ => None,
        }
    }
}
