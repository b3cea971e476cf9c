//! What a version descends from: the writes that its author had seen, and some earlier values.
//!
//! Data and encoding only; `ancestry` makes and reads it.
//!
//! Invariant: a decoded lineage is within the bounds of `limits::resolving`.

use super::context::Context;
use super::context::decode_clock;
use super::dot::Actor;
use crate::codec::{DecodeError, Reader, Writer};
use crate::limits::resolving::{ANCESTOR_BYTES_MAX, ANCESTORS_MAX, LINEAGE_ACTORS_MAX};
use bytes::Bytes;
use std::collections::BTreeMap;

/// The history of one version.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub struct Lineage {
    /// The writes that its author had seen.
    pub(super) seen: VersionVector,
    /// Earlier values among them, the latest first.
    pub(super) ancestors: Vec<Ancestor>,
}

/// The value that a reader got who saw exactly the writes of a clock.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Ancestor {
    pub(super) clock: VersionVector,
    pub(super) value: Bytes,
}

#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Default)]
pub(super) struct VersionVector(pub(super) BTreeMap<Actor, u64>);

impl Lineage {
    /// For a value that was made from an earlier one, which its writer's context does not identify.
    pub(super) fn untraced() -> Self {
        Self {
            seen: VersionVector::default(),
            ancestors: Vec::new(),
        }
    }

    pub(super) fn is_untraced(&self) -> bool {
        self.seen.0.is_empty() && self.ancestors.is_empty()
    }

    /// Bytes in memory, roughly; no fewer than when it is encoded.
    pub fn size_bytes(&self) -> usize {
        let ancestors = self
            .ancestors
            .iter()
            .map(|ancestor| ancestor.clock.size_bytes() + ancestor.value.len());
        self.seen.size_bytes() + ancestors.sum::<usize>()
    }

    pub(super) fn encode(&self, writer: &mut Writer) {
        self.seen.encode(writer);
        writer.number(self.ancestors.len() as u64);
        for ancestor in &self.ancestors {
            ancestor.clock.encode(writer);
            writer.bytes(&ancestor.value);
        }
    }

    pub(super) fn decode(reader: &mut Reader) -> Result<Self, DecodeError> {
        let seen = VersionVector::decode(reader)?;
        let (mut ancestors, mut bytes_left) = (Vec::new(), ANCESTOR_BYTES_MAX);
        for _ in 0..reader.number_max("ancestors", usize::from(ANCESTORS_MAX))? {
            let (clock, value) = (
                VersionVector::decode(reader)?,
                reader.bytes("an ancestor", bytes_left)?,
            );
            bytes_left -= value.len();
            ancestors.push(Ancestor { clock, value });
        }
        Ok(Self { seen, ancestors })
    }
}

impl VersionVector {
    pub(super) fn of(context: &Context) -> Self {
        Self(context.clock().collect())
    }

    pub(super) fn count_of(&self, actor: Actor) -> u64 {
        self.0.get(&actor).copied().unwrap_or(0)
    }

    pub(super) fn covers(&self, other: &Self) -> bool {
        other
            .0
            .iter()
            .all(|(actor, count)| self.count_of(*actor) >= *count)
    }

    pub(super) fn meet(mut self, other: &Self) -> Self {
        self.0.retain(|actor, count| {
            *count = other.count_of(*actor).min(*count);
            *count > 0
        });
        self
    }

    pub(super) fn writes(&self) -> u128 {
        self.0.values().copied().map(u128::from).sum()
    }

    /// One node of the map, and the entries.
    fn size_bytes(&self) -> usize {
        320 + 48 * self.0.len()
    }

    fn encode(&self, writer: &mut Writer) {
        writer.number(self.0.len() as u64);
        for (actor, count) in &self.0 {
            actor.encode(writer);
            writer.number(*count);
        }
    }

    fn decode(reader: &mut Reader) -> Result<Self, DecodeError> {
        decode_clock(reader, LINEAGE_ACTORS_MAX).map(Self)
    }
}
