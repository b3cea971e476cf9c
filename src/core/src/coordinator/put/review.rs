//! Asks a bucket's validator about one write, after working out what that validator wants to see.
//!
//! The previous and the next value are those that a get would show, so the bucket's resolver may be asked first. `validation` says
//! what the verdict means.
//!
//! Invariant: a write is accepted only if it was accepted beside each previous value.

use super::side_effect::{SideEffect, SideEffects};
use crate::bucket::{Binding, Policy, Properties};
use crate::causality::version::{Content, Version};
use crate::coordinator::request::{PutRequest, WriteKind};
use crate::names::Key;
use crate::reconcile::answer::{Answer, Judgement};
use crate::reconcile::question::{Ask, Question, canonical};
use crate::reconcile::review::{ReviewedWrite, WriteAction};
use crate::reconcile::siblings::Siblings;
use crate::reconcile::verdict::{Verdict, believe, last_write_wins, merged_version};
use bytes::Bytes;

/// The questions about one write.
#[derive(Debug, PartialEq, Eq)]
pub struct Review {
    key: Key,
    validator: Binding,
    sees_writes: bool,
    sees_outcomes: bool,
    write: ReviewedWrite,
    /// Those that have not been judged yet.
    previous: Vec<Version>,
    stage: Stage,
    side_effects: SideEffects,
    /// Those on the current previous value that have not been judged yet.
    deletes: Vec<SideEffect>,
    upgrader: Option<Binding>,
    /// The most that one verdict has taken.
    fuel: u64,
    /// What the resolver still has to be asked; the last comes first.
    pending: Vec<(Side, Question)>,
    value_bytes_max: usize,
}

/// What the validator is shown. Only one of the level `stored` gets beyond the first.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Stage {
    Write,
    Delete(SideEffect),
    /// The new value beside itself. Fuel grows with the input, so a large previous value can pay for a new one that would exhaust
    /// every later call.
    Echo,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Side {
    Previous,
    Next,
}

impl Review {
    /// A client's write to a key with these live values, in canonical order. For an operation, and for a validator of the level `stored`,
    /// `next` is what will be stored. None without a validator.
    pub fn of_client(
        request: &PutRequest,
        mut next: Version,
        live: &[Version],
        properties: &Properties,
    ) -> Option<Box<Self>> {
        let (action, states) = match request.terms.kind {
            WriteKind::Operation => (WriteAction::Apply, vec![next.clone()]),
            WriteKind::Version if next.is_tombstone() => (WriteAction::Delete, Vec::new()),
            WriteKind::Version if properties.sees_outcomes() => {
                (WriteAction::Put, vec![next.clone()])
            }
            // A put to a typed key is merged into its state.
            WriteKind::Version => (WriteAction::Put, [live, &[next.clone()]].concat()),
        };
        let side_effects = SideEffects::new(request, &next, live, properties);
        if action == WriteAction::Delete {
            next.content = Content::Value(Bytes::new());
        }
        let operation = request.version.bytes();
        let write = ReviewedWrite {
            caller: request.terms.caller.clone(),
            operation: operation.filter(|_| action == WriteAction::Apply).cloned(),
            ..ReviewedWrite::new(action, next)
        };
        let mut review = Self::new(&request.key, write, states, properties)?;
        review.side_effects = side_effects;
        if properties.sees_writes() {
            review.show_previous(live, properties);
        }
        Some(review)
    }

