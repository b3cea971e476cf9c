//! Divides what an engine keeps in memory among the shards, so that they share no lock and no cache line.
//!
//! A key belongs to the lane of its partition, as the partition belongs to its shard. Any handle may use any lane: only speed
//! depends on each shard keeping to its own.
//!
//! Invariant: a key always has the same lane, and several lanes are locked in ascending order.

use crate::buffer::{Buffer, BufferedWrite};
use bytes::Bytes;
use rejoin_core::replica::layout::partition_prefix;
use rejoin_core::replica::storage::KeyOrder;
use std::ops::Range;
use std::sync::atomic::{AtomicUsize, Ordering::Relaxed};
use std::sync::{Mutex, MutexGuard, PoisonError};

/// How far a lane's count may move before the other lanes are told: some dozens of small writes, and little beside the limits that
/// the sum is compared with.
const UNREPORTED_MAX: usize = 128 * 1024;

/// One lane for each shard.
#[derive(Debug)]
pub struct Lanes<T>(Box<[Aligned<Mutex<T>>]>);

/// A sum over all lanes, to which each adds in steps.
#[derive(Debug, Default)]
pub struct Total(Aligned<AtomicUsize>);

/// What one lane knows of a [`Total`].
#[derive(Debug, Default)]
pub struct Share {
    reported: usize,
    others: usize,
}

/// Processors fetch cache lines in pairs.
#[derive(Debug, Default)]
#[repr(align(128))]
struct Aligned<T>(T);

impl<T> Lanes<T> {
    pub fn new(count: usize, lane: impl Fn() -> T) -> Self {
        let lanes = (0..count.max(1)).map(|_| Aligned(Mutex::new(lane())));
        Self(lanes.collect())
    }

    /// The lane of a key. Keys of no partition are in the first.
    pub fn index(&self, key: &[u8]) -> usize {
        self.partition_index(key).unwrap_or(0)
    }

    /// The lane that has all of these keys as keys of its partitions, or the only lane.
    pub fn common_index<'a>(&self, mut keys: impl Iterator<Item = &'a Bytes>) -> Option<usize> {
        if self.0.len() == 1 {
            return Some(0);
        }
        let first = self.partition_index(keys.next()?)?;
        keys.all(|key| self.partition_index(key) == Some(first))
            .then_some(first)
    }

    /// A lane is held to look or to add, never while the disk works.
    pub fn lock(&self, index: usize) -> MutexGuard<'_, T> {
        let lane = &self.0[index].0;
        lane.lock().unwrap_or_else(PoisonError::into_inner)
    }

    pub fn lock_key(&self, key: &[u8]) -> MutexGuard<'_, T> {
        self.lock(self.index(key))
    }

    /// Locks each lane when the iterator reaches it.
    pub fn lock_each(&self) -> impl Iterator<Item = MutexGuard<'_, T>> {
        (0..self.0.len()).map(|index| self.lock(index))
    }

    fn partition_index(&self, key: &[u8]) -> Option<usize> {
        let (partition, _) = partition_prefix(key)?;
        Some(usize::from(partition.0) % self.0.len())
    }
}

impl<T: AsMut<Buffer>> Lanes<T> {
    /// The buffered changes of a range in this order, complete up to those that put `puts_max` items.
    pub fn range(
        &self,
        range: &Range<Bytes>,
        order: KeyOrder,
        puts_max: usize,
    ) -> Vec<BufferedWrite> {
        let read = |mut lane: MutexGuard<'_, T>| lane.as_mut().range(range, order, puts_max);
        if partition_prefix(&range.start).is_some_and(|(_, prefix)| range.end.starts_with(prefix)) {
            return read(self.lock_key(&range.start));
        }
        let mut changes: Vec<BufferedWrite> = self.lock_each().flat_map(read).collect();
        changes.sort_by(|(a, _), (b, _)| order.compare(a, b));
        changes
    }

    /// The buffered change of a key; outer `None`: the engine knows.
    pub fn get(&self, key: &[u8]) -> Option<Option<Bytes>> {
        self.lock_key(key).as_mut().get(key)
    }
}

impl Total {
    /// The caller holds all lanes, and resets their shares too.
    pub fn reset(&self) {
        self.0.0.store(0, Relaxed);
    }
}

impl Share {
    /// The sum over all lanes, given this lane's own count. What the others add is seen late, by one step for each lane.
    pub fn sum(&mut self, total: &Total, own: usize) -> usize {
        if own.abs_diff(self.reported) >= UNREPORTED_MAX {
            let before = total
                .0
                .0
                .fetch_add(own.wrapping_sub(self.reported), Relaxed);
            self.others = before - self.reported;
            self.reported = own;
        }
        self.others + own
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_lane_learns_the_sum_when_its_own_count_has_moved_by_a_step() {
        let total = Total::default();
        let (mut a, mut b) = (Share::default(), Share::default());
        assert_eq!(a.sum(&total, 3 * UNREPORTED_MAX), 3 * UNREPORTED_MAX);
        assert_eq!(b.sum(&total, 1), 1);
        assert_eq!(b.sum(&total, UNREPORTED_MAX), 4 * UNREPORTED_MAX);
        assert_eq!(a.sum(&total, 0), UNREPORTED_MAX);
        assert_eq!(b.sum(&total, 2 * UNREPORTED_MAX), 2 * UNREPORTED_MAX);
    }
}
