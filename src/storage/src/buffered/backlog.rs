//! How many applied bytes may wait for the disk, and what a writer meets beyond that on an engine that may stall.
//!
//! Invariant: one stall holds a writer up only once, and for at most `PATIENCE`.

use rejoin_core::limits::STORAGE_BUFFER_BYTES_MAX;
use std::sync::atomic::{AtomicBool, Ordering::Relaxed};
use std::sync::{Condvar, Mutex, PoisonError};
use std::time::Duration;

/// Enough for a full buffer to reach a healthy disk, and well below the time after which peers count a node as down.
const PATIENCE: Duration = Duration::from_millis(700);
/// RocksDB holds what it writes about four more times, so the upper end is what a node's allowance beside its cache has room for.
const STALLING_BYTES: (u64, u64) = (24 * 1024 * 1024, 64 * 1024 * 1024);

#[derive(Debug)]
pub struct BufferBound {
    pub bytes_max: usize,
    /// The buffer takes no records until the next write begins.
    is_overfull: AtomicBool,
    /// A writer has waited in vain since the last write began.
    is_stalled: Mutex<bool>,
    emptied: Condvar,
}

impl BufferBound {
    pub fn new(may_stall: bool, cache_bytes: u64) -> Self {
        let (least, most) = STALLING_BYTES;
        Self {
            bytes_max: match may_stall {
                true => (cache_bytes / 8).clamp(least, most) as usize,
                false => STORAGE_BUFFER_BYTES_MAX,
            },
            is_overfull: AtomicBool::default(),
            is_stalled: Mutex::default(),
            emptied: Condvar::new(),
        }
    }

    /// Above this, a sync is asked for.
    pub fn bytes_for_sync(&self) -> usize {
        self.bytes_max / 4
    }

    pub fn is_overfull(&self) -> bool {
        self.is_overfull.load(Relaxed)
    }

    pub fn on_waiting(&self, bytes: usize) {
        self.is_overfull.fetch_or(bytes > self.bytes_max, Relaxed);
    }

    pub fn on_write_begun(&self) {
        if self.is_overfull.swap(false, Relaxed) {
            *self
                .is_stalled
                .lock()
                .unwrap_or_else(PoisonError::into_inner) = false;
            self.emptied.notify_all();
        }
    }

    /// Blocks until the buffer takes records again. False if it does not in time.
    pub fn await_room(&self) -> bool {
        let is_stalled = self
            .is_stalled
            .lock()
            .unwrap_or_else(PoisonError::into_inner);
        let goes_on = |is_stalled: &mut bool| !*is_stalled && self.is_overfull();
        let waited = self
            .emptied
            .wait_timeout_while(is_stalled, PATIENCE, goes_on);
        let (mut is_stalled, _) = waited.unwrap_or_else(PoisonError::into_inner);
        *is_stalled = self.is_overfull();
        !*is_stalled
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn writer_is_refused_during_a_stall_and_let_in_after_it() {
        let backlog = BufferBound::new(true, 0);
        backlog.on_waiting(backlog.bytes_max);
        assert!(backlog.await_room());
        backlog.on_waiting(backlog.bytes_max + 1);
        assert!(!backlog.await_room() && !backlog.await_room());
        backlog.on_write_begun();
        assert!(backlog.await_room());
    }
}
