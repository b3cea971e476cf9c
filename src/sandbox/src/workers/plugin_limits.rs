//! What a node remembers of each plugin in each bucket: its breakers, what is left of its fuel, and whether its calls are short.
//!
//! Is told what time it is. Runs nothing and queues nothing.
//!
//! Invariant: a bucket's trouble with a plugin is no other bucket's, a key's is no other key's (law 14), and input that was
//! never stored troubles only its sender.

use super::breaker::Breaker;
use super::budget::Budget;
use super::key_breakers::KeyBreakers;
use super::streak::Streak;
use super::waste::Waste;
use crate::guest::CallReport;
use rejoin_core::limits::{FUEL_DEFAULT, GUEST_FUEL_PER_SECOND_DEFAULT, GUEST_TENANTS_MAX};
use rejoin_core::names::{BucketId, Digest};
use rejoin_core::reconcile::answer::{Answer, GuestFailure, Judgement};
use rejoin_core::reconcile::question::{Ask, Question, Sender};
use rejoin_core::reconcile::update::UpdateOutcome;
use std::collections::BTreeMap;
use xxhash_rust::xxh3::{xxh3_64_with_seed, xxh3_128_with_seed};

/// Smaller inputs of one sender share a breaker. Larger ones have one for each power of two.
const SIZE_CLASS_BYTES: usize = 256;

/// One plugin in one bucket.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub struct Tenant {
    pub bucket: BucketId,
    pub digest: Digest,
}

impl Tenant {
    pub fn of(question: &Question) -> Self {
        Self {
            bucket: BucketId::of(&question.key),
            digest: question.binding.digest,
        }
    }
}

/// A tenant's calls with small inputs, or those with large ones. They queue apart, so that small keys do not wait for large ones.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub struct Lane {
    pub tenant: Tenant,
    pub is_large: bool,
    /// The plugin has lately failed on input from these senders, so others do not wait behind them.
    pub is_suspect: bool,
}

impl Lane {
    pub fn of(question: &Question) -> Self {
        Self {
            tenant: Tenant::of(question),
            is_large: question.is_large(),
            is_suspect: false,
        }
    }
}

#[derive(Debug)]
struct Known {
    /// Of the whole bucket: for a plugin that fails on whatever it is given.
    breaker: Breaker,
    /// Of merges, and of all other calls: a key that is too large to merge must still be shown and shrunk. Then of queries, and
    /// the same three for input that is not stored.
    keys: [KeyBreakers; 6],
    /// The plugin works in this bucket, so its failures are caused by the data of single keys.
    has_answered: bool,
    budget: Budget,
    waste: Waste,
    /// Of the small lane and of the large one.
    streaks: [Streak; 2],
    used_ms: u64,
}

/// All tenants of a node.
#[derive(Debug, Default)]
pub struct Tenants {
    known: BTreeMap<Tenant, Known>,
    /// Questions that were asked for so far.
    questions: u64,
}

impl Tenants {
    /// The number of a question that may be put now. Whoever puts it says afterwards what came of it.
    pub fn admit(
        &mut self,
        now_ms: u64,
        sender: Option<&Sender>,
        question: &Question,
    ) -> Result<u64, GuestFailure> {
        self.questions += 1;
        let number = self.questions;
        let tenant = Tenant::of(question);
        let digest = tenant.digest;
        let rate = question.binding.limits.fuel_per_second;
        if !self.known.contains_key(&tenant) {
            self.make_room();
        }
        let known = self.known.entry(tenant).or_insert_with(|| Known {
            breaker: Breaker::default(),
            keys: Default::default(),
            has_answered: false,
            budget: Budget::full(rate, now_ms),
            waste: Waste::default(),
            streaks: Default::default(),
            used_ms: now_ms,
        });
        known.used_ms = now_ms;
        // A validator or a data type without fuel would close its bucket: it waits for its turn instead. Operations are refused only
        // at a rate that the bucket chose.
        let is_limited = match &question.ask {
            Ask::Resolve(_) | Ask::Fit(_) => true,
            Ask::Apply { operations, .. } => {
                !operations.is_empty() && rate != GUEST_FUEL_PER_SECOND_DEFAULT
            }
            Ask::Validate(_)
            | Ask::Review(_)
            | Ask::View(_)
            | Ask::Query { .. }
            | Ask::Parse(_)
            | Ask::Finish(_)
            | Ask::Upgrade { .. } => false,
        };
        let has_own_fuel = sender.is_none_or(|sender| known.waste.admit(sender, rate, now_ms));
        if !(known.budget.admit(rate, now_ms) && has_own_fuel) && is_limited {
            return Err(GuestFailure::OverBudget {
                digest,
                fuel_per_second: rate,
            });
        }
        let key = breaker_key(question, sender);
        let rests = |left_ms| GuestFailure::Resting { digest, left_ms };
        known.keys[kind_of(question, sender)]
            .admit(key, now_ms, number)
            .map_err(rests)?;
        if let Err(left_ms) = known.breaker.admit(now_ms, number) {
            known.keys[kind_of(question, sender)].on_nothing(key, now_ms, number);
            return Err(rests(left_ms));
        }
        Ok(number)
    }

