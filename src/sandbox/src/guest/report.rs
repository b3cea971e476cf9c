//! What comes back from guests, in the words of the rest of the node.
//!
//! Data and translations only.
//!
//! Invariant: everything that a guest wrote in here was bounded before it was copied out of the guest.

use super::call_types::Laws;
use super::declared_limits::DeclaredLimits;
use super::host::GuestLog;
use super::wit_types::{DescriptionTaken, LawsTaken, SampleTaken};
use crate::fit::FitTest;
use bytes::Bytes;
use rejoin_core::bucket::ValidatorLevel;
use rejoin_core::causality::version::Version;
use rejoin_core::limits::DESCRIPTION_SAMPLES_MAX;
use rejoin_core::names::Digest;
use rejoin_core::reconcile::answer::{Answer, GuestFailure, shown};
use rejoin_edits::{Layout, LayoutError};

/// Every reply that binds a script repeats its warnings.
const WARNINGS_MAX: usize = 16;

/// What one call came to.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct CallReport {
    pub answer: Answer,
    pub log: GuestLog,
    /// Wall clock of the call on this node, for people.
    pub wall_us: u64,
    /// Fuel of the call, also of one that failed.
    pub fuel: u64,
    /// Fuel of starting the instance, which the bucket does not pay.
    pub start_fuel: u64,
    /// The most linear memory that it had.
    pub memory_bytes: usize,
    /// How often it paused after a slice of fuel.
    pub pauses: u32,
    pub source: ReportSource,
}

/// Where a report comes from.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum ReportSource {
    /// A guest ran.
    Call,
    /// One ran before, with the same question.
    Memory,
    /// None was asked.
    Nowhere,
}

impl CallReport {
    /// A call that was not made.
    pub fn failed(failure: GuestFailure) -> Self {
        Self {
            answer: Answer::Failed(failure),
            log: GuestLog::default(),
            wall_us: 0,
            fuel: 0,
            start_fuel: 0,
            memory_bytes: 0,
            pauses: 0,
            source: ReportSource::Nowhere,
        }
    }

    /// A call whose instances have yet to run; they add their costs to it.
    pub(super) fn not_started() -> Self {
        Self {
            source: ReportSource::Call,
            ..Self::failed(GuestFailure::Busy)
        }
    }

    /// What was answered to the same question before.
    pub fn remembered(answer: Answer) -> Self {
        Self {
            answer,
            source: ReportSource::Memory,
            ..Self::failed(GuestFailure::Busy)
        }
    }
}

/// What a plugin says of itself.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Description {
    pub name: String,
    pub version: String,
    /// The laws that the author claims; nobody has checked them yet.
    pub laws: Laws,
    /// The first `DESCRIPTION_SAMPLES_MAX` that it gave.
    pub samples: Vec<Sample>,
    /// How many more it gave.
    pub samples_ignored: usize,
    /// It asks for the common ancestor of the siblings, with the extra `three-way`.
    pub is_three_way: bool,
    /// As a data type it keeps the law `serial`, unless it has the extra `not-serial`.
    pub is_serial: bool,
    /// As a data type it has the extra `whole-state`: every delta is the new state, and needs no merge.
    pub is_delta_whole: bool,
    /// From the extra `limits`; none if that is missing or malformed.
    pub limits: DeclaredLimits,
    /// As a validator, from the extra `validates`.
    pub sight: ValidatorLevel,
    /// From the extra `fields`, for buckets that merge edits. Only those mind if it is malformed.
    pub layout: Option<Result<Layout, LayoutError>>,
    /// What is wrong with `limits` or `validates`. It refuses only a new upload (invariant 10).
    pub extras_error: Option<String>,
    /// For a packed script, from the extra `script`: the file and line of its main function.
    pub script: Option<String>,
    /// From a script's extra `script-rule`: the rule of the module "rejoin" that fits its values.
    pub script_rule: Option<String>,
    /// From a script's extra `script-sizes`: the numbers in its source that may limit a size. A stored script may lack it.
    pub script_sizes: Option<Vec<usize>>,
    /// From a script's extra `script-upgrade`: whether values pass through its `upgrade`. A stored script may lack it.
    pub script_upgrades: Option<bool>,
    /// From a script's extra `script-finish`: whether it exports `finish`.
    pub script_finishes: bool,
    /// From a script's extra `script-engine`: the generation of its runtime and rules. 0 if it lacks that.
    pub script_engine: u32,
    /// From a script's extra `script-fit`. A stored script may lack it, and one with `upgrade` always does.
    pub script_fit: Option<FitTest>,
    /// From a script's extras `fixture`: its cases, each as the JSON of a fixture.
    pub fixtures: Vec<String>,
    /// From a script's extras `warning`.
    pub warnings: Vec<String>,
}

