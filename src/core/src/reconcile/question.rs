//! What a guest is asked: to resolve siblings, or to validate one new version.
//!
//! Invariant: siblings are values in canonical order, so two nodes that hold the same siblings ask the
//! same question, byte for byte (law 7).

use crate::bucket::allowance::input_bytes;
use crate::bucket::{Allowance, Binding, GuestLimits, Policy, Scaling, check_binding};
use crate::causality::object::Object;
use crate::causality::version::Version;
use crate::codec::{DecodeError, Reader, Writer};
use crate::limits::{
    BUCKET_STORED_BYTES_MAX, GUEST_SMALL_INPUT_BYTES, KEY_BYTES_MAX, SIBLINGS_MAX,
};
use crate::names::{BucketName, Key};
use bytes::Bytes;

/// One question to one guest.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Question {
    pub key: Key,
    pub binding: Binding,
    pub ask: Ask,
}

/// What is asked.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Ask {
    /// At least two values, in canonical order.
    Resolve(Vec<Version>),
    /// A value that a client writes, or that a resolver merged.
    Validate(Version),
}

impl Question {
    /// What the call may use.
    pub fn allowance(&self) -> Allowance {
        self.binding.allowance(self.input())
    }

    /// Whether the input is so large that it decides what the call costs, more than the plugin does.
    pub fn is_large(&self) -> bool {
        input_bytes(self.input()) > GUEST_SMALL_INPUT_BYTES
    }

    fn input(&self) -> &[Version] {
        match &self.ask {
            Ask::Resolve(siblings) => siblings,
            Ask::Validate(version) => std::slice::from_ref(version),
        }
    }

    /// Canonical bytes, for the node that audits a merge; `None` for a validator's question.
    pub fn encode(&self) -> Option<Bytes> {
        let Ask::Resolve(siblings) = &self.ask else {
            return None;
        };
        let mut writer = Writer::default();
        writer.bytes(self.key.bucket().as_str().as_bytes());
        writer.bytes(self.key.bytes());
        self.binding.encode(&mut writer);
        self.binding.limits.encode(&mut writer);
        writer.number(siblings.len() as u64);
        siblings
            .iter()
            .for_each(|sibling| sibling.encode(&mut writer));
        self.binding.scaling.encode_last(&mut writer);
        Some(writer.finish())
    }

    /// Accepts only what a bucket could ask its resolver.
    pub fn decode(bytes: Bytes) -> Result<Self, DecodeError> {
        let malformed = || DecodeError::Malformed("a question");
        let mut reader = Reader::new(bytes);
        let bucket = BucketName::stored(&reader.text("a bucket name", BUCKET_STORED_BYTES_MAX)?)
            .map_err(|_| malformed())?;
        let key =
            Key::new(bucket, reader.bytes("a key", KEY_BYTES_MAX)?).map_err(|_| malformed())?;
        let mut binding = Binding::decode(&mut reader)?;
        binding.limits = GuestLimits::decode(&mut reader)?;
        let count = reader.number_max("siblings", SIBLINGS_MAX)?;
        let siblings: Vec<Version> = (0..count)
            .map(|_| Version::decode(&mut reader))
            .collect::<Result<_, _>>()?;
        binding.scaling = Scaling::decode_last(&mut reader)?;
        reader.finish()?;
        if count < 2
            || siblings.iter().any(Version::is_tombstone)
            || check_binding("resolver", &binding).is_err()
        {
            return Err(malformed());
        }
        Ok(Self {
            key,
            binding,
            ask: Ask::Resolve(siblings),
        })
    }
}

/// The versions that are live at this time, in canonical order: by value, content type, metadata, write time.
pub fn canonical_siblings(object: &Object, wall_ms: u64) -> Vec<Version> {
    canonical(object.live(wall_ms).cloned().collect())
}

/// Puts values into canonical order. Equal values of two writes both stay: they are two writes. Equal results of the
/// same plugin are one: two nodes have merged the same siblings, and merging a value with itself is no merge.
pub fn canonical(mut siblings: Vec<Version>) -> Vec<Version> {
    siblings.sort();
    siblings.dedup_by(|a, b| a == b && a.merged_by.is_some());
    siblings
}

/// The candidates for a policy; if the policy only picks one, equal values count once.
///
/// Where one is left nothing is to be merged, so that two owners that merge at once end with two equal dots and stop.
pub fn distinct(object: &Object, policy: &Policy, wall_ms: u64) -> Vec<Version> {
    let mut siblings = canonical_siblings(object, wall_ms);
    if *policy == Policy::LastWriteWins {
        siblings.dedup();
    }
    siblings
}
