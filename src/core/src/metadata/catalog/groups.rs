//! The rows of a catalog in groups, whose hashes show where two catalogs differ.
//!
//! Invariant: the group of a row follows from its subject alone. It is part of the peer protocol.

use super::Catalog;
pub use super::rows::{CHANGE_GROUP, GROUPS, PROGRESS_GROUP};
use crate::metadata::row::Subject;

impl Catalog {
    pub fn row_count(&self) -> usize {
        self.rows.len()
    }

    pub fn group_hash(&self, group: usize) -> u64 {
        self.rows.group_hash(group)
    }

    /// Whether two catalogs differ in nothing but progress rows.
    pub fn is_equal_but_for_progress(&self, other: &Self) -> bool {
        (0..GROUPS).all(|group| {
            group == PROGRESS_GROUP || self.group_hash(group) == other.group_hash(group)
        })
    }

    /// The subject, group and fingerprint of each row in the groups whose bits are set.
    pub fn fingerprints(&self, groups: u64) -> impl Iterator<Item = (&Subject, usize, u64)> {
        self.rows
            .fingerprints()
            .take_while(move |_| groups != 0)
            .filter(move |(_, group, _)| groups & (1 << group) != 0)
    }
}
