//! The batches that wait in memory for the next sync to hand them to sled.
//!
//! Each shard's batches wait in its own lane. A batch that is not of one shard, such as the ledger's, is a barrier: it waits in
//! the first lane, behind all that was applied before it and ahead of all that follows.
//!
//! Does not call sled, and does not decide when to sync.
//!
//! Invariant: the batches of a shard reach sled in the order in which they were applied, so a crash keeps a prefix of them. They
//! stay readable here until their sync has ended.

use super::queue::{Change, Queue};
use crate::buffer::Buffer;
use crate::lanes::{Lanes, Share, Total};

/// The weight of waiting batches at which a sync is asked for: about a thousand small writes, which delay a durable one little.
pub const SYNC_WEIGHT: usize = 4 * 1024 * 1024;

/// The batches that are not synced.
#[derive(Debug)]
pub struct Pending {
    lanes: Lanes<PendingLane>,
    bytes: Total,
    weight: Total,
}

/// One shard's part.
#[derive(Debug, Default)]
pub struct PendingLane {
    buffer: Buffer,
    queue: Queue,
    bytes: Share,
    weight: Share,
    has_asked_for_sync: bool,
    is_syncing: bool,
}

/// What waits for the next sync in all lanes, as one lane knows it.
#[derive(Debug, Clone, Copy)]
pub struct Backlog {
    pub bytes: usize,
    pub weight: usize,
    pub is_syncing: bool,
    /// The caller must ask for a sync. Each lane says so once for a sync.
    pub needs_sync: bool,
}

impl Pending {
    pub fn new(lanes: usize) -> Self {
        Self {
            lanes: Lanes::new(lanes, PendingLane::default),
            bytes: Total::default(),
            weight: Total::default(),
        }
    }

    pub fn lanes(&self) -> &Lanes<PendingLane> {
        &self.lanes
    }

    pub fn is_empty(&self) -> bool {
        self.lanes.lock_each().all(|lane| lane.queue.weight() == 0)
    }

    pub fn add(&self, batch: Vec<Change>) -> Backlog {
        let keys = batch.iter().map(|change| &change.key);
        let Some(index) = self.lanes.common_index(keys) else {
            return self.add_barrier(batch);
        };
        let mut lane = self.lanes.lock(index);
        for change in &batch {
            lane.buffer.put(change.key.clone(), change.content());
        }
        lane.queue.push(batch);
        self.backlog(&mut lane)
    }

    /// Takes the batches for a sync that begins now. The queues must be written in this order.
    pub fn begin_sync(&self) -> Vec<Queue> {
        let mut lanes: Vec<_> = self.lanes.lock_each().collect();
        let is_syncing = lanes.iter().any(|lane| lane.queue.weight() > 0);
        self.bytes.reset();
        self.weight.reset();
        let taken: Vec<_> = lanes
            .iter_mut()
            .map(|lane| lane.begin_sync(is_syncing))
            .collect();
        drop(lanes);
        let combined = |(mut queue, newest_weight): (Queue, usize)| {
            queue.combine_if_cheaper(newest_weight);
            queue
        };
        taken.into_iter().map(combined).collect()
    }

    pub fn end_sync(&self) {
        for mut lane in self.lanes.lock_each() {
            let written = lane.buffer.written();
            lane.is_syncing = false;
            // The shard must not wait while all of that is freed.
            drop(lane);
            drop(written);
        }
    }

    fn add_barrier(&self, batch: Vec<Change>) -> Backlog {
        let mut lanes: Vec<_> = self.lanes.lock_each().collect();
        for change in &batch {
            let buffer = &mut lanes[self.lanes.index(&change.key)].buffer;
            buffer.put(change.key.clone(), change.content());
        }
        let (first, others) = lanes.split_first_mut().expect("there is a lane");
        for lane in others {
            first.queue.append(std::mem::take(&mut lane.queue));
            lane.bytes.sum(&self.bytes, 0);
            lane.weight.sum(&self.weight, 0);
        }
        first.queue.push(batch);
        self.backlog(first)
    }

    fn backlog(&self, lane: &mut PendingLane) -> Backlog {
        let weight = lane.weight.sum(&self.weight, lane.queue.weight());
        Backlog {
            bytes: lane.bytes.sum(&self.bytes, lane.queue.bytes()),
            weight,
            is_syncing: lane.is_syncing,
            needs_sync: weight > SYNC_WEIGHT
                && !std::mem::replace(&mut lane.has_asked_for_sync, true),
        }
    }
}

impl PendingLane {
    /// The queue, and the weight of the newest change of each key.
    fn begin_sync(&mut self, is_syncing: bool) -> (Queue, usize) {
        let bytes = self.buffer.waiting_bytes();
        let changes = self.buffer.begin_writing().map_or(0, |newest| newest.len());
        self.is_syncing = is_syncing;
        self.bytes = Share::default();
        self.weight = Share::default();
        self.has_asked_for_sync = false;
        (
            std::mem::take(&mut self.queue),
            super::queue::weight(changes, bytes),
        )
    }
}

impl AsMut<Buffer> for PendingLane {
    fn as_mut(&mut self) -> &mut Buffer {
        &mut self.buffer
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use bytes::Bytes;

    /// A batch that puts the record with this name into each partition.
    fn batch(partitions: &[u8], name: u8, bytes: usize) -> Vec<Change> {
        let put = |&partition: &u8| {
            let key = Bytes::from(vec![b'o', 0, partition, name]);
            Change::new(key, Some(vec![0; bytes].into()))
        };
        partitions.iter().map(put).collect()
    }

    fn names(queues: &[Queue]) -> Vec<u8> {
        let batches = queues.iter().flat_map(Queue::batches);
        batches.map(|batch| batch[0].key[3]).collect()
    }

    #[test]
    fn no_batch_passes_one_that_is_not_of_one_shard() {
        let ledger = || vec![Change::new(Bytes::from("m/-B"), Some(Bytes::new()))];
        for barrier in [ledger(), batch(&[0, 1], b'B', 1)] {
            let pending = Pending::new(2);
            pending.add(batch(&[1], b'a', 1));
            pending.add(batch(&[3], b'b', 1));
            pending.add(barrier);
            pending.add(batch(&[0], b'c', 1));
            pending.add(batch(&[1], b'd', 1));
            assert_eq!(names(&pending.begin_sync()), b"abBcd");
        }
    }

    #[test]
    fn a_change_stays_readable_until_its_sync_has_ended() {
        let pending = Pending::new(2);
        pending.add(batch(&[0, 1], b'a', 1));
        let key = [b'o', 0, 1, b'a'];
        let is_readable = || pending.lanes.lock_key(&key).buffer.get(&key).is_some();
        pending.begin_sync();
        assert!(is_readable());
        pending.end_sync();
        assert!(!is_readable());
    }

    #[test]
    fn lanes_that_are_full_together_ask_once_for_each_sync() {
        let pending = Pending::new(2);
        for _ in 0..2 {
            assert!(!pending.add(batch(&[0], 1, SYNC_WEIGHT * 2 / 3)).needs_sync);
            assert!(pending.add(batch(&[1], 1, SYNC_WEIGHT * 2 / 3)).needs_sync);
            assert!(!pending.add(batch(&[1], 2, 1)).needs_sync);
            pending.begin_sync();
            pending.end_sync();
        }
    }
}
