//! What every kind of message between nodes has: a key, and the ways in which it can be malformed.

use crate::fingerprints::RepairDecodeError;
use crate::key_value::RequestDecodeError;
use crate::keys::KeyRangeDecodeError;
use crate::proto::peer as proto;
use rejoin_core::causality::context::ContextError;
use rejoin_core::codec::DecodeError;
use rejoin_core::coordinator::request::TtlError;
use rejoin_core::names::{BucketName, Key, NameError};

/// Why a peer's message was not believed. It is dropped; the request runs into its deadline.
#[derive(Debug, thiserror::Error)]
pub enum PeerDecodeError {
    #[error("a message lacks its {0}")]
    Missing(&'static str),
    #[error("a message has too many {0}")]
    TooMany(&'static str),
    #[error("a name in a message was refused: {0}")]
    Name(#[from] NameError),
    #[error("an object in a message {0}")]
    Bytes(#[from] DecodeError),
    #[error("a put in a message was refused: {0}")]
    Ttl(#[from] TtlError),
    #[error("a write in a message was refused: {0}")]
    Terms(#[from] RequestDecodeError),
    #[error("a listing in a message was refused: {0}")]
    KeyRange(#[from] KeyRangeDecodeError),
    #[error("a comparison {0}")]
    Repair(#[from] RepairDecodeError),
    #[error("a context in a message was refused: {0}")]
    Context(#[from] ContextError),
}

pub(super) type Decoded<T> = Result<T, PeerDecodeError>;

pub(super) fn encode_key(key: &Key) -> proto::Key {
    proto::Key {
        bucket: key.bucket().as_str().to_owned(),
        key: key.bytes().clone(),
    }
}

pub(super) fn decode_key(key: Option<proto::Key>) -> Decoded<Key> {
    let key = key.ok_or(PeerDecodeError::Missing("key"))?;
    Ok(Key::new(BucketName::stored(&key.bucket)?, key.key)?)
}
