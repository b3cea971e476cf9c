//! A case on which the search saw a law break.
//!
//! Invariant: it lowers no grade until `check::confirm` has seen the law break under the graded terms too.

use crate::laws::case::Case;
use crate::laws::examiner::{CheckAbort, Examiner};
use crate::laws::law::Law;
use crate::laws::shrinking::{Broken, shrink};

/// A case that broke a law under the search's own limits. It counts if it does so under the bucket's too.
pub(in crate::laws) struct SuspectCase {
    pub law: Law,
    pub case: Case,
    /// The plugin failed on it, as opposed to giving two different answers.
    pub is_failure: bool,
}

impl SuspectCase {
    /// Shrinks siblings that gave two different answers.
    pub(super) fn new(
        examiner: &mut Examiner<'_>,
        law: Law,
        case: &Case,
        broken: Broken,
    ) -> Result<Self, CheckAbort> {
        let is_failure = broken.is_failure();
        let siblings = if is_failure {
            broken.siblings
        } else {
            shrink(examiner, law, &case.frame(), broken)?.siblings
        };
        Ok(Self {
            law,
            case: Case {
                siblings,
                ..case.clone()
            },
            is_failure,
        })
    }
}
