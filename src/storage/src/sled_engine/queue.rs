//! Batches in the order in which sled is to get them, and when several become one.
//!
//! Knows nothing of readers or of syncs.
//!
//! Invariant: a change is dropped only by joining all batches from its own to the one that replaces it. A joined batch is atomic,
//! so a crash still leaves the state after some prefix of the batches.

use super::extent::CHUNK_BYTES;
use super::stored::{self, Stored};
use crate::buffer::bytes_of;
use crate::changes::newest_per_key;
use crate::envelope::Packing;
use bytes::Bytes;

/// What a change costs sled beside its own bytes: a page of the tree.
const PAGE_BYTES: usize = 4 * 1024;
/// A value of this size replaces the one that waits under its key. Joining their batches costs less than writing both.
const LARGE_VALUE_BYTES: usize = 256 * 1024;
/// A joined batch passes through the journal, so it is written twice, and this many changes are added.
const JOURNAL_CHANGES: usize = 4;
/// A heavier queue is not joined: a sync shows that it makes progress only between batches.
const JOINED_WEIGHT_MAX: usize = 16 * 1024 * 1024;

/// Batches, as one list of their changes.
#[derive(Debug, Default)]
pub struct Queue {
    changes: Vec<Change>,
    bytes: usize,
    weight: usize,
}

/// The change of one key.
#[derive(Debug)]
pub struct Change {
    pub key: Bytes,
    /// `None` deletes.
    pub value: Option<QueuedValue>,
    ends_batch: bool,
}

/// A value on its way into sled.
#[derive(Debug)]
pub enum QueuedValue {
    /// In its envelope already. The buffer and sled's page share these bytes.
    Inline(sled::IVec),
    /// To be stored as a run.
    Long(Bytes),
}

impl Queue {
    /// The memory of its changes.
    pub fn bytes(&self) -> usize {
        self.bytes
    }

    /// The weight of all that was added.
    pub fn weight(&self) -> usize {
        self.weight
    }

    /// No key occurs twice in a batch.
    pub fn batches(&self) -> impl Iterator<Item = &[Change]> {
        self.changes.split_inclusive(|change| change.ends_batch)
    }

    pub fn push(&mut self, batch: Vec<Change>) {
        self.weight += weight(batch.len(), bytes(&batch));
        let replaced = batch
            .iter()
            .filter(|change| change.is_large())
            .filter_map(|change| self.changes.iter().rposition(|old| old.key == change.key))
            .min();
        match replaced {
            Some(index) => self.join(index, batch),
            None => self.extend(batch),
        }
    }

    /// Adds all batches of a queue that comes after this one.
    pub fn append(&mut self, later: Self) {
        self.changes.extend(later.changes);
        self.bytes += later.bytes;
        self.weight += later.weight;
    }

    /// Joins all batches if so many changes are replaced by later ones that it pays. `newest_weight` is that of the rest.
    pub fn combine_if_cheaper(&mut self, newest_weight: usize) {
        let joined_weight = 2 * newest_weight + weight(JOURNAL_CHANGES, 0);
        if (joined_weight..=JOINED_WEIGHT_MAX).contains(&self.weight) {
            self.join(0, Vec::new());
        }
    }

    /// Makes one batch of the batch that has the change at `index`, all later ones, and `last`.
    fn join(&mut self, index: usize, last: Vec<Change>) {
        let before = &self.changes[..index];
        let start = before.iter().rposition(|change| change.ends_batch);
        let mut joined = self.changes.split_off(start.map_or(0, |end| end + 1));
        self.bytes -= bytes(&joined);
        joined.extend(last);
        newest_per_key(&mut joined, |change| &change.key);
        self.extend(joined);
    }

    fn extend(&mut self, mut batch: Vec<Change>) {
        let count = batch.len();
        for (index, change) in batch.iter_mut().enumerate() {
            change.ends_batch = index + 1 == count;
        }
        self.bytes += bytes(&batch);
        self.changes.extend(batch);
    }
}

impl QueuedValue {
    pub fn content(&self) -> Bytes {
        match self {
            Self::Inline(sealed) => stored::inline_value(sealed.clone()),
            Self::Long(value) => value.clone(),
        }
    }
}

impl Change {
    pub fn new(key: Bytes, value: Option<Bytes>) -> Self {
        let value = value.map(|value| {
            if value.len() <= CHUNK_BYTES {
                QueuedValue::Inline(Stored::Inline(&value).seal(&key, Packing::Plain).into())
            } else {
                QueuedValue::Long(value)
            }
        });
        Self {
            key,
            value,
            ends_batch: false,
        }
    }

    /// What a read of the key returns after this change.
    pub fn content(&self) -> Option<Bytes> {
        self.value.as_ref().map(QueuedValue::content)
    }

    fn value_bytes(&self) -> Option<usize> {
        self.value.as_ref().map(|value| match value {
            QueuedValue::Inline(sealed) => sealed.len(),
            QueuedValue::Long(value) => value.len(),
        })
    }

    fn is_large(&self) -> bool {
        self.value_bytes() >= Some(LARGE_VALUE_BYTES)
    }
}

/// The work that so many changes of so many bytes are for sled, in bytes.
pub fn weight(changes: usize, bytes: usize) -> usize {
    changes * PAGE_BYTES + bytes
}

/// The memory of these changes.
pub fn bytes(changes: &[Change]) -> usize {
    let held = |change: &Change| bytes_of(&change.key, change.value_bytes());
    changes.iter().map(held).sum()
}

#[cfg(test)]
mod tests {
    use super::*;

    fn batch(changes: &[(&'static str, usize)]) -> Vec<Change> {
        let put = |&(key, bytes): &(&'static str, usize)| {
            Change::new(Bytes::from(key), Some(vec![0; bytes].into()))
        };
        changes.iter().map(put).collect()
    }

    /// Each batch as `key=length key=length`.
    fn listed(queue: &Queue) -> Vec<String> {
        let change = |change: &Change| {
            let length = change.content().expect("a put").len();
            format!("{}={length}", String::from_utf8_lossy(&change.key))
        };
        let batch = |batch: &[Change]| batch.iter().map(change).collect::<Vec<_>>().join(" ");
        queue.batches().map(batch).collect()
    }

    #[test]
    fn a_large_value_is_written_once_and_no_batch_overtakes_another() {
        let mut queue = Queue::default();
        queue.push(batch(&[("first", 1)]));
        queue.push(batch(&[("beside", 1), ("large", LARGE_VALUE_BYTES)]));
        queue.push(batch(&[("between", 1)]));
        queue.push(batch(&[("large", LARGE_VALUE_BYTES + 1)]));
        queue.push(batch(&[("first", 2)]));
        assert!(queue.bytes() < 2 * LARGE_VALUE_BYTES);
        let joined = format!("beside=1 between=1 large={}", LARGE_VALUE_BYTES + 1);
        assert_eq!(listed(&queue), ["first=1", &joined, "first=2"]);
    }

    #[test]
    fn batches_are_combined_only_if_most_changes_were_replaced() {
        let newest_weight = weight(2, bytes(&batch(&[("a", 20), ("b", 20)])));
        let after = |rounds: usize| {
            let mut queue = Queue::default();
            for round in 1..=rounds {
                queue.push(batch(&[("b", round)]));
                queue.push(batch(&[("a", round)]));
            }
            queue.combine_if_cheaper(newest_weight);
            listed(&queue)
        };
        assert_eq!(after(2), ["b=1", "a=1", "b=2", "a=2"]);
        assert_eq!(after(20), ["a=20 b=20"]);
    }
}
