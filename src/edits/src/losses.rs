//! The changes that a document does not show, although no writer has replaced them.
//!
//! Invariant: a list of them is bounded, whatever the size of the document.

use crate::seen::SaveDot;
use rejoin_json::Json;
use std::collections::BTreeSet;

/// More than a person reads. The merge log has the whole versions too.
const CHANGES_MAX: usize = 100;
const VALUE_CHARS_MAX: usize = 1_000;

#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub struct LostChange {
    pub path: String,
    /// When it was saved.
    pub at_ms: u64,
    /// JSON, unless it was too long and ends in `...`.
    pub value: String,
    pub cause: LossCause,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum LossCause {
    /// A concurrent save has removed its field, or something around that.
    Voided,
    /// The rule has chosen a concurrent value.
    Overruled,
}

/// Collects lost changes during a walk through a document.
#[derive(Debug, Default)]
pub struct Losses {
    pub changes: Vec<LostChange>,
    /// All saves that have lost a value, also beyond the bound of the list.
    pub saves: BTreeSet<SaveDot>,
}

impl Losses {
    pub fn note(&mut self, value: &Json, at_ms: u64, cause: LossCause) {
        if self.changes.len() == CHANGES_MAX {
            return;
        }
        (self.changes).push(LostChange::new(
            String::new(),
            at_ms,
            value.compact(),
            cause,
        ));
    }

    /// Puts the changes from this index on into the field or member `name`.
    pub fn nest(&mut self, first: usize, name: &str) {
        for change in &mut self.changes[first..] {
            change.path = format!("/{name:.100}{:.400}", change.path);
        }
    }
}

impl LostChange {
    pub fn new(path: String, at_ms: u64, mut value: String, cause: LossCause) -> Self {
        if let Some((end, _)) = value.char_indices().nth(VALUE_CHARS_MAX) {
            value.replace_range(end.., "...");
        }
        Self {
            path,
            at_ms,
            value,
            cause,
        }
    }

    /// The form in which the merge log keeps them.
    pub fn encode_all(changes: &[Self]) -> String {
        let rows = changes.iter().take(CHANGES_MAX).map(|it| {
            let is_voided = it.cause == LossCause::Voided;
            serde_json::json!([it.path, it.at_ms, it.value, is_voided])
        });
        serde_json::Value::from_iter(rows).to_string()
    }

    /// Other bytes give none.
    pub fn decode_all(bytes: &[u8]) -> Vec<Self> {
        let rows: Vec<(String, u64, String, bool)> =
            serde_json::from_slice(bytes).unwrap_or_default();
        let change = |(path, at_ms, value, is_voided)| Self {
            path,
            at_ms,
            value,
            cause: if is_voided {
                LossCause::Voided
            } else {
                LossCause::Overruled
            },
        };
        rows.into_iter().map(change).collect()
    }
}
