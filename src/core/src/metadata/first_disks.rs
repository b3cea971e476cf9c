//! The disks that a cluster's members had when it got its first bucket. They are its identity (`origin`).
//!
//! Invariant: a union encodes to no lesser bytes than its parts.

use super::departure::DiskId;
use crate::codec::{DecodeError, Reader, Writer};
use crate::names::NodeId;
use std::collections::BTreeSet;

/// What one node records. They travel with every exchange of rows.
const RECORDED_MAX: usize = 4;
/// Of all nodes that recorded some before they met.
const UNITED_MAX: usize = 64;

#[derive(Debug, Clone, PartialEq, Eq)]
pub struct FirstDisks(BTreeSet<(DiskId, NodeId)>);

impl FirstDisks {
    /// None if no disk has an id.
    pub fn among(disks: impl Iterator<Item = (DiskId, NodeId)>) -> Option<Self> {
        let disks: BTreeSet<_> = disks
            .filter(|(disk, _)| disk.is_unique())
            .take(RECORDED_MAX)
            .collect();
        (!disks.is_empty()).then_some(Self(disks))
    }

    pub fn iter(&self) -> impl Iterator<Item = (&NodeId, DiskId)> {
        self.0.iter().map(|(disk, node)| (node, *disk))
    }

    pub fn overlaps(&self, other: &Self) -> bool {
        !self.0.is_disjoint(&other.0)
    }

    pub fn unite(&mut self, other: &Self) {
        self.0.extend(other.0.iter().cloned());
        while self.0.len() > UNITED_MAX {
            self.0.pop_first();
        }
    }

    pub fn encode(&self, writer: &mut Writer) {
        writer.number(self.0.len() as u64);
        for (disk, node) in self.0.iter().rev() {
            writer.fixed(disk.0);
            writer.node(node);
        }
    }

    pub fn decode(reader: &mut Reader) -> Result<Self, DecodeError> {
        let count = reader.number_max("first disks", UNITED_MAX)?;
        let disks = (0..count).map(|_| Ok((DiskId(reader.fixed()?), reader.node()?)));
        disks.collect::<Result<_, _>>().map(Self)
    }
}
