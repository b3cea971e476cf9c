//! The labels that distinguish the samples of one metric.
//!
//! Invariant: a label is spelled the same on all pages, because only these constructors create labels. The code that counts must
//! bound their number.

use prometheus_client::encoding::{EncodeLabel, LabelEncoder};
use rejoin_core::metadata::catalog::remembered::Remembered;
use rejoin_core::names::{BucketName, Digest, NodeId};
use rejoin_security::authority::Realm;
use std::fmt;

/// Stands for all buckets, or plugins, beyond those that have labels of their own; no name has brackets.
const OTHER: &str = "(other)";

/// The operation of a client request.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Operation {
    Get,
    Put,
    Delete,
    Scan,
    Apply,
    List,
    Changes,
}

/// How a request ended.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum RequestOutcome {
    Ok,
    /// The request was at fault, or a validator refused it.
    Refused,
    /// Too few nodes.
    Unavailable,
    /// The node was overloaded, or out of space.
    Overloaded,
    /// The deadline came first; a write may be stored.
    Deadline,
    /// This node was at fault.
    Failed,
}

/// All of them, in their order.
pub const OPERATIONS: [Operation; 7] = [
    Operation::Get,
    Operation::Put,
    Operation::Delete,
    Operation::Scan,
    Operation::Apply,
    Operation::List,
    Operation::Changes,
];
/// All of them, in their order.
pub const OUTCOMES: [RequestOutcome; 6] = [
    RequestOutcome::Ok,
    RequestOutcome::Refused,
    RequestOutcome::Unavailable,
    RequestOutcome::Overloaded,
    RequestOutcome::Deadline,
    RequestOutcome::Failed,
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

    pub fn ailment(name: &'static str) -> Self {
        Self::new("ailment", name)
    }

    pub fn zone(zone: &str) -> Self {
        Self::new("zone", zone)
    }

    /// `resolver`, `validator` or `updater`.
    pub fn role(role: &'static str) -> Self {
        Self::new("role", role)
    }

    pub fn operation(operation: Operation) -> Self {
        let operation = match operation {
            Operation::Get => "get",
            Operation::Put => "put",
            Operation::Delete => "delete",
            Operation::Scan => "scan",
            Operation::Apply => "apply",
            Operation::List => "list",
            Operation::Changes => "changes",
        };
        Self::new("operation", operation)
    }

    /// How a client's request ended.
    pub fn outcome(outcome: RequestOutcome) -> Self {
        let outcome = match outcome {
            RequestOutcome::Ok => "ok",
            RequestOutcome::Refused => "refused",
            RequestOutcome::Unavailable => "unavailable",
            RequestOutcome::Overloaded => "overloaded",
            RequestOutcome::Deadline => "deadline",
            RequestOutcome::Failed => "failed",
        };
        Self::new("outcome", outcome)
    }

    /// How a plugin call ended, as named in the plugin statistics.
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

    /// The reason of a refusal as sent to clients, in lower case.
    pub fn reason(reason: &str) -> Self {
        Self::new("reason", &reason.to_lowercase())
    }

    pub fn remembered(kind: Remembered) -> Self {
        Self::new("kind", kind.name())
    }

    pub fn peer(node: &NodeId) -> Self {
        Self::new("peer", node.as_str())
    }

    /// By its field in `[tls]`.
    pub fn certificate(field: &'static str) -> Self {
        Self::new("certificate", field)
    }

    /// `traces` or `metrics`.
    pub fn signal(signal: &'static str) -> Self {
        Self::new("signal", signal)
    }

    /// The release of this program.
    pub fn version() -> Self {
        Self::new("version", env!("CARGO_PKG_VERSION"))
    }

    /// A version of the protocol between nodes.
    pub fn protocol(version: u32) -> Self {
        Self::new("protocol", &version.to_string())
    }

    pub fn value(&self) -> &str {
        &self.value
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
