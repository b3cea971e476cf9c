//! Opens and extends journals.

use super::ends::{Journal, Journals};
use super::entry::{JournalEntry, JournalMark};
use crate::names::{BucketName, Key};
use crate::replica::layout::journal_key;
use crate::replica::storage::{Batch, Item, Storage, StorageError};
use crate::replica::store::ReplicaStore;
use crate::ring::partition::PartitionId;
use bytes::Bytes;

/// What an engine adds to an item, roughly.
const ITEM_BYTES: usize = 16;

impl<S: Storage + ?Sized> ReplicaStore<S> {
    pub fn journals(&self) -> &Journals {
        &self.journals
    }

    pub fn journals_mut(&mut self) -> &mut Journals {
        &mut self.journals
    }

    /// The journal of a partition, which is begun if there is none.
    pub fn open_journal(
        &mut self,
        bucket: &BucketName,
        partition: PartitionId,
    ) -> Result<Journal, StorageError> {
        if !self.journals.is_loaded || self.journals.unreadable.contains_key(&partition) {
            return Err(StorageError::NotLoaded);
        }
        if let Some(journal) = self.journals.get(bucket, partition) {
            return Ok(journal);
        }
        let first = self.journals.first_number;
        let empty = Journal {
            first,
            first_at_ms: self.clock.wall_ms().unwrap_or(0),
            first_offset: 0,
            head: JournalMark {
                end: first,
                life: 0,
            },
            end_offset: 0,
        };
        let journal = self.append(bucket, partition, empty, Bytes::new(), 0)?;
        self.journals.set(bucket, partition, journal);
        Ok(journal)
    }

    /// Call it before the record of a key changes. The entry has a batch of its own, which is cheaper on sled.
    pub(in crate::replica) fn journal_change(
        &mut self,
        partition: PartitionId,
        key: &Key,
        record_bytes: usize,
    ) -> Result<(), StorageError> {
        self.mark_gap(partition)?;
        if let Some(journal) = self.journals.get(key.bucket(), partition)
            && !key.is_receipt()
        {
            let journal = self.append(
                key.bucket(),
                partition,
                journal,
                key.bytes().clone(),
                record_bytes,
            )?;
            self.journals.set(key.bucket(), partition, journal);
            self.journals.listeners.on_entry(key, journal.head);
        }
        Ok(())
    }

    pub(super) fn append(
        &mut self,
        bucket: &BucketName,
        partition: PartitionId,
        mut journal: Journal,
        key: Bytes,
        record_bytes: usize,
    ) -> Result<Journal, StorageError> {
        let entry = JournalEntry {
            life: self.incarnation().0,
            previous_life: journal.head.life,
            at_ms: self.clock.wall_ms().unwrap_or(0),
            offset: journal.end_offset,
            record_bytes,
            key,
        };
        let item = (
            journal_key(partition, bucket, journal.head.end),
            entry.encode(),
        );
        journal.end_offset += stored_bytes(&item);
        journal.head = JournalMark {
            end: journal.head.end + 1,
            life: entry.life,
        };
        let mut batch = Batch::default();
        batch.put(item.0, item.1);
        self.apply_guarded(batch)?;
        Ok(journal)
    }
}

pub(super) fn stored_bytes((place, value): &Item) -> u64 {
    (place.len() + value.len() + ITEM_BYTES) as u64
}
