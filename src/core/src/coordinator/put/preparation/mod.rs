//! Decides what a put or a delete stores: checks the value, its condition and its request id, and merges if asked to.
//!
//! Dynamo 4.4. Knows nothing of replicas.
//!
//! Invariant: a resolver that fails costs the merge, never a client's write (law 1): a guest has a share of the client's time, so
//! that what is left is enough to store and replicate without it.

mod format;
mod reply;
mod typed;

use super::outcome::{check_raw_state, check_single};
use super::review::Review;
use super::step::{ClientWrite, LocalCopy, PutStep, ReadPurpose};
use super::validation::{
    check_available, check_fit, check_parsed, check_state, enforce, incompatibility, incompatible,
    overfull, type_failure, validate, weigh,
};
use crate::bucket::{Policy, Properties};
use crate::causality::ancestry::lineage_of;
use crate::causality::context::Context;
use crate::causality::lifetime::with_expiries;
use crate::causality::object::Object;
use crate::causality::version::{Content, Version};
use crate::coordinator::condition::WriteCondition;
use crate::coordinator::guest_deadline::{judge_by, out_of_time, resolve_by};
use crate::coordinator::merge::Merge;
use crate::coordinator::request::{GetError, PutError, Resolved};
use crate::coordinator::warning::Warning;
use crate::limits::ACTORS_RETIRE_FROM;
use crate::names::{Millis, NodeId};
use crate::reconcile::answer::{Answer, Resolution};
use crate::reconcile::question::{Ask, Question, Sender, canonical_siblings};
use crate::replica::store::PendingWrite;
use bytes::Bytes;

/// One put or delete, up to the point where it is stored.
#[derive(Debug)]
pub struct Preparation {
    write: ClientWrite,
    properties: Properties,
    me: NodeId,
    /// What the write replaces: the client's context, unless a condition or the bucket's type says otherwise.
    context: Context,
    names_expiry: bool,
    /// A whole replica has shown it the key.
    knows_key: bool,
    /// The key as the write has last read it, until the write is stored.
    base: Option<Object>,
    /// When a guest was asked or the put was queued, and until when it waits.
    wait: (Millis, Millis),
    phase: Phase,
    resolved: Resolved,
    /// From a validator in warn mode.
    warning: Option<Warning>,
    /// A question of the review may still be answered, and that answer must not be taken for the merge.
    is_review_late: bool,
    /// The client's value in the current format, if the validator needs that and it differs.
    upgraded: Option<Bytes>,
}

#[derive(Debug, PartialEq, Eq)]
enum Phase {
    /// The bucket's resolver is asked whether a client could have written the value.
    Parsing,
    /// The bucket's type is asked whether the value is a state.
    CheckingState,
    Upgrading,
    Validating,
    ReadingReplicas,
    ReadingLocal,
    /// Waits for another write of this node to the same key.
    InLine,
    /// The validator judges the write, before any merge.
    Reviewing(Box<Review>),
    Merging(Merge),
    /// The bucket's type can never merge the value with the stored states, for this reason. It is asked whether those merge.
    MergingStored(String),
    /// The merged version waits for the bucket's validator.
    ValidatingMerged {
        review: Box<Review>,
        store: Box<PendingWrite>,
        fuel: u64,
    },
    /// The validator judges the outcome.
    Judging(Box<Review>, Box<PendingWrite>),
    /// The bucket's type is asked to show the key with this sibling.
    Fitting(Box<PendingWrite>),
    /// The request id has a receipt.
    Replayed,
    Done,
}

impl Preparation {
    /// Stamps the version with the coordinator's clock.
    pub fn new(mut write: ClientWrite, properties: Properties, me: NodeId, wall_ms: u64) -> Self {
        let names_expiry = write.request.names_expiry(properties.ttl_ms);
        write.request.stamp(wall_ms, properties.ttl_ms);
        let mut context = write.request.context.clone();
        if properties.data_type.is_some() && context.omits_own_write {
            context = Context::default();
            context.fastest = Some(me.clone()); // It covers nothing, and is not blind.
        }
        Self {
            names_expiry,
            knows_key: false,
            base: None,
            context,
            wait: (write.deadline, write.deadline),
            write,
            properties,
            me,
            phase: Phase::Validating,
            resolved: Resolved::Single,
            warning: None,
            is_review_late: false,
            upgraded: None,
        }
    }

