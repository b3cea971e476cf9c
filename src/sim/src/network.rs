//! The network: delays, reordering, loss, duplicates, narrow links, and links that are cut in one direction or in both.
//!
//! What is lost on a good link is lost silently. Knows nothing of what messages say.
//!
//! Invariant: a message that was refused is never delivered.

use rand::RngExt as _;
use rand_chacha::ChaCha8Rng;
use rejoin_core::limits::PEER_MESSAGE_SMALL_BYTES;
use rejoin_core::limits::links::{LANE_LATE_MS, LANE_QUEUE_MS};
use rejoin_core::machine::message::Message;
use std::collections::{BTreeMap, BTreeSet};
use std::ops::RangeInclusive;

/// What a slow link adds to the delay, and how often it loses a message.
const SLOW_MS: u64 = 1_000;
const SLOW_LOSS: f64 = 0.1;
/// 100 kbit/s.
const NARROW_BYTES_PER_MS: u64 = 12;

/// By default, every message arrives at once, and a node that is down refuses it.
#[derive(Debug, Clone)]
pub struct Network {
    /// Probabilities per message.
    pub loss: f64,
    pub duplication: f64,
    pub delay_ms: RangeInclusive<u64>,
    /// What becomes of a message to a node that is down.
    pub down: Outage,
    /// Whatever others send to these nodes is lost.
    pub silent: BTreeSet<usize>,
    /// From, to.
    cuts: BTreeMap<(usize, usize), Outage>,
    /// Late, and lossy.
    slow: BTreeSet<(usize, usize)>,
    /// Until when a narrow link is busy.
    busy_until_ms: BTreeMap<(usize, usize), u64>,
}

/// What a broken link does with a message.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Outage {
    /// The sender is told at once, as by a closed connection.
    Refuses,
    Swallows,
    /// One of the two, drawn for each message.
    Either,
}

/// What becomes of a message.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Route {
    Refused,
    Swallowed,
    /// After so many milliseconds, and perhaps a second time.
    Arrives {
        first: u64,
        again: Option<u64>,
    },
}

impl Default for Network {
    fn default() -> Self {
        Self {
            loss: 0.0,
            duplication: 0.0,
            delay_ms: 0..=0,
            down: Outage::Refuses,
            silent: BTreeSet::new(),
            cuts: BTreeMap::new(),
            slow: BTreeSet::new(),
            busy_until_ms: BTreeMap::new(),
        }
    }
}

impl Network {
    /// Breaks one direction of a link.
    pub fn cut(&mut self, from: usize, to: usize, outage: Outage) {
        self.cuts.insert((from, to), outage);
    }

    /// Breaks both directions of a link.
    pub fn separate(&mut self, one: usize, other: usize, outage: Outage) {
        self.cut(one, other, outage);
        self.cut(other, one, outage);
    }

    /// Breaks every link between two sides, and mends all others.
    pub fn partition(&mut self, sides: &[bool], outage: Outage) {
        self.heal();
        for one in 0..sides.len() {
            for other in (0..one).filter(|other| sides[*other] != sides[one]) {
                self.separate(one, other, outage);
            }
        }
    }

    pub fn outage(&self, from: usize, to: usize) -> Option<Outage> {
        self.cuts.get(&(from, to)).copied()
    }

    /// One direction of a link becomes slow.
    pub fn slow_down(&mut self, from: usize, to: usize) {
        self.slow.insert((from, to));
    }

    /// Ends all cuts and slow links.
    pub fn heal(&mut self) {
        self.cuts.clear();
        self.slow.clear();
    }

    /// `is_up`: whether the receiver accepts a connection.
    pub(crate) fn route(&self, from: usize, to: usize, is_up: bool, rng: &mut ChaCha8Rng) -> Route {
        if self.silent.contains(&to) {
            return Route::Swallowed;
        }
        match (!is_up).then_some(self.down).or(self.outage(from, to)) {
            Some(Outage::Refuses) => return Route::Refused,
            Some(Outage::Either) if rng.random_bool(0.5) => return Route::Refused,
            Some(Outage::Either | Outage::Swallows) => return Route::Swallowed,
            None => {}
        }
        let is_slow = self.slow.contains(&(from, to));
        if rng.random_bool(self.loss) || (is_slow && rng.random_bool(SLOW_LOSS)) {
            return Route::Swallowed;
        }
        let delay = |rng: &mut ChaCha8Rng| rng.random_range(self.delay_ms.clone());
        let first = delay(rng) + if is_slow { SLOW_MS } else { 0 };
        let again = rng
            .random_bool(self.duplication)
            .then(|| first + 4 * delay(rng));
        Route::Arrives { first, again }
    }

    /// How long a message takes to cross a narrow link. Large ones take turns, and small ones pass between their pieces.
    pub(crate) fn squeeze(
        &mut self,
        from: usize,
        to: usize,
        message: &Message,
        now_ms: u64,
    ) -> u64 {
        if message.size_bytes() <= PEER_MESSAGE_SMALL_BYTES {
            return LANE_QUEUE_MS;
        }
        let until_ms = self.busy_until_ms.entry((from, to)).or_default();
        *until_ms = now_ms.max(*until_ms) + message.size_bytes() as u64 / NARROW_BYTES_PER_MS;
        LANE_QUEUE_MS + *until_ms - now_ms
    }
}

/// The times after which a narrow link reports that a message is still on its way.
pub(crate) fn progress_reports(takes_ms: u64) -> impl Iterator<Item = u64> {
    (LANE_LATE_MS..takes_ms - LANE_QUEUE_MS).step_by(LANE_LATE_MS as usize)
}
