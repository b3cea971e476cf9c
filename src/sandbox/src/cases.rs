//! Cases: the fixtures that a plugin carries in its description, which every push and `rejoin plugin test` run.
//!
//! Invariant: a case fails on every node or on none; this machine's own trouble is an error, never a result.

use crate::fixtures::{FixtureResult, PreparedFixture};
use crate::library::{Admitted, Library};
use crate::upload_error::UploadError;
use rejoin_core::bucket::{Binding, Scaling};
use rejoin_core::limits::GUEST_WALL_MS_MAX;
use rejoin_core::reconcile::answer::shown;
use rejoin_core::reconcile::question::Ask;

/// Each case starts an instance, which its fuel does not count.
const CASES_MAX: usize = 256;
/// Each operation has its own fuel, so this bounds the work of one case.
const OPERATIONS_MAX: usize = 100;
/// No case is started after this much fuel: a few seconds.
const TOTAL_FUEL_MAX: u64 = 4_000_000_000;

/// Runs a plugin's cases, each with only its own params. A malformed case fails. Blocks.
pub fn run(library: &Library, admitted: &Admitted) -> Result<Vec<FixtureResult>, UploadError> {
    let mut binding = Binding::new(admitted.digest);
    binding.fuel = admitted.description.limits.fuel_or_default();
    binding.scaling = Scaling::FuelAndMemory;
    binding.limits.wall_ms = GUEST_WALL_MS_MAX;
    let mut results = Vec::new();
    let mut fuel = 0;
    for (json, number) in admitted.description.fixtures.iter().zip(1..) {
        let name = number.to_string();
        if library.is_stopping() {
            let message = "the node is shutting down".to_owned();
            return Err(UploadError::LawsUnchecked { message });
        }
        if number > CASES_MAX || fuel > TOTAL_FUEL_MAX {
            let why = format!(
                "the limit of {CASES_MAX} cases or {TOTAL_FUEL_MAX} units of fuel was reached; move some cases to fixture files"
            );
            results.push(FixtureResult::not_run(name, why));
            break;
        }
        let case = match PreparedFixture::parse(json, &name, &binding) {
            Ok(case) => case,
            Err(error) => {
                results.push(FixtureResult::not_run(name, shown(&error.to_string())));
                continue;
            }
        };
        let result = match &case.question.ask {
            Ask::Apply { operations, .. } if operations.len() > OPERATIONS_MAX => {
                let why = format!("it has more than {OPERATIONS_MAX} operations");
                FixtureResult::not_run(case.name, why)
            }
            _ if case.saves.len() > OPERATIONS_MAX => {
                let why = format!("it has more than {OPERATIONS_MAX} documents");
                FixtureResult::not_run(case.name, why)
            }
            _ => library
                .turns
                .share(|| case.run(library, admitted))
                .unwrap_or_else(|error| FixtureResult::not_run(case.name, error.to_string())),
        };
        if let Some(failure) = &result.host_failure {
            let message = failure.to_string();
            return Err(UploadError::LawsUnchecked { message });
        }
        fuel += result
            .fuel
            .unwrap_or_else(|| case.question.allowance().fuel);
        results.push(result);
    }
    Ok(results)
}

/// Describes the first failed case, and counts them all.
pub fn finding(results: &[FixtureResult]) -> Option<String> {
    let mut failures = results
        .iter()
        .filter_map(|result| Some((&result.name, result.failure.as_ref()?)));
    let (name, failure) = failures.next()?;
    let mut finding = format!("the case {:?} failed: {failure}", shown(name));
    if let more @ 1.. = failures.count() {
        finding += &format!("; {more} more failed, which `rejoin plugin test` shows");
    }
    Some(finding)
}
