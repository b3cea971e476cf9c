//! What a law check found.
//!
//! Invariant: the grade follows from the failures and from what was checked; nobody sets it.

use super::bounds::SHOWN_BYTES_MAX;
use super::case::CaseOrigin;
use super::editing::report::{EditCoverage, FailedEdits};
use super::examiner::{Candidate, Frame};
use super::law::Law;
use super::operations::report::{OperationReport, TypeGrade};
use super::outcome::{TrialOutcome, shown, shown_json};
use super::script_story::{PLAIN_KEY, ScriptStory};
use crate::guest::call_types::Laws;
use rejoin_core::bucket::ValidatorLevel;
use rejoin_core::causality::version::{Content, Version};
use rejoin_core::limits::{FUEL_DEFAULT, FUEL_GRANTED_MAX, FUEL_TIMES_MOST};
use rejoin_core::metadata::grade::{Grade, Graded};
use rejoin_core::names::Digest;
use std::collections::BTreeMap;

/// A law that was broken, and the smallest list that was found to break it.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Counterexample {
    pub law: Law,
    pub candidate: Candidate,
    /// Where the list comes from that was made small.
    pub origin: CaseOrigin,
    pub frame: Frame,
    /// In the order in which they break the law.
    pub siblings: Vec<Version>,
    pub expected: TrialOutcome,
    pub got: TrialOutcome,
    /// The history that made the siblings, if it takes one to break the law.
    pub edits: Option<FailedEdits>,
    /// If the plugin is a script.
    pub story: Option<ScriptStory>,
}

/// What one check came to.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct LawReport {
    pub digest: Digest,
    pub is_resolver: bool,
    /// At most one for each law, in the order in which they were found.
    pub failures: Vec<Counterexample>,
    /// How often each law was tried and could be judged.
    pub checked: BTreeMap<Law, u64>,
    pub cases_run: u64,
    /// Cases there were; more than `cases_run` if the budget was spent or a failure ended the check.
    pub cases_total: u64,
    /// The budget was spent before the author's own samples were through.
    pub is_too_costly: bool,
    /// Fuel of each call that was answered, in ascending order.
    pub fuels: Vec<u64>,
    /// Of the first search; `None` if there was none.
    pub coverage: Option<SearchCoverage>,
    /// `None` unless the plugin was examined as a data type.
    pub operations: Option<OperationReport>,
    /// The resolver breaks a law on bytes that its `view` refuses. So the grade holds only in a typed bucket, which stores none.
    pub needs_typed_bucket: bool,
    /// What all merges gave, if that was one result whatever the siblings. The laws allow it, but it loses data.
    pub constant_result: Option<Content>,
    /// `None` unless the resolver has an editor.
    pub edits: Option<EditCoverage>,
    /// Laws that a resolver with an editor breaks only on mutated bytes. They do not affect its grade.
    pub warnings: Vec<Counterexample>,
    /// The indexes of the samples that were skipped, because `parse` refuses one of their siblings.
    pub unparsed_samples: Vec<usize>,
    /// Why its fingerprint or its editor allows no verdict.
    pub unchecked: Option<&'static str>,
    /// Merging a value with itself enlarges it each time, though its fingerprint stays the same.
    pub keeps_growing: bool,
    /// From the plugin's extra `limits`.
    pub declared_fuel: Option<u64>,
    /// From its extra `validates`.
    pub sight: ValidatorLevel,
    /// What was noticed when it was packed.
    pub script_warnings: Vec<String>,
}

/// How much of a plugin a search has seen. The totals include code that `resolve` cannot reach, such as `describe`.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default, serde::Serialize)]
pub struct SearchCoverage {
    pub cases: u64,
    pub blocks_reached: usize,
    /// Basic blocks of the plugin's largest module.
    pub blocks: usize,
    pub comparisons_reached: usize,
    /// Its comparisons with a constant.
    pub comparisons: usize,
}

