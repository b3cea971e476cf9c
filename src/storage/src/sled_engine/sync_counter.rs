//! Numbers the syncs of a sled database, inside its log, for the witness (`storage::witness`).
//!
//! Invariant: a number stands in the log after every write that was reported before the number was taken.

use crate::witness::{SYNCS_NOTE, seal_syncs};
use std::sync::atomic::{AtomicBool, Ordering::SeqCst};
use std::sync::{Mutex, PoisonError};

#[derive(Debug)]
pub struct SyncCounter {
    /// Held while a number is inserted, so that numbers reach the log in order.
    last: Mutex<u64>,
    has_writes: AtomicBool,
}

impl SyncCounter {
    pub fn new(last: u64) -> Self {
        Self {
            last: Mutex::new(last),
            has_writes: AtomicBool::new(false),
        }
    }

    /// Call it after a write to sled.
    pub fn on_write(&self) {
        self.has_writes.store(true, SeqCst);
    }

    /// Flushes the log, and returns the number of this sync. A sync with nothing new keeps the last number, and writes nothing.
    pub fn flush(&self, db: &sled::Db) -> sled::Result<u64> {
        let number = {
            let mut last = self.last.lock().unwrap_or_else(PoisonError::into_inner);
            if self.has_writes.swap(false, SeqCst) {
                db.insert(SYNCS_NOTE, seal_syncs(*last + 1))?;
                *last += 1;
            }
            *last
        };
        db.flush()?;
        Ok(number)
    }
}