    /// A write to a bucket that merges edits, given what a get shows before and after. None without a validator.
    pub fn of_document(
        request: &PutRequest,
        next: &Version,
        previous: &[Version],
        has_hidden_change: bool,
        properties: &Properties,
    ) -> Option<Self> {
        properties.validator.as_ref()?;
        let mut write = if next.is_tombstone() {
            ReviewedWrite::new(
                WriteAction::Delete,
                Version::value(Bytes::new(), next.written_at_ms),
            )
        } else {
            ReviewedWrite::new(WriteAction::Put, next.clone())
        };
        write.caller = request.terms.caller.clone();
        let mut review = *Self::new(&request.key, write, Vec::new(), properties)?;
        review.side_effects = SideEffects::new(request, next, previous, properties);
        if has_hidden_change && properties.checks_unseen() && !request.terms.is_admin {
            review.side_effects.note_hidden_edit();
        }
        if properties.sees_writes() {
            review.previous = previous.to_vec();
        }
        Some(review)
    }

    /// The result of a merge. None without a validator.
    pub fn of_merge(key: &Key, merged: &Version, properties: &Properties) -> Option<Box<Self>> {
        let write = ReviewedWrite::new(WriteAction::Merge, merged.clone());
        Self::new(key, write, vec![merged.clone()], properties)
    }

    /// What to ask now.
    pub fn question(&self) -> Box<Question> {
        if let Some((_, question)) = self.pending.last() {
            return Box::new(question.clone());
        }
        let ask = if self.sees_writes {
            Ask::Review(self.shown_write())
        } else {
            Ask::Validate(self.write.next.clone())
        };
        Box::new(Question {
            key: self.key.clone(),
            binding: self.validator.clone(),
            ask,
        })
    }

    /// Returns the answer that decides; none if there is another question.
    pub fn on_answer(&mut self, answer: Answer) -> Option<Answer> {
        let Some((side, question)) = self.pending.pop() else {
            return self.on_verdict(answer);
        };
        match (question.ask, answer) {
            // A short deadline must not decide what counts as the previous value.
            (_, Answer::Failed(failure)) if !failure.is_deterministic() => {
                return Some(Answer::Failed(failure));
            }
            (Ask::Resolve(siblings), answer) if side == Side::Next => {
                let verdict = believe(answer, &question.binding, &siblings, self.value_bytes_max);
                if matches!(verdict, Verdict::One { .. }) {
                    return self.on_verdict(Answer::Judged {
                        judgement: Judgement::Accepted,
                        fuel: 0,
                    });
                }
            }
            (Ask::Resolve(siblings), answer) => {
                let verdict = believe(answer, &question.binding, &siblings, self.value_bytes_max);
                if let Verdict::One { version, .. } = verdict {
                    self.previous = vec![version];
                }
                self.upgrade_previous();
            }
            // A value that cannot be upgraded is shown as it is, so that it can be replaced.
            (Ask::Upgrade { .. }, answer) => {
                if let Answer::Viewed {
                    view: Ok(current), ..
                } = answer
                    && let Some(previous) = self.previous.last_mut()
                {
                    previous.content = Content::Value(current.value);
                }
            }
            (
                Ask::Apply { siblings, .. },
                Answer::Applied {
                    view: Some(view), ..
                },
            ) => match side {
                Side::Previous => {
                    self.previous = vec![Version {
                        content_type: view.content_type,
                        ..merged_version(view.value, &siblings)
                    }]
                }
                Side::Next => {
                    self.write.next.content = Content::Value(view.value);
                    self.write.next.content_type = view.content_type;
                }
            },
            (_, failure) => return Some(failure),
        }
        None
    }

    fn shown_write(&self) -> Box<ReviewedWrite> {
        let mut write = Box::new(self.write.clone());
        write.previous = self.previous().cloned();
        if self.stage == Stage::Echo {
            write.action = WriteAction::Put;
            write.operation = None;
            write.previous = Some(write.next.clone());
            write.next.metadata.clear(); // It would buy fuel too.
        } else if let Stage::Delete(effect) = self.stage {
            if effect == SideEffect::NamedExpiry {
                write.previous = Some(write.next.clone());
            }
            write.action = WriteAction::Delete;
            write.operation = None;
            write.next = Version::value(Bytes::new(), write.next.written_at_ms);
        }
        write
    }

