//! Shadow resolvers: called with the same inputs as the bound resolver and compared with it; their results are never applied.
//!
//! Runs after the client has its response, on idle workers.
//!
//! Invariant: a shadow's result leaves this module only in a report; the data kept is bounded.

pub mod replay;
pub(crate) mod rpc;

use bytes::Bytes;
use rejoin_core::bucket::activation::Shadow;
use rejoin_core::bucket::{Binding, BucketTable};
use rejoin_core::causality::version::{Content, Version};
use rejoin_core::limits::versions::{
    SHADOW_KEYS_MAX, SHADOW_READINGS_MAX, SHADOW_REPORTS_MAX, SHADOW_WAITING_MAX,
};
use rejoin_core::names::{BucketId, BucketName};
use rejoin_core::reconcile::answer::Answer;
use rejoin_core::reconcile::field_verdict::check_field_resolution;
use rejoin_core::reconcile::question::{Ask, Question};
use rejoin_core::reconcile::update::UpdateOutcome;
use rejoin_core::reconcile::verdict::Verdict;
use rejoin_edits::Layout;
use rejoin_sandbox::library::digest_of;
use rejoin_sandbox::workers::Workers;
use std::collections::{BTreeMap, VecDeque};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::{Duration, Instant};
use tokio::sync::Semaphore;

/// How the shadow of a bucket compares, on one node.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ShadowReport {
    pub binding: Binding,
    pub calls: u64,
    pub same: u64,
    pub different: u64,
    pub failed: u64,
    pub last_failure: String,
    pub dropped: u64,
    /// The results of both resolvers, by key.
    pub differences: BTreeMap<Bytes, (String, String)>,
    pub active: Readings,
    pub shadow: Readings,
}

/// The costs and results of one of the two resolvers.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct Readings {
    pub fuel: VecDeque<u64>,
    pub bytes: u64,
}

/// The reports of a node.
pub struct Shadows {
    /// No guest is asked and nothing is awaited while it is held.
    state: Mutex<ShadowState>,
    waiting: Semaphore,
}

#[derive(Default)]
struct ShadowState {
    buckets: Arc<BucketTable>,
    reports: BTreeMap<BucketId, ShadowReport>,
    /// The number of calls per bucket, used for sampling.
    asked: BTreeMap<BucketName, u64>,
}

/// A call that also goes to the shadow.
pub struct ShadowCall {
    question: Question,
    shadow: Binding,
    value_bytes_max: usize,
    layout: Option<Arc<Layout>>,
}

impl Default for Shadows {
    fn default() -> Self {
        Self {
            state: Mutex::default(),
            waiting: Semaphore::new(SHADOW_WAITING_MAX),
        }
    }
}

impl ShadowReport {
    pub(crate) fn new(binding: Binding) -> Self {
        Self {
            binding,
            calls: 0,
            same: 0,
            different: 0,
            failed: 0,
            last_failure: String::new(),
            dropped: 0,
            differences: BTreeMap::new(),
            active: Readings::default(),
            shadow: Readings::default(),
        }
    }

    /// Adds the answers of both resolvers to one call.
    pub(crate) fn compare(
        &mut self,
        question: &Question,
        active: Answer,
        shadow: Answer,
        value_bytes_max: usize,
        layout: Option<&Layout>,
    ) {
        match (active, shadow) {
            // A failure that depends on this node's load is not a comparable result.
            (Answer::Failed(failure), _) | (_, Answer::Failed(failure))
                if !failure.is_deterministic() =>
            {
                self.dropped += 1;
            }
            (_, Answer::Failed(failure)) => {
                self.failed += 1;
                self.last_failure = failure.to_string();
            }
            (_, Answer::Applied { outcomes, .. })
                if outcomes.iter().any(|outcome| failure_of(outcome).is_some()) =>
            {
                self.failed += 1;
                self.last_failure = outcomes.iter().filter_map(failure_of).take(1).collect();
            }
            (active, shadow) => {
                let verdict = |answer, binding| match &question.ask {
                    Ask::Resolve(siblings) => {
                        check_field_resolution(layout, answer, binding, siblings, value_bytes_max)
                    }
                    _ => viewed(answer),
                };
                let active = verdict(active, &question.binding);
                let shadow = verdict(shadow, &self.binding);
                self.note(question.key.bytes(), &active, &shadow);
            }
        }
    }

    fn note(&mut self, key: &Bytes, active: &Verdict, shadow: &Verdict) {
        self.calls += 1;
        self.active.note(active);
        self.shadow.note(shadow);
        let (left, right) = (shown(active), shown(shadow));
        if left == right {
            self.same += 1;
            return;
        }
        self.different += 1;
        if self.differences.len() < SHADOW_KEYS_MAX {
            self.differences.insert(key.clone(), (left, right));
        }
    }
}

