//! The parts of the law check for a resolver that wraps a library: how real histories, mutated bytes and fingerprints count.
//!
//! Invariant: with an editor, only values that a client can make decide the grade. That is safe because its bucket parses every put.

use super::bounds::{CHECK_CALLS_MAX, CHECK_FUEL_MAX, MUTATED_CASES, WARNING_FUEL};
use super::case::{Case, CaseOrigin};
use super::check::{check, check_within};
use super::editing::CheckedEdits;
use super::equality::{keeps_growing, tells_values_apart};
use super::examiner::{Candidate, CheckAbort, Examiner, GuestRunner};
use super::operations::report::OperationReport;
use super::report::{Counterexample, LawReport};
use super::rng::SplitMix64;
use super::{generic, mutation};
use rejoin_core::limits::{FUEL_DEFAULT, FUEL_TIMES_MOST};
use rejoin_core::metadata::grade::Grade;

/// Grades a resolver on its editing histories, its samples and a bucket's siblings. Then tries mutated bytes, for warnings.
pub(super) fn check_with_editor(
    guests: &dyn GuestRunner,
    candidate: &Candidate,
    edits: CheckedEdits,
    mut own: Vec<Case>,
    live: Vec<Case>,
) -> Result<LawReport, CheckAbort> {
    own.retain(|case| matches!(case.origin, CaseOrigin::Sample(_)));
    own.extend(edits.reached);
    let mut report = check(guests, candidate, [&own[..], &live].concat())?;
    report.edits = Some(edits.coverage);
    report.unchecked = edits.unchecked;
    report.cases_run += edits.coverage.histories;
    report.cases_total += edits.coverage.histories;
    report.fuels.extend(edits.fuels);
    report.fuels.sort_unstable();
    if edits.takes_updates {
        report.operations = Some(OperationReport {
            histories: edits.coverage.histories,
            ..OperationReport::default()
        });
    }
    if let Some(failure) = edits.failure {
        // A history explains more than a list of siblings does.
        report
            .failures
            .retain(|other| other.law != failure.law || other.is_refusal());
        let found = Counterexample::of_edits(failure, candidate.clone(), edits.frame.clone());
        report.failures.insert(0, found);
    }
    if report.grade() != Some(Grade::Lawful) {
        return Ok(report);
    }
    check_fingerprint(guests, candidate, &own, &mut report)?;

    let mut mutated = mutation::cases(&own, MUTATED_CASES, &mut SplitMix64::of(candidate.digest));
    mutated.extend(generic::cases(&edits.frame.params));
    // Mutated bytes can send a library into a loop, which must not get all the fuel that the plugin declares.
    let needed = FUEL_DEFAULT.max(report.fuel_most().saturating_mul(FUEL_TIMES_MOST));
    let frugal = Candidate {
        fuel: candidate.fuel.min(needed),
        ..candidate.clone()
    };
    report.warnings = check_within(guests, &frugal, mutated, WARNING_FUEL)?.failures;
    Ok(report)
}

/// Notes in the report what the fingerprint of a resolver could hide in these cases. Does nothing without one.
pub(super) fn check_fingerprint(
    guests: &dyn GuestRunner,
    candidate: &Candidate,
    cases: &[Case],
    report: &mut LawReport,
) -> Result<(), CheckAbort> {
    let mut examiner = Examiner::new(guests, candidate.clone());
    let traits = examiner.traits();
    if !traits.has_equality || !candidate.is_resolver {
        return Ok(());
    }
    let unless_spent = |found| match found {
        Err(CheckAbort::Spent) => Ok(false),
        found => found,
    };
    examiner.grant(CHECK_CALLS_MAX, CHECK_FUEL_MAX);
    // With an editor, every edit has changed the fingerprint.
    if !traits.is_editor && !unless_spent(tells_values_apart(&mut examiner, cases))? {
        report.unchecked = Some(
            "its fingerprint tells no two siblings of a sample apart, so the laws would hold whatever it merged; let `fingerprint` cover the whole meaning, and give a sample whose siblings differ",
        );
    }
    examiner.grant(CHECK_CALLS_MAX, WARNING_FUEL);
    report.keeps_growing = unless_spent(keeps_growing(&mut examiner, cases))?;
    Ok(())
}