    pub fn write(&self) -> &ClientWrite {
        &self.write
    }

    pub fn into_write(self) -> ClientWrite {
        self.write
    }

    pub fn is_reading_local(&self) -> bool {
        self.phase == Phase::ReadingLocal
    }

    pub fn is_in_line(&self) -> bool {
        self.phase == Phase::InLine
    }

    /// Whether the put is being merged or reviewed, so that other puts wait for its result.
    pub fn is_merging(&self) -> bool {
        matches!(
            self.phase,
            Phase::Reviewing(..)
                | Phase::Merging(_)
                | Phase::MergingStored(_)
                | Phase::ValidatingMerged { .. }
                | Phase::Judging(..)
                | Phase::Fitting(_)
        )
    }

    /// None if the value is stored whatever the guest answers, or has been already.
    pub fn sender(&self) -> Option<Sender> {
        let is_kept = matches!(self.phase, Phase::Merging(_))
            && self.properties.data_type.is_none()
            && !self.properties.guards_outcomes();
        (!is_kept).then(|| self.write.request.sender())
    }

    /// Whether the put is ordered, or may call a resolver on the stored versions.
    pub fn needs_turn(&self) -> bool {
        self.may_merge() || self.is_ordered()
    }

    fn may_merge(&self) -> bool {
        self.properties.merge_on_put
            && self.properties.policy.resolver().is_some()
            && self.properties.paused().is_none()
            && !self.version().is_tombstone()
    }

    /// The delete of a typed key waits for the write in progress, which would otherwise store the deleted state again.
    fn is_ordered(&self) -> bool {
        self.write.request.is_ordered()
            || self.is_reviewed()
            || self.may_overfill()
            || (self.version().is_tombstone() && self.properties.data_type.is_some())
    }

    /// Whether the validator judges the write only once the key has been read.
    fn is_reviewed(&self) -> bool {
        let needs_view = self.properties.sees_views() && !self.version().is_tombstone();
        needs_view || self.properties.sees_writes()
    }

    /// Whether it does so after the merge.
    fn is_judged_last(&self) -> bool {
        self.properties.sees_outcomes()
    }

    pub fn begin(&mut self) -> PutStep {
        if self.is_judged_last()
            && let Err(error) = check_raw_state(&self.write.request, &self.properties)
            && let Err(error) = self.enforce(error)
        {
            return self.fail(error);
        }
        if self.properties.parses_puts {
            self.ask_about_value(Ask::Parse, Phase::Parsing)
        } else {
            self.check_state()
        }
    }

    pub fn on_replicas(&mut self, found: &Object, is_confirmed: bool) -> PutStep {
        self.knows_key = is_confirmed;
        // A put that waits too long for its turn is stored without another look at the key.
        if self.properties.data_type.is_some() {
            self.base = Some(self.properties.with_expiry(found).into_owned());
        }
        self.read_local()
    }

    /// A put that only wants to merge waits as long as for its own merge. An ordered one cannot do without its turn.
    pub fn on_line(&mut self, now: Millis) {
        let deadline = self.write.deadline;
        let until = match self.properties.policy.resolver() {
            Some(binding) if !self.is_ordered() => {
                resolve_by(now, deadline, binding, std::slice::from_ref(self.version()))
            }
            _ => deadline,
        };
        self.wait = (now, until);
        self.phase = Phase::InLine;
    }

