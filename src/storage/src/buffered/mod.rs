//! `Storage` on a library whose every write is atomic and synced: redb or RocksDB.
//!
//! Dynamo 4.9 and 5. All handles share one database. What the library does not give is made here: batches
//! that do not sync each (`buffer`), an envelope around every item, errors that stay (`storage::engine_guard`).
//! See `docs/design.md#storage-engines` for when to choose it.
//!
//! Does not decide when to sync: a buffer that is full asks for it, and is written at once only where nobody can be asked, or when
//! the disk is too far behind. With an engine that may stall, the writer waits briefly instead, and is then refused.
//!
//! Invariant: after a fault of the library no write is acknowledged until the database is opened again.

mod backlog;
pub(crate) mod file;
mod sealing;

pub use file::EngineFile;

use crate::buffer::{self, Buffer, Layered, Syncer};
use crate::changes::{Changes, last_changes};
use crate::compression::unpack;
use crate::engine_guard::{EngineGuard, corrupt};
use crate::envelope;
use crate::fault::{Fault, guarded};
use crate::folder::FolderError;
use crate::health::{EngineCounters, EngineHealth};
use crate::lanes::{Lanes, Share, Total};
use crate::open::{self, EngineOptions, OpenError, Opened};
use crate::scrub::Scrubbed;
use crate::witness::Redundancy;
use backlog::BufferBound;
use bytes::Bytes;
use rejoin_core::replica::layout::partition_prefix;
use rejoin_core::replica::storage::{
    Batch, Item, KeyOrder, ReadLimit, Storage, StorageError, damaged_value,
};
use std::ops::Range;
use std::path::Path;
use std::sync::atomic::{AtomicBool, Ordering::Relaxed};
use std::sync::{Arc, Mutex, PoisonError};

/// A handle to an open database; cheap to clone.
#[derive(Debug)]
pub struct BufferedStorage<F: EngineFile> {
    engine: Arc<Engine<F>>,
}

impl<F: EngineFile> Clone for BufferedStorage<F> {
    fn clone(&self) -> Self {
        Self {
            engine: Arc::clone(&self.engine),
        }
    }
}

#[derive(Debug)]
struct Engine<F: EngineFile> {
    file: F,
    lanes: Lanes<Lane>,
    waiting_bytes: Total,
    backlog: BufferBound,
    has_deletes: AtomicBool,
    /// Held by who writes to the file; nobody awaits under it.
    turn: Mutex<()>,
    syncer: Syncer,
    counters: EngineCounters,
    engine_guard: EngineGuard,
}

/// One shard's part of the buffer.
#[derive(Debug)]
struct Lane {
    buffer: Buffer,
    waiting_bytes: Share,
}

impl<F: EngineFile> BufferedStorage<F> {
    /// Opens the database in `folder`, or creates it; see [`EngineOptions`] and [`History`].
    ///
    /// [`History`]: crate::open::History
    pub fn open(folder: &Path, options: EngineOptions) -> Result<Opened<Self>, OpenError> {
        let settled = open::open::<F>(folder, &options)?;
        settled
            .engine_guard
            .call(|| settled.database.on_settled())?;
        let lane = || Lane {
            buffer: Buffer::default(),
            waiting_bytes: Share::default(),
        };
        let engine = Engine {
            file: settled.database,
            lanes: Lanes::new(options.shards, lane),
            waiting_bytes: Total::default(),
            backlog: BufferBound::new(F::MAY_STALL, options.cache_bytes),
            has_deletes: AtomicBool::default(),
            turn: Mutex::default(),
            syncer: Syncer::default(),
            counters: EngineCounters::default(),
            engine_guard: settled.engine_guard,
        };
        Ok(Opened {
            storage: Self {
                engine: Arc::new(engine),
            },
            history: settled.history,
        })
    }

    /// Whom a full buffer asks for a sync, instead of writing on the thread of whoever filled it. The first one counts.
    pub fn when_full(&self, ask: impl Fn() + Send + Sync + 'static) {
        drop(self.engine.syncer.0.set(Box::new(ask)));
    }