    /// What came of a question that was let through under a number.
    pub fn on_report(
        &mut self,
        now_ms: u64,
        number: u64,
        sender: Option<&Sender>,
        question: &Question,
        report: &CallReport,
    ) {
        let Lane {
            tenant, is_large, ..
        } = Lane::of(question);
        let Some(known) = self.known.get_mut(&tenant) else {
            return;
        };
        let fuel = charge(question, report);
        match sender.zip(waste_of(question, &report.answer)) {
            Some((sender, has_failed)) => {
                let rate = question.binding.limits.fuel_per_second;
                known.waste.spend(sender, (fuel, rate), has_failed, now_ms);
            }
            None => known.budget.spend(fuel),
        }
        known.streaks[usize::from(is_large)].on_report(report);
        let key = breaker_key(question, sender);
        match &report.answer {
            Answer::Failed(failure) if is_plugins_fault(failure, question) => {
                let is_new_key =
                    known.keys[kind_of(question, sender)].on_failure(key, now_ms, number);
                let is_query = matches!(question.ask, Ask::Query { .. });
                if is_new_key && !is_large && !is_query && sender.is_none() && !known.has_answered {
                    known.breaker.on_failure(now_ms, number);
                } else {
                    known.breaker.on_nothing(now_ms, number);
                }
            }
            Answer::Failed(_) => {
                known.keys[kind_of(question, sender)].on_nothing(key, now_ms, number);
                known.breaker.on_nothing(now_ms, number);
            }
            Answer::Resolved { .. }
            | Answer::Judged { .. }
            | Answer::Applied { .. }
            | Answer::Viewed { .. } => {
                known.has_answered = true;
                known.keys[kind_of(question, sender)].on_success(key);
                known.breaker.on_success(number);
            }
        }
    }

    /// Where a question waits for a thread.
    pub fn lane(&self, now_ms: u64, sender: Option<&Sender>, question: &Question) -> Lane {
        let lane = Lane::of(question);
        let known = self.known.get(&lane.tenant).zip(sender);
        Lane {
            is_suspect: known.is_some_and(|(known, sender)| known.waste.is_suspect(sender, now_ms)),
            ..lane
        }
    }

    /// The latest calls in a lane of a tenant that was admitted.
    pub fn streak(&mut self, lane: &Lane) -> Option<&mut Streak> {
        let known = self.known.get_mut(&lane.tenant)?;
        Some(&mut known.streaks[usize::from(lane.is_large)])
    }

    /// The breaker of each tenant.
    pub fn breakers(&self) -> impl Iterator<Item = (&Tenant, Breaker)> {
        self.known
            .iter()
            .map(|(tenant, known)| (tenant, known.breaker))
    }

    fn make_room(&mut self) {
        if self.known.len() < GUEST_TENANTS_MAX {
            return;
        }
        let idlest = self.known.iter().min_by_key(|(_, known)| known.used_ms);
        if let Some(tenant) = idlest.map(|(tenant, _)| tenant.clone()) {
            self.known.remove(&tenant);
        }
    }
}

/// What a call takes from its bucket's fuel per second.
///
/// One call on a large or a failing key can burn several seconds' worth of the default rate, and all other keys would go
/// unmerged meanwhile. The threads of their lane bound large calls instead, and their breakers failing ones. A rate that the
/// bucket chose counts everything.
fn charge(question: &Question, report: &CallReport) -> u64 {
    if question.binding.limits.fuel_per_second != GUEST_FUEL_PER_SECOND_DEFAULT {
        report.fuel
    } else if question.is_large() {
        0
    } else if matches!(report.answer, Answer::Failed(_)) {
        report.fuel.min(FUEL_DEFAULT)
    } else {
        report.fuel
    }
}

/// Queries have breakers of their own, or a reader's failing query would stop the writes of its key.
fn kind_of(question: &Question, sender: Option<&Sender>) -> usize {
    let kind = match question.ask {
        Ask::Resolve(_) | Ask::Fit(_) => 0,
        Ask::Validate(_)
        | Ask::Review(_)
        | Ask::Apply { .. }
        | Ask::View(_)
        | Ask::Parse(_)
        | Ask::Finish(_)
        | Ask::Upgrade { .. } => 1,
        Ask::Query { .. } => 2,
    };
    kind + 3 * usize::from(sender.is_some())
}

