//! What the editing histories of a plugin came to.
//!
//! Data and its wording only.

use super::history::EditHistory;
use crate::laws::law::Law;
use rejoin_core::causality::version::Version;
use std::fmt::{self, Display, Formatter};

/// How much editing was tried.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default, serde::Serialize)]
pub struct EditCoverage {
    /// Those that had a verdict.
    pub histories: u64,
    pub additions: u64,
    pub removals: u64,
    pub replacements: u64,
}

impl Display for EditCoverage {
    fn fmt(&self, f: &mut Formatter<'_>) -> fmt::Result {
        write!(
            f,
            "{} real histories, with {} additions, {} removals and {} replacements",
            self.histories, self.additions, self.removals, self.replacements
        )
    }
}

/// A history that breaks a law.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct FailedEdits {
    pub law: Law,
    pub history: EditHistory,
    /// What the clients put.
    pub updates: Vec<Version>,
    /// What the clients did, one sentence each.
    pub steps: Vec<String>,
    /// What is wrong after the last step.
    pub problem: String,
}

/// On one line, or with `{:#}` on one line for each step. Begins with a separator.
impl Display for FailedEdits {
    fn fmt(&self, f: &mut Formatter<'_>) -> fmt::Result {
        let separator = if f.alternate() { "\n  " } else { " " };
        for (index, step) in self.steps.iter().enumerate() {
            write!(f, "{separator}({}) {step}.", index + 1)?;
        }
        write!(f, "{separator}{}", self.problem)
    }
}
