//! Retells a counterexample of a script as calls of its `merge`, which takes two values.
//!
//! A script folds its siblings from the left. So if three of them give another result in another order, the fault may be that
//! `merge` is not associative, and its author would look in vain for a tie.
//!
//! Invariant: every call in a story was made, and gave the result that is shown. A story changes no grade.

use super::bounds::{SHOWN_JSON_BYTES_MAX, SHRINK_CALLS_MAX, SHRINK_FUEL_MAX};
use super::examiner::{Examiner, Frame};
use super::law::Law;
use super::outcome::{first_difference, shown_json};
use bytes::Bytes;
use rejoin_core::causality::ancestry::assume_ancestor;
use rejoin_core::causality::version::Version;
use rejoin_core::reconcile::answer::{Answer, Resolution};
use rejoin_core::reconcile::question::Ask;
use rejoin_core::reconcile::siblings::Siblings;
use std::collections::BTreeMap;

/// The siblings and partial merges whose pairs and triples are tried.
const VALUES_MAX: usize = 8;
/// The key of a script's examples, which no story mentions.
pub(super) const PLAIN_KEY: &[u8] = b"key";
const NAMES: [&str; 3] = ["a", "b", "c"];
const A: Term = Term::Value(0);
const B: Term = Term::Value(1);
const C: Term = Term::Value(2);
const AA: Term = Term::Merge(&A, &A);
const AB: Term = Term::Merge(&A, &B);
/// Each law, its number of values, and the two sides that it makes equal. The simplest fault is told.
const EQUATIONS: [(Law, u32, Term, Term); 4] = [
    (Law::Commutative, 2, AB, Term::Merge(&B, &A)),
    (Law::Idempotent, 1, AA, Term::Merge(&AA, &AA)),
    (
        Law::Associative,
        3,
        Term::Merge(&AB, &C),
        Term::Merge(&A, &Term::Merge(&B, &C)),
    ),
    (Law::Absorbing, 2, AB, Term::Merge(&AB, &A)),
];

/// A counterexample for the author of a script.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ScriptStory {
    /// The law that `merge` itself breaks.
    pub law: Law,
    /// The file and the line of `merge`.
    pub place: String,
    pub key: Bytes,
    /// The values, and two calls that should agree. `None` if it takes more than `merge` to break the law.
    pub calls: Option<String>,
    /// The rule of the module "rejoin" that fits the script's values.
    pub rule: Option<String>,
}

impl ScriptStory {
    /// Looks for calls on these siblings that break a law, and takes that law.
    pub(super) fn retell(&mut self, mut examiner: Examiner, frame: &Frame, siblings: &[Version]) {
        if self.law != Law::Convergent && !EQUATIONS.iter().any(|(law, ..)| *law == self.law) {
            return;
        }
        examiner.grant(SHRINK_CALLS_MAX, SHRINK_FUEL_MAX);
        let mut merger = Merger {
            examiner,
            frame,
            known: BTreeMap::new(),
        };
        let given = Vec::from_iter(siblings.iter().filter_map(Version::bytes).cloned());
        let widened = merger.with_partial_merges(&given);
        for values in [&given[..given.len().min(VALUES_MAX)], &widened] {
            for (law, count, left, right) in &EQUATIONS {
                self.calls =
                    tuples(values, *count).find_map(|tuple| merger.contrast(left, right, &tuple));
                if self.calls.is_some() {
                    self.law = *law;
                    return;
                }
            }
        }
    }

    /// What to change.
    pub(super) fn advice(&self) -> String {
        let fix = match self.law {
            Law::Commutative => "break ties by the content of the values, and sort lists",
            Law::Associative => {
                "keep one value whole, or merge each field by its own content, such as a time of its own"
            }
            Law::Idempotent | Law::Absorbing => {
                "take a union or a maximum, because a value can be merged twice; a sum needs the type `counter`"
            }
            other => return format!("To fix it, {}", other.fix()),
        };
        // In place of a sum, `max` would be lawful and wrong.
        let may_fit = |rule: &&String| self.law != Law::Idempotent || !rule.contains("max");
        match self.rule.as_ref().filter(may_fit) {
            Some(rule) => {
                format!("To fix it, {fix}. A rule of the module \"rejoin\" may fit: {rule}")
            }
            None => format!("To fix it, {fix}"),
        }
    }
}

