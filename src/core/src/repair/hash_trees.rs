//! The hash trees of a shard: built by scanning the storage, then updated with each write (Dynamo 4.7).
//!
//! Kept in memory, and over a clean stop. A tree that may be wrong is dropped and built anew before it is compared. Reads no
//! storage: it is handed slices, and says where the next one begins.
//!
//! Invariant: a tree that is given out equals one built from what is stored at that moment.

use super::hash_tree::Tree;
use super::key_ranges::KeyRanges;
use crate::bucket::BucketTable;
use crate::bucket::removed::RemovedBuckets;
use crate::codec::{DecodeError, Reader, Writer};
use crate::limits::{SLICE_ITEMS_MAX, TREE_AGE_MS_MAX, TREE_QUIET_MS, TREE_RANGES_MIN};
use crate::names::{BucketName, Key, Millis};
use crate::replica::fingerprint::TreeUpdate;
use crate::replica::layout::order;
use crate::replica::listing::Slice;
use crate::ring::partition::PartitionId;
use crate::ring::replicas::Replicas;
use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;
use std::sync::Arc;

/// The trees of one partition, by number of copies.
#[derive(Debug, Clone)]
struct PartitionTrees {
    trees: BTreeMap<Replicas, Tree>,
    ranges: KeyRanges,
    progress: BuildProgress,
    /// Records that the build has scanned.
    records: u64,
    /// Records of buckets that are in no tree.
    has_unknown_buckets: bool,
    /// Removed buckets whose records count until they are cleared, each in this tree. No tree is given out meanwhile.
    clearing: BTreeMap<BucketName, Replicas>,
    /// Of the build, and of the last change of each tree since.
    mark: u64,
    marks: BTreeMap<Replicas, u64>,
    changed_at: Millis,
}

#[derive(Debug, Clone)]
enum BuildProgress {
    /// All records up to this key are included; none: no record yet.
    Upto(Option<Key>),
    /// Complete, and trusted until this time.
    Done(Millis),
}

/// The trees of a partition as an earlier process left them.
#[derive(Debug)]
pub struct SavedTrees {
    partition: PartitionId,
    trusted_ms: u64,
    records: u64,
    trees: BTreeMap<Replicas, Tree>,
    ranges: KeyRanges,
}

impl SavedTrees {
    pub fn read(reader: &mut Reader) -> Result<Self, DecodeError> {
        Ok(Self {
            partition: PartitionId(reader.number_max("a partition", usize::from(u16::MAX))? as u16),
            trusted_ms: reader.number_max("a tree's lifetime", TREE_AGE_MS_MAX as usize)? as u64,
            records: reader.number()?,
            trees: reader.list(|reader| Ok((Replicas::read(reader)?, Tree::read(reader)?)))?,
            ranges: KeyRanges::read(reader)?,
        })
    }
}

/// All trees of a shard.
#[derive(Debug, Default)]
pub struct HashTrees {
    partitions: BTreeMap<PartitionId, PartitionTrees>,
    /// Has every partition that is being built, so that each turn of the shard need not search for one.
    building: BTreeSet<PartitionId>,
    /// Buckets that have records but are in no tree, because their number of copies is unknown.
    unknown_buckets: BTreeSet<BucketName>,
    /// Removed buckets: they are not compared or waited for.
    removed: Arc<RemovedBuckets>,
    marks: u64,
    empty: Tree,
}

impl HashTrees {
    /// The tree of a partition for one number of copies; none if it has to be built first.
    pub fn tree(&self, partition: PartitionId, n: Replicas) -> Option<&Tree> {
        let entry = self.partitions.get(&partition)?;
        entry
            .is_built()
            .then(|| entry.trees.get(&n).unwrap_or(&self.empty))
    }

    /// The key ranges of a partition; none if its trees have to be built first.
    pub fn ranges(&self, partition: PartitionId) -> Option<&KeyRanges> {
        let entry = self.partitions.get(&partition)?;
        self.is_built(partition).then_some(&entry.ranges)
    }

    pub fn is_built(&self, partition: PartitionId) -> bool {
        let entry = self.partitions.get(&partition);
        entry.is_some_and(PartitionTrees::is_built)
    }

    /// Records that were scanned for this partition and those that are built before it. A peer waits while the number grows.
    pub fn records(&self, partition: PartitionId) -> u64 {
        self.partitions
            .range(..=partition)
            .map(|(_, entry)| entry.records)
            .sum()
    }