    fn on_verdict(&mut self, answer: Answer) -> Option<Answer> {
        let Answer::Judged {
            mut judgement,
            fuel,
        } = answer
        else {
            return Some(answer);
        };
        match (self.stage, &mut judgement) {
            // A quarter is left for the next write's own changes.
            (Stage::Echo, _) if fuel > self.question().allowance().fuel / 4 * 3 => {
                judgement = Judgement::Refused {
                    code: "too-costly".to_owned(),
                    message: "later writes could not be judged beside this value; make it simpler, or raise the validator's fuel".to_owned(),
                };
            }
            (Stage::Echo, _) => judgement = Judgement::Accepted,
            (Stage::Delete(effect), Judgement::Refused { message, .. }) => {
                message.insert_str(0, effect.explanation())
            }
            (_, Judgement::Accepted) if self.advance(fuel) => return None,
            _ => {}
        }
        Some(Answer::Judged { judgement, fuel })
    }

    /// Goes on after an acceptance. Returns whether there is another question.
    fn advance(&mut self, fuel: u64) -> bool {
        self.fuel = self.fuel.max(fuel);
        if self.stage == Stage::Write {
            self.deletes = self.side_effects.between(self.previous(), &self.write.next);
        }
        if let Some(effect) = self.deletes.pop() {
            self.stage = Stage::Delete(effect);
            return effect != SideEffect::OtherKind || self.try_merge() || self.advance(0);
        }
        self.stage = Stage::Write;
        self.previous.pop();
        if !self.previous.is_empty() {
            self.upgrade_previous();
            return true;
        }
        // Reading the value twice costs at most twice as much, so a cheap write needs no echo.
        self.stage = Stage::Echo;
        self.sees_outcomes
            && matches!(self.write.action, WriteAction::Put | WriteAction::Apply)
            && self.fuel > self.question().allowance().fuel / 3
    }

    fn previous(&self) -> Option<&Version> {
        self.previous.last().filter(|it| !it.is_tombstone())
    }

    /// Asks whether the new value would merge with a put of the previous one. Returns false without a resolver.
    fn try_merge(&mut self) -> bool {
        let both = self.previous().into_iter().chain([&self.write.next]);
        let siblings = Siblings::new(canonical(
            both.map(|value| Version {
                lineage: None,
                ..value.clone()
            })
            .collect(),
        ));
        let Some((binding, siblings)) = self.upgrader.clone().zip(siblings) else {
            return false;
        };
        let question = Question {
            key: self.key.clone(),
            binding,
            ask: Ask::Resolve(siblings),
        };
        self.pending.push((Side::Next, question));
        true
    }

    /// Has the previous value that is judged next brought into the current format.
    fn upgrade_previous(&mut self) {
        if let Some((binding, value)) = self.upgrader.clone().zip(self.previous().cloned()) {
            let question = Question {
                key: self.key.clone(),
                binding,
                ask: Ask::Upgrade {
                    value: Box::new(value),
                    must_merge: false,
                },
            };
            self.pending.push((Side::Previous, question));
        }
    }

    fn new(
        key: &Key,
        write: ReviewedWrite,
        states: Vec<Version>,
        properties: &Properties,
    ) -> Option<Box<Self>> {
        let mut review = Box::new(Self {
            key: key.clone(),
            validator: properties.validator.clone()?,
            sees_writes: properties.sees_writes(),
            sees_outcomes: properties.sees_outcomes(),
            write: ReviewedWrite {
                is_document: properties.has_documents(),
                checks_unseen: properties.checks_unseen(),
                ..write
            },
            previous: Vec::new(),
            stage: Stage::Write,
            side_effects: SideEffects::default(),
            deletes: Vec::new(),
            upgrader: properties.upgrader().cloned(),
            fuel: 0,
            pending: Vec::new(),
            value_bytes_max: properties.value_bytes_max,
        });
        if properties.sees_views() && !states.is_empty() {
            review.ask_resolver(Side::Next, view_of(canonical(states)), properties);
        }
        Some(review)
    }

