//! One page of a scan: reads rounds of keys, and shows each key as a get would, until the page is full or its budget is spent.
//!
//! Not in the paper. Nothing is kept between two pages, and nothing is written.
//!
//! Invariant: a page has examined every key up to the one that it names as its end, and it names one only after it has examined
//! at least one. So pages neither overlap nor leave anything out, and a scan always advances.

pub mod query;
pub mod round;

use super::guest_deadline::{out_of_time, read_by};
use super::request::{GetError, ReadOptions};
use super::shown::{PolicyStep, ShownValues};
use crate::bucket::Properties;
use crate::causality::object::Object;
use crate::causality::version::Version;
use crate::limits::scans::{
    SCAN_EXAMINED_BYTES, SCAN_EXAMINED_KEYS, SCAN_PAGE_BYTES, SCAN_PAGE_FUEL, SCAN_ROUND_KEYS_MAX,
    SCAN_ROUNDS_MAX,
};
use crate::names::{BucketName, Key, Millis, NodeId, Now};
use crate::reconcile::answer::Answer;
use crate::reconcile::question::{Ask, Question};
use crate::reconcile::siblings::Siblings;
use crate::replica::key_span::ScanSpan;
use crate::ring::partition::{PartitionId, Partitions, Token};
use bytes::Bytes;
use round::{RoundKeys, ScanRound};

/// What one actor adds to a context at most.
const ACTOR_BYTES: usize = 28;

/// A client's request for one page.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ScanRequest {
    pub bucket: BucketName,
    /// Without the keys of earlier pages.
    pub span: ScanSpan,
    pub items_max: usize,
    pub options: ReadOptions,
}

impl ScanRequest {
    /// The partition that has all keys of the span, if they are in one collection of the bucket with this stored name.
    pub fn partition(&self, stored: &BucketName, partitions: Partitions) -> Option<PartitionId> {
        let prefix = self.span.collection(stored.separator()?)?;
        let key = Key::new(stored.clone(), prefix).ok()?;
        Some(partitions.of(Token::of(&key)))
    }
}

/// The keys of a page that have a value.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct ScannedPage {
    pub items: Vec<ScannedKey>,
    /// The next page goes on after this key; none: this is the last page.
    pub resume_after: Option<Bytes>,
    /// A partition lacked its quorum, so keys may be missing or stale.
    pub is_partial: bool,
}

/// One item of a page.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ScannedKey {
    pub key: Bytes,
    pub shown: ShownValues,
    /// All versions that went in; its context is the one for the put that follows.
    pub object: Object,
}

/// What the router has to do next.
#[derive(Debug)]
pub enum ScanStep {
    Wait,
    /// Make a round of this plan, then call `on_round_opened`.
    Read(RoundPlan),
    /// Ask the resolver until then, then call `on_resolved`.
    Resolve(Box<Question>, Millis),
    End(Result<Box<ScannedPage>, GetError>),
}

/// What the next round is to read.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct RoundPlan {
    pub keys: usize,
    /// Replicas were seen to differ, so all of them are to send their objects.
    pub needs_objects: bool,
}

#[derive(Debug)]
enum ScanPhase {
    /// Between two steps.
    Showing,
    Reading(ScanRound),
    /// The resolver has the siblings of the first key that is not examined.
    Resolving {
        siblings: Siblings,
        /// When it was asked, and until when it is waited for.
        slice: (Millis, Millis),
    },
    /// The next key cannot be shown.
    Failed(GetError),
}

/// What a page has used.
#[derive(Debug, Default)]
struct PageCost {
    rounds: usize,
    examined_keys: usize,
    examined_bytes: usize,
    item_bytes: usize,
    fuel: u64,
}

/// A page in flight.
#[derive(Debug)]
pub struct ScanCoordinator {
    request: ScanRequest,
    properties: Properties,
    /// When it began: what had expired then is not shown.
    wall_ms: u64,
    deadline: Millis,
    /// A page that has made progress ends then, so that it reaches its client in time.
    page_by: Millis,
    phase: ScanPhase,
    /// Read and not yet examined.
    found: RoundKeys,
    plan: RoundPlan,
    page: ScannedPage,
    cost: PageCost,
}

