//! Adapts the rate of background work to how long requests wait for this node's shard and disk (Dynamo 6.5).
//!
//! As in the paper: the 99th percentile of the last 60 seconds against a threshold. The last full second is also checked, since a
//! closed loop of slow requests weighs little in a minute of fast ones. Above the threshold the rate is halved each second, below
//! it grows by a sixteenth of its ceiling. A second without requests always counts as good, since work done in it delays no
//! client. Waiting for other nodes does not count: holding back here would not shorten it. The floor rises with the writes,
//! and to `refill_rate_min` while lost copies are restored.
//!
//! Every kind of work gets its share: a kind that was refused comes before those that ask later.
//!
//! Invariant: the rate stays between its floor and its ceiling, so work goes on, under any load, and no kind of it waits for more
//! than one item of each other kind.

use super::settings::RepairSettings;
use crate::limits::{
    BACKGROUND_ITEMS_PER_WRITE, BACKGROUND_RATE_MAX, BACKGROUND_RATE_MIN, BATCH_ITEMS_SAVED_MAX,
    BATCHED_RECORDS_PER_ITEM, EXCHANGE_BATCH_KEYS, EXCHANGE_BATCH_KEYS_BUSY,
    FOREGROUND_P99_MS_DEFAULT, FOREGROUND_WINDOW_S, WALKED_RECORDS_PER_ITEM,
};
use crate::names::Millis;
use crate::ring::placement::Placement;
use std::collections::VecDeque;

/// Requests of one second: all, the writes, and those above the threshold.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
struct Second {
    requests: u64,
    writes: u64,
    slow: u64,
}

/// What a client waits for, at its coordinator or at a replica.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum ClientWork {
    Read,
    Write,
}

/// The kinds of background work that share the rate.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum WorkKind {
    Trees,
    Exchanges,
    Misplaced,
    Removal,
    Clearing,
    Journals,
    Merges,
    Hints,
}

/// The rate of background work, and what is left of it right now.
#[derive(Debug)]
pub struct Admission {
    threshold_ms: u64,
    rate: u64,
    rate_min: u64,
    /// In thousandths of an item; below zero after one that weighs more than was there.
    saved: i64,
    counted_at: Millis,
    /// Kinds that were refused and have not been served since, the first refused first, with the time until which
    /// their turn is kept: a kind that has nothing to do any more does not ask again.
    turns: VecDeque<(WorkKind, Millis)>,
    second: u64,
    current: Second,
    /// The seconds before, oldest first, and their sum.
    window: VecDeque<Second>,
    sum: Second,
}

impl Default for Admission {
    fn default() -> Self {
        Self {
            threshold_ms: FOREGROUND_P99_MS_DEFAULT,
            rate: BACKGROUND_RATE_MAX,
            rate_min: BACKGROUND_RATE_MIN,
            saved: 1_000,
            counted_at: Millis(0),
            turns: VecDeque::new(),
            second: 0,
            current: Second::default(),
            window: VecDeque::new(),
            sum: Second::default(),
        }
    }
}

impl Second {
    /// Whether more than one in a hundred was slow.
    fn is_bad(self) -> bool {
        self.slow * 100 > self.requests
    }
}

impl Admission {
    /// Sets the wait above which a request counts as slow, and the floor. Call it when either argument has changed.
    ///
    /// All nodes raise their floor while copies are lost, since any may be a source. It allows one item for each record: moving a
    /// record costs half of that, and the rest pays for trees, listings and the other kinds of work.
    pub fn configure(&mut self, settings: &RepairSettings, placement: &Placement) {
        self.threshold_ms = settings.foreground_p99_ms;
        self.rate_min = if placement.lacks_copies() {
            settings
                .refill_rate_min
                .div_ceil(u64::from(settings.share.shards.max(1)))
                .clamp(BACKGROUND_RATE_MIN, BACKGROUND_RATE_MAX)
        } else {
            BACKGROUND_RATE_MIN
        };
        self.rate = self.rate.max(self.rate_min);
    }

