//! One write of one client: a value or a tombstone, with the client's metadata.
//!
//! Dynamo 4.4: each write is a new, immutable version. The paper has no delete; a tombstone is a
//! version like any other. Knows nothing of its dot: the object that holds it does.
//!
//! An expired version is hidden on read and stays stored: expiry writes nothing, so replicas that hold the same bytes go on
//! holding the same bytes (law 6).
//!
//! Invariant: the write time is data for policies and plugins, never an argument about causality (law 3).

use super::dot::Dot;
use super::lineage::Lineage;
use super::stamps::Stamps;
use super::trail::{Receipt, StateCheckpoint, Trail};
use crate::codec::{DecodeError, Reader, Writer};
use crate::limits::edits::STAMPS_BYTES_MAX;
use crate::limits::{
    CONTENT_TYPE_BYTES_MAX, METADATA_BYTES_MAX, METADATA_ENTRIES_MAX, VALUE_BYTES_MAX,
    VERSION_OVERHEAD_BYTES,
};
use crate::names::Digest;
use bytes::Bytes;
use std::collections::BTreeMap;
use std::sync::Arc;

/// The content of a version.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub enum Content {
    Value(Bytes),
    Tombstone,
}

/// An immutable version. Its order is the canonical order in which resolvers see siblings.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub struct Version {
    pub content: Content,
    pub content_type: String,
    pub metadata: BTreeMap<String, String>,
    /// Wall clock of the coordinator when it accepted the write, milliseconds since 1970.
    pub written_at_ms: u64,
    /// The resolver that computed this value, if a merge on put did.
    pub merged_by: Option<Digest>,
    /// From this wall-clock time on readers hide it, milliseconds since 1970. Set by the coordinator.
    pub expires_at_ms: Option<u64>,
    /// Set by the coordinator, in buckets that retain ancestors.
    pub lineage: Option<Arc<Lineage>>,
    /// Set by the coordinator, for keys that have had operations or request ids.
    pub trail: Option<Arc<Trail>>,
    /// Set by the coordinator, in buckets that merge edits.
    pub stamps: Option<Arc<Stamps>>,
}

/// Why a client's version was refused.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum VersionError {
    #[error("the value has {found} bytes, the limit is {limit}; split it, or store a reference")]
    Value { found: usize, limit: usize },
    #[error("the content type has {found} bytes, the limit is {CONTENT_TYPE_BYTES_MAX}")]
    ContentType { found: usize },
    #[error("the metadata has {found} entries, the limit is {METADATA_ENTRIES_MAX}")]
    MetadataEntries { found: usize },
    #[error("the metadata has {found} bytes, the limit is {METADATA_BYTES_MAX}")]
    MetadataBytes { found: usize },
}

const TAG_TOMBSTONE: u8 = 1;
const TAG_MERGED: u8 = 2;
const TAG_EXPIRES: u8 = 4;
const TAG_LINEAGE: u8 = 8;
const TAG_TRAIL: u8 = 16;
const TAG_STAMPS: u8 = 32;

impl Version {
    /// A value without type or metadata.
    pub fn value(bytes: impl Into<Bytes>, written_at_ms: u64) -> Self {
        Self {
            content: Content::Value(bytes.into()),
            content_type: String::new(),
            metadata: BTreeMap::new(),
            written_at_ms,
            merged_by: None,
            expires_at_ms: None,
            lineage: None,
            trail: None,
            stamps: None,
        }
    }

    pub fn tombstone(written_at_ms: u64) -> Self {
        Self {
            content: Content::Tombstone,
            ..Self::value(Bytes::new(), written_at_ms)
        }
    }

    /// The tombstone that replaces values which expired at this time.
    pub fn released(expired_at_ms: u64) -> Self {
        Self {
            expires_at_ms: Some(expired_at_ms),
            ..Self::tombstone(expired_at_ms)
        }
    }

    pub fn is_released(&self) -> bool {
        self.is_tombstone() && self.expires_at_ms.is_some()
    }

    pub fn is_tombstone(&self) -> bool {
        self.content == Content::Tombstone
    }

    /// Whether the version has expired at the given wall-clock time.
    pub fn is_expired(&self, wall_ms: u64) -> bool {
        self.expires_at_ms.is_some_and(|at| at <= wall_ms)
    }

