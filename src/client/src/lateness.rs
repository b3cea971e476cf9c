//! How long a request may be unanswered before it is *late*.
//!
//! A late answer lengthens the waiting time by half, and it takes 415 answers in time to undo that. So about one request in 400 is
//! late, however slow the link or the rule.
//!
//! Invariant: one pause, however many requests it delays, lengthens a waiting time at most sixfold.

use rejoin_core::limits::CLIENT_BUCKETS_MAX;
use std::collections::BTreeMap;
use std::sync::{Arc, Mutex, PoisonError};
use std::time::{Duration, Instant};

/// Longer than the usual pauses of a busy machine.
const SHORTEST: Duration = Duration::from_millis(25);
/// Until the first answer, which may have to wait for a connection.
const UNKNOWN: Duration = Duration::from_millis(250);
/// With few requests, it would otherwise take hours until a pause is forgotten.
const HALF_LIFE: Duration = Duration::from_secs(30);
/// The very first answer often meets cold caches, so each of the first few may lower the time at once.
const FIRST_ANSWERS: u32 = 4;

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

/// The waiting time of one kind of request, when its last answer came, and how many have. Never held over an await.
#[derive(Debug, Default)]
pub struct WaitingTime(Mutex<Option<(Duration, Instant, u32)>>);

impl WaitingTime {
    pub fn get(&self) -> Duration {
        let learnt = *self.0.lock().unwrap_or_else(PoisonError::into_inner);
        learnt.map_or(UNKNOWN, |(time, ..)| time)
    }

    /// Learns from a request that was sent when the waiting time was `waited`.
    pub fn on_answer(&self, sent_at: Instant, now: Instant, waited: Duration) {
        let round_trip = now.saturating_duration_since(sent_at);
        let mut learnt = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        let new = match *learnt {
            None => round_trip * 2,
            Some((old, _, ..FIRST_ANSWERS)) if round_trip <= waited => old.min(round_trip * 2),
            Some((old, at, _)) if round_trip <= waited => {
                let halvings = now
                    .saturating_duration_since(at)
                    .div_duration_f64(HALF_LIFE);
                let faded = old.mul_f64((-halvings).exp2()).max(round_trip * 2);
                faded.min(old - old / 1024)
            }
            Some((old, ..)) => old.max((round_trip * 3 / 2).min(waited * 6)),
        };
        let answers = learnt.map_or(0, |(.., count)| count).saturating_add(1);
        *learnt = Some((new.max(SHORTEST), now, answers));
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

    fn answer(time: &WaitingTime, round_trip: Duration, waited: Duration) {
        let sent_at = Instant::now();
        time.on_answer(sent_at, sent_at + round_trip, waited);
    }

    #[test]
    fn slow_first_answer_is_forgotten_at_once() {
        let time = WaitingTime::default();
        answer(&time, MS * 60, UNKNOWN);
        answer(&time, MS * 15, time.get());
        assert_eq!(time.get(), MS * 30);
    }

    #[test]
    fn rare_answers_forget_a_pause_too() {
        let time = WaitingTime::default();
        let start = Instant::now();
        (0..FIRST_ANSWERS).for_each(|_| time.on_answer(start, start + MS * 400, MS * 800));
        let later = start + MS * 400 + HALF_LIFE * 2;
        time.on_answer(later - MS, later, time.get());
        assert_eq!(time.get(), MS * 200);
        time.on_answer(later + HALF_LIFE, later + HALF_LIFE + MS * 80, time.get());
        assert_eq!(time.get(), MS * 160);
    }

    #[test]
    fn few_requests_are_late_whatever_share_of_them_is_slow() {
        for slow_one_in in [1, 2, 10, 100, 1_000] {
            let time = WaitingTime::default();
            let late = (1..=100_000).filter(|number| {
                let round_trip = MS * if number % slow_one_in == 0 { 120 } else { 1 };
                let waited = time.get();
                answer(&time, round_trip, waited);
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
        answer(&time, MS, UNKNOWN);
        (0..1_000).for_each(|_| answer(&time, MS * 60_000, SHORTEST));
        assert_eq!(time.get(), SHORTEST * 6);
        (0..2_000).for_each(|_| answer(&time, MS, time.get()));
        assert_eq!(time.get(), SHORTEST);
    }
}
