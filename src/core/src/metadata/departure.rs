//! Which disks have left the cluster: a node that left, was removed or was replaced is known by the disk that it had (4.8.1).
//!
//! Tombstones are removed once all members have attested them (law 9). A disk that took no part in that may hold what was
//! deleted, so it must not bring anything in, whatever its node is called and whatever certificate it shows. The catalog lists
//! those disks (`catalog::departures`).
//!
//! Invariant: a departure that is complete stays so.

use crate::codec::{DecodeError, Reader, Writer};
use crate::limits::CHANGE_TEXT_BYTES_MAX;
use std::fmt;

/// Identifies the content of a data folder: chosen at random when the folder is created, and again when an empty one starts over.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Default)]
pub struct DiskId(pub u64);

impl DiskId {
    /// Of every node that keeps its data in memory.
    pub const VOLATILE: Self = Self(1);

    /// Whether it identifies a folder. Those of the earliest nodes have no id.
    pub fn is_unique(self) -> bool {
        self > Self::VOLATILE
    }
}

impl fmt::Display for DiskId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{:016x}", self.0)
    }
}

/// How a disk left the cluster.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Departure {
    /// It has handed over everything, or was given up; until then its messages are accepted, and no tombstone is removed.
    pub is_complete: bool,
    /// The change by which its node left.
    pub version: u64,
    /// Wall clock of the node that committed it, milliseconds since 1970; for display.
    pub at_ms: u64,
    /// A description of the change.
    pub what: String,
}

impl fmt::Display for Departure {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self.version {
            0 => f.write_str("the loss of its data folder")?,
            version => write!(f, "change {version}")?,
        }
        write!(f, " ({})", self.what)
    }
}

impl Departure {
    pub fn encode(&self, writer: &mut Writer) {
        writer.byte(u8::from(self.is_complete));
        writer.number(self.version);
        writer.number(self.at_ms);
        writer.bytes(self.what.as_bytes());
    }

    pub fn decode(reader: &mut Reader) -> Result<Self, DecodeError> {
        Ok(Self {
            is_complete: match reader.byte()? {
                0 => false,
                1 => true,
                _ => return Err(DecodeError::Malformed("a flag")),
            },
            version: reader.number()?,
            at_ms: reader.number()?,
            what: reader.text("a change", CHANGE_TEXT_BYTES_MAX)?,
        })
    }
}
