//! The hash trees and key ranges of one partition, as far as a scan has come (Dynamo 4.7).
//!
//! `hash_trees` decides when they are built, verified and given out.
//!
//! Invariant: a record counts once the scan has passed its key, and not before.

use super::hash_tree::Tree;
use super::key_ranges::KeyRanges;
use crate::bucket::BucketTable;
use crate::bucket::removed::RemovedBuckets;
use crate::names::{BucketName, Key};
use crate::replica::layout::order;
use crate::replica::listing::Slice;
use crate::ring::replicas::Replicas;
use std::collections::{BTreeMap, BTreeSet};

/// The sums of one partition.
#[derive(Debug, Clone, Default)]
pub struct PartitionSums {
    /// By number of copies.
    pub trees: BTreeMap<Replicas, Tree>,
    pub ranges: KeyRanges,
    /// Buckets that have records but are in no tree, because their number of copies is unknown.
    pub unknown_buckets: BTreeSet<BucketName>,
    pub progress: ScanProgress,
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub enum ScanProgress {
    /// All records up to this key are included; none: no record yet.
    Upto(Option<Key>),
    Done,
}

/// Decides in which tree a record counts.
#[derive(Debug, Clone, Copy)]
pub struct KnownBuckets<'a> {
    pub table: &'a BucketTable,
    pub removed: &'a RemovedBuckets,
}

impl PartitionSums {
    /// Counts the next slice of a scan that was bounded by `upto`.
    pub fn add_slice(&mut self, slice: &Slice, upto: Option<&Key>, buckets: KnownBuckets<'_>) {
        for (key, number) in &slice.items {
            self.count(key, (0, *number), buckets);
        }
        self.progress = match slice.continues_after().or(upto) {
            Some(end) => {
                self.ranges.end_at(end.clone());
                ScanProgress::Upto(Some(end.clone()))
            }
            None => ScanProgress::Done,
        };
    }

    /// A record went from one fingerprint to another; 0 is no record.
    pub fn on_change(&mut self, key: &Key, change: (u128, u128), buckets: KnownBuckets<'_>) {
        let has_passed = match &self.progress {
            ScanProgress::Upto(upto) => Some(order(key)) <= upto.as_ref().map(order),
            ScanProgress::Done => true,
        };
        if has_passed {
            self.count(key, change, buckets);
        }
    }

    /// Changes a record in this tree, whatever the settings of its bucket.
    pub fn replace(&mut self, n: Replicas, key: &Key, (before, after): (u128, u128)) {
        self.trees.entry(n).or_default().replace(key, before, after);
        self.ranges.replace(n, key, before, after);
    }

    pub fn has_same_trees(&self, other: &Self) -> bool {
        let empty = Tree::default();
        let mut counts = self.trees.keys().chain(other.trees.keys());
        counts.all(|n| self.trees.get(n).unwrap_or(&empty) == other.trees.get(n).unwrap_or(&empty))
    }

    fn count(&mut self, key: &Key, change: (u128, u128), buckets: KnownBuckets<'_>) {
        if let Some(n) = buckets.n_of(key) {
            self.replace(n, key, change);
        } else if !buckets.removed.contains(key.bucket()) {
            self.unknown_buckets.insert(key.bucket().clone());
        }
    }
}

impl Default for ScanProgress {
    fn default() -> Self {
        Self::Upto(None)
    }
}

impl<'a> KnownBuckets<'a> {
    pub fn new(table: &'a BucketTable, removed: &'a RemovedBuckets) -> Self {
        Self { table, removed }
    }

    /// None if the key's bucket is unknown or removed.
    pub fn n_of(self, key: &Key) -> Option<Replicas> {
        let properties = self.table.get(key.bucket())?;
        (!self.removed.contains(key.bucket())).then(|| properties.replicas())
    }
}