impl ScanCoordinator {
    /// The request must name its bucket by the stored name.
    pub fn new(request: ScanRequest, properties: Properties, now: Now, deadline: Millis) -> Self {
        Self {
            found: RoundKeys {
                is_last: request.span.is_empty(),
                ..RoundKeys::default()
            },
            plan: RoundPlan {
                keys: request.items_max,
                needs_objects: false,
            },
            request,
            properties,
            wall_ms: now.wall_ms,
            deadline,
            page_by: now.monotonic.after(deadline.since(now.monotonic) / 2),
            phase: ScanPhase::Showing,
            page: ScannedPage::default(),
            cost: PageCost::default(),
        }
    }

    pub fn request(&self) -> &ScanRequest {
        &self.request
    }

    pub fn deadline(&self) -> Millis {
        self.deadline
    }

    pub fn plan(&self) -> RoundPlan {
        self.plan
    }

    /// The keys that the page has not examined.
    pub fn rest(&self) -> ScanSpan {
        let mut span = self.request.span.clone();
        if let Some(last) = &self.page.resume_after {
            span.skip_through(last);
        }
        span
    }

    /// The round in flight, if there is one. Call `advance` after giving it an input.
    pub fn round(&mut self) -> Option<&mut ScanRound> {
        match &mut self.phase {
            ScanPhase::Reading(round) => Some(round),
            ScanPhase::Showing | ScanPhase::Resolving { .. } | ScanPhase::Failed(_) => None,
        }
    }

    pub fn on_round_opened(&mut self, round: ScanRound) {
        self.cost.rounds += 1;
        self.phase = ScanPhase::Reading(round);
    }

    /// The bytes that it holds, roughly.
    pub fn held_bytes(&self) -> usize {
        let unexamined = match &self.phase {
            ScanPhase::Reading(round) => round.received_bytes(),
            ScanPhase::Showing | ScanPhase::Resolving { .. } | ScanPhase::Failed(_) => {
                let objects = self.found.objects.iter();
                objects.map(|(key, object)| item_bytes(key, object)).sum()
            }
        };
        self.cost.item_bytes + unexamined
    }

    /// Goes on until it needs something from outside.
    pub fn advance(&mut self, now: Millis) -> ScanStep {
        match &mut self.phase {
            ScanPhase::Showing => {}
            ScanPhase::Resolving { .. } => return ScanStep::Wait,
            ScanPhase::Failed(error) => {
                let error = error.clone();
                return self.fail(error);
            }
            ScanPhase::Reading(round) => match round.take_outcome() {
                None => return ScanStep::Wait,
                Some(Err(error)) => return self.fail(error),
                Some(Ok(found)) => {
                    self.plan.needs_objects |= found.needs_objects;
                    self.page.is_partial |= found.is_partial;
                    self.found = found;
                    self.phase = ScanPhase::Showing;
                }
            },
        }
        while let Some((key, object)) = self.found.objects.front() {
            let bytes = self.cost.item_bytes + item_bytes(key, object);
            let is_too_large = bytes > SCAN_PAGE_BYTES && !self.page.items.is_empty();
            if is_too_large || self.is_full() {
                return self.end();
            }
            match PolicyStep::new(object, &self.properties, self.wall_ms) {
                PolicyStep::Show(shown) => self.examine(shown),
                PolicyStep::Resolve(..) if self.is_late(now) => return self.end(),
                PolicyStep::Resolve(binding, siblings) => {
                    let Ok(key) = Key::new(self.request.bucket.clone(), key.clone()) else {
                        return self.fail(GetError::NoAnswer); // No put can have written this key.
                    };
                    let until = read_by(now, self.deadline, binding, &siblings);
                    let question = Question {
                        key,
                        binding: binding.clone(),
                        ask: Ask::Resolve(siblings.clone()),
                    };
                    let slice = (now, until);
                    self.phase = ScanPhase::Resolving { siblings, slice };
                    return ScanStep::Resolve(Box::new(question), until);
                }
            }
        }
        if self.found.is_last {
            self.page.resume_after = None;
            return self.end();
        }
        if self.is_full() || self.is_late(now) || (self.has_progress() && self.is_spent()) {
            return self.end();
        }
        // The more keys turn out to be deleted, the more the next round reads.
        let wanted = self.request.items_max - self.page.items.len();
        let deleted = self.cost.examined_keys - self.page.items.len();
        self.plan.keys = (wanted + 4 * deleted).min(SCAN_ROUND_KEYS_MAX);
        ScanStep::Read(self.plan)
    }