    /// Whether the version is visible at this wall-clock time.
    pub fn is_live(&self, wall_ms: u64) -> bool {
        !self.is_tombstone() && !self.is_expired(wall_ms)
    }

    /// The value's bytes; none for a tombstone.
    pub fn bytes(&self) -> Option<&Bytes> {
        match &self.content {
            Content::Value(bytes) => Some(bytes),
            Content::Tombstone => None,
        }
    }

    /// The writers whose operations the value holds, each up to a dot.
    pub fn marks(&self) -> &[Dot] {
        self.trail.as_ref().map_or(&[], |trail| &trail.marks)
    }

    /// The latest requests with an id that went into this version, or into those that it replaced.
    pub fn receipts(&self) -> &[Receipt] {
        self.trail.as_ref().map_or(&[], |trail| &trail.receipts)
    }

    /// Where its earlier state is kept, if operations computed it.
    pub fn checkpoint(&self) -> Option<StateCheckpoint> {
        self.trail.as_ref()?.checkpoint
    }

    /// Bytes that this version holds in memory and on the wire, roughly.
    pub fn size_bytes(&self) -> usize {
        let bytes = self.bytes().map_or(0, Bytes::len);
        let lineage = self.lineage.as_deref().map_or(0, Lineage::size_bytes);
        let trail = self.trail.as_deref().map_or(0, Trail::size_bytes);
        let described = self.content_type.len() + self.metadata_bytes();
        let stamps = self
            .stamps
            .as_ref()
            .map_or(0, |stamps| stamps.bytes().len());
        bytes + lineage + trail + stamps + described + VERSION_OVERHEAD_BYTES
    }

    fn metadata_bytes(&self) -> usize {
        self.metadata
            .iter()
            .map(|(name, value)| name.len() + value.len())
            .sum()
    }

    /// Checks a client's version against the bounds of the system and of its bucket.
    pub fn check(&self, value_bytes_max: usize) -> Result<(), VersionError> {
        let found = self.bytes().map_or(0, Bytes::len);
        let limit = value_bytes_max.min(VALUE_BYTES_MAX);
        if found > limit {
            return Err(VersionError::Value { found, limit });
        }
        self.check_labels()
    }

    pub fn check_labels(&self) -> Result<(), VersionError> {
        if self.content_type.len() > CONTENT_TYPE_BYTES_MAX {
            let found = self.content_type.len();
            return Err(VersionError::ContentType { found });
        }
        if self.metadata.len() > METADATA_ENTRIES_MAX {
            let found = self.metadata.len();
            return Err(VersionError::MetadataEntries { found });
        }
        if self.metadata_bytes() > METADATA_BYTES_MAX {
            let found = self.metadata_bytes();
            return Err(VersionError::MetadataBytes { found });
        }
        Ok(())
    }

    pub fn encode(&self, writer: &mut Writer) {
        let tombstone = if self.is_tombstone() {
            TAG_TOMBSTONE
        } else {
            0
        };
        let merged = if self.merged_by.is_some() {
            TAG_MERGED
        } else {
            0
        };
        let expires = match self.expires_at_ms {
            Some(_) => TAG_EXPIRES,
            None => 0,
        };
        let lineage = if self.lineage.is_some() {
            TAG_LINEAGE
        } else {
            0
        };
        let trail = if self.trail.is_some() { TAG_TRAIL } else { 0 };
        let stamps = if self.stamps.is_some() { TAG_STAMPS } else { 0 };
        writer.byte(tombstone | merged | expires | lineage | trail | stamps);
        writer.number(self.written_at_ms);
        if let Some(at) = self.expires_at_ms {
            writer.number(at);
        }
        if let Some(digest) = &self.merged_by {
            writer.raw(&digest.0);
        }
        writer.bytes(self.content_type.as_bytes());
        writer.number(self.metadata.len() as u64);
        for (name, value) in &self.metadata {
            writer.bytes(name.as_bytes());
            writer.bytes(value.as_bytes());
        }
        if let Content::Value(bytes) = &self.content {
            writer.bytes(bytes);
        }
        if let Some(lineage) = &self.lineage {
            lineage.encode(writer);
        }
        if let Some(trail) = &self.trail {
            trail.encode(writer);
        }
        if let Some(stamps) = &self.stamps {
            writer.bytes(stamps.bytes());
        }
    }

