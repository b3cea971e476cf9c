//! The law check on real editing histories, for a resolver that exports `editor`.
//!
//! Makes histories (`history`), runs them (`session`), and shrinks the first that fails. The values that they reach become cases
//! for the other laws.
//!
//! Invariant: the report depends only on the plugin, its params and its fuel (invariant 15).

pub mod history;
pub mod report;
mod session;

use super::bounds::{
    EDIT_CASES_MAX, EDIT_FUEL, EDIT_FUEL_MAX, EDIT_HISTORIES_ENOUGH, EDIT_HISTORIES_MAX,
    EDIT_HISTORIES_MIN, SHRINK_CALLS_MAX,
};
use super::case::{Case, CaseOrigin};
use super::examiner::{Candidate, CheckAbort, Examiner, Frame, GuestRunner};
use super::rng::SplitMix64;
use history::EditHistory;
use report::{EditCoverage, FailedEdits};
use session::{EditSession, SessionEnd, TypeDuty};

/// What the histories leave for the rest of the law check.
pub(super) struct CheckedEdits {
    pub frame: Frame,
    pub coverage: EditCoverage,
    pub failure: Option<FailedEdits>,
    /// Why too little was checked for a verdict.
    pub unchecked: Option<&'static str>,
    /// The plugin is a type without operations, so these histories are the check of its `apply`.
    pub takes_updates: bool,
    /// Concurrent states, and updates with gaps between them.
    pub reached: Vec<Case>,
    /// Fuel of each call that a node would make too.
    pub fuels: Vec<u64>,
}

/// Runs histories until one fails or enough have run.
pub(super) fn check_edits(
    guests: &dyn GuestRunner,
    candidate: &Candidate,
    frame: Frame,
) -> Result<CheckedEdits, CheckAbort> {
    let mut examiner = Examiner::new(guests, candidate.clone());
    examiner.grant(u64::MAX, EDIT_FUEL_MAX);
    let duty = TypeDuty::of(&mut examiner, &frame)?;
    let mut rng = SplitMix64::of(candidate.digest);
    let mut coverage = EditCoverage::default();
    let mut reached = Vec::new();
    let mut failure = None;
    for number in 0..EDIT_HISTORIES_MAX {
        let (_, fuel_left) = examiner.left();
        if coverage.histories >= EDIT_HISTORIES_ENOUGH && EDIT_FUEL_MAX - fuel_left >= EDIT_FUEL {
            break;
        }
        examiner.forget();
        let steps = history::steps(number, &mut rng);
        let deliveries = history::deliveries(&steps, &mut rng);
        let mut session = EditSession::new(&mut examiner, &frame, duty);
        match session.run(&steps, &deliveries) {
            Ok(()) => {
                session.add_to(&mut coverage);
                if reached.len() < EDIT_CASES_MAX {
                    reached.push(reached_case(&session, &frame, reached.len(), &mut rng));
                }
            }
            Err(SessionEnd::Undecided) => {}
            Err(SessionEnd::Broken(found)) => {
                session.add_to(&mut coverage);
                failure = Some(shrink(&mut examiner, &frame, duty, *found)?);
                break;
            }
            Err(SessionEnd::Aborted(CheckAbort::Spent)) => break,
            Err(SessionEnd::Aborted(abort)) => return Err(abort),
        }
    }
    let unchecked = if failure.is_some() || coverage.histories >= EDIT_HISTORIES_MIN {
        None
    } else if examiner.left().1 == 0 {
        Some(
            "its editing histories take too much fuel to be checked; let `edit` make smaller changes",
        )
    } else {
        Some(
            "too few editing histories were merged for a verdict; let `edit` add something to any state, and `resolve` merge it",
        )
    };
    Ok(CheckedEdits {
        frame,
        coverage,
        failure,
        unchecked,
        takes_updates: duty == TypeDuty::TakesUpdates,
        reached: reached.into_iter().flatten().collect(),
        fuels: examiner.fuels,
    })
}

/// Runs one history again. `None` if it breaks no law.
pub(super) fn replay(
    examiner: &mut Examiner<'_>,
    frame: &Frame,
    history: &EditHistory,
) -> Result<Option<FailedEdits>, CheckAbort> {
    let duty = TypeDuty::of(examiner, frame)?;
    run(examiner, frame, duty, history)
}

fn run(
    examiner: &mut Examiner<'_>,
    frame: &Frame,
    duty: TypeDuty,
    history: &EditHistory,
) -> Result<Option<FailedEdits>, CheckAbort> {
    let deliveries = std::slice::from_ref(&history.delivery);
    match EditSession::new(examiner, frame, duty).run(&history.steps, deliveries) {
        Ok(()) | Err(SessionEnd::Undecided) => Ok(None),
        Err(SessionEnd::Broken(found)) => Ok(Some(*found)),
        Err(SessionEnd::Aborted(abort)) => Err(abort),
    }
}

/// The live monitor sees any updates side by side, so every other case has those instead of whole states.
fn reached_case(
    session: &EditSession<'_, '_>,
    frame: &Frame,
    index: usize,
    rng: &mut SplitMix64,
) -> Option<Case> {
    let mut updates = session.updates();
    rng.shuffle(&mut updates);
    let mut siblings = if index.is_multiple_of(2) {
        session.states()
    } else {
        Vec::new()
    };
    siblings.extend(updates);
    // The orders of four siblings cost four times those of three.
    siblings.truncate(3);
    Case::new(
        CaseOrigin::Edited,
        frame.key.clone(),
        frame.params.clone(),
        siblings,
    )
}

/// Takes a smaller history that breaks the same law, until there is none. It has a budget of its own.
fn shrink(
    examiner: &mut Examiner<'_>,
    frame: &Frame,
    duty: TypeDuty,
    mut failure: FailedEdits,
) -> Result<FailedEdits, CheckAbort> {
    examiner.grant(SHRINK_CALLS_MAX, EDIT_FUEL);
    let mut candidates = failure.history.smaller().into_iter();
    while let Some(candidate) = candidates.next() {
        match run(examiner, frame, duty, &candidate) {
            Ok(Some(smaller)) if smaller.law == failure.law => {
                failure = smaller;
                candidates = failure.history.smaller().into_iter();
            }
            Ok(_) => {}
            Err(CheckAbort::Spent) => break,
            Err(abort) => return Err(abort),
        }
    }
    Ok(failure)
}