/// A call that the author considers typical.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Sample {
    pub key: Vec<u8>,
    pub siblings: Vec<Version>,
    pub params: Vec<u8>,
    /// Of a script's first sample, from the extra `script-ancestor`. Only the law check passes it on.
    pub ancestor: Option<Bytes>,
}

/// Why params were not accepted.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum ParamsError {
    #[error(
        "the plugin {digest} refuses the params: {message}; see its author's documentation for their format"
    )]
    Refused { digest: Digest, message: String },
    #[error(transparent)]
    Failed(#[from] GuestFailure),
}

impl From<DescriptionTaken> for Description {
    fn from(taken: DescriptionTaken) -> Self {
        let extra = |name: &str| {
            let found = taken.extras.iter().find(|extra| extra.name == name);
            found.map(|extra| &extra.value[..])
        };
        let limits = extra("limits").map(DeclaredLimits::parse);
        let sight = match extra("validates") {
            None => Ok(ValidatorLevel::Bytes),
            Some(b"views") => Ok(ValidatorLevel::Views),
            Some(b"writes") => Ok(ValidatorLevel::Writes),
            Some(b"outcomes") => Ok(ValidatorLevel::Outcomes),
            Some(b"stored") => Ok(ValidatorLevel::Stored),
            Some(_) => Err("its extra `validates` is neither `stored` nor `views`".to_owned()),
        };
        let script_texts = |name: &'static str| {
            let all = if extra("script").is_some() {
                &taken.extras[..]
            } else {
                &[]
            };
            all.iter()
                .filter(move |extra| extra.name == name && !extra.value.is_empty())
                .map(|extra| String::from_utf8_lossy(&extra.value).into_owned())
        };
        let mut ancestor = script_texts("script-ancestor").next().map(Bytes::from);
        Self {
            script_rule: script_texts("script-rule").next().map(|rule| shown(&rule)),
            script_sizes: script_texts("script-sizes")
                .find_map(|sizes| serde_json::from_str(&sizes).ok()),
            script_engine: script_texts("script-engine")
                .find_map(|text| text.parse().ok())
                .unwrap_or(0),
            script_upgrades: script_texts("script-upgrade")
                .next()
                .map(|text| text == "yes"),
            script_finishes: script_texts("script-finish").next().is_some(),
            script_fit: script_texts("script-fit").find_map(|summary| FitTest::parse(&summary)),
            layout: extra("fields").map(Layout::parse),
            fixtures: script_texts("fixture").collect(),
            warnings: script_texts("warning")
                .take(WARNINGS_MAX)
                .map(|text| shown(&text))
                .collect(),
            limits: limits.clone().and_then(Result::ok).unwrap_or_default(),
            sight: sight.clone().unwrap_or_default(),
            extras_error: limits.and_then(Result::err).or(sight.err()),
            script: extra("script").map(|place| shown(&String::from_utf8_lossy(place))),
            is_three_way: taken.extras.iter().any(|extra| extra.name == "three-way"),
            is_serial: !taken.extras.iter().any(|extra| extra.name == "not-serial"),
            is_delta_whole: taken.extras.iter().any(|extra| extra.name == "whole-state"),
            name: taken.name,
            version: taken.version,
            laws: Laws {
                commutative: taken.laws.contains(LawsTaken::COMMUTATIVE),
                associative: taken.laws.contains(LawsTaken::ASSOCIATIVE),
                idempotent: taken.laws.contains(LawsTaken::IDEMPOTENT),
            },
            samples_ignored: taken.samples.len().saturating_sub(DESCRIPTION_SAMPLES_MAX),
            samples: taken
                .samples
                .into_iter()
                .take(DESCRIPTION_SAMPLES_MAX)
                .map(|taken| sample(taken, ancestor.take()))
                .collect(),
        }
    }
}

fn sample(taken: SampleTaken, ancestor: Option<Bytes>) -> Sample {
    Sample {
        key: taken.key,
        siblings: taken.siblings.into_iter().map(Version::from).collect(),
        params: taken.params,
        ancestor,
    }
}
