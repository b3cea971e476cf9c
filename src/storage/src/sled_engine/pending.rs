//! The batches that wait in memory for the next sync to hand them to sled.
//!
//! Knows nothing of sled itself, and does not decide when to sync.
//!
//! Invariant: batches reach sled in the order in which they were applied, so a crash keeps a prefix of them. They stay readable
//! here until their sync has ended.

use crate::buffer::{Buffer, bytes_of};
use crate::changes::Changes;
use std::time::{Duration, Instant};

/// What a change costs sled beside its own bytes: a page of the tree.
const PAGE_BYTES: usize = 4 * 1024;
/// A value of this size replaces the one that waits under its key. Joining their batches costs less than writing both.
const LARGE_VALUE_BYTES: usize = 256 * 1024;
/// A sync of a fast disk ends within this time.
const QUICK_SYNC: Duration = Duration::from_millis(10);
/// A sync of this weight changes too few pages to fill sled's cache.
const LIGHT_SYNC_WEIGHT: usize = 512 * 1024;

/// The batches that are not synced.
#[derive(Debug, Default)]
pub struct Pending {
    buffer: Buffer,
    batches: Vec<Changes>,
    bytes: usize,
    weight: usize,
    /// When the running sync began, and its weight.
    sync: Option<(Instant, usize)>,
    last_sync: Duration,
}

impl Pending {
    /// The newest change of each key.
    pub fn buffer(&self) -> &Buffer {
        &self.buffer
    }

    /// The memory of the batches that wait for the next sync.
    pub fn bytes(&self) -> usize {
        self.bytes
    }

    /// The weight of all that was added since the last sync began.
    pub fn weight(&self) -> usize {
        self.weight
    }

    pub fn is_syncing(&self) -> bool {
        self.sync.is_some()
    }

    pub fn add(&mut self, changes: Changes) {
        self.weight += weight(&changes);
        self.buffer.add(changes.clone());
        let joined_from = changes
            .iter()
            .filter(|(_, value)| {
                value
                    .as_ref()
                    .is_some_and(|value| value.len() >= LARGE_VALUE_BYTES)
            })
            .filter_map(|(key, _)| {
                self.batches
                    .iter()
                    .rposition(|batch| batch.contains_key(key))
            })
            .min();
        // The batches in between are joined as well, which keeps the order.
        let mut joined = Changes::new();
        for batch in self
            .batches
            .drain(joined_from.unwrap_or(self.batches.len())..)
        {
            self.bytes -= bytes(&batch);
            joined.extend(batch);
        }
        joined.extend(changes);
        self.bytes += bytes(&joined);
        self.batches.push(joined);
    }

    /// Takes the batches for a sync that begins now.
    pub fn begin_sync(&mut self) -> Vec<Changes> {
        if self.buffer.begin_writing().is_some() {
            self.sync = Some((Instant::now(), self.weight));
        }
        self.bytes = 0;
        self.weight = 0;
        std::mem::take(&mut self.batches)
    }

    pub fn end_sync(&mut self) {
        self.buffer.written();
        if let Some((began, _)) = self.sync.take() {
            self.last_sync = began.elapsed();
        }
    }

    /// Whether a read of sled must be protected from waiting for the running sync.
    ///
    /// The start of a light sync on a fast disk is exempt. Its few pages are almost certainly still cached, and a node under a
    /// durable load is in that state most of the time: protecting its reads would cost two changes of thread for each.
    pub fn may_block_reads(&self) -> bool {
        self.sync.is_some_and(|(began, weight)| {
            weight > LIGHT_SYNC_WEIGHT || self.last_sync.max(began.elapsed()) > QUICK_SYNC
        })
    }
}

/// The work that a batch is for sled, in bytes.
pub fn weight(changes: &Changes) -> usize {
    bytes(changes) + changes.len() * PAGE_BYTES
}

fn bytes(changes: &Changes) -> usize {
    changes
        .iter()
        .map(|(key, value)| bytes_of(key, value.as_ref()))
        .sum()
}

#[cfg(test)]
mod tests {
    use super::*;
    use bytes::Bytes;

    fn batch(key: &'static str, bytes: usize) -> Changes {
        Changes::from([(Bytes::from(key), Some(vec![0; bytes].into()))])
    }

    #[test]
    fn a_large_value_is_written_once_and_no_batch_overtakes_another() {
        let mut pending = Pending::default();
        pending.add(batch("first", 1));
        pending.add(batch("large", LARGE_VALUE_BYTES));
        pending.add(batch("between", 1));
        pending.add(batch("large", LARGE_VALUE_BYTES + 1));
        pending.add(batch("first", 2));
        assert!(pending.bytes() < 2 * LARGE_VALUE_BYTES);

        let mut joined = batch("between", 1);
        joined.extend(batch("large", LARGE_VALUE_BYTES + 1));
        assert!(pending.begin_sync() == [batch("first", 1), joined, batch("first", 2)]);
        assert!(pending.buffer().get(b"between").is_some());
        pending.end_sync();
        assert!(pending.buffer().get(b"between").is_none());
    }
}
