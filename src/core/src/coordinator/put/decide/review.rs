//! Asks a bucket's validator about a write, after working out what that validator wants to see.
//!
//! The previous and the next value are those that a get would show, so the bucket's resolver may be asked first.
//!
//! Invariant: a write is accepted only if it was accepted beside each previous value.

use super::guests::PluginCalls;
use super::side_effect::{SideEffect, SideEffects};
use super::verdicts::{check_available, enforce, refusal, unvalidated};
use crate::bucket::{Binding, Policy, Properties};
use crate::causality::version::{Content, Version};
use crate::coordinator::request::{PutError, PutRequest, WriteKind};
use crate::reconcile::answer::{Answer, Judgement};
use crate::reconcile::question::{Ask, Question, canonical};
use crate::reconcile::review::{ReviewedWrite, WriteAction};
use crate::reconcile::siblings::Siblings;
use crate::reconcile::update::StateView;
use crate::reconcile::verdict::{Verdict, check_resolution, last_write_wins, merged_version};
use bytes::Bytes;

/// One outcome of a write, for the validator to judge.
pub struct Review {
    validator: Binding,
    write: ReviewedWrite,
    previous: Previous,
    /// In a typed bucket, the states whose view is the next value.
    states: Vec<Version>,
    /// The live values that the write leaves beside its own.
    staying: Vec<Version>,
    side_effects: SideEffects,
}

enum Previous {
    /// The key's live values, in canonical order.
    Stored(Vec<Version>),
    /// What a get shows of them.
    Shown(Vec<Version>),
}

/// Fails unless the validator accepts all these outcomes, or only warns. The last is judged first.
pub async fn judge(
    reviews: impl IntoIterator<Item = Review, IntoIter: DoubleEndedIterator + Send>,
    guests: &PluginCalls,
) -> Result<(), PutError> {
    for review in reviews.into_iter().rev() {
        // Few writes have a validator, and the others should not pay for the size of this future.
        if let Err(error) = Box::pin(review.run(guests)).await {
            return enforce(error, guests);
        }
    }
    Ok(())
}

impl Review {
    /// A client's write to a key with these live values, in canonical order. For an operation, and for a validator of the level `stored`,
    /// `next` is what will be stored. None without a validator.
    pub fn of_client(
        request: &PutRequest,
        next: Version,
        live: &[Version],
        bucket: &Properties,
    ) -> Option<Self> {
        let mut review = Self::of_caller(request, &next, live, bucket)?;
        review.previous = Previous::Stored(live.to_vec());
        if request.terms.kind == WriteKind::Operation {
            review.write.action = WriteAction::Apply;
            review.write.operation = request.version.bytes().cloned();
        } else if next.is_tombstone() {
            review.write.next = Version {
                content: Content::Value(Bytes::new()),
                ..next
            };
            return Some(review);
        } else if !bucket.sees_outcomes() {
            // A put to a typed key is merged into its state.
            review.states = live.to_vec();
        }
        review.states.push(next);
        Some(review)
    }

    /// A write to a bucket that merges edits, given what a get shows before and after. None without a validator.
    pub fn of_document(
        request: &PutRequest,
        next: &Version,
        previous: &[Version],
        is_crowding: bool,
        bucket: &Properties,
    ) -> Option<Self> {
        let mut review = Self::of_caller(request, next, previous, bucket)?;
        review.previous = Previous::Shown(previous.to_vec());
        if is_crowding && bucket.checks_unseen() && !request.terms.is_admin {
            review.side_effects.note_crowding();
        }
        Some(review)
    }

    /// The result of a merge. None without a validator, and for a tombstone.
    pub fn of_merge(merged: &Version, bucket: &Properties) -> Option<Self> {
        merged.bytes()?;
        let mut review = Self::new(WriteAction::Merge, merged.clone(), bucket)?;
        review.states.push(merged.clone());
        Some(review)
    }

    /// The same write, if it does not replace these values.
    pub fn beside(self, staying: Vec<Version>) -> Self {
        Self { staying, ..self }
    }

    fn of_caller(
        request: &PutRequest,
        next: &Version,
        previous: &[Version],
        bucket: &Properties,
    ) -> Option<Self> {
        let mut review = if next.is_tombstone() {
            Self::new(WriteAction::Delete, nothing(next), bucket)?
        } else {
            Self::new(WriteAction::Put, next.clone(), bucket)?
        };
        review.write.caller = request.terms.caller.clone();
        review.side_effects = SideEffects::new(request, next, previous, bucket);
        Some(review)
    }