impl std::fmt::Display for SearchCoverage {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "{} generated cases", self.cases)?;
        if self.blocks_reached == 0 {
            return f.write_str(", without guidance by branches");
        }
        write!(
            f,
            " reached {} of {} blocks and {} of {} comparisons with constants",
            self.blocks_reached, self.blocks, self.comparisons_reached, self.comparisons
        )
    }
}

const ONLY_MUTATED: &str =
    "only on mutated bytes that `parse` accepts, which does not affect the grade";

/// Without one of these there is no second grade.
const NEEDED: [Law; 2] = [Law::Idempotent, Law::Associative];

impl LawReport {
    /// None: it is not even deterministic, or it fails on a sample of its own author. It is refused.
    pub fn grade(&self) -> Option<Grade> {
        let mut grade = Grade::Lawful;
        for failure in &self.failures {
            grade = grade.min(failure.law.cap()?);
            if failure.is_refusal() {
                return None;
            }
        }
        if self.is_too_costly || self.unchecked.is_some() || !self.was_checked(Law::Commutative) {
            return Some(Grade::Deterministic);
        }
        match NEEDED.iter().all(|law| self.was_checked(*law)) {
            true => Some(grade),
            false => Some(grade.min(Grade::Commutative)),
        }
    }

    fn was_checked(&self, law: Law) -> bool {
        self.checked.get(&law).is_some_and(|count| *count > 0)
    }

    /// The failure that decided the grade.
    pub fn decisive(&self) -> Option<&Counterexample> {
        self.failures.iter().min_by_key(|failure| failure.cap())
    }

    /// A counterexample to one of the laws that the resolver claims, or to a consequence of them.
    pub fn disproof(&self, claimed: Laws) -> Option<&Counterexample> {
        self.failures.iter().find(|failure| match failure.law {
            Law::Commutative => claimed.commutative,
            Law::Idempotent => claimed.idempotent,
            Law::Associative => claimed.associative,
            Law::Absorbing => claimed.associative && claimed.idempotent,
            Law::Convergent => claimed.commutative && claimed.associative && claimed.idempotent,
            _ => false,
        })
    }

    /// Why the grade is not the highest, in one sentence; none if it is.
    pub fn finding(&self) -> Option<String> {
        if let Some(failure) = self.decisive() {
            return Some(failure.to_string());
        }
        if self.grade() == Some(Grade::Lawful) {
            return None;
        }
        if let Some(unchecked) = self.unchecked {
            return Some(unchecked.to_owned());
        }
        Some(match self.is_too_costly {
            true => "its samples take too much fuel to be checked; give smaller samples, or make it cheaper".to_owned(),
            false => "no case was merged, so nothing could be checked; let `describe` give samples with at least two siblings that merge".to_owned(),
        })
    }

    /// What the plugin may be used for as a data type. `None` if it was not examined as one.
    pub fn type_grade(&self) -> Option<TypeGrade> {
        let operations = self.operations.as_ref()?;
        if self.grade() == Some(Grade::Lawful) {
            Some(operations.grade())
        } else {
            Some(TypeGrade::Unfit)
        }
    }

    /// Why a bucket may not have this plugin as its type, with or without `exact`; `None` if it may.
    ///
    /// The report must be that of an upload, or of `Terms` with `is_typed`.
    pub fn type_refusal(&self, is_exact: bool) -> Option<String> {
        let Some(operations) = &self.operations else {
            return Some("it defines no operations".to_owned());
        };
        let needed = if is_exact {
            TypeGrade::Exact
        } else {
            TypeGrade::Lawful
        };
        if self.type_grade() >= Some(needed) {
            return None;
        }
        if operations.grade() == TypeGrade::Unfit {
            return operations.finding();
        }
        self.finding().or_else(|| operations.finding())
    }

