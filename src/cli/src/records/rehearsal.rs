//! What `rejoin import --dry-run` keeps in place of writing: the first records, and which keys it would have written.

use super::content::PlainContent;
use super::line::{ImportRecord, RecordExpiry};
use crate::output::BytesView;
use bytes::Bytes;
use rejoin_security::rfc3339::{now_ms, written};
use serde::Serialize;
use std::collections::HashMap;
use std::fmt::{self, Display, Formatter};
use std::hash::{DefaultHasher, Hash as _, Hasher as _};
use xxhash_rust::xxh3::xxh3_64;

/// About 17 MiB of hashes.
pub const REHEARSED_KEYS_MAX: usize = 900_000;
const SHOWN_CHARACTERS_MAX: usize = 400;

/// By the hash of the key.
#[derive(Default)]
pub struct RehearsedWrites(HashMap<u64, Fingerprint>);

/// What earlier lines would have left in the key of a record.
#[derive(Clone, Copy, PartialEq, Eq)]
pub enum EarlierWrite {
    Deletion,
    SameRecord,
    /// With another expiry.
    SameValue,
    OtherValue,
}

/// The default stands for a deletion.
#[derive(Clone, Copy, Default, PartialEq, Eq)]
struct Fingerprint {
    value: u32,
    record: u32,
}

/// A value as it would be stored.
#[derive(Serialize)]
pub struct RehearsedValue {
    #[serde(flatten)]
    key: BytesView,
    #[serde(flatten)]
    value: BytesView,
    expires_at_ms: Option<u64>,
}

impl RehearsedWrites {
    /// None if no earlier line would have written the key.
    pub fn earlier(
        &self,
        record: &ImportRecord,
        content: Option<&PlainContent>,
    ) -> Option<EarlierWrite> {
        let earlier = *self.0.get(&xxh3_64(&record.key))?;
        let given = fingerprint(record, content);
        Some(if earlier == Fingerprint::default() {
            EarlierWrite::Deletion
        } else if earlier == given {
            EarlierWrite::SameRecord
        } else if earlier.value == given.value {
            EarlierWrite::SameValue
        } else {
            EarlierWrite::OtherValue
        })
    }

    pub fn insert(&mut self, record: &ImportRecord, content: Option<&PlainContent>) {
        self.set(&record.key, fingerprint(record, content));
    }

    pub fn delete(&mut self, key: &[u8]) {
        self.set(key, Fingerprint::default());
    }

    fn set(&mut self, key: &[u8], fingerprint: Fingerprint) {
        let key = xxh3_64(key);
        if self.0.len() < REHEARSED_KEYS_MAX || self.0.contains_key(&key) {
            self.0.insert(key, fingerprint);
        }
    }
}

impl RehearsedValue {
    /// `bucket_ttl_ms` is 0 for none.
    pub fn all(
        record: &ImportRecord,
        content: Option<&PlainContent>,
        bucket_ttl_ms: u64,
    ) -> Vec<Self> {
        let after = |ttl_ms| (ttl_ms > 0).then(|| now_ms().saturating_add(ttl_ms));
        let view = content.map(|it| Bytes::from(it.json().to_owned()));
        Vec::from_iter(record.values.iter().map(|value| Self {
            key: BytesView::key(&record.key),
            value: BytesView::value(view.as_ref().unwrap_or(&value.bytes)),
            expires_at_ms: match value.expiry {
                RecordExpiry::Unspecified => after(bucket_ttl_ms),
                RecordExpiry::Never => None,
                RecordExpiry::AtMs(at) => Some(at),
                RecordExpiry::AfterMs(ttl) => after(ttl),
            },
        }))
    }
}

impl Display for RehearsedValue {
    fn fmt(&self, f: &mut Formatter<'_>) -> fmt::Result {
        let value = self.value.to_line();
        write!(f, "{}\t{value:.SHOWN_CHARACTERS_MAX$}", self.key)?;
        if value.chars().count() > SHOWN_CHARACTERS_MAX {
            f.write_str("...")?;
        }
        self.expires_at_ms
            .map_or(Ok(()), |at| write!(f, "\texpires {}", written(at)))
    }
}

fn fingerprint(record: &ImportRecord, content: Option<&PlainContent>) -> Fingerprint {
    let mut hasher = DefaultHasher::new();
    match content {
        Some(content) => content.meaning(content.json()).hash(&mut hasher),
        None => {
            for value in &record.values {
                let metadata = std::collections::BTreeMap::from_iter(&value.metadata);
                (&value.bytes, &value.content_type, metadata).hash(&mut hasher);
            }
        }
    }
    let value = hasher.finish() as u32;
    for value in &record.values {
        value.expiry.hash(&mut hasher);
    }
    Fingerprint {
        value,
        record: hasher.finish() as u32,
    }
}
