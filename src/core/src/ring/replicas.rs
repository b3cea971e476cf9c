//! Which of a partition's holders keep a bucket's keys (Dynamo 4.3, 4.6).
//!
//! Invariant: buckets with equal `Replicas` have the same owners, so they share hash trees and transfers.

use crate::codec::{DecodeError, Reader, Writer};
use crate::limits::N_MAX;

/// Every holder of the whole ring, and every holder of the zones.
pub(super) const ALL_SPREAD: Replicas = Replicas::spread(N_MAX);
pub(super) const ALL_PER_ZONE: Replicas = Replicas::per_zone(N_MAX);

/// A choice among the holders of each partition. Both numbers are set only while a bucket moves from one kind to the other.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Default)]
pub struct Replicas {
    /// The first so many of the whole ring: the paper's N.
    pub spread: u8,
    /// The first so many of each zone.
    pub per_zone: u8,
}

impl Replicas {
    pub fn write(self, writer: &mut Writer) {
        writer.raw(&[self.spread, self.per_zone]);
    }

    pub fn read(reader: &mut Reader) -> Result<Self, DecodeError> {
        Ok(Self {
            spread: reader.byte()?,
            per_zone: reader.byte()?,
        })
    }

    pub const fn spread(n: u8) -> Self {
        Self {
            spread: n,
            per_zone: 0,
        }
    }

    pub const fn per_zone(n: u8) -> Self {
        Self {
            spread: 0,
            per_zone: n,
        }
    }

    /// The nodes that either of the two chooses.
    pub fn union(self, other: Self) -> Self {
        Self {
            spread: self.spread.max(other.spread),
            per_zone: self.per_zone.max(other.per_zone),
        }
    }

    /// Each kind by itself.
    pub fn parts(self) -> impl Iterator<Item = Self> {
        [Self::spread(self.spread), Self::per_zone(self.per_zone)]
            .into_iter()
            .filter(|part| *part != Self::default())
    }

    /// Whether a bucket can have these replicas. Those that a peer names may not be valid.
    pub fn is_valid(self) -> bool {
        (1..=N_MAX).contains(&self.spread.max(self.per_zone))
    }
}

impl From<u8> for Replicas {
    fn from(n: u8) -> Self {
        Self::spread(n)
    }
}