    /// Has `tell` called with the key of each damaged item that a read meets, before that read returns.
    pub fn when_corrupt(&self, tell: impl Fn(&[u8]) + Send + Sync + 'static) {
        self.engine.counters.when_corrupt(tell);
    }

    /// About how much space inside its files deletes have freed.
    pub fn reusable_bytes(&self) -> u64 {
        self.engine.engine_guard.reusable_bytes()
    }

    /// Whether it needs what is free on the disk for rewriting its files, as of the last [`Self::check`].
    pub fn needs_free_space(&self) -> bool {
        self.engine.file.needs_free_space()
    }

    /// The files beside the database.
    pub fn guard(&self) -> &EngineGuard {
        &self.engine.engine_guard
    }

    #[cfg(feature = "rocksdb")]
    pub(crate) fn file(&self) -> &F {
        &self.engine.file
    }

    /// While this grows, a long sync does not hang.
    pub fn sync_progress(&self) -> u64 {
        self.engine.file.progress()
    }

    /// Shrinks the file of a database that is not open, in place.
    pub(crate) fn compact(folder: &Path, options: &EngineOptions) -> Result<(), OpenError> {
        let mut settled = open::open::<F>(folder, options)?;
        let folder = folder.to_owned();
        guarded(|| settled.database.compact()).map_err(|fault| match fault {
            Fault::Full(reason) => OpenError::Full { folder, reason },
            Fault::Unreadable(text) => OpenError::Engine {
                folder,
                reason: format!(
                    "a block is damaged, so it cannot be compacted: {text}; see \"A damaged block of RocksDB\" in the manual"
                ),
            },
            fault => OpenError::Engine {
                folder,
                reason: settled.engine_guard.halted(fault).to_string(),
            },
        })
    }

    /// What this engine has counted.
    pub fn health(&self) -> EngineHealth {
        EngineHealth {
            has_unreadable_block: self.engine.file.has_unreadable_block(),
            ..self.engine.counters.read()
        }
    }

    /// Whether `sync` survives power loss; if not, `durable` buckets must be refused.
    pub fn is_durable(&self) -> bool {
        self.engine.engine_guard.is_durable()
    }

    /// Records who else has the data. Blocks for a sync if that has changed.
    pub fn set_redundancy(&self, redundancy: Redundancy) {
        self.engine
            .engine_guard
            .witness()
            .set_redundancy(redundancy);
    }

    /// Has the next start put this database aside.
    pub fn condemn(&self, reason: &str) -> Result<(), FolderError> {
        self.engine.engine_guard.condemn(reason)
    }

    /// The folder of this database, for asking how full its disk is.
    pub fn folder(&self) -> &Path {
        self.engine.engine_guard.folder()
    }

    /// An error once anything went wrong; then nothing is written any more.
    ///
    /// Whoever asks now and then also drives the engine's upkeep.
    pub fn check(&self) -> Result<(), StorageError> {
        let Engine {
            file, engine_guard, ..
        } = &*self.engine;
        engine_guard.check()?;
        if self.engine.has_deletes.swap(false, Relaxed)
            && let Some(ask) = self.engine.syncer.0.get()
        {
            ask();
        }
        engine_guard.call(|| file.tend())
    }

    /// An ascending scan that reads the file in its own way.
    #[cfg(feature = "rocksdb")]
    pub(crate) fn scan_with<I: Iterator<Item = Result<Item, Fault>>>(
        &self,
        range: &Range<Bytes>,
        limit: ReadLimit,
        stored: impl FnOnce() -> Result<I, Fault>,
    ) -> Result<Vec<Item>, StorageError> {
        self.engine.scan(range, KeyOrder::Ascending, limit, stored)
    }

    /// Reads up to `items_max` items of the file, in a range, and says which are not believed.
    pub fn scrub(&self, range: Range<Bytes>, items_max: usize) -> Result<Scrubbed, StorageError> {
        let mut scrubbed = Scrubbed::default();
        if range.is_empty() {
            return Ok(scrubbed);
        }
        let engine = &self.engine;
        let mut rest = engine.read(|| engine.file.checked_range(range))?;
        while let Some((key, stored)) = engine.read(|| rest.next().transpose())? {
            let value = open_item(&key, &stored);
            scrubbed.bytes += value.as_ref().map_or(0, Bytes::len);
            // Its repair may wait in the buffer, or be newer than the view.
            let is_good = value.is_ok()
                || match self.get(&key) {
                    Err(StorageError::Corrupt(_)) => false,
                    found => found.map(|_| true)?,
                };
            if scrubbed.add(key, is_good, items_max) {
                break;
            }
        }
        Ok(scrubbed)
    }

