//! A counterexample as a small file that fails in the same way on any machine that has the plugin.
//!
//! JSON, so that it can be read, mailed and attached to a report. Holds values of the bucket if the counterexample is
//! made of them.
//!
//! Invariant: replaying tries the same law on the same siblings with the same params and fuel.

use super::bounds::{EDIT_FUEL_MAX, SHRINK_CALLS_MAX, SHRINK_FUEL_MAX};
use super::editing::{self, history::EditHistory};
use super::examiner::{Candidate, CheckAbort, Examiner, Frame, GuestRunner};
use super::law::Law;
use super::outcome::{Finding, TrialOutcome};
use super::report::{Counterexample, LawReport};
use super::trial::try_law;
use super::written::{EvidenceFile, JsonBytes, WrittenSibling};
use rejoin_core::limits::FUEL_MAX;
use rejoin_core::names::Digest;
use rejoin_system::by_name::ByName;
use serde::{Deserialize, Serialize};

/// The form of the file.
const FORMAT: &str = "rejoin-evidence/1";

/// A replay may make so many calls that use all their fuel: a law takes several merges, and their fingerprints.
const REPLAY_CALLS: u64 = 8;

/// The file.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Evidence {
    format: String,
    /// SHA-256 of the plugin, as uploaded.
    pub plugin: String,
    law: String,
    /// Where the siblings come from.
    origin: String,
    key: JsonBytes,
    params: JsonBytes,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    ancestor: Option<JsonBytes>,
    fuel: u64,
    value_bytes_max: usize,
    /// Files of earlier releases may name one. No law depends on it.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    validator: Option<serde_json::Value>,
    /// In the order in which they break the law.
    siblings: Vec<WrittenSibling>,
    expected: WrittenOutcome,
    got: WrittenOutcome,
    /// If there is one, a replay makes the siblings again from it.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    history: Option<EditHistory>,
    /// The history was run as in a typed bucket.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    is_typed: bool,
    /// The siblings are mutated bytes, and the failure did not affect the grade.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    is_warning: bool,
}

/// What a question came to.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case", deny_unknown_fields)]
pub enum WrittenOutcome {
    Value(WrittenSibling),
    Deleted {
        written_at_ms: u64,
    },
    KeepSiblings(bool),
    Failed(String),
    Accepted(bool),
    Refused(String),
    Priced {
        outcome: Box<WrittenOutcome>,
        fuel: u64,
    },
}

/// Why a file is no evidence.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum EvidenceError {
    #[error(
        "this is not an evidence file: {0}; give one that `rejoin plugin test --evidence` wrote"
    )]
    Form(String),
    #[error(
        "the evidence says {what}, which this release does not know; replay it with a newer one"
    )]
    Unknown { what: String },
}

/// What a replay came to.
#[expect(clippy::large_enum_variant, reason = "one lives at a time")]
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum EvidenceReplay {
    /// The law is broken, and both outcomes are those of the file.
    Same,
    /// The law is broken with other outcomes than the file's.
    Otherwise {
        expected: TrialOutcome,
        got: TrialOutcome,
    },
    /// The law holds here, or nothing was merged.
    Holds,
}

impl Evidence {
    pub fn of(found: &Counterexample) -> Self {
        let candidate = &found.candidate;
        Self {
            format: FORMAT.to_owned(),
            plugin: candidate.digest.to_string(),
            law: found.law.name().to_owned(),
            origin: found.origin.to_string(),
            key: JsonBytes::of(&found.frame.key),
            params: JsonBytes::of(&found.frame.params),
            ancestor: found.frame.ancestor.as_deref().map(JsonBytes::of),
            fuel: candidate.fuel,
            value_bytes_max: candidate.value_bytes_max,
            validator: None,
            siblings: found.siblings.iter().map(WrittenSibling::of).collect(),
            expected: WrittenOutcome::of(&found.expected),
            got: WrittenOutcome::of(&found.got),
            history: found.edits.as_ref().map(|edits| edits.history.clone()),
            is_typed: found.edits.is_some() && candidate.is_typed,
            is_warning: false,
        }
    }

    /// The same for one of a report's warnings.
    pub fn of_warning(found: &Counterexample) -> Self {
        Self {
            is_warning: true,
            ..Self::of(found)
        }
    }

    /// A file for each failure and each warning of a report.
    pub fn files(report: &LawReport) -> Vec<EvidenceFile> {
        let warnings = report.warnings.iter().map(Self::of_warning);
        let merges = report.failures.iter().map(Self::of).chain(warnings);
        let histories = report.operations.iter().flat_map(|it| it.evidence.clone());
        merges.map(|it| it.file()).chain(histories).collect()
    }

    pub fn to_json(&self) -> String {
        self.file().json
    }

    pub fn from_json(text: &str) -> Result<Self, EvidenceError> {
        let ByName::<Self>(evidence) =
            serde_json::from_str(text).map_err(|error| EvidenceError::Form(error.to_string()))?;
        match evidence.format == FORMAT {
            true => Ok(evidence),
            false => Err(EvidenceError::Unknown {
                what: format!("format {:?}", evidence.format),
            }),
        }
    }

    /// The plugin whose failure it is.
    pub fn digest(&self) -> Result<Digest, EvidenceError> {
        digest(&self.plugin)
    }

    pub fn law(&self) -> Result<Law, EvidenceError> {
        Law::parse(&self.law).ok_or_else(|| EvidenceError::Unknown {
            what: format!("law {:?}", self.law),
        })
    }

