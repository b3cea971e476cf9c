//! What a new, emptied or restored disk still lacks (invariant 17).
//!
//! Its node keeps this in a row of the catalog, so it is durable and every member sees it. A node without a row is whole.
//!
//! Invariant: within one refill, a partition never goes missing again.

use super::partition::{PartitionId, Partitions};
use super::partition_set::PartitionSet;
use super::replicas::Replicas;
use crate::codec::{DecodeError, Reader, Writer};
use crate::limits::N_MAX;
use std::collections::BTreeMap;

/// How much a node has of a partition, from best to worst.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Default)]
pub enum Holding {
    #[default]
    Whole,
    /// It lacks only what other owners may have.
    Behind,
    /// It may have lost keys that no other owner has.
    Emptied,
}

/// Why a disk is refilled.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum RefillCause {
    /// The node started after buckets were created, or keeps its data in memory.
    Late,
    /// The disk replaces another one, or went backwards. Only a whole replica can fill it.
    Loss,
    /// An operator has agreed to go on with whatever the owners still have.
    AcceptedLoss,
}

/// The latest refill of a node.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Refill {
    /// Chosen at random, so that no progress counts for a later refill.
    pub id: u64,
    /// The id of the data folder.
    pub disk: u64,
    pub cause: RefillCause,
    /// It is over, and the node has also taken from the owners that were away, and has been in touch with all other nodes. Until
    /// then, what it lost may be only on one of them.
    pub is_closed: bool,
    /// None once the refill is over.
    pending: Option<PartitionSet>,
    /// Pending partitions that are whole for the buckets with these replicas.
    filled: BTreeMap<Replicas, PartitionSet>,
}

/// A shard's report that it has a partition on its disk, for the buckets with these replicas.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub struct Refilled {
    pub id: u64,
    pub partition: PartitionId,
    pub n: Replicas,
    /// No owner was left out.
    pub is_complete: bool,
}

impl Refill {
    /// A refill with nothing to do.
    pub fn finished(id: u64, disk: u64, cause: RefillCause) -> Self {
        Self {
            id,
            disk,
            cause,
            is_closed: true,
            pending: None,
            filled: BTreeMap::new(),
        }
    }

    /// The same disk with every partition missing.
    pub fn begun(self, partitions: Partitions) -> Self {
        Self {
            is_closed: false,
            pending: set_of(partitions, |_| true),
            filled: BTreeMap::new(),
            ..self
        }
    }

    pub fn is_over(&self) -> bool {
        self.pending.is_none()
    }

    pub fn holding(&self, partition: PartitionId, n: Replicas) -> Holding {
        let is_in = |set: Option<&PartitionSet>| set.is_some_and(|set| set.contains(partition));
        if !is_in(self.pending.as_ref()) || is_in(self.filled.get(&n)) {
            Holding::Whole
        } else if self.cause == RefillCause::Loss {
            Holding::Emptied
        } else {
            Holding::Behind
        }
    }

    /// Whether it is of a ring of this size. One that came from outside may not be.
    pub fn fits(&self, partitions: Partitions) -> bool {
        self.pending
            .iter()
            .chain(self.filled.values())
            .all(|set| set.fits(partitions))
    }

    pub fn fill(&mut self, partitions: Partitions, partition: PartitionId, n: Replicas) {
        if self.holding(partition, n) != Holding::Whole && self.fits(partitions) {
            self.filled
                .entry(n)
                .or_insert_with(|| PartitionSet::none(partitions))
                .insert(partition);
        }
    }

    /// Makes all other partitions whole, also for buckets that are created later.
    pub fn retain(&mut self, partitions: Partitions, is_missing: impl Fn(PartitionId) -> bool) {
        let narrowed = |set: &PartitionSet| {
            set_of(partitions, |partition| {
                set.contains(partition) && is_missing(partition)
            })
        };
        self.pending = self.pending.as_ref().and_then(narrowed);
        self.filled = self
            .filled
            .iter()
            .filter_map(|(n, set)| Some((*n, narrowed(set)?)))
            .collect();
    }

    pub fn encode(&self, writer: &mut Writer) {
        writer.fixed(self.id);
        writer.fixed(self.disk);
        writer.byte(match self.cause {
            RefillCause::Late => 0,
            RefillCause::Loss => 1,
            RefillCause::AcceptedLoss => 2,
        });
        writer.byte(u8::from(self.is_closed));
        writer.byte(u8::from(self.pending.is_some()));
        if let Some(pending) = &self.pending {
            pending.encode(writer);
            writer.number(self.filled.len() as u64);
            for (n, set) in &self.filled {
                writer.raw(&[n.spread, n.per_zone]);
                set.encode(writer);
            }
        }
    }

    pub fn decode(reader: &mut Reader) -> Result<Self, DecodeError> {
        let id = reader.fixed()?;
        let disk = reader.fixed()?;
        let cause = match reader.byte()? {
            0 => RefillCause::Late,
            1 => RefillCause::Loss,
            2 => RefillCause::AcceptedLoss,
            _ => return Err(DecodeError::Unknown("cause of a refill")),
        };
        let mut refill = Self::finished(id, disk, cause);
        refill.is_closed = reader.number_max("a flag", 1)? == 1;
        if reader.number_max("a flag", 1)? == 1 {
            refill.pending = Some(PartitionSet::decode(reader)?);
            for _ in 0..reader.number_max("kinds of replicas", usize::from(N_MAX + 1).pow(2))? {
                let n = Replicas {
                    spread: reader.byte()?,
                    per_zone: reader.byte()?,
                };
                if !n.is_valid() {
                    return Err(DecodeError::Malformed("the replicas of a refill"));
                }
                refill.filled.insert(n, PartitionSet::decode(reader)?);
            }
        }
        Ok(refill)
    }
}

/// None in place of an empty set.
fn set_of(partitions: Partitions, is_in: impl Fn(PartitionId) -> bool) -> Option<PartitionSet> {
    let mut set = PartitionSet::none(partitions);
    for partition in partitions.all().filter(|partition| is_in(*partition)) {
        set.insert(partition);
    }
    (!set.is_empty()).then_some(set)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn stored_form_stays_as_it_is() {
        let partitions = Partitions::new(8).expect("in bounds");
        let mut refill = Refill::finished(1, 2, RefillCause::Loss).begun(partitions);
        refill.fill(partitions, PartitionId(1), Replicas::spread(3));
        refill.retain(partitions, |partition| partition.0 < 3);
        let golden = [
            &1u64.to_be_bytes()[..],
            &2u64.to_be_bytes(),
            &[1, 0, 1, 1, 0b111, 1, 3, 0, 1, 0b10],
        ]
        .concat();
        let mut writer = Writer::default();
        refill.encode(&mut writer);
        assert_eq!(writer.finish(), golden);
        assert_eq!(Refill::decode(&mut Reader::new(golden.into())), Ok(refill));
    }
}
