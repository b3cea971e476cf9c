//! The hash trees of a shard: built by scanning the storage, then updated with each write (Dynamo 4.7).
//!
//! Kept in memory only. A tree that may be wrong is dropped and built anew before it is compared. Reads no
//! storage: it is handed slices, and says where the next one begins.
//!
//! Invariant: a tree that is given out equals one built from what is stored at that moment.

use super::hash_tree::Tree;
use crate::bucket::BucketTable;
use crate::bucket::removed::RemovedBuckets;
use crate::limits::{TREE_AGE_MS_MAX, TREE_QUIET_MS};
use crate::names::{BucketName, Key, Millis};
use crate::replica::fingerprint::TreeUpdate;
use crate::replica::layout::order;
use crate::replica::listing::Slice;
use crate::ring::partition::PartitionId;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

/// The trees of one partition, by number of copies.
#[derive(Debug, Clone)]
struct Plot {
    trees: BTreeMap<u8, Tree>,
    growth: Growth,
    records: u64,
    /// Records of buckets that are in no tree.
    has_strangers: bool,
    /// Of the build, and of the last change of each tree since.
    mark: u64,
    marks: BTreeMap<u8, u64>,
    changed_at: Millis,
}

#[derive(Debug, Clone)]
enum Growth {
    /// All records up to this key are included; none: no record yet.
    Upto(Option<Key>),
    /// Complete since this time.
    Done(Millis),
}

/// All trees of a shard.
#[derive(Debug, Default)]
pub struct HashTrees {
    bucket_ranges: BTreeMap<PartitionId, Plot>,
    /// Buckets that have records but are in no tree, because their number of copies is unknown.
    strangers: BTreeSet<BucketName>,
    /// Removed buckets: they are not compared or waited for.
    removed: Arc<RemovedBuckets>,
    marks: u64,
    empty: Tree,
}

impl HashTrees {
    /// The tree of a partition for one number of copies; none if it has to be built first.
    pub fn tree(&self, partition: PartitionId, n: u8) -> Option<&Tree> {
        let bucket_range = self.bucket_ranges.get(&partition)?;
        match bucket_range.growth {
            Growth::Done(_) => Some(bucket_range.trees.get(&n).unwrap_or(&self.empty)),
            Growth::Upto(_) => None,
        }
    }

    pub fn is_built(&self, partition: PartitionId) -> bool {
        let bucket_range = self.bucket_ranges.get(&partition);
        bucket_range.is_some_and(|bucket_range| matches!(bucket_range.growth, Growth::Done(_)))
    }

    /// Records that a build has scanned.
    pub fn records(&self, partition: PartitionId) -> u64 {
        self.bucket_ranges
            .get(&partition)
            .map_or(0, |bucket_range| bucket_range.records)
    }

    /// Starts building trees that are missing or too old to be trusted.
    pub fn want(&mut self, partition: PartitionId, now: Millis) {
        let too_old = |bucket_range: &Plot| match bucket_range.growth {
            Growth::Done(at) => now.since(at) > TREE_AGE_MS_MAX,
            Growth::Upto(_) => false,
        };
        if self.bucket_ranges.get(&partition).is_some_and(too_old) {
            self.bucket_ranges.remove(&partition);
        }
        self.marks += 1;
        let mark = self.marks;
        self.bucket_ranges.entry(partition).or_insert_with(|| Plot {
            trees: BTreeMap::new(),
            growth: Growth::Upto(None),
            records: 0,
            has_strangers: false,
            mark,
            marks: BTreeMap::new(),
            changed_at: now,
        });
    }

    /// Some partition that is being built, and after which key the next slice begins.
    pub fn next_slice(&self) -> Option<(PartitionId, Option<Key>)> {
        let mut partitions = self.bucket_ranges.keys();
        partitions.find_map(|partition| self.slice_of(*partition))
    }

    /// The same of one partition; none if it is not being built.
    pub fn slice_of(&self, partition: PartitionId) -> Option<(PartitionId, Option<Key>)> {
        match &self.bucket_ranges.get(&partition)?.growth {
            Growth::Upto(key) => Some((partition, key.clone())),
            Growth::Done(_) => None,
        }
    }