    /// With the local object in hand: store as it is, or merge first.
    pub fn on_local(&mut self, local: LocalCopy<'_>) -> PutStep {
        let object = local.object;
        let request = &self.write.request;
        // Before the condition, which the request's own first attempt would fail.
        match local.earlier_dot(request) {
            Ok(None) => {}
            Ok(Some(dot)) => {
                self.phase = Phase::Replayed;
                return PutStep::Resend(dot);
            }
            Err(error) => return self.fail(error),
        }
        if let Some(condition) = request.terms.condition {
            let check = if self.properties.data_type.is_some() {
                WriteCondition::check_typed
            } else {
                WriteCondition::check
            };
            match check(condition, &request.context, object, local.now.wall_ms) {
                Ok(context) => self.context = context,
                Err(failure) => return self.fail(failure.into()),
            }
        }
        // So many unknown actors are retired or invented, and would lengthen every reader's context.
        let unknown = self
            .context
            .clock()
            .filter(|(actor, _)| !object.names(*actor));
        let is_bloated = unknown.count() > ACTORS_RETIRE_FROM && self.knows_key;
        if is_bloated || (self.properties.sees_writes() && !self.context.is_absent()) {
            self.context.restrict_to(&object.context());
            self.context.fastest = Some(self.me.clone()); // If nothing is left of it, it is still not blind.
        }
        self.base = Some(object.clone());
        if self.is_reviewed() {
            self.review(object)
        } else {
            self.decide(object)
        }
    }

    fn review(&mut self, object: &Object) -> PutStep {
        if self.is_judged_last() {
            return self.decide(object);
        }
        let live = canonical_siblings(object, self.version().written_at_ms);
        let next = self.version().clone();
        match Review::of_client(&self.write.request, next, &live, &self.properties) {
            Some(review) => {
                let question = review.question();
                self.phase = Phase::Reviewing(review);
                PutStep::Ask(question)
            }
            None => self.decide(object),
        }
    }

    fn decide(&mut self, object: &Object) -> PutStep {
        if self.version().is_tombstone() {
            // A delete without a context deletes what this node holds; a concurrent write survives it.
            let is_blind = self.context.is_absent();
            return self.store_plain(is_blind.then(|| object.context()));
        }
        let wall_ms = self.version().written_at_ms;
        if self.properties.data_type.is_some() {
            self.context = match object.live(wall_ms).next() {
                Some(_) => Context::default(),
                None => object.context(),
            };
        }
        self.write.request.version.lineage =
            lineage_of(&self.context, object, self.properties.ancestors);
        let mut uncovered = object.clone();
        uncovered.discard(&object.replaced_by(&self.context));
        // With the last write as the winner, there is always one outcome.
        let is_picked =
            self.properties.guards_outcomes() && self.properties.policy == Policy::LastWriteWins;
        if !(self.properties.merge_on_put || is_picked) || uncovered.live(wall_ms).next().is_none()
        {
            return self.store_plain(None);
        }
        if let Some(life) = self.lifetime() {
            // A merge lasts as long as its inputs.
            uncovered = with_expiries(&uncovered, |value| {
                if value.is_live(wall_ms) {
                    life.expires_at_ms
                } else {
                    value.expires_at_ms
                }
            });
        }
        self.merge(object, &uncovered)
    }

    /// A guest was asked; returns its deadline.
    pub fn on_asked(&mut self, now: Millis, question: &Question) -> Millis {
        let deadline = self.write.deadline;
        let until = match &question.ask {
            Ask::Resolve(siblings) => resolve_by(now, deadline, &question.binding, siblings),
            _ => judge_by(now, deadline),
        };
        self.wait = (now, until);
        until
    }

    pub fn on_answer(&mut self, answer: Answer) -> PutStep {
        match std::mem::replace(&mut self.phase, Phase::Done) {
            Phase::Parsing => match check_parsed(answer) {
                Ok(()) => self.check_state(),
                Err(error) => self.fail(error),
            },
            Phase::CheckingState => match check_state(answer) {
                Ok(()) => self.validate(),
                Err(error) => self.fail(error),
            },
            Phase::Upgrading => self.on_upgraded(answer),
            Phase::Validating => match self.weigh(answer) {
                Ok(()) => self.read(),
                Err(error) => self.fail(error),
            },
            Phase::Merging(merge) => self.on_merged(merge, answer),
            Phase::MergingStored(why) => match answer {
                Answer::Resolved {
                    resolution: Resolution::Merged(_) | Resolution::Pick(_),
                    ..
                } => self.fail(incompatible(&why)),
                // The value may not be at fault, so the key stays writable (invariant 2).
                answer => match check_available(&answer) {
                    Ok(()) => self.keep_siblings(why),
                    Err(error) => self.fail(error),
                },
            },
            Phase::Reviewing(mut review) => {
                match review.on_answer(answer).map(|answer| self.weigh(answer)) {
                    Some(Ok(())) => self.decide(&self.base().clone()),
                    Some(Err(error)) => self.fail(error),
                    None => {
                        let question = review.question();
                        self.phase = Phase::Reviewing(review);
                        PutStep::Ask(question)
                    }
                }
            }
            Phase::ValidatingMerged {
                mut review,
                store,
                fuel,
            } => match review.on_answer(answer).map(|answer| self.weigh(answer)) {
                Some(Ok(())) => self.store_merged(*store, fuel),
                Some(Err(error)) => {
                    self.keep_siblings(format!("the merged value was not taken: {error}"))
                }
                None => self.review_merged(review, store, fuel),
            },
            Phase::Judging(mut review, store) => {
                match review.on_answer(answer).map(|answer| self.weigh(answer)) {
                    Some(Ok(())) => self.store(*store),
                    Some(Err(error)) => self.fail(error),
                    None => self.ask_judge(review, store),
                }
            }
            Phase::Fitting(store) => match check_fit(answer) {
                Ok(()) => self.store(*store),
                Err(error) => self.fail(error),
            },
            later => {
                self.phase = later; // It answered after its time.
                PutStep::Wait
            }
        }
    }