    pub fn on_request(&mut self, now: Millis, work: ClientWork) {
        self.advance(now);
        self.current.requests += 1;
        self.current.writes += u64::from(work == ClientWork::Write);
    }

    /// Records how long the latest request has waited for this node.
    pub fn on_wait(&mut self, wait_ms: u64) {
        self.current.slow += u64::from(wait_ms > self.threshold_ms);
    }

    /// Pays for further items of permitted work whose size was not known before. The debt is bounded as in `permit_heavy`.
    pub fn charge(&mut self, items: u64) {
        self.saved = self
            .saved
            .saturating_sub_unsigned(1_000 * items)
            .max(1_000 - self.burst());
    }

    /// The same for records that were read in order, which are free without clients.
    pub fn charge_walk(&mut self, now: Millis, records: u64) {
        if records >= WALKED_RECORDS_PER_ITEM && self.has_clients(now) {
            self.charge(records / WALKED_RECORDS_PER_ITEM);
        }
    }

    /// The most records in a batch: with clients, no more than one permit can pay for.
    pub fn batch_records_max(&mut self, now: Millis) -> usize {
        if !self.has_clients(now) {
            return EXCHANGE_BATCH_KEYS;
        }
        // Each batch waits for a sync, so small ones would keep a slow disk below `refill_rate_min`.
        let keys_max = if self.rate_min > BACKGROUND_RATE_MIN {
            EXCHANGE_BATCH_KEYS
        } else {
            EXCHANGE_BATCH_KEYS_BUSY
        };
        ((self.burst() as u64 / 1_000 * BATCHED_RECORDS_PER_ITEM) as usize).min(keys_max)
    }

    /// Pays for the rest of a permitted batch, which is free without clients. It also uses up most of what was saved: batches
    /// that begin together arrive together, and a request would wait behind them all.
    pub fn charge_batch(&mut self, now: Millis, records: usize) {
        if self.has_clients(now) {
            self.saved = self.saved.min(1_000 * BATCH_ITEMS_SAVED_MAX);
            self.charge((records as u64 / BATCHED_RECORDS_PER_ITEM).saturating_sub(1));
        }
    }

    /// Pays for the rest of a permitted slice of hints. They are read and stored in order, like the records of a batch.
    pub fn charge_hints(&mut self, hints: usize) {
        self.charge((hints as u64 / BATCHED_RECORDS_PER_ITEM).saturating_sub(1));
    }

    /// Asks for one item: a key, a hint, a slice of a partition. False: not before `next_permit_at`.
    pub fn permit(&mut self, now: Millis, work: WorkKind) -> bool {
        self.permit_heavy(now, work, 1)
    }

    /// The same for work that costs several items. Later work waits longer, but at most for a sixteenth of a second's work;
    /// otherwise light work would wait for heavy work at the minimum rate.
    pub fn permit_heavy(&mut self, now: Millis, work: WorkKind, items: i64) -> bool {
        self.advance(now);
        let place = self.turns.iter().position(|(waiting, _)| *waiting == work);
        // Kinds that are earlier in the queue get their items too.
        let before = place.unwrap_or(self.turns.len());
        let needed = 1_000 * (1 + i64::try_from(before).unwrap_or(i64::MAX / 1_000 - 1));
        let is_permitted = self.saved >= needed;
        // A turn is kept until the next item is there and for as long again.
        let kept_until = now.after(2 * self.pause_ms());
        match (is_permitted, place) {
            (true, _) => {
                self.turns.retain(|(waiting, _)| *waiting != work);
                self.saved -= (1_000 * items).min(self.burst());
            }
            (false, Some(place)) => self.turns[place].1 = kept_until,
            (false, None) => self.turns.push_back((work, kept_until)),
        }
        is_permitted
    }

    /// Whether a client's request has arrived in this second or the one before.
    pub fn has_clients(&mut self, now: Millis) -> bool {
        self.advance(now);
        let mut latest = self.window.back().into_iter().chain([&self.current]);
        latest.any(|second| second.requests > 0)
    }