    /// Drops trees that are too old to be trusted, or whose partition has outgrown its key ranges by half. Nor does anybody wait
    /// for a removed bucket to be cleared, which can take hours.
    pub fn drop_if_stale(&mut self, partition: PartitionId, now: Millis) {
        let is_stale = |entry: &PartitionTrees| {
            let BuildProgress::Done(until) = entry.progress else {
                return false;
            };
            let records: u64 = entry.trees.values().map(Tree::records).sum();
            let room = (entry.records / 2).max((TREE_RANGES_MIN * SLICE_ITEMS_MAX) as u64);
            now > until || records > entry.records + room || !entry.clearing.is_empty()
        };
        if self.partitions.get(&partition).is_some_and(is_stale) {
            self.partitions.remove(&partition);
        }
    }

    /// Starts building trees that are missing or stale.
    pub fn want(&mut self, partition: PartitionId, now: Millis) {
        self.drop_if_stale(partition, now);
        if !self.is_built(partition) {
            self.building.insert(partition);
        }
        self.marks += 1;
        let mark = self.marks;
        self.partitions
            .entry(partition)
            .or_insert_with(|| PartitionTrees {
                trees: BTreeMap::new(),
                ranges: KeyRanges::default(),
                progress: BuildProgress::Upto(None),
                records: 0,
                has_unknown_buckets: false,
                clearing: BTreeMap::new(),
                mark,
                marks: BTreeMap::new(),
                changed_at: now,
            });
    }

    /// Some partition that is being built, and after which key the next slice begins.
    pub fn next_slice(&self) -> Option<(PartitionId, Option<Key>)> {
        self.building
            .iter()
            .find_map(|partition| self.slice_of(*partition))
    }

