//! What a shard remembers of the age of its merge logs, so that `merge_expiry` reads only those with something to delete.

use crate::bucket::BucketTable;
use crate::names::BucketName;
use crate::ring::partition::PartitionId;
use std::collections::{BTreeMap, BTreeSet};

/// The merge logs of one bucket in one partition.
pub type LogSection = (PartitionId, BucketName);

/// How old the entries of each section are. A start without checkpoints finds that out again.
#[derive(Debug, Default)]
pub struct MergeAges {
    /// The operator has turned periodic removal off.
    pub keeps_all: bool,
    pub(super) sections: BTreeMap<LogSection, SectionAge>,
    /// The known buckets; entries of others do not expire.
    pub(super) expiring: BTreeSet<BucketName>,
}

#[derive(Debug, Default)]
pub(super) struct SectionAge {
    /// No entry is older, apart from those that a running sweep has yet to read.
    pub(super) oldest_ms: Option<u64>,
    /// How far a coordinator's clock was behind this node's, and until when the section ages by that clock.
    pub(super) lag_ms: u64,
    pub(super) lags_until_ms: u64,
    /// A checkpoint has supplied the age of what earlier processes left.
    is_restored: bool,
}

impl MergeAges {
    pub fn is_empty(&self) -> bool {
        self.sections.is_empty()
    }

    /// The section has an entry of this time; 0 if its times are unknown.
    pub fn note(&mut self, section: LogSection, merged_at_ms: u64) {
        let oldest_ms = &mut self.sections.entry(section).or_default().oldest_ms;
        *oldest_ms = Some(oldest_ms.unwrap_or(u64::MAX).min(merged_at_ms));
    }

    /// Takes a section's age from a checkpoint.
    pub fn restore(&mut self, section: LogSection, oldest_ms: u64) {
        self.note(section.clone(), oldest_ms);
        self.sections.entry(section).or_default().is_restored = true;
    }

    pub fn is_restored(&self, section: &LogSection) -> bool {
        self.sections
            .get(section)
            .is_some_and(|age| age.is_restored)
    }

    pub fn oldest_ms(&self, section: &LogSection) -> Option<u64> {
        self.sections.get(section)?.oldest_ms
    }

    pub fn begin_sweep(&mut self, section: &LogSection) {
        if let Some(age) = self.sections.get_mut(section) {
            age.oldest_ms = None;
        }
    }

    pub(super) fn on_buckets(&mut self, buckets: &BucketTable) {
        self.expiring = buckets.keys().cloned().collect();
    }
}

impl SectionAge {
    pub(super) fn lag_at(&self, now_ms: u64) -> u64 {
        if now_ms <= self.lags_until_ms {
            self.lag_ms
        } else {
            0
        }
    }
}