enum Term {
    Value(usize),
    Merge(&'static Term, &'static Term),
}

impl std::fmt::Display for Term {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        match self {
            Self::Value(index) => f.write_str(NAMES[*index]),
            Self::Merge(left, right) => write!(f, "merge({left}, {right})"),
        }
    }
}

/// A merged value, or what the script threw.
type Merged = Result<Bytes, String>;

struct Merger<'a> {
    examiner: Examiner<'a>,
    frame: &'a Frame,
    known: BTreeMap<[Bytes; 2], Merged>,
}

impl Merger<'_> {
    /// The last siblings of a long list, each with the merge of all before it.
    fn with_partial_merges(&mut self, given: &[Bytes]) -> Vec<Bytes> {
        let mut values = Vec::from_iter(given.first().cloned());
        for value in given.iter().skip(1) {
            let before = values.last().unwrap_or(value).clone();
            values.push(value.clone());
            values.extend(self.merge([before, value.clone()]).and_then(Result::ok));
        }
        values.split_off(values.len().saturating_sub(VALUES_MAX))
    }

    /// Describes both sides, if they differ.
    fn contrast(&mut self, left: &Term, right: &Term, values: &[&Bytes]) -> Option<String> {
        let first = self.evaluate(left, values)?;
        let second = self.evaluate(right, values)?;
        if first.as_ref().ok() == second.as_ref().ok() {
            return None;
        }
        let shown = |value: &Bytes| shown_json(&Version::value(value.clone(), 0));
        let result = |merged: &Merged| match merged {
            Ok(value) => format!("= {}", shown(value)),
            Err(reason) => format!("throws: {reason}"),
        };
        let ancestor = self.frame.ancestor.iter().map(|value| ("ancestor", value));
        let named = NAMES
            .into_iter()
            .zip(values.iter().copied())
            .chain(ancestor);
        let named = Vec::from_iter(named.map(|(name, value)| format!("{name} = {}", shown(value))));
        let mut text = format!(
            "With {}: {left} {}, but {right} {}",
            named.join(", "),
            result(&first),
            result(&second)
        );
        if let (Ok(first), Ok(second)) = (&first, &second)
            && first.len() > SHOWN_JSON_BYTES_MAX
            && let Some(difference) = first_difference(first, second)
        {
            text += &format!("; {difference}");
        }
        Some(text)
    }

    /// `None` if a call fails, or the budget is spent.
    fn evaluate(&mut self, term: &Term, values: &[&Bytes]) -> Option<Merged> {
        match term {
            Term::Value(index) => Some(Ok(values[*index].clone())),
            Term::Merge(left, right) => {
                match (self.evaluate(left, values)?, self.evaluate(right, values)?) {
                    (Ok(left), Ok(right)) => self.merge([left, right]),
                    (Err(reason), _) | (_, Err(reason)) => Some(Err(reason)),
                }
            }
        }
    }

    fn merge(&mut self, pair: [Bytes; 2]) -> Option<Merged> {
        if let Some(known) = self.known.get(&pair) {
            return Some(known.clone());
        }
        let mut siblings = pair.clone().map(|value| Version::value(value, 0));
        assume_ancestor(&mut siblings, self.frame.ancestor.as_ref());
        let binding = self.examiner.binding(self.frame);
        let [first, second] = siblings;
        let ask = Ask::Resolve(Siblings::pair(first, second));
        let answer = self.examiner.ask(self.frame, binding, ask);
        let Ok(Answer::Resolved { resolution, .. }) = answer else {
            return None;
        };
        let merged = match resolution {
            Resolution::Merged(value) => Ok(value),
            Resolution::KeepSiblings(reason) => Err(reason),
            Resolution::Deleted | Resolution::Pick(_) => return None,
        };
        self.known.insert(pair, merged.clone());
        Some(merged)
    }
}

/// All sequences of so many values.
fn tuples(values: &[Bytes], count: u32) -> impl Iterator<Item = Vec<&Bytes>> {
    let base = values.len();
    (0..base.pow(count)).map(move |number| {
        let digits = (0..count)
            .rev()
            .map(|power| number / base.pow(power) % base);
        digits.map(|digit| &values[digit]).collect()
    })
}
