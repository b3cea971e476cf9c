//! The origin by which a client names its cluster, so that an address that leads to another one does no harm.
//!
//! An origin lists disk ids, which are random: the cluster's first disks, by which peers recognise each other too. A cluster
//! records those with its first bucket, and until then the current disks stand in for them.
//!
//! Invariant: a node accepts every origin that it gives out.

use rejoin_core::membership::snapshot::Snapshot;
use rejoin_core::metadata::departure::DiskId;
use rejoin_core::metadata::first_disks::FirstDisks;
use rejoin_core::metadata::row::{Fact, Subject};

/// One disk in common is enough, but a node that has just started may know only some.
const DISKS_MAX: usize = 4;
const SEPARATOR: &str = "-";

/// What a client sends with its requests from now on. Empty if no disk has an id.
pub fn origin(snapshot: &Snapshot) -> String {
    let mut disks: Vec<DiskId> = match first_disks(snapshot) {
        Some(first) => first.iter().map(|(_, disk)| disk).collect(),
        None => current_disks(snapshot).take(DISKS_MAX).collect(),
    };
    disks.truncate(DISKS_MAX);
    let disks: Vec<String> = disks.iter().map(DiskId::to_string).collect();
    disks.join(SEPARATOR)
}

/// Whether a request with this origin is meant for this node's cluster.
pub fn is_own(snapshot: &Snapshot, origin: &str) -> bool {
    let named = || {
        origin
            .split(SEPARATOR)
            .take(DISKS_MAX)
            .filter_map(|digits| u64::from_str_radix(digits, 16).ok())
            .map(DiskId)
    };
    let is_first =
        |disk| first_disks(snapshot).is_some_and(|first| first.iter().any(|(_, own)| own == disk));
    origin.is_empty()
        || named().any(is_first)
        || named().any(|disk| current_disks(snapshot).any(|own| own == disk))
}

fn first_disks(snapshot: &Snapshot) -> Option<&FirstDisks> {
    match snapshot.catalog.fact(&Subject::FirstDisks)? {
        Fact::FirstDisks(disks) => Some(disks),
        _ => None,
    }
}

/// This node's disk, and then those of the members.
fn current_disks(snapshot: &Snapshot) -> impl Iterator<Item = DiskId> {
    let members = snapshot.placement.nodes().iter();
    let others = members
        .map(|node| snapshot.catalog.disk(node))
        .filter(|disk| *disk != snapshot.disk);
    std::iter::once(snapshot.disk)
        .chain(others)
        .filter(|disk| disk.is_unique())
}
