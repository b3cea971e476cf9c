//! A set of partitions, with which a node reports the ones that it has finished.
//!
//! Invariant: it names no partition beyond the ring's number, so two equal sets have equal bytes.

use super::partition::{PartitionId, Partitions};
use crate::codec::{DecodeError, Reader, Writer};
use crate::limits::PARTITIONS_MAX;
use std::sync::Arc;

/// One bit for each partition.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct PartitionSet {
    /// Shared, because every placement has a copy of every node's sets.
    bits: Arc<[u8]>,
}

impl PartitionSet {
    /// No partition of a ring of this size.
    pub fn none(partitions: Partitions) -> Self {
        let bits = usize::from(partitions.count()).div_ceil(8);
        Self {
            bits: vec![0; bits].into(),
        }
    }

    /// Whether it is of a ring of this size. One that came from outside may not be.
    pub fn fits(&self, partitions: Partitions) -> bool {
        self.bits.len() == usize::from(partitions.count()).div_ceil(8)
    }

    pub fn contains(&self, partition: PartitionId) -> bool {
        let (byte, bit) = place(partition);
        self.bits.get(byte).is_some_and(|bits| bits & bit != 0)
    }

    /// False: it was there already.
    pub fn insert(&mut self, partition: PartitionId) -> bool {
        let (byte, bit) = place(partition);
        let bits = &mut Arc::make_mut(&mut self.bits)[byte];
        let is_new = *bits & bit == 0;
        *bits |= bit;
        is_new
    }

    /// Adds the partitions of another set, ignoring those beyond this set's size.
    pub fn unite(&mut self, other: &Self) {
        for (index, theirs) in other.used_bytes() {
            if self.bits.get(index).is_some_and(|mine| theirs & !mine != 0) {
                Arc::make_mut(&mut self.bits)[index] |= theirs;
            }
        }
    }

    pub fn len(&self) -> usize {
        let ones = self.bits.iter().map(|bits| bits.count_ones() as usize);
        ones.sum()
    }

    pub fn is_empty(&self) -> bool {
        self.bits.iter().all(|bits| *bits == 0)
    }

    pub fn encode(&self, writer: &mut Writer) {
        writer.bytes(&self.bits);
    }

    pub fn decode(reader: &mut Reader) -> Result<Self, DecodeError> {
        let limit = usize::from(PARTITIONS_MAX).div_ceil(8);
        let bits = reader.bytes("a set of partitions", limit)?[..].into();
        Ok(Self { bits })
    }

    /// Writes only the bytes that have a partition, each after its distance from the last.
    pub fn encode_sparse(&self, writer: &mut Writer) {
        let mut end = 0;
        for (index, bits) in self.used_bytes() {
            writer.number((index + 1 - end) as u64);
            writer.byte(bits);
            end = index + 1;
        }
        writer.number(0);
    }

    pub fn decode_sparse(reader: &mut Reader, partitions: Partitions) -> Result<Self, DecodeError> {
        let mut set = Self::none(partitions);
        let bits = Arc::make_mut(&mut set.bits);
        let mut end = 0;
        while let distance @ 1.. = reader.number_max("a partition", bits.len() - end)? {
            end += distance;
            bits[end - 1] = reader.byte()?;
        }
        Ok(set)
    }

    /// The bytes that are not zero, with their indexes. Most are zero, so they are skipped in blocks.
    fn used_bytes(&self) -> impl Iterator<Item = (usize, u8)> {
        const EMPTY: [u8; 32] = [0; 32];
        self.bits
            .chunks(EMPTY.len())
            .enumerate()
            .filter(|(_, block)| **block != EMPTY)
            .flat_map(|(index, block)| (index * EMPTY.len()..).zip(block.iter().copied()))
            .filter(|(_, bits)| *bits != 0)
    }
}

fn place(partition: PartitionId) -> (usize, u8) {
    (usize::from(partition.0 / 8), 1 << (partition.0 % 8))
}
