//! Deletes the merge log entries whose retention has ended.
//!
//! The logs of one bucket in one partition are a *section*. Its cutoff advances in steps, at the same wall-clock times on all
//! replicas, so their hash trees differ only while they sweep. A section is read only when it has something to delete, and at most
//! once a step. So each entry is read a bounded number of times (invariant 18), and no index has to be stored.
//!
//! Invariant: anti-entropy stores no entry that a sweep would delete (invariant 6).

use super::checkpoint::delta::RecordChange;
use super::fingerprint::TreeUpdate;
use super::layout::{
    BucketRange, behind, bucket_range_at, object_key, retained_at, retained_of_all,
};
use super::merge_ages::{LogSection, MergeAges};
use super::record::{MergeLogEntry, Record};
use super::storage::{Batch, Storage, StorageError};
use super::store::ReplicaStore;
use super::walk::walk;
use crate::limits::CLOCK_SKEW_MS_MAX;
use crate::limits::versions::{MERGE_EXPIRY_POLL_MS, MERGE_EXPIRY_SLICE_ITEMS, MERGE_EXPIRY_STEPS};
use crate::names::{BucketName, Key};
use crate::ring::partition::PartitionId;
use bytes::Bytes;
use std::collections::BTreeMap;
use std::ops::Range;

/// Consecutive entries of a section.
#[derive(Debug, Default)]
struct LogSlice {
    /// The storage keys of the expired entries of each key.
    expired: BTreeMap<Key, Vec<Bytes>>,
    oldest_kept_ms: Option<u64>,
    entries: u64,
    next: Option<Bytes>,
}

impl<S: Storage + ?Sized> ReplicaStore<S> {
    pub fn merge_ages(&self) -> &MergeAges {
        &self.merge_ages
    }

    pub fn merge_ages_mut(&mut self) -> &mut MergeAges {
        &mut self.merge_ages
    }

    /// The entries that a hint, a read repair or a restore may carry.
    pub fn without_expired(
        &self,
        partition: PartitionId,
        key: &Key,
        mut merges: Vec<MergeLogEntry>,
    ) -> Vec<MergeLogEntry> {
        if !merges.is_empty() && !self.merge_ages.keeps_all {
            let since_ms = self.retained_since_ms(&(partition, key.bucket().clone()));
            merges.retain(|merge| merge.merged_at_ms >= since_ms);
        }
        merges
    }

    /// The first merge log entry from this storage key on, of whichever shard, and its section.
    pub fn next_log_section(
        &self,
        from: &Bytes,
    ) -> Result<Option<(Bytes, Option<BucketRange>)>, StorageError> {
        let all = retained_of_all();
        let range = all.start.max(from.clone())..all.end;
        if range.is_empty() {
            return Ok(None);
        }
        let first = self.storage.scan(range, 1)?.pop();
        Ok(first.map(|(place, _)| (place.clone(), bucket_range_at(&place))))
    }

    /// The sections that may have entries to delete. It forgets the empty ones, so no sweep may be running.
    pub fn due_log_sections(&mut self) -> Vec<LogSection> {
        let mut sections = std::mem::take(&mut self.merge_ages.sections);
        sections
            .retain(|(_, bucket), age| age.oldest_ms.is_some() && !self.removed().contains(bucket));
        self.merge_ages.sections = sections;
        self.merge_ages
            .sections
            .iter()
            .filter(|(section, age)| age.oldest_ms < Some(self.merge_cutoff_ms(section)))
            .map(|(section, _)| section.clone())
            .collect()
    }

    /// Tries the reads of `expire_merges`.
    pub fn probe_merge_expiry(&self, section: &LogSection, range: Range<Bytes>) {
        let slice = self.log_slice(section, range).unwrap_or_default();
        for key in slice.expired.keys() {
            self.probe_record(section.0, key);
            self.probe_log(section.0, key, false);
        }
    }

    /// Deletes the expired among the first entries of a range. Returns the number of their keys, and where to continue.
    pub fn expire_merges(
        &mut self,
        section: &LogSection,
        range: Range<Bytes>,
    ) -> Result<(usize, Option<Bytes>), StorageError> {
        self.guard().check_room()?;
        let slice = self.log_slice(section, range)?;
        self.walked.update(|count| count + slice.entries);
        if let Some(oldest_ms) = slice.oldest_kept_ms {
            self.merge_ages.note(section.clone(), oldest_ms);
        }
        let keys = slice.expired.len();
        for (key, places) in slice.expired {
            self.delete_merges(section.0, key, places)?;
        }
        Ok((keys, slice.next))
    }