    pub fn decode(reader: &mut Reader) -> Result<Self, DecodeError> {
        let tag = reader.byte()?;
        if tag & !(TAG_TOMBSTONE | TAG_MERGED | TAG_EXPIRES | TAG_LINEAGE | TAG_TRAIL | TAG_STAMPS)
            != 0
        {
            return Err(DecodeError::Malformed("a version's tag"));
        }
        let written_at_ms = reader.number()?;
        let expires_at_ms = match tag & TAG_EXPIRES {
            0 => None,
            _ => Some(reader.number()?),
        };
        let merged_by = match tag & TAG_MERGED {
            0 => None,
            _ => Some(reader.digest()?),
        };
        let content_type = reader.text("a content type", CONTENT_TYPE_BYTES_MAX)?;
        let metadata = decode_metadata(reader)?;
        let content = match tag & TAG_TOMBSTONE {
            0 => Content::Value(reader.bytes("a value", VALUE_BYTES_MAX)?),
            _ => Content::Tombstone,
        };
        Ok(Self {
            content,
            content_type,
            metadata,
            written_at_ms,
            merged_by,
            expires_at_ms,
            lineage: match tag & TAG_LINEAGE {
                0 => None,
                _ => Some(Arc::new(Lineage::decode(reader)?)),
            },
            trail: match tag & TAG_TRAIL {
                0 => None,
                _ => Some(Arc::new(Trail::decode(reader)?)),
            },
            stamps: match tag & TAG_STAMPS {
                0 => None,
                _ => {
                    let stamps = Stamps::new(reader.bytes("stamps", STAMPS_BYTES_MAX)?);
                    Some(Arc::new(stamps.map_err(|_| {
                        DecodeError::Malformed("a document's stamps")
                    })?))
                }
            },
        })
    }
}

fn decode_metadata(reader: &mut Reader) -> Result<BTreeMap<String, String>, DecodeError> {
    let entries = reader.number_max("metadata entries", METADATA_ENTRIES_MAX)?;
    let mut metadata = BTreeMap::new();
    for _ in 0..entries {
        let name = reader.text("a metadata name", METADATA_BYTES_MAX)?;
        if metadata
            .last_key_value()
            .is_some_and(|(last, _)| *last >= name)
        {
            return Err(DecodeError::Malformed("the order of metadata"));
        }
        let value = reader.text("a metadata value", METADATA_BYTES_MAX)?;
        metadata.insert(name, value);
    }
    Ok(metadata)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn encoded(version: &Version) -> Bytes {
        let mut writer = Writer::default();
        version.encode(&mut writer);
        writer.finish()
    }

    fn expiring(at: u64) -> Version {
        Version {
            expires_at_ms: Some(at),
            ..Version::value("milk", 7)
        }
    }

    #[test]
    fn the_time_to_live_is_part_of_the_bytes_and_survives_the_trip() {
        let bytes = encoded(&expiring(1_000));
        assert_ne!(bytes, encoded(&expiring(1_001)));
        let mut reader = Reader::new(bytes);
        assert_eq!(Version::decode(&mut reader), Ok(expiring(1_000)));
        assert_eq!(reader.finish(), Ok(()));
    }

    #[test]
    fn what_was_stored_before_there_was_expiry_is_still_read() {
        // A tag, the write time, no type, no metadata, the value.
        let old = Bytes::from_static(b"\x00\x07\x00\x00\x04milk");
        assert_eq!(encoded(&Version::value("milk", 7)), old);
        let mut reader = Reader::new(old);
        assert_eq!(Version::decode(&mut reader), Ok(Version::value("milk", 7)));
    }

    #[test]
    fn a_version_is_live_until_its_time_and_not_at_it() {
        assert!(expiring(1_000).is_live(999));
        assert!(!expiring(1_000).is_live(1_000));
        assert!(Version::value("milk", 7).is_live(u64::MAX));
        assert!(!Version::tombstone(7).is_live(0));
    }
}
