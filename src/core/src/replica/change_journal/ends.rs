//! What a shard keeps in memory of its journals: where each begins and ends.

use super::entry::{JournalMark, JournalPosition};
use super::listeners::FeedListeners;
use crate::names::BucketName;
use crate::replica::storage::StorageError;
use crate::ring::partition::PartitionId;
use std::collections::BTreeMap;

/// The two ends of one journal.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Journal {
    pub(super) first: u64,
    pub(super) first_at_ms: u64,
    pub(super) first_offset: u64,
    pub head: JournalMark,
    pub(super) end_offset: u64,
}

impl Journal {
    pub fn bytes(&self) -> u64 {
        self.end_offset.saturating_sub(self.first_offset)
    }

    /// Whether the entries after a position may all be there. If it has seen an earlier end, only the disk can confirm that.
    pub fn may_continue(&self, position: JournalPosition) -> bool {
        position.next >= self.first
            && (position.seen.end < self.head.end || position.seen == self.head)
    }
}

/// The journals of one shard.
#[derive(Debug, Default)]
pub struct Journals {
    open: BTreeMap<BucketName, BTreeMap<PartitionId, Journal>>,
    pub listeners: FeedListeners,
    pub(super) is_loaded: bool,
    /// The partitions that could not be loaded, and whether each is marked on the disk as having missed writes.
    pub(super) unreadable: BTreeMap<PartitionId, bool>,
    /// Why the latest of them failed, until it is taken for the log.
    pub load_error: Option<StorageError>,
    /// Above the numbers of all journals that have ended in this process, so that a new one repeats no mark.
    pub(super) first_number: u64,
}

impl Journals {
    pub fn get(&self, bucket: &BucketName, partition: PartitionId) -> Option<Journal> {
        self.open.get(bucket)?.get(&partition).copied()
    }

    pub fn iter(&self) -> impl Iterator<Item = (&BucketName, PartitionId, &Journal)> {
        self.open.iter().flat_map(|(bucket, journals)| {
            journals
                .iter()
                .map(move |(partition, journal)| (bucket, *partition, journal))
        })
    }

    pub fn unreadable_partitions(&self) -> usize {
        self.unreadable.len()
    }

    pub fn is_empty(&self) -> bool {
        self.open.is_empty()
    }

    pub(super) fn remove(&mut self, bucket: &BucketName, partition: PartitionId) {
        if let Some(journals) = self.open.get_mut(bucket)
            && let Some(ended) = journals.remove(&partition)
        {
            self.first_number = self.first_number.max(ended.head.end + 1);
            self.listeners.on_journal_ended(bucket, partition);
        }
        self.open.retain(|_, journals| !journals.is_empty());
    }

    pub(super) fn set(&mut self, bucket: &BucketName, partition: PartitionId, journal: Journal) {
        self.open
            .entry(bucket.clone())
            .or_default()
            .insert(partition, journal);
    }
}