    /// What the author should know besides the grade, one line each.
    pub fn remarks(&self) -> Vec<String> {
        let mut remarks = Vec::from_iter(self.edits.map(|edits| format!("editor: {edits}")));
        if let (Some(grade), Some(operations)) = (self.type_grade(), &self.operations) {
            remarks.push(format!(
                "type: {grade} (histories tried: {})",
                operations.histories
            ));
            remarks.extend(operations.idle.iter().map(|operation| {
                format!("warning: the operation {operation} never had an effect on the view")
            }));
        }
        if let Some(content) = &self.constant_result {
            let result = match content {
                Content::Tombstone => "a delete".to_owned(),
                Content::Value(bytes) if bytes.is_empty() => "an empty value".to_owned(),
                Content::Value(bytes) => format!(
                    "\"{}\"",
                    bytes[..bytes.len().min(SHOWN_BYTES_MAX)].escape_ascii()
                ),
            };
            remarks.push(format!("warning: the resolver discards data: every merge of the check gave {result}, whatever the siblings were"));
        }
        for warning in &self.script_warnings {
            remarks.push(format!("warning: {warning}"));
        }
        if self.sight.sees_writes() {
            remarks.push("validator: it sees whole writes, deletes included, so a write to its bucket needs a majority of the key's primaries (level `stored`)".to_owned());
        }
        if self.keeps_growing {
            remarks.push("warning: a value grows each time that it is merged with itself, so keys will fill up; drop what is there twice".to_owned());
        }
        for index in &self.unparsed_samples {
            remarks.push(format!(
                "warning: sample {} was skipped, because `parse` refuses one of its siblings",
                index + 1
            ));
        }
        for warning in &self.warnings {
            remarks.push(format!("warning: {ONLY_MUTATED}: {warning}"));
        }
        remarks
    }

    /// What keeps the plugin from some use: as a resolver, as a type, or without a type.
    fn restriction(&self) -> Option<String> {
        if let Some(grade) = self.type_grade()
            && let Some(refusal) = self.type_refusal(true)
        {
            return Some(format!("it {grade}: {refusal}"));
        }
        let only_typed = "its resolver keeps the laws only for states that its `view` accepts, so it merges on put only in a typed bucket";
        self.finding()
            .or_else(|| self.needs_typed_bucket.then(|| only_typed.to_owned()))
            .or_else(|| {
                let law = self.warnings.first()?.law;
                Some(format!(
                    "{ONLY_MUTATED}: not {}: {}",
                    law.name(),
                    law.broken()
                ))
            })
    }

    /// As the catalog keeps it; none for what is no resolver.
    pub fn graded(&self) -> Option<Graded> {
        let grade = self.grade().filter(|_| self.is_resolver)?;
        Some(Graded {
            grade,
            cases: self.cases_run,
            fuel_median: self.fuel_median(),
            fuel_most: self.fuel_most(),
            finding: self.restriction().unwrap_or_default(),
        })
    }

    pub fn fuel_median(&self) -> u64 {
        self.fuels.get(self.fuels.len() / 2).copied().unwrap_or(0)
    }

    /// Fuel of a call in a bucket that does not say how much it grants. What is tried here is
    /// smaller than real values, and an interpreter burns more for each byte; so it is several times the dearest call,
    /// unless the plugin declares its fuel.
    pub fn fuel_granted(&self) -> u64 {
        let wanted = self.fuel_most().saturating_mul(FUEL_TIMES_MOST);
        self.declared_fuel
            .unwrap_or(wanted.clamp(FUEL_DEFAULT, FUEL_GRANTED_MAX))
    }

    pub fn fuel_most(&self) -> u64 {
        self.fuels.last().copied().unwrap_or(0)
    }
}

impl Counterexample {
    pub(super) fn of_edits(edits: FailedEdits, candidate: Candidate, frame: Frame) -> Self {
        Self {
            law: edits.law,
            candidate,
            origin: CaseOrigin::Edited,
            frame,
            siblings: edits.updates.clone(),
            expected: TrialOutcome::Accepted,
            got: TrialOutcome::Failed(edits.problem.clone()),
            edits: Some(edits),
            story: None,
        }
    }

