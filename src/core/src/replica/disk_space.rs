//! How much of this node's disk may still be written (Dynamo 4.6: a fallback replaces a node that cannot take a write).
//!
//! Measures nothing: the shell looks at the disk, and tells the shards what it found.
//!
//! Invariant: less space never allows more writes.

use crate::health::{Ailment, Health};

/// Why a repair was refused. Peers recognize the text.
pub const NEARLY_FULL: &str =
    "the disk of this node is nearly full; delete data or free some space";

/// What the shell has measured of the disk.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub struct DiskReport {
    /// What can be written before the disk is nearly full; none without a disk.
    pub spare_bytes: Option<u64>,
    /// How long the running sync has taken so far, or else the last one.
    pub sync_ms: u64,
}

/// Which writes the free disk space allows.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Default)]
pub enum DiskSpace {
    /// Everything.
    #[default]
    Ok,
    /// Deletes, and repairs that add no values.
    Low,
    /// No writes: the engine's next write could run out of space.
    Exhausted,
}

impl DiskSpace {
    /// Whether a client's write is taken, given whether it is a delete.
    pub fn takes(self, is_delete: bool) -> bool {
        match self {
            Self::Ok => true,
            Self::Low => is_delete,
            Self::Exhausted => false,
        }
    }
}

impl From<DiskSpace> for Health {
    fn from(room: DiskSpace) -> Self {
        match room {
            DiskSpace::Ok => Self::default(),
            DiskSpace::Low => Ailment::NearlyFull.into(),
            DiskSpace::Exhausted => Ailment::Full.into(),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn less_room_never_allows_more() {
        let rooms = [DiskSpace::Ok, DiskSpace::Low, DiskSpace::Exhausted];
        assert!(rooms.is_sorted());
        for (more, less) in rooms.iter().zip(&rooms[1..]) {
            for is_delete in [false, true] {
                assert!(more.takes(is_delete) || !less.takes(is_delete));
            }
        }
        assert!(!DiskSpace::Low.takes(false) && DiskSpace::Low.takes(true));
    }
}