    fn new(action: WriteAction, next: Version, bucket: &Properties) -> Option<Self> {
        Some(Self {
            validator: bucket.validator.clone()?,
            write: ReviewedWrite {
                is_document: bucket.has_documents(),
                checks_unseen: bucket.checks_unseen(),
                ..ReviewedWrite::new(action, next)
            },
            previous: Previous::Shown(Vec::new()),
            states: Vec::new(),
            staying: Vec::new(),
            side_effects: SideEffects::default(),
        })
    }

    async fn run(mut self, guests: &PluginCalls) -> Result<(), PutError> {
        let bucket = &*guests.bucket;
        let mut previous = self.previous(guests).await?;
        self.add_staying(guests).await?;
        let states = canonical(std::mem::take(&mut self.states));
        if let Some(view) = view_of(&states, guests).await? {
            self.write.next.content = Content::Value(view.value);
            self.write.next.content_type = view.content_type;
        }
        let mut fuel = 0;
        loop {
            let before = previous.pop().filter(|it| !it.is_tombstone());
            fuel = fuel.max(self.judge_beside(before, guests).await?);
            let Some(next) = previous.last_mut() else {
                break;
            };
            upgrade(next, guests).await?;
        }
        if bucket.sees_outcomes()
            && matches!(self.write.action, WriteAction::Put | WriteAction::Apply)
        {
            self.check_cost(fuel, guests).await?;
        }
        Ok(())
    }

    /// A get will merge a put with the values that it leaves, if the bucket can.
    async fn add_staying(&mut self, guests: &PluginCalls) -> Result<(), PutError> {
        let bucket = &*guests.bucket;
        let mut values = std::mem::take(&mut self.staying);
        if values.is_empty() || self.write.action == WriteAction::Delete {
            return Ok(());
        }
        if bucket.is_typed() {
            self.states.append(&mut values);
            return Ok(());
        }
        values.push(self.write.next.clone());
        if let Some(merged) = merge(canonical(values), running_resolver(bucket), guests).await? {
            self.write.next.content = merged.content;
        }
        Ok(())
    }

    /// The values that the write is judged beside. The last is in the current format.
    async fn previous(&mut self, guests: &PluginCalls) -> Result<Vec<Version>, PutError> {
        let bucket = &*guests.bucket;
        let live = match std::mem::replace(&mut self.previous, Previous::Shown(Vec::new())) {
            _ if !bucket.sees_writes() => return Ok(Vec::new()),
            Previous::Shown(shown) => return Ok(shown),
            Previous::Stored(live) => live,
        };
        if let Some(view) = view_of(&live, guests).await? {
            return Ok(vec![Version {
                content_type: view.content_type,
                ..merged_version(view.value, &live)
            }]);
        }
        if bucket.policy == Policy::LastWriteWins {
            return Ok(Vec::from_iter(last_write_wins(
                &live,
                self.write.next.written_at_ms,
            )));
        }
        let merged = merge(live.clone(), running_resolver(bucket), guests).await?;
        let mut previous = merged.map_or(live, |merged| vec![merged]);
        if !bucket.sees_outcomes() {
            previous.dedup_by(|one, other| one.content == other.content);
        }
        if let Some(last) = previous.last_mut() {
            upgrade(last, guests).await?;
        }
        Ok(previous)
    }

    /// Judges the write, and each of its side effects as a delete. Returns the most fuel that one verdict has taken.
    async fn judge_beside(
        &self,
        previous: Option<Version>,
        guests: &PluginCalls,
    ) -> Result<u64, PutError> {
        let next = &self.write.next;
        let effects = self.side_effects.between(previous.as_ref(), next);
        let write = ReviewedWrite {
            previous,
            ..self.write.clone()
        };
        let mut fuel = self.accept(write.clone(), "", guests).await?;
        for effect in effects.into_iter().rev() {
            if effect == SideEffect::OtherKind && would_merge(&write, guests).await? {
                continue;
            }
            let mut delete = ReviewedWrite {
                action: WriteAction::Delete,
                operation: None,
                next: nothing(next),
                ..write.clone()
            };
            if effect == SideEffect::NamedExpiry {
                delete.previous = Some(next.clone());
            }
            fuel = fuel.max(self.accept(delete, effect.explanation(), guests).await?);
        }
        Ok(fuel)
    }

    /// Fuel grows with the input, so a large previous value can pay for a new one that would exhaust every later call. To find
    /// out, the validator is shown the new value beside itself.
    async fn check_cost(&self, spent: u64, guests: &PluginCalls) -> Result<(), PutError> {
        let mut echo = ReviewedWrite {
            action: WriteAction::Put,
            operation: None,
            previous: Some(self.write.next.clone()),
            ..self.write.clone()
        };
        echo.next.metadata.clear(); // It would buy fuel too.
        let question = self.question(echo, guests);
        let allowed = question.allowance().fuel;
        // Reading the value twice costs at most twice as much, so a cheap write needs no such call.
        if spent <= allowed / 3 {
            return Ok(());
        }
        // A quarter is left for the next write's own changes.
        match verdict(guests.put(question, true).await)? {
            (_, fuel) if fuel <= allowed / 4 * 3 => Ok(()),
            _ => Err(refusal(
                "too-costly",
                "later writes could not be judged beside this value; make it simpler, or raise the validator's fuel",
            )),
        }
    }

