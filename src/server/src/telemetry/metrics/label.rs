//! What tells the samples of one metric apart.
//!
//! Invariant: a thing has one word on all pages, because only the constructors here give it one. Their number is for
//! whoever counts to bound.

use prometheus_client::encoding::{EncodeLabel, LabelEncoder};
use rejoin_core::names::{BucketName, Digest};
use rejoin_security::authority::Realm;
use std::fmt;

/// Stands for all buckets, or plugins, beyond those that have labels of their own; no name has brackets.
const OTHER: &str = "(other)";

/// What a client asks.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Operation {
    Get,
    Put,
    Delete,
}

/// How a request ended.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Outcome {
    Ok,
    /// By the request's own fault, or by a validator's word.
    Refused,
    /// Too few nodes.
    Unavailable,
    /// The node had too much to do, or no room.
    Overloaded,
    /// The deadline came first; a write may be stored.
    Deadline,
    /// By this node's fault.
    Failed,
}

/// All of them, in their order.
pub const OPERATIONS: [Operation; 3] = [Operation::Get, Operation::Put, Operation::Delete];
/// All of them, in their order.
pub const OUTCOMES: [Outcome; 6] = [
    Outcome::Ok,
    Outcome::Refused,
    Outcome::Unavailable,
    Outcome::Overloaded,
    Outcome::Deadline,
    Outcome::Failed,
];

/// A label and its value.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Label {
    pub name: &'static str,
    value: String,
}

impl Label {
    /// By the name that clients know, whatever its generation; `None` for all that have no label of their own.
    pub fn bucket(bucket: Option<&BucketName>) -> Self {
        Self::new("bucket", bucket.map_or(OTHER, BucketName::plain))
    }

    /// By its digest; `None` for all that have no label of their own.
    pub fn plugin(plugin: Option<Digest>) -> Self {
        let digest = plugin.map(|digest| digest.to_string());
        Self::new("plugin", digest.as_deref().unwrap_or(OTHER))
    }

    /// `resolver` or `validator`.
    pub fn role(role: &'static str) -> Self {
        Self::new("role", role)
    }

    pub fn operation(operation: Operation) -> Self {
        let operation = match operation {
            Operation::Get => "get",
            Operation::Put => "put",
            Operation::Delete => "delete",
        };
        Self::new("operation", operation)
    }

    /// How a client's request ended.
    pub fn outcome(outcome: Outcome) -> Self {
        let outcome = match outcome {
            Outcome::Ok => "ok",
            Outcome::Refused => "refused",
            Outcome::Unavailable => "unavailable",
            Outcome::Overloaded => "overloaded",
            Outcome::Deadline => "deadline",
            Outcome::Failed => "failed",
        };
        Self::new("outcome", outcome)
    }

    /// How a question to a plugin ended, as the statistics of plugins have it.
    pub fn answer(outcome: &str) -> Self {
        Self::new("outcome", outcome)
    }

    pub fn listener(of: Realm) -> Self {
        let listener = match of {
            Realm::Clients => "clients",
            Realm::Peers => "peers",
        };
        Self::new("listener", listener)
    }

    /// The reason of a refusal, as clients are told it, in small letters.
    pub fn reason(reason: &str) -> Self {
        Self::new("reason", &reason.to_lowercase())
    }

    fn new(name: &'static str, value: &str) -> Self {
        let value = value.to_owned();
        Self { name, value }
    }
}

impl EncodeLabel for Label {
    fn encode(&self, encoder: LabelEncoder<'_>) -> Result<(), fmt::Error> {
        (self.name, self.value.as_str()).encode(encoder)
    }
}