    /// Whether a plugin is turned away for it: it cannot be asked at all, or its author did not try it.
    pub fn is_refusal(&self) -> bool {
        let own = matches!(self.origin, CaseOrigin::Sample(_));
        self.law == Law::Deterministic || (own && matches!(self.law, Law::Total | Law::Judging))
    }

    /// The highest grade that it leaves; none if it refuses the plugin.
    pub(super) fn cap(&self) -> Option<Grade> {
        self.law.cap().filter(|_| !self.is_refusal())
    }

    /// The law that its author is told about.
    pub fn named_law(&self) -> Law {
        self.story.as_ref().map_or(self.law, |story| story.law)
    }

    /// A script sees only JSON and the key, so nothing else is shown. The place comes early, because a finding is cut to length.
    fn fmt_for_script(
        &self,
        story: &ScriptStory,
        f: &mut std::fmt::Formatter<'_>,
    ) -> std::fmt::Result {
        let outcome = |outcome: &TrialOutcome| match outcome {
            TrialOutcome::One(version) => shown_json(version),
            other => other.to_string(),
        };
        let ScriptStory { law, place, .. } = story;
        write!(f, "not {}: {}; see {place}. ", law.name(), law.broken())?;
        if let Some(calls) = &story.calls {
            f.write_str(calls)?;
        } else {
            let list: Vec<String> = self.siblings.iter().map(shown_json).collect();
            write!(f, "Siblings: [{}]; ", list.join(", "))?;
            if self.law != Law::Total {
                write!(f, "expected: {}; ", outcome(&self.expected))?;
            }
            write!(f, "got: {}", outcome(&self.got))?;
        }
        let key = &story.key;
        if key != PLAIN_KEY {
            write!(
                f,
                "; key: \"{}\"",
                key[..key.len().min(SHOWN_BYTES_MAX)].escape_ascii()
            )?;
        }
        if self.origin == CaseOrigin::Live {
            write!(f, " (from {})", self.origin)?;
        }
        write!(
            f,
            ". {}. If such a value cannot occur, throw an error for it",
            story.advice()
        )
    }
}

impl std::fmt::Display for Counterexample {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        if let Some(story) = &self.story {
            return self.fmt_for_script(story, f);
        }
        let list: Vec<String> = self.siblings.iter().map(shown).collect();
        let list = list.join(", ");
        let (law, broken) = (self.law.name(), self.law.broken());
        let (expected, got) = (&self.expected, &self.got);
        if let Some(edits) = &self.edits {
            write!(f, "not {law} on {}: {broken}.", self.origin)?;
            std::fmt::Display::fmt(edits, f)?;
            return write!(f, ". To fix it, {}", self.law.fix());
        }
        write!(f, "not {law}: {broken}. Siblings: [{list}]; ")?;
        match self.law {
            Law::Total => write!(f, "got: {got}")?,
            _ => write!(f, "expected: {expected}; got: {got}")?,
        }
        if let Some(difference) = expected.first_difference(got) {
            write!(f, "; {difference}")?;
        }
        if self.origin == CaseOrigin::Generated {
            let key = &self.frame.key;
            write!(
                f,
                "; key: \"{}\"",
                key[..key.len().min(SHOWN_BYTES_MAX)].escape_ascii()
            )?;
        }
        if let Some(ancestor) = &self.frame.ancestor {
            write!(
                f,
                "; ancestor: \"{}\"",
                ancestor[..ancestor.len().min(SHOWN_BYTES_MAX)].escape_ascii()
            )?;
        }
        if !self.frame.params.is_empty() {
            let params = String::from_utf8_lossy(&self.frame.params);
            let cut = params.floor_char_boundary(200);
            write!(f, "; params: {:?}", &params[..cut])?;
        }
        write!(
            f,
            " (from {}). Its author should fix it: {}",
            self.origin,
            self.law.fix()
        )
    }
}
