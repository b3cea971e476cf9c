//! Limits how often a client repeats a request at once after `OVERLOADED`, so that retries do not multiply the overload.
//!
//! Invariant: beyond a reserve, there is at most one quick retry for ten requests.

use std::sync::atomic::{AtomicU32, Ordering::Relaxed};

/// The requests that earn one retry.
const REQUESTS_PER_RETRY: u32 = 10;
/// The retries that a client starts with, and the most that it can save up.
const RESERVE: u32 = 100;

/// Counts the requests that it would take to refill the reserve.
#[derive(Debug, Default)]
pub struct RetryBudget(AtomicU32);

impl RetryBudget {
    pub fn on_request(&self) {
        let _ = self
            .0
            .fetch_update(Relaxed, Relaxed, |owed| owed.checked_sub(1));
    }

    /// Pays for one retry, if there is enough left.
    pub fn try_spend(&self) -> bool {
        let spend = |owed| {
            Some(owed + REQUESTS_PER_RETRY).filter(|owed| *owed <= RESERVE * REQUESTS_PER_RETRY)
        };
        self.0.fetch_update(Relaxed, Relaxed, spend).is_ok()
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
}
