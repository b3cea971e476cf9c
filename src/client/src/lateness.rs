//! How long a request may be unanswered before it is *late*.
//!
//! A late answer lengthens the waiting time by half, and it takes 415 answers in time to undo that. So about one request in 400 is
//! late, however slow the link or the rule.
//!
//! Invariant: one pause, however many requests it delays, lengthens a waiting time at most sixfold.

use rejoin_core::limits::CLIENT_BUCKETS_MAX;
use std::collections::BTreeMap;
use std::sync::atomic::{AtomicU64, Ordering::Relaxed};
use std::sync::{Arc, Mutex, PoisonError};
use std::time::Duration;

/// Longer than the usual pauses of a busy machine.
const SHORTEST: Duration = Duration::from_millis(25);
/// Until the first answer, which may have to wait for a connection.
const UNKNOWN: Duration = Duration::from_millis(250);

/// The requests of a bucket that take similar times.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum TimedMethod {
    Get,
    Put,
    Apply,
    Delete,
    Scan,
    List,
    Describe,
}

/// The waiting time of one kind of request, in nanoseconds; 0 before the first answer.
#[derive(Debug, Default)]
pub struct WaitingTime(AtomicU64);

impl WaitingTime {
    pub fn get(&self) -> Duration {
        match self.0.load(Relaxed) {
            0 => UNKNOWN,
            nanos => Duration::from_nanos(nanos),
        }
    }

    /// Learns from a request that was sent when the waiting time was `waited`.
    pub fn on_answer(&self, round_trip: Duration, waited: Duration) {
        let adjust = |nanos| {
            let old = Duration::from_nanos(nanos);
            let new = if nanos == 0 {
                round_trip * 2
            } else if round_trip <= waited {
                old - old / 1024
            } else {
                old.max((round_trip * 3 / 2).min(waited * 6))
            };
            Some(new.max(SHORTEST).as_nanos() as u64)
        };
        let _ = self.0.fetch_update(Relaxed, Relaxed, adjust);
    }
}

type BucketTimes = [Arc<WaitingTime>; TimedMethod::Describe as usize + 1];

/// The waiting times of a client, by bucket and method.
#[derive(Debug, Default)]
pub struct WaitingTimes(Mutex<BTreeMap<Box<str>, BucketTimes>>);

impl WaitingTimes {
    pub fn of(&self, bucket: &str, method: TimedMethod) -> Arc<WaitingTime> {
        let mut buckets = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        if let Some(times) = buckets.get(bucket) {
            return Arc::clone(&times[method as usize]);
        }
        if buckets.len() >= CLIENT_BUCKETS_MAX {
            buckets.clear(); // They are measured again as they are used.
        }
        Arc::clone(&buckets.entry(bucket.into()).or_default()[method as usize])
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const MS: Duration = Duration::from_millis(1);

    #[test]
    fn few_requests_are_late_whatever_share_of_them_is_slow() {
        for slow_one_in in [1, 2, 10, 100, 1_000] {
            let time = WaitingTime::default();
            let late = (1..=100_000).filter(|number| {
                let (round_trip, waited) = (
                    MS * if number % slow_one_in == 0 { 120 } else { 1 },
                    time.get(),
                );
                time.on_answer(round_trip, waited);
                round_trip > waited
            });
            let late = late.count();
            assert!(late <= 250, "{late} of 100,000, with one in {slow_one_in}");
        }
    }

    #[test]
    fn pause_has_a_bounded_effect_that_wears_off() {
        let time = WaitingTime::default();
        assert_eq!(time.get(), UNKNOWN);
        time.on_answer(MS, UNKNOWN);
        (0..1_000).for_each(|_| time.on_answer(MS * 60_000, SHORTEST));
        assert_eq!(time.get(), SHORTEST * 6);
        (0..2_000).for_each(|_| time.on_answer(MS, time.get()));
        assert_eq!(time.get(), SHORTEST);
    }
}