    /// Returns the fuel of an acceptance. A refusal's message starts with `preface`.
    async fn accept(
        &self,
        write: ReviewedWrite,
        preface: &str,
        guests: &PluginCalls,
    ) -> Result<u64, PutError> {
        match verdict(guests.put(self.question(write, guests), true).await)? {
            (Judgement::Accepted, fuel) => Ok(fuel),
            (Judgement::Refused { code, message }, _) => {
                Err(refusal(&code, &format!("{preface}{message}")))
            }
        }
    }

    fn question(&self, write: ReviewedWrite, guests: &PluginCalls) -> Question {
        let ask = if guests.bucket.sees_writes() {
            Ask::Review(Box::new(write))
        } else {
            Ask::Validate(write.next)
        };
        guests.question(&self.validator, ask)
    }
}

fn running_resolver(bucket: &Properties) -> Option<&Binding> {
    let resolver = bucket.policy.resolver();
    resolver.filter(|_| bucket.paused().is_none())
}

/// The next value of a delete.
fn nothing(write: &Version) -> Version {
    Version::value(Bytes::new(), write.written_at_ms)
}

fn verdict(answer: Answer) -> Result<(Judgement, u64), PutError> {
    match answer {
        Answer::Judged { judgement, fuel } => Ok((judgement, fuel)),
        other => Err(no_verdict(&other)),
    }
}

fn no_verdict(answer: &Answer) -> PutError {
    match answer {
        Answer::Failed(failure) => unvalidated(failure),
        _ => PutError::Unvalidated("a resolver answered instead".to_owned()),
    }
}

/// What a get would show of these states. None unless there are any, and the validator wants views.
async fn view_of(states: &[Version], guests: &PluginCalls) -> Result<Option<StateView>, PutError> {
    let bucket = &*guests.bucket;
    let is_wanted = bucket.sees_views() && !states.is_empty();
    let Some(resolver) = bucket.policy.resolver().filter(|_| is_wanted) else {
        return Ok(None);
    };
    let ask = Ask::Apply {
        siblings: states.to_vec(),
        operations: Vec::new(),
    };
    match guests.ask(resolver, ask).await {
        Answer::Applied {
            view: view @ Some(_),
            ..
        } => Ok(view),
        other => Err(no_verdict(&other)),
    }
}

/// The one value that the resolver makes of several. A short deadline must not decide that, so a late answer fails the write.
async fn merge(
    values: Vec<Version>,
    resolver: Option<&Binding>,
    guests: &PluginCalls,
) -> Result<Option<Version>, PutError> {
    let Some((resolver, siblings)) = resolver.zip(Siblings::new(values)) else {
        return Ok(None);
    };
    let answer = guests.ask(resolver, Ask::Resolve(siblings.clone())).await;
    check_available(&answer)?;
    match check_resolution(answer, resolver, &siblings, guests.bucket.value_bytes_max) {
        Verdict::One { version, .. } => Ok(Some(version)),
        Verdict::Siblings { .. } => Ok(None),
    }
}

/// Whether the new value would merge with a put of the previous one, or the bucket merges nothing anyway.
async fn would_merge(write: &ReviewedWrite, guests: &PluginCalls) -> Result<bool, PutError> {
    let both = write
        .previous
        .iter()
        .chain([&write.next])
        .map(|value| Version {
            lineage: None,
            ..value.clone()
        });
    let both = canonical(both.collect());
    let upgrader = guests.bucket.upgrader();
    Ok(upgrader.is_none() || both.len() < 2 || merge(both, upgrader, guests).await?.is_some())
}

/// Brings a previous value into the current format. One that cannot be upgraded is shown as it is, so that it can be replaced.
async fn upgrade(value: &mut Version, guests: &PluginCalls) -> Result<(), PutError> {
    let Some(upgrader) = guests.bucket.upgrader().filter(|_| !value.is_tombstone()) else {
        return Ok(());
    };
    let ask = Ask::Upgrade {
        value: Box::new(value.clone()),
        must_merge: false,
    };
    let answer = guests.ask(upgrader, ask).await;
    check_available(&answer)?;
    if let Answer::Viewed {
        view: Ok(current), ..
    } = answer
    {
        value.content = Content::Value(current.value);
    }
    Ok(())
}
