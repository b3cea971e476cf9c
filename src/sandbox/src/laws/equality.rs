//! Compares values by their fingerprints, for a plugin that exports `equality`, and tests that the fingerprint can be trusted.
//!
//! Only the laws compare this way. Replication, audits, the memo and unmerge compare bytes.
//!
//! Invariant: values with equal bytes are equal without a call, so a plugin without `equality` is never asked.

use super::bounds::{DISCERNED_SIBLINGS_MAX, GROWTH_CASES_MAX, GROWTH_MERGES};
use super::case::Case;
use super::examiner::{CheckAbort, Examiner, Frame};
use super::outcome::{Finding, TrialOutcome};
use bytes::Bytes;
use rejoin_core::causality::version::Version;
use rejoin_core::reconcile::answer::GuestFailure;

/// Whether two values mean the same.
pub(super) fn is_same(
    examiner: &mut Examiner<'_>,
    frame: &Frame,
    left: &Bytes,
    right: &Bytes,
) -> Result<Result<bool, GuestFailure>, CheckAbort> {
    if left == right || !examiner.traits().has_equality {
        return Ok(Ok(left == right));
    }
    Ok(match examiner.fingerprint(frame, left)? {
        Ok(left) => examiner
            .fingerprint(frame, right)?
            .map(|right| left == right),
        Err(failure) => Err(failure),
    })
}

/// Takes back a finding whose outcomes differ only in bytes that mean the same.
pub(super) fn reconsider(
    examiner: &mut Examiner<'_>,
    frame: &Frame,
    finding: Finding,
) -> Result<Finding, CheckAbort> {
    let Finding::Broken {
        expected: TrialOutcome::One(expected),
        got: TrialOutcome::One(got),
    } = &finding
    else {
        return Ok(finding);
    };
    let is_rest_equal = with_content_of(expected, got) == *got;
    let Some((left, right)) = expected.bytes().zip(got.bytes()).filter(|_| is_rest_equal) else {
        return Ok(finding);
    };
    Ok(match is_same(examiner, frame, left, right)? {
        Ok(true) => Finding::Holds,
        Ok(false) => finding,
        Err(failure) => Finding::Broken {
            expected: TrialOutcome::One(expected.clone()),
            got: TrialOutcome::Failed(format!("`fingerprint` fails: {failure}")),
        },
    })
}

/// Where two siblings have one fingerprint, either must do in a merge.
pub(super) fn discerning(
    examiner: &mut Examiner<'_>,
    frame: &Frame,
    siblings: &[Version],
) -> Result<Finding, CheckAbort> {
    let siblings = &siblings[..siblings.len().min(DISCERNED_SIBLINGS_MAX)];
    let mut finding = Finding::Unchecked;
    for (index, one) in siblings.iter().enumerate() {
        for other in &siblings[..index] {
            let Some((left, right)) = one.bytes().zip(other.bytes()) else {
                continue;
            };
            if left == right || is_same(examiner, frame, left, right)? != Ok(true) {
                continue;
            }
            let expected = examiner.merge(frame, vec![one.clone(), one.clone()])?;
            let got = examiner.merge(frame, vec![one.clone(), with_content_of(one, other)])?;
            if !matches!(
                (&expected, &got),
                (TrialOutcome::One(_), TrialOutcome::One(_))
            ) {
                continue; // `Total` reports a merge that fails.
            }
            finding = reconsider(examiner, frame, Finding::of(expected, got))?;
            if finding.is_broken() {
                return Ok(finding);
            }
        }
    }
    Ok(finding)
}

/// Whether one of these cases merges siblings that have different fingerprints. A constant fingerprint would keep every law.
pub(super) fn tells_values_apart(
    examiner: &mut Examiner<'_>,
    cases: &[Case],
) -> Result<bool, CheckAbort> {
    for case in cases {
        examiner.forget();
        let frame = case.frame();
        if !matches!(
            examiner.merge(&frame, case.siblings.clone())?,
            TrialOutcome::One(_)
        ) {
            continue;
        }
        let values: Vec<&Bytes> = case.siblings.iter().filter_map(Version::bytes).collect();
        for pair in values.windows(2) {
            if is_same(examiner, &frame, pair[0], pair[1])? == Ok(false) {
                return Ok(true);
            }
        }
    }
    Ok(false)
}

/// Whether a value keeps growing when it is merged with itself. Fingerprints hide that, but the key would fill up.
pub(super) fn keeps_growing(
    examiner: &mut Examiner<'_>,
    cases: &[Case],
) -> Result<bool, CheckAbort> {
    for case in cases.iter().take(GROWTH_CASES_MAX) {
        examiner.forget();
        let mut siblings = case.siblings.clone();
        let mut sizes = Vec::new();
        for _ in 0..GROWTH_MERGES {
            let TrialOutcome::One(merged) = examiner.merge(&case.frame(), siblings)? else {
                break;
            };
            sizes.push(merged.size_bytes());
            siblings = vec![merged; 2];
        }
        if sizes.len() == GROWTH_MERGES && sizes.is_sorted_by(|before, after| before < after) {
            return Ok(true);
        }
    }
    Ok(false)
}

fn with_content_of(version: &Version, other: &Version) -> Version {
    Version {
        content: other.content.clone(),
        ..version.clone()
    }
}
