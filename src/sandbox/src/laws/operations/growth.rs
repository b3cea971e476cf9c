//! Histories that are large where real use is: in names, numbers, counters and time, and in operations, members, actors and merges.
//!
//! Data only. Most begin alike: one operation brings in two items on all replicas, and the later operations meet on those.

use super::history::{ClockStyle, History, LONG_SETUP_STEPS_MAX, REPLICAS, Series, Step};
use super::variation::{Operation, Variations};
use crate::laws::rng::SplitMix64;
use std::collections::BTreeSet;

const DAY_MS: u64 = 24 * 3_600_000;
const GAPS_MS: [u64; 8] = [
    1,
    400,
    61_000,
    3_700_000,
    DAY_MS + 1,
    8 * DAY_MS,
    51 * DAY_MS,
    800 * DAY_MS,
];
const COUNTER_LIMITS: [u64; 9] = [
    100,
    128,
    256,
    1_000,
    10_000,
    1 << 16,
    1_000_000,
    1 << 24,
    1 << 31,
];
const INTEGERS: [i64; 10] = [
    99,
    200,
    999,
    40_000,
    (1 << 24) + 1,
    1_500_000_000,
    3_000_000_001,
    (1 << 53) + 1,
    i64::MAX / 2,
    -2_000_000_000,
];
const NAME_BYTES: [usize; 7] = [20, 40, 70, 300, 300, 1_100, 4_200];
/// The name on which operations meet.
const ITEM: &str = "item";
/// Names that careless code takes for it, or for each other.
const SIMILAR_NAMES: [&str; 7] = [
    ITEM, "Item", "item ", "item10", "item.1", "item/1", "item|1",
];

pub(super) struct Growth<'a> {
    variations: &'a Variations,
    keywords: BTreeSet<String>,
    rng: SplitMix64,
}

impl<'a> Growth<'a> {
    pub fn new(variations: &'a Variations, keywords: BTreeSet<String>, rng: SplitMix64) -> Self {
        Self {
            variations,
            keywords,
            rng,
        }
    }

    /// The history with this index among those that have a series of so many rounds.
    pub fn history(&mut self, rounds: usize, index: usize) -> History {
        let typical = self.variations.typical();
        // Types tend to list first what adds, and the first histories may be the only ones that get fuel.
        let first = if index < 2 {
            0
        } else {
            self.rng.small(typical.len())
        };
        let place = if index < 2 { 0 } else { self.rng.small(3) };
        let picked = [
            first,
            self.rng.below(typical.len()),
            self.rng.below(typical.len()),
        ];
        let pool = picked.map(|index| self.named(&typical[index], place, ITEM));
        match rounds {
            0 if self.rng.one_in(6) => {
                let pool = self.variations.pool(index + typical.len(), &mut self.rng);
                let history = History::generate(&pool, &mut self.rng);
                self.with_large_writers(history)
            }
            0 => self.wide(&pool),
            _ => self.long(&pool, rounds, index),
        }
    }

    /// A short history with large parts.
    fn wide(&mut self, picked: &[Operation; 3]) -> History {
        let both = |operation: &Operation| [operation.clone(), operation.renamed(ITEM, "item1")];
        let mut pool = Vec::from_iter(picked.iter().flat_map(both));
        // With two bytes in a character, a cut can split one.
        let long = format!(
            "{}{}",
            self.rng.pick(&["", "n"]),
            self.rng
                .pick(&["nn", "é"])
                .repeat(self.rng.pick(&NAME_BYTES) / 2)
        );
        let (kind, integer, place) = (
            self.rng.below(20),
            self.rng.pick(&INTEGERS),
            self.rng.below(6),
        );
        for (index, operation) in pool.iter_mut().enumerate() {
            let rng = &mut self.rng;
            *operation = match kind {
                0..3 => self.named(operation, place, &format!("{long}{}", index % 2)),
                3..5 => self.named(&picked[index / 2], place + 1, &format!("{long}{index}")),
                5..10 => operation.with_integers(|old| {
                    if rng.one_in(4) {
                        old
                    } else {
                        integer + rng.below(3) as i64
                    }
                }),
                10 => operation.widened(rng.pick(&[20, 140])),
                11..13 => operation.renamed("item1", rng.pick(&SIMILAR_NAMES)),
                _ => continue,
            };
        }
        let mut history = History::generate(&pool, &mut self.rng);
        history.setup.truncate(self.rng.below(6));
        let mut start = Vec::from_iter(pool[..2].iter().map(|operation| Step::Apply {
            replica: 0,
            operation: operation.clone(),
        }));
        start.extend((1..REPLICAS).map(|into| Step::Merge { from: 0, into }));
        if self.rng.one_in(3) {
            history.operations = pool[2..4].to_vec();
        } else {
            history.operations[0] = self.rng.pick(&pool);
            start.push(Step::Request {
                replica: self.rng.small(REPLICAS),
                operation: self.rng.pick(&pool[..4]),
            });
        }
        history.setup.splice(..0, start);
        self.with_large_writers(history)
    }

