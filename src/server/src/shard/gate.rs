//! Decides when a shard starts a new request, so that an overloaded node finishes the requests that it has started.
//!
//! In each turn a shard serves all messages of started requests, but spends only a slice of time on new ones. The excess therefore
//! waits here, where nothing has been stored, and can be refused while its client is still waiting. A node that merely waits, for a
//! distant zone or a slow disk, has time for every request and holds none back. Knows nothing of what a request is.
//!
//! Invariant: buckets that wait get equal time, and the requests of one start in the order of their arrival while the oldest has time.

use rejoin_core::names::BucketName;
use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

/// The time that new requests may take in one turn. A shorter slice would make the batches to peers and to the disk smaller.
const SLICE: Duration = Duration::from_millis(2);
/// The most time that a request keeps for itself: it is refused when it has only this much left, or half of what it had.
pub const RESERVE_MAX: Duration = Duration::from_secs(1);

/// The requests that a shard has not started yet. Times are those of the shard's clock.
pub struct Gate<T> {
    lines: BTreeMap<BucketName, GateLine<T>>,
    /// The bucket of each line, by the time that its requests have taken. Lacks the one that is being served.
    order: BTreeSet<(Duration, BucketName)>,
    /// That time for the line that was served last. A new line begins there, so an idle bucket saves up nothing.
    served: Duration,
    /// The bucket of each request, by the time at which it is given up and its number.
    limits: BTreeMap<(Duration, u64), BucketName>,
    last_number: u64,
    /// What is left of this turn's slice.
    slice_left: Duration,
}

/// The waiting requests of one bucket. It ends when it is empty.
struct GateLine<T> {
    /// By their number.
    requests: BTreeMap<u64, HeldRequest<T>>,
    started: u32,
    /// The time between two starts, while the last request waited that was given up. Zero until one is.
    pace: Duration,
}

struct HeldRequest<T> {
    request: T,
    since: Duration,
    limit: Duration,
    /// What its line had started when it came.
    started_before: u32,
}

/// A bucket's right to start one request. Give it back to [`Gate::charge`].
#[must_use]
pub struct GatePass(BucketName);

impl<T> Default for Gate<T> {
    fn default() -> Self {
        Self {
            lines: BTreeMap::new(),
            order: BTreeSet::new(),
            served: Duration::ZERO,
            limits: BTreeMap::new(),
            last_number: 0,
            slice_left: SLICE,
        }
    }
}

impl<T> Gate<T> {
    pub fn waiting(&self) -> usize {
        self.limits.len()
    }

    /// A shard that is behind with its started work starts a single request, so that none waits for ever.
    pub fn begin_turn(&mut self, is_behind: bool) {
        self.slice_left = if is_behind {
            Duration::from_nanos(1)
        } else {
            SLICE
        };
    }

    /// Whether a request that arrives now may start at once.
    pub fn is_open(&self) -> bool {
        self.limits.is_empty() && !self.slice_left.is_zero()
    }

    /// Records the time that it took to start a request. The work in progress, and so the time that a started request takes, is a
    /// multiple of the slice. Requests with a small reserve therefore use the slice up sooner.
    pub fn charge(&mut self, pass: Option<GatePass>, taken: Duration, reserve: Duration) {
        let haste = RESERVE_MAX.div_duration_f64(reserve.max(SLICE));
        self.slice_left = self.slice_left.saturating_sub(taken.mul_f64(haste));
        if let Some(GatePass(bucket)) = pass {
            self.order.insert((self.served + taken, bucket));
        }
        if self.limits.is_empty() && !self.lines.is_empty() {
            self.lines.clear();
            self.order.clear();
        }
    }

    /// Whether a request that can wait so long would be started well before that. Refusing the others at once is cheaper than later.
    pub fn has_room(&self, bucket: &BucketName, patience: Duration) -> bool {
        let wait = |line: &GateLine<T>| line.pace.saturating_mul(line.requests.len() as u32);
        self.lines.get(bucket).map_or(Duration::ZERO, wait) <= patience / 2
    }

    /// Has a request wait, for its patience at most.
    pub fn hold(&mut self, bucket: BucketName, now: Duration, patience: Duration, request: T) {
        self.last_number += 1;
        let limit = now.saturating_add(patience);
        self.limits
            .insert((limit, self.last_number), bucket.clone());
        let line = self.lines.entry(bucket).or_insert_with_key(|bucket| {
            self.order.insert((self.served, bucket.clone()));
            GateLine {
                requests: BTreeMap::new(),
                started: 0,
                pace: Duration::ZERO,
            }
        });
        let held = HeldRequest {
            request,
            since: now,
            limit,
            started_before: line.started,
        };
        line.requests.insert(self.last_number, held);
    }

    /// The request to start next, unless the slice is used up. If the oldest of a bucket would hardly end in time, then so would
    /// each one after it by its turn. The newest goes first then.
    pub fn take_next(&mut self, has_time: impl Fn(&T) -> bool) -> Option<(GatePass, T)> {
        while !self.slice_left.is_zero() {
            let (served, bucket) = self.order.pop_first()?;
            let line = self.lines.get_mut(&bucket)?;
            let next = match line.requests.first_key_value() {
                Some((_, oldest)) if !has_time(&oldest.request) => line.requests.pop_last(),
                _ => line.requests.pop_first(),
            };
            if let Some((number, held)) = next {
                line.started = line.started.wrapping_add(1);
                self.served = served;
                self.limits.remove(&(held.limit, number));
                return Some((GatePass(bucket), held.request));
            }
            self.lines.remove(&bucket);
        }
        None
    }

