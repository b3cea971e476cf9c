//! Counts the keys and bytes of each bucket in a shard's own copies.
//!
//! Unless a clean stop or a checkpoint has saved the counts, the first walk for conflicts counts what is on the disk, and each write adjusts
//! the counts of what that walk has passed. Hints are not counted.
//!
//! Invariant: a record is counted once. The memory follows the number of buckets and partitions, not that of keys.

use super::layout::order;
use crate::causality::document::is_voided;
use crate::causality::object::Object;
use crate::causality::version::Version;
use crate::codec::{DecodeError, Reader, Writer};
use crate::names::{BucketName, Key};
use crate::ring::partition::PartitionId;
use bytes::Bytes;
use std::collections::{BTreeMap, BTreeSet};

/// What some records hold.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub struct Usage {
    /// Deleted keys included.
    pub records: u64,
    /// Keys with a value. An expired value counts until it is collected.
    pub keys: u64,
    /// Of those keys and their values, with all siblings.
    pub bytes: u64,
}

impl Usage {
    /// What one record holds.
    pub fn new(key: &Key, object: &Object) -> Self {
        if key.is_receipt() {
            return Self::default();
        }
        let has_value = object.unended_values().next().is_some() && !is_voided(object);
        let values = object.values().filter_map(Version::bytes).map(Bytes::len);
        let bytes = key.bytes().len() + values.sum::<usize>();
        Self {
            records: u64::from(!object.is_empty()),
            keys: u64::from(has_value),
            bytes: if has_value { bytes as u64 } else { 0 },
        }
    }

    pub fn plus(self, other: Self) -> Self {
        self.combine(other, u64::saturating_add)
    }

    /// An estimate for `whole` equal parts, given that this is what `part` of them hold.
    pub fn scaled(self, whole: u64, part: u64) -> Self {
        let part = u128::from(part.max(1));
        self.combine(self, |count, _| {
            let rounded = (u128::from(count) * u128::from(whole) + part / 2) / part;
            u64::try_from(rounded).unwrap_or(u64::MAX)
        })
    }

    pub fn write(self, writer: &mut Writer) {
        for count in [self.records, self.keys, self.bytes] {
            writer.number(count);
        }
    }

    pub fn read(reader: &mut Reader) -> Result<Self, DecodeError> {
        Ok(Self {
            records: reader.number()?,
            keys: reader.number()?,
            bytes: reader.number()?,
        })
    }

    fn combine(self, other: Self, combine: impl Fn(u64, u64) -> u64) -> Self {
        Self {
            records: combine(self.records, other.records),
            keys: combine(self.keys, other.keys),
            bytes: combine(self.bytes, other.bytes),
        }
    }
}

/// The usage of buckets, by their stored names.
pub type UsageTable = BTreeMap<BucketName, Usage>;

/// The counts of one shard.
#[derive(Debug, Default)]
pub struct UsageCounts {
    buckets: UsageTable,
    /// The partitions that the walk has finished.
    counted: BTreeSet<PartitionId>,
    /// The last key that it has counted in others.
    begun: BTreeMap<PartitionId, Key>,
    /// The same counts for each partition. Only checkpoints need them.
    by_partition: Option<BTreeMap<PartitionId, UsageTable>>,
    /// Partitions that the next walk counts again, so that no checkpoint preserves an error.
    doubted: BTreeSet<PartitionId>,
}

impl UsageCounts {
    /// Call it before anything is counted.
    pub fn count_by_partition(&mut self) {
        self.by_partition = Some(BTreeMap::new());
    }

    /// The counts of one partition, if they are kept, complete and not in doubt.
    pub fn exact(&self, partition: PartitionId) -> Option<&UsageTable> {
        static EMPTY: UsageTable = UsageTable::new();
        let table = self
            .by_partition
            .as_ref()?
            .get(&partition)
            .unwrap_or(&EMPTY);
        (self.counted.contains(&partition) && !self.is_doubted(partition)).then_some(table)
    }

    /// Takes over the counts of a partition that no walk has reached.
    pub fn restore_partition(&mut self, partition: PartitionId, table: UsageTable) {
        for (bucket, usage) in table {
            self.adjust(partition, &bucket, Usage::default(), usage);
        }
        self.counted.insert(partition);
    }

    pub(super) fn doubt(&mut self, partition: PartitionId) {
        self.doubted.insert(partition);
    }

    pub fn is_doubted(&self, partition: PartitionId) -> bool {
        self.doubted.contains(&partition)
    }