    /// Tries the law again, on this plugin: the one of the file, or its author's next attempt.
    pub fn replay(
        &self,
        guests: &dyn GuestRunner,
        plugin: Digest,
    ) -> Result<Result<EvidenceReplay, CheckAbort>, EvidenceError> {
        let form = EvidenceError::Form;
        let law = self.law()?;
        let candidate = Candidate {
            digest: plugin,
            fuel: self.fuel.min(FUEL_MAX),
            value_bytes_max: self.value_bytes_max,
            is_resolver: law != Law::Judging,
            is_validator: law == Law::Judging,
            is_upcaster: law == Law::Stable,
            is_typed: self.is_typed,
        };
        let frame = Frame {
            key: self.key.bytes().map_err(form)?,
            params: self.params.bytes().map_err(form)?,
            ancestor: self
                .ancestor
                .as_ref()
                .map(JsonBytes::bytes)
                .transpose()
                .map_err(form)?,
        };
        let siblings: Result<Vec<_>, _> = self.siblings.iter().map(|s| s.version()).collect();
        let siblings = siblings.map_err(form)?;
        let mut examiner = Examiner::new(guests, candidate);
        if let Some(history) = &self.history {
            examiner.grant(SHRINK_CALLS_MAX, EDIT_FUEL_MAX);
            let failure = editing::replay(&mut examiner, &frame, history);
            return Ok(failure.map(|failure| {
                self.compare(failure.map_or(Finding::Holds, |failure| Finding::Broken {
                    expected: TrialOutcome::Accepted,
                    got: TrialOutcome::Failed(failure.problem),
                }))
            }));
        }
        examiner.grant(
            SHRINK_CALLS_MAX,
            SHRINK_FUEL_MAX.max(REPLAY_CALLS * self.fuel.min(FUEL_MAX)),
        );
        let finding = try_law(&mut examiner, law, &frame, &siblings);
        Ok(finding.map(|finding| self.compare(finding)))
    }

    fn compare(&self, finding: Finding) -> EvidenceReplay {
        let Finding::Broken { expected, got } = finding else {
            return EvidenceReplay::Holds;
        };
        if self.expected.is_same(&WrittenOutcome::of(&expected))
            && self.got.is_same(&WrittenOutcome::of(&got))
        {
            EvidenceReplay::Same
        } else {
            EvidenceReplay::Otherwise { expected, got }
        }
    }

    fn file(&self) -> EvidenceFile {
        let kind = if self.is_warning { ".mutated" } else { "" };
        EvidenceFile::new(&self.plugin, &format!("{}{kind}", self.law), self)
    }
}

impl WrittenOutcome {
    fn of(outcome: &TrialOutcome) -> Self {
        match outcome {
            TrialOutcome::One(version) if version.is_tombstone() => Self::Deleted {
                written_at_ms: version.written_at_ms,
            },
            TrialOutcome::One(version) => Self::Value(WrittenSibling::of(version)),
            TrialOutcome::Kept => Self::KeepSiblings(true),
            TrialOutcome::Failed(why) => Self::Failed(why.clone()),
            TrialOutcome::Accepted => Self::Accepted(true),
            TrialOutcome::Refused(why) => Self::Refused(why.clone()),
            TrialOutcome::Priced(outcome, fuel) => Self::Priced {
                outcome: Box::new(Self::of(outcome)),
                fuel: *fuel,
            },
        }
    }

    /// The file may be from a release that words a plugin's failures differently.
    fn is_same(&self, other: &Self) -> bool {
        match (self, other) {
            (Self::Failed(one), Self::Failed(other)) => {
                code_and_plugin(one) == code_and_plugin(other)
            }
            (
                Self::Priced { outcome, fuel },
                Self::Priced {
                    outcome: other,
                    fuel: other_fuel,
                },
            ) => fuel == other_fuel && outcome.is_same(other),
            _ => self == other,
        }
    }
}

impl std::fmt::Display for EvidenceReplay {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        match self {
            Self::Same => f.write_str("it fails in the same way"),
            Self::Otherwise { expected, got } => {
                write!(f, "it fails in another way: expected {expected}; got {got}")?;
                expected
                    .first_difference(got)
                    .map_or(Ok(()), |difference| write!(f, "; {difference}"))
            }
            Self::Holds => f.write_str("it does not fail: the law holds for these siblings"),
        }
    }
}

fn digest(text: &str) -> Result<Digest, EvidenceError> {
    Digest::parse(text).ok_or_else(|| EvidenceError::Form(format!("{text:?} is not a digest")))
}

/// The words `R001 the plugin DIGEST` of a failed call, or all of any other text.
fn code_and_plugin(failure: &str) -> &str {
    match failure.match_indices(' ').nth(3) {
        Some((end, _)) if failure.starts_with("R0") => &failure[..end],
        _ => failure,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn reworded_failure_of_the_same_plugin_is_the_same_outcome() {
        let failed = |text: &str| WrittenOutcome::Failed(text.to_owned());
        let written = failed("R001 the plugin ab trapped: x; one wording");
        assert!(written.is_same(&failed("R001 the plugin ab trapped: x; another wording")));
        assert!(!written.is_same(&failed("R001 the plugin cd trapped: x; one wording")));
        assert!(!written.is_same(&failed("R002 the plugin ab used all of its fuel")));
        assert!(!failed("the merge lost the edit 1").is_same(&failed("the merge lost the edit 2")));
    }
}