    /// A request that has waited until its limit.
    pub fn take_late(&mut self, now: Duration) -> Option<T> {
        let first = self.limits.first_entry().filter(|it| it.key().0 <= now)?;
        let ((_, number), bucket) = first.remove_entry();
        let line = self.lines.get_mut(&bucket)?;
        let held = line.requests.remove(&number)?;
        let started = line.started.wrapping_sub(held.started_before);
        line.pace = (held.limit - held.since) / started.max(1);
        Some(held.request)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const NEVER: Duration = Duration::MAX;

    fn bucket(name: &str) -> BucketName {
        BucketName::new(name).unwrap()
    }

    /// One turn, in which each request takes as long as `cost` says.
    fn turn<T>(gate: &mut Gate<T>, is_behind: bool, cost: impl Fn(&T) -> Duration) -> Vec<T> {
        gate.begin_turn(is_behind);
        let mut started = Vec::new();
        while let Some((pass, request)) = gate.take_next(|_| true) {
            gate.charge(Some(pass), cost(&request), RESERVE_MAX);
            started.push(request);
        }
        started
    }

    #[test]
    fn turn_starts_what_fits_its_slice_in_the_order_of_arrival() {
        let mut gate = Gate::default();
        gate.charge(None, SLICE / 2, RESERVE_MAX);
        assert!(gate.is_open());
        gate.charge(None, SLICE / 8, RESERVE_MAX / 4);
        assert!(!gate.is_open());
        (0..6).for_each(|number| gate.hold(bucket("a"), Duration::ZERO, NEVER, number));
        gate.begin_turn(false);
        assert!(!gate.is_open(), "a new request would overtake them");
        assert_eq!(turn(&mut gate, false, |_| SLICE / 4), [0, 1, 2, 3]);
        assert_eq!(turn(&mut gate, true, |_| SLICE / 4), [4]);
        assert_eq!(turn(&mut gate, false, |_| SLICE / 4), [5]);
        assert!(gate.is_open() && gate.lines.is_empty() && gate.order.is_empty());
    }

    #[test]
    fn newest_request_goes_first_while_the_oldest_lacks_time() {
        let mut gate = Gate::default();
        (0..4).for_each(|number| gate.hold(bucket("a"), Duration::ZERO, NEVER, number));
        let mut start = |has_time: bool| {
            let (pass, request) = gate.take_next(|_| has_time).unwrap();
            gate.charge(Some(pass), Duration::ZERO, RESERVE_MAX);
            request
        };
        assert_eq!([false, false, true, false].map(&mut start), [3, 2, 0, 1]);
    }

    #[test]
    fn buckets_get_equal_time_whatever_their_requests_cost() {
        let mut gate = Gate::default();
        for (name, cost) in [("costly", SLICE * 5), ("cheap", SLICE / 10)] {
            (0..1_000).for_each(|_| gate.hold(bucket(name), Duration::ZERO, NEVER, cost));
        }
        let started: Vec<_> = (0..60)
            .flat_map(|_| turn(&mut gate, false, |cost| *cost))
            .collect();
        let time = |is_costly| -> Duration {
            let own = started.iter().filter(|cost| (**cost > SLICE) == is_costly);
            own.sum()
        };
        assert!(time(true).abs_diff(time(false)) <= SLICE * 5);

        gate.hold(bucket("quiet"), Duration::ZERO, NEVER, Duration::ZERO);
        let next: Vec<_> = (0..2)
            .flat_map(|_| turn(&mut gate, false, |cost| *cost))
            .collect();
        assert!(next.contains(&Duration::ZERO), "it waits behind no backlog");
    }

    #[test]
    fn request_is_given_up_at_its_own_limit_also_behind_patient_ones() {
        let mut gate = Gate::default();
        let ms = Duration::from_millis;
        for limit in [900, 100, 500] {
            gate.hold(bucket("a"), Duration::ZERO, ms(limit), limit);
        }
        assert_eq!(gate.take_late(ms(99)), None);
        assert_eq!(gate.take_late(ms(100)), Some(100));
        assert_eq!(gate.take_late(ms(100)), None);
        assert_eq!(turn(&mut gate, false, |_| Duration::ZERO), [900, 500]);
        assert_eq!(gate.waiting(), 0);
    }

    #[test]
    fn line_that_has_given_a_request_up_takes_only_those_that_it_can_start_in_time() {
        let mut gate = Gate::default();
        let ms = Duration::from_millis;
        gate.hold(bucket("a"), ms(0), ms(100), ());
        (0..30).for_each(|_| gate.hold(bucket("a"), ms(0), NEVER, ()));
        for _ in 0..10 {
            let (pass, ()) = gate.take_next(|_| false).unwrap();
            gate.charge(Some(pass), Duration::ZERO, RESERVE_MAX);
        }
        assert!(gate.has_room(&bucket("a"), ms(1)));
        assert!(gate.take_late(ms(100)).is_some());

        assert!(!gate.has_room(&bucket("a"), ms(399)), "20 wait, 10 ms each");
        assert!(gate.has_room(&bucket("a"), ms(400)));
        assert!(gate.has_room(&bucket("b"), ms(1)));
        turn(&mut gate, false, |_| Duration::ZERO);
        assert!(gate.has_room(&bucket("a"), ms(1)));
    }
}
