//! The law check of a data type's operations.
//!
//! Builds histories (`history`) from the type's typical operations (`variation`), runs them on three replicas (`replicas`), tries
//! each `law` on them (`trial`), and shrinks what fails. The states that they reach become cases for the resolver's laws. Then
//! come large histories (`growth`), which affect neither those cases nor the fuel that the type is granted.
//!
//! Invariant: the report depends only on the plugin, its params and its fuel (invariant 15).

mod effects;
pub mod evidence;
mod growth;
mod history;
pub mod law;
mod parts;
mod queries;
mod replicas;
pub mod report;
mod retries;
mod trial;
mod variation;
mod views;

use super::bounds::{
    CHECK_CALLS_MAX, OPERATION_FUEL, OPERATION_FUEL_MAX, OPERATION_HISTORIES_MAX,
    OPERATION_HISTORIES_MIN, SHRINK_CALLS_MAX,
};
use super::case::{Case, CaseOrigin};
use super::effort::Effort;
use super::examiner::{Candidate, CheckAbort, Examiner, Frame, GuestRunner};
use super::rng::SplitMix64;
use bytes::Bytes;
use evidence::HistoryEvidence;
use growth::Growth;
use history::History;
use law::OperationLaw;
use rejoin_core::causality::version::Version;
use replicas::{HistoryRun, TrialEnd};
use report::{FailedHistory, OperationReport};
use trial::try_law;
use variation::Variations;

/// The check of one data type under one set of params.
pub(super) struct OperationCheck<'a> {
    examiner: Examiner<'a>,
    frame: Frame,
    effort: &'a Effort,
    /// The laws that the type claims and has not yet broken.
    laws: Vec<OperationLaw>,
    report: OperationReport,
    has_accepted: bool,
    reached: Vec<Case>,
}

/// What a check leaves for the rest of the law check.
pub(super) struct CheckedOperations {
    pub report: OperationReport,
    /// Concurrent states and deltas of the histories.
    pub reached: Vec<Case>,
    /// Fuel of each call.
    pub fuels: Vec<u64>,
}

impl<'a> OperationCheck<'a> {
    pub fn new(
        guests: &'a dyn GuestRunner,
        candidate: &Candidate,
        key: Bytes,
        params: Bytes,
        laws: Vec<OperationLaw>,
        effort: &'a Effort,
    ) -> Self {
        let mut examiner = Examiner::new(guests, candidate.clone());
        examiner.grant(u64::MAX, OPERATION_FUEL_MAX);
        Self {
            examiner,
            frame: Frame {
                key,
                params,
                ancestor: None,
            },
            effort,
            laws,
            report: OperationReport::default(),
            has_accepted: false,
            reached: Vec::new(),
        }
    }

    pub fn run(mut self) -> Result<CheckedOperations, CheckAbort> {
        self.report.unchecked = match self.examiner.operations(&self.frame)?.map(Variations::new) {
            Err(failure) => Some(format!("`operations` fails: {failure}")),
            Ok(None) => Some("`operations` is empty, so nothing could be checked; let it list typical operations".to_owned()),
            Ok(Some(variations)) => match self.explore(&variations) {
                Ok(()) | Err(CheckAbort::Spent) => match self.why_unchecked() {
                    Some(why) => Some(why.to_owned()),
                    None => self.explore_large(&variations).map(|()| None)?,
                },
                Err(abort) => return Err(abort),
            },
        };
        Ok(CheckedOperations {
            report: self.report,
            reached: self.reached,
            fuels: self.examiner.fuels,
        })
    }

    fn explore(&mut self, variations: &Variations) -> Result<(), CheckAbort> {
        let mut rng = SplitMix64::of(self.examiner.candidate.digest);
        while !self.laws.is_empty() && !self.has_done_enough(variations) {
            let pool = variations.pool(self.report.histories as usize, &mut rng);
            let history = History::generate(&pool, &mut rng);
            self.try_history(history, variations)?;
        }
        Ok(())
    }

    fn explore_large(&mut self, variations: &Variations) -> Result<(), CheckAbort> {
        let kept = (self.examiner.fuels.len(), self.reached.len());
        let keywords = self.probe(|run| effects::keywords(run, variations.typical()))?;
        self.report.idle = self.probe(|run| effects::idle(run, variations.typical(), &keywords))?;
        let mut growth = Growth::new(
            variations,
            keywords,
            SplitMix64::of(self.examiner.candidate.digest),
        );
        for &stage in &self.effort.stages {
            self.explore_stage(&mut growth, stage, variations)?;
        }
        self.examiner.fuels.truncate(kept.0);
        self.reached.truncate(kept.1);
        Ok(())
    }

    fn explore_stage(
        &mut self,
        growth: &mut Growth,
        (rounds, histories_max, fuel): (usize, usize, u64),
        variations: &Variations,
    ) -> Result<(), CheckAbort> {
        let mut fuel_left = fuel;
        for index in 0..histories_max {
            // An expensive history is given up, so that it leaves fuel for others.
            let granted = fuel_left.min(6 * fuel / histories_max.max(8) as u64);
            if self.laws.is_empty() || granted == 0 {
                break;
            }
            self.examiner.grant(CHECK_CALLS_MAX, granted);
            match self.try_history(growth.history(rounds, index), variations) {
                Ok(()) | Err(CheckAbort::Spent) => fuel_left -= granted - self.examiner.left().1,
                Err(abort) => return Err(abort),
            }
        }
        Ok(())
    }

