//! What is stored for a key: the object, the actor that this node writes under, and the merge log.
//!
//! The envelope with the checksum is the engine's; here is the content.
//!
//! Invariant: the header is this node's own and never leaves it; a record that came by any path but a
//! coordinated write of this process has none that this process may use.

use crate::causality::dot::{Actor, Dot};
use crate::causality::object::Object;
use crate::causality::version::Version;
use crate::codec::{DecodeError, Reader, Writer};
use crate::limits::SIBLINGS_MAX;
use crate::names::{Digest, NodeId};
use bytes::Bytes;
use xxhash_rust::xxh3::xxh3_128;

const FORMAT: u8 = 1;
/// An incarnation, and an epoch at its longest.
const HEADER_BYTES_MAX: usize = 8 + 10;
/// The formats of a merge log entry: without provenance, and with it.
const FORMAT_PLAIN: u8 = 1;
const FORMAT_NOTED: u8 = 2;

/// The record of one key on one node.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct Record {
    /// The actor that this node writes under, if it has coordinated a write of this record.
    pub header: Option<Actor>,
    pub object: Object,
}

impl Record {
    pub fn encode(&self) -> Bytes {
        let object = self.object.encode();
        let header_bytes = self.header.map_or(0, |_| HEADER_BYTES_MAX);
        let mut writer = Writer::with_capacity(2 + header_bytes + object.len());
        writer.byte(FORMAT);
        writer.byte(u8::from(self.header.is_some()));
        if let Some(actor) = self.header {
            actor.encode(&mut writer);
        }
        writer.raw(&object);
        writer.finish()
    }

    pub fn decode(bytes: Bytes) -> Result<Self, DecodeError> {
        let mut reader = Reader::new(bytes);
        reader.format(FORMAT)?;
        let header = match reader.byte()? {
            0 => None,
            1 => Some(Actor::decode(&mut reader)?),
            _ => return Err(DecodeError::Malformed("a record's header")),
        };
        let object = Object::read(&mut reader)?;
        reader.finish()?;
        Ok(Self { header, object })
    }
}

/// The inputs of one merge on put, kept so that a wrong resolver can be undone (law 1).
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct MergeLogEntry {
    /// The dot under which the merged value was stored.
    pub dot: Dot,
    /// The resolver; none for the built-in policy.
    pub merged_by: Option<Digest>,
    /// Wall clock of the coordinator, milliseconds since 1970.
    pub merged_at_ms: u64,
    /// The siblings and the client's own value, in the order in which the resolver saw them, and the concurrent tombstones.
    pub inputs: Vec<Version>,
    /// None in an entry of the plain format.
    pub provenance: Option<Provenance>,
}

/// What is known of a key's record and merge log without reading them.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Presence {
    Unknown,
    Absent,
}

/// How merges come to a replica.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Arrival {
    /// With a put, a hint or a repair: the latest of them is always kept, because it may be the only copy.
    Sent,
    /// From anti-entropy: both replicas end with the same entries.
    Compared,
}

/// How a merge came about.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Provenance {
    /// The dot of each input; none for the client's own value, which never had one.
    pub dots: Vec<Option<Dot>>,
    /// The number of inputs, from the first, that the resolver saw; 0 in a checkpoint of operations.
    pub shown: usize,
    /// The binding epoch that the coordinator knew; it identifies the params and the fuel limit.
    pub epoch: u64,
    /// Wasm fuel that the resolver used.
    pub fuel: u64,
    /// The coordinator.
    pub node: NodeId,
    /// The hash of the merged version; see `fingerprint`.
    pub result: u128,
}

/// Identifies the result of a merge: XXH3 of its canonical bytes, without the lineage and the trail, which no resolver decides.
pub fn fingerprint(version: &Version) -> u128 {
    let mut writer = Writer::default();
    Version {
        lineage: None,
        trail: None,
        ..version.clone()
    }
    .encode(&mut writer);
    xxh3_128(writer.as_slice())
}

