//! Reads the first keys of a span from several partitions of a node, as one ordered list with their objects.
//!
//! Not in the paper. Tombstones are returned like values, because only the coordinator can tell which of them count.
//!
//! Invariant: the result has every key that the partitions hold, up to its last one. The memory that it takes follows the limit,
//! not the number of partitions.

use super::hint_index::HintIndex;
use super::key_span::{ScanSpan, past_receipts};
use super::layout::ReplicaRole;
use super::record::Record;
use super::storage::{KeyOrder, ReadLimit, Storage, StorageError};
use crate::causality::object::{ClockHash, Object};
use crate::names::{BucketName, NodeId, RECEIPT_PREFIX, RequestId};
use crate::ring::partition::PartitionId;
use bytes::Bytes;
use std::collections::{BTreeMap, VecDeque};

/// One partition that a node is to read.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct SpanPart {
    pub partition: PartitionId,
    /// The node is a fallback for the named one: it returns all that it knows, from its hints as well.
    pub hint_for: Option<NodeId>,
    /// False: another replica sends the objects, and this one only their hashes.
    pub with_objects: bool,
}

/// What a replica reports of one key.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum HeldCopy {
    Object(Object),
    Hash(ClockHash),
}

/// The first keys of a span.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct SpanItems {
    /// In the order of the span.
    pub items: Vec<(Bytes, HeldCopy)>,
    /// Whether the span has more keys. Then there is at least one item.
    pub more: bool,
    /// The items whose records are damaged. They are not sent: the standing of their partitions says so.
    pub damaged: Vec<(PartitionId, Bytes)>,
}

impl SpanItems {
    /// Bytes that it takes, roughly.
    pub fn size_bytes(&self) -> usize {
        self.items.iter().map(item_bytes).sum()
    }
}

fn item_bytes((key, copy): &(Bytes, HeldCopy)) -> usize {
    match copy {
        HeldCopy::Object(object) => key.len() + object.size_bytes(),
        HeldCopy::Hash(_) => key.len() + size_of::<ClockHash>(),
    }
}

/// All that it takes to read a span for one request.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct SpanRead {
    /// The request, and a hash of what this node answers for. A read is of no use to another request, or after that has changed.
    purpose: (RequestId, u64),
    cursors: VecDeque<SpanCursor>,
    span: ScanSpan,
    limit: ReadLimit,
    partitions: usize,
    /// It reads only the partitions whose number leaves this remainder with this divisor.
    share: (usize, usize),
}

impl SpanRead {
    pub fn new(
        purpose: (RequestId, u64),
        bucket: &BucketName,
        parts: &[SpanPart],
        hint_index: &HintIndex,
        span: ScanSpan,
        limit: ReadLimit,
    ) -> Self {
        let mut cursors: VecDeque<SpanCursor> = VecDeque::new();
        for (number, part) in parts.iter().enumerate() {
            let homes = hint_index.homes_in(part.partition);
            let hints = homes.filter(|_| part.hint_for.is_some());
            let roles = hints.map(|home| ReplicaRole::Hint(home.clone()));
            cursors.extend(roles.chain([ReplicaRole::Home]).map(|role| SpanCursor {
                number,
                partition: part.partition,
                head: role.head(part.partition, bucket),
                with_objects: part.with_objects,
                last: None,
                turns: 0,
            }));
        }
        Self {
            purpose,
            cursors,
            span,
            limit,
            partitions: parts.len(),
            share: (0, 1),
        }
    }

    pub fn partitions(&self) -> usize {
        self.partitions / self.share.1
    }

    /// Reads that can run side by side, and whose results `join` takes.
    pub fn split(&self, parts_max: usize) -> impl Iterator<Item = Self> {
        let parts = self.partitions.clamp(1, parts_max);
        (0..parts).map(move |part| Self {
            share: (part, parts),
            ..self.clone()
        })
    }

    pub fn is_part_of(&self, whole: &Self) -> bool {
        (self.purpose, &self.span, self.limit, &self.cursors)
            == (whole.purpose, &whole.span, whole.limit, &whole.cursors)
    }

    /// Ends where the first incomplete part ends, because that one may have left out later keys.
    pub fn join(&self, mut parts: Vec<SpanItems>) -> SpanItems {
        if parts.len() <= 1 {
            return parts.pop().unwrap_or_default();
        }
        let order = self.span.order;
        let ends = parts
            .iter()
            .filter(|part| part.more)
            .filter_map(|part| Some(part.items.last()?.0.clone()));
        let end = ends.min_by(|a, b| order.compare(a, b));
        let mut damaged = Vec::from_iter(parts.iter().flat_map(|part| &part.damaged).cloned());
        let mut items = Vec::from_iter(parts.into_iter().flat_map(|part| part.items));
        items.retain(|(key, _)| {
            end.as_ref()
                .is_none_or(|end| order.compare(key, end).is_le())
        });
        items.sort_by(|(a, _), (b, _)| order.compare(a, b));
        let mut bytes = 0;
        let fitting = items.iter().take(self.limit.items).take_while(|item| {
            bytes += item_bytes(item);
            bytes <= self.limit.bytes
        });
        let fitting = fitting.count().max(1);
        let more = end.is_some() || fitting < items.len();
        items.truncate(fitting);
        damaged.retain(|(_, key)| {
            items
                .last()
                .is_some_and(|(last, _)| order.compare(key, last).is_le())
        });
        SpanItems {
            items,
            more,
            damaged,
        }
    }

