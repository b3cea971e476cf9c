//! The hash trees of a shard: built by scanning the storage, then updated with each write (Dynamo 4.7).
//!
//! A tree that may be wrong is dropped and built anew before it is compared. The others serve while the scrub verifies them. A
//! bucket that changes its settings, or is removed, is recounted on its own. Reads no storage: it is handed slices, and says where
//! the next one begins.
//!
//! Invariant: a tree that is given out equals one built from what is stored at that moment.

use super::hash_tree::Tree;
use super::key_ranges::{KeyRanges, KeySpan};
use super::partition_sums::{KnownBuckets, PartitionSums, ScanProgress};
use crate::bucket::removed::RemovedBuckets;
use crate::bucket::{BucketTable, Properties};
use crate::codec::{DecodeError, Reader, Writer};
use crate::limits::{SCRUB_INTERVAL_MS, TREE_QUIET_MS};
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
    sums: PartitionSums,
    /// Records that the build and the recounts have scanned.
    records: u64,
    /// No tree is given out until these are done.
    recounts: BTreeMap<BucketName, Recount>,
    /// What the scrub has found so far.
    verified: Option<PartitionSums>,
    /// The ends of key ranges among it.
    ends_found: usize,
    /// Of the build, and of the last change of each tree since.
    mark: u64,
    marks: BTreeMap<Replicas, u64>,
    changed_at: Millis,
}

/// A bucket whose records after `after` still count under its former settings.
#[derive(Debug, Clone)]
struct Recount {
    /// Their tree; none if the bucket was unknown.
    from: Option<Replicas>,
    after: Option<Key>,
}

/// How far the verification of a partition's trees has come.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Verification {
    /// It continues after this key.
    Upto(Key),
    /// The trees match the records.
    Sound,
    /// They did not, and were replaced.
    Corrected,
    /// There are no trees, or they were dropped or recounted meanwhile.
    Skipped,
}

/// The trees of a partition as an earlier process left them.
#[derive(Debug)]
pub struct SavedTrees {
    partition: PartitionId,
    records: u64,
    trees: BTreeMap<Replicas, Tree>,
    ranges: KeyRanges,
}

impl SavedTrees {
    pub fn read(reader: &mut Reader) -> Result<Self, DecodeError> {
        let partition =
            PartitionId(reader.number_max("a partition", usize::from(u16::MAX))? as u16);
        let _lifetime_ms = reader.number()?;
        let records = reader.number()?;
        let trees: BTreeMap<Replicas, Tree> =
            reader.list(|reader| Ok((Replicas::read(reader)?, Tree::read(reader)?)))?;
        let ranges = KeyRanges::read(reader, &trees)?;
        Ok(Self {
            partition,
            records,
            trees,
            ranges,
        })
    }
}

/// All trees of a shard.
#[derive(Debug, Default)]
pub struct HashTrees {
    partitions: BTreeMap<PartitionId, PartitionTrees>,
    /// Has every partition that is being built or recounted, so that each turn of the shard need not search for one.
    building: BTreeSet<PartitionId>,
    /// Likewise, those whose key ranges are being split.
    splitting: BTreeSet<PartitionId>,
    /// Removed buckets: they are not compared or waited for.
    removed: Arc<RemovedBuckets>,
    marks: u64,
    empty: Tree,
}

impl HashTrees {
    /// The tree of a partition for one number of copies; none if it has to be built first.
    pub fn tree(&self, partition: PartitionId, n: Replicas) -> Option<&Tree> {
        let trees = &self.built(partition)?.sums.trees;
        Some(trees.get(&n).unwrap_or(&self.empty))
    }

    /// The key ranges of a partition; none if its trees have to be built first.
    pub fn ranges(&self, partition: PartitionId) -> Option<&KeyRanges> {
        Some(&self.built(partition)?.sums.ranges)
    }

    pub fn is_built(&self, partition: PartitionId) -> bool {
        self.built(partition).is_some()
    }

    fn built(&self, partition: PartitionId) -> Option<&PartitionTrees> {
        let entry = self.partitions.get(&partition);
        entry.filter(|entry| entry.is_built())
    }

    /// Records that were scanned for this partition and those that are built before it. A peer waits while the number grows.
    pub fn records(&self, partition: PartitionId) -> u64 {
        self.partitions
            .range(..=partition)
            .map(|(_, entry)| entry.records)
            .sum()
    }

