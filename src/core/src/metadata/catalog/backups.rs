//! The rows of the catalog that a backup needs.
//!
//! Invariant: nothing about members is among them, because a backup is restored into other clusters too.

use super::Catalog;
use crate::metadata::row::{Fact, Subject};

impl Catalog {
    /// The rows of buckets and plugins, with the plugins' authors and incidents.
    pub fn definitions(&self) -> Self {
        let buckets = self
            .buckets()
            .map(|(name, _)| Subject::Bucket(name.clone()));
        let plugins = self
            .plugins()
            .flat_map(|(digest, _)| self.rows_about(digest));
        self.only(&buckets.chain(plugins).collect::<Vec<_>>())
    }

    /// The rows of buckets that were removed and not created again.
    pub fn bucket_removals(&self) -> Self {
        let removals = self
            .rows
            .iter()
            .filter(|(_, row)| matches!(row.fact, Fact::Removed { .. }))
            .map(|(subject, _)| subject.clone());
        self.only(&removals.collect::<Vec<_>>())
    }
}
