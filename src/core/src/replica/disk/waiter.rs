//! The work for which a shard reads its disk.

use crate::names::{NodeId, RequestId};
use crate::ring::partition::PartitionId;

/// One piece of work. What is read for it stays in memory until it has all that it needs.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub enum DiskWaiter {
    /// Requests that wait one behind the other.
    Line(u64),
    /// An open put, until it has stored its version.
    Put(RequestId),
    /// A question of the shell.
    Lookup(u64),
    Hints(NodeId),
    Tree(PartitionId),
    Exchange(u64),
    Proof(PartitionId),
    Shedding,
    Census,
    Sweep,
    Clearing,
    Journals,
    MergeLogs,
    Conflicts,
    Mending,
}

impl DiskWaiter {
    /// Whether it says when it has ended. Other work is done with its reads once it has had all of them, or just stops asking.
    pub(super) fn releases_itself(&self) -> bool {
        matches!(self, Self::Line(_) | Self::Put(_))
    }
}

/// Decides which reads go first, and which are cached.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum ReadClass {
    /// A key that a client reads or writes. Only these enter the cache.
    Client,
    /// Any other single key.
    Key,
    Bulk,
}
