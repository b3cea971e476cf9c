//! Judges a key whose validator sees outcomes: accepted writes never make a get show what the rule forbids (`docs/validators.md`).
//!
//! Invariant: the judgement rests on replies alone, never on what the validator was shown.

use super::guarded_write::{Caller, OWNERS, Verb, Write};
use serde::{Deserialize, Serialize};
use std::collections::BTreeSet;

/// Enforces the guard with whose name a key starts.
pub const SCRIPT: &str = include_str!("guards.js");

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct GuardedHistory {
    pub guard: Guard,
    /// The bucket has PR + PW > N.
    pub is_strict: bool,
    pub rounds: Vec<Round>,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub enum Guard {
    /// Others may only add members that are not owners.
    OnlyOwner,
    /// The greatest member never falls, and nobody deletes.
    NeverBackwards,
    AtMostThree,
}

/// Simultaneous writes, and a get after their replies.
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize)]
pub struct Round {
    /// The replicas agreed when it began.
    pub is_settled: bool,
    /// There has been no fault since they last agreed.
    pub is_calm: bool,
    pub accepted: Vec<Write>,
    pub unknown: Vec<Write>,
    /// None: the get failed.
    pub shown: Option<Vec<Shown>>,
    /// No node's clock was later when the get ended.
    pub wall_ms: u64,
}

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Shown {
    pub members: BTreeSet<u32>,
    /// `u64::MAX`: never.
    pub expires_at_ms: u64,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum Breach {
    TooMany,
    Backwards,
    NotByOwner,
    /// The key is gone or expires sooner, by a caller who may not delete it.
    CutShort,
    Siblings,
    RawState,
}

impl Shown {
    pub fn new(json: &[u8], expires_at_ms: Option<u64>) -> Self {
        Self {
            members: serde_json::from_slice(json).expect("a set of numbers"),
            expires_at_ms: expires_at_ms.unwrap_or(u64::MAX),
        }
    }
}

impl GuardedHistory {
    /// The number of accepted writes that were judged, or the first breach with its round.
    ///
    /// Writes are judged under faults too. Only a get that may be stale is left out.
    pub fn judge(&self) -> Result<usize, (Breach, usize)> {
        let mut judged = 0;
        let mut may_miss_write = false;
        // The latest value shown, unless someone has written since who is free to change it.
        let mut protected: Option<&Shown> = None;
        for (index, round) in self.rounds.iter().enumerate() {
            let writes = Vec::from_iter(round.accepted.iter().chain(&round.unknown));
            may_miss_write &= !round.is_settled;
            let is_sloppy = !round.is_calm && !self.is_strict;
            may_miss_write |= !round.unknown.is_empty() || (is_sloppy && !writes.is_empty());
            judged += round.accepted.len();
            if round
                .accepted
                .iter()
                .any(|write| write.verb == Verb::PutState && write.caller != Caller::Admin)
            {
                return Err((Breach::RawState, index));
            }
            protected = protected.filter(|value| {
                round.wall_ms < value.expires_at_ms
                    && !writes.iter().any(|write| self.guard.exempts(write, value))
            });
            let Some(shown) = round.shown.as_ref().filter(|_| !is_sloppy) else {
                continue;
            };
            if let Some(breach) = self.guard.breach(protected, shown) {
                return Err((breach, index));
            }
            if !may_miss_write {
                protected = shown.first();
            }
        }
        Ok(judged)
    }
}

impl Guard {
    fn exempts(self, write: &Write, value: &Shown) -> bool {
        match self {
            Self::OnlyOwner => {
                write.caller == Caller::Admin || value.members.contains(&(write.caller as u32))
            }
            Self::NeverBackwards => write.verb == Verb::ForcedDelete,
            Self::AtMostThree => true,
        }
    }

    fn breach(self, before: Option<&Shown>, shown: &[Shown]) -> Option<Breach> {
        let after = match shown {
            [] => return before.map(|_| Breach::CutShort),
            [one] => one,
            _ => return Some(Breach::Siblings),
        };
        let before = before.unwrap_or(after);
        let (old, new) = (&before.members, &after.members);
        match self {
            Self::AtMostThree if new.len() > 3 => Some(Breach::TooMany),
            Self::NeverBackwards if new.last() < old.last() => Some(Breach::Backwards),
            Self::OnlyOwner
                if !old.is_subset(new) || old.range(..OWNERS).ne(new.range(..OWNERS)) =>
            {
                Some(Breach::NotByOwner)
            }
            _ => (after.expires_at_ms < before.expires_at_ms).then_some(Breach::CutShort),
        }
    }
}

#[test]
fn each_breach_is_found_unless_a_failure_excuses_it() {
    use super::guarded_write::Store;
    use Guard::{AtMostThree, NeverBackwards, OnlyOwner};
    let value = |json: &str| Shown::new(json.as_bytes(), None);
    let round = |caller, verb, shown| Round {
        accepted: vec![Write {
            caller,
            verb,
            ..Write::draw(Store::Typed, &mut rand::rng())
        }],
        shown: Some(shown),
        ..Round::default()
    };
    let by_bert = |shown| round(Caller::Bert, Verb::Apply, shown);
    for (guard, second, breach) in [
        (
            AtMostThree,
            by_bert(vec![value("[0,5,6,7]")]),
            Breach::TooMany,
        ),
        (
            NeverBackwards,
            by_bert(vec![value("[0,4]")]),
            Breach::Backwards,
        ),
        (NeverBackwards, by_bert(vec![]), Breach::CutShort),
        (OnlyOwner, by_bert(vec![value("[0]")]), Breach::NotByOwner),
        (
            OnlyOwner,
            by_bert(vec![value("[0,1,5]")]),
            Breach::NotByOwner,
        ),
        (
            OnlyOwner,
            by_bert(vec![Shown::new(b"[0,5]", Some(9))]),
            Breach::CutShort,
        ),
        (
            OnlyOwner,
            by_bert(vec![value("[0]"), value("[1]")]),
            Breach::Siblings,
        ),
        (
            OnlyOwner,
            round(Caller::Anna, Verb::PutState, vec![]),
            Breach::RawState,
        ),
    ] {
        let first = round(Caller::Anna, Verb::Apply, vec![value("[0,5]")]);
        let mut history = GuardedHistory {
            guard,
            is_strict: true,
            rounds: vec![first, second],
        };
        assert_eq!(history.judge(), Err((breach, 1)));
        history.is_strict = false;
        let is_seen_anyway = breach == Breach::RawState;
        let expected = if is_seen_anyway {
            Err((breach, 1))
        } else {
            Ok(2)
        };
        assert_eq!(history.judge(), expected);
        history
            .rounds
            .iter_mut()
            .for_each(|round| round.is_calm = true);
        assert_eq!(history.judge(), Err((breach, 1)));
        history.rounds[1] = by_bert(vec![value("[0,5,6]")]);
        assert_eq!(history.judge(), Ok(2));
    }
}
