//! What a replica reads for a page of a change feed. It runs away from the shard, for one request.
//!
//! Invariant: a position passes an entry only together with the key's record, read after that entry's change was stored.

use super::entry::{JournalEntry, JournalMark, JournalPosition, numbered};
use super::topic::FeedTopic;
use crate::causality::object::Object;
use crate::limits::feeds::{FEED_FILTER_ENTRIES, FEED_JOB_KEYS};
use crate::names::{BucketName, RequestId};
use crate::replica::layout::{ReplicaRole, journal_key, journal_range, keys_range};
use crate::replica::record::Record;
use crate::replica::storage::{Item, KeyOrder, ReadLimit, Storage, StorageError};
use crate::ring::partition::PartitionId;
use bytes::Bytes;
use std::collections::BTreeMap;

/// What is read of one partition.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum PartAsk {
    /// The keys of so many entries from the position on.
    Entries(usize),
    /// The stored keys after this one.
    Keys { after: Bytes, limit: ReadLimit },
    /// The objects of the first of these keys, within the limit's bytes. Its items are the entries that may be passed.
    Objects {
        keys: Vec<Bytes>,
        limit: ReadLimit,
        /// The first object is returned whatever its size.
        is_leading: bool,
    },
}

/// A key that a page may deliver.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct NamedKey {
    pub key: Bytes,
    /// In a journal, the size that the record had then.
    pub record_bytes: usize,
    /// 0 outside a journal.
    pub at_ms: u64,
}

#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct PartItems {
    pub keys: Vec<NamedKey>,
    /// Whether further keys may follow those.
    pub more: bool,
    pub objects: Vec<Object>,
    /// For each entry from the position on, the index of its key among the objects. None for an entry of another collection.
    /// Ends at the first entry of any other key.
    pub passed: Vec<Option<usize>>,
    /// In an answer that reads nothing: so many entries from the position on are of other collections.
    pub skipped: u64,
}

impl PartItems {
    /// Bytes that it takes, roughly.
    pub fn size_bytes(&self) -> usize {
        let keys = self
            .keys
            .iter()
            .map(|named| named.key.len() + size_of::<NamedKey>());
        keys.chain(self.objects.iter().map(Object::size_bytes))
            .sum::<usize>()
            + size_of_val(&self.passed[..])
    }
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub struct PartRead {
    pub partition: PartitionId,
    pub position: JournalPosition,
    /// The journal's end when the read was asked for. The record of a later entry may not be stored yet.
    pub head: JournalMark,
    pub ask: PartAsk,
}

/// What was found in each partition; none if the journal does not continue the position.
pub type FeedItems = Vec<(PartitionId, Option<PartItems>)>;

#[derive(Debug, Clone, PartialEq, Eq)]
pub struct FeedRead {
    pub request_id: RequestId,
    pub topic: FeedTopic,
    pub parts: Vec<PartRead>,
}

impl FeedRead {
    /// Reads that can run side by side.
    pub fn split(&self) -> Vec<Self> {
        let mut keys = 0;
        let groups = self.parts.split_inclusive(|part| {
            keys += match &part.ask {
                PartAsk::Entries(count) => 1 + count / 8,
                PartAsk::Keys { limit, .. } => 1 + limit.items / 8,
                PartAsk::Objects { keys, .. } => 1 + keys.len(),
            };
            keys >= FEED_JOB_KEYS && std::mem::take(&mut keys) > 0
        });
        groups
            .map(|parts| Self {
                request_id: self.request_id,
                topic: self.topic.clone(),
                parts: parts.to_vec(),
            })
            .collect()
    }

