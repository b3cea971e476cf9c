//! The errors of client requests.
//!
//! Invariant: every error says either that nothing was stored or that the outcome is unknown (law 8).

/// Why a request has no result.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum Error {
    /// The request itself is at fault. Nothing was stored; the same request will not succeed.
    #[error("{message} ({reason})")]
    Refused { reason: String, message: String },
    /// Every node tried either declined the put or was unreachable. Nothing was stored; a retry is safe.
    #[error("nothing was stored: {message} ({reason}); a retry is safe")]
    NotStored { reason: String, message: String },
    /// The put may be stored, now or later. Not retried: a second one would be a second write. Get the key first.
    #[error(
        "the outcome is unknown: {message}, asked at {node}; the write may be stored, even after a get has missed it: repeat it only with the same request id, or if a second write does no harm"
    )]
    UnknownOutcome { node: String, message: String },
    /// No node answered the get in time. Nothing was changed; a retry is safe.
    #[error("no answer before the deadline: {message}; a retry is safe")]
    Unanswered { message: String },
    /// The responding nodes lack versions that this session has seen, and the nodes that have them were unreachable.
    /// Nothing was changed; a retry is safe.
    #[error(
        "the nodes that answered do not have what this session wrote or read before; retry, or raise r"
    )]
    Behind,
    /// No node returned a valid ring. The request was not sent; a retry is safe.
    #[error("no node returned the cluster's members: {message}; check the addresses")]
    NoRing { message: String },
}

impl Error {
    /// Whether sending the same request again cannot write twice. A refused one would only be refused again.
    pub fn is_retry_safe(&self) -> bool {
        !matches!(self, Self::UnknownOutcome { .. } | Self::Refused { .. })
    }

    /// Whether the write may be in the cluster.
    pub fn may_be_stored(&self) -> bool {
        matches!(self, Self::UnknownOutcome { .. })
    }
}