impl Readings {
    fn note(&mut self, verdict: &Verdict) {
        let Verdict::One { version, fuel } = verdict else {
            return;
        };
        self.bytes += version.bytes().map_or(0, Bytes::len) as u64;
        self.fuel.push_back(*fuel);
        if self.fuel.len() > SHADOW_READINGS_MAX {
            self.fuel.pop_front();
        }
    }
}

fn failure_of(outcome: &UpdateOutcome) -> Option<String> {
    match outcome {
        UpdateOutcome::Failed(failure) => Some(failure.to_string()),
        _ => None,
    }
}

/// Operations are compared by the view that they leave, because two versions of a type may lay out their states differently.
fn viewed(answer: Answer) -> Verdict {
    match answer {
        Answer::Applied { view, fuel, .. } => Verdict::One {
            version: view.map_or(Version::tombstone(0), |view| Version::value(view.value, 0)),
            fuel,
        },
        _ => Verdict::Siblings {
            reason: String::new(),
        },
    }
}

/// The digest of the value that a verdict shows; which resolver picked it, and how it expressed that, is not a difference.
fn shown(verdict: &Verdict) -> String {
    match verdict {
        Verdict::Siblings { .. } => "siblings".to_owned(),
        Verdict::One {
            version: Version { content, .. },
            ..
        } => match content {
            Content::Value(bytes) => digest_of(bytes).to_string(),
            Content::Tombstone => "deleted".to_owned(),
        },
    }
}

impl Shadows {
    fn lock(&self) -> MutexGuard<'_, ShadowState> {
        self.state.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Updates the bucket table. A changed shadow starts a new report.
    pub fn learn(&self, buckets: &Arc<BucketTable>) {
        let mut state = self.lock();
        state.buckets = Arc::clone(buckets);
        let shadow = |name: &BucketName| buckets.get(name)?.activation.shadow.as_ref();
        state.reports.retain(|id, report| {
            // The report of a removed bucket goes with it.
            buckets.contains_key(id.stored())
                && shadow(id.stored()).is_none_or(|now| now.binding == report.binding)
        });
        state.asked.retain(|name, _| shadow(name).is_some());
    }

    /// Decides whether to call the shadow too, for the percentage of resolver calls that the bucket sets.
    pub fn sample(&self, question: &Question) -> Option<ShadowCall> {
        if !matches!(question.ask, Ask::Resolve(_) | Ask::Apply { .. }) {
            return None;
        }
        let mut state = self.lock();
        let properties = state.buckets.get(question.key.bucket())?;
        let Shadow { binding, percent } = properties.activation.shadow.clone()?;
        let value_bytes_max = properties.value_bytes_max;
        let layout = properties.shared_layout().cloned();
        let bound = properties.policy.resolver()?;
        let mut used = question.binding.clone();
        if let Ask::Apply { .. } = question.ask {
            // The coordinator lowers this limit to the bucket's limit of a value.
            used.limits.output_bytes = bound.limits.output_bytes;
        }
        if *bound != used {
            return None; // The call began before the bucket changed.
        }
        let asked = state
            .asked
            .entry(question.key.bucket().clone())
            .or_default();
        *asked += 1;
        let share = |count: u64| count * u64::from(percent) / 100;
        (share(*asked) > share(*asked - 1)).then(|| ShadowCall {
            question: question.clone(),
            shadow: binding,
            value_bytes_max,
            layout,
        })
    }

    /// Calls the shadow if a worker is idle, and records how it compares.
    pub async fn compare(&self, tried: ShadowCall, said: Answer, workers: &Workers) {
        let ShadowCall {
            question,
            shadow,
            value_bytes_max,
            layout,
        } = tried;
        let Ok(_waiting) = self.waiting.try_acquire() else {
            return self.note(&question, &shadow, |report| report.dropped += 1);
        };
        if workers.status().waiting > 0 {
            return self.note(&question, &shadow, |report| report.dropped += 1);
        }
        let mut asked = Question {
            binding: shadow.clone(),
            ..question.clone()
        };
        if let Ask::Apply { .. } = asked.ask {
            asked.binding.limits.output_bytes = shadow
                .limits
                .output_bytes
                .min(question.binding.limits.output_bytes);
        }
        let deadline = Instant::now() + Duration::from_millis(2 * asked.allowance().wall_ms);
        let answer = workers.ask(asked, Some(deadline)).await.answer;
        self.note(&question, &shadow, |report| {
            report.compare(&question, said, answer, value_bytes_max, layout.as_deref());
        });
    }