    /// Writes, syncs and reads something that no caller sees.
    pub fn selftest(&mut self) -> Result<(), StorageError> {
        open::selftest(&self.engine.engine_guard, &self.engine.file)
    }
}

impl<F: EngineFile> Storage for BufferedStorage<F> {
    fn get(&self, key: &[u8]) -> Result<Option<Bytes>, StorageError> {
        self.engine
            .lanes
            .get(key)
            .map_or_else(|| self.engine.get(key), Ok)
    }

    fn scan(&self, range: Range<Bytes>, items_max: usize) -> Result<Vec<Item>, StorageError> {
        self.scan_from(range, KeyOrder::Ascending, ReadLimit::of_items(items_max))
    }

    fn scan_from(
        &self,
        range: Range<Bytes>,
        order: KeyOrder,
        limit: ReadLimit,
    ) -> Result<Vec<Item>, StorageError> {
        self.engine.scan(&range, order, limit, || {
            self.engine.file.range(range.clone(), order)
        })
    }

    fn apply(&mut self, batch: Batch) -> Result<(), StorageError> {
        self.engine.engine_guard.check()?;
        let changes = last_changes(batch);
        // The node's own metadata always passes: it is small, and a refusal would stop the node.
        let backlog = &self.engine.backlog;
        if backlog.is_overfull()
            && changes
                .iter()
                .any(|(key, _)| partition_prefix(key).is_some())
            && !backlog.await_room()
        {
            return Err(StorageError::ReadOnly(
                "the disk is too far behind; retry later".to_owned(),
            ));
        }
        let frees_space = F::RETURNS_SPACE && changes.iter().any(|(_, value)| value.is_none());
        let waiting = self.engine.buffer(changes);
        if frees_space {
            self.engine.has_deletes.store(true, Relaxed);
        }
        match self.engine.syncer.0.get() {
            _ if waiting <= backlog.bytes_for_sync() => Ok(()),
            Some(ask) if waiting <= backlog.bytes_max || F::MAY_STALL => {
                backlog.on_waiting(waiting);
                ask();
                Ok(())
            }
            _ => self.engine.write(),
        }
    }

    fn sync(&mut self) -> Result<(), StorageError> {
        self.engine.write()?;
        self.engine.counters.synced();
        Ok(())
    }
}

impl<F: EngineFile> Engine<F> {
    /// An unreadable block halts nothing: the rest may hold writes that no other node has.
    fn read<T>(&self, call: impl FnOnce() -> Result<T, Fault>) -> Result<T, StorageError> {
        guarded(call).map_err(|fault| match fault {
            Fault::Unreadable(text) => {
                self.counters.corrupt_block();
                StorageError::Corrupt(text)
            }
            fault => self.engine_guard.halted(fault),
        })
    }

    /// Lays the buffer over the items that `stored` reads from the file.
    fn scan<I: Iterator<Item = Result<Item, Fault>>>(
        &self,
        range: &Range<Bytes>,
        order: KeyOrder,
        limit: ReadLimit,
        stored: impl FnOnce() -> Result<I, Fault>,
    ) -> Result<Vec<Item>, StorageError> {
        if range.is_empty() || limit.items == 0 {
            return Ok(Vec::new());
        }
        // The buffer is read first: what leaves it is in the file by then.
        let buffered = self.lanes.range(range, order, limit.items);
        let mut stored = self.read(stored)?;
        let mut failed = None;
        let stored = std::iter::from_fn(|| {
            self.read(|| stored.next().transpose())
                .map_err(|error| failed = Some(error))
                .ok()?
        });
        let stored = stored.fuse().filter_map(|(key, stored)| {
            let value = self
                .check_resolution(&key, &stored)
                .ok()
                .or_else(|| damaged_value(&key))?;
            Some((key, Some(value)))
        });
        let items = Layered::new(buffered.into_iter(), stored, order);
        let items = limit.take(items.filter_map(|(key, value)| Some((key, value?))));
        failed.map_or(Ok(items), Err)
    }

