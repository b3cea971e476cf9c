//! A counterexample as two expressions over `resolve` that should be equal, from which a unit test is written.
//!
//! Invariant: each call lists its siblings in the order in which the check passed them, so a test needs no sorting.

use super::bounds::SHRINK_CALLS_MAX;
use super::examiner::{Examiner, Frame, GuestRunner};
use super::law::Law;
use super::outcome::TrialOutcome;
use super::report::Counterexample;
use super::trial::try_law;
use bytes::Bytes;
use rejoin_core::causality::version::Version;

/// `left = right`, which the plugin does not satisfy. For a plugin that fails, both sides are the call that fails.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Equation {
    pub law: &'static str,
    pub key: Bytes,
    pub params: Bytes,
    pub ancestor: Option<Bytes>,
    pub siblings: Vec<Version>,
    pub left: Term,
    pub right: Term,
}

/// One side of an equation, or a part of it.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Term {
    /// An index into the equation's siblings.
    Sibling(usize),
    /// A call of `resolve` with at least two siblings.
    Resolve(Vec<Term>),
}

impl Equation {
    /// Tries the law again and records its calls. `None` if it takes more than `resolve` to state the law.
    pub fn of(guests: &dyn GuestRunner, found: &Counterexample) -> Option<Self> {
        let mut examiner = Examiner::new(guests, found.candidate.clone());
        if found.edits.is_some() || examiner.traits().has_equality {
            return None;
        }
        examiner.grant(SHRINK_CALLS_MAX, u64::MAX);
        examiner.calls = Some(Vec::new());
        try_law(&mut examiner, found.law, &found.frame, &found.siblings).ok()?;
        let calls = examiner.calls?;
        let mut results: Vec<(&Version, Term)> = Vec::new();
        let mut terms = Vec::new();
        for (index, (inputs, outcome)) in calls.iter().enumerate() {
            // A value may be both a sibling and a result. Only the last call takes results, and each of them once.
            let mut open = if index + 1 == calls.len() {
                results.clone()
            } else {
                Vec::new()
            };
            let term_of = |input: &Version| {
                let result = open
                    .iter()
                    .rposition(|(result, _)| *result == input)
                    .map(|at| open.remove(at).1);
                let sibling = found
                    .siblings
                    .iter()
                    .position(|sibling| sibling == input)
                    .map(Term::Sibling);
                result.or(sibling)
            };
            let term = inputs
                .iter()
                .map(term_of)
                .collect::<Option<_>>()
                .map(Term::Resolve);
            let uses = match found.law {
                Law::Total | Law::Commutative => 0,
                Law::Absorbing => 1,
                Law::Associative => usize::from(index > 0),
                Law::Idempotent => 2,
                _ => return None,
            };
            if let (TrialOutcome::One(result), Some(term)) = (outcome, &term) {
                results.extend(std::iter::repeat_n((result, term.clone()), uses));
            }
            terms.push(term);
        }
        // After a delete, the other side may have needed no call.
        calls.last().filter(|(_, outcome)| *outcome == found.got)?;
        let Frame {
            key,
            params,
            ancestor,
        } = found.frame.clone();
        Some(Self {
            law: found.law.name(),
            key,
            params,
            ancestor,
            siblings: found.siblings.clone(),
            left: terms.first()?.clone()?,
            right: terms.pop()??,
        })
    }
}
