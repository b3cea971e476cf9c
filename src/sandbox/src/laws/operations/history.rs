//! A history that the laws are tried on: how it is generated, and its smaller forms.
//!
//! Data only; `replicas` runs it. Writers are assigned when it runs, so that any step can be left out.

use super::variation::Operation;
use crate::laws::rng::SplitMix64;
use crate::laws::shrinking::smaller_json;
use serde::{Deserialize, Serialize};

/// Three are enough for a state to arrive by two routes.
pub(super) const REPLICAS: usize = 3;
/// Steps before the operations that a law is about.
const SETUP_STEPS_MAX: usize = 8;
/// The same in a long history.
pub(super) const LONG_SETUP_STEPS_MAX: usize = 80;
/// Rounds in one series.
const SERIES_MAX: usize = 1_100;
/// How far a clock moves from its start: 30 years.
const ELAPSED_MS_MAX: u64 = 30 * 365 * 24 * 3_600_000;
const START_MS: u64 = 1_700_000_000_000;
/// Operations above this size are not taken apart: each field would make a copy.
const SHRUNK_OPERATION_BYTES_MAX: usize = 4 * 1024;

#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub(super) struct History {
    /// Brings the replicas into their states.
    pub setup: Vec<Step>,
    /// One to three operations, which each law applies in its own way.
    pub operations: Vec<Operation>,
    pub writers: WriterStyle,
    /// It is so large in some respect that a correct type may meet a limit.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub is_large: bool,
}

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case", deny_unknown_fields)]
pub(super) enum Step {
    Apply {
        replica: usize,
        operation: Operation,
    },
    Merge {
        from: usize,
        into: usize,
    },
    /// The replica continues under a new actor, as after a restart.
    Renew {
        replica: usize,
    },
    /// An operation under an actor of its own, as in an exact bucket. `replay` retries it after all other steps.
    Request {
        replica: usize,
        operation: Operation,
    },
    /// The replica applies them one after the other.
    Run {
        replica: usize,
        series: Series,
    },
    /// New actors apply one round each to keys without a value, and the replica merges their states.
    Crowd {
        replica: usize,
        series: Series,
    },
    Wait {
        ms: u64,
    },
}

/// Many operations, in rounds that differ in a name or in their numbers.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub(super) struct Series {
    pub round: Vec<Operation>,
    pub rounds: usize,
    /// The number of the first round.
    pub first: u16,
    /// Each round appends its number to this name.
    pub numbered: Option<String>,
    /// Each round adds its number to all integers.
    pub is_rising: bool,
}

impl Series {
    /// An operation as this round has it.
    pub fn varied(&self, operation: &Operation, round: usize) -> Operation {
        let number = usize::from(self.first) + round;
        let operation = match &self.numbered {
            Some(name) if number > 0 => operation.renamed(name, &format!("{name}{number}")),
            _ => operation.clone(),
        };
        if self.is_rising {
            operation.with_integers(|integer| integer.saturating_add(number as i64))
        } else {
            operation
        }
    }

    pub fn operations(&self) -> impl Iterator<Item = Operation> {
        (0..self.rounds).flat_map(move |round| {
            self.round
                .iter()
                .map(move |operation| self.varied(operation, round))
        })
    }
}

impl Step {
    fn series_mut(&mut self) -> Option<&mut Series> {
        match self {
            Self::Run { series, .. } | Self::Crowd { series, .. } => Some(series),
            _ => None,
        }
    }
}

/// What the writers of a history look like. The default is the easiest to read.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub(super) struct WriterStyle {
    /// Later actors sort before earlier ones.
    has_descending_actors: bool,
    /// Actors are as long as a node's, and differ only at the end.
    has_long_actors: bool,
    /// Counters that a replica's first actor has used for other keys.
    pub counters_used: u64,
    /// Counters that are skipped after each operation.
    pub counter_gap: u64,
    pub clock: ClockStyle,
    /// Actors are hashes, as in an exact bucket.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub has_hashed_actors: bool,
    /// The time between two operations, if it is not a second.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub tick_ms: Option<u64>,
}

