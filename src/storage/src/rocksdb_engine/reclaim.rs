//! Fits compaction to a disk that is short of space: keeps the space that it needs from new values, starts one that frees bytes at
//! once, and holds back one that would not fit.
//!
//! RocksDB itself counts entries, to which a large value that a tombstone has replaced is one like any other. It also starts
//! compactions without a look at the disk, and makes writes wait for them unless they are disabled.
//!
//! Invariant: each rewrite but the first of a shortage follows the deletion of a hundredth of the database, or of half of
//! what is free.

use super::demand::SpaceDemand;
use super::upkeep::number;
use crate::space::{Space, Watermark, mib};
use rocksdb::{DB, Error, properties};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering::Relaxed};
use std::thread::{self, JoinHandle};
use std::time::{Duration, Instant};

const DEAD_BYTES_MIN: u64 = 1024 * 1024;
/// The first deletes may end a shortage. Those that follow within this time return their space too.
const AFTERMATH: Duration = Duration::from_secs(600);

#[derive(Debug, Default)]
pub struct Reclaimer {
    /// The bytes that deletes were seen to free since the last rewrite began.
    newly_dead: u64,
    /// Whether this shortage has had a rewrite. Before that, any number of bytes may be dead.
    has_tried: bool,
    /// The free space that the last rewrite needed, if it did not run for lack of that.
    awaited: Option<u64>,
    is_short: bool,
    last_short: Option<Instant>,
    /// What RocksDB was last told; it starts without.
    may_compact: bool,
    rewrite: Option<Rewrite>,
}

/// A compaction of everything, on a thread of its own.
#[derive(Debug)]
struct Rewrite {
    database: Arc<DB>,
    is_cancelled: Arc<AtomicBool>,
    /// It returns the space that it needs, if there is less.
    thread: Option<JoinHandle<Option<u64>>>,
}

impl Reclaimer {
    /// Whether new values are to be refused.
    pub fn is_short(&self) -> bool {
        self.is_short
    }

    /// Whether writes are to report what they free, which costs a read each.
    pub fn is_counting(&self) -> bool {
        self.last_short.is_some_and(|at| at.elapsed() < AFTERMATH)
    }

    pub fn on_freed(&mut self, bytes: u64) {
        self.newly_dead += bytes;
    }

    /// Must not be called for a damaged database.
    pub fn tend(&mut self, database: &Arc<DB>) -> Result<(), Error> {
        let Ok(space) = Space::of(database.path()) else {
            return self.allow_compactions(database, true);
        };
        let demand = SpaceDemand::of(database, space)?;
        self.is_short = space.watermark(0) >= Watermark::Full || demand.takes_all();
        if self.is_short {
            self.last_short = Some(Instant::now());
        }
        self.allow_compactions(database, demand.fits())?;
        if let Some(ended) = self.rewrite.take_if(|it| it.has_ended()) {
            self.on_ended(ended.outcome(), demand);
        }
        if self.rewrite.is_some() {
            return Ok(());
        }
        if !self.is_short {
            self.has_tried = false;
            self.awaited = None;
        }
        if self.is_rewrite_due(demand)
            && number(database, properties::NUM_RUNNING_COMPACTIONS)? == 0
        {
            self.newly_dead = 0;
            self.has_tried = self.is_short;
            self.rewrite = Rewrite::start(database, demand);
        }
        Ok(())
    }

    pub fn allow_compactions(&mut self, database: &DB, is_allowed: bool) -> Result<(), Error> {
        if std::mem::replace(&mut self.may_compact, is_allowed) == is_allowed {
            return Ok(());
        }
        let is_disabled = if is_allowed { "false" } else { "true" };
        database.set_options(&[("disable_auto_compactions", is_disabled)])
    }

    fn is_rewrite_due(&self, demand: SpaceDemand) -> bool {
        if !self.is_short {
            return self.is_counting() && self.newly_dead >= DEAD_BYTES_MIN.max(demand.stored / 10);
        }
        let free = demand.space.free;
        let mut worthwhile = demand.stored / 100;
        if let Some(awaited) = self.awaited {
            if awaited.min(demand.bytes) <= free {
                return true;
            }
            // What is left when the deletes end must not go unnoticed if it would fit.
            worthwhile = worthwhile.min(free / 2);
        }
        !self.has_tried || self.newly_dead >= worthwhile.max(DEAD_BYTES_MIN)
    }

    fn on_ended(&mut self, needed: Option<u64>, demand: SpaceDemand) {
        let before = std::mem::replace(&mut self.awaited, needed);
        if let Some(needed) = needed
            && needed > demand.space.free
            && before.map(mib) != Some(mib(needed))
        {
            tracing::warn!(
                needed_bytes = needed,
                "RocksDB has too little free space to compact; free {} MiB more, or delete keys until the rest fits into the free space",
                mib(needed - demand.space.free)
            );
        }
    }
}

impl Rewrite {
    /// What goes wrong in the compaction counts among RocksDB's background errors.
    #[expect(
        clippy::disallowed_methods,
        reason = "like RocksDB's own threads, it is joined when the database closes"
    )]
    fn start(database: &Arc<DB>, demand: SpaceDemand) -> Option<Self> {
        let is_cancelled = Arc::<AtomicBool>::default();
        let cancelled = Arc::clone(&is_cancelled);
        let shared = Arc::clone(database);
        let compact = move || {
            if !demand.fits() {
                let needed = demand.measure(&shared, &cancelled);
                let needed = needed.unwrap_or(demand.bytes);
                if needed > demand.space.free {
                    return Some(needed);
                }
            }
            shared.compact_range::<&[u8], &[u8]>(None, None);
            None
        };
        let thread = thread::Builder::new().name("reclaim".to_owned());
        Some(Self {
            thread: Some(thread.spawn(compact).ok()?),
            is_cancelled,
            database: Arc::clone(database),
        })
    }

    fn has_ended(&self) -> bool {
        self.thread.as_ref().is_none_or(JoinHandle::is_finished)
    }

    fn outcome(mut self) -> Option<u64> {
        self.thread.take()?.join().ok()?
    }
}

impl Drop for Rewrite {
    /// One that still runs is dropped only with its database.
    fn drop(&mut self) {
        if !self.has_ended() {
            self.is_cancelled.store(true, Relaxed);
            self.database.cancel_all_background_work(false);
        }
        drop(self.thread.take().map(JoinHandle::join));
    }
}