    pub fn run(&self, storage: &(impl Storage + ?Sized)) -> Result<FeedItems, StorageError> {
        self.parts
            .iter()
            .map(|part| Ok((part.partition, part.run(&self.topic, storage)?)))
            .collect()
    }
}

impl PartRead {
    /// None if the journal does not continue the position.
    pub fn run(
        &self,
        topic: &FeedTopic,
        storage: &(impl Storage + ?Sized),
    ) -> Result<Option<PartItems>, StorageError> {
        let bucket = &topic.bucket;
        let is_followed = topic.filter();
        let examined = |count: usize| match topic.collection {
            Some(_) if count > 0 => FEED_FILTER_ENTRIES,
            _ => count,
        };
        if !self.has_seen_this_history(bucket, storage)? {
            return Ok(None);
        }
        let head = ReplicaRole::Home.head(self.partition, bucket);
        let mut found = PartItems::default();
        match &self.ask {
            PartAsk::Entries(count) => {
                let Some(mut entries) = self.entries(bucket, storage, examined(*count))? else {
                    return Ok(None);
                };
                found.more = self.position.next + (entries.len() as u64) < self.head.end;
                entries.retain(|entry| is_followed(&entry.key));
                found.more |= entries.len() > *count;
                entries.truncate(*count);
                let named = |entry: JournalEntry| NamedKey {
                    key: entry.key,
                    record_bytes: entry.record_bytes,
                    at_ms: entry.at_ms,
                };
                found.keys = entries.into_iter().map(named).collect();
            }
            PartAsk::Keys { after, limit } => {
                let items = records(storage, &head, topic, after, *limit)?;
                found.more = limit.is_reached_by(&items);
                let named = |(place, record): (Bytes, Bytes)| NamedKey {
                    key: place.slice(head.len()..),
                    record_bytes: record.len(),
                    at_ms: 0,
                };
                found.keys = items.into_iter().map(named).collect();
            }
            PartAsk::Objects {
                keys,
                limit,
                is_leading,
            } => {
                let Some(entries) = self.entries(bucket, storage, examined(limit.items))? else {
                    return Ok(None);
                };
                found.objects = objects(storage, &head, keys, limit.bytes, *is_leading)?;
                let indexes: BTreeMap<&Bytes, usize> =
                    keys.iter().zip(0..found.objects.len()).collect();
                found.passed = entries
                    .iter()
                    .map_while(|entry| {
                        let index = indexes.get(&entry.key).copied();
                        (index.is_some() || !is_followed(&entry.key)).then_some(index)
                    })
                    .collect();
            }
        }
        Ok(Some(found))
    }

    fn has_seen_this_history(
        &self,
        bucket: &BucketName,
        storage: &(impl Storage + ?Sized),
    ) -> Result<bool, StorageError> {
        let seen = self.position.seen;
        if seen.end >= self.head.end {
            return Ok(seen == self.head);
        }
        let following =
            unless_corrupt(storage.get(&journal_key(self.partition, bucket, seen.end)))?;
        let following = following.and_then(|entry| JournalEntry::decode(entry).ok());
        Ok(following.is_some_and(|entry| entry.previous_life == seen.life))
    }

    /// None if one of them is trimmed or damaged.
    fn entries(
        &self,
        bucket: &BucketName,
        storage: &(impl Storage + ?Sized),
        count: usize,
    ) -> Result<Option<Vec<JournalEntry>>, StorageError> {
        let numbers = self.position.next
            ..self
                .head
                .end
                .min(self.position.next.saturating_add(count as u64));
        if numbers.is_empty() {
            return Ok(Some(Vec::new()));
        }
        let items = storage.scan(
            journal_range(self.partition, bucket, numbers.clone()),
            count,
        )?;
        let entries = Vec::from_iter(
            items
                .iter()
                .filter_map(numbered)
                .map(|(_, entry)| entry)
                .filter(|entry| !entry.key.is_empty()),
        );
        Ok((entries.len() == numbers.count()).then_some(entries))
    }
}

/// The topic's records after a key. Other collections lie between the key that names one and its further keys.
fn records(
    storage: &(impl Storage + ?Sized),
    head: &[u8],
    topic: &FeedTopic,
    after: &[u8],
    limit: ReadLimit,
) -> Result<Vec<Item>, StorageError> {
    let mut ranges = Vec::new();
    if let Some(name) = &topic.collection {
        let own = [head, name].concat().into()..[head, name, &[0]].concat().into();
        ranges.extend(after.is_empty().then_some(own));
        ranges.extend(topic.prefix().map(|it| keys_range(head, &it, after)));
    } else {
        ranges.push(keys_range(head, b"", after));
    }
    let mut items = Vec::new();
    for range in ranges.into_iter().filter(|range| !range.is_empty()) {
        items.extend(storage.scan_from(range, KeyOrder::Ascending, limit)?);
    }
    Ok(items)
}

fn objects(
    storage: &(impl Storage + ?Sized),
    head: &[u8],
    keys: &[Bytes],
    bytes_max: usize,
    is_leading: bool,
) -> Result<Vec<Object>, StorageError> {
    let mut objects = Vec::with_capacity(keys.len());
    let mut bytes = 0;
    for key in keys {
        // A damaged record fails the read: as an empty object, it would be delivered as a delete.
        let record = storage.get(&[head, key].concat())?;
        bytes += record.as_ref().map_or(0, Bytes::len);
        if bytes > bytes_max && !(is_leading && objects.is_empty()) {
            break;
        }
        let record = record
            .map(Record::decode)
            .transpose()
            .map_err(|error| StorageError::Corrupt(format!("a record {error}")))?;
        objects.push(record.unwrap_or_default().object);
    }
    Ok(objects)
}

/// A corrupt item counts as missing.
fn unless_corrupt(
    read: Result<Option<Bytes>, StorageError>,
) -> Result<Option<Bytes>, StorageError> {
    match read {
        Err(StorageError::Corrupt(_)) => Ok(None),
        read => read,
    }
}