impl MergeLogEntry {
    /// The inputs with their dots, as far as those are known.
    pub fn named_inputs(&self) -> impl Iterator<Item = (Option<Dot>, &Version)> {
        let dots = self.provenance.iter().flat_map(|noted| &noted.dots);
        let dots = dots.copied().chain(std::iter::repeat(None));
        dots.zip(&self.inputs)
    }

    /// The inputs that the resolver saw. An entry without provenance has no count, and its tombstones come last.
    pub fn shown(&self) -> Vec<Version> {
        let count = self
            .provenance
            .as_ref()
            .map_or(usize::MAX, |made| made.shown);
        self.inputs
            .iter()
            .take(count)
            .filter(|input| !input.is_tombstone())
            .map(|input| Version {
                trail: None,
                ..input.clone()
            })
            .collect()
    }

    /// Bytes that it takes, roughly.
    pub fn size_bytes(&self) -> usize {
        self.inputs.iter().map(Version::size_bytes).sum()
    }

    pub fn encode(&self) -> Bytes {
        let mut writer = Writer::default();
        writer.byte(match self.provenance {
            None => FORMAT_PLAIN,
            Some(_) => FORMAT_NOTED,
        });
        self.dot.encode(&mut writer);
        writer.byte(u8::from(self.merged_by.is_some()));
        if let Some(digest) = &self.merged_by {
            writer.raw(&digest.0);
        }
        writer.number(self.merged_at_ms);
        writer.number(self.inputs.len() as u64);
        for version in &self.inputs {
            version.encode(&mut writer);
        }
        if let Some(provenance) = &self.provenance {
            provenance.encode(&mut writer);
        }
        writer.finish()
    }

    pub fn decode(bytes: Bytes) -> Result<Self, DecodeError> {
        let is_noted = bytes.first() == Some(&FORMAT_NOTED);
        let mut reader = Reader::new(bytes);
        reader.format(match is_noted {
            true => FORMAT_NOTED,
            false => FORMAT_PLAIN,
        })?;
        let dot = Dot::decode(&mut reader)?;
        let merged_by = match reader.byte()? {
            0 => None,
            1 => Some(reader.digest()?),
            _ => return Err(DecodeError::Malformed("a merge's resolver")),
        };
        let merged_at_ms = reader.number()?;
        let count = reader.number_max("inputs of a merge", SIBLINGS_MAX)?;
        let mut inputs = Vec::new();
        for _ in 0..count {
            inputs.push(Version::decode(&mut reader)?);
        }
        let provenance = match is_noted {
            true => Some(Provenance::decode(&mut reader, count)?),
            false => None,
        };
        reader.finish()?;
        Ok(Self {
            dot,
            merged_by,
            merged_at_ms,
            inputs,
            provenance,
        })
    }
}

impl Provenance {
    fn encode(&self, writer: &mut Writer) {
        writer.fixed((self.result >> 64) as u64);
        writer.fixed(self.result as u64);
        for dot in &self.dots {
            writer.byte(u8::from(dot.is_some()));
            if let Some(dot) = dot {
                dot.encode(writer);
            }
        }
        writer.number(self.shown as u64);
        writer.number(self.epoch);
        writer.number(self.fuel);
        writer.node(&self.node);
    }

    fn decode(reader: &mut Reader, inputs: usize) -> Result<Self, DecodeError> {
        let result = u128::from(reader.fixed()?) << 64 | u128::from(reader.fixed()?);
        let mut dots = Vec::new();
        for _ in 0..inputs {
            dots.push(match reader.byte()? {
                0 => None,
                1 => Some(Dot::decode(reader)?),
                _ => return Err(DecodeError::Malformed("the dot of an input")),
            });
        }
        Ok(Self {
            dots,
            shown: reader.number_max("inputs that were shown", inputs)?,
            epoch: reader.number()?,
            fuel: reader.number()?,
            node: reader.node()?,
            result,
        })
    }
}