/// What the wall clock does from one operation to the next.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub(super) enum ClockStyle {
    #[default]
    Advances,
    StandsStill,
    GoesBack,
    /// Advances, but is often some ticks ahead, as the clocks of several nodes are.
    Jumps,
}

impl WriterStyle {
    /// The name of the actor with this number, counted from 1.
    pub fn actor(self, number: usize) -> String {
        if self.has_hashed_actors {
            return format!(
                "{:016x}{number:08x}",
                SplitMix64::new(number as u64).number()
            );
        }
        let number = if self.has_descending_actors {
            if number < 100 {
                100 - number
            } else {
                1_000_000 - number
            }
        } else {
            number
        };
        if self.has_long_actors {
            format!("5f3a9c0e7b1d4826.{number}")
        } else {
            format!("w{number}")
        }
    }

    /// The wall clock after so many operations, and so long a wait.
    pub fn now_ms(self, tick: usize, waited_ms: u64) -> u64 {
        let ahead = if self.clock == ClockStyle::Jumps {
            SplitMix64::new(tick as u64).below(5)
        } else {
            0
        };
        let ticked_ms = self
            .tick_ms
            .unwrap_or(1_000)
            .saturating_mul((tick + ahead) as u64);
        let elapsed_ms = ticked_ms.saturating_add(waited_ms).min(ELAPSED_MS_MAX);
        match self.clock {
            ClockStyle::Advances | ClockStyle::Jumps => START_MS + elapsed_ms,
            ClockStyle::StandsStill => START_MS,
            ClockStyle::GoesBack => START_MS - elapsed_ms,
        }
    }

    fn generate(rng: &mut SplitMix64) -> Self {
        use ClockStyle::{Advances, GoesBack, StandsStill};
        Self {
            has_descending_actors: rng.one_in(2),
            has_long_actors: rng.one_in(4),
            // The next counters get another digit, or no longer fit in 32 bits.
            counters_used: rng.pick(&[0, 0, 8, u64::from(u32::MAX) - 1]),
            counter_gap: rng.pick(&[0, 0, 2]),
            clock: rng.pick(&[Advances, Advances, StandsStill, GoesBack]),
            ..Self::default()
        }
    }

    fn plainer(self) -> impl Iterator<Item = Self> {
        let plain = Self::default();
        let styles = [
            plain,
            Self {
                has_hashed_actors: false,
                ..self
            },
            Self {
                tick_ms: None,
                ..self
            },
            Self {
                has_descending_actors: false,
                ..self
            },
            Self {
                has_long_actors: false,
                ..self
            },
            Self {
                counters_used: 0,
                ..self
            },
            Self {
                counter_gap: 0,
                ..self
            },
            Self {
                clock: plain.clock,
                ..self
            },
        ];
        styles.into_iter().filter(move |style| *style != self)
    }
}

impl History {
    /// A history of these operations, which uses the first of them for certain.
    pub fn generate(pool: &[Operation], rng: &mut SplitMix64) -> Self {
        let setup = (0..rng.below(SETUP_STEPS_MAX + 1))
            .map(|_| {
                let replica = rng.small(REPLICAS);
                match rng.below(8) {
                    0 => Step::Renew { replica },
                    1 | 2 => Step::Merge {
                        from: replica,
                        into: (replica + 1 + rng.below(REPLICAS - 1)) % REPLICAS,
                    },
                    _ => Step::Apply {
                        replica,
                        operation: rng.pick(pool),
                    },
                }
            })
            .collect();
        let mut operations = vec![pool[0].clone(), rng.pick(pool)];
        if rng.one_in(2) {
            operations.push(rng.pick(pool));
        }
        rng.shuffle(&mut operations);
        Self {
            setup,
            operations,
            writers: WriterStyle::generate(rng),
            is_large: false,
        }
    }

