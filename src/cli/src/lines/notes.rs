//! What the user should know about how an input was read, although no record failed.
//!
//! Invariant: a warning is kept once, with the first place that caused it.

use super::record::Place;
use rejoin_core::escape::one_line;
use serde::Serialize;
use std::fmt::{self, Display, Formatter};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

/// Far more than there are kinds; only warnings that quote a name from the input can reach it.
const WARNINGS_MAX: usize = 256;

/// Shared by the thread that reads an input and the one that sends it.
#[derive(Clone, Default)]
pub struct InputNotes(Arc<Mutex<Noted>>);

#[derive(Default)]
struct Noted {
    warnings: Vec<InputWarning>,
    ignored: u64,
}

#[derive(Clone, Serialize)]
pub struct InputWarning {
    line: u64,
    #[serde(skip)]
    unit: &'static str,
    warning: String,
}

impl InputNotes {
    pub fn warn(&self, place: Place, warning: &str) {
        let warnings = &mut self.noted().warnings;
        if warnings.len() < WARNINGS_MAX && warnings.iter().all(|it| it.warning != warning) {
            warnings.push(InputWarning {
                line: place.number,
                unit: place.unit.noun(),
                warning: warning.to_owned(),
            });
        }
    }

    /// Counts a row that has text but no data. `what` is a plural.
    pub fn ignore(&self, place: Place, what: &str) {
        self.noted().ignored += 1;
        self.warn(place, &format!("{what} are ignored"));
    }

    pub fn ignored(&self) -> u64 {
        self.noted().ignored
    }

    /// The warnings after the first `known`.
    pub fn after(&self, known: usize) -> Vec<InputWarning> {
        self.noted().warnings.iter().skip(known).cloned().collect()
    }

    fn noted(&self) -> MutexGuard<'_, Noted> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl Display for InputWarning {
    fn fmt(&self, f: &mut Formatter<'_>) -> fmt::Result {
        let warning = one_line(&self.warning);
        write!(f, "{} {}: warning: {warning}", self.unit, self.line)
    }
}