/// A caller is often a service for many users, so its oversized inputs do not stop its ordinary ones either.
fn breaker_key(question: &Question, sender: Option<&Sender>) -> u128 {
    let seed = sender.map_or(0, |sender| {
        let size_class = (sender.input_bytes / SIZE_CLASS_BYTES + 1).ilog2();
        xxh3_64_with_seed(
            sender.name.as_deref().unwrap_or_default().as_bytes(),
            size_class.into(),
        )
    });
    xxh3_128_with_seed(question.key.bytes(), seed)
}

/// None if the input was taken; otherwise whether the plugin failed on it.
fn waste_of(question: &Question, answer: &Answer) -> Option<bool> {
    match answer {
        Answer::Failed(failure) => Some(is_plugins_fault(failure, question)),
        Answer::Judged {
            judgement: Judgement::Refused { .. },
            ..
        }
        | Answer::Viewed { view: Err(_), .. } => Some(false),
        Answer::Applied { outcomes, .. } => {
            let is_taken = outcomes.is_empty()
                || outcomes
                    .iter()
                    .any(|it| matches!(it, UpdateOutcome::Accepted { .. }));
            (!is_taken).then(|| {
                outcomes
                    .iter()
                    .any(|it| matches!(it, UpdateOutcome::Failed(_)))
            })
        }
        _ => None,
    }
}

/// Whether asking the plugin again is likely to fail again, on whatever node.
///
/// A clock is a node's own; but a guest that had all of its time, and still had fuel, has at least a part in it. A large call
/// has more fuel than time, and waiting takes some of that time: half of it is enough.
fn is_plugins_fault(failure: &GuestFailure, question: &Question) -> bool {
    let GuestFailure::OutOfTime { limit_ms, .. } = failure else {
        return failure.is_deterministic();
    };
    let wall_ms = question.allowance().wall_ms;
    *limit_ms
        >= if question.is_large() {
            wall_ms / 2
        } else {
            wall_ms
        }
}

#[cfg(test)]
mod tests {
    use super::*;
    use bytes::Bytes;
    use rejoin_core::bucket::Binding;
    use rejoin_core::causality::version::Version;
    use rejoin_core::limits::{BREAKER_FAILURES, BREAKER_REST_MS};
    use rejoin_core::names::{BucketName, Key};
    use rejoin_core::reconcile::answer::Resolution;

    const DIGEST: Digest = Digest([1; 32]);

    fn question(bucket: &str, ask: Ask) -> Question {
        let bucket = BucketName::new(bucket).unwrap();
        Question {
            key: Key::new(bucket, Bytes::from("k")).unwrap(),
            binding: Binding::new(DIGEST),
            ask,
        }
    }

    fn resolving(bucket: &str) -> Question {
        let siblings = vec![Version::value("", 1); 2];
        question(bucket, Ask::Resolve(siblings.try_into().unwrap()))
    }

    fn trap() -> GuestFailure {
        GuestFailure::Trap {
            digest: DIGEST,
            message: "unreachable".to_owned(),
        }
    }

    fn answered(fuel: u64) -> CallReport {
        let resolution = Resolution::Pick(0);
        CallReport {
            answer: Answer::Resolved { resolution, fuel },
            fuel,
            ..CallReport::failed(GuestFailure::Busy)
        }
    }

    fn fail(tenants: &mut Tenants, question: &Question, failure: GuestFailure, times: u32) {
        for _ in 0..times {
            let report = CallReport::failed(failure.clone());
            tenants.on_report(0, 1, None, question, &report);
        }
    }

    #[test]
    fn a_plugin_rests_in_the_bucket_that_it_fails_and_in_no_other() {
        let mut tenants = Tenants::default();
        let (bad, good) = (resolving("bad"), resolving("good"));
        assert!(tenants.admit(0, None, &bad).is_ok() && tenants.admit(0, None, &good).is_ok());
        fail(&mut tenants, &bad, trap(), BREAKER_FAILURES);
        let rests = GuestFailure::Resting {
            digest: DIGEST,
            left_ms: BREAKER_REST_MS,
        };
        assert_eq!(tenants.admit(0, None, &bad), Err(rests));
        assert!(tenants.admit(0, None, &good).is_ok());
        assert!(tenants.admit(BREAKER_REST_MS, None, &bad).is_ok());
    }

    #[test]
    fn failing_queries_stop_no_operation_of_their_key_or_bucket() {
        let mut tenants = Tenants::default();
        let state = Bytes::new();
        for number in 0..2 * BREAKER_FAILURES {
            let ask = Ask::Query {
                state: state.clone(),
                query: state.clone(),
            };
            let mut query = question("b", ask);
            if number > 0 {
                query.key =
                    Key::new(query.key.bucket().clone(), number.to_string().into()).unwrap();
            }
            tenants.admit(0, None, &query).unwrap();
            fail(&mut tenants, &query, trap(), BREAKER_FAILURES);
            assert!(tenants.admit(0, None, &query).is_err());
        }
        assert!(
            tenants
                .admit(0, None, &question("b", Ask::View(state)))
                .is_ok()
        );
    }

