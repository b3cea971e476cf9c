//! The ledger: how far each disk of the cluster had come, as this node remembers it (invariant 9).
//!
//! Only a disk's own node advances its mark, and stores it before any other node hears of it. So a node that is shown a higher
//! mark of its own disk than the one it has knows that the disk went backwards. `membership::rollback` decides what follows.
//!
//! Invariant: within an era a mark never goes down.

use crate::codec::{DecodeError, Reader, Writer};
use crate::limits::disk::LEDGER_DISKS_MAX;
use crate::metadata::departure::DiskId;
use crate::names::NodeId;
use bytes::Bytes;
use std::collections::BTreeMap;

const FORMAT: u8 = 1;

/// How far a disk has come.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub struct Mark {
    /// Grows after the node has attested tombstones. A copy of the disk with a lower count may hold the deleted values.
    pub proofs: u64,
    /// Grows every few seconds while the node stores records.
    pub writes: u64,
}

/// The marks of all disks, the node's own included.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct Ledger {
    /// Grows when an operator accepts a restore. Marks of an earlier era are void.
    era: u64,
    marks: BTreeMap<(NodeId, DiskId), Mark>,
}

/// What another node's ledger shows a disk to have lost.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Setback {
    /// Only writes, which the other replicas can repair.
    Writes,
    /// It is older than a tombstone proof that it took part in.
    Proof,
}

impl Ledger {
    pub fn era(&self) -> u64 {
        self.era
    }

    /// The ledger after an operator has accepted a restore. The time keeps the era above those that a restored disk has forgotten.
    pub fn next_era(&self, now_ms: u64) -> Self {
        Self {
            era: self.era.saturating_add(1).max(now_ms),
            marks: BTreeMap::new(),
        }
    }

    pub fn mark(&self, node: &NodeId, disk: DiskId) -> Mark {
        let mark = self.marks.get(&(node.clone(), disk));
        mark.copied().unwrap_or_default()
    }

    /// The marks of two nodes: all that one needs of the other's ledger to judge its own disk, and to remember the other's.
    pub fn excerpt(&self, nodes: [&NodeId; 2]) -> Self {
        let disks = |node: &NodeId| (node.clone(), DiskId(0))..=(node.clone(), DiskId(u64::MAX));
        let marks = nodes
            .into_iter()
            .flat_map(|node| self.marks.range(disks(node)));
        Self {
            era: self.era,
            marks: marks.map(|(disk, mark)| (disk.clone(), *mark)).collect(),
        }
    }

    /// Raises the mark of a disk.
    pub fn raise(&mut self, node: &NodeId, disk: DiskId, mark: Mark) {
        let key = (node.clone(), disk);
        if self.marks.len() < LEDGER_DISKS_MAX || self.marks.contains_key(&key) {
            let known = self.marks.entry(key).or_default();
            known.proofs = known.proofs.max(mark.proofs);
            known.writes = known.writes.max(mark.writes);
        }
    }

    /// What `other` shows the disk that holds this ledger to have lost.
    pub fn setback(&self, other: &Self, me: &NodeId, disk: DiskId) -> Option<Setback> {
        let remembered = other.marks.get(&(me.clone(), disk))?;
        let own = self.mark(me, disk);
        if (other.era, remembered.proofs) > (self.era, own.proofs) {
            Some(Setback::Proof)
        } else if other.era == self.era && remembered.writes > own.writes {
            Some(Setback::Writes)
        } else {
            None
        }
    }

    /// Takes over the later era and the higher marks of `other`, and forgets the disks that have departed.
    pub fn merge(&mut self, other: &Self, has_departed: impl Fn(&NodeId, DiskId) -> bool) {
        if other.era > self.era {
            self.era = other.era;
            self.marks.clear();
        }
        if other.era == self.era {
            for ((node, disk), mark) in &other.marks {
                self.raise(node, *disk, *mark);
            }
        }
        self.marks
            .retain(|(node, disk), _| !has_departed(node, *disk));
    }

    pub fn size_bytes(&self) -> usize {
        self.marks.len() * 64
    }

    pub fn encode(&self) -> Bytes {
        let mut writer = Writer::default();
        writer.byte(FORMAT);
        writer.number(self.era);
        writer.number(self.marks.len() as u64);
        for ((node, disk), mark) in &self.marks {
            writer.node(node);
            writer.fixed(disk.0);
            writer.number(mark.proofs);
            writer.number(mark.writes);
        }
        writer.finish()
    }

    pub fn decode(bytes: Bytes) -> Result<Self, DecodeError> {
        let mut reader = Reader::new(bytes);
        reader.format(FORMAT)?;
        let era = reader.number()?;
        let mut marks = BTreeMap::new();
        for _ in 0..reader.number_max("disks", LEDGER_DISKS_MAX)? {
            let disk = (reader.node()?, DiskId(reader.fixed()?));
            let mark = Mark {
                proofs: reader.number()?,
                writes: reader.number()?,
            };
            marks.insert(disk, mark);
        }
        reader.finish()?;
        Ok(Self { era, marks })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const DISK: DiskId = DiskId(0x0707_0707_0707_0707);

    fn node() -> NodeId {
        NodeId::new("n1").expect("a good name")
    }

    fn ledger(era: u64, proofs: u64, writes: u64) -> Ledger {
        let marks = BTreeMap::from([((node(), DISK), Mark { proofs, writes })]);
        Ledger { era, marks }
    }

    #[test]
    fn format_1_is_read() {
        let stored =
            Bytes::from_static(b"\x01\x05\x01\x02n1\x07\x07\x07\x07\x07\x07\x07\x07\x02\x09");
        assert_eq!(Ledger::decode(stored.clone()), Ok(ledger(5, 2, 9)));
        assert_eq!(ledger(5, 2, 9).encode(), stored);
    }

    #[test]
    fn only_a_higher_mark_of_the_same_disk_is_a_setback() {
        let own = ledger(1, 2, 9);
        for (remembered, setback) in [
            (ledger(1, 2, 9), None),
            (ledger(1, 1, 3), None),
            (ledger(1, 2, 10), Some(Setback::Writes)),
            (ledger(1, 3, 9), Some(Setback::Proof)),
            (ledger(0, 7, 70), None),
            (ledger(2, 0, 1), Some(Setback::Proof)),
            (own.next_era(0), None),
        ] {
            let found = own.setback(&remembered, &node(), DISK);
            assert_eq!(found, setback, "{remembered:?}");
            assert_eq!(own.setback(&remembered, &node(), DiskId(1)), None);
        }
    }
}
