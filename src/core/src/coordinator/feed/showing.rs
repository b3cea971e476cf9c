//! Gives the keys of a page the values that a get would show, until its time or its fuel is spent.
//!
//! Invariant: the first key of a page is always dealt with, so no key blocks the feed.

use super::page::{FeedPage, FeedValue};
use crate::bucket::{Policy, Properties};
use crate::causality::object::Object;
use crate::causality::version::Version;
use crate::coordinator::guest_deadline::{judge_by, out_of_time};
use crate::coordinator::shown::{PolicyStep, ShownValues};
use crate::limits::scans::{GUEST_RETRIES_MAX, GUEST_RETRY_PAUSE_MS, SCAN_PAGE_FUEL};
use crate::names::{BucketName, Key, Millis, Now};
use crate::reconcile::answer::Answer;
use crate::reconcile::question::{Ask, Question};

/// A page whose objects have been read.
#[derive(Debug)]
pub struct PageShowing {
    page: FeedPage,
    bucket: BucketName,
    properties: Properties,
    wall_ms: u64,
    deadline: Millis,
    /// No further key is resolved from then on.
    page_by: Millis,
    fuel: u64,
    /// Once these have not helped, the rest of the page does without them.
    retries_left: usize,
    phase: ShowingPhase,
}

/// What the router has to do next.
#[derive(Debug)]
pub enum ShowingStep {
    /// Call `advance` again at this time.
    Wait(Millis),
    /// Ask the resolver until then, under a new request id.
    Resolve(Box<Question>, Millis),
    End,
}

#[derive(Debug)]
enum ShowingPhase {
    /// Goes on at this time.
    Ready(Millis),
    /// When the resolver was asked, and until when it is waited for.
    Asked(Millis, Millis),
    Answered(Box<Answer>),
}

impl PageShowing {
    /// A view merges what the resolver has left, so a page that `is_viewed` does not insist.
    pub(super) fn new(
        page: FeedPage,
        (bucket, properties): (BucketName, Properties),
        is_viewed: bool,
        now: Now,
        deadline: Millis,
    ) -> Self {
        Self {
            page,
            bucket,
            properties,
            wall_ms: now.wall_ms,
            deadline,
            page_by: now.monotonic.after(deadline.since(now.monotonic) / 2),
            fuel: 0,
            retries_left: if is_viewed { 0 } else { GUEST_RETRIES_MAX },
            phase: ShowingPhase::Ready(now.monotonic),
        }
    }

    pub fn finish(self) -> FeedPage {
        self.page
    }

    pub fn on_resolved(&mut self, answer: Answer) {
        if matches!(self.phase, ShowingPhase::Asked(..)) {
            self.phase = ShowingPhase::Answered(Box::new(answer));
        }
    }

    /// Goes on until it needs something from outside.
    pub fn advance(&mut self, now: Millis) -> ShowingStep {
        if let ShowingPhase::Ready(until) | ShowingPhase::Asked(_, until) = self.phase
            && now < until
        {
            return ShowingStep::Wait(until);
        }
        let FeedPage { parts, values, .. } = &mut self.page;
        let objects = parts.iter().flat_map(|part| &part.keys);
        for (key, object) in objects.skip(values.len()) {
            let value = |shown: ShownValues, error| FeedValue {
                stale_at_ms: stale_at_ms(object, &shown.versions, &self.properties, self.wall_ms),
                shown,
                error,
            };
            let (binding, siblings) = match PolicyStep::new(object, &self.properties, self.wall_ms)
            {
                PolicyStep::Show(shown) => {
                    values.push(value(shown, None));
                    continue;
                }
                PolicyStep::Resolve(binding, siblings) => (binding, siblings),
            };
            let answer = match std::mem::replace(&mut self.phase, ShowingPhase::Ready(now)) {
                ShowingPhase::Answered(answer) => *answer,
                ShowingPhase::Asked(at, until) => Answer::Failed(out_of_time(binding, (at, until))),
                ShowingPhase::Ready(_) => {
                    if !values.is_empty() && (self.fuel >= SCAN_PAGE_FUEL || now >= self.page_by) {
                        break;
                    }
                    let Ok(key) = Key::new(self.bucket.clone(), key.clone()) else {
                        break; // No put can have written this key.
                    };
                    let question = Question {
                        key,
                        binding: binding.clone(),
                        ask: Ask::Resolve(siblings),
                    };
                    let until = judge_by(now, self.deadline);
                    self.phase = ShowingPhase::Asked(now, until);
                    return ShowingStep::Resolve(Box::new(question), until);
                }
            };
            self.fuel = self.fuel.saturating_add(answer.fuel().unwrap_or(0));
            let error = match &answer {
                Answer::Failed(failure) if !failure.is_deterministic() => Some(failure.to_string()),
                _ => None,
            };
            if error.is_some() && self.retries_left > 0 {
                if !values.is_empty() {
                    break;
                }
                let again_at = now.after(GUEST_RETRY_PAUSE_MS);
                if again_at < self.page_by {
                    self.retries_left -= 1;
                    self.phase = ShowingPhase::Ready(again_at);
                    return ShowingStep::Wait(again_at);
                }
                self.retries_left = 0;
            }
            let shown = ShownValues::answered(answer, binding, &siblings, &self.properties);
            values.push(value(shown, error));
        }
        ShowingStep::End
    }
}

/// When an expiry makes the policy decide anew among the other siblings, which no write and no removal will report.
fn stale_at_ms(
    object: &Object,
    shown: &[Version],
    properties: &Properties,
    wall_ms: u64,
) -> Option<u64> {
    let object = properties.with_expiry(object);
    let expiries = || {
        object
            .live(wall_ms)
            .map(|version| version.expires_at_ms.unwrap_or(u64::MAX))
    };
    let first = match properties.policy {
        Policy::Siblings => None,
        Policy::LastWriteWins => shown.first()?.expires_at_ms,
        Policy::Resolver(_) => expiries().min(),
    }?;
    (first < expiries().max()? && properties.paused().is_none()).then_some(first)
}