    #[test]
    fn input_that_was_not_stored_costs_only_its_sender() {
        let sender = |name: &str, input_bytes| Sender {
            name: Some(name.into()),
            input_bytes,
        };
        let [bert, small, anna] = [
            sender("bert", 7_800),
            sender("bert", 20),
            sender("anna", 7_800),
        ];
        let mut tenants = Tenants::default();
        let mut asked = question("b", Ask::Validate(Version::value("v", 1)));
        let report = CallReport {
            fuel: FUEL_DEFAULT,
            ..CallReport::failed(trap())
        };
        for key in 0..2 * BREAKER_FAILURES {
            asked.key = Key::new(asked.key.bucket().clone(), key.to_string().into()).unwrap();
            for _ in 0..BREAKER_FAILURES {
                let number = tenants.admit(0, Some(&bert), &asked).unwrap();
                tenants.on_report(0, number, Some(&bert), &asked, &report);
            }
            assert!(tenants.admit(0, Some(&bert), &asked).is_err());
            for other in [Some(&anna), Some(&small), None] {
                assert!(tenants.admit(0, other, &asked).is_ok());
            }
        }
        assert!(tenants.admit(0, Some(&anna), &resolving("b")).is_ok());
        assert!(tenants.admit(0, Some(&bert), &resolving("b")).is_err());
        assert_ne!(
            tenants.lane(0, Some(&bert), &asked),
            tenants.lane(0, Some(&anna), &asked)
        );
        assert_eq!(
            tenants.lane(BREAKER_REST_MS, Some(&bert), &asked),
            Lane::of(&asked)
        );
    }

    #[test]
    fn a_node_that_is_busy_is_not_the_plugins_fault() {
        let mut tenants = Tenants::default();
        let asked = resolving("b");
        tenants.admit(0, None, &asked).unwrap();
        let hurried = GuestFailure::OutOfTime {
            digest: DIGEST,
            limit_ms: 3,
        };
        for failure in [GuestFailure::Busy, hurried] {
            fail(&mut tenants, &asked, failure, 2 * BREAKER_FAILURES);
        }
        assert!(tenants.admit(0, None, &asked).is_ok());
        let limit_ms = asked.allowance().wall_ms;
        let digest = DIGEST;
        let endless = GuestFailure::OutOfTime { digest, limit_ms };
        fail(&mut tenants, &asked, endless, BREAKER_FAILURES);
        assert!(tenants.admit(0, None, &asked).is_err());
    }

    #[test]
    fn over_its_budget_a_resolver_is_not_asked_and_a_validator_is() {
        let mut tenants = Tenants::default();
        let asked = resolving("b");
        tenants.admit(0, None, &asked).unwrap();
        let fuel_per_second = asked.binding.limits.fuel_per_second;
        tenants.on_report(0, 1, None, &asked, &answered(2 * fuel_per_second));
        let over = GuestFailure::OverBudget {
            digest: DIGEST,
            fuel_per_second,
        };
        assert_eq!(tenants.admit(0, None, &asked), Err(over));
        let validating = question("b", Ask::Validate(Version::value("v", 1)));
        assert!(tenants.admit(0, None, &validating).is_ok());
        assert!(tenants.admit(1_100, None, &asked).is_ok());
    }

    #[test]
    fn large_call_is_charged_only_to_a_rate_that_the_bucket_chose() {
        for (rate, is_charged) in [(GUEST_FUEL_PER_SECOND_DEFAULT, false), (1_000_000, true)] {
            let mut tenants = Tenants::default();
            let mut small = resolving("b");
            small.binding.limits.fuel_per_second = rate;
            let large = Question {
                ask: Ask::Resolve(
                    vec![Version::value(vec![0; 500_000], 1); 2]
                        .try_into()
                        .unwrap(),
                ),
                ..small.clone()
            };
            tenants.admit(0, None, &large).unwrap();
            tenants.on_report(0, 1, None, &large, &answered(5 * rate));
            assert_eq!(
                tenants.admit(0, None, &small).is_err(),
                is_charged,
                "{rate}"
            );
        }
    }

    #[test]
    fn what_is_remembered_is_bounded() {
        let mut tenants = Tenants::default();
        for number in 0..GUEST_TENANTS_MAX + 5 {
            tenants
                .admit(number as u64, None, &resolving(&format!("b{number}")))
                .unwrap();
        }
        assert_eq!(tenants.breakers().count(), GUEST_TENANTS_MAX);
    }
}