    /// The walk is about to read the first records of a partition.
    pub(super) fn on_walk_begun(&mut self, partition: PartitionId) {
        if let Some(tables) = &mut self.by_partition
            && self.doubted.remove(&partition)
        {
            tables.remove(&partition);
            self.counted.remove(&partition);
            self.begun.remove(&partition);
            // A subtraction may have saturated, so the totals are added up again.
            self.buckets.clear();
            for (bucket, usage) in tables.values().flatten() {
                adjust_table(&mut self.buckets, bucket, Usage::default(), *usage);
            }
        }
    }

    /// The walk has read these records, the next of their partition.
    pub fn on_walked(&mut self, partition: PartitionId, records: Vec<(Key, Usage)>, is_last: bool) {
        for (key, usage) in records {
            if !self.has_passed(partition, &key) {
                self.adjust(partition, key.bucket(), Usage::default(), usage);
                self.begun.insert(partition, key);
            }
        }
        if is_last {
            self.begun.remove(&partition);
            self.counted.insert(partition);
        }
    }

    /// A record was written or removed.
    pub fn on_changed(&mut self, partition: PartitionId, key: &Key, before: Usage, after: Usage) {
        if before != after && self.has_passed(partition, key) {
            self.adjust(partition, key.bucket(), before, after);
        }
    }

    /// Forgets buckets whose records are deleted wholesale.
    pub fn forget(&mut self, is_removed: impl Fn(&BucketName) -> bool) {
        self.buckets.retain(|bucket, _| !is_removed(bucket));
        for table in self.by_partition.iter_mut().flat_map(BTreeMap::values_mut) {
            table.retain(|bucket, _| !is_removed(bucket));
        }
    }

    /// What a shard with so many partitions holds. While the walk goes on, it is extrapolated.
    pub fn estimate(&self, partitions: usize) -> UsageTable {
        let walked = self.counted.len() + self.begun.len();
        let scaled = |(bucket, usage): (&BucketName, &Usage)| {
            (
                bucket.clone(),
                usage.scaled(partitions as u64, walked as u64),
            )
        };
        self.buckets.iter().map(scaled).collect()
    }

    /// Takes over the counts of these partitions from an earlier process.
    pub fn restore(&mut self, buckets: UsageTable, partitions: impl Iterator<Item = PartitionId>) {
        *self = Self {
            buckets,
            counted: partitions.collect(),
            ..Self::default()
        };
    }

    fn has_passed(&self, partition: PartitionId, key: &Key) -> bool {
        let is_behind = |last: &Key| order(key) <= order(last);
        self.counted.contains(&partition) || self.begun.get(&partition).is_some_and(is_behind)
    }

    fn adjust(&mut self, partition: PartitionId, bucket: &BucketName, before: Usage, after: Usage) {
        adjust_table(&mut self.buckets, bucket, before, after);
        if let Some(tables) = &mut self.by_partition {
            adjust_table(tables.entry(partition).or_default(), bucket, before, after);
        }
    }
}

pub fn write_table(writer: &mut Writer, table: &UsageTable) {
    writer.list(table.iter(), |writer, (bucket, usage)| {
        writer.bucket(bucket);
        usage.write(writer);
    });
}

pub fn read_table(reader: &mut Reader) -> Result<UsageTable, DecodeError> {
    reader.list(|reader| Ok((reader.bucket()?, Usage::read(reader)?)))
}

fn adjust_table(table: &mut UsageTable, bucket: &BucketName, before: Usage, after: Usage) {
    let usage = table.entry(bucket.clone()).or_default();
    // A record that became corrupt is never subtracted, and one that was corrupt was never added.
    *usage = usage.plus(after).combine(before, u64::saturating_sub);
    if usage.records == 0 {
        table.remove(bucket);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_key_that_is_written_during_the_walk_is_counted_once() {
        let bucket = BucketName::new("b").expect("a good name");
        let key = |bytes: &'static str| Key::new(bucket.clone(), bytes.into()).expect("a key");
        let of = |bytes| Usage {
            records: 1,
            keys: 1,
            bytes,
        };
        let partition = PartitionId(0);
        let mut counts = UsageCounts::default();
        counts.on_walked(partition, vec![(key("b"), of(10))], false);
        assert_eq!(counts.estimate(4)[&bucket].bytes, 40);
        counts.on_changed(partition, &key("a"), Usage::default(), of(1));
        counts.on_changed(partition, &key("b"), of(10), of(20));
        counts.on_changed(partition, &key("c"), Usage::default(), of(300));
        counts.on_walked(partition, vec![(key("c"), of(300))], true);
        // A later walk for conflicts reads the same records again.
        counts.on_walked(partition, vec![(key("a"), of(1))], true);
        let Usage { keys, bytes, .. } = counts.estimate(1)[&bucket];
        assert_eq!((keys, bytes), (3, 321));
    }
}
