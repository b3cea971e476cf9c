//! The ways in which a guest can fail to answer.
//!
//! Invariant: an outcome that depends on a clock or on this node's load says so (`is_deterministic`), and
//! is never stored or compared (law 7).

use crate::names::Digest;

/// Part of the message about a result beyond the size limit.
const TOO_LARGE: &str = "the limit here";

/// Why a guest gave no usable answer. The siblings stay; the message goes to the caller.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum GuestFailure {
    #[error(
        "R001 the plugin {digest} trapped: {message}; its author must fix it, and can reproduce the trap with the same input"
    )]
    Trap { digest: Digest, message: String },
    #[error(
        "R002 the plugin {digest} used all of its {fuel} units of fuel; its author can make it cheaper, or an operator can raise the bucket's fuel limit"
    )]
    OutOfFuel { digest: Digest, fuel: u64 },
    #[error(
        "R003 the plugin {digest} did not answer within {limit_ms} ms on this node; retry if the node is overloaded, or ask an operator to raise the bucket's time limit"
    )]
    OutOfTime { digest: Digest, limit_ms: u64 },
    #[error(
        "R004 the plugin {digest} returned an unusable result: {message}; {}",
        bad_answer_advice(.message)
    )]
    BadAnswer { digest: Digest, message: String },
    #[error(
        "R005 this node does not have the plugin {digest} yet, and is fetching it; retry, and if the error persists, ask an operator to check the node's log"
    )]
    Missing { digest: Digest },
    #[error("R006 all plugin workers on this node are busy; a retry is safe")]
    Busy,
    #[error(
        "R007 the plugin {digest} does not export the {role} interface; an operator must bind one that does"
    )]
    WrongRole { digest: Digest, role: &'static str },
    #[error(
        "R008 the plugin {digest} cannot run on this node: {message}; ask an operator to check the node's log"
    )]
    Host { digest: Digest, message: String },
    #[error(
        "R009 the plugin {digest} exceeded this bucket's limit of {fuel_per_second} units of fuel per second on this node; its author can make it cheaper, or an operator can raise the bucket's fuel_per_second"
    )]
    OverBudget {
        digest: Digest,
        fuel_per_second: u64,
    },
    #[error(
        "R010 the plugin {digest} has failed repeatedly on this key or in this bucket, and will not be called for another {left_ms} ms; see `rejoin plugin logs` for the cause"
    )]
    Resting { digest: Digest, left_ms: u64 },
}

impl GuestFailure {
    /// Whether every node gets this failure from the same question.
    pub fn is_deterministic(&self) -> bool {
        match self {
            Self::Trap { .. } | Self::OutOfFuel { .. } => true,
            Self::BadAnswer { .. } | Self::WrongRole { .. } => true,
            Self::OutOfTime { .. } | Self::Missing { .. } | Self::Busy | Self::Host { .. } => false,
            Self::OverBudget { .. } | Self::Resting { .. } => false,
        }
    }

    /// Whether the same question is likely to be answered a little later, or by another node.
    pub fn is_passing(&self) -> bool {
        matches!(
            self,
            Self::OutOfTime { .. } | Self::Missing { .. } | Self::Busy | Self::OverBudget { .. }
        )
    }

    /// Whether the guest's result exceeds the size limit.
    pub fn is_too_large(&self) -> bool {
        matches!(self, Self::BadAnswer { message, .. } if message.contains(TOO_LARGE))
    }

    /// The stable code that its message begins with.
    pub fn code(&self) -> &'static str {
        match self {
            Self::Trap { .. } => "R001",
            Self::OutOfFuel { .. } => "R002",
            Self::OutOfTime { .. } => "R003",
            Self::BadAnswer { .. } => "R004",
            Self::Missing { .. } => "R005",
            Self::Busy => "R006",
            Self::WrongRole { .. } => "R007",
            Self::Host { .. } => "R008",
            Self::OverBudget { .. } => "R009",
            Self::Resting { .. } => "R010",
        }
    }
}

/// A correct resolver also exceeds the size limit once its key has grown too large.
fn bad_answer_advice(message: &str) -> &'static str {
    if message.contains(TOO_LARGE) {
        "if the key has outgrown the bucket's value limit, split its data over several keys; otherwise the plugin's author must fix it"
    } else {
        "its author must fix it"
    }
}
