//! Which writes have a token, with which they can be repeated at any node and are stored at most once.
//!
//! `placement` names a key's deciders, `token_source` makes the token, and `settlement` says which attempt has which.
//!
//! Invariant: a token never makes a write wait for more replicas than it has asked for.

use crate::description::Description;
use bytes::Bytes;
use rejoin_wire::pipeline::UnaryRequest;
use rejoin_wire::proto::v1 as proto;
use rejoin_wire::write_options::WriteMessage;
use std::time::Duration;

/// How much later an attempt is late for each byte, so that copies do not starve each other on a slow link.
const MICROS_PER_BYTE: u64 = 2;

/// The token of one attempt.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct AttemptToken {
    pub bytes: Bytes,
    /// No earlier attempt has had it.
    pub is_sole: bool,
}

/// The request of a put, an operation or a delete.
pub trait TokenCarrier: UnaryRequest + WriteMessage {
    fn with_token(&self, token: AttemptToken) -> Self;
}

macro_rules! token_carriers {
    ($($request:ident),*) => {$(
        impl TokenCarrier for proto::$request {
            fn with_token(&self, token: AttemptToken) -> Self {
                Self {
                    write_token: token.bytes,
                    is_sole_attempt: token.is_sole,
                    ..self.clone()
                }
            }
        }
    )*};
}

token_carriers!(PutRequest, ApplyRequest, DeleteRequest);

/// What the attempts of a write need to know of it, if it may have a token.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct TokenTerms {
    /// Its quorum is that of one zone.
    pub is_local: bool,
    /// What its size adds to the waiting time.
    pub transfer_time: Duration,
}

impl TokenTerms {
    /// None if the bucket has no tokens, and for a write that waits for one replica, because a token would make it wait for two.
    pub(crate) fn of(request: &impl TokenCarrier, bucket: &Description) -> Option<Self> {
        let options = request.options();
        if !bucket.uses_write_tokens || options.w.or(bucket.w) == Some(1) {
            return None;
        }
        let quorum = match proto::Quorum::try_from(options.quorum) {
            Ok(proto::Quorum::Unspecified) | Err(_) => bucket.quorum,
            Ok(quorum) => quorum,
        };
        let bytes = prost::Message::encoded_len(request) as u64;
        Some(Self {
            is_local: quorum == proto::Quorum::Local && !options.require_first_primary,
            transfer_time: Duration::from_micros(bytes * MICROS_PER_BYTE),
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use proto::Quorum::{Global, Local, Unspecified};

    #[test]
    fn write_for_one_replica_has_no_token() {
        for (own, of_bucket, has_token) in [
            (None, None, true),
            (None, Some(2), true),
            (None, Some(1), false),
            (Some(1), Some(2), false),
            (Some(2), Some(1), true),
        ] {
            let request = proto::DeleteRequest {
                w: own,
                ..proto::DeleteRequest::default()
            };
            let bucket = Description {
                w: of_bucket,
                uses_write_tokens: true,
                ..Description::default()
            };
            let terms = TokenTerms::of(&request, &bucket);
            assert_eq!(terms.is_some(), has_token, "{own:?}, {of_bucket:?}");
        }
    }

    #[test]
    fn write_has_no_token_unless_its_bucket_asks_for_one() {
        let request = proto::DeleteRequest::default();
        assert_eq!(TokenTerms::of(&request, &Description::default()), None);
    }

    #[test]
    fn terms_follow_the_quorum_and_the_size() {
        for (own, of_bucket, require_first_primary, is_local) in [
            (Unspecified, Unspecified, false, false),
            (Unspecified, Local, false, true),
            (Global, Local, false, false),
            (Local, Global, false, true),
            (Local, Local, true, false),
        ] {
            let request = proto::PutRequest {
                value: vec![0_u8; 100_000].into(),
                quorum: own.into(),
                require_first_primary,
                ..proto::PutRequest::default()
            };
            let bucket = Description {
                quorum: of_bucket,
                uses_write_tokens: true,
                ..Description::default()
            };
            let terms = TokenTerms::of(&request, &bucket).unwrap();
            assert_eq!(terms.is_local, is_local, "{own:?}, {of_bucket:?}");
            assert_eq!(terms.transfer_time.as_millis(), 200);
        }
    }
}
