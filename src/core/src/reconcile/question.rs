//! What a guest is asked: to resolve siblings, to validate or parse one new version, or to update or show a data type's state.
//!
//! Invariant: siblings are values in canonical order, so two nodes that hold the same siblings ask the
//! same question, byte for byte (law 7).

use super::review::ReviewedWrite;
use super::siblings::Siblings;
use super::update::Update;
use crate::bucket::allowance::input_bytes;
use crate::bucket::{Allowance, Binding, GuestLimits, Scaling, check_binding};
use crate::causality::ancestry::lacks_ancestor;
use crate::causality::object::Object;
use crate::causality::version::Version;
use crate::codec::{DecodeError, Reader, Writer};
use crate::limits::resolving::UPDATES_PER_CALL_MAX;
use crate::limits::{
    BUCKET_STORED_BYTES_MAX, GUEST_SMALL_INPUT_BYTES, KEY_BYTES_MAX, SIBLINGS_MAX,
};
use crate::names::{BucketName, Key};
use bytes::Bytes;
use std::sync::Arc;

/// Stands where a merge has its scaling, and is none of its values.
const OPERATIONS_FOLLOW: u8 = b'p';
/// Stands in the same place if the siblings are the variants of a document.
const ARE_VARIANTS: u8 = b'e';

/// One question to one guest.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Question {
    pub key: Key,
    pub binding: Binding,
    pub ask: Ask,
}

/// Whose input a question is about, if that is not stored yet. A guest's failure on it must cost nobody else (invariant 14).
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct Sender {
    /// None without authentication.
    pub name: Option<Arc<str>>,
    /// The size of the value, operation or query.
    pub input_bytes: usize,
}

/// What is asked.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Ask {
    /// The values to merge, in canonical order.
    Resolve(Siblings),
    /// Whether a script could merge this value with another. Answered like `Validate`.
    Fit(Bytes),
    /// A value in the resolver's current format, with its own bytes if it has that format already. Answered like `View`. With
    /// `must_merge`, a value is refused unless the resolver can merge it with itself.
    Upgrade {
        value: Box<Version>,
        must_merge: bool,
    },
    /// The document to store, by the resolver's `finish`. Answered like `View`.
    Finish(Box<UnfinishedSave>),
    /// A value that a client writes, or that a resolver merged.
    Validate(Version),
    /// The same for a validator that sees whole writes. Answered like `Validate`.
    Review(Box<ReviewedWrite>),
    /// In one instance: resolve the siblings to one state, apply each operation and resolve its delta into the state, then
    /// show the state. The state may grow to `limits.output_bytes` of the binding.
    Apply {
        /// The live values in canonical order; possibly none.
        siblings: Vec<Version>,
        /// At most `updates_per_call`. With none, the answer has the resolved state and its view.
        operations: Vec<Update>,
    },
    /// What a reader sees of a state. Also tells whether these bytes are a state at all.
    View(Bytes),
    /// The type's answer to a reader's query about a state. Answered like `View`.
    Query { state: Bytes, query: Bytes },
    /// Whether a client could have written this value, by the resolver's `editor`. Answered like `Validate`.
    Parse(Bytes),
}

/// The documents of a three-way save, in the current format. One that does not exist is `{}`.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct UnfinishedSave {
    pub merged: Bytes,
    pub stored: Bytes,
    pub from: Bytes,
    pub to: Bytes,
}

impl UnfinishedSave {
    pub fn documents(&self) -> [&Bytes; 4] {
        [&self.merged, &self.stored, &self.from, &self.to]
    }
}

impl Question {
    /// Names a key and a binding, for the calls that bring their own input.
    pub fn blank(key: Key, binding: Binding) -> Self {
        Self {
            key,
            binding,
            ask: Ask::View(Bytes::new()),
        }
    }

    /// Whether it is about the conflicting fields of one document, in a bucket that merges edits.
    pub fn has_variants(&self) -> bool {
        matches!(&self.ask, Ask::Resolve(siblings) if siblings.are_variants)
    }

    /// Whether a three-way resolver would have to guess which side has changed what, although its bucket retains ancestors.
    pub fn has_lost_ancestor(&self) -> bool {
        self.binding.needs_ancestor
            && matches!(&self.ask, Ask::Resolve(siblings) if lacks_ancestor(siblings))
    }