    /// Starts building trees that are missing, or recounting their buckets.
    pub fn want(&mut self, partition: PartitionId, now: Millis) {
        self.split_if_grown(partition);
        if !self.is_built(partition) {
            self.building.insert(partition);
        }
        self.marks += 1;
        let mark = self.marks;
        self.partitions
            .entry(partition)
            .or_insert_with(|| PartitionTrees::new(PartitionSums::default(), mark, now));
    }

    /// Some partition that is being built or recounted, and after which key the next slice begins.
    pub fn next_slice(&self) -> Option<(PartitionId, Option<Key>)> {
        self.building
            .iter()
            .find_map(|partition| self.slice_of(*partition))
    }

    /// The same of one partition; none if it is not being built or recounted.
    pub fn slice_of(&self, partition: PartitionId) -> Option<(PartitionId, Option<Key>)> {
        let entry = self.partitions.get(self.building.get(&partition)?)?;
        let after = match &entry.sums.progress {
            ScanProgress::Upto(after) => after,
            ScanProgress::Done => &entry.recounts.values().next()?.after,
        };
        Some((partition, after.clone()))
    }

    /// The bucket to which the partition's next slice is limited, if it is one of a recount.
    pub fn bucket_to_recount(&self, partition: PartitionId) -> Option<&BucketName> {
        self.partitions.get(&partition)?.recounts.keys().next()
    }

    /// The slice that `next_slice` asked for, of a build.
    pub fn on_slice(&mut self, partition: PartitionId, slice: &Slice, buckets: &BucketTable) {
        let Some(entry) = self.partitions.get_mut(&partition) else {
            return;
        };
        let buckets = KnownBuckets::new(buckets, &self.removed);
        entry.sums.add_slice(slice, None, buckets);
        entry.records += slice.items.len() as u64;
        if entry.is_built() {
            self.building.remove(&partition);
        }
    }

    /// The slice that `next_slice` asked for, of a recount: under the bucket's former settings, and under its current ones.
    pub fn on_recount(
        &mut self,
        partition: PartitionId,
        (former, current): &(Slice, Slice),
        buckets: &BucketTable,
    ) {
        let Some(entry) = self.partitions.get_mut(&partition) else {
            return;
        };
        let Some((bucket, mut recount)) = entry.recounts.pop_first() else {
            return;
        };
        if let Some(n) = recount.from {
            for (key, number) in &former.items {
                entry.sums.replace(n, key, (*number, 0));
            }
        }
        let buckets = KnownBuckets::new(buckets, &self.removed);
        for (key, number) in &current.items {
            entry.sums.on_change(key, (0, *number), buckets);
        }
        entry.records += former.items.len() as u64;
        recount.after = former.continues_after().cloned();
        if recount.after.is_some() {
            entry.recounts.insert(bucket, recount);
        } else if entry.is_built() {
            self.building.remove(&partition);
        }
    }

    /// Starts splitting the key ranges that have grown too long. The trees serve meanwhile.
    pub fn split_if_grown(&mut self, partition: PartitionId) {
        if self
            .ranges(partition)
            .and_then(KeyRanges::overgrown)
            .is_some()
        {
            self.splitting.insert(partition);
        } else {
            self.splitting.remove(&partition);
        }
    }

    /// A key range whose first slice is to become a range of its own.
    pub fn next_split(&self) -> Option<(PartitionId, KeySpan)> {
        self.splitting
            .iter()
            .find_map(|partition| Some((*partition, self.ranges(*partition)?.overgrown()?)))
    }

    /// The slice that `next_split` asked for.
    pub fn on_split(
        &mut self,
        partition: PartitionId,
        span: &KeySpan,
        slice: &Slice,
        buckets: &BucketTable,
    ) {
        if let Some(entry) = self.partitions.get_mut(&partition) {
            let buckets = KnownBuckets::new(buckets, &self.removed);
            entry
                .sums
                .ranges
                .split(span, slice, |key| buckets.n_of(key));
        }
        self.split_if_grown(partition);
    }

    /// Whether a verification can continue after this key. Without a key, it starts over.
    pub fn can_verify(&self, partition: PartitionId, after: Option<&Key>) -> bool {
        let progress = ScanProgress::Upto(after.cloned());
        self.built(partition).is_some_and(|entry| {
            after.is_none() || entry.verified.as_ref().map(|sums| &sums.progress) == Some(&progress)
        })
    }

