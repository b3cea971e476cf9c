//! What was applied and not yet written to an engine's file.
//!
//! A shard that wrote to an engine itself would wait for the disk: redb has one writer at a time, which syncs while it commits,
//! and sled syncs before it reads back a page that it has written. So batches gather here, and the next sync writes them.
//!
//! Knows nothing of either engine.
//!
//! Invariant: what is being written stays visible here until it can be read there, and newer changes
//! cover older ones.

use crate::callback::Callback;
use crate::changes::Changes;
use bytes::Bytes;
use rejoin_core::owned_bytes::ALLOCATION_BYTES;
use rejoin_core::replica::storage::KeyOrder;
use std::cmp::Ordering;
use std::collections::BTreeMap;
use std::collections::btree_map::Entry;
use std::iter::Peekable;
use std::ops::Range;
use std::sync::Arc;

/// A change of one key; `None` deletes.
pub type BufferedWrite = (Bytes, Option<Bytes>);

/// The changes that are not in the file.
#[derive(Debug, Default)]
pub struct Buffer {
    waiting: Changes,
    waiting_bytes: usize,
    writing: Arc<Changes>,
}

/// The callback by which a full buffer asks for a sync.
pub type Syncer = Callback<dyn Fn() + Send + Sync>;

impl Buffer {
    /// Adds a change; `None` deletes.
    pub fn put(&mut self, key: Bytes, value: Option<Bytes>) {
        self.waiting_bytes += bytes_of(&key, value.as_ref().map(Bytes::len));
        match self.waiting.entry(key) {
            Entry::Vacant(entry) => drop(entry.insert(value)),
            Entry::Occupied(mut entry) => {
                let before = entry.insert(value);
                self.waiting_bytes -= bytes_of(entry.key(), before.as_ref().map(Bytes::len));
            }
        }
    }

    /// The memory of the changes that wait.
    pub fn waiting_bytes(&self) -> usize {
        self.waiting_bytes
    }

    /// All that waits is now being written; `None` if nothing waits.
    pub fn begin_writing(&mut self) -> Option<Arc<Changes>> {
        if self.waiting.is_empty() {
            return None;
        }
        assert!(self.writing.is_empty(), "one write at a time");
        self.waiting_bytes = 0;
        self.writing = Arc::new(std::mem::take(&mut self.waiting));
        Some(Arc::clone(&self.writing))
    }

    /// What was being written is in the file. It is returned, so that the caller can free it without a lock.
    pub fn written(&mut self) -> Arc<Changes> {
        std::mem::take(&mut self.writing)
    }

    /// The newest change of a key; outer `None`: the file knows.
    pub fn get(&self, key: &[u8]) -> Option<Option<Bytes>> {
        let newest = self.waiting.get(key).or_else(|| self.writing.get(key));
        newest.cloned()
    }

    /// The newest changes of a range in this order, up to those that put `puts_max` items.
    pub fn range(
        &self,
        range: &Range<Bytes>,
        order: KeyOrder,
        puts_max: usize,
    ) -> Vec<BufferedWrite> {
        let mut entries = Vec::new();
        let mut puts = 0;
        let newer = order.arrange(within(&self.waiting, range));
        let older = order.arrange(within(&self.writing, range));
        for entry in Layered::new(newer, older, order) {
            if puts == puts_max {
                break;
            }
            puts += usize::from(entry.1.is_some());
            entries.push(entry);
        }
        entries
    }
}

impl AsMut<Self> for Buffer {
    fn as_mut(&mut self) -> &mut Self {
        self
    }
}

/// Two sequences of the same order as one, in which the newer covers the older.
pub struct Layered<N: Iterator<Item = BufferedWrite>, O: Iterator<Item = BufferedWrite>> {
    newer: Peekable<N>,
    older: Peekable<O>,
    order: KeyOrder,
}

impl<N: Iterator<Item = BufferedWrite>, O: Iterator<Item = BufferedWrite>> Layered<N, O> {
    pub fn new(newer: N, older: O, order: KeyOrder) -> Self {
        Self {
            newer: newer.peekable(),
            older: older.peekable(),
            order,
        }
    }
}

impl<N: Iterator<Item = BufferedWrite>, O: Iterator<Item = BufferedWrite>> Iterator
    for Layered<N, O>
{
    type Item = BufferedWrite;

    fn next(&mut self) -> Option<BufferedWrite> {
        let order = match (self.newer.peek(), self.older.peek()) {
            (Some((newer, _)), Some((older, _))) => self.order.compare(newer, older),
            (Some(_), None) => Ordering::Less,
            (None, _) => Ordering::Greater,
        };
        if order == Ordering::Equal {
            self.older.next();
        }
        match order {
            Ordering::Greater => self.older.next(),
            Ordering::Less | Ordering::Equal => self.newer.next(),
        }
    }
}

fn within<'a>(
    changes: &'a BTreeMap<Bytes, Option<Bytes>>,
    range: &Range<Bytes>,
) -> impl DoubleEndedIterator<Item = BufferedWrite> + use<'a> {
    let within = changes.range(range.clone());
    within.map(|(key, value)| (key.clone(), value.clone()))
}

/// What an entry takes in memory; small ones weigh little beside what holds them.
pub fn bytes_of(key: &Bytes, value_bytes: Option<usize>) -> usize {
    let value = value_bytes.map_or(0, |bytes| bytes + ALLOCATION_BYTES);
    size_of::<BufferedWrite>() + key.len() + ALLOCATION_BYTES + value
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;

    fn changes() -> impl Strategy<Value = Changes> {
        let key = (0..12u8).prop_map(|key| Bytes::from(vec![key]));
        let value = proptest::option::of(any::<u8>().prop_map(|byte| Bytes::from(vec![byte; 3])));
        proptest::collection::btree_map(key, value, 0..8)
    }

    fn add(buffer: &mut Buffer, changes: Changes) -> usize {
        for (key, value) in changes {
            buffer.put(key, value);
        }
        buffer.waiting_bytes()
    }

    proptest! {
        #[test]
        fn newer_changes_cover_older_ones(older in changes(), newer in changes(), puts_max in 0..10usize) {
            let mut buffer = Buffer::default();
            add(&mut buffer, older.clone());
            buffer.begin_writing();
            add(&mut buffer, newer.clone());
            let mut both = older;
            both.extend(newer);
            for key in 0..12u8 {
                prop_assert_eq!(buffer.get(&[key]), both.get(&[key][..]).cloned());
            }
            let found = buffer.range(&(Bytes::new()..Bytes::from_static(&[255])), KeyOrder::Ascending, puts_max);
            let puts = found.iter().filter(|(_, value)| value.is_some()).count();
            prop_assert!(puts <= puts_max);
            prop_assert!(both.iter().map(|(k, v)| (k.clone(), v.clone())).zip(found.clone()).all(|(a, b)| a == b));
            prop_assert!(puts == puts_max || found.len() == both.len());
        }

        #[test]
        fn the_bytes_that_wait_are_counted(batches in proptest::collection::vec(changes(), 0..5)) {
            let mut buffer = Buffer::default();
            let told: Vec<usize> = batches.into_iter().map(|batch| add(&mut buffer, batch)).collect();
            let bytes: usize = buffer.waiting.iter().map(|(k, v)| bytes_of(k, v.as_ref().map(Bytes::len))).sum();
            prop_assert_eq!(told.last().copied().unwrap_or(0), bytes);
        }
    }
}
