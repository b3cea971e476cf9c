//! What a cluster never forgets: the names of nodes and buckets, and departed disks.
//!
//! Invariant: while a member runs an earlier release, the catalog stays within what that release reads.

use super::Catalog;
use crate::limits::{BUCKET_NAMES_MAX, DEPARTURES_MAX, NODE_NAMES_MAX};

/// From this version of the peer protocol on, nodes read catalogs with a long history.
const LONG_HISTORY_SINCE: u32 = 8;
const EARLIER_NAMES_MAX: usize = 4_096;
const EARLIER_DEPARTURES_MAX: usize = 8_192;

/// A kind of row that is kept for the life of the cluster.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Remembered {
    NodeNames,
    BucketNames,
    DepartedDisks,
}

impl Remembered {
    pub const ALL: [Self; 3] = [Self::NodeNames, Self::BucketNames, Self::DepartedDisks];

    pub fn name(self) -> &'static str {
        match self {
            Self::NodeNames => "node_names",
            Self::BucketNames => "bucket_names",
            Self::DepartedDisks => "departed_disks",
        }
    }
}

impl Catalog {
    pub fn remembered(&self, kind: Remembered) -> usize {
        self.rows.remembered(kind)
    }

    pub fn lifetime_limit(&self, kind: Remembered) -> usize {
        match (kind, self.allows_long_history()) {
            (Remembered::NodeNames, true) => NODE_NAMES_MAX,
            (Remembered::BucketNames, true) => BUCKET_NAMES_MAX,
            (Remembered::DepartedDisks, true) => DEPARTURES_MAX,
            (Remembered::DepartedDisks, false) => EARLIER_DEPARTURES_MAX,
            (_, false) => EARLIER_NAMES_MAX,
        }
    }

    /// Whether so many more rows of a kind fit.
    pub fn has_room(&self, kind: Remembered, more: usize) -> bool {
        let wanted = self.remembered(kind) + more;
        wanted <= EARLIER_NAMES_MAX || wanted <= self.lifetime_limit(kind)
    }

    pub(super) fn allows_long_history(&self) -> bool {
        self.change().is_some_and(|change| {
            change.members.iter().all(|member| {
                self.node(&member.id)
                    .is_some_and(|facts| facts.speaks.max >= LONG_HISTORY_SINCE)
            })
        })
    }
}
