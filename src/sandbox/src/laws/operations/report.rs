//! What the check of a data type's operations found.
//!
//! Invariant: the grade follows from the failures and from what was checked.

use super::law::OperationLaw;
use crate::laws::written::EvidenceFile;
use std::fmt::{self, Display, Formatter};

/// What a plugin may be used for as a data type, from lowest to highest.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum TypeGrade {
    /// It may not be a bucket's type.
    Unfit,
    /// It may be a bucket's type, but not with `exact`.
    Lawful,
    /// It may be a bucket's type, also with `exact`.
    Exact,
}

impl TypeGrade {
    /// Its name for programs.
    pub fn name(self) -> &'static str {
        match self {
            Self::Unfit => "unfit",
            Self::Lawful => "lawful",
            Self::Exact => "exact",
        }
    }
}

impl Display for TypeGrade {
    fn fmt(&self, f: &mut Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::Unfit => "may not be a bucket's type",
            Self::Lawful => "may be a bucket's type, but not with `exact`",
            Self::Exact => "may be a bucket's type, also with `exact`",
        })
    }
}

/// The result of running histories of operations.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct OperationReport {
    pub histories: u64,
    /// At most one that breaks `Replay`, and at most one that breaks another law.
    pub failures: Vec<FailedHistory>,
    /// One for each failure.
    pub evidence: Vec<EvidenceFile>,
    /// The typical operations that never changed a view.
    pub idle: Vec<String>,
    /// Why too little was checked for a verdict.
    pub unchecked: Option<String>,
}

impl OperationReport {
    /// The grade by the operations alone. `LawReport::type_grade` also considers the resolver.
    pub fn grade(&self) -> TypeGrade {
        match self.decisive() {
            Some(failure) if failure.law != OperationLaw::Replay => TypeGrade::Unfit,
            _ if self.unchecked.is_some() => TypeGrade::Unfit,
            Some(_) => TypeGrade::Lawful,
            None => TypeGrade::Exact,
        }
    }

    /// The failure that lowers the grade most.
    pub fn decisive(&self) -> Option<&FailedHistory> {
        self.failures.iter().min_by_key(|failure| failure.law)
    }

    /// Why the grade is not the highest.
    pub fn finding(&self) -> Option<String> {
        let failure = || self.decisive().map(ToString::to_string);
        self.unchecked.clone().or_else(failure)
    }
}

/// The smallest history that was found to break a law.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct FailedHistory {
    pub law: OperationLaw,
    /// What the replicas did, one sentence each.
    pub steps: Vec<String>,
    /// What is wrong after the last step.
    pub problem: String,
}

/// On one line, or with `{:#}` on one line for each step.
impl Display for FailedHistory {
    fn fmt(&self, f: &mut Formatter<'_>) -> fmt::Result {
        let separator = if f.alternate() { "\n  " } else { " " };
        write!(
            f,
            "the law `{}` is broken: {}.",
            self.law.name(),
            self.law.broken()
        )?;
        for (index, step) in self.steps.iter().enumerate() {
            write!(f, "{separator}({}) {step}.", index + 1)?;
        }
        write!(f, "{separator}{}.", self.problem)?;
        write!(f, "{separator}To fix it, {}", self.law.fix())
    }
}
