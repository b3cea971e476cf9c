//! Which nodes hold a partition for buckets that keep replicas per zone: a pure function of the members (Dynamo 4.6).
//!
//! Each zone is assigned as if it were a cluster of its own. The zones then take turns, until a partition has `N_MAX` holders.
//!
//! Invariant: a change of one zone's members moves nothing within the others.

use super::assignment::assign;
use super::member::Member;
use super::partition::{PartitionId, Partitions};
use crate::codec::{DecodeError, Reader, Writer};
use crate::limits::{N_MAX, ZONE_BYTES_MAX};
use crate::names::NodeId;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

/// The version of [`ZoneHolders::assign`]. Buckets store it, so a function that chooses other owners needs another number.
pub const ZONE_ASSIGNMENT_VERSION: u8 = 1;

/// The holders of each partition, by rank.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ZoneHolders(Vec<Vec<ZoneHolder>>);

/// A node, and the zone for which it holds a partition. While the node changes zones, that differs between partitions.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub struct ZoneHolder {
    pub node: NodeId,
    pub zone: Arc<str>,
}

/// Where the replicas per zone were when a change was committed.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub enum ZonedBefore {
    /// There were none, so the change moves none.
    #[default]
    Untracked,
    /// Where the earlier members put them, or where the interrupted change left them.
    Derived,
    /// Of an interrupted change whose own parent is no longer kept.
    Listed(Arc<ZoneHolders>),
}

impl ZoneHolders {
    /// `members` are in the order of their names. Those without a zone count as one zone.
    pub fn assign(partitions: Partitions, members: &[Member]) -> Self {
        let mut zones: BTreeMap<&str, Vec<Member>> = BTreeMap::new();
        for member in members {
            zones.entry(&member.zone).or_default().push(Member {
                weight: member.weight,
                ..Member::new(member.id.clone())
            });
        }
        let rings: Vec<_> = zones
            .into_iter()
            .map(|(zone, members)| {
                (
                    Arc::<str>::from(zone),
                    assign(partitions, &members),
                    members,
                )
            })
            .collect();
        Self::gather(partitions, |partition| {
            let index = usize::from(partition.0);
            // The first zone rotates, because the first holder has more to do.
            let holder = |turn: usize| {
                let (zone, owners, members) = &rings[(index + turn) % rings.len()];
                let owner = owners[index].get(turn / rings.len())?;
                Some(ZoneHolder {
                    node: members[usize::from(*owner)].id.clone(),
                    zone: Arc::clone(zone),
                })
            };
            let limit = usize::from(N_MAX);
            (0..limit * rings.len())
                .filter_map(holder)
                .take(limit)
                .collect()
        })
    }

    /// From each partition's own list.
    pub fn gather(partitions: Partitions, list: impl Fn(PartitionId) -> Vec<ZoneHolder>) -> Self {
        Self(partitions.all().map(list).collect())
    }

    /// Empty for a partition beyond the ring.
    pub fn of_partition(&self, partition: PartitionId) -> &[ZoneHolder] {
        self.0
            .get(usize::from(partition.0))
            .map_or(&[], Vec::as_slice)
    }

    /// The first `count` holders of each zone.
    pub fn first(&self, partition: PartitionId, count: u8) -> impl Iterator<Item = &ZoneHolder> {
        let holders = if count == 0 {
            &[]
        } else {
            self.of_partition(partition)
        };
        holders
            .iter()
            .enumerate()
            .filter_map(move |(index, holder)| {
                let ahead = holders[..index]
                    .iter()
                    .filter(|other| other.zone == holder.zone);
                (ahead.count() < usize::from(count)).then_some(holder)
            })
    }

    /// The holders of all partitions, with repetitions.
    pub fn iter(&self) -> impl Iterator<Item = &ZoneHolder> {
        self.0.iter().flatten()
    }

    fn encode(&self, writer: &mut Writer) {
        let table = Vec::from_iter(BTreeSet::from_iter(self.iter()));
        writer.number(table.len() as u64);
        for holder in &table {
            writer.node(&holder.node);
            writer.bytes(holder.zone.as_bytes());
        }
        for holders in &self.0 {
            writer.number(holders.len() as u64);
            for holder in holders {
                writer.number(table.partition_point(|other| *other < holder) as u64);
            }
        }
    }

    fn decode(reader: &mut Reader, partitions: Partitions) -> Result<Self, DecodeError> {
        const MALFORMED: DecodeError = DecodeError::Malformed("the holders of a zone");
        let limit = usize::from(N_MAX);
        let mut table = Vec::new();
        for _ in 0..reader.number_max("holders", limit * usize::from(partitions.count()))? {
            table.push(ZoneHolder {
                node: reader.node()?,
                zone: reader.text("a zone", ZONE_BYTES_MAX)?.into(),
            });
        }
        let mut lists = Vec::new();
        for _ in partitions.all() {
            let mut holders: Vec<ZoneHolder> = Vec::new();
            for _ in 0..reader.number_max("holders", limit)? {
                let holder = table
                    .get(reader.number_max("a holder", table.len())?)
                    .ok_or(MALFORMED)?;
                if holders.iter().any(|other| other.node == holder.node) {
                    return Err(MALFORMED);
                }
                holders.push(holder.clone());
            }
            lists.push(holders);
        }
        let decoded = Self(lists);
        let is_canonical = BTreeSet::from_iter(decoded.iter()).into_iter().eq(&table);
        is_canonical.then_some(decoded).ok_or(MALFORMED)
    }
}

impl ZonedBefore {
    pub fn is_tracked(&self) -> bool {
        *self != Self::Untracked
    }

    pub fn encode(&self, writer: &mut Writer) {
        match self {
            Self::Untracked => writer.byte(0),
            Self::Derived => writer.byte(1),
            Self::Listed(holders) => {
                writer.byte(2);
                holders.encode(writer);
            }
        }
    }

    pub fn decode(reader: &mut Reader, partitions: Partitions) -> Result<Self, DecodeError> {
        match reader.byte()? {
            0 => Ok(Self::Untracked),
            1 => Ok(Self::Derived),
            2 => Ok(Self::Listed(Arc::new(ZoneHolders::decode(
                reader, partitions,
            )?))),
            _ => Err(DecodeError::Malformed("the earlier holders of the zones")),
        }
    }
}
