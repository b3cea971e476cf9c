//! Why a put was not acknowledged, between nodes.
//!
//! Invariant: what says that nothing was stored, or that something may be, says so on the other side as well.

use crate::proto::peer as proto;
use proto::error::Kind;
use proto::rejected::Kind as RejectedKind;
use rejoin_core::coordinator::condition::ConditionFailure;
use rejoin_core::coordinator::request::{PutError, Rejection};
use rejoin_core::names::{BucketName, NameError};

/// Why a put that was passed on was not acknowledged, as it travels.
pub fn encode(error: &PutError) -> proto::Error {
    let kind = match error {
        PutError::Final(cause) => {
            return proto::Error {
                is_token_spent: true,
                ..encode(cause)
            };
        }
        PutError::NoSuchBucket(name) => Kind::NoSuchBucket(name.as_str().to_owned()),
        PutError::Refused { code, message } => Kind::Refused(proto::Refused {
            code: code.clone(),
            message: message.clone(),
        }),
        PutError::Condition(failure) => Kind::ConditionFailed(proto::ConditionFailed {
            message: failure.message.clone(),
            live: failure.live as u64,
            dots: failure.dots.clone(),
        }),
        PutError::Rejected { kind, message } => Kind::Rejected(proto::Rejected {
            kind: encode_rejection(*kind).into(),
            message: message.clone(),
        }),
        PutError::Unvalidated(message) => Kind::Unvalidated(message.clone()),
        PutError::TooLarge(message) => Kind::TooLarge(message.clone()),
        PutError::Quorum(error) => Kind::TooLarge(error.to_string()),
        PutError::Version(error) => Kind::TooLarge(error.to_string()),
        // For a node that does not know the reason, not stored is all that matters.
        PutError::NotStored(message) | PutError::DiskFull(message) => {
            Kind::NotStored(message.clone())
        }
        PutError::Overloaded { limit } => Kind::Overloaded(*limit as u64),
        PutError::Unknown {
            acknowledged,
            needed,
            reason,
        } => Kind::Unknown(proto::Unknown {
            acknowledged: *acknowledged as u64,
            needed: *needed as u64,
            reason: reason.clone(),
        }),
        PutError::Unheard { reason } => Kind::Unknown(proto::Unknown {
            acknowledged: 0,
            needed: 0,
            reason: reason.clone(),
        }),
    };
    proto::Error {
        kind: Some(kind),
        disk_full: matches!(error, PutError::DiskFull(_)),
        is_token_spent: false,
    }
}

/// What the coordinator meant.
pub fn decode(kind: Kind, is_disk_full: bool) -> Result<PutError, NameError> {
    Ok(match kind {
        Kind::NoSuchBucket(name) => PutError::NoSuchBucket(BucketName::stored(&name)?),
        Kind::Refused(refused) => PutError::Refused {
            code: refused.code,
            message: refused.message,
        },
        Kind::ConditionFailed(failed) => PutError::Condition(ConditionFailure {
            message: failed.message,
            live: failed.live as usize,
            dots: failed.dots,
        }),
        Kind::Rejected(rejected) => decode_rejection(rejected.kind()).error(rejected.message),
        Kind::Unvalidated(message) => PutError::Unvalidated(message),
        Kind::TooLarge(message) => PutError::TooLarge(message),
        Kind::NotStored(message) if is_disk_full => PutError::DiskFull(message),
        Kind::NotStored(message) => PutError::NotStored(message),
        Kind::Overloaded(limit) => PutError::Overloaded {
            limit: limit as usize,
        },
        Kind::Unknown(unknown) => {
            let reason = unknown.reason;
            match unknown.needed {
                0 => PutError::Unheard { reason },
                needed => PutError::Unknown {
                    acknowledged: unknown.acknowledged as usize,
                    needed: needed as usize,
                    reason,
                },
            }
        }
    })
}

fn encode_rejection(kind: Rejection) -> RejectedKind {
    match kind {
        Rejection::OperationRefused => RejectedKind::OperationRefused,
        Rejection::BucketNotTyped => RejectedKind::BucketNotTyped,
        Rejection::InvalidState => RejectedKind::InvalidState,
        Rejection::RequestIdReused => RejectedKind::RequestIdReused,
        Rejection::RequestIdForgotten => RejectedKind::RequestIdForgotten,
        Rejection::Conflict => RejectedKind::Conflict,
        Rejection::KeyFull => RejectedKind::KeyFull,
        Rejection::BaseRequired => RejectedKind::BaseRequired,
        Rejection::BadContext => RejectedKind::BadContext,
        Rejection::DocumentGone => RejectedKind::DocumentGone,
        Rejection::TypeFailed => RejectedKind::TypeFailed,
        Rejection::PluginUnavailable => RejectedKind::TypeUnavailable,
        Rejection::FirstPrimaryUnreachable => RejectedKind::FirstPrimaryUnreachable,
        Rejection::TokenUnusable => RejectedKind::TokenUnusable,
        Rejection::TokenReused => RejectedKind::TokenReused,
        Rejection::TooFewReplicas => RejectedKind::TooFewReplicas,
        Rejection::TooFewPrimaries => RejectedKind::TooFewPrimaries,
        Rejection::ReadDeadline => RejectedKind::ReadDeadline,
    }
}

/// Of a kind that a later release adds, only this is known: nothing was stored.
fn decode_rejection(kind: RejectedKind) -> Rejection {
    match kind {
        RejectedKind::OperationRefused => Rejection::OperationRefused,
        RejectedKind::BucketNotTyped => Rejection::BucketNotTyped,
        RejectedKind::InvalidState => Rejection::InvalidState,
        RejectedKind::RequestIdReused => Rejection::RequestIdReused,
        RejectedKind::RequestIdForgotten => Rejection::RequestIdForgotten,
        RejectedKind::Conflict => Rejection::Conflict,
        RejectedKind::KeyFull => Rejection::KeyFull,
        RejectedKind::BaseRequired => Rejection::BaseRequired,
        RejectedKind::BadContext => Rejection::BadContext,
        RejectedKind::DocumentGone => Rejection::DocumentGone,
        RejectedKind::TypeFailed => Rejection::TypeFailed,
        RejectedKind::TypeUnavailable | RejectedKind::Unspecified => Rejection::PluginUnavailable,
        RejectedKind::FirstPrimaryUnreachable => Rejection::FirstPrimaryUnreachable,
        RejectedKind::TokenUnusable => Rejection::TokenUnusable,
        RejectedKind::TokenReused => Rejection::TokenReused,
        RejectedKind::TooFewReplicas => Rejection::TooFewReplicas,
        RejectedKind::TooFewPrimaries => Rejection::TooFewPrimaries,
        RejectedKind::ReadDeadline => Rejection::ReadDeadline,
    }
}