    fn show_previous(&mut self, live: &[Version], properties: &Properties) {
        self.previous = live.to_vec();
        if !properties.sees_outcomes() {
            self.previous.dedup_by(|a, b| a.content == b.content);
        }
        if properties.sees_views() && !live.is_empty() {
            self.ask_resolver(Side::Previous, view_of(live.to_vec()), properties);
        } else if properties.policy == Policy::LastWriteWins {
            self.previous = Vec::from_iter(last_write_wins(live, self.write.next.written_at_ms));
        } else if properties.paused().is_none()
            && let Some(siblings) = Siblings::new(live.to_vec())
        {
            self.ask_resolver(Side::Previous, Ask::Resolve(siblings), properties);
        } else {
            self.upgrade_previous();
        }
    }

    fn ask_resolver(&mut self, side: Side, ask: Ask, properties: &Properties) {
        if let Some(binding) = properties.policy.resolver() {
            let question = Question {
                key: self.key.clone(),
                binding: binding.clone(),
                ask,
            };
            self.pending.push((side, question));
        }
    }
}

fn view_of(siblings: Vec<Version>) -> Ask {
    Ask::Apply {
        siblings,
        operations: Vec::new(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::bucket::{ValidatorMode, ValidatorSight};
    use crate::causality::context::Context;
    use crate::causality::dot::{Actor, Incarnation};
    use crate::causality::object::Object;
    use crate::coordinator::put::preparation::Preparation;
    use crate::coordinator::put::receipts::RecentReceipts;
    use crate::coordinator::put::step::{ClientWrite, LocalCopy, PutOrigin, PutStep};
    use crate::names::{BucketName, ClientId, Digest, Millis, NodeId, Now};
    use crate::previous_release::PreviousRelease;
    use crate::reconcile::answer::Resolution;

    /// The resolver's answer about the previous value lacks the client's value, which would be lost.
    #[test]
    fn late_answer_about_the_previous_value_is_not_taken_for_the_merge() {
        let properties = Properties {
            policy: Policy::Resolver(Binding::new(Digest([1; 32]))),
            merge_on_put: true,
            validator: Some(Binding::new(Digest([2; 32]))),
            validator_sight: ValidatorSight::Writes,
            previous_release: PreviousRelease::new([10].into_iter()),
            validator_mode: ValidatorMode::Warn,
            ..Properties::default()
        };
        let key = Key::new(BucketName::new("b").unwrap(), "k".into()).unwrap();
        let write = ClientWrite {
            origin: PutOrigin::Client(ClientId(0)),
            request: PutRequest::new(key, Context::default(), Version::value("new", 0)),
            deadline: Millis(1_000),
        };
        let mut object = Object::default();
        for (number, value) in [(1, "a"), (2, "b")] {
            let actor = Actor {
                incarnation: Incarnation(number),
                epoch: 1,
            };
            object.event(actor, Version::value(value, 1));
        }
        let mut put = Preparation::new(write, properties, NodeId::new("n").unwrap(), 2);
        put.begin();
        let first = put.on_local(LocalCopy {
            retained: &[],
            object: &object,
            recent: &RecentReceipts::default(),
            backings: &Default::default(),
            now: Now {
                monotonic: Millis(0),
                wall_ms: 2,
            },
        });
        assert!(matches!(first, PutStep::Ask(question) if matches!(question.ask, Ask::Resolve(_))));
        let last = match put.on_timer() {
            PutStep::Ask(_) => put.on_answer(Answer::Resolved {
                resolution: Resolution::Merged("a+b".into()),
                fuel: 1,
            }),
            step => step,
        };
        let PutStep::Store(stored) = last else {
            panic!("{last:?}");
        };
        assert_eq!(stored.version.bytes(), Some(&Bytes::from("new")));
        assert!(stored.context.is_empty());
    }
}