    /// Senders leave expired entries out. So if one arrives long expired, one of the two clocks is wrong, and the slower one
    /// counts until that entry has had its retention (invariant 1).
    pub(super) fn note_sent_merge(&mut self, section: &LogSection, merged_at_ms: u64) {
        if self.merge_ages.expiring.contains(&section.1)
            && let Some((now_ms, age_ms)) = self.now_and_retention_ms(&section.1)
            && now_ms.saturating_sub(merged_at_ms) > age_ms + CLOCK_SKEW_MS_MAX
        {
            let age = self.merge_ages.sections.entry(section.clone()).or_default();
            age.lag_ms = age.lag_at(now_ms).max(now_ms - merged_at_ms);
            age.lags_until_ms = now_ms.saturating_add(age_ms);
        }
    }

    /// Entries from before this time have expired.
    pub(super) fn retained_since_ms(&self, section: &LogSection) -> u64 {
        let Some((now_ms, age_ms)) = self.now_and_retention_ms(&section.1) else {
            return 0;
        };
        let lag_ms = self
            .merge_ages
            .sections
            .get(section)
            .map_or(0, |age| age.lag_at(now_ms));
        now_ms.saturating_sub(lag_ms).saturating_sub(age_ms)
    }

    /// Entries from before this time are deleted. Reversed bits spread the steps of any number of partitions evenly.
    pub(super) fn merge_cutoff_ms(&self, section: &LogSection) -> u64 {
        let (partition, bucket) = section;
        let Some(retention) = self
            .retentions
            .get(bucket)
            .filter(|_| self.merge_ages.expiring.contains(bucket) && !self.merge_ages.keeps_all)
        else {
            return 0;
        };
        let step_ms = (retention.age_ms / MERGE_EXPIRY_STEPS).max(MERGE_EXPIRY_POLL_MS);
        let phase_ms = u64::from(partition.0.reverse_bits()).saturating_mul(step_ms) >> u16::BITS;
        let since_ms = self.retained_since_ms(section);
        since_ms.saturating_sub(since_ms.saturating_add(phase_ms) % step_ms)
    }

    /// After a whole retention, a jump of the clock no longer matters to the entries from before it.
    fn now_and_retention_ms(&self, bucket: &BucketName) -> Option<(u64, u64)> {
        let age_ms = self.retentions.get(bucket)?.age_ms;
        Some((self.clock.settled_ms(age_ms)?, age_ms))
    }

    fn log_slice(
        &self,
        section: &LogSection,
        range: Range<Bytes>,
    ) -> Result<LogSlice, StorageError> {
        let cutoff_ms = self.merge_cutoff_ms(section);
        let mut slice = LogSlice::default();
        let is_last = walk(
            &self.storage,
            range,
            MERGE_EXPIRY_SLICE_ITEMS,
            |place, value| {
                slice.entries += 1;
                slice.next = Some(behind(&place));
                let (Some(key), Ok(merge)) = (retained_at(&place), MergeLogEntry::decode(value))
                else {
                    return;
                };
                if merge.merged_at_ms < cutoff_ms {
                    slice.expired.entry(key).or_default().push(place);
                } else {
                    let oldest_ms = slice.oldest_kept_ms.unwrap_or(u64::MAX);
                    slice.oldest_kept_ms = Some(oldest_ms.min(merge.merged_at_ms));
                }
            },
        )?;
        if is_last {
            slice.next = None;
        }
        Ok(slice)
    }

    fn delete_merges(
        &mut self,
        partition: PartitionId,
        key: Key,
        places: Vec<Bytes>,
    ) -> Result<(), StorageError> {
        // A damaged record must not keep its log, or those behind it.
        let record = match self.storage.get(&object_key(partition, &key)) {
            Ok(bytes) => bytes.map_or(Ok(Record::default()), Record::decode).ok(),
            Err(StorageError::Corrupt(_)) => None,
            Err(error) => return Err(error),
        };
        let is_damaged = record.is_none();
        if is_damaged {
            self.noted.push(TreeUpdate::Doubtful(partition));
        }
        let object = record.unwrap_or_default().object;
        let before = self.tree_number(partition, &key, &object)?;
        let mut batch = Batch::default();
        places.into_iter().for_each(|place| batch.delete(place));
        if !is_damaged {
            self.describe(&mut batch, (partition, &key), |batch| {
                let after = self.tree_number_after(batch, (partition, &key), &object)?;
                Ok(RecordChange::of_numbers([before, after], &object))
            });
        }
        let after = self
            .delete(batch)
            .and_then(|()| self.tree_number(partition, &key, &object));
        match after {
            Ok(after) if after != before => self.noted.push(TreeUpdate::Changed {
                partition,
                key,
                before,
                after,
                values: object.rival_values(),
            }),
            Ok(_) | Err(StorageError::ReadOnly(_)) => {}
            Err(_) => self.noted.push(TreeUpdate::Doubtful(partition)),
        }
        after.map(drop)
    }
}