    pub fn wakes_at(&self) -> Millis {
        match self.phase {
            Phase::ReadingReplicas | Phase::ReadingLocal | Phase::Replayed | Phase::Done => {
                self.write.deadline
            }
            _ => self.wait.1,
        }
    }

    /// A late resolver cancels the merge; a late validator or type leaves the value without a verdict.
    pub fn on_timer(&mut self) -> PutStep {
        self.is_review_late |= matches!(self.phase, Phase::Reviewing(..));
        let guest = match self.phase {
            Phase::Parsing
            | Phase::CheckingState
            | Phase::Upgrading
            | Phase::Merging(_)
            | Phase::MergingStored(_)
            | Phase::Fitting(_) => self.properties.policy.resolver(),
            Phase::Validating
            | Phase::Reviewing(..)
            | Phase::ValidatingMerged { .. }
            | Phase::Judging(..) => self.properties.validator.as_ref(),
            Phase::InLine if !self.is_ordered() => {
                if self.properties.data_type.is_some() {
                    self.context = Context::default();
                }
                return self.keep_siblings("other merges took too long");
            }
            Phase::ReadingReplicas if self.write.request.terms.condition.is_some() => {
                return self.fail(GetError::NoAnswer.into());
            }
            _ => None,
        };
        match guest.map(|binding| out_of_time(binding, self.wait)) {
            Some(failure) => self.on_answer(Answer::Failed(failure)),
            None => self.fail(PutError::too_late()),
        }
    }

    fn version(&self) -> &Version {
        &self.write.request.version
    }

    /// Whether an unmerge may want to know what this write has replaced. The states of a type say that themselves.
    fn notes_context(&self) -> bool {
        self.properties.data_type.is_none()
    }

    fn base(&self) -> &Object {
        self.base.as_ref().expect("the key has been read")
    }

    fn check_state(&mut self) -> PutStep {
        if self.properties.data_type.is_some() {
            self.ask_about_value(Ask::View, Phase::CheckingState)
        } else {
            self.upgrade()
        }
    }

    /// Asks the bucket's resolver about the client's value, if there is one.
    fn ask_about_value(&mut self, ask: fn(Bytes) -> Ask, phase: Phase) -> PutStep {
        let resolver = self.properties.policy.resolver();
        let Some((binding, value)) = resolver.zip(self.version().bytes()) else {
            return self.validate();
        };
        let question = Question {
            key: self.write.request.key.clone(),
            binding: binding.clone(),
            ask: ask(value.clone()),
        };
        self.phase = phase;
        PutStep::Ask(Box::new(question))
    }

    /// Deletes carry nothing to validate.
    fn validate(&mut self) -> PutStep {
        self.phase = Phase::Validating;
        match &self.properties.validator {
            Some(validator) if !self.version().is_tombstone() && !self.is_reviewed() => {
                validate(&self.write.request.key, validator, self.version())
            }
            _ => self.read(),
        }
    }

