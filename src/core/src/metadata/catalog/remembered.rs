//! What a cluster never forgets: the names of nodes and buckets, and departed disks.

use crate::limits::{BUCKET_NAMES_MAX, DEPARTURES_MAX, NODE_NAMES_MAX};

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

    pub fn limit(self) -> usize {
        match self {
            Self::NodeNames => NODE_NAMES_MAX,
            Self::BucketNames => BUCKET_NAMES_MAX,
            Self::DepartedDisks => DEPARTURES_MAX,
        }
    }
}
