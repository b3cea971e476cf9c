//! Finds and completes the open departures of a node's disks in a catalog.
//!
//! Invariant: a departure is only ever completed, never reopened.

use crate::metadata::catalog::Catalog;
use crate::metadata::catalog::remembered::Remembered;
use crate::metadata::departure::{Departure, DiskId};
use crate::metadata::row::Subject;
use crate::names::NodeId;
use crate::ring::member;

/// The open departure of an earlier disk, which a node outside the cluster continues with its current one.
pub fn inherited(catalog: &Catalog, me: &NodeId) -> Option<Departure> {
    let (_, open) = catalog
        .departures_of(me)
        .find(|(_, departure)| !departure.is_complete)?;
    (!catalog.policy().paused && catalog.has_room(Remembered::DepartedDisks, 1))
        .then(|| open.clone())
}

/// Completes the departures of a member's earlier disks. Tombstones are removed again once it has joined, so those disks must not
/// come back (law 9). Returns whether the catalog changed.
pub fn complete_after_joining(catalog: &mut Catalog, me: &NodeId, disk: DiskId) -> bool {
    let Some(change) = catalog.change() else {
        return false;
    };
    let is_member = member::position(&change.members, me).is_some();
    if !is_member || catalog.disk(me) != disk || catalog.departure(me, disk).is_some() {
        return false;
    }
    let version = change.version;
    !complete(catalog, me, |_, departure| departure.version < version).is_empty()
}

/// Completes the chosen open departures of a node, and returns their subjects.
pub fn complete(
    catalog: &mut Catalog,
    node: &NodeId,
    is_chosen: impl Fn(DiskId, &Departure) -> bool,
) -> Vec<Subject> {
    let open: Vec<(DiskId, Departure)> = catalog
        .departures_of(node)
        .filter(|(disk, departure)| !departure.is_complete && is_chosen(*disk, departure))
        .map(|(disk, departure)| (disk, departure.clone()))
        .collect();
    let mut subjects = Vec::new();
    for (disk, mut departure) in open {
        departure.is_complete = true;
        catalog.note_departure(node.clone(), disk, departure);
        subjects.push(Subject::Departure(node.clone(), disk));
    }
    subjects
}
