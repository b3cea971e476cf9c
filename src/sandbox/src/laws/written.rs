//! Siblings as people write them in files: JSON, text where it is text, base64 where it is not.
//!
//! Used by evidence and by fixtures. A field that is not known is refused: it is a typing error.
//!
//! Invariant: what was written reads back as the same version.

use base64::prelude::{BASE64_STANDARD, Engine as _};
use bytes::Bytes;
use rejoin_core::causality::version::Version;
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;

/// Bytes: `"text"`, or `{"base64": ".."}`.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(untagged)]
pub enum JsonBytes {
    Text(String),
    Binary(Base64),
}

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Base64 {
    pub base64: String,
}

/// One sibling.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct WrittenSibling<V = JsonBytes> {
    pub value: V,
    #[serde(default, skip_serializing_if = "String::is_empty")]
    pub content_type: String,
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub metadata: BTreeMap<String, String>,
    #[serde(default)]
    pub written_at_ms: u64,
}

/// A counterexample as it is stored and sent.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct EvidenceFile {
    pub name: String,
    pub json: String,
}

impl EvidenceFile {
    /// Named after the plugin's digest and the law.
    pub(super) fn new(plugin: &str, law: &str, content: &impl Serialize) -> Self {
        let short = plugin.get(..12).unwrap_or(plugin);
        Self {
            name: format!("{short}.{law}.json"),
            // Strings, numbers and lists of them: there is nothing that JSON cannot hold.
            json: serde_json::to_string_pretty(content).unwrap_or_default() + "\n",
        }
    }
}

impl JsonBytes {
    pub fn of(bytes: &[u8]) -> Self {
        match std::str::from_utf8(bytes) {
            Ok(text) => Self::Text(text.to_owned()),
            Err(_) => Self::Binary(Base64 {
                base64: BASE64_STANDARD.encode(bytes),
            }),
        }
    }

    pub fn bytes(&self) -> Result<Bytes, String> {
        match self {
            Self::Text(text) => Ok(Bytes::copy_from_slice(text.as_bytes())),
            Self::Binary(Base64 { base64: text }) => match BASE64_STANDARD.decode(text) {
                Ok(bytes) => Ok(bytes.into()),
                Err(_) => Err(format!("{text:?} is not base64")),
            },
        }
    }
}

impl WrittenSibling {
    /// Of a value; a delete has no form here.
    pub fn of(version: &Version) -> Self {
        Self {
            value: JsonBytes::of(version.bytes().map_or(&[], |bytes| bytes)),
            content_type: version.content_type.clone(),
            metadata: version.metadata.clone(),
            written_at_ms: version.written_at_ms,
        }
    }

    pub fn version(&self) -> Result<Version, String> {
        Ok(self.version_with(self.value.bytes()?))
    }
}

impl<V> WrittenSibling<V> {
    /// The version, given the bytes that `value` stands for.
    pub fn version_with(&self, value: Bytes) -> Version {
        Version {
            content_type: self.content_type.clone(),
            metadata: self.metadata.clone(),
            ..Version::value(value, self.written_at_ms)
        }
    }
}