    /// The same of one partition; none if it is not being built.
    pub fn slice_of(&self, partition: PartitionId) -> Option<(PartitionId, Option<Key>)> {
        match &self.partitions.get(&partition)?.progress {
            BuildProgress::Upto(key) => Some((partition, key.clone())),
            BuildProgress::Done(_) => None,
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
        let Some(entry) = self.partitions.get_mut(&partition) else {
            return;
        };
        entry.progress = match slice.items.last() {
            Some((key, _)) if !slice.is_last => {
                entry.ranges.end_at(key.clone());
                BuildProgress::Upto(Some(key.clone()))
            }
            _ => {
                self.building.remove(&partition);
                BuildProgress::Done(next_rebuild(partition, now))
            }
        };
        for (key, fingerprint) in &slice.items {
            match buckets.get(key.bucket()) {
                _ if self.removed.contains(key.bucket()) => {}
                Some(properties) => entry.replace(properties.replicas(), key, 0, *fingerprint),
                None => {
                    entry.has_unknown_buckets = true;
                    self.unknown_buckets.insert(key.bucket().clone());
                }
            }
        }
        entry.records += slice.items.len() as u64;
    }

    /// Updates the trees as the copies change.
    pub fn note(&mut self, noted: Vec<TreeUpdate>, buckets: &BucketTable, now: Millis) {
        for noted in noted {
            match noted {
                TreeUpdate::Doubtful(partition) => drop(self.partitions.remove(&partition)),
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
        let Some(entry) = self.partitions.get_mut(&partition) else {
            return;
        };
        entry.changed_at = now;
        if let Some(properties) = buckets.get(key.bucket()) {
            self.marks += 1;
            entry.marks.insert(properties.replicas(), self.marks);
        }
        if !entry.has_passed(key) {
            return; // The build will reach this key.
        }
        if let Some(&n) = entry.clearing.get(key.bucket()) {
            return entry.replace(n, key, before, after);
        }
        match buckets.get(key.bucket()) {
            _ if self.removed.contains(key.bucket()) => {}
            Some(properties) => entry.replace(properties.replicas(), key, before, after),
            None => {
                entry.has_unknown_buckets = true;
                self.unknown_buckets.insert(key.bucket().clone());
            }
        }
    }

    /// Handles removed buckets. Their records leave the trees as they are cleared, so the other buckets need not be read again.
    pub fn on_removed(&mut self, removed: Arc<RemovedBuckets>, buckets: &BucketTable) {
        let clearing = buckets
            .iter()
            .filter(|(bucket, _)| removed.contains(bucket) && !self.removed.contains(bucket))
            .map(|(bucket, properties)| (bucket.clone(), properties.replicas()));
        let clearing = Vec::from_iter(clearing);
        self.removed = removed;
        self.unknown_buckets.clear();
        self.partitions.retain(|_, entry| {
            matches!(entry.progress, BuildProgress::Done(_)) && !entry.has_unknown_buckets
        });
        self.marks += 1;
        for entry in self.partitions.values_mut() {
            entry.clearing.extend(clearing.iter().cloned());
            entry.mark = self.marks;
            entry.marks.clear();
        }
    }

    /// These partitions have no record of a removed bucket any more, and `note` has seen them all go.
    pub fn on_cleared(&mut self, partitions: Range<PartitionId>) {
        for (_, entry) in self.partitions.range_mut(partitions) {
            entry.clearing.clear();
        }
    }

    /// Whether a partition has records whose number of copies is unknown.
    pub fn has_unknown_buckets(&self, partition: PartitionId) -> bool {
        let entry = self.partitions.get(&partition);
        entry.is_some_and(|entry| entry.has_unknown_buckets)
    }

    /// Handles a change in the number of copies or of retained merges: trees built under the old settings are invalid.
    pub fn on_buckets(&mut self, before: &BucketTable, after: &BucketTable) {
        let moved = after
            .iter()
            .any(|(bucket, properties)| match before.get(bucket) {
                Some(known) => {
                    known.replicas() != properties.replicas()
                        || known.retention != properties.retention
                }
                None => self.unknown_buckets.contains(bucket),
            });
        let lost = before
            .keys()
            .any(|bucket| !after.contains_key(bucket) && !self.removed.contains(bucket));
        if moved || lost {
            self.partitions.clear();
            self.unknown_buckets.clear();
        }
    }

    /// Changes whenever a record of the tree does, or the tree is built anew.
    pub fn mark(&self, partition: PartitionId, n: Replicas) -> Option<u64> {
        let entry = self.partitions.get(&partition)?;
        Some(entry.marks.get(&n).copied().unwrap_or(entry.mark))
    }

    /// Writes the trees that cover their whole partition, as a list of [`SavedTrees`].
    pub fn write(&self, writer: &mut Writer, now: Millis) {
        let whole = self
            .partitions
            .iter()
            .filter_map(|(partition, entry)| match entry.progress {
                BuildProgress::Done(until) if entry.is_built() && !entry.has_unknown_buckets => {
                    Some((partition, until, entry))
                }
                _ => None,
            });
        writer.list(
            Vec::from_iter(whole).into_iter(),
            |writer, (partition, until, entry)| {
                writer.number(partition.0.into());
                writer.number(until.since(now));
                writer.number(entry.records);
                writer.list(entry.trees.iter(), |writer, (n, tree)| {
                    n.write(writer);
                    tree.write(writer);
                });
                entry.ranges.write(writer);
            },
        );
    }

    /// Takes over trees of unchanged records, unless their rebuild fell due while the node was stopped.
    pub fn restore(&mut self, saved: SavedTrees, now: Millis, stopped_ms: u64) {
        if saved.trusted_ms <= stopped_ms {
            return;
        }
        self.marks += 1;
        let entry = PartitionTrees {
            trees: saved.trees,
            ranges: saved.ranges,
            progress: BuildProgress::Done(now.after(saved.trusted_ms - stopped_ms)),
            records: saved.records,
            has_unknown_buckets: false,
            clearing: BTreeMap::new(),
            mark: self.marks,
            marks: BTreeMap::new(),
            changed_at: now,
        };
        self.partitions.insert(saved.partition, entry);
    }

    /// What is stored cannot be read: the build is given up.
    pub fn abandon(&mut self, partition: PartitionId) {
        self.partitions.remove(&partition);
    }

    /// An exchange found no difference in the records where the trees show one. A write in flight explains it, if there was one
    /// lately; otherwise the tree is wrong.
    pub fn doubt(&mut self, partition: PartitionId, now: Millis) {
        let is_quiet = |entry: &PartitionTrees| now.since(entry.changed_at) > TREE_QUIET_MS;
        if self.partitions.get(&partition).is_some_and(is_quiet) {
            self.partitions.remove(&partition);
        }
    }
}

/// Each partition has its own time of the day. Reversed bits spread any number of partitions evenly.
fn next_rebuild(partition: PartitionId, now: Millis) -> Millis {
    let phase_ms = (u64::from(partition.0.reverse_bits()) * TREE_AGE_MS_MAX) >> u16::BITS;
    now.after(TREE_AGE_MS_MAX - (now.0 + phase_ms) % TREE_AGE_MS_MAX)
}

impl PartitionTrees {
    fn is_built(&self) -> bool {
        matches!(self.progress, BuildProgress::Done(_)) && self.clearing.is_empty()
    }

    fn replace(&mut self, n: Replicas, key: &Key, before: u128, after: u128) {
        self.trees.entry(n).or_default().replace(key, before, after);
        self.ranges.replace(n, key, before, after);
    }

    fn has_passed(&self, key: &Key) -> bool {
        match &self.progress {
            BuildProgress::Done(_) => true,
            BuildProgress::Upto(None) => false,
            BuildProgress::Upto(Some(upto)) => order(key) <= order(upto),
        }
    }
}
