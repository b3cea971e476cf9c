//! Limits how often a client repeats a request that is late, or was refused as `OVERLOADED`, so that retries do not multiply an
//! overload.
//!
//! Invariant: beyond a reserve, there is at most one quick retry for ten requests.

use std::sync::atomic::{AtomicU32, Ordering::Relaxed};
use std::sync::{Mutex, MutexGuard, PoisonError};
use std::time::{Duration, Instant};

/// The requests that earn one retry.
const REQUESTS_PER_RETRY: u32 = 10;
/// The retries that a client starts with, and the most that it can save up.
const RESERVE: u32 = 100;
/// For this long after an `OVERLOADED`, a late request is a sign of load, not of a lost node.
const OVERLOAD_LASTS: Duration = Duration::from_secs(1);

#[derive(Debug, Default)]
pub struct RetryBudget {
    /// The requests that it would take to refill the reserve.
    owed: AtomicU32,
    overloaded_at: Mutex<Option<Instant>>,
}

impl RetryBudget {
    pub fn on_request(&self) {
        let _ = self
            .owed
            .try_update(Relaxed, Relaxed, |owed| owed.checked_sub(1));
    }

    /// Pays for a quick retry after `OVERLOADED`, if there is enough left.
    pub fn on_overloaded(&self, now: Instant) -> bool {
        *self.overloaded_at() = Some(now);
        self.try_spend()
    }

    /// Pays for the repeat of a late attempt, unless there is too little left, or the cluster is overloaded.
    pub fn may_repeat(&self, now: Instant) -> bool {
        let is_calm = |at| now.saturating_duration_since(at) >= OVERLOAD_LASTS;
        self.overloaded_at().is_none_or(is_calm) && self.try_spend()
    }

    fn overloaded_at(&self) -> MutexGuard<'_, Option<Instant>> {
        let time = self.overloaded_at.lock();
        time.unwrap_or_else(PoisonError::into_inner)
    }

    /// Pays for one retry, if there is enough left.
    pub fn try_spend(&self) -> bool {
        let spend = |owed| {
            Some(owed + REQUESTS_PER_RETRY).filter(|owed| *owed <= RESERVE * REQUESTS_PER_RETRY)
        };
        self.owed.try_update(Relaxed, Relaxed, spend).is_ok()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn reserve_is_bounded_and_ten_requests_earn_one_retry() {
        let budget = RetryBudget::default();
        let retries_after = |requests| {
            (0..requests).for_each(|_| budget.on_request());
            std::iter::from_fn(|| budget.try_spend().then_some(())).count()
        };
        assert_eq!(retries_after(5_000), 100);
        assert_eq!(retries_after(9), 0);
        assert_eq!(retries_after(21), 3);
    }

    #[test]
    fn late_reads_are_not_repeated_just_after_an_overload() {
        let budget = RetryBudget::default();
        let now = Instant::now();
        assert!(budget.may_repeat(now) && budget.on_overloaded(now));
        assert!(!budget.may_repeat(now + OVERLOAD_LASTS / 2));
        assert!(budget.may_repeat(now + OVERLOAD_LASTS));
    }
}
