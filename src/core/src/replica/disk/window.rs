//! One read of the disk, and its result, kept current with the shard's own writes.
//!
//! Invariant: a write that is made while the read runs is applied to its result, so it does not matter whether the read saw it.

use crate::limits::versions::RETAINED_MERGES_READ_MAX;
use crate::owned_bytes::ALLOCATION_BYTES;
use crate::replica::change_journal::read::{FeedItems, FeedRead, PartItems};
use crate::replica::layout::{behind, merge_log_prefix};
use crate::replica::span_read::{SpanItems, SpanRead};
use crate::replica::storage::{Item, KeyOrder, ReadLimit, Storage, StorageError};
use bytes::Bytes;
use std::ops::Range;

/// What is asked of the disk.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum DiskRead {
    Item(Bytes),
    /// The whole merge log of a key.
    Log(Range<Bytes>),
    Range(Range<Bytes>, ReadLimit),
    /// Serves one request, which has arrived before the read began. So it need not be kept current.
    Span(Box<SpanRead>),
    /// The same holds for this.
    Feed(Box<FeedRead>),
}

/// What the disk has.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Stretch {
    Item(Option<Bytes>),
    /// All items of a range, in order.
    Items(Vec<Item>),
    Span(Box<SpanItems>),
    Feed(FeedItems),
}

#[derive(Debug)]
pub struct DiskWindow {
    /// A range ends where its limit has stopped the read.
    pub read: DiskRead,
    /// None until the read has ended.
    pub found: Option<Result<Stretch, StorageError>>,
    written_meanwhile: Vec<(Bytes, Option<Bytes>)>,
}

impl DiskRead {
    pub fn run(&self, storage: &dyn Storage) -> Result<Stretch, StorageError> {
        match self {
            Self::Item(key) => storage.get(key).map(Stretch::Item),
            Self::Log(range) => storage
                .scan(range.clone(), RETAINED_MERGES_READ_MAX)
                .map(Stretch::Items),
            Self::Range(range, limit) => storage
                .scan_from(range.clone(), KeyOrder::Ascending, *limit)
                .map(Stretch::Items),
            Self::Span(span) => span.run(storage).map(Box::new).map(Stretch::Span),
            Self::Feed(feed) => feed.run(storage).map(Stretch::Feed),
        }
    }

    /// The name under which an item or a merge log is found.
    pub fn name(&self) -> Option<&Bytes> {
        match self {
            Self::Item(name) | Self::Log(Range { start: name, .. }) => Some(name),
            Self::Range(..) | Self::Span(_) | Self::Feed(_) => None,
        }
    }

    /// The name of the item or merge log that a storage key belongs to.
    pub fn name_of(key: &[u8]) -> &[u8] {
        merge_log_prefix(key).unwrap_or(key)
    }

    /// The end of the range, if this is a range that contains the key.
    pub fn end_from(&self, key: &[u8]) -> Option<&Bytes> {
        match self {
            Self::Range(range, _) if range.start <= key && key < range.end => Some(&range.end),
            _ => None,
        }
    }
}

impl Stretch {
    pub fn value(&self, key: &[u8]) -> Option<Bytes> {
        match self {
            Self::Item(value) => value.clone(),
            _ => self
                .items_from(key)
                .first()
                .filter(|(first, _)| first == key)
                .map(|(_, value)| value.clone()),
        }
    }

    pub fn items_from(&self, start: &[u8]) -> &[Item] {
        match self {
            Self::Items(items) => &items[items.partition_point(|(key, _)| key < start)..],
            Self::Item(_) | Self::Span(_) | Self::Feed(_) => &[],
        }
    }

    pub fn on_write(&mut self, key: &Bytes, value: Option<&Bytes>) {
        match self {
            Self::Item(item) => *item = value.cloned(),
            Self::Items(items) => {
                match (items.binary_search_by(|(other, _)| other.cmp(key)), value) {
                    (Ok(index), Some(value)) => items[index].1 = value.clone(),
                    (Ok(index), None) => drop(items.remove(index)),
                    (Err(index), Some(value)) => items.insert(index, (key.clone(), value.clone())),
                    (Err(_), None) => {}
                }
            }
            Self::Span(_) | Self::Feed(_) => {}
        }
    }

    /// The memory that it holds.
    pub fn bytes(&self) -> usize {
        match self {
            Self::Item(value) => value
                .as_ref()
                .map_or(0, |value| value.len() + ALLOCATION_BYTES),
            Self::Items(items) => items
                .iter()
                .map(|(key, value)| {
                    size_of::<Item>() + key.len() + value.len() + 2 * ALLOCATION_BYTES
                })
                .sum(),
            Self::Span(span) => span.size_bytes(),
            Self::Feed(parts) => parts
                .iter()
                .filter_map(|(_, found)| found.as_ref())
                .map(PartItems::size_bytes)
                .sum(),
        }
    }
}

impl DiskWindow {
    pub fn new(read: DiskRead, found: Option<Stretch>) -> Self {
        Self {
            read,
            found: found.map(Ok),
            written_meanwhile: Vec::new(),
        }
    }

    pub fn content(&self) -> Result<&Stretch, StorageError> {
        self.found
            .as_ref()
            .ok_or(StorageError::NotLoaded)?
            .as_ref()
            .map_err(Clone::clone)
    }

    pub fn on_read(&mut self, found: Result<Stretch, StorageError>) {
        if let (DiskRead::Range(range, limit), Ok(Stretch::Items(items))) = (&mut self.read, &found)
            && limit.is_reached_by(items)
            && let Some((last, _)) = items.last()
        {
            range.end = behind(last);
            self.written_meanwhile
                .retain(|(key, _)| range.contains(key));
        }
        self.found = Some(found);
        for (key, value) in std::mem::take(&mut self.written_meanwhile) {
            self.on_write(&key, value.as_ref());
        }
    }

    /// The key must be one that the read is about.
    pub fn on_write(&mut self, key: &Bytes, value: Option<&Bytes>) {
        match (&mut self.found, &self.read) {
            (None, _) => {
                self.written_meanwhile.retain(|(other, _)| other != key);
                self.written_meanwhile.push((key.clone(), value.cloned()));
            }
            (Some(Ok(content)), _) => content.on_write(key, value),
            (Some(failed), DiskRead::Item(_)) => *failed = Ok(Stretch::Item(value.cloned())),
            (Some(_), _) => {}
        }
    }
}