    /// The first slice of a span for which `can_verify` holds. After the last, the new sums replace those that have served.
    pub fn on_verified(
        &mut self,
        partition: PartitionId,
        span: &KeySpan,
        slice: &Slice,
        buckets: &BucketTable,
    ) -> Verification {
        debug_assert!(self.can_verify(partition, span.after.as_ref()));
        let Some(entry) = self.partitions.get_mut(&partition) else {
            return Verification::Skipped;
        };
        if span.after.is_none() {
            entry.verified = None;
            entry.ends_found = 0;
        }
        entry.ends_found += entry.sums.ranges.ends_in(slice);
        let mut sums = entry.verified.take().unwrap_or_default();
        let buckets = KnownBuckets::new(buckets, &self.removed);
        sums.add_slice(slice, span.upto.as_ref(), buckets);
        if let ScanProgress::Upto(Some(key)) = sums.progress.clone() {
            entry.verified = Some(sums);
            return Verification::Upto(key);
        }
        let is_sound = sums.has_same_trees(&entry.sums);
        // Other ranges mean another checkpoint, which an idle node must not write (invariant 6).
        if is_sound
            && !entry
                .sums
                .ranges
                .is_outdated(&sums.ranges, entry.ends_found)
        {
            sums.ranges = std::mem::take(&mut entry.sums.ranges);
        }
        entry.sums = sums;
        if is_sound {
            return Verification::Sound;
        }
        self.marks += 1;
        entry.set_mark(self.marks);
        Verification::Corrected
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
        change: (u128, u128),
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
        let buckets = KnownBuckets::new(buckets, &self.removed);
        match entry.recounts.get(key.bucket()) {
            Some(recount) if Some(order(key)) > recount.after.as_ref().map(order) => {
                if let Some(n) = recount.from {
                    entry.sums.replace(n, key, change);
                }
            }
            _ => entry.sums.on_change(key, change, buckets),
        }
        if let Some(verified) = &mut entry.verified {
            verified.on_change(key, change, buckets);
        }
    }

    /// Handles removed buckets. Their records leave the trees as they are cleared, or by a recount if a tree is wanted sooner.
    pub fn on_removed(&mut self, removed: Arc<RemovedBuckets>, buckets: &BucketTable) {
        for (bucket, properties) in buckets {
            if removed.contains(bucket) && !self.removed.contains(bucket) {
                self.recount(bucket, Some(properties.replicas()));
            }
        }
        for entry in self.partitions.values_mut() {
            for sums in entry.verified.iter_mut().chain([&mut entry.sums]) {
                sums.unknown_buckets
                    .retain(|bucket| !removed.contains(bucket));
            }
        }
        self.removed = removed;
    }

    /// These partitions have no record of a removed bucket any more, and `note` has seen them all go.
    pub fn on_cleared(&mut self, partitions: Range<PartitionId>) {
        for (partition, entry) in self.partitions.range_mut(partitions) {
            entry
                .recounts
                .retain(|bucket, _| !self.removed.contains(bucket));
            if entry.is_built() {
                self.building.remove(partition);
            }
        }
    }

    /// Whether a partition has records whose number of copies is unknown.
    pub fn has_unknown_buckets(&self, partition: PartitionId) -> bool {
        let entry = self.partitions.get(&partition);
        entry.is_some_and(|entry| !entry.sums.unknown_buckets.is_empty())
    }

    /// Handles a change in the number of copies or of retained merges. Returns what has to be recounted.
    pub fn on_buckets(
        &mut self,
        before: &BucketTable,
        after: &BucketTable,
    ) -> Vec<(PartitionId, BucketName)> {
        let settings = |known: &Properties| {
            (
                known.replicas(),
                known.retention.merges,
                known.retention.bytes,
            )
        };
        let mut recounts = Vec::new();
        let added = after.keys().filter(|bucket| !before.contains_key(*bucket));
        for bucket in before.keys().chain(added) {
            let former = before.get(bucket);
            if former.map(settings) != after.get(bucket).map(settings)
                && !self.removed.contains(bucket)
            {
                for partition in self.recount(bucket, former.map(Properties::replicas)) {
                    recounts.push((partition, bucket.clone()));
                }
            }
        }
        recounts
    }

