//! Entity tags: contexts that also say which representation their holder was shown.
//!
//! A context names the replica that answered fastest, which differs from node to node. A tag has a mark in place of that name: a
//! hash of the values, or `no-value`. The clock alone would not do, because expiry, a new resolver and `raw` change the response
//! without a write. Every node, of any release, takes the mark for a node that it does not know, and ignores it.
//!
//! Invariant: a tag is a valid context, and covers exactly what the context that it was made from covers.

use super::context_text;
use super::json::encode_token;
use super::target::Addressed;
use bytes::Bytes;
use rejoin_core::causality::context::Context;
use rejoin_core::names::{BucketName, Key, NodeId};
use rejoin_wire::proto::v1 as proto;
use std::collections::BTreeMap;
use xxhash_rust::xxh3::Xxh3;

const VALUE_MARK: &str = "value-";
const NO_VALUE_MARK: &str = "no-value";

/// What a response shows of a key.
#[derive(Clone, Copy)]
pub enum Representation {
    NoValue,
    Hashed(u64),
}

impl Representation {
    /// Values as raw bodies, or inside the JSON form of a result.
    pub fn new(values: &[proto::Value], is_json_form: bool) -> Self {
        if values.is_empty() {
            return Self::NoValue;
        }
        let mut hasher = Xxh3::with_seed(is_json_form.into());
        let mut add = |bytes: &[u8]| {
            hasher.update(&(bytes.len() as u64).to_le_bytes());
            hasher.update(bytes);
        };
        for value in values {
            add(&value.value);
            add(value.content_type.as_bytes());
            for (name, text) in BTreeMap::from_iter(&value.metadata) {
                add(name.as_bytes());
                add(text.as_bytes());
            }
        }
        Self::Hashed(hasher.digest())
    }

    /// Turns a context of the addressed key into its tag.
    pub fn tag(self, context: Bytes, addressed: &Addressed) -> Bytes {
        let mark = match self {
            Self::NoValue => NO_VALUE_MARK.to_owned(),
            Self::Hashed(hash) => format!("{VALUE_MARK}{hash:016x}"),
        };
        let marked = || {
            let key = key_of(addressed)?;
            let mut decoded = Context::decode(context.clone(), &key).ok()?;
            decoded.fastest = Some(NodeId::new(&mark).ok()?);
            Some(decoded.encode(&key))
        };
        if context.is_empty() {
            return context;
        }
        marked().unwrap_or(context)
    }
}

/// A tag that a client has sent, or any other context of the key.
#[derive(Clone)]
pub struct EntityTag {
    pub bytes: Bytes,
    context: Context,
}

impl EntityTag {
    /// Reads a member of `If-Match` or `If-None-Match`; `None` if it is no context of this key.
    pub fn parse(text: &str, addressed: &Addressed) -> Option<Self> {
        context_text::of_entity_tag(text).find_map(|bytes| Self::decode(bytes, addressed))
    }

    pub fn decode(bytes: Bytes, addressed: &Addressed) -> Option<Self> {
        let context = Context::decode(bytes.clone(), &key_of(addressed)?).ok()?;
        (!bytes.is_empty()).then_some(Self { bytes, context })
    }

    /// Whether its holder was shown a value. A context that is no tag does not say.
    pub fn names_value(&self) -> bool {
        let mark = self.context.fastest.as_ref();
        mark.is_some_and(|mark| mark.as_str().starts_with(VALUE_MARK))
    }

    /// Whether its holder has seen every write that the holder of `other` has.
    pub fn covers(&self, other: &Self) -> bool {
        let mut clock = other.context.clock();
        clock.all(|(actor, count)| self.context.count_of(actor) >= count)
    }
}

/// The value of the header `ETag`.
pub fn quoted(tag: &[u8]) -> String {
    format!("\"{}\"", encode_token(tag))
}

fn key_of(addressed: &Addressed) -> Option<Key> {
    let bucket = BucketName::new(&addressed.bucket).ok()?;
    Key::new(bucket, addressed.key.clone()).ok()
}