    /// The first keys of the span in these partitions: at least one, if there is one, and otherwise within the limit.
    pub fn run(&self, storage: &(impl Storage + ?Sized)) -> Result<SpanItems, StorageError> {
        let (span, (part, parts)) = (&self.span, self.share);
        let mut cursors: VecDeque<_> = self
            .cursors
            .iter()
            .filter(|cursor| cursor.number % parts == part)
            .cloned()
            .collect();
        // Keys are spread unevenly, so a part reads more than its share.
        let ample = |whole: usize| whole.min((whole / parts + 2).saturating_mul(2));
        let limit = ReadLimit {
            items: ample(self.limit.items),
            bytes: ample(self.limit.bytes),
        };
        // One key beyond the limit shows whether there are more.
        let share = limit.items / cursors.len().max(1) + 1;
        let mut window = SpanWindow::new(span.clone(), limit);
        // The cursors take turns, so that the window narrows before any of them has read far.
        while let Some(mut cursor) = cursors.pop_front() {
            let mut rest = window.span.clone();
            if let Some(last) = &cursor.last {
                rest.skip_through(last);
            }
            if rest.is_empty() {
                continue;
            }
            let turn = ReadLimit {
                items: (share << cursor.turns.min(16)).min(limit.items + 1),
                bytes: limit.bytes + 1,
            };
            let range = rest.storage_range(&cursor.head);
            let found = storage.scan_from(range, span.order, turn)?;
            let bytes = found.iter().map(|(_, record)| record.len()).sum();
            let has_more = turn.is_reached(found.len(), bytes);
            for (place, record) in found {
                let key = place.slice(cursor.head.len()..);
                if key.starts_with(RECEIPT_PREFIX) {
                    cursor.last = Some(past_receipts(span.order));
                } else {
                    cursor.last = Some(key.clone());
                    window.add(key, record, &cursor);
                }
            }
            if has_more {
                cursor.turns += 1;
                cursors.push_back(cursor);
            }
        }
        Ok(window.finish())
    }
}

/// How far one range of the storage has been read.
#[derive(Debug, Clone, PartialEq, Eq)]
struct SpanCursor {
    /// The place of its partition among those of the read.
    number: usize,
    partition: PartitionId,
    head: Bytes,
    with_objects: bool,
    last: Option<Bytes>,
    /// Each turn reads twice as much as the one before: a collection has all its keys in one partition.
    turns: u32,
}

/// The first keys among those seen so far.
struct SpanWindow {
    /// Ends before the first key that did not fit.
    span: ScanSpan,
    limit: ReadLimit,
    entries: BTreeMap<Bytes, WindowEntry>,
    bytes: usize,
    more: bool,
}

#[derive(Default)]
struct WindowEntry {
    /// The node's own copy and its hints.
    records: Vec<(PartitionId, Bytes)>,
    with_object: bool,
}

impl SpanWindow {
    fn new(span: ScanSpan, limit: ReadLimit) -> Self {
        Self {
            span,
            limit,
            entries: BTreeMap::new(),
            bytes: 0,
            more: false,
        }
    }

    fn add(&mut self, key: Bytes, record: Bytes, cursor: &SpanCursor) {
        if !self.span.contains(&key) {
            return;
        }
        self.bytes += record.len();
        let entry = self.entries.entry(key).or_default();
        entry.records.push((cursor.partition, record));
        entry.with_object = cursor.with_objects;
        while self.is_overfull()
            && let Some((key, entry)) = self.pop_furthest()
        {
            self.bytes -= entry
                .records
                .iter()
                .map(|(_, record)| record.len())
                .sum::<usize>();
            self.span.stop_before(&key);
            self.more = true;
        }
    }

    fn is_overfull(&self) -> bool {
        let keys = self.entries.len();
        keys > 1 && (keys > self.limit.items || self.bytes > self.limit.bytes)
    }

    fn pop_furthest(&mut self) -> Option<(Bytes, WindowEntry)> {
        match self.span.order {
            KeyOrder::Ascending => self.entries.pop_last(),
            KeyOrder::Descending => self.entries.pop_first(),
        }
    }

    fn finish(self) -> SpanItems {
        let entries = self.span.order.arrange(self.entries.into_iter());
        let mut damaged = Vec::new();
        let items = entries.map(|(key, entry)| {
            let records = entry.records.into_iter().filter_map(|(partition, record)| {
                Record::decode(record)
                    .inspect_err(|_| damaged.push((partition, key.clone())))
                    .ok()
            });
            let object = records.map(|record| record.object).reduce(|mut all, one| {
                all.sync(one);
                all
            });
            let object = object.unwrap_or_default();
            if entry.with_object {
                (key, HeldCopy::Object(object))
            } else {
                (key, HeldCopy::Hash(object.clock_hash()))
            }
        });
        SpanItems {
            items: items.collect(),
            more: self.more,
            damaged,
        }
    }
}
