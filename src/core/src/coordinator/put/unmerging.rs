//! Decides what an unmerge stores: applies the bucket's policy to the inputs that `unmerge::plan` finds.
//!
//! It is a conditional write. All primaries are read first, it takes the key's turn, and it plans again if the key changes before
//! the result is stored.
//!
//! Invariant: it replaces only versions to which the policy would have given another value, and either all of them or none.

use super::review::Review;
use super::step::{ClientWrite, LocalCopy, PutOrigin, PutStep};
use super::validation::weigh;
use crate::bucket::activation::Blame;
use crate::bucket::{Policy, Properties};
use crate::causality::context::Context;
use crate::causality::dot::Dot;
use crate::causality::object::Object;
use crate::causality::trail::Trail;
use crate::causality::version::Version;
use crate::coordinator::merge::Merge;
use crate::coordinator::request::Rejection;
use crate::coordinator::unmerge::doubt::Doubt;
use crate::coordinator::unmerge::plan::{Suspect, UnmergePlan};
use crate::coordinator::unmerge::{Effort, Unmerged};
use crate::names::{ClientId, NodeId};
use crate::reconcile::answer::{Answer, Resolution};
use crate::replica::store::{MergeInputs, PendingWrite, StandIn};

/// The unmerge of one key, up to the point where it is stored.
#[derive(Debug)]
pub struct Unmerging {
    write: ClientWrite,
    properties: Properties,
    me: NodeId,
    phase: Phase,
    /// The key as it was planned for, and the time of that.
    base: Object,
    wall_ms: u64,
    /// Without the suspects that have been dealt with.
    plan: UnmergePlan,
    /// The versions that were wrong, and those that take their place.
    wrong: Vec<Dot>,
    right: Vec<StandIn>,
}

#[derive(Debug)]
enum Phase {
    ReadingReplicas,
    ReadingLocal,
    /// Waits for another write of this node to the same key.
    InLine,
    Merging(Box<(Suspect, Merge)>),
    /// The validator judges the last of the right versions.
    Validating(Box<Review>),
    Decided(Unmerged),
}