    /// Milliseconds from one item to the next.
    fn pause_ms(&self) -> u64 {
        1_000_u64.div_ceil(self.rate)
    }

    /// Thousandths of items that are saved up at most.
    fn burst(&self) -> i64 {
        i64::try_from((self.rate * 1_000 / 16).max(1_000)).unwrap_or(i64::MAX)
    }

    /// When an item will be permitted, if nothing changes. If one is available but reserved for another kind of work: after that
    /// kind's turn.
    pub fn next_permit_at(&mut self, now: Millis) -> Millis {
        self.advance(now);
        let missing = u64::try_from(1_000 - self.saved).unwrap_or(0);
        match (missing, self.turns.is_empty()) {
            (0, true) => now,
            (0, false) => now.after(self.pause_ms()),
            (missing, _) => now.after(missing.div_ceil(self.rate)),
        }
    }

    /// Items a second, as of now.
    pub fn rate(&self) -> u64 {
        self.rate
    }

    fn advance(&mut self, now: Millis) {
        let passed_ms = now.since(self.counted_at);
        self.counted_at = self.counted_at.max(now);
        let burst = self.burst();
        let earned = i64::try_from(self.rate.saturating_mul(passed_ms)).unwrap_or(i64::MAX);
        self.saved = self.saved.saturating_add(earned).min(burst);
        self.turns.retain(|(_, kept_until)| *kept_until >= now);
        let second = self.counted_at.0 / 1_000;
        let passed_s = second - self.second;
        self.second = second;
        let remembered_s = FOREGROUND_WINDOW_S as u64 + 1;
        for _ in 0..passed_s.min(remembered_s) {
            self.end_second();
        }
        let grown = passed_s.saturating_sub(remembered_s) * (BACKGROUND_RATE_MAX / 16);
        self.rate = (self.rate + grown).min(BACKGROUND_RATE_MAX);
    }

