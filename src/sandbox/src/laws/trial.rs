//! Tries one law on one list of siblings.
//!
//! Each law is a statement about a list, so that the same words serve checking, shrinking and replaying. What is merged
//! goes back in as the node would hand it: among the others, in canonical order; a delete is not handed over.
//!
//! Invariant: a law is broken only if every node would see the same two outcomes.

use super::convergence;
use super::equality::{discerning, reconsider};
use super::examiner::{CheckAbort, Examiner, Frame};
use super::law::Law;
use super::outcome::{Finding, TrialOutcome};
use rejoin_core::causality::version::Version;
use rejoin_core::reconcile::question::canonical;
use std::collections::BTreeSet;

/// Tries a law. Short lists leave it unchecked.
pub(super) fn try_law(
    examiner: &mut Examiner<'_>,
    law: Law,
    frame: &Frame,
    siblings: &[Version],
) -> Result<Finding, CheckAbort> {
    if siblings.len() < law.siblings_min() {
        return Ok(Finding::Unchecked);
    }
    let finding = match law {
        Law::Deterministic => deterministic(examiner, frame, siblings),
        Law::Total => total(examiner, frame, siblings),
        Law::Commutative => commutative(examiner, frame, siblings),
        Law::Idempotent => idempotent(examiner, frame, siblings),
        Law::Absorbing => absorbing(examiner, frame, siblings),
        Law::Associative => associative(examiner, frame, siblings),
        Law::Convergent => convergent(examiner, frame, siblings),
        Law::Judging => judging(examiner, frame, siblings),
        Law::Stable => stable(examiner, frame, siblings),
        Law::Discerning => discerning(examiner, frame, siblings),
        Law::Editable => Ok(Finding::Unchecked), // It takes a history.
    }?;
    if !finding.is_broken() || matches!(law, Law::Deterministic | Law::Judging) {
        return Ok(finding);
    }
    // Such values can stand in a bucket only from before it had this resolver.
    if !examiner.parses_all(frame, siblings)? {
        return Ok(Finding::Unchecked);
    }
    if examiner.candidate.is_typed && !are_states(examiner, frame, siblings)? {
        examiner.has_excused = true;
        return Ok(Finding::Unchecked);
    }
    Ok(finding)
}

/// Whether a typed bucket could store all these siblings. The search forges bytes that no operation produces, and a put is
/// refused unless `view` accepts it.
fn are_states(
    examiner: &mut Examiner<'_>,
    frame: &Frame,
    siblings: &[Version],
) -> Result<bool, CheckAbort> {
    for value in siblings
        .iter()
        .filter_map(Version::bytes)
        .chain(&frame.ancestor)
    {
        if examiner.view_refusal(frame, value)?.is_some() {
            return Ok(false);
        }
    }
    Ok(true)
}

fn deterministic(
    examiner: &mut Examiner<'_>,
    frame: &Frame,
    siblings: &[Version],
) -> Result<Finding, CheckAbort> {
    let expected = examiner.resolve_anew(frame, siblings)?;
    let got = examiner.resolve_anew(frame, siblings)?;
    Ok(match expected == got {
        true => Finding::Holds,
        false => Finding::Broken { expected, got },
    })
}

/// Keeping siblings is an answer.
fn total(
    examiner: &mut Examiner<'_>,
    frame: &Frame,
    siblings: &[Version],
) -> Result<Finding, CheckAbort> {
    Ok(match examiner.resolve_as_given(frame, siblings)? {
        got @ TrialOutcome::Failed(_) => Finding::Broken {
            expected: TrialOutcome::Kept,
            got,
        },
        _ => Finding::Holds,
    })
}

/// Keeping siblings in every order is fine; the reason may name places.
fn commutative(
    examiner: &mut Examiner<'_>,
    frame: &Frame,
    siblings: &[Version],
) -> Result<Finding, CheckAbort> {
    let sorted = canonical(siblings.to_vec());
    let expected = examiner.resolve_as_given(frame, &sorted)?;
    let got = examiner.resolve_as_given(frame, siblings)?;
    if expected == got {
        return Ok(Finding::Holds);
    }
    // Two numbers whose units are in doubt never meet if a third beats one of them first. That result is right in any unit.
    for (outcome, order) in [(&expected, &sorted[..]), (&got, siblings)] {
        if siblings.len() > 2
            && *outcome == TrialOutcome::Kept
            && examiner.doubts_units(frame, order)?
        {
            return Ok(Finding::Unchecked);
        }
    }
    reconsider(examiner, frame, Finding::Broken { expected, got })
}

