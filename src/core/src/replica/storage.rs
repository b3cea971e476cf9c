//! What the core asks of a local storage engine (Dynamo 4.9 "local persistence engine", 5).
//!
//! Small on purpose: get, ordered scan, atomic batch, sync. Knows nothing of objects, the network or
//! files. Implemented in memory and on disk outside the core, and by the simulator.
//!
//! Invariant: after `sync` returns, every batch applied before it was called survives power loss.

use super::layout::object_at;
use bytes::Bytes;
use std::cmp::Ordering;
use std::ops::Range;

/// Why the engine did not do what it was asked.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum StorageError {
    /// The item fails its checksum. Repair it from the other replicas.
    #[error("a stored item fails its checksum: {0}")]
    Corrupt(String),
    /// Reading still works, writing does not, and of this batch nothing was written.
    #[error("the storage is read-only: {0}")]
    ReadOnly(String),
    /// The disk had no room for the batch. Whether it was applied is unknown; the engine takes nothing more, and can be
    /// opened again once there is room.
    #[error("the disk is full: {0}")]
    Full(String),
    /// The engine failed. Whether a batch was applied is unknown; nothing more may be acknowledged.
    #[error("the storage failed: {0}")]
    Failed(String),
    /// Only a probe sees this: the item is not in memory yet.
    #[error("the disk has not answered in time")]
    NotLoaded,
}

impl StorageError {
    /// Whether it is unknown if the batch is on the disk, now or after a restart.
    pub fn is_in_doubt(&self) -> bool {
        matches!(self, Self::Full(_) | Self::Failed(_))
    }
}

/// One change of a batch.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Mutation {
    Put { key: Bytes, value: Bytes },
    Delete { key: Bytes },
}

/// Changes that are applied all or none.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct Batch {
    pub changes: Vec<Mutation>,
}

impl Batch {
    pub fn put(&mut self, key: Bytes, value: Bytes) {
        self.changes.push(Mutation::Put { key, value });
    }

    pub fn delete(&mut self, key: Bytes) {
        self.changes.push(Mutation::Delete { key });
    }
}

/// One item of a scan: its key and its value.
pub type Item = (Bytes, Bytes);

/// The value that a scan returns for a damaged item. A record gets an empty one, which does not decode, so that its reader sees
/// the gap. Other items are skipped.
pub fn damaged_value(key: &Bytes) -> Option<Bytes> {
    object_at(key).map(|_| Bytes::new())
}

/// The direction in which keys are read.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum KeyOrder {
    Ascending,
    Descending,
}

impl KeyOrder {
    /// `Less` if `a` is read before `b`.
    pub fn compare(self, a: &[u8], b: &[u8]) -> Ordering {
        match self {
            Self::Ascending => a.cmp(b),
            Self::Descending => b.cmp(a),
        }
    }

    /// The next element of an ascending sequence, from its front or from its back.
    pub fn next<I: DoubleEndedIterator>(self, ascending: &mut I) -> Option<I::Item> {
        match self {
            Self::Ascending => ascending.next(),
            Self::Descending => ascending.next_back(),
        }
    }

    /// An ascending sequence in this order.
    pub fn arrange<I: DoubleEndedIterator>(
        self,
        mut ascending: I,
    ) -> impl Iterator<Item = I::Item> {
        std::iter::from_fn(move || self.next(&mut ascending))
    }
}

/// Where a read of a range stops: after this many items, or with the item that brings their values to this many bytes.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct ReadLimit {
    pub items: usize,
    pub bytes: usize,
}

impl ReadLimit {
    /// So many items of any size.
    pub fn of_items(items: usize) -> Self {
        Self {
            items,
            bytes: usize::MAX,
        }
    }

    /// Whether a read stops after so many items and bytes.
    pub fn is_reached(self, items: usize, bytes: usize) -> bool {
        items >= self.items || bytes >= self.bytes
    }

    /// What is left of the limit after these items.
    pub fn after(self, items: &[Item]) -> Self {
        Self {
            items: self.items.saturating_sub(items.len()),
            bytes: self
                .bytes
                .saturating_sub(items.iter().map(|(_, value)| value.len()).sum()),
        }
    }

    /// Whether a read that has returned these items may have left some out.
    pub fn is_reached_by(self, items: &[Item]) -> bool {
        self.after(items).is_reached(0, 0)
    }

    /// The first of these items, up to the limit. Takes no further one from the iterator.
    pub fn take(self, mut items: impl Iterator<Item = Item>) -> Vec<Item> {
        let mut taken = Vec::new();
        let mut bytes = 0;
        while !self.is_reached(taken.len(), bytes)
            && let Some(item) = items.next()
        {
            bytes += item.1.len();
            taken.push(item);
        }
        taken
    }
}

/// An ordered map of bytes.
pub trait Storage: 'static {
    fn get(&self, key: &[u8]) -> Result<Option<Bytes>, StorageError>;

    /// The first `items_max` items of `range`, in ascending order of the keys. A corrupt item is counted by the engine, and
    /// has its [`damaged_value`]; `get` reports it.
    fn scan(&self, range: Range<Bytes>, items_max: usize) -> Result<Vec<Item>, StorageError>;

    /// The items at one end of `range`, in this order; corrupt ones as in `scan`. An engine for real data must seek to that
    /// end: the default reads the whole range to go backwards.
    fn scan_from(
        &self,
        range: Range<Bytes>,
        order: KeyOrder,
        limit: ReadLimit,
    ) -> Result<Vec<Item>, StorageError> {
        let items_max = if order == KeyOrder::Ascending {
            limit.items
        } else {
            usize::MAX
        };
        let all = self.scan(range, items_max)?;
        Ok(limit.take(order.arrange(all.into_iter())))
    }

    /// All changes or none, also over a crash. Not durable before the next `sync`.
    fn apply(&mut self, batch: Batch) -> Result<(), StorageError>;

    /// Makes every applied batch durable. May block; the shell calls it away from the shards, once for all waiting writes (group
    /// commit).
    fn sync(&mut self) -> Result<(), StorageError>;
}
