//! Tries prepared cases that random edits almost never make: equivalent Unicode, colliding hashes, turning points of the calendar,
//! inexact decimals, deep nesting, long chains of references and very large results.
//!
//! Each kind of case is made only where a sample has the structure for it. This runs before the guided search and spends that
//! search's fuel, but uses none of its random numbers and adds nothing to its corpus.
//!
//! Invariant: the guided search tries a prefix of the cases that it would try without this module.

mod calendar;
mod chains;
mod collisions;
mod decimals;
mod items;
mod nesting;
mod probe;
mod unicode;

use super::envelope::Envelope;
use super::suspect::SuspectCase;
use crate::laws::case::Case;
use crate::laws::examiner::{CheckAbort, Examiner};
use crate::laws::law::Law;
use crate::laws::outcome::{Finding, TrialOutcome};
use crate::laws::shrinking::Broken;
use crate::laws::trial::try_law;
use items::ItemShape;
use probe::{CASE_BYTES_MAX, Pattern, Probe, value_bytes};
use rejoin_core::causality::version::Version;
use rejoin_core::limits::FUEL_DEFAULT;
use rejoin_core::reconcile::question::canonical;

/// Samples that cases are made from.
const SAMPLES_MAX: usize = 3;
/// A kind of case ends once it has spent this part of the search's fuel.
const KIND_SHARE: u64 = 50;
/// No further kind starts once this part is spent.
const TOTAL_SHARE: u64 = 6;
/// A collection grows until one merge takes about this part, or two thirds of a call's default fuel.
const LARGE_CALL_SHARE: u64 = 120;
/// A case whose merge takes less fuel is tried in every grouping, not only in one.
const CHEAP_CALL_FUEL: u64 = 200_000;
/// Items of the first collection. Multiplied by four, they pass 256, 1,024, 4,096, 16,384 and 65,536.
const FIRST_ITEM_COUNT: usize = 72;
/// Up to this depth every trap is a fault. Beyond it, a recursive resolver may just have used up its stack.
const DEPTH_OF_ANY_TRAP: usize = 130;
/// Up to this depth a panic of compiled code is a fault too. An interpreter reports the end of its stack in the same way.
const DEPTH_OF_PANICS: usize = 300;

/// Why the prepared cases end early.
enum Stop {
    Found(Box<SuspectCase>),
    Aborted(CheckAbort),
}

impl From<CheckAbort> for Stop {
    fn from(abort: CheckAbort) -> Self {
        Self::Aborted(abort)
    }
}

/// One run of the prepared cases.
pub(super) struct StructureSearch<'s, 'a> {
    examiner: &'s mut Examiner<'a>,
    /// Counts the cases.
    cases: &'s mut u64,
    /// The plugin is small enough to be instrumented, so it brings no interpreter.
    is_compiled: bool,
    /// Of the whole search.
    fuel: u64,
}

impl<'s, 'a> StructureSearch<'s, 'a> {
    pub fn new(examiner: &'s mut Examiner<'a>, cases: &'s mut u64, is_compiled: bool) -> Self {
        let (_, fuel) = examiner.left();
        Self {
            examiner,
            cases,
            is_compiled,
            fuel,
        }
    }

    /// The first case that breaks a law. `samples` are cases that the resolver merges.
    pub fn run(
        mut self,
        samples: &[&Case],
        envelope: Option<&Envelope>,
    ) -> Result<Option<SuspectCase>, CheckAbort> {
        let samples = &samples[..samples.len().min(SAMPLES_MAX)];
        let envelopes = envelope.into_iter().map(Some).chain([None]);
        let patterns: Vec<Pattern> = envelopes
            .flat_map(|envelope| {
                samples
                    .iter()
                    .filter_map(move |sample| Pattern::new(sample, envelope))
            })
            .collect();
        match self.try_all(&patterns) {
            Ok(()) => Ok(None),
            Err(Stop::Found(suspect)) => Ok(Some(*suspect)),
            Err(Stop::Aborted(abort)) => Err(abort),
        }
    }

    fn try_all(&mut self, patterns: &[Pattern]) -> Result<(), Stop> {
        self.try_kind(patterns, |pattern| calendar::probes(&pattern.values))?;
        self.try_kind(patterns, |pattern| unicode::probes(pattern.longest()))?;
        self.try_kind(patterns, |pattern| collisions::probes(pattern.longest()))?;
        self.try_kind(patterns, |pattern| nesting::probes(&pattern.values))?;
        self.try_kind(patterns, |pattern| chains::probes(&pattern.values))?;
        self.try_kind(patterns, |pattern| decimals::probes(pattern.longest()))?;
        self.try_large_results(patterns)
    }

    fn spent(&self) -> u64 {
        self.fuel - self.examiner.left().1
    }

    fn has_fuel(&self) -> bool {
        self.spent() < self.fuel / TOTAL_SHARE
    }