    /// Checks a history that was read from a file.
    pub fn check(&self) -> Result<(), String> {
        let is_in_bounds = |step: &Step| match *step {
            Step::Apply { replica, .. }
            | Step::Request { replica, .. }
            | Step::Renew { replica } => replica < REPLICAS,
            Step::Run {
                replica,
                ref series,
            }
            | Step::Crowd {
                replica,
                ref series,
            } => {
                replica < REPLICAS
                    && (1..=SERIES_MAX).contains(&series.rounds)
                    && (1..=REPLICAS).contains(&series.round.len())
            }
            Step::Wait { ms } => ms <= ELAPSED_MS_MAX,
            Step::Merge { from, into } => from.max(into) < REPLICAS,
        };
        let counters = self.writers.counters_used.max(self.writers.counter_gap);
        if self.setup.len() > LONG_SETUP_STEPS_MAX
            || !self.setup.iter().all(is_in_bounds)
            || !(1..=REPLICAS).contains(&self.operations.len())
            || counters > u64::from(u32::MAX)
        {
            return Err(format!(
                "a history has up to {LONG_SETUP_STEPS_MAX} steps on {REPLICAS} replicas, {SERIES_MAX} rounds in a series, 1 to {REPLICAS} operations, and counters of 32 bits"
            ));
        }
        Ok(())
    }

    pub fn is_extreme(&self) -> bool {
        self.is_large || self.all_operations().any(|operation| operation.is_extreme)
    }

    /// Histories that are shorter or plainer in one respect, the boldest changes first.
    pub fn smaller(&self, typical: &[Operation]) -> Vec<Self> {
        let mut smaller = Vec::new();
        let mut add = |change: &dyn Fn(&mut Self)| {
            let mut history = self.clone();
            change(&mut history);
            if history != *self && !smaller.contains(&history) {
                smaller.push(history);
            }
        };
        add(&|history| history.setup.clear());
        let half = self.setup.len() / 2;
        if self.setup.len() > SETUP_STEPS_MAX {
            add(&|history| history.setup.truncate(half));
            add(&|history| drop(history.setup.drain(..half)));
        }
        for index in 0..self.setup.len() {
            add(&|history| drop(history.setup.remove(index)));
            for part in [2, 8] {
                add(&|history| {
                    if let Some(series) = history.setup[index].series_mut() {
                        series.rounds = (series.rounds - series.rounds.div_ceil(part)).max(1);
                    }
                });
            }
        }
        if self.operations.len() > 1 {
            for index in 0..self.operations.len() {
                add(&|history| drop(history.operations.remove(index)));
            }
        }
        for writers in self.writers.plainer() {
            add(&|history| history.writers = writers);
        }
        for old in self.all_operations().take(SETUP_STEPS_MAX + REPLICAS) {
            for new in smaller_operations(old, typical) {
                add(&|history| history.replace(old, &new));
            }
        }
        smaller
    }

    fn all_operations(&self) -> impl Iterator<Item = &Operation> {
        let setup = self.setup.iter().filter_map(|step| match step {
            Step::Apply { operation, .. } | Step::Request { operation, .. } => Some(operation),
            _ => None,
        });
        setup.chain(&self.operations)
    }

    fn replace(&mut self, old: &Operation, new: &Operation) {
        let setup = self.setup.iter_mut().filter_map(|step| match step {
            Step::Apply { operation, .. } | Step::Request { operation, .. } => Some(operation),
            _ => None,
        });
        for operation in setup.chain(&mut self.operations) {
            if operation == old {
                operation.clone_from(new);
            }
        }
    }
}

/// Shorter typical operations, and this one without one of its fields or elements.
fn smaller_operations(operation: &Operation, typical: &[Operation]) -> Vec<Operation> {
    let mut smaller = typical.to_vec();
    if operation.bytes.len() <= SHRUNK_OPERATION_BYTES_MAX {
        let parts = smaller_json(&operation.bytes).into_iter();
        smaller.extend(parts.map(|bytes| Operation {
            bytes,
            ..*operation
        }));
    }
    smaller.retain(|other| other.bytes.len() < operation.bytes.len());
    // Each costs a run of the history, and a large operation has hundreds.
    smaller.truncate(2 * typical.len() + 8);
    smaller
}