    /// What the file has under a key.
    fn get(&self, key: &[u8]) -> Result<Option<Bytes>, StorageError> {
        let stored = self.read(|| self.file.get(key))?;
        stored
            .map(|stored| self.check_resolution(key, &stored))
            .transpose()
    }

    /// Adds a batch so that no write can take a part of it, and returns the bytes that wait.
    fn buffer(&self, changes: Vec<buffer::BufferedWrite>) -> usize {
        let waiting = |lane: &mut Lane| {
            let own = lane.buffer.waiting_bytes();
            lane.waiting_bytes.sum(&self.waiting_bytes, own)
        };
        if let Some(index) = self.lanes.common_index(changes.iter().map(|(key, _)| key)) {
            let mut lane = self.lanes.lock(index);
            for (key, value) in changes {
                lane.buffer.put(key, value);
            }
            return waiting(&mut lane);
        }
        let mut lanes: Vec<_> = self.lanes.lock_each().collect();
        for (key, value) in changes {
            lanes[self.lanes.index(&key)].buffer.put(key, value);
        }
        let sums = lanes.iter_mut().map(|lane| waiting(lane));
        sums.max().unwrap_or_default()
    }

    /// Takes what waits in all lanes at one moment.
    fn begin_writing(&self) -> Vec<Arc<Changes>> {
        let mut lanes: Vec<_> = self.lanes.lock_each().collect();
        self.waiting_bytes.reset();
        self.backlog.on_write_begun();
        let taken = lanes.iter_mut().filter_map(|lane| {
            lane.waiting_bytes = Share::default();
            lane.buffer.begin_writing()
        });
        taken.collect()
    }

    /// Brings what waits into the file, synced.
    fn write(&self) -> Result<(), StorageError> {
        let _turn = self.turn.lock().unwrap_or_else(PoisonError::into_inner);
        self.engine_guard.check()?;
        let changes = self.begin_writing();
        if changes.is_empty() {
            return Ok(()); // Every write before was synced.
        }
        let witness = self.engine_guard.witness();
        let number = witness.syncs() + 1;
        let space = self.engine_guard.reusable();
        let sealed = sealing::sealed(
            changes.iter().flat_map(|lane| lane.iter()),
            self.engine_guard.is_compressing(),
        );
        self.engine_guard
            .call(|| self.file.write(sealed, number, space))?;
        witness.advance(number);
        for mut lane in self.lanes.lock_each() {
            lane.buffer.written(); // `changes` still holds them, so they are freed without a lock.
        }
        Ok(())
    }

    fn check_resolution(&self, key: &[u8], stored: &Bytes) -> Result<Bytes, StorageError> {
        open_item(key, stored).map_err(|why| {
            self.counters.corrupt_item(key);
            corrupt(key, &why)
        })
    }
}

/// The value of an item, or why it is damaged.
fn open_item(key: &[u8], stored: &Bytes) -> Result<Bytes, String> {
    let (packing, content) =
        envelope::open_packed(key, stored).map_err(|error| error.to_string())?;
    unpack(packing, stored.slice_ref(content))
}

impl AsMut<Buffer> for Lane {
    fn as_mut(&mut self) -> &mut Buffer {
        &mut self.buffer
    }
}

impl<F: EngineFile> Drop for Engine<F> {
    /// As sled does; who needs to know whether it worked has synced.
    fn drop(&mut self) {
        if let Err(error) = self.write() {
            tracing::error!(%error, "the last writes did not reach the disk");
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn golden_compressed_item_is_read() {
        let golden = "d702d257211a054fab9728b52ffd60f400650000286d696c6b2c0100ec508b16";
        let stored = hex::decode(golden).unwrap().into();
        assert_eq!(open_item(b"cart", &stored).unwrap(), "milk,".repeat(100));
    }
}
