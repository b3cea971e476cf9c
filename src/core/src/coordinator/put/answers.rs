//! What the caller of one operation is shown, the first time and in a replay.
//!
//! Invariant: a reply has `changed` only with the view right after its operation.

use crate::causality::version::Version;
use crate::codec::{DecodeError, Reader, Writer};
use crate::limits::CONTENT_TYPE_BYTES_MAX;
use crate::limits::writes::REMEMBERED_VIEW_BYTES_MAX;
use bytes::Bytes;
use xxhash_rust::xxh3::xxh3_64;

/// The part of a reply that differs between the operations of a batch.
#[derive(Debug, Clone, Default)]
pub struct OwnAnswer {
    pub view: Option<Version>,
    pub changed: Option<bool>,
    /// The view shows all that is stored, so a delete with the reply's context may remove it (invariant 9).
    pub is_current: bool,
}

/// An answer as a receipt keeps it.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct FirstAnswer {
    /// None if it is too large to keep. The hash then tells whether the key still shows it.
    value: Option<Box<[u8]>>,
    hash: u64,
    content_type: Box<str>,
    written_at_ms: u64,
    expires_at_ms: Option<u64>,
    is_changed: bool,
}

impl OwnAnswer {
    /// The first answer if it can be had, and otherwise the key's current view.
    pub fn replay(first: Option<&FirstAnswer>, current: Option<&Version>) -> Self {
        let repeated = first.and_then(|first| first.repeat(current));
        repeated.unwrap_or_else(|| Self {
            view: current.cloned(),
            changed: None,
            is_current: true,
        })
    }
}

impl FirstAnswer {
    pub fn new(view: &Version, is_changed: bool) -> Option<Self> {
        let value = view.bytes()?;
        Some(Self {
            value: (value.len() <= REMEMBERED_VIEW_BYTES_MAX).then(|| value[..].into()),
            hash: xxh3_64(value),
            content_type: view.content_type.as_str().into(),
            written_at_ms: view.written_at_ms,
            expires_at_ms: view.expires_at_ms,
            is_changed,
        })
    }

    pub(super) fn encode(&self, writer: &mut Writer) {
        writer.optional(self.value.as_deref(), |value, writer| writer.bytes(value));
        writer.fixed(self.hash);
        writer.bytes(self.content_type.as_bytes());
        writer.number(self.written_at_ms);
        writer.optional(self.expires_at_ms, |at, writer| writer.number(at));
        writer.byte(self.is_changed.into());
    }

    pub(super) fn decode(reader: &mut Reader) -> Result<Self, DecodeError> {
        let view = |reader: &mut Reader| reader.bytes("a view", REMEMBERED_VIEW_BYTES_MAX);
        Ok(Self {
            value: reader.optional(view)?.map(|value| value[..].into()),
            hash: reader.fixed()?,
            content_type: reader
                .text("a content type", CONTENT_TYPE_BYTES_MAX)?
                .into(),
            written_at_ms: reader.number()?,
            expires_at_ms: reader.optional(Reader::number)?,
            is_changed: reader.byte()? != 0,
        })
    }

    fn repeat(&self, current: Option<&Version>) -> Option<OwnAnswer> {
        let same = current
            .and_then(Version::bytes)
            .filter(|value| xxh3_64(value) == self.hash);
        let value = same
            .cloned()
            .or_else(|| self.value.clone().map(Bytes::from))?;
        Some(OwnAnswer {
            view: Some(Version {
                content_type: self.content_type.to_string(),
                expires_at_ms: self.expires_at_ms,
                ..Version::value(value, self.written_at_ms)
            }),
            changed: Some(self.is_changed),
            is_current: same.is_some(),
        })
    }
}
