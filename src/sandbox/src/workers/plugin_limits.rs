//! What a node remembers of each plugin in each bucket: its breaker, what is left of its fuel, and whether its calls are short.
//!
//! Is told what time it is. Runs nothing and queues nothing.
//!
//! Invariant: a bucket's trouble with a plugin is no other bucket's, not even with the same plugin.

use super::breaker::Breaker;
use super::budget::Budget;
use super::streak::Streak;
use crate::guest::CallReport;
use rejoin_core::bucket::Binding;
use rejoin_core::limits::GUEST_TENANTS_MAX;
use rejoin_core::names::{BucketId, Digest};
use rejoin_core::reconcile::answer::{Answer, GuestFailure};
use rejoin_core::reconcile::question::{Ask, Question};
use std::collections::BTreeMap;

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

#[derive(Debug, Clone, Copy)]
struct Known {
    breaker: Breaker,
    budget: Budget,
    streak: Streak,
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
    pub fn admit(&mut self, now_ms: u64, question: &Question) -> Result<u64, GuestFailure> {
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
            budget: Budget::full(rate, now_ms),
            streak: Streak::default(),
            used_ms: now_ms,
        });
        known.used_ms = now_ms;
        // A validator without fuel would close its bucket: it waits for its turn instead.
        let is_resolver = matches!(question.ask, Ask::Resolve(_));
        if !known.budget.admit(rate, now_ms) && is_resolver {
            return Err(GuestFailure::OverBudget {
                digest,
                fuel_per_second: rate,
            });
        }
        let rests = |left_ms| GuestFailure::Resting { digest, left_ms };
        known.breaker.admit(now_ms, number).map_err(rests)?;
        Ok(number)
    }

    /// What came of a question that was let through under a number.
    pub fn on_report(
        &mut self,
        now_ms: u64,
        number: u64,
        tenant: &Tenant,
        binding: &Binding,
        report: &CallReport,
    ) {
        let Some(known) = self.known.get_mut(tenant) else {
            return;
        };
        known.budget.spend(report.fuel);
        known.streak.on_report(report);
        match &report.answer {
            Answer::Failed(failure) if is_plugins_fault(failure, binding) => {
                known.breaker.on_failure(now_ms, number);
            }
            Answer::Failed(_) => known.breaker.on_nothing(now_ms, number),
            Answer::Resolved { .. } | Answer::Judged { .. } => known.breaker.on_success(number),
        }
    }

    /// The latest calls of a tenant that was admitted.
    pub fn streak(&mut self, tenant: &Tenant) -> Option<&mut Streak> {
        Some(&mut self.known.get_mut(tenant)?.streak)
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

/// Whether asking the plugin again is likely to fail again, on whatever node.
///
/// A clock is a node's own; but a guest that had all of its time, and still had fuel, has at least a part in it.
fn is_plugins_fault(failure: &GuestFailure, binding: &Binding) -> bool {
    match failure {
        GuestFailure::OutOfTime { limit_ms, .. } => *limit_ms >= binding.wall_ms(),
        failure => failure.is_deterministic(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use bytes::Bytes;
    use rejoin_core::causality::version::Version;
    use rejoin_core::limits::{BREAKER_FAILURES, BREAKER_REST_MS};
    use rejoin_core::names::{BucketName, Key};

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
        question(bucket, Ask::Resolve(Vec::new()))
    }

    fn trap() -> GuestFailure {
        GuestFailure::Trap {
            digest: DIGEST,
            message: "unreachable".to_owned(),
        }
    }

    fn fail(tenants: &mut Tenants, question: &Question, failure: GuestFailure, times: u32) {
        for _ in 0..times {
            let report = CallReport::failed(failure.clone());
            tenants.on_report(0, 1, &Tenant::of(question), &question.binding, &report);
        }
    }

    #[test]
    fn a_plugin_rests_in_the_bucket_that_it_fails_and_in_no_other() {
        let mut tenants = Tenants::default();
        let (bad, good) = (resolving("bad"), resolving("good"));
        assert!(tenants.admit(0, &bad).is_ok() && tenants.admit(0, &good).is_ok());
        fail(&mut tenants, &bad, trap(), BREAKER_FAILURES);
        let rests = GuestFailure::Resting {
            digest: DIGEST,
            left_ms: BREAKER_REST_MS,
        };
        assert_eq!(tenants.admit(0, &bad), Err(rests));
        assert!(tenants.admit(0, &good).is_ok());
        assert!(tenants.admit(BREAKER_REST_MS, &bad).is_ok());
    }

    #[test]
    fn a_node_that_is_busy_is_not_the_plugins_fault() {
        let mut tenants = Tenants::default();
        let asked = resolving("b");
        tenants.admit(0, &asked).unwrap();
        let hurried = GuestFailure::OutOfTime {
            digest: DIGEST,
            limit_ms: 3,
        };
        for failure in [GuestFailure::Busy, hurried] {
            fail(&mut tenants, &asked, failure, 2 * BREAKER_FAILURES);
        }
        assert!(tenants.admit(0, &asked).is_ok());
        let limit_ms = asked.binding.wall_ms();
        let digest = DIGEST;
        let endless = GuestFailure::OutOfTime { digest, limit_ms };
        fail(&mut tenants, &asked, endless, BREAKER_FAILURES);
        assert!(tenants.admit(0, &asked).is_err());
    }

    #[test]
    fn over_its_budget_a_resolver_is_not_asked_and_a_validator_is() {
        let mut tenants = Tenants::default();
        let asked = resolving("b");
        tenants.admit(0, &asked).unwrap();
        let fuel_per_second = asked.binding.limits.fuel_per_second;
        let mut report = CallReport::failed(GuestFailure::Busy);
        report.fuel = 2 * fuel_per_second;
        tenants.on_report(0, 1, &Tenant::of(&asked), &asked.binding, &report);
        let over = GuestFailure::OverBudget {
            digest: DIGEST,
            fuel_per_second,
        };
        assert_eq!(tenants.admit(0, &asked), Err(over));
        let validating = question("b", Ask::Validate(Version::value("v", 1)));
        assert!(tenants.admit(0, &validating).is_ok());
        assert!(tenants.admit(1_100, &asked).is_ok());
    }

    #[test]
    fn what_is_remembered_is_bounded() {
        let mut tenants = Tenants::default();
        for number in 0..GUEST_TENANTS_MAX + 5 {
            tenants
                .admit(number as u64, &resolving(&format!("b{number}")))
                .unwrap();
        }
        assert_eq!(tenants.breakers().count(), GUEST_TENANTS_MAX);
    }
}
