//! Finds, opens and extends journals.

use super::ends::{Journal, Journals};
use super::entry::{JournalEntry, JournalMark, numbered};
use crate::names::{BucketName, Key};
use crate::replica::layout::{journal_at, journal_key, journal_range, journals_range};
use crate::replica::storage::{Batch, Item, KeyOrder, ReadLimit, Storage, StorageError};
use crate::replica::store::ReplicaStore;
use crate::ring::partition::PartitionId;
use bytes::Bytes;

/// What an engine adds to an item, roughly.
const ITEM_BYTES: usize = 16;

impl<S: Storage + ?Sized> ReplicaStore<S> {
    pub fn journals(&self) -> &Journals {
        &self.journals
    }

    /// Finds the ends of this shard's journals, once.
    pub fn load_journals(
        &mut self,
        is_mine: impl Fn(PartitionId) -> bool,
    ) -> Result<(), StorageError> {
        if self.journals.is_loaded {
            return Ok(());
        }
        let mut rest = journals_range();
        while let Some(item) = self.storage.scan(rest.clone(), 1)?.pop() {
            let Some((partition, bucket)) = journal_at(&item.0) else {
                return Err(StorageError::Corrupt(
                    "the name of a journal entry is malformed".to_owned(),
                ));
            };
            let range = journal_range(partition, &bucket, 0..u64::MAX);
            rest.start = range.end.clone();
            if is_mine(partition)
                && let Some(last) = self
                    .storage
                    .scan_from(range, KeyOrder::Descending, ReadLimit::of_items(1))?
                    .pop()
                && let Some(mut journal) = journal_between(&item, &last)
            {
                // A scan skips a damaged last entry. It keeps its number, so that readers meet the gap and start over.
                match self
                    .storage
                    .get(&journal_key(partition, &bucket, journal.head.end))
                {
                    Ok(_) => {}
                    Err(StorageError::Corrupt(_)) => {
                        journal.head = JournalMark {
                            end: journal.head.end + 1,
                            life: self.incarnation().0,
                        };
                    }
                    Err(error) => return Err(error),
                }
                self.journals.set(&bucket, partition, journal);
            }
        }
        self.journals.is_loaded = true;
        Ok(())
    }

    /// The journal of a partition, which is begun if there is none.
    pub fn open_journal(
        &mut self,
        bucket: &BucketName,
        partition: PartitionId,
    ) -> Result<Journal, StorageError> {
        self.load_journals(|_| true)?;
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
        self.append(bucket, partition, empty, Bytes::new(), 0)
    }

    /// Call it before the record of a key changes. The entry has a batch of its own, which is cheaper on sled.
    pub(in crate::replica) fn journal_change(
        &mut self,
        partition: PartitionId,
        key: &Key,
        record_bytes: usize,
    ) -> Result<(), StorageError> {
        self.load_journals(|_| true)?;
        if let Some(journal) = self.journals.get(key.bucket(), partition) {
            self.append(
                key.bucket(),
                partition,
                journal,
                key.bytes().clone(),
                record_bytes,
            )?;
        }
        Ok(())
    }

    fn append(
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
        self.journals.set(bucket, partition, journal);
        Ok(journal)
    }
}

fn stored_bytes((place, value): &Item) -> u64 {
    (place.len() + value.len() + ITEM_BYTES) as u64
}

fn journal_between(first: &Item, last: &Item) -> Option<Journal> {
    let (first, oldest) = numbered(first)?;
    let (number, newest) = numbered(last)?;
    Some(Journal {
        first,
        first_at_ms: oldest.at_ms,
        first_offset: oldest.offset,
        head: JournalMark {
            end: number + 1,
            life: newest.life,
        },
        end_offset: newest.offset + stored_bytes(last),
    })
}
