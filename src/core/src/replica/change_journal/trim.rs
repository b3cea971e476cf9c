//! Deletes the oldest entries of a journal, a slice at a time.
//!
//! Invariant: a journal that is still wanted keeps its last entry, so a consumer that has caught up can resume at any time.

use super::ends::Journal;
use super::entry::numbered;
use crate::limits::SLICE_ITEMS_MAX;
use crate::names::BucketName;
use crate::replica::layout::{journal_key, journal_range};
use crate::replica::storage::{Batch, Item, Storage, StorageError};
use crate::replica::store::ReplicaStore;
use crate::ring::partition::PartitionId;

/// Trimming begins at a limit and stops this fraction below it, so that it deletes many entries at once.
const SLACK_DIVISOR: u64 = 16;

/// The limits of one journal.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct JournalLimits {
    pub age_ms: u64,
    pub bytes: u64,
}

impl JournalLimits {
    /// An entry from the future was written under a wrong clock, and must not hold up the later ones for years.
    fn is_old(self, at_ms: u64, now_ms: u64, slack_ms: u64) -> bool {
        now_ms.abs_diff(at_ms) > self.age_ms + slack_ms
    }
}

impl<S: Storage + ?Sized> ReplicaStore<S> {
    /// Without limits, the journal is no longer wanted.
    pub fn is_trim_due(&self, journal: &Journal, limits: Option<JournalLimits>) -> bool {
        let now_ms = self.clock.wall_ms().unwrap_or(0);
        limits.is_none_or(|limits| {
            journal.first + 1 < journal.head.end
                && (journal.bytes() > limits.bytes
                    || limits.is_old(journal.first_at_ms, now_ms, limits.age_ms / SLACK_DIVISOR))
        })
    }

    /// The read of `trim_journal`.
    pub fn oldest_entries(
        &self,
        bucket: &BucketName,
        partition: PartitionId,
    ) -> Result<Vec<Item>, StorageError> {
        let Some(journal) = self.journals.get(bucket, partition) else {
            return Ok(Vec::new());
        };
        self.storage.scan(
            journal_range(partition, bucket, journal.first..slice_end(&journal)),
            SLICE_ITEMS_MAX,
        )
    }

    /// Returns whether there may be more to delete.
    pub fn trim_journal(
        &mut self,
        bucket: &BucketName,
        partition: PartitionId,
        limits: Option<JournalLimits>,
    ) -> Result<bool, StorageError> {
        let Some(mut journal) = self.journals.get(bucket, partition) else {
            return Ok(false);
        };
        let now_ms = self.clock.wall_ms().unwrap_or(0);
        let from = journal.first;
        journal.first = slice_end(&journal).min(journal.head.end - u64::from(limits.is_some()));
        let mut has_more = slice_end(&journal) > journal.first + 1;
        for (number, entry) in self
            .oldest_entries(bucket, partition)?
            .iter()
            .filter_map(numbered)
        {
            journal.first_at_ms = entry.at_ms;
            journal.first_offset = entry.offset;
            if limits.is_some_and(|limits| {
                journal.bytes() <= limits.bytes - limits.bytes / SLACK_DIVISOR
                    && !limits.is_old(entry.at_ms, now_ms, 0)
            }) {
                journal.first = number;
                has_more = false;
                break;
            }
        }
        // By number, because a read passes over damaged entries.
        let mut batch = Batch::default();
        (from..journal.first)
            .for_each(|number| batch.delete(journal_key(partition, bucket, number)));
        if from < journal.first {
            self.apply_guarded(batch)?;
        }
        if journal.first == journal.head.end {
            self.journals.remove(bucket, partition);
            return Ok(false);
        }
        self.journals.set(bucket, partition, journal);
        Ok(has_more || limits.is_none())
    }
}

fn slice_end(journal: &Journal) -> u64 {
    journal.head.end.min(journal.first + SLICE_ITEMS_MAX as u64)
}