    fn try_kind<'p, P: Iterator<Item = Probe>>(
        &mut self,
        patterns: &'p [Pattern<'p>],
        probes: impl Fn(&'p Pattern<'p>) -> P,
    ) -> Result<(), Stop> {
        let end = self.spent() + self.fuel / KIND_SHARE;
        for pattern in patterns {
            for probe in probes(pattern) {
                if self.spent() >= end || !self.has_fuel() {
                    return Ok(());
                }
                if let Some(case) = pattern.case(probe.values) {
                    let (_, fuel) = self.merge(&case)?;
                    self.try_laws(&case, fuel, probe.depth)?;
                }
            }
        }
        Ok(())
    }

    /// Grows the first collection that the resolver unites, once with many items and once with long ones.
    fn try_large_results(&mut self, patterns: &[Pattern]) -> Result<(), Stop> {
        for pattern in patterns {
            for shape in ItemShape::all(pattern.longest()) {
                if self.grow(pattern, &shape)? {
                    if let Some(long) = shape.with_long_names() {
                        self.grow(pattern, &long)?;
                    }
                    return Ok(());
                }
            }
        }
        Ok(())
    }

    /// Tries the laws on the largest collection that is affordable: a mistake that starts at some size rarely ends at a larger one.
    /// Returns whether the results grew with the items.
    fn grow(&mut self, pattern: &Pattern, shape: &ItemShape) -> Result<bool, Stop> {
        let mut largest = None;
        let mut count = FIRST_ITEM_COUNT;
        while self.has_fuel()
            && let Some(case) = pattern.case(shape.disjoint_values(count))
        {
            let bytes = value_bytes(&case);
            let (outcome, fuel) = self.merge(&case)?;
            let TrialOutcome::One(result) = outcome else {
                self.try_laws(&case, fuel, 0)?;
                break;
            };
            if largest.is_none() && 2 * result.bytes().map_or(0, |value| value.len()) < bytes {
                return Ok(false);
            }
            largest = Some((case, fuel));
            let call_fuel = (self.fuel / LARGE_CALL_SHARE).min(FUEL_DEFAULT * 2 / 3);
            let affordable = (count as u64 * call_fuel / fuel.max(1)) as usize;
            let next = (4 * count)
                .min(affordable)
                .min(count * CASE_BYTES_MAX / bytes.max(1) * 15 / 16);
            if 4 * next < 5 * count {
                break;
            }
            count = next;
        }
        let Some((case, fuel)) = largest else {
            return Ok(false);
        };
        self.try_laws(&case, fuel, 0)?;
        Ok(true)
    }

    /// Starts a case. Returns what it merges to, and the fuel of that call.
    fn merge(&mut self, case: &Case) -> Result<(TrialOutcome, u64), CheckAbort> {
        *self.cases += 1;
        self.examiner.forget();
        self.examiner.fuels.clear();
        self.examiner.spend(4 * value_bytes(case) as u64)?;
        let outcome = self.examiner.merge(&case.frame(), case.siblings.clone())?;
        Ok((outcome, self.examiner.fuels.first().copied().unwrap_or(0)))
    }

    fn try_laws(&mut self, case: &Case, fuel: u64, depth: usize) -> Result<(), Stop> {
        const ONE_GROUPING: [(Law, &[usize]); 4] = [
            (Law::Total, &[0, 1, 2]),
            (Law::Commutative, &[2, 1, 0]),
            (Law::Associative, &[1, 2, 0]),
            (Law::Absorbing, &[2, 1, 0]), // Last: its input is the largest, and may meet a limit.
        ];
        const OTHER_GROUPINGS: [(Law, &[usize]); 8] = [
            (Law::Associative, &[0, 1, 2]),
            (Law::Associative, &[2, 0, 1]),
            (Law::Commutative, &[1, 0]),
            (Law::Commutative, &[2, 0]),
            (Law::Commutative, &[2, 1]),
            (Law::Absorbing, &[0, 1, 2]),
            (Law::Absorbing, &[1, 2, 0]),
            (Law::Stable, &[0, 1, 2]),
        ];
        let sorted = canonical(case.siblings.clone());
        let is_kept = self.examiner.remembered(&sorted) == Some(&TrialOutcome::Kept);
        let others = OTHER_GROUPINGS
            .into_iter()
            .filter(|_| fuel < CHEAP_CALL_FUEL && !is_kept);
        for (law, order) in ONE_GROUPING.into_iter().chain(others) {
            let siblings: Vec<Version> = order
                .iter()
                .filter_map(|index| sorted.get(*index).cloned())
                .collect();
            let Finding::Broken { expected, got } =
                try_law(self.examiner, law, &case.frame(), &siblings)?
            else {
                continue;
            };
            let broken = Broken {
                siblings,
                expected,
                got,
            };
            if !self.is_fault(&broken, depth) {
                break;
            }
            let found = SuspectCase::new(self.examiner, law, case, broken)?;
            return Err(Stop::Found(Box::new(found)));
        }
        Ok(())
    }

    /// Every resolver runs out of fuel, memory or stack at some size.
    fn is_fault(&self, broken: &Broken, depth: usize) -> bool {
        let is_panic = |outcome: &TrialOutcome| match outcome {
            TrialOutcome::Failed(why) => why.contains("unreachable"),
            _ => false,
        };
        let has_panicked =
            self.is_compiled && (is_panic(&broken.expected) || is_panic(&broken.got));
        let trap_counts = depth <= DEPTH_OF_ANY_TRAP || (depth <= DEPTH_OF_PANICS && has_panicked);
        !broken.is_failure() || (trap_counts && !self.examiner.has_met_a_limit())
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;

    proptest! {
        #![proptest_config(ProptestConfig::with_cases(64))]

        /// Samples come from the plugin, so they are bytes from outside.
        #[test]
        fn no_sample_makes_a_prepared_case_panic(
            bytes in prop::collection::vec(any::<u8>(), 0..6),
            text in r#"([\[\]{}()<>/",:=.a-cé\n]|2026-01-31|T10:00|1700000000){0,16}"#,
        ) {
            let values = [text.clone().into_bytes(), bytes, text.replace('a', "b").into_bytes()];
            calendar::probes(&values).for_each(drop);
            nesting::probes(&values).take(8).for_each(drop);
            chains::probes(&values).take(8).for_each(drop);
            for value in &values {
                unicode::probes(value).chain(collisions::probes(value)).for_each(drop);
                for shape in ItemShape::all(value) {
                    shape.disjoint_values(6);
                }
            }
        }
    }
}