    /// Asks something that decides no law. A type that fails or is too expensive gives the default.
    fn probe<T: Default>(
        &mut self,
        ask: impl FnOnce(&mut HistoryRun) -> Result<T, TrialEnd>,
    ) -> Result<T, CheckAbort> {
        self.examiner.grant(CHECK_CALLS_MAX, OPERATION_FUEL);
        match ask(&mut HistoryRun::new(
            &mut self.examiner,
            &self.frame,
            &History::default(),
        )) {
            Err(TrialEnd::Aborted(abort)) if !matches!(abort, CheckAbort::Spent) => Err(abort),
            found => Ok(found.unwrap_or_default()),
        }
    }

    fn try_history(&mut self, history: History, variations: &Variations) -> Result<(), CheckAbort> {
        if let Some((tried, failure)) = self.try_laws(&history)? {
            let (history, failure) = self.shrink(history, tried, failure, variations)?;
            let candidate = &self.examiner.candidate;
            let evidence = HistoryEvidence::new(&failure, tried, history, candidate, &self.frame);
            self.report.evidence.push(evidence.file());
            self.laws
                .retain(|law| failure.law == OperationLaw::Replay && *law != failure.law);
            self.report.failures.push(failure);
        }
        self.report.histories += 1;
        Ok(())
    }

    /// An expensive type gets more fuel, so that it is not judged on a handful of histories.
    fn has_done_enough(&self, variations: &Variations) -> bool {
        let (_, fuel_left) = self.examiner.left();
        let histories = self.report.histories;
        histories >= OPERATION_HISTORIES_MAX
            || (histories
                >= self
                    .effort
                    .histories
                    .max(2 * variations.typical().len() as u64)
                && OPERATION_FUEL_MAX - fuel_left >= self.effort.history_fuel)
    }

    fn why_unchecked(&self) -> Option<&'static str> {
        if self.laws.is_empty() {
            None
        } else if self.report.histories < OPERATION_HISTORIES_MIN {
            Some(
                "its operations take too much fuel to be checked; list smaller ones in `operations`, or make them cheaper",
            )
        } else if !self.has_accepted {
            Some("`apply` refuses all that `operations` lists, so nothing could be checked")
        } else {
            None
        }
    }

    /// The first failure, with the law that was being tried: any trial can find that the type is not total.
    fn try_laws(
        &mut self,
        history: &History,
    ) -> Result<Option<(OperationLaw, FailedHistory)>, CheckAbort> {
        let mut run = HistoryRun::new(&mut self.examiner, &self.frame, history);
        let mut reached = Vec::new();
        for law in &self.laws {
            match try_law(&mut run, *law) {
                Ok(states) => {
                    reached.extend(states);
                    self.has_accepted |= *law == OperationLaw::Anonymous;
                }
                Err(TrialEnd::Undecided) => {}
                Err(TrialEnd::Broken(failure)) => return Ok(Some((*law, failure))),
                Err(TrialEnd::Aborted(abort)) => return Err(abort),
            }
        }
        self.keep(reached);
        Ok(None)
    }

    fn keep(&mut self, mut states: Vec<Version>) {
        states.sort();
        states.dedup_by(|left, right| left.content == right.content);
        // The orders of four siblings cost four times those of three. Sorting makes the one that is left out arbitrary.
        states.truncate(3);
        if states.len() > 1 && self.reached.len() < self.effort.reached_cases {
            let Frame { key, params, .. } = self.frame.clone();
            self.reached
                .extend(Case::new(CaseOrigin::Reached, key, params, states));
        }
    }

    /// Takes the first smaller history that breaks the same law, until none does. It has a budget of its own.
    fn shrink(
        &mut self,
        mut history: History,
        tried: OperationLaw,
        mut failure: FailedHistory,
        variations: &Variations,
    ) -> Result<(History, FailedHistory), CheckAbort> {
        let (calls, fuel) = self.examiner.left();
        self.examiner.grant(
            if history.is_large {
                CHECK_CALLS_MAX
            } else {
                SHRINK_CALLS_MAX
            },
            OPERATION_FUEL,
        );
        let mut candidates = history.smaller(variations.typical()).into_iter();
        while let Some(candidate) = candidates.next() {
            let mut run = HistoryRun::new(&mut self.examiner, &self.frame, &candidate);
            match try_law(&mut run, tried) {
                Err(TrialEnd::Broken(smaller)) if smaller.law == failure.law => {
                    failure = smaller;
                    candidates = candidate.smaller(variations.typical()).into_iter();
                    history = candidate;
                }
                Err(TrialEnd::Aborted(CheckAbort::Spent)) => break,
                Err(TrialEnd::Aborted(abort)) => return Err(abort),
                Ok(_) | Err(TrialEnd::Undecided | TrialEnd::Broken(_)) => {}
            }
        }
        self.examiner.grant(calls, fuel);
        Ok((history, failure))
    }
}