impl Unmerging {
    /// The write's origin must be an unmerge.
    pub fn new(write: ClientWrite, properties: Properties, me: NodeId) -> Self {
        Self {
            write,
            properties,
            me,
            phase: Phase::ReadingReplicas,
            base: Object::default(),
            wall_ms: 0,
            plan: UnmergePlan::default(),
            wrong: Vec::new(),
            right: Vec::new(),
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

    /// Whether it waits for a guest.
    pub fn is_working(&self) -> bool {
        matches!(self.phase, Phase::Merging(_) | Phase::Validating(_))
    }

    pub fn is_outdated(&self, local: &Object) -> bool {
        local.clock_hash() != self.base.clock_hash()
    }

    pub fn outcome(&self) -> Option<(ClientId, Unmerged)> {
        let Phase::Decided(outcome) = &self.phase else {
            return None;
        };
        Some((self.terms().0, outcome.clone()))
    }

    pub fn on_replicas(&mut self) -> PutStep {
        self.phase = Phase::ReadingLocal;
        PutStep::ReadLocal
    }

    pub fn on_line(&mut self) {
        self.phase = Phase::InLine;
    }

    pub fn on_local(&mut self, local: LocalCopy<'_>) -> PutStep {
        self.base = local.object.clone();
        self.wall_ms = local.now.wall_ms;
        let (_, blame, effort) = self.terms();
        self.plan = UnmergePlan::new(
            &self.base,
            local.retained,
            blame,
            self.wall_ms,
            &self.properties,
        );
        self.wrong.clear();
        self.right.clear();
        match self.plan.doubt {
            Some(doubt) => self.answer(Unmerged::Inexact(doubt)),
            None if effort == Effort::Whole && !self.plan.is_whole => {
                self.answer(Unmerged::NotRetained)
            }
            None => self.advance(),
        }
    }

    pub fn on_answer(&mut self, answer: Answer) -> PutStep {
        match std::mem::replace(&mut self.phase, Phase::ReadingLocal) {
            Phase::Merging(merging) => {
                let (suspect, merge) = *merging;
                self.on_merged(suspect, merge, answer)
            }
            Phase::Validating(mut review) => match review.on_answer(answer) {
                None => self.ask_validator(review),
                Some(verdict) => match weigh(verdict, self.properties.validator_mode) {
                    Ok(_) => self.advance(),
                    Err(error) => PutStep::Fail(error),
                },
            },
            other => {
                self.phase = other;
                PutStep::Wait
            }
        }
    }

    fn terms(&self) -> (ClientId, &Blame, Effort) {
        match &self.write.origin {
            PutOrigin::Unmerge {
                client,
                blame,
                effort,
            } => (*client, blame, *effort),
            other => unreachable!("{other:?} asks for no unmerge"),
        }
    }

    /// Repeats the merges of the next suspect.
    fn advance(&mut self) -> PutStep {
        let Some(suspect) = self.plan.suspects.pop() else {
            return self.decide();
        };
        if let Some(reason) = self.properties.paused() {
            // A dry run can still count the keys.
            return match self.terms().2 {
                Effort::Look => self.answer(Unmerged::WouldRewrite {
                    is_whole: self.plan.is_whole,
                }),
                Effort::Whole | Effort::Best => refuse(&reason),
            };
        }
        let merge = Merge::replay(suspect.inputs.clone(), self.wall_ms)
            .at(&self.me, self.properties.activation.epoch);
        if let Some(store) = merge.alone() {
            return self.replace(suspect, store);
        }
        match &self.properties.policy {
            Policy::Siblings => self.restore_siblings(suspect),
            Policy::LastWriteWins => {
                let store = merge.by_write_time(self.wall_ms);
                self.replace(suspect, store.expect("a suspect has inputs"))
            }
            Policy::Resolver(binding) => {
                let question = merge.question(self.write.request.key.clone(), binding.clone());
                self.phase = Phase::Merging(Box::new((suspect, merge)));
                PutStep::Ask(Box::new(question.expect("a suspect has inputs")))
            }
        }
    }

    fn on_merged(&mut self, suspect: Suspect, merge: Merge, answer: Answer) -> PutStep {
        let keeps_siblings = matches!(
            answer,
            Answer::Resolved {
                resolution: Resolution::KeepSiblings(_),
                ..
            }
        );
        if keeps_siblings && self.properties.data_type.is_none() {
            return self.restore_siblings(suspect);
        }
        let binding = self.properties.policy.resolver().expect("it was asked");
        match merge.by_resolver(answer, binding, self.properties.value_bytes_max) {
            Ok((store, _)) => self.replace(suspect, store),
            Err(reason) => refuse(&format!("the resolver did not merge the inputs: {reason}")),
        }
    }

    fn replace(&mut self, suspect: Suspect, store: PendingWrite) -> PutStep {
        let mut version = store.version;
        if self.reads_alike(&version, &suspect.version) {
            return self.advance();
        }
        if let Some(doubt) = suspect.doubt {
            return self.answer(Unmerged::Inexact(doubt));
        }
        if !version.is_tombstone() {
            version.lineage = suspect.version.lineage.clone();
            version.trail = birth_of(&suspect.version).shared();
        }
        let review = Review::of_merge(&self.write.request.key, &version, &self.properties)
            .filter(|_| !version.is_tombstone());
        self.wrong.push(suspect.dot);
        self.stand_in(suspect.dot, version, store.merge);
        match review {
            Some(review) => self.ask_validator(review),
            None => self.advance(),
        }
    }

    /// The validator has judged each of them when it was written.
    fn restore_siblings(&mut self, suspect: Suspect) -> PutStep {
        if let Some(doubt) = suspect.doubt.or(suspect.doubt_of_siblings) {
            return self.answer(Unmerged::Inexact(doubt));
        }
        self.wrong.push(suspect.dot);
        let earlier = self.right.len();
        for (mut input, _) in suspect.inputs {
            input.trail = None;
            // Two suspects may have an input in common.
            if self.right[..earlier].iter().all(|it| it.version != input) {
                self.stand_in(suspect.dot, input, None);
            }
        }
        self.advance()
    }

    fn stand_in(&mut self, original: Dot, version: Version, merge: Option<MergeInputs>) {
        self.right.push(StandIn {
            version,
            merge,
            originals: self.base.originals_of(original),
        });
    }

    fn reads_alike(&self, one: &Version, other: &Version) -> bool {
        if !one.is_live(self.wall_ms) && !other.is_live(self.wall_ms) {
            return true;
        }
        // A reader gets the labels of a typed key from its view.
        one.content == other.content
            && one.expires_at_ms == other.expires_at_ms
            && (self.properties.data_type.is_some()
                || (one.content_type == other.content_type && one.metadata == other.metadata))
    }

    fn ask_validator(&mut self, review: Box<Review>) -> PutStep {
        let question = review.question();
        self.phase = Phase::Validating(review);
        PutStep::Ask(question)
    }

    fn decide(&mut self) -> PutStep {
        let is_whole = self.plan.is_whole;
        if self.wrong.is_empty() {
            self.answer(match (is_whole, self.plan.has_unlogged) {
                (false, _) => Unmerged::NotRetained,
                (true, true) => Unmerged::Unlogged,
                (true, false) => Unmerged::Unchanged,
            })
        } else if self.properties.guards_outcomes() {
            self.answer(Unmerged::Inexact(Doubt::Unjudged))
        } else if self.terms().2 == Effort::Look {
            self.answer(Unmerged::WouldRewrite { is_whole })
        } else {
            self.phase = Phase::Decided(Unmerged::Rewritten { is_whole });
            PutStep::Store(Box::new(self.take_write()))
        }
    }

    fn take_write(&mut self) -> PendingWrite {
        let mut context = Context::default();
        self.wrong.iter().for_each(|dot| context.cover(*dot));
        // A clock cannot cover a version without its actor's earlier ones, so those are stored again.
        for (dot, version) in self.base.clone().versions() {
            if context.covers(dot) && !self.wrong.contains(&dot) {
                let copy = Version {
                    trail: birth_of(version).shared(),
                    ..version.clone()
                };
                self.stand_in(dot, copy, None);
            }
        }
        let first = self.right.remove(0);
        PendingWrite {
            merge: first.merge,
            originals: first.originals,
            further: std::mem::take(&mut self.right),
            keeps_expired: true,
            ..PendingWrite::new(context, first.version)
        }
    }

    fn answer(&mut self, outcome: Unmerged) -> PutStep {
        self.phase = Phase::Decided(outcome);
        PutStep::Answer
    }
}

/// A replacement has no marks of writers, because its inputs may lack operations that a bad merge has lost.
fn birth_of(version: &Version) -> Trail {
    Trail::since(version.trail.as_ref().map_or(0, |trail| trail.since_ms()))
}

fn refuse(reason: &str) -> PutStep {
    PutStep::Fail(Rejection::Conflict.error(format!("nothing was stored: {reason}")))
}
