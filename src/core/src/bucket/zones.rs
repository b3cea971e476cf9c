//! How a bucket uses zones: where its replicas are, and which of them a request waits for (Dynamo 4.6).
//!
//! Invariant: a bucket without these settings keeps its placement and the bytes of its row.

use crate::codec::{DecodeError, Reader, Writer};
use crate::limits::N_MAX;
use crate::names::NodeId;
use crate::ring::member::Member;
use crate::ring::zone_holders::ZONE_ASSIGNMENT_VERSION;
use std::collections::BTreeMap;

/// The zone settings of a bucket.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub struct Zoning {
    /// N counts the replicas in each zone, and R and W are the local quorums.
    pub is_per_zone: bool,
    pub quorum: QuorumScope,
    /// Zones that must acknowledge a write; 0: any.
    pub write_zones: u8,
}

/// Which replicas a request waits for.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub enum QuorumScope {
    /// Those of all zones. With replicas per zone, the default quorum is a majority of them.
    #[default]
    Global,
    /// Those in the zone of the node that was asked.
    Local,
}

/// Why zone settings were refused.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum ZoneError {
    #[error(
        "a local quorum needs replicas in each zone; set replicas_per_zone on the bucket, or use the global quorum"
    )]
    NotPerZone,
    #[error(
        "write_zones is {found}, but the bucket's replicas are in at most {zones} zones; give 0 to {zones}"
    )]
    WriteZones { found: u8, zones: usize },
    #[error(
        "the member {0} has no zone, and every member needs one; set its `zone`, or run `rejoin cluster resize {0} --zone ZONE`"
    )]
    NoZone(NodeId),
    #[error(
        "{per_zone} replicas in each of {zones} zones exceed the limit of {N_MAX} copies; lower replicas_per_zone"
    )]
    TooManyCopies { per_zone: u8, zones: usize },
    #[error("{name} is {found}, but a key has at most {N_MAX} copies; give 1 to {N_MAX}")]
    GlobalQuorum { name: &'static str, found: u8 },
}

impl Zoning {
    pub(super) fn encode(self, writer: &mut Writer) {
        writer.byte(if self.is_per_zone {
            ZONE_ASSIGNMENT_VERSION
        } else {
            0
        });
        writer.byte(u8::from(self.quorum == QuorumScope::Local));
        writer.byte(self.write_zones);
    }

    pub(super) fn decode(reader: &mut Reader) -> Result<Self, DecodeError> {
        Ok(Self {
            is_per_zone: match reader.byte()? {
                0 => false,
                ZONE_ASSIGNMENT_VERSION => true,
                _ => return Err(DecodeError::Unknown("assignment of zones")),
            },
            quorum: match reader.byte()? {
                0 => QuorumScope::Global,
                1 => QuorumScope::Local,
                _ => return Err(DecodeError::Unknown("kind of quorum")),
            },
            write_zones: reader.byte()?,
        })
    }
}

/// Checks that replicas in so many zones can give the acknowledgements that a write asks for.
pub fn check_write_zones(found: u8, zones: usize) -> Result<(), ZoneError> {
    let zones = zones.max(1);
    if usize::from(found) > zones {
        return Err(ZoneError::WriteZones { found, zones });
    }
    Ok(())
}

/// The number of members in each zone.
pub fn zone_sizes(members: &[Member]) -> BTreeMap<&str, usize> {
    let mut sizes = BTreeMap::new();
    for member in members {
        *sizes.entry(member.zone.as_str()).or_default() += 1;
    }
    sizes
}