    fn end_second(&mut self) {
        let ended = std::mem::take(&mut self.current);
        self.window.push_back(ended);
        self.sum.requests += ended.requests;
        self.sum.slow += ended.slow;
        if self.window.len() > FOREGROUND_WINDOW_S
            && let Some(oldest) = self.window.pop_front()
        {
            self.sum.requests -= oldest.requests;
            self.sum.slow -= oldest.slow;
        }
        let is_bad = ended.requests > 0 && (ended.is_bad() || self.sum.is_bad());
        let rate = if is_bad {
            self.rate / 2
        } else {
            self.rate + BACKGROUND_RATE_MAX / 16
        };
        self.rate = rate
            .max(BACKGROUND_ITEMS_PER_WRITE * ended.writes)
            .clamp(self.rate_min, BACKGROUND_RATE_MAX);
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::names::NodeId;
    use crate::repair::schedule::ShardShare;
    use crate::ring::partition::Partitions;
    use crate::ring::refill::{Refill, RefillCause};
    use proptest::prelude::*;

    impl Admission {
        fn on_latency(&mut self, now: Millis, wait_ms: u64) {
            self.on_request(now, ClientWork::Read);
            self.on_wait(wait_ms);
        }
    }

    #[test]
    fn batches_stay_whole_beside_clients_while_a_minimum_rate_applies() {
        for (rate_min, expected) in [
            (BACKGROUND_RATE_MIN, EXCHANGE_BATCH_KEYS_BUSY),
            (1_000, EXCHANGE_BATCH_KEYS),
        ] {
            let mut admission = Admission {
                rate_min,
                rate: 1_000,
                ..Admission::default()
            };
            admission.on_request(Millis(0), ClientWork::Write);
            assert_eq!(admission.batch_records_max(Millis(0)), expected);
        }
    }

    #[test]
    fn floor_is_twice_the_rate_of_writes() {
        let mut admission = Admission::default();
        for ms in 0..30_000 {
            admission.on_request(Millis(ms), ClientWork::Write);
            admission.on_wait(400);
        }
        assert_eq!(admission.rate(), 2_000);
    }

    #[test]
    fn refill_rate_is_shared_by_the_shards_and_holds_only_while_copies_are_lost() {
        let node = NodeId::new("a").unwrap();
        let partitions = Partitions::new(16).unwrap();
        let whole = Placement::alone(partitions, node.clone());
        let refill = Refill::finished(1, 1, RefillCause::Loss).begun(partitions);
        let emptied = whole.clone().with_refills([(node, refill)].into());
        let mut admission = Admission::default();
        let mut now = Millis(0);
        for (placement, refill_rate_min, expected) in [
            (&emptied, 0, BACKGROUND_RATE_MIN),
            (&emptied, 2_000, 1_000),
            (&emptied, u64::MAX, BACKGROUND_RATE_MAX),
            (&whole, 2_000, BACKGROUND_RATE_MIN),
        ] {
            let settings = RepairSettings {
                share: ShardShare {
                    shard: 0,
                    shards: 2,
                },
                refill_rate_min,
                ..RepairSettings::default()
            };
            admission.configure(&settings, placement);
            live(&mut admission, &mut now, 20, 5, 60);
            assert_eq!(admission.rate(), expected);
        }
    }

    /// Milliseconds that the next item is waited for, at most.
    fn wait_ms(admission: &mut Admission, now: Millis) -> u64 {
        admission.next_permit_at(now).since(now)
    }

    /// `seconds` with `requests` of `latency_ms` in each.
    fn live(
        admission: &mut Admission,
        now: &mut Millis,
        seconds: u64,
        requests: u64,
        latency_ms: u64,
    ) {
        for _ in 0..seconds {
            for _ in 0..requests {
                admission.on_latency(*now, latency_ms);
            }
            *now = now.after(1_000);
        }
    }

    proptest! {
        #[test]
        fn background_work_never_starves(waits in proptest::collection::vec((0..5_000u64, 0..9_000u64), 0..300)) {
            let mut admission = Admission::default();
            let mut now = Millis(7);
            for (pause_ms, latency_ms) in waits {
                now = now.after(pause_ms);
                admission.on_latency(now, latency_ms);
                let at = admission.next_permit_at(now);
                prop_assert!(at.since(now) <= 1_000 / BACKGROUND_RATE_MIN);
                prop_assert!(admission.permit(at, WorkKind::Trees));
                now = at;
            }
        }

        #[test]
        fn it_backs_off_within_two_seconds_whatever_was_before(
            good_s in 0..200u64, good in 0..2_000u64, bad in 1..50u64,
        ) {
            let mut admission = Admission::default();
            let mut now = Millis(0);
            live(&mut admission, &mut now, good_s, good, 3);
            let before = { admission.permit(now, WorkKind::Trees); admission.rate() };
            live(&mut admission, &mut now, 2, bad, 400);
            admission.permit(now, WorkKind::Trees);
            prop_assert!(admission.rate() <= before / 2, "{} of {before}", admission.rate());
        }

        #[test]
        fn it_recovers_when_clients_do(bad_s in 1..100u64, bad in 1..500u64, good in 0..500u64) {
            let mut admission = Admission::default();
            let mut now = Millis(0);
            live(&mut admission, &mut now, bad_s, bad, 400);
            live(&mut admission, &mut now, FOREGROUND_WINDOW_S as u64 + 20, good, 3);
            admission.permit(now, WorkKind::Trees);
            prop_assert_eq!(admission.rate(), BACKGROUND_RATE_MAX);
        }
    }

    #[test]
    fn long_pain_brings_the_rate_to_its_floor_and_no_further() {
        let mut admission = Admission::default();
        let mut now = Millis(0);
        live(&mut admission, &mut now, 100, 10, 51);
        admission.permit(now, WorkKind::Trees);
        assert_eq!(admission.rate(), BACKGROUND_RATE_MIN);
        let mut taken = 0;
        let end = now.after(10_000);
        while now < end {
            admission.on_latency(now, 51); // It stays bad.
            taken += u64::from(admission.permit(now, WorkKind::Trees));
            now = now.after(1);
        }
        assert!((490..=510).contains(&taken), "{taken} in ten seconds");
    }

    #[test]
    fn what_comes_after_something_heavy_waits_longer_and_at_the_floor_a_sixteenth_of_a_second() {
        let wait_after = |admission: &mut Admission, now: Millis| {
            while admission.permit(now, WorkKind::Trees) {}
            let next = admission.next_permit_at(now);
            assert!(admission.permit_heavy(next, WorkKind::Trees, 64));
            admission.next_permit_at(next).since(next)
        };
        let mut admission = Admission::default();
        let mut now = Millis(1_000_000);
        let waits = wait_after(&mut admission, now);
        assert!(waits >= 64_000 / BACKGROUND_RATE_MAX, "{waits}");
        live(&mut admission, &mut now, 100, 10, 400);
        let waits = wait_after(&mut admission, now);
        assert!((62..=63).contains(&waits), "{waits}");
    }

    #[test]
    fn one_slow_request_in_a_hundred_is_not_pain() {
        let mut admission = Admission::default();
        let mut now = Millis(0);
        for _ in 0..90 {
            admission.on_latency(now, 400);
            live(&mut admission, &mut now, 1, 99, 3);
        }
        admission.permit(now, WorkKind::Trees);
        assert_eq!(admission.rate(), BACKGROUND_RATE_MAX);
        assert_eq!(wait_ms(&mut admission, now), 0);
    }

    #[test]
    fn seconds_in_which_nobody_asks_are_good_ones_whatever_was_before() {
        let mut admission = Admission::default();
        let mut now = Millis(0);
        live(&mut admission, &mut now, 10, 21, 255);
        admission.permit(now, WorkKind::Hints);
        assert_eq!(admission.rate(), BACKGROUND_RATE_MIN);
        live(&mut admission, &mut now, 20, 0, 0);
        admission.permit(now, WorkKind::Hints);
        assert_eq!(admission.rate(), BACKGROUND_RATE_MAX);
    }

    #[test]
    fn at_the_floor_every_kind_of_work_that_asks_gets_its_share() {
        let mut admission = Admission::default();
        let mut now = Millis(0);
        live(&mut admission, &mut now, 100, 10, 400);
        let kinds = [
            WorkKind::Trees,
            WorkKind::Exchanges,
            WorkKind::Removal,
            WorkKind::Hints,
        ];
        let mut taken = [0_u64; 4];
        let end = now.after(20_000);
        while now < end {
            admission.on_latency(now, 400); // It stays bad.
            for (kind, taken) in kinds.iter().zip(&mut taken) {
                *taken += u64::from(admission.permit(now, *kind));
            }
            let next = admission.next_permit_at(now);
            assert!(next > now && next.since(now) <= 1_000 / BACKGROUND_RATE_MIN);
            now = next;
        }
        let all: u64 = taken.iter().sum();
        assert!(all >= 20 * BACKGROUND_RATE_MIN * 9 / 10, "{taken:?}");
        assert!(taken.iter().all(|taken| *taken >= all / 5), "{taken:?}");
    }

    #[test]
    fn the_turn_of_a_kind_that_has_nothing_to_do_any_more_passes() {
        let mut admission = Admission::default();
        let mut now = Millis(0);
        live(&mut admission, &mut now, 100, 10, 400);
        while admission.permit(now, WorkKind::Trees) {}
        assert!(!admission.permit(now, WorkKind::Hints));
        let mut taken = 0;
        let end = now.after(10_000);
        while now < end {
            admission.on_latency(now, 400);
            now = admission.next_permit_at(now);
            taken += u64::from(admission.permit(now, WorkKind::Exchanges));
        }
        assert!(taken >= 10 * BACKGROUND_RATE_MIN * 8 / 10, "{taken}");
    }
}
