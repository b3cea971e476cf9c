//! A failed history as a file that fails in the same way on any machine that has the plugin.
//!
//! Holds only generated operations, and no value of a bucket.
//!
//! Invariant: a file that was read has a history that the check could have made, so replaying it is bounded.

use super::history::History;
use super::law::OperationLaw;
use super::replicas::{HistoryRun, TrialEnd};
use super::report::FailedHistory;
use super::trial::try_law;
use crate::laws::bounds::{CHECK_CALLS_MAX, OPERATION_FUEL_MAX};
use crate::laws::examiner::{Candidate, CheckAbort, Examiner, Frame, GuestRunner};
use crate::laws::written::{EvidenceFile, JsonBytes};
use rejoin_core::limits::{FUEL_MAX, VALUE_BYTES_MAX};
use rejoin_core::names::Digest;
use rejoin_system::by_name::ByName;
use serde::{Deserialize, Serialize};

const FORMAT: &str = "rejoin-history/2";
/// Has only short histories, and is otherwise the same.
const FIRST_FORMAT: &str = "rejoin-history/1";

/// The file.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct HistoryEvidence {
    format: String,
    /// SHA-256 of the plugin, as uploaded.
    pub plugin: String,
    pub law: OperationLaw,
    steps: Vec<String>,
    problem: String,
    /// The law whose trial failed: any trial can find that the type is not total.
    tried: OperationLaw,
    key: JsonBytes,
    params: JsonBytes,
    fuel: u64,
    value_bytes_max: usize,
    history: History,
}

impl HistoryEvidence {
    pub(super) fn new(
        failure: &FailedHistory,
        tried: OperationLaw,
        history: History,
        candidate: &Candidate,
        frame: &Frame,
    ) -> Self {
        Self {
            format: FORMAT.to_owned(),
            plugin: candidate.digest.to_string(),
            law: failure.law,
            steps: failure.steps.clone(),
            problem: failure.problem.clone(),
            tried,
            key: JsonBytes::of(&frame.key),
            params: JsonBytes::of(&frame.params),
            fuel: candidate.fuel,
            value_bytes_max: candidate.value_bytes_max,
            history,
        }
    }

    /// None if the text is not of this format.
    pub fn from_json(text: &str) -> Option<Result<Self, String>> {
        let value: serde_json::Value = serde_json::from_str(text).ok()?;
        (value["format"] == FORMAT || value["format"] == FIRST_FORMAT).then(|| {
            let ByName::<Self>(evidence) =
                serde_json::from_value(value).map_err(|error| error.to_string())?;
            evidence.history.check()?;
            evidence.frame()?;
            Ok(evidence)
        })
    }

    pub(super) fn file(&self) -> EvidenceFile {
        // A resolver has laws of the same names.
        let law = format!("operations-{}", self.law.name());
        EvidenceFile::new(&self.plugin, &law, self)
    }

    /// Whether a replay has failed as the file says.
    pub fn is_same(&self, failure: &FailedHistory) -> bool {
        failure.law == self.law && failure.steps == self.steps && failure.problem == self.problem
    }

    /// Runs the history again on this plugin. None if it breaks no law.
    pub fn replay(
        &self,
        guests: &dyn GuestRunner,
        plugin: Digest,
    ) -> Result<Option<FailedHistory>, String> {
        let candidate = Candidate {
            digest: plugin,
            fuel: self.fuel.min(FUEL_MAX),
            value_bytes_max: self.value_bytes_max.min(VALUE_BYTES_MAX),
            is_resolver: true,
            is_validator: false,
            is_upcaster: false,
            is_typed: true,
        };
        let mut examiner = Examiner::new(guests, candidate);
        examiner.grant(CHECK_CALLS_MAX, OPERATION_FUEL_MAX);
        let frame = self.frame()?;
        let mut run = HistoryRun::new(&mut examiner, &frame, &self.history);
        match try_law(&mut run, self.tried) {
            Ok(_) | Err(TrialEnd::Undecided) => Ok(None),
            Err(TrialEnd::Broken(failure)) => Ok(Some(failure)),
            Err(TrialEnd::Aborted(CheckAbort::Host(failure))) => Err(failure.to_string()),
            Err(TrialEnd::Aborted(_)) => Err("it takes too much fuel".to_owned()),
        }
    }

    fn frame(&self) -> Result<Frame, String> {
        Ok(Frame {
            key: self.key.bytes()?,
            params: self.params.bytes()?,
            ancestor: None,
        })
    }
}
