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
const START_MS: u64 = 1_700_000_000_000;
/// Operations above this size are not taken apart: each field would make a copy.
const SHRUNK_OPERATION_BYTES_MAX: usize = 4 * 1024;

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub(super) struct History {
    /// Brings the replicas into their states.
    pub setup: Vec<Step>,
    /// One to three operations, which each law applies in its own way.
    pub operations: Vec<Operation>,
    pub writers: WriterStyle,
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
}

/// What the wall clock does from one operation to the next.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub(super) enum ClockStyle {
    #[default]
    Advances,
    StandsStill,
    GoesBack,
}

impl WriterStyle {
    /// The name of the actor with this number, counted from 1.
    pub fn actor(self, number: usize) -> String {
        let number = if self.has_descending_actors {
            100 - number
        } else {
            number
        };
        if self.has_long_actors {
            format!("5f3a9c0e7b1d4826.{number}")
        } else {
            format!("w{number}")
        }
    }

    /// The wall clock after so many operations.
    pub fn now_ms(self, tick: usize) -> u64 {
        let elapsed_ms = 1_000 * tick as u64;
        match self.clock {
            ClockStyle::Advances => START_MS + elapsed_ms,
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
        }
    }

    fn plainer(self) -> impl Iterator<Item = Self> {
        let plain = Self::default();
        let styles = [
            plain,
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
        }
    }

    /// Checks a history that was read from a file.
    pub fn check(&self) -> Result<(), String> {
        let is_in_bounds = |step: &Step| match *step {
            Step::Apply { replica, .. } | Step::Renew { replica } => replica < REPLICAS,
            Step::Merge { from, into } => from.max(into) < REPLICAS,
        };
        let counters = self.writers.counters_used.max(self.writers.counter_gap);
        if self.setup.len() > SETUP_STEPS_MAX
            || !self.setup.iter().all(is_in_bounds)
            || !(1..=REPLICAS).contains(&self.operations.len())
            || counters > u64::from(u32::MAX)
        {
            return Err(format!(
                "a history has up to {SETUP_STEPS_MAX} steps on {REPLICAS} replicas, 1 to {REPLICAS} operations, and counters of 32 bits"
            ));
        }
        Ok(())
    }

    pub fn is_extreme(&self) -> bool {
        self.all_operations().any(|operation| operation.is_extreme)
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
        for index in 0..self.setup.len() {
            add(&|history| drop(history.setup.remove(index)));
        }
        if self.operations.len() > 1 {
            for index in 0..self.operations.len() {
                add(&|history| drop(history.operations.remove(index)));
            }
        }
        for writers in self.writers.plainer() {
            add(&|history| history.writers = writers);
        }
        for old in self.all_operations() {
            for new in smaller_operations(old, typical) {
                add(&|history| history.replace(old, &new));
            }
        }
        smaller
    }

    fn all_operations(&self) -> impl Iterator<Item = &Operation> {
        let setup = self.setup.iter().filter_map(|step| match step {
            Step::Apply { operation, .. } => Some(operation),
            Step::Merge { .. } | Step::Renew { .. } => None,
        });
        setup.chain(&self.operations)
    }

    fn replace(&mut self, old: &Operation, new: &Operation) {
        let setup = self.setup.iter_mut().filter_map(|step| match step {
            Step::Apply { operation, .. } => Some(operation),
            Step::Merge { .. } | Step::Renew { .. } => None,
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
