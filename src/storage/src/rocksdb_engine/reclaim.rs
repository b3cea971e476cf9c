//! Fits compaction to a disk that is short of space: starts one that frees bytes at once, and holds back one that would not fit.
//!
//! RocksDB itself counts entries, to which a large value that a tombstone has replaced is one like any other.
//!
//! Invariant: each rewrite but the first of a shortage follows the deletion of a hundredth of the database.

use super::settings::compaction_bytes;
use super::upkeep::number;
use crate::reusable::ReusableSpace;
use crate::space::{Space, Watermark};
use rocksdb::{DB, Error, properties};
use std::sync::Arc;
use std::thread::{self, JoinHandle};

const DEAD_BYTES_MIN: u64 = 1024 * 1024;

#[derive(Debug, Default)]
pub struct Reclaimer {
    /// The bytes that have died since the last rewrite began. None: this shortage has had no rewrite, so any number may be dead.
    newly_dead: Option<u64>,
    is_short: bool,
    /// What RocksDB was last told; it starts without.
    may_compact: bool,
    rewrite: Option<Rewrite>,
}

/// A compaction of everything, on a thread of its own.
#[derive(Debug)]
struct Rewrite {
    database: Arc<DB>,
    thread: Option<JoinHandle<()>>,
}

impl Reclaimer {
    /// Whether writes are to report what they replace, which costs a read each.
    pub fn is_counting(&self) -> bool {
        self.is_short
    }

    pub fn on_replaced(&mut self, bytes: u64, dead: &ReusableSpace) {
        dead.on_growth(0_i64.saturating_sub_unsigned(bytes));
        self.newly_dead = self.newly_dead.map(|before| before + bytes);
    }

    /// `dead` estimates the bytes that a rewrite would free. Must not be called for a damaged database.
    pub fn tend(&mut self, database: &Arc<DB>, dead: &ReusableSpace) -> Result<(), Error> {
        let space = Space::of(database.path()).ok();
        let stored = number(database, properties::LIVE_SST_FILES_SIZE)?
            + number(database, properties::CUR_SIZE_ALL_MEM_TABLES)?;
        dead.on_file_size(stored);
        if self.rewrite.take_if(|it| it.has_ended()).is_some() && self.newly_dead == Some(0) {
            dead.on_growth(i64::MAX);
        }
        let was_short = self.is_short;
        self.is_short = space.is_some_and(|space| space.watermark(0) >= Watermark::Full);
        if self.rewrite.is_some() {
            return Ok(()); // Its own output takes space for a while.
        }
        if was_short && !self.is_short {
            self.newly_dead = None;
        }
        let needed = compaction_bytes(space).min(stored.saturating_sub(dead.bytes()));
        let fits = space.is_none_or(|space| space.free >= needed);
        if std::mem::replace(&mut self.may_compact, fits) != fits {
            let is_disabled = if fits { "false" } else { "true" };
            database.set_options(&[("disable_auto_compactions", is_disabled)])?;
        }
        if self.is_short && !fits && !was_short {
            tracing::warn!(
                needed_bytes = needed,
                "RocksDB has too little free space to compact; free some, or delete more keys"
            );
        }
        let is_worthwhile = |bytes: u64| bytes >= DEAD_BYTES_MIN.max(stored / 100);
        if self.is_short && fits && self.newly_dead.is_none_or(is_worthwhile) {
            self.newly_dead = Some(0);
            self.rewrite = Rewrite::start(database);
        }
        Ok(())
    }
}

impl Rewrite {
    /// What goes wrong in it makes the next write fail.
    #[expect(
        clippy::disallowed_methods,
        reason = "like RocksDB's own threads, it is joined when the database closes"
    )]
    fn start(database: &Arc<DB>) -> Option<Self> {
        let shared = Arc::clone(database);
        let compact = move || shared.compact_range::<&[u8], &[u8]>(None, None);
        let thread = thread::Builder::new().name("reclaim".to_owned());
        Some(Self {
            thread: Some(thread.spawn(compact).ok()?),
            database: Arc::clone(database),
        })
    }

    fn has_ended(&self) -> bool {
        self.thread.as_ref().is_none_or(JoinHandle::is_finished)
    }
}

impl Drop for Rewrite {
    /// One that still runs is dropped only with its database.
    fn drop(&mut self) {
        if !self.has_ended() {
            self.database.cancel_all_background_work(false);
        }
        drop(self.thread.take().map(JoinHandle::join));
    }
}
