//! What running a resolver has shown against it, and what its buckets may still do with it (law 15, `docs/design.md#incidents`).
//!
//! Not in the paper. An incident has a row of its own, so no concurrent edit of a bucket, and no rollback, takes it back. It holds
//! no keys and no values: those stay in the evidence file of the node that reported it.
//!
//! Invariant: an incident only takes privileges away, and never stops a write.

use super::grade::Grade;
use crate::bucket::binding::Binding;
use crate::codec::{DecodeError, Reader, Writer};
use crate::limits::resolving::INCIDENT_TEXT_BYTES_MAX;
use crate::names::{BucketName, Digest, NodeId};
use xxhash_rust::xxh3::xxh3_64;

/// The bindings of a plugin that an incident is about.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum IncidentScope {
    /// Two nodes got different results: the resolver is not called in any bucket.
    Quarantine,
    /// A law was broken under many params: no merge of the resolver is stored.
    AllParams,
    /// A law was broken under the params with this hash: no merge with them is stored.
    Params(u64),
}

/// A broken law, or a failed audit.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Incident {
    /// False after an operator has released the plugin.
    pub is_open: bool,
    /// The grade that is left.
    pub grade: Grade,
    /// What was found, in one sentence.
    pub finding: String,
    /// The node that has the evidence.
    pub node: NodeId,
    /// The file, relative to that node's data folder.
    pub evidence: String,
}

impl IncidentScope {
    pub fn of(binding: &Binding) -> Self {
        Self::Params(xxh3_64(&binding.params))
    }

    pub(super) fn encode(self, writer: &mut Writer) {
        match self {
            Self::Quarantine => writer.byte(0),
            Self::AllParams => writer.byte(1),
            Self::Params(hash) => {
                writer.byte(2);
                writer.fixed(hash);
            }
        }
    }

    pub(super) fn decode(reader: &mut Reader) -> Result<Self, DecodeError> {
        match reader.byte()? {
            0 => Ok(Self::Quarantine),
            1 => Ok(Self::AllParams),
            2 => Ok(Self::Params(reader.fixed()?)),
            _ => Err(DecodeError::Unknown("incident")),
        }
    }
}

impl Incident {
    /// What happened, what follows from it, and the commands that repair it.
    pub fn advice(&self, scope: IncidentScope, bucket: &BucketName, plugin: Digest) -> String {
        let Self {
            finding,
            node,
            evidence,
            ..
        } = self;

        let next = match scope {
            IncidentScope::Quarantine => format!(
                "The resolver is quarantined: gets and puts keep siblings. Repair the faulty node, then run `rejoin plugin release {plugin}`"
            ),
            _ => format!(
                "Its grade fell to {}: gets and puts keep siblings. To undo its merges, run `rejoin plugin activate {bucket} FIXED_PLUGIN`, then `rejoin plugin unmerge {bucket} --from {plugin}`",
                self.grade.number()
            ),
        };
        format!("{finding}. Evidence: {evidence} in the data folder of {node}. {next}")
    }

    pub(super) fn encode(&self, writer: &mut Writer) {
        writer.byte(u8::from(self.is_open) | self.grade.number() << 1);
        writer.node(&self.node);
        for text in [&self.finding, &self.evidence] {
            writer.bytes(&text.as_bytes()[..text.floor_char_boundary(INCIDENT_TEXT_BYTES_MAX)]);
        }
    }

    pub(super) fn decode(reader: &mut Reader) -> Result<Self, DecodeError> {
        let tag = reader.byte()?;
        Ok(Self {
            is_open: tag & 1 != 0,
            grade: Grade::from_number(tag >> 1)
                .ok_or(DecodeError::Malformed("a plugin's grade"))?,
            node: reader.node()?,
            finding: reader.text("a finding", INCIDENT_TEXT_BYTES_MAX)?,
            evidence: reader.text("a file name", INCIDENT_TEXT_BYTES_MAX)?,
        })
    }
}
