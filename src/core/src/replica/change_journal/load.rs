//! Finds the ends of a shard's journals when it starts. A partition whose journals cannot be read still takes writes.
//!
//! Invariant: a write that is not journalled for that reason is preceded on the disk by a mark. The next start
//! turns the mark into a gap in each of its journals, so their readers start over.

use super::append::stored_bytes;
use super::ends::Journal;
use super::entry::{JournalEntry, JournalMark, number_of};
use crate::names::BucketName;
use crate::replica::layout::{
    journal_at, journal_gap_key, journal_key, journal_range, journals_range, partition_journals,
};
use crate::replica::storage::{Batch, Item, KeyOrder, ReadLimit, Storage, StorageError};
use crate::replica::store::ReplicaStore;
use crate::ring::partition::PartitionId;
use bytes::Bytes;

impl<S: Storage + ?Sized> ReplicaStore<S> {
    /// Call it before the first write. It tries only once, because a failing disk would block the shard.
    pub fn load_journals(&mut self, partitions: impl Iterator<Item = PartitionId>) {
        if std::mem::replace(&mut self.journals.is_loaded, true) || self.has_no_journals() {
            return;
        }
        for partition in partitions {
            if let Err(error) = self.load_partition(partition) {
                self.journals.unreadable.insert(partition, false);
                self.journals.load_error = Some(error);
            }
        }
    }

    /// Marks a partition with unreadable journals before its first write.
    pub(super) fn mark_gap(&mut self, partition: PartitionId) -> Result<(), StorageError> {
        if self.journals.unreadable.get(&partition) == Some(&false) {
            let mut batch = Batch::default();
            batch.put(journal_gap_key(partition), JournalEntry::default().encode());
            self.apply_guarded(batch)?;
            self.journals.unreadable.insert(partition, true);
        }
        Ok(())
    }

    fn has_no_journals(&self) -> bool {
        let first = self.storage.scan(journals_range(), 1);
        first.is_ok_and(|items| items.is_empty())
    }

    fn load_partition(&mut self, partition: PartitionId) -> Result<(), StorageError> {
        let mark = journal_gap_key(partition);
        let mut found = Vec::new();
        let mut rest = partition_journals(partition);
        while let Some(item) = self.storage.scan(rest.clone(), 1)?.pop() {
            rest.start = [&item.0[..], &[0]].concat().into();
            if let Some((_, bucket)) = journal_at(&item.0).filter(|_| item.0 != mark) {
                rest.start = rest.start.max(journal_key(partition, &bucket, u64::MAX));
                found.push((self.journal_from(&item, partition, &bucket)?, bucket));
            }
        }
        if self.exists(&mark)? {
            for (journal, bucket) in &mut found {
                *journal = self.append(bucket, partition, *journal, Bytes::new(), 0)?;
            }
            let mut batch = Batch::default();
            batch.delete(mark);
            self.apply_guarded(batch)?;
        }
        for (journal, bucket) in found {
            self.journals.set(&bucket, partition, journal);
        }
        Ok(())
    }

    /// A last entry that is damaged keeps its number, so that readers meet the gap and start over.
    fn journal_from(
        &self,
        first: &Item,
        partition: PartitionId,
        bucket: &BucketName,
    ) -> Result<Journal, StorageError> {
        let range = journal_range(partition, bucket, 0..u64::MAX);
        let last = self
            .storage
            .scan_from(range, KeyOrder::Descending, ReadLimit::of_items(1))?
            .pop()
            .filter(|last| journal_at(&last.0).is_some())
            .ok_or_else(|| StorageError::Corrupt("the end of a journal is malformed".to_owned()))?;
        let life = self.incarnation().0;
        let oldest = JournalEntry::decode(first.1.clone()).unwrap_or_default();
        let newest = JournalEntry::decode(last.1.clone()).unwrap_or_else(|_| JournalEntry {
            life,
            ..oldest.clone()
        });
        let mut head = JournalMark {
            end: number_of(&last) + 1,
            life: newest.life,
        };
        if self.exists(&journal_key(partition, bucket, head.end))? {
            head.end += 1;
            head.life = life;
        }
        Ok(Journal {
            first: number_of(first),
            first_at_ms: oldest.at_ms,
            first_offset: oldest.offset,
            head,
            end_offset: newest.offset + stored_bytes(&last),
        })
    }

    /// Also true for a damaged item, which a scan skips.
    fn exists(&self, place: &Bytes) -> Result<bool, StorageError> {
        match self.storage.get(place) {
            Err(StorageError::Corrupt(_)) => Ok(true),
            read => Ok(read?.is_some()),
        }
    }
}