    fn note(&self, question: &Question, shadow: &Binding, note: impl FnOnce(&mut ShadowReport)) {
        let mut state = self.lock();
        let bucket = BucketId::of(&question.key);
        if !state.buckets.contains_key(bucket.stored()) {
            return; // It was removed while the shadow was asked.
        }
        if state.reports.len() >= SHADOW_REPORTS_MAX && !state.reports.contains_key(&bucket) {
            return;
        }
        let report = state.reports.entry(bucket);
        let report = report.or_insert_with(|| ShadowReport::new(shadow.clone()));
        // The shadow may have been replaced since the call began.
        if report.binding == *shadow {
            note(report);
        }
    }

    /// The results so far; those of a removed shadow stay until another shadow is set.
    pub fn report(&self, bucket: &BucketId) -> Option<ShadowReport> {
        self.lock().reports.get(bucket).cloned()
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use rejoin_core::bucket::{Policy, Properties};
    use rejoin_core::names::{Digest, Key};

    fn bucket() -> BucketName {
        BucketName::new("carts").expect("a good name")
    }

    fn question(binding: Binding) -> Question {
        Question {
            key: Key::new(bucket(), Bytes::from_static(b"anna")).expect("a good key"),
            binding,
            ask: Ask::Resolve(
                vec![Version::value("a", 1), Version::value("b", 2)]
                    .try_into()
                    .unwrap(),
            ),
        }
    }

    fn table(percent: u8) -> (Arc<BucketTable>, Binding) {
        let active = Binding::new(Digest([1; 32]));
        let mut properties = Properties {
            policy: Policy::Resolver(active.clone()),
            ..Properties::default()
        };
        properties.activation.shadow = Some(Shadow {
            binding: Binding::new(Digest([2; 32])),
            percent,
        });
        let table = BucketTable::from([(bucket(), properties)]);
        (Arc::new(table), active)
    }

    #[test]
    fn of_a_hundred_questions_as_many_are_tried_as_was_asked_for() {
        for percent in [1, 10, 33, 100] {
            let (table, active) = table(percent);
            let shadows = Shadows::default();
            shadows.learn(&table);
            let tried = (0..1_000).filter(|_| shadows.sample(&question(active.clone())).is_some());
            assert_eq!(tried.count(), 10 * usize::from(percent));
        }
    }

    #[test]
    fn a_bucket_that_is_made_again_has_nothing_of_the_report_of_the_one_before() {
        let (table, active) = table(100);
        let shadows = Shadows::default();
        shadows.learn(&table);
        let asked = question(active);
        let tried = shadows.sample(&asked).expect("every question is tried");
        let note = || shadows.note(&asked, &tried.shadow, |report| report.calls += 1);
        note();
        let (before, again) = (BucketId::new(&bucket(), 0), BucketId::new(&bucket(), 1));
        assert!(shadows.report(&before).is_some() && shadows.report(&again).is_none());
        let properties = table[&bucket()].clone();
        let table = BucketTable::from([(again.stored().clone(), properties)]);
        shadows.learn(&Arc::new(table));
        note(); // From a call that was in flight.
        assert!(shadows.report(&before).is_none() && shadows.report(&again).is_none());
    }

    #[test]
    fn what_the_bound_resolver_was_not_asked_is_not_tried() {
        let (table, _) = table(100);
        let shadows = Shadows::default();
        shadows.learn(&table);
        let before = question(Binding::new(Digest([9; 32])));
        assert!(shadows.sample(&before).is_none());
        let validation = Question {
            ask: Ask::Validate(Version::value("a", 1)),
            ..question(Binding::new(Digest([1; 32])))
        };
        assert!(shadows.sample(&validation).is_none());
    }

    #[test]
    fn a_report_names_no_more_keys_and_readings_than_it_may() {
        let one = |text: &str| Verdict::One {
            version: Version::value(text.to_owned(), 1),
            fuel: 5,
        };
        let mut report = ShadowReport::new(Binding::new(Digest([2; 32])));
        for number in 0..3_000_u32 {
            let key = Bytes::from(number.to_string());
            report.note(&key, &one("left"), &one("right"));
            report.note(&key, &one("same"), &one("same"));
        }
        assert_eq!(
            (report.calls, report.same, report.different),
            (6_000, 3_000, 3_000)
        );
        assert_eq!(report.differences.len(), SHADOW_KEYS_MAX);
        assert_eq!(report.active.fuel.len(), SHADOW_READINGS_MAX);
    }
}
