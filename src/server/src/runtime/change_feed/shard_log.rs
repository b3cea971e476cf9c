//! The latest changes of one shard: a bounded queue that watchers copy from.
//!
//! Not in the paper. Knows nothing of buckets or watchers.
//!
//! Invariant: a shard log has no gaps and ends with the latest change.

use rejoin_core::limits::{WATCH_BYTES_MAX, WATCH_EVENTS_MAX};
use rejoin_core::replica::change::KeyChange;
use std::collections::VecDeque;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use tokio::sync::watch;

/// Changes that a watcher takes at a time.
pub const TAKEN_MAX: usize = 64;

/// Wakes watchers.
#[derive(Clone, Copy, Default)]
pub struct Notifier {
    pub changes: u64,
    pub is_closed: bool,
}

/// The latest changes of one shard since it started.
pub struct ShardLog {
    pub life: u64,
    /// Guards the changes, for the moment that it takes to append one or to copy a few pointers.
    held: Mutex<Held>,
    notifier: Arc<watch::Sender<Notifier>>,
}

#[derive(Default)]
struct Held {
    /// Changes since the shard started.
    count: u64,
    latest: VecDeque<Arc<KeyChange>>,
    bytes: usize,
}

impl ShardLog {
    pub fn new(life: u64, notifier: Arc<watch::Sender<Notifier>>) -> Self {
        Self {
            life,
            held: Mutex::default(),
            notifier,
        }
    }

    fn held(&self) -> MutexGuard<'_, Held> {
        self.held.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Changes since the shard started.
    pub fn count(&self) -> u64 {
        self.held().count
    }

    /// The number of changes that are still held.
    pub fn length(&self) -> usize {
        self.held().latest.len()
    }

    /// Appends a change, drops the oldest beyond the bounds, and wakes the watchers.
    pub fn push(&self, change: KeyChange) {
        self.held().push(change);
        // All shards share the notifier. A watcher subscribes before it reads a log, so a later one finds this change.
        if self.notifier.receiver_count() > 0 {
            self.notifier.send_modify(|notifier| notifier.changes += 1);
        }
    }

    /// Has all watchers resync, by counting a change that is not held.
    pub fn resync(&self) {
        let mut held = self.held();
        *held = Held {
            count: held.count + 1,
            ..Held::default()
        };
        drop(held);
        self.notifier.send_modify(|notifier| notifier.changes += 1);
    }

    /// A batch of the changes after the first `count`. If some are no longer held, the error has the current count.
    pub fn after(&self, count: u64) -> Result<VecDeque<Arc<KeyChange>>, u64> {
        let held = self.held();
        let behind = held.count.saturating_sub(count) as usize;
        let skipped = held.latest.len().checked_sub(behind);
        let changes = held.latest.iter().skip(skipped.ok_or(held.count)?);
        Ok(changes.take(TAKEN_MAX).cloned().collect())
    }
}

impl Held {
    fn push(&mut self, change: KeyChange) {
        self.count += 1;
        self.bytes += change.held_bytes();
        self.latest.push_back(Arc::new(change));
        while self.latest.len() > WATCH_EVENTS_MAX || self.bytes > WATCH_BYTES_MAX {
            let Some(oldest) = self.latest.pop_front() else {
                return;
            };
            self.bytes -= oldest.held_bytes();
        }
    }
}