    fn weigh(&mut self, answer: Answer) -> Result<(), PutError> {
        if let Some(warning) = weigh(answer, self.properties.validator_mode)? {
            self.warning = Some(warning);
        }
        Ok(())
    }

    fn enforce(&mut self, error: PutError) -> Result<(), PutError> {
        self.warning = Some(enforce(error, self.properties.validator_mode)?);
        Ok(())
    }

    /// The replicas are read before the key's turn, so that a slow one holds up no other write. What the writes ahead in the
    /// queue store meanwhile is in the local copy.
    fn read(&mut self) -> PutStep {
        let terms = &self.write.request.terms;
        let is_blind = self.version().is_tombstone() && self.context.is_absent();
        let purpose = if self.is_reviewed() && self.properties.needs_previous() {
            ReadPurpose::Previous
        } else if terms.condition.is_some() {
            ReadPurpose::Condition
        } else if is_blind
            || self.context.clock().count() > ACTORS_RETIRE_FROM
            || self.is_reviewed()
            || self.properties.data_type.is_some()
            || !terms.request_id.is_empty()
        {
            ReadPurpose::Latest
        } else if self.may_merge() {
            ReadPurpose::Merge
        } else {
            return self.read_local();
        };
        self.phase = Phase::ReadingReplicas;
        PutStep::ReadReplicas(purpose)
    }

    fn read_local(&mut self) -> PutStep {
        self.phase = Phase::ReadingLocal;
        PutStep::ReadLocal
    }

    fn merge(&mut self, local: &Object, uncovered: &Object) -> PutStep {
        if let Some(reason) = self.properties.paused() {
            return self.keep_siblings(reason);
        }
        if self.is_review_late {
            return self.keep_siblings("the validation took too long");
        }
        let merge = Merge::of(
            self.own_version(),
            (&self.context, self.notes_context()),
            local,
            uncovered,
        )
        .with_ancestors(local, self.properties.ancestors)
        .at(&self.me, self.properties.activation.epoch);
        if self.properties.policy != Policy::LastWriteWins {
            return self.resolve(merge);
        }
        match merge.by_write_time(self.version().written_at_ms) {
            Some(store) => self.store_merged(store, 0),
            None => self.keep_siblings("nothing won"),
        }
    }

    fn resolve(&mut self, merge: Merge) -> PutStep {
        let Some(binding) = self.properties.policy.resolver() else {
            return self.keep_siblings("the bucket has no resolver");
        };
        let Some(question) = merge.question(self.write.request.key.clone(), binding.clone()) else {
            // The client's value expired on its way here. It replaces what its context covers, and the rest keeps its dot.
            return self.store_plain(None);
        };
        self.phase = Phase::Merging(merge);
        PutStep::Ask(Box::new(question))
    }

    fn on_merged(&mut self, merge: Merge, mut answer: Answer) -> PutStep {
        self.keep_spelling(&mut answer);
        let Some(binding) = self.properties.policy.resolver() else {
            return self.keep_siblings("the bucket has no resolver");
        };
        if self.properties.data_type.is_some()
            && let Some(why) = incompatibility(&answer, self.properties.has_documents())
        {
            let key = self.write.request.key.clone();
            let Some(question) = merge.question_of_stored(key, binding.clone()) else {
                return self.keep_siblings(why);
            };
            self.phase = Phase::MergingStored(why);
            return PutStep::Ask(Box::new(question));
        }
        // The siblings would be refused as a conflict, although the same write may pass a moment later.
        if self.properties.guards_outcomes()
            && let Err(error) = check_available(&answer)
        {
            return self.fail(error);
        }
        // In a typed bucket this is no conflict, because no context would help.
        if self.is_judged_last()
            && self.properties.guards_outcomes()
            && self.properties.data_type.is_some()
            && let Answer::Failed(failure) = &answer
        {
            return self.fail(if failure.is_too_large() {
                overfull("its state would exceed the value limit")
            } else {
                type_failure(failure)
            });
        }
        match merge.by_resolver(answer, binding, self.properties.value_bytes_max) {
            Ok((store, fuel)) => self.check_merged(store, fuel),
            Err(reason) => self.keep_siblings(reason),
        }
    }