    /// A history with many operations, actors or merges.
    fn long(&mut self, pool: &[Operation; 3], rounds: usize, index: usize) -> History {
        let mut history = History {
            is_large: true,
            ..History::generate(pool, &mut self.rng)
        };
        if self.rng.one_in(2) {
            history = self.with_large_writers(history);
        }
        let rng = &mut self.rng;
        // A run passes over its state for each operation, so the largest states come from crowds.
        let is_huge = rounds > 1_000;
        let is_crowd = index.is_multiple_of(2) != (rounds > 256 && !is_huge);
        let has_many_items = if is_huge {
            is_crowd
        } else {
            index < 2 || !rng.one_in(4)
        };
        let series = Series {
            round: pool[..if index < 2 { 1 } else { 1 + rng.below(2) }].to_vec(),
            rounds,
            first: 0,
            numbered: has_many_items.then(|| ITEM.to_owned()),
            is_rising: rng.one_in(2),
        };
        history.operations = Self::last_operations(pool, &series, index, rng);
        let replica = rng.below(2);
        let tail = history
            .setup
            .split_off(history.setup.len().saturating_sub(rng.small(3)));
        history.setup.push(Step::Request {
            replica,
            operation: rng.pick(pool),
        });
        history.setup.push(Step::Merge {
            from: replica,
            into: 1 - replica,
        });
        if rounds < 100 && index % 5 == 4 {
            while history.setup.len() < LONG_SETUP_STEPS_MAX * 3 / 4 {
                history.setup.extend(History::generate(pool, rng).setup);
            }
        } else {
            let step = |replica, series| {
                if is_crowd {
                    Step::Crowd { replica, series }
                } else {
                    Step::Run { replica, series }
                }
            };
            history.setup.push(step(replica, series.clone()));
            if index > 1 && rng.one_in(3) {
                let other = Series {
                    round: vec![rng.pick(pool)],
                    first: rng.pick(&[0, rounds as u16]),
                    ..series
                };
                history.setup.push(step(rng.below(2), other));
            }
        }
        if rng.one_in(2) {
            history.setup.push(Step::Merge {
                from: replica,
                into: 1 - replica,
            });
        }
        history.setup.extend(tail);
        history
    }

    /// They add new items after a series, or return to its first or last one.
    fn last_operations(
        pool: &[Operation; 3],
        series: &Series,
        index: usize,
        rng: &mut SplitMix64,
    ) -> Vec<Operation> {
        let old = rng.pick(&[0, series.rounds - 1]);
        let mut draw = || {
            let factor = rng.pick(&[1, 1_000]);
            series
                .varied(&rng.pick(pool), old)
                .with_integers(|integer| integer.saturating_mul(factor))
        };
        if index.is_multiple_of(3) {
            vec![
                series.varied(&pool[0], series.rounds),
                series.varied(&pool[0], series.rounds + 1),
                draw(),
            ]
        } else {
            vec![draw(), draw()]
        }
    }

    fn with_large_writers(&mut self, mut history: History) -> History {
        history.is_large = true;
        let (writers, rng) = (&mut history.writers, &mut self.rng);
        writers.has_hashed_actors = rng.one_in(4);
        if rng.one_in(2) {
            writers.counters_used = rng.pick(&COUNTER_LIMITS) - 1 - rng.below(4) as u64;
            writers.counter_gap = rng.pick(&[0, 0, 63]);
        }
        writers.tick_ms = rng.one_in(2).then(|| rng.pick(&GAPS_MS));
        if rng.one_in(4) {
            writers.clock = ClockStyle::Jumps;
        }
        let wait = Step::Wait {
            ms: GAPS_MS[GAPS_MS.len() - 1 - rng.small(GAPS_MS.len())],
        };
        history.setup.insert(
            history.setup.len() - rng.small(history.setup.len() + 1),
            wait,
        );
        history
    }

    /// The operation with this name at one of the places where users choose a name.
    fn named(&self, operation: &Operation, place: usize, name: &str) -> Operation {
        let mut names = operation.names();
        names.retain(|name| !self.keywords.contains(name));
        names
            .iter()
            .cycle()
            .nth(place)
            .map_or_else(|| operation.clone(), |old| operation.renamed(old, name))
    }
}