fn idempotent(
    examiner: &mut Examiner<'_>,
    frame: &Frame,
    siblings: &[Version],
) -> Result<Finding, CheckAbort> {
    let twice = vec![siblings[0].clone(); 2];
    let merged = examiner.merge(frame, twice)?;
    again(examiner, frame, merged, None)
}

fn absorbing(
    examiner: &mut Examiner<'_>,
    frame: &Frame,
    siblings: &[Version],
) -> Result<Finding, CheckAbort> {
    let merged = examiner.merge(frame, siblings.to_vec())?;
    again(examiner, frame, merged, Some(&siblings[0]))
}

/// What was merged, with something that is in it: a sibling, or itself.
fn again(
    examiner: &mut Examiner<'_>,
    frame: &Frame,
    merged: TrialOutcome,
    with: Option<&Version>,
) -> Result<Finding, CheckAbort> {
    let TrialOutcome::One(version) = &merged else {
        return Ok(Finding::Unchecked);
    };
    if version.is_tombstone() {
        // The sibling that it took in would come back: a delete is not handed to resolvers. `Associative` says so.
        return Ok(Finding::Unchecked);
    }
    let both = vec![version.clone(), with.unwrap_or(version).clone()];
    let got = examiner.merge(frame, both)?;
    reconsider(examiner, frame, Finding::of(merged, got))
}

/// Groups the first two, the first half, both halves, and all but the last. Other groups are other orders of the list.
fn associative(
    examiner: &mut Examiner<'_>,
    frame: &Frame,
    siblings: &[Version],
) -> Result<Finding, CheckAbort> {
    let expected = examiner.merge(frame, siblings.to_vec())?;
    let mut finding = Finding::Unchecked;
    if expected == TrialOutcome::Kept {
        return Ok(finding);
    }
    for size in BTreeSet::from([2, siblings.len().div_ceil(2), siblings.len() - 1]) {
        let (group, rest) = siblings.split_at(size);
        let TrialOutcome::One(group) = examiner.merge(frame, group.to_vec())? else {
            continue;
        };
        let mut rests = vec![rest.to_vec()];
        if size == siblings.len().div_ceil(2)
            && let TrialOutcome::One(merged) = examiner.merge(frame, rest.to_vec())?
            && !(merged.is_tombstone() && group.is_tombstone())
        {
            rests.push(vec![merged]);
        }
        for mut rest in rests {
            rest.push(group.clone());
            let got = examiner.merge(frame, rest)?;
            match reconsider(examiner, frame, Finding::of(expected.clone(), got))? {
                Finding::Unchecked => {}
                Finding::Holds => finding = Finding::Holds,
                broken => return Ok(broken),
            }
        }
    }
    Ok(finding)
}

/// An upcaster that fails makes `resolve` fail, which `Total` reports.
fn stable(
    examiner: &mut Examiner<'_>,
    frame: &Frame,
    siblings: &[Version],
) -> Result<Finding, CheckAbort> {
    if !examiner.candidate.is_upcaster {
        return Ok(Finding::Unchecked);
    }
    for value in siblings.iter().filter_map(Version::bytes) {
        if let Some(once) = examiner.upgrade(frame, value)?
            && let Some(twice) = examiner.upgrade(frame, &once)?
            && once != twice
        {
            let [expected, got] =
                [once, twice].map(|value| TrialOutcome::One(Version::value(value, 0)));
            let finding = reconsider(examiner, frame, Finding::Broken { expected, got })?;
            if finding.is_broken() {
                return Ok(finding);
            }
        }
    }
    Ok(Finding::Holds)
}

fn convergent(
    examiner: &mut Examiner<'_>,
    frame: &Frame,
    siblings: &[Version],
) -> Result<Finding, CheckAbort> {
    let expected = examiner.merge(frame, siblings.to_vec())?;
    if !matches!(expected, TrialOutcome::One(_)) {
        return Ok(Finding::Unchecked);
    }
    convergence::histories(examiner, frame, siblings, &expected)
}

fn judging(
    examiner: &mut Examiner<'_>,
    frame: &Frame,
    siblings: &[Version],
) -> Result<Finding, CheckAbort> {
    let validator = examiner.binding(frame);
    for sibling in siblings {
        let expected = examiner.judge(frame, validator.clone(), sibling)?;
        let got = match &expected {
            TrialOutcome::Failed(_) => expected.clone(),
            _ => examiner.judge(frame, validator.clone(), sibling)?,
        };
        if expected != got {
            return Ok(Finding::Broken { expected, got });
        }
        if matches!(got, TrialOutcome::Failed(_)) {
            let expected = TrialOutcome::Refused("a code and a message".to_owned());
            return Ok(Finding::Broken { expected, got });
        }
    }
    Ok(Finding::Holds)
}