    /// The slice that `next_slice` asked for.
    pub fn on_slice(
        &mut self,
        partition: PartitionId,
        slice: &Slice,
        buckets: &BucketTable,
        now: Millis,
    ) {
        let Some(bucket_range) = self.bucket_ranges.get_mut(&partition) else {
            return;
        };
        for (key, fingerprint) in &slice.items {
            match buckets.get(key.bucket()) {
                Some(properties) => {
                    let tree = bucket_range.trees.entry(properties.n).or_default();
                    tree.replace(key, 0, *fingerprint);
                }
                None if self.removed.contains(key.bucket()) => {}
                None => {
                    bucket_range.has_strangers = true;
                    self.strangers.insert(key.bucket().clone());
                }
            }
        }
        bucket_range.records += slice.items.len() as u64;
        bucket_range.growth = match slice.items.last() {
            Some((key, _)) if !slice.is_last => Growth::Upto(Some(key.clone())),
            _ => Growth::Done(now),
        };
    }

    /// Updates the trees as the copies change.
    pub fn note(&mut self, noted: Vec<TreeUpdate>, buckets: &BucketTable, now: Millis) {
        for noted in noted {
            match noted {
                TreeUpdate::Doubtful(partition) => drop(self.bucket_ranges.remove(&partition)),
                TreeUpdate::Changed {
                    partition,
                    key,
                    before,
                    after,
                    ..
                } => self.replace(partition, &key, (before, after), buckets, now),
            }
        }
    }

    fn replace(
        &mut self,
        partition: PartitionId,
        key: &Key,
        (before, after): (u128, u128),
        buckets: &BucketTable,
        now: Millis,
    ) {
        let Some(bucket_range) = self.bucket_ranges.get_mut(&partition) else {
            return;
        };
        bucket_range.changed_at = now;
        if let Some(properties) = buckets.get(key.bucket()) {
            self.marks += 1;
            bucket_range.marks.insert(properties.n, self.marks);
        }
        if !bucket_range.has_passed(key) {
            return; // The build will reach this key.
        }
        match buckets.get(key.bucket()) {
            Some(properties) => {
                let tree = bucket_range.trees.entry(properties.n).or_default();
                tree.replace(key, before, after);
            }
            None if self.removed.contains(key.bucket()) => {}
            None => {
                bucket_range.has_strangers = true;
                self.strangers.insert(key.bucket().clone());
            }
        }
    }

    /// Handles removed buckets: trees that counted or waited for them are invalid.
    pub fn on_removed(&mut self, removed: Arc<RemovedBuckets>) {
        self.removed = removed;
        self.bucket_ranges.clear();
        self.strangers.clear();
    }

    /// Whether a partition has records whose number of copies is unknown.
    pub fn has_strangers(&self, partition: PartitionId) -> bool {
        let bucket_range = self.bucket_ranges.get(&partition);
        bucket_range.is_some_and(|bucket_range| bucket_range.has_strangers)
    }

    /// Handles a change in the number of copies or of retained merges: trees built under the old settings are invalid.
    pub fn on_buckets(&mut self, before: &BucketTable, after: &BucketTable) {
        let moved = after
            .iter()
            .any(|(bucket, properties)| match before.get(bucket) {
                Some(known) => known.n != properties.n || known.retention != properties.retention,
                None => self.strangers.contains(bucket),
            });
        let lost = before.keys().any(|bucket| !after.contains_key(bucket));
        if moved || lost {
            self.bucket_ranges.clear();
            self.strangers.clear();
        }
    }

    /// Changes whenever a record of the tree does, or the tree is built anew.
    pub fn mark(&self, partition: PartitionId, n: u8) -> Option<u64> {
        let bucket_range = self.bucket_ranges.get(&partition)?;
        Some(
            bucket_range
                .marks
                .get(&n)
                .copied()
                .unwrap_or(bucket_range.mark),
        )
    }

    /// What is stored cannot be read: the build is given up.
    pub fn abandon(&mut self, partition: PartitionId) {
        self.bucket_ranges.remove(&partition);
    }

    /// An exchange found no difference in the records where the trees show one. A write in flight explains it, if there was one
    /// lately; otherwise the tree is wrong.
    pub fn doubt(&mut self, partition: PartitionId, now: Millis) {
        let is_quiet = |bucket_range: &Plot| now.since(bucket_range.changed_at) > TREE_QUIET_MS;
        if self.bucket_ranges.get(&partition).is_some_and(is_quiet) {
            self.bucket_ranges.remove(&partition);
        }
    }
}

impl Plot {
    fn has_passed(&self, key: &Key) -> bool {
        match &self.growth {
            Growth::Done(_) => true,
            Growth::Upto(None) => false,
            Growth::Upto(Some(upto)) => order(key) <= order(upto),
        }
    }
}
