//! Tells the records of a bucket from those of a removed bucket with the same name.
//!
//! A backup of format 1 can hold both, if a node had not heard of the removal.
//!
//! Invariant: of each name, only the latest generation that the backup mentions is restored.

use super::block::Totals;
use rejoin_core::metadata::catalog::Catalog;
use rejoin_core::names::BucketName;
use rejoin_core::replica::backup_record::BackupRecord;
use std::collections::BTreeMap;

/// The latest generation of each bucket in a backup, and what the backup holds of it.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Generations {
    latest: BTreeMap<BucketName, (u64, Totals)>,
    records_left_out: u64,
}

impl Generations {
    pub fn new(catalog: &Catalog) -> Self {
        let latest = catalog
            .buckets()
            .map(|(name, properties)| (name.clone(), (properties.generation, Totals::default())));
        Self {
            latest: latest.collect(),
            records_left_out: 0,
        }
    }

    pub fn count(&mut self, record: &BackupRecord) {
        let bucket = record.key.bucket();
        let (generation, totals) = self.latest.entry(bucket.of(0)).or_default();
        // The catalog itself may come from the node that was behind.
        if bucket.generation() > *generation {
            *generation = bucket.generation();
            self.records_left_out += std::mem::take(totals).records;
        }
        if bucket.generation() == *generation {
            totals.count_record(record);
        } else {
            self.records_left_out += 1;
        }
    }

    /// Whether a record is restored. Call it after all records were counted.
    pub fn is_latest(&self, record: &BackupRecord) -> bool {
        let bucket = record.key.bucket();
        let latest = self.latest.get(&bucket.of(0));
        latest.is_some_and(|(generation, _)| *generation == bucket.generation())
    }

    /// The records that are restored.
    pub fn totals(&self) -> Totals {
        let mut sum = Totals::default();
        for (_, totals) in self.latest.values() {
            sum.records += totals.records;
            sum.values += totals.values;
            sum.tombstones += totals.tombstones;
            sum.merges += totals.merges;
        }
        sum
    }

    /// The records of removed buckets.
    pub fn records_left_out(&self) -> u64 {
        self.records_left_out
    }
}

/// The buckets of `then` that `now` lacks, or has created again.
pub fn removed_since<'a>(
    then: &'a Catalog,
    now: &'a Catalog,
) -> impl Iterator<Item = &'a BucketName> {
    let names = then.buckets().map(|(name, _)| name);
    names.filter(|name| then.bucket_id(name) != now.bucket_id(name))
}