    pub fn on_resolved(&mut self, answer: Answer) {
        let ScanPhase::Resolving { siblings, .. } = &self.phase else {
            return;
        };
        let Some(binding) = self.properties.policy.resolver() else {
            return;
        };
        // A call that failed may have used all its fuel.
        let fuel = match &answer {
            Answer::Resolved { fuel, .. } => *fuel,
            _ => binding.fuel,
        };
        self.cost.fuel = self.cost.fuel.saturating_add(fuel);
        match ShownValues::read(answer, binding, siblings, &self.properties) {
            Ok(shown) => self.examine(shown),
            Err(error) => self.phase = ScanPhase::Failed(error),
        }
    }

    /// When `on_timer` is due.
    pub fn wakes_at(&self) -> Millis {
        let own = match &self.phase {
            ScanPhase::Showing | ScanPhase::Failed(_) => None,
            ScanPhase::Reading(round) => round.wakes_at(),
            ScanPhase::Resolving { slice, .. } => Some(slice.1),
        };
        let end = if self.has_progress() {
            self.page_by
        } else {
            self.deadline
        };
        own.map_or(end, |own| own.min(end))
    }

    /// Handles the end of any wait. Also returns the nodes that did not answer in time.
    pub fn on_timer(&mut self, now: Millis) -> (ScanStep, Vec<NodeId>) {
        if self.is_late(now) {
            return (self.end(), Vec::new());
        }
        let outcome = match &mut self.phase {
            ScanPhase::Reading(round) if now >= self.deadline => Err(round.deadline_error()),
            ScanPhase::Reading(round) => round.on_timer(now),
            ScanPhase::Resolving { slice, .. } => {
                if let Some(binding) = self.properties.policy.resolver() {
                    let failure = out_of_time(binding, *slice);
                    self.on_resolved(Answer::Failed(failure));
                }
                Ok(Vec::new())
            }
            ScanPhase::Showing | ScanPhase::Failed(_) => Ok(Vec::new()),
        };
        match outcome {
            Ok(silent) => (self.advance(now), silent),
            Err(error) => (self.fail(error), Vec::new()),
        }
    }

    /// Ends the page with the keys examined so far, if there are any. The next page meets the error again if it persists.
    pub fn fail(&mut self, error: GetError) -> ScanStep {
        if self.has_progress() {
            self.end()
        } else {
            ScanStep::End(Err(error))
        }
    }

    /// Moves past the first key that is not examined.
    fn examine(&mut self, shown: ShownValues) {
        self.phase = ScanPhase::Showing;
        let Some((key, object)) = self.found.objects.pop_front() else {
            return;
        };
        let bytes = item_bytes(&key, &object);
        self.cost.examined_keys += 1;
        self.cost.examined_bytes += bytes;
        self.page.resume_after = Some(key.clone());
        if !shown.versions.is_empty() {
            // A resolver may return more than it was given.
            let shown_bytes: usize = shown.versions.iter().map(Version::size_bytes).sum();
            self.cost.item_bytes += bytes.max(shown_bytes);
            self.page.items.push(ScannedKey { key, shown, object });
        }
    }

    fn has_progress(&self) -> bool {
        self.page.resume_after.is_some()
    }

    fn is_full(&self) -> bool {
        self.page.items.len() >= self.request.items_max || self.cost.fuel >= SCAN_PAGE_FUEL
    }

    fn is_spent(&self) -> bool {
        self.cost.rounds >= SCAN_ROUNDS_MAX
            || self.cost.examined_keys >= SCAN_EXAMINED_KEYS
            || self.cost.examined_bytes >= SCAN_EXAMINED_BYTES
    }

    fn is_late(&self, now: Millis) -> bool {
        self.has_progress() && now >= self.page_by
    }

    fn end(&mut self) -> ScanStep {
        ScanStep::End(Ok(Box::new(std::mem::take(&mut self.page))))
    }
}

/// What a key adds to a page, roughly: itself, its values and its context.
fn item_bytes(key: &Bytes, object: &Object) -> usize {
    key.len() + object.size_bytes() + object.actors() * ACTOR_BYTES
}
