//! One request of a client that adds, reads or deletes elements, and how it ended.

use serde::{Deserialize, Serialize};

/// One request of a client.
#[derive(Debug, Clone)]
pub struct Operation {
    pub client: u32,
    pub node: usize,
    pub bucket: String,
    pub key: String,
    pub action: Action,
    pub began_us: u64,
    /// When the calm began in which it began and ended.
    pub calm: Option<u64>,
    /// None: the history ends before.
    pub end: Option<End>,
}

impl Operation {
    pub fn outcome(&self) -> Outcome {
        let end = self.end.as_ref();
        end.map_or(Outcome::Unknown, |end| end.outcome)
    }

    /// The end of one that went well.
    pub fn success(&self) -> Option<&End> {
        self.end.as_ref().filter(|end| end.outcome == Outcome::Ok)
    }

    pub fn place(&self) -> (&str, &str) {
        (&self.bucket, &self.key)
    }

    /// The element that it brings in.
    pub fn added(&self) -> Option<&str> {
        match &self.action {
            Action::Add(element) => Some(element),
            _ => None,
        }
    }
}

/// What a client asked for.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Action {
    Read,
    /// A put whose value has this element, which no other put of the run brings in.
    Add(String),
    /// A delete with the context of a read that showed these.
    Delete(Vec<String>),
}

/// What a client was told.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Outcome {
    Ok,
    /// Perhaps; also when the connection broke.
    Unknown,
    /// Certainly not stored; of a read, not answered.
    Refused,
}

/// How an operation ended.
#[derive(Debug, Clone)]
pub struct End {
    pub at_us: u64,
    pub outcome: Outcome,
    pub seen: Vec<String>,
    pub siblings: usize,
    pub primaries: u32,
}