    fn check_merged(&mut self, store: PendingWrite, fuel: u64) -> PutStep {
        // The view that a typed put was judged by is that of this merge.
        let is_judged =
            self.is_judged_last() || (self.is_reviewed() && self.properties.sees_views());
        let review = Review::of_merge(&self.write.request.key, &store.version, &self.properties);
        match review.filter(|_| !is_judged && !store.version.is_tombstone()) {
            Some(review) => self.review_merged(review, Box::new(store), fuel),
            None => self.store_merged(store, fuel),
        }
    }

    fn review_merged(
        &mut self,
        review: Box<Review>,
        store: Box<PendingWrite>,
        fuel: u64,
    ) -> PutStep {
        let question = review.question();
        self.phase = Phase::ValidatingMerged {
            review,
            store,
            fuel,
        };
        PutStep::Ask(question)
    }

    /// A client's write is kept beside the siblings that it could not be merged with.
    fn keep_siblings(&mut self, reason: impl Into<String>) -> PutStep {
        let reason = reason.into();
        self.resolved = Resolved::Siblings { reason };
        self.store_plain(None)
    }

    /// Stores the client's version, with its own context unless another is given.
    fn store_plain(&mut self, context: Option<Context>) -> PutStep {
        let context = context.unwrap_or_else(|| self.context.clone());
        let mut version = self.own_version();
        // It may have replaced an input of a merge that stays beside it.
        let is_beside_merge = self
            .base
            .iter()
            .flat_map(Object::versions)
            .any(|(dot, it)| it.merged_by.is_some() && !context.covers(dot));
        if is_beside_merge && self.notes_context() {
            version.note_context(&context);
        }
        let store = PendingWrite::new(context, version);
        if !self.is_judged_last() {
            return self.fit(store);
        }
        let wall_ms = self.version().written_at_ms;
        match check_single(&store, &self.resolved, self.base(), wall_ms)
            .map_err(|error| self.enforce(error))
        {
            Ok(()) => match self.upgraded.clone() {
                Some(value)
                    if self.properties.guards_stored() && self.version().is_live(wall_ms) =>
                {
                    self.store_upgraded(value)
                }
                _ => self.judge(store),
            },
            Err(Ok(())) => self.fit(store),
            Err(Err(error)) => self.fail(error),
        }
    }

    fn store_merged(&mut self, store: PendingWrite, fuel: u64) -> PutStep {
        let by = store.merge.as_ref().and_then(|merge| merge.merged_by);
        self.resolved = Resolved::Merged { by, fuel };
        if self.is_judged_last() {
            self.judge(store)
        } else {
            self.store(store)
        }
    }

    /// Shows the validator the one value that the key will have.
    fn judge(&mut self, mut store: PendingWrite) -> PutStep {
        if self.properties.guards_outcomes() && !store.version.is_tombstone() {
            // A slower clock would still show what has just expired.
            store.context.join(&self.base().context());
        }
        let written_at_ms = self.version().written_at_ms;
        let live = canonical_siblings(self.base(), written_at_ms);
        let mut next = Version {
            written_at_ms,
            ..store.version.clone()
        };
        if let Some(value) = self.upgraded.take().filter(|_| store.merge.is_none()) {
            next.content = Content::Value(value);
        }
        let review = Review::of_client(&self.write.request, next, &live, &self.properties);
        self.ask_judge(review.expect("the bucket has a validator"), Box::new(store))
    }

    fn ask_judge(&mut self, review: Box<Review>, store: Box<PendingWrite>) -> PutStep {
        let question = review.question();
        self.phase = Phase::Judging(review, store);
        PutStep::Ask(question)
    }

    fn store(&mut self, mut store: PendingWrite) -> PutStep {
        debug_assert!(
            self.lifetime().is_none_or(|life| {
                store.version.is_tombstone() || store.version.expires_at_ms == life.expires_at_ms
            }),
            "a typed key has one expiry, whatever a put is merged with"
        );
        self.base = None;
        store.keeps_expired = self.properties.data_type.is_some();
        store.requests.extend(self.write.request.tag());
        self.phase = Phase::Done;
        PutStep::Store(Box::new(store))
    }

    fn fail(&mut self, error: PutError) -> PutStep {
        self.phase = Phase::Done;
        PutStep::Fail(error)
    }
}