    /// What the call may use.
    pub fn allowance(&self) -> Allowance {
        self.binding.allowance_for(self.input_bytes(), self.steps())
    }

    /// The parts of the call that each have their own fuel, so that one operation cannot use up another's.
    pub fn steps(&self) -> usize {
        match &self.ask {
            // Resolving the siblings and showing the state are steps too.
            Ask::Apply { operations, .. } => operations.len() + 2,
            Ask::Resolve(_)
            | Ask::Fit(_)
            | Ask::Upgrade { .. }
            | Ask::Finish(_)
            | Ask::Validate(_)
            | Ask::Review(_)
            | Ask::View(_)
            | Ask::Query { .. }
            | Ask::Parse(_) => 1,
        }
    }

    /// Whether the input is so large that it decides what the call costs, more than the plugin does.
    pub fn is_large(&self) -> bool {
        self.input_bytes() > GUEST_SMALL_INPUT_BYTES
    }

    /// The size of what the guest is given, without the key and the params.
    pub fn input_bytes(&self) -> usize {
        match &self.ask {
            Ask::Resolve(siblings) => input_bytes(siblings),
            Ask::Validate(version) => version.size_bytes(),
            Ask::Upgrade { value, .. } => 2 * value.size_bytes(),
            Ask::Finish(save) => save.documents().map(Bytes::len).iter().sum(),
            Ask::Review(write) => write.size_bytes(),
            Ask::Apply {
                siblings,
                operations,
            } => {
                let sizes = operations.iter().map(|update| update.operation.len());
                input_bytes(siblings) + sizes.sum::<usize>()
            }
            Ask::View(value) | Ask::Parse(value) | Ask::Fit(value) => value.len(),
            Ask::Query { state, query } => state.len() + query.len(),
        }
    }

    /// Canonical bytes, for the node that audits a merge; `None` for any question but a merge or operations.
    pub fn encode(&self) -> Option<Bytes> {
        let siblings: &[Version] = match &self.ask {
            Ask::Resolve(siblings) => siblings,
            Ask::Apply { siblings, .. } => siblings,
            _ => return None,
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
        if let Ask::Apply { operations, .. } = &self.ask {
            writer.byte(OPERATIONS_FOLLOW);
            writer.number(operations.len() as u64);
            operations
                .iter()
                .for_each(|update| update.encode(&mut writer));
        }
        if self.has_variants() {
            writer.byte(ARE_VARIANTS);
        }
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
        let mut operations = None;
        let are_variants = reader.rest().first() == Some(&ARE_VARIANTS);
        if are_variants {
            reader.byte()?;
        } else if reader.rest().first() == Some(&OPERATIONS_FOLLOW) {
            reader.byte()?;
            let count = reader.number_max("operations", UPDATES_PER_CALL_MAX)?;
            let updates = (0..count).map(|_| Update::decode(&mut reader));
            operations = Some(updates.collect::<Result<Vec<_>, _>>()?);
        }
        binding.scaling = Scaling::decode_last(&mut reader)?;
        reader.finish()?;
        if siblings.iter().any(Version::is_tombstone)
            || check_binding("resolver", &binding).is_err()
        {
            return Err(malformed());
        }
        let ask = match operations {
            Some(operations) => Ask::Apply {
                siblings,
                operations,
            },
            None => {
                let mut siblings = Siblings::new(siblings).ok_or_else(malformed)?;
                siblings.are_variants = are_variants;
                Ask::Resolve(siblings)
            }
        };
        Ok(Self { key, binding, ask })
    }
}

/// The versions that are live at this time, in canonical order: by value, content type, metadata, write time.
pub fn canonical_siblings(object: &Object, wall_ms: u64) -> Vec<Version> {
    canonical(object.live(wall_ms).cloned().collect())
}

/// Puts values into canonical order. Equal values of two writes both stay: they are two writes. Equal results of the
/// same plugin are one: two nodes have merged the same siblings, and merging a value with itself is no merge.
///
/// Trails are left out: they differ between such results, and concern no resolver.
pub fn canonical(mut siblings: Vec<Version>) -> Vec<Version> {
    for sibling in &mut siblings {
        sibling.trail = None;
    }
    siblings.sort();
    siblings.dedup_by(|a, b| a == b && a.merged_by.is_some());
    siblings
}
