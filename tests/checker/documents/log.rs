//! What the clients of one document sent and were told, in the order of the replies.

use super::setting::Setting;
use crate::checker::request::Condition;
use serde::{Deserialize, Serialize};
use serde_json::Value;
use std::collections::BTreeSet;
use std::fmt;

/// The names of stored writes, as replies give them.
pub type Dots = BTreeSet<String>;

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Log {
    pub setting: Setting,
    pub entries: Vec<Entry>,
}

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub enum Entry {
    Write(Write, Fate, Health),
    /// Of a get, or in the reply to a save.
    Read(View),
    /// A read that must show every acknowledged write.
    Settled(View),
    /// These writes exist by now.
    Sighted(Dots),
    /// All that was written so far has expired, or may have.
    Expiry {
        is_certain: bool,
    },
}

#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct View {
    pub documents: Vec<Value>,
    pub dots: Dots,
}

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Write {
    pub from: View,
    /// None deletes.
    pub to: Option<Value>,
    pub is_put: bool,
    pub omits_value: bool,
    pub condition: Option<Condition>,
    /// Empty: none.
    pub request_id: String,
}

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub enum Fate {
    Stored {
        dot: String,
        is_replayed: bool,
    },
    Unknown,
    Gone,
    /// `BASE_REQUIRED`, or a failed condition.
    Changed,
    /// The validator has refused a document.
    Invalid,
    Conflict,
    NotStored(String),
}

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub enum Health {
    Doubtful,
    /// No fault, but other writes at the same time.
    Busy,
    /// No fault, and the key is still as in the last settled read.
    Quiet,
}

impl fmt::Display for Log {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{:?}", self.setting)?;
        self.entries
            .iter()
            .enumerate()
            .try_for_each(|(index, entry)| {
                write!(
                    f,
                    "\n#{index} {}",
                    serde_json::json!(entry).to_string().replace('"', "")
                )
            })
    }
}

/// All that a clock covers.
pub fn dots(clock: impl Iterator<Item = (impl fmt::Display, u64)>) -> Dots {
    clock
        .flat_map(|(actor, count)| (1..=count).map(move |counter| format!("{actor}:{counter}")))
        .collect()
}