    /// Returns the partitions in which the bucket will be recounted. Those that are halfway through a build, or through an
    /// earlier recount of this bucket, are built anew instead.
    fn recount(&mut self, bucket: &BucketName, from: Option<Replicas>) -> Vec<PartitionId> {
        let mut partitions = Vec::new();
        self.marks += 1;
        let mark = self.marks;
        self.partitions.retain(|partition, entry| {
            if entry.sums.progress == ScanProgress::Upto(None) {
                return true;
            }
            if from.is_none() && !entry.sums.unknown_buckets.remove(bucket) {
                // The scrub may have met records that the trees have missed.
                entry
                    .verified
                    .take_if(|sums| sums.unknown_buckets.contains(bucket));
                return true;
            }
            entry.verified = None;
            entry.set_mark(mark);
            let recount = entry
                .recounts
                .entry(bucket.clone())
                .or_insert(Recount { from, after: None });
            let is_kept = recount.after.is_none() && entry.sums.progress == ScanProgress::Done;
            partitions.extend(is_kept.then_some(*partition));
            is_kept
        });
        partitions
    }

    /// Changes whenever a record of the tree does, or the tree is built anew, recounted or corrected.
    pub fn mark(&self, partition: PartitionId, n: Replicas) -> Option<u64> {
        let entry = self.partitions.get(&partition)?;
        Some(entry.marks.get(&n).copied().unwrap_or(entry.mark))
    }

    /// Writes the trees that cover their whole partition, as a list of [`SavedTrees`].
    pub fn write(&self, writer: &mut Writer) {
        let whole = self.partitions.iter().filter(|(_, entry)| entry.is_whole());
        writer.list(
            Vec::from_iter(whole).into_iter(),
            |writer, (partition, entry)| entry.write(*partition, writer),
        );
    }

    /// Writes one [`SavedTrees`], if the trees cover their whole partition. Returns whether they do.
    pub fn write_partition(&self, partition: PartitionId, writer: &mut Writer) -> bool {
        let Some(entry) = self.built(partition).filter(|entry| entry.is_whole()) else {
            return false;
        };
        entry.write(partition, writer);
        true
    }

    /// Takes over trees of unchanged records, however old they are.
    pub fn restore(&mut self, saved: SavedTrees, now: Millis) {
        let sums = PartitionSums {
            trees: saved.trees,
            ranges: saved.ranges,
            unknown_buckets: BTreeSet::new(),
            progress: ScanProgress::Done,
        };
        self.marks += 1;
        let entry = PartitionTrees {
            records: saved.records,
            ..PartitionTrees::new(sums, self.marks, now)
        };
        self.partitions.insert(saved.partition, entry);
    }

    /// What is stored cannot be read: the build is given up.
    pub fn abandon(&mut self, partition: PartitionId) {
        self.partitions.remove(&partition);
    }

    /// An exchange found no difference in the records where the trees show one. A write in flight explains it, if there was one
    /// lately, and so does a change of settings during the exchange; otherwise the tree is wrong.
    pub fn doubt(&mut self, partition: PartitionId, now: Millis) {
        let is_quiet = |entry: &PartitionTrees| {
            now.since(entry.changed_at) > TREE_QUIET_MS && entry.recounts.is_empty()
        };
        if self.partitions.get(&partition).is_some_and(is_quiet) {
            self.partitions.remove(&partition);
        }
    }
}

impl PartitionTrees {
    fn new(sums: PartitionSums, mark: u64, now: Millis) -> Self {
        Self {
            sums,
            records: 0,
            recounts: BTreeMap::new(),
            verified: None,
            ends_found: 0,
            mark,
            marks: BTreeMap::new(),
            changed_at: now,
        }
    }

    fn is_built(&self) -> bool {
        self.sums.progress == ScanProgress::Done && self.recounts.is_empty()
    }

    fn is_whole(&self) -> bool {
        self.is_built() && self.sums.unknown_buckets.is_empty()
    }

    fn set_mark(&mut self, mark: u64) {
        self.mark = mark;
        self.marks.clear();
    }

    fn write(&self, partition: PartitionId, writer: &mut Writer) {
        writer.number(partition.0.into());
        writer.number(SCRUB_INTERVAL_MS); // A field of the format that readers skip.
        writer.number(self.records);
        writer.list(self.sums.trees.iter(), |writer, (n, tree)| {
            n.write(writer);
            tree.write(writer);
        });
        self.sums.ranges.write(writer);
    }
}
