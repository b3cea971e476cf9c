//! What an engine counts about itself, for metrics and for the self-test.
//!
//! Numbers only: what to do about them is for the node to decide.
//!
//! Invariant: counters never go down while the engine is open.

use crate::callback::Callback;
use std::sync::atomic::{AtomicU64, Ordering::Relaxed};

/// A reading of an engine's counters.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub struct EngineHealth {
    /// Items met whose checksum did not hold; each wants repair from the other replicas.
    pub corrupt_items: u64,
    /// Syncs that succeeded.
    pub syncs: u64,
    /// Times that the engine put data beside its log; zero by construction, see `sled_engine`.
    pub stray_blobs: u64,
    /// Some keys cannot be read or even named; only a new database cures that.
    pub has_unreadable_block: bool,
}

/// The counters behind a [`EngineHealth`].
#[derive(Debug, Default)]
pub struct EngineCounters {
    corrupt_items: AtomicU64,
    syncs: AtomicU64,
    stray_blobs: AtomicU64,
    on_corrupt: Callback<CorruptionListener>,
}

type CorruptionListener = dyn Fn(&[u8]) + Send + Sync;

impl EngineCounters {
    /// One more item whose checksum did not hold.
    pub fn corrupt_item(&self, key: &[u8]) {
        self.corrupt_items.fetch_add(1, Relaxed);
        if let Some(tell) = self.on_corrupt.0.get() {
            tell(key);
        }
    }

    /// A read has met a damaged block, whose keys are unknown.
    pub fn corrupt_block(&self) {
        self.corrupt_items.fetch_add(1, Relaxed);
    }

    /// Only the first call counts.
    pub fn when_corrupt(&self, tell: impl Fn(&[u8]) + Send + Sync + 'static) {
        drop(self.on_corrupt.0.set(Box::new(tell)));
    }

    /// One more sync that succeeded.
    pub fn synced(&self) {
        self.syncs.fetch_add(1, Relaxed);
    }

    /// Files that the engine put beside its log.
    pub fn stray_blobs(&self, files: u64) {
        self.stray_blobs.fetch_add(files, Relaxed);
    }

    /// The counters as they stand.
    pub fn read(&self) -> EngineHealth {
        EngineHealth {
            corrupt_items: self.corrupt_items.load(Relaxed),
            syncs: self.syncs.load(Relaxed),
            stray_blobs: self.stray_blobs.load(Relaxed),
            has_unreadable_block: false,
        }
    }
}
