//! The default engine: `Storage` on sled 0.34.
//!
//! Dynamo 4.9 and 5. All handles share one database, so that several shards and a committer can each own
//! one. What sled alone does not give is made here: values in chunks (`extent`), batches that are atomic
//! without syncing each (`journal`), and, with `storage::durability`, a sync that is one.
//!
//! sled waits for a sync before it reads back a page that it has evicted, also in the middle of a write. So in a node, batches wait
//! in memory (`pending`) for the thread that syncs.
//!
//! Does not decide when to sync, nor how full the disk may be: a full buffer asks for a sync.
//!
//! Invariant: after a fault of sled no write is acknowledged until the database is opened again.

mod backward;
mod database;
mod extent;
mod garbage;
mod journal;
mod log_check;
mod log_format;
mod pending;
pub(crate) mod probe;
mod queue;
mod segment_gc;
mod startup;
mod stored;
mod stripes;
mod sync_counter;
mod undo;

use crate::buffer::{BufferedWrite, Syncer};
use crate::changes::last_changes;
use crate::compression::unpack;
use crate::engine_guard::{EngineGuard, corrupt};
use crate::fault::Fault;
use crate::folder::FolderError;
use crate::health::{EngineCounters, EngineHealth};
use crate::open::{self, EngineOptions, OpenError, Opened};
use crate::reusable;
use crate::scrub::Scrubbed;
use crate::witness::Redundancy;
use backward::Backward;
use bytes::Bytes;
use pending::{Pending, SYNC_WEIGHT};
use queue::Change;
use rejoin_core::limits::STORAGE_BUFFER_BYTES_MAX;
use rejoin_core::replica::storage::{
    Batch, Item, KeyOrder, ReadLimit, Storage, StorageError, damaged_value,
};
use startup::Started;
use std::ops::Range;
use std::path::Path;
use std::sync::atomic::{AtomicU64, Ordering::Relaxed};
use std::sync::{Arc, Mutex, PoisonError};
use std::time::Duration;
use stored::Stored;
use stripes::Stripes;
use sync_counter::SyncCounter;

/// Times that a read starts over because its value was replaced under it.
const READ_ATTEMPTS: usize = 100;
/// Above this weight, writers are slowed down until the running sync ends. They fill the buffer faster than sled empties it, so
/// each sync would otherwise take longer than the one before.
const BEHIND_WEIGHT: usize = 4 * SYNC_WEIGHT;
/// The rate that they are slowed down to, which is well below sled's.
const BEHIND_WEIGHT_PER_SECOND: f64 = 8e6;
/// The longest delay of one batch: connections share the writer's thread.
const BEHIND_DELAY_MAX: Duration = Duration::from_millis(50);

/// A handle to an open database; cheap to clone.
#[derive(Debug, Clone)]
pub struct SledStorage {
    engine: Arc<Engine>,
}

#[derive(Debug)]
struct Engine {
    started: Started,
    stripes: Stripes,
    syncs: SyncCounter,
    pending: Pending,
    /// Held for a whole sync.
    turn: Mutex<()>,
    syncer: Syncer,
    batches_written: AtomicU64,
    counters: EngineCounters,
    engine_guard: EngineGuard,
}

impl SledStorage {
    /// Opens the database in `folder`, or creates it; see [`EngineOptions`] and [`History`].
    ///
    /// [`History`]: crate::open::History
    pub fn open(folder: &Path, options: EngineOptions) -> Result<Opened<Self>, OpenError> {
        let settled = open::open::<Started>(folder, &options)?;
        let engine = Engine {
            started: settled.database,
            stripes: Stripes::default(),
            syncs: SyncCounter::new(settled.engine_guard.witness().syncs()),
            pending: Pending::new(options.shards),
            turn: Mutex::default(),
            syncer: Syncer::default(),
            batches_written: AtomicU64::new(0),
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

    /// From now on batches wait in memory for the next sync, and a full buffer calls `ask` for one. Only the first call counts.
    pub fn when_full(&self, ask: impl Fn() + Send + Sync + 'static) {
        drop(self.engine.syncer.0.set(Box::new(ask)));
    }

    /// Has `tell` called with the key of each damaged item that a read meets, before that read returns.
    pub fn when_corrupt(&self, tell: impl Fn(&[u8]) + Send + Sync + 'static) {
        self.engine.counters.when_corrupt(tell);
    }

    /// The batches that sled has taken. One sync may wait for the disk many times; while this grows, it does not hang.
    pub fn sync_progress(&self) -> u64 {
        self.engine.batches_written.load(Relaxed)
    }

    /// About how much space inside its files deletes have freed.
    pub fn reusable_bytes(&self) -> u64 {
        self.engine.engine_guard.reusable_bytes()
    }

    /// The files beside the database.
    pub fn guard(&self) -> &EngineGuard {
        &self.engine.engine_guard
    }

    /// The last write to a copy that is to take the place of `original`.
    pub(crate) fn take_identity_of(&self, original: &Self) -> Result<(), StorageError> {
        self.engine
            .engine_guard
            .call(|| open::copy_identity(&original.engine.started, &self.engine.started))
    }

    /// What this engine has counted.
    pub fn health(&self) -> EngineHealth {
        self.engine.counters.read()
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
    /// Whoever asks now and then also has memory freed that an idle node would keep.
    pub fn check(&self) -> Result<(), StorageError> {
        garbage::collect();
        self.engine.engine_guard.check()
    }

    /// Reads up to `items_max` items of a range and says which are not believed.
    pub fn scrub(&self, range: Range<Bytes>, items_max: usize) -> Result<Scrubbed, StorageError> {
        let mut scrubbed = Scrubbed::default();
        if range.is_empty() {
            return Ok(scrubbed);
        }
        let mut rest = self.engine.started.trees.items.range(range);
        while let Some((key, _)) = self.engine.call(|_| rest.next().transpose())? {
            let is_good = match self.get(&key) {
                Err(StorageError::Corrupt(_)) => false,
                found => {
                    scrubbed.bytes += found?.map_or(0, |value| value.len());
                    true
                }
            };
            if scrubbed.add(Bytes::copy_from_slice(&key), is_good, items_max) {
                break;
            }
        }
        Ok(scrubbed)
    }

    /// Writes, syncs and reads something that no caller sees.
    pub fn selftest(&mut self) -> Result<(), StorageError> {
        open::selftest(&self.engine.engine_guard, &self.engine.started)
    }

    /// Stores bytes without an envelope, as damage would.
    #[cfg(test)]
    pub(crate) fn write_raw(&self, key: &[u8], bytes: &[u8]) {
        let items = &self.engine.started.trees.items;
        items.insert(key, bytes).expect("it inserts");
    }
}

impl Storage for SledStorage {
    fn get(&self, key: &[u8]) -> Result<Option<Bytes>, StorageError> {
        self.engine
            .pending
            .lanes()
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
        if range.is_empty() || limit.items == 0 {
            return Ok(Vec::new());
        }
        // The buffer is read first: what leaves it is in sled by then.
        let buffered = self
            .engine
            .pending
            .lanes()
            .range(&range, order, limit.items);
        self.engine.scan(range, order, buffered, limit)
    }

    fn apply(&mut self, batch: Batch) -> Result<(), StorageError> {
        self.engine.apply(batch)
    }

    fn sync(&mut self) -> Result<(), StorageError> {
        self.engine.sync()
    }
}

impl Engine {
    /// What sled has under a key.
    fn get(&self, key: &[u8]) -> Result<Option<Bytes>, StorageError> {
        for _ in 0..READ_ATTEMPTS {
            let Some(stored) = self.call(|engine| engine.started.trees.items.get(key))? else {
                return Ok(None);
            };
            if let Some(read) = self.value(key, &stored)? {
                garbage::after_read(read.as_ref().map_or(0, Bytes::len));
                return read
                    .map(Some)
                    .inspect_err(|_| self.counters.corrupt_item(key));
            }
        }
        Err(StorageError::Failed(format!(
            "a value was replaced {READ_ATTEMPTS} times while it was read; this node is overloaded"
        )))
    }

    /// What sled has in a range, under the buffered changes of that range.
    fn scan(
        &self,
        range: Range<Bytes>,
        order: KeyOrder,
        buffered: Vec<BufferedWrite>,
        limit: ReadLimit,
    ) -> Result<Vec<Item>, StorageError> {
        let tree = &self.started.trees.items;
        let found = match order {
            KeyOrder::Ascending => {
                let mut rest = tree.range(range);
                self.overlay(|| rest.next().transpose(), order, buffered, limit)
            }
            KeyOrder::Descending => {
                let mut rest = Backward::new(tree, &range.start, &range.end, limit.items);
                self.overlay(|| rest.next_item(), order, buffered, limit)
            }
        };
        garbage::after_read(found.iter().flatten().map(|(_, value)| value.len()).sum());
        found
    }

    /// Merges the items that sled returns with buffered changes of the same order.
    fn overlay(
        &self,
        mut next_stored: impl FnMut() -> sled::Result<Option<(sled::IVec, sled::IVec)>>,
        order: KeyOrder,
        buffered: Vec<BufferedWrite>,
        limit: ReadLimit,
    ) -> Result<Vec<Item>, StorageError> {
        let mut items = Vec::new();
        let mut bytes = 0;
        let mut buffered = buffered.into_iter().peekable();
        while !limit.is_reached(items.len(), bytes) {
            let next = self.call(|_| next_stored())?;
            let mut is_covered = false;
            while let Some((key, value)) = buffered.next_if(|(key, _)| {
                next.as_ref()
                    .is_none_or(|(next, _)| order.compare(key, next).is_le())
            }) {
                is_covered = next.as_ref().is_some_and(|(next, _)| key[..] == next[..]);
                bytes += value.as_ref().map_or(0, Bytes::len);
                items.extend(value.map(|value| (key, value)));
                if limit.is_reached(items.len(), bytes) {
                    return Ok(items);
                }
            }
            let Some((key, stored)) = next else {
                break;
            };
            if is_covered {
                continue;
            }
            let value = match self.value(&key, &stored)? {
                Some(read) => read
                    .map(Some)
                    .inspect_err(|_| self.counters.corrupt_item(&key)),
                None => self.get(&key),
            };
            match value {
                Ok(Some(value)) => {
                    bytes += value.len();
                    items.push((Bytes::copy_from_slice(&key), value));
                }
                Ok(None) => {}
                Err(StorageError::Corrupt(_)) => {
                    let key = Bytes::copy_from_slice(&key);
                    items.extend(damaged_value(&key).map(|value| (key, value)));
                }
                Err(error) => return Err(error),
            }
        }
        Ok(items)
    }

    fn apply(&self, batch: Batch) -> Result<(), StorageError> {
        self.engine_guard.check()?;
        let changes = last_changes(batch).into_iter();
        let changes: Vec<_> = changes
            .map(|(key, value)| Change::new(key, value))
            .collect();
        if let Some(ask_for_sync) = self.syncer.0.get() {
            return self.buffer(changes, ask_for_sync);
        }
        self.write(&changes)
    }

    fn buffer(&self, changes: Vec<Change>, ask_for_sync: impl Fn()) -> Result<(), StorageError> {
        let added = queue::weight(changes.len(), queue::bytes(&changes));
        let backlog = self.pending.add(changes);
        if backlog.bytes > STORAGE_BUFFER_BYTES_MAX {
            return self.sync();
        }
        if backlog.needs_sync {
            ask_for_sync();
        }
        if backlog.is_syncing && backlog.weight > BEHIND_WEIGHT {
            let delay = Duration::from_secs_f64(added as f64 / BEHIND_WEIGHT_PER_SECOND);
            std::thread::sleep(delay.min(BEHIND_DELAY_MAX));
        }
        Ok(())
    }

    /// Hands one batch to sled.
    fn write(&self, changes: &[Change]) -> Result<(), StorageError> {
        let _held = self.stripes.hold(changes.iter().map(|change| &change.key));
        let count = changes.len();
        let bytes = queue::bytes(changes);
        self.call(|engine| {
            let Started {
                trees,
                identities,
                tidy,
                ..
            } = &engine.started;
            let is_compressing = engine.engine_guard.is_compressing();
            let stored = journal::apply(trees, identities, changes, is_compressing)?;
            engine.engine_guard.reusable().on_growth(stored.growth);
            engine.syncs.on_write();
            tidy.after(count, stored.bytes, stored.growth)
        })?;
        garbage::after(count, bytes);
        self.batches_written.fetch_add(1, Relaxed);
        Ok(())
    }

    /// The flush is the sync: the log write inside sled calls fsync, see `storage::durability`.
    fn sync(&self) -> Result<(), StorageError> {
        let _turn = self.turn.lock().unwrap_or_else(PoisonError::into_inner);
        self.engine_guard.check()?;
        for queue in self.pending.begin_sync() {
            queue.batches().try_for_each(|batch| self.write(batch))?;
        }
        if let Some(note) = self.engine_guard.reusable().take_note() {
            self.call(|engine| engine.started.db.insert(reusable::NOTE, note))?;
        }
        let number = self.call(|engine| engine.syncs.flush(&engine.started.db))?;
        self.pending.end_sync();
        garbage::collect();
        match database::sync_blobs(&self.engine_guard.engine()) {
            Ok(0) => {}
            Ok(files) => self.counters.stray_blobs(files),
            Err(error) => return Err(self.engine_guard.halted(Fault::System(error.to_string()))),
        }
        self.engine_guard.witness().advance(number);
        self.counters.synced();
        Ok(())
    }

    /// The value that was read under a key; `None` if it was replaced meanwhile.
    fn value(
        &self,
        key: &[u8],
        stored: &sled::IVec,
    ) -> Result<Option<Result<Bytes, StorageError>>, StorageError> {
        let unpacked =
            |packing, content| unpack(packing, content).map_err(|why| corrupt(key, &why));
        let (run, packing) = match Stored::open(key, stored) {
            Ok((Stored::Inline(_), packing)) => {
                return Ok(Some(unpacked(
                    packing,
                    stored::inline_value(stored.clone()),
                )));
            }
            Ok((Stored::Run(run), packing)) => (run, packing),
            Err(error) => return Ok(Some(Err(corrupt(key, &error.to_string())))),
        };
        match self.call(|engine| run.read(&engine.started.trees.chunks))? {
            Ok(content) => Ok(Some(unpacked(packing, content))),
            Err(why) => {
                let now = self.call(|engine| engine.started.trees.items.get(key))?;
                Ok((now.as_ref() == Some(stored)).then(|| Err(corrupt(key, &why))))
            }
        }
    }

    /// Runs sled; a fault halts the engine for good.
    fn call<T>(&self, call: impl FnOnce(&Self) -> sled::Result<T>) -> Result<T, StorageError> {
        self.engine_guard.call(|| call(self))
    }
}

impl Drop for Engine {
    /// Writes what waits, as sled does with its own buffers. A caller that needs to know whether it worked has synced.
    fn drop(&mut self) {
        if !self.pending.is_empty()
            && let Err(error) = self.sync()
        {
            tracing::error!(%error, "the last writes did not reach the disk");
        }
    }
}

/// An error that contradicts what sled itself wrote is `Broken`, never `System`.
impl From<sled::Error> for Fault {
    fn from(error: sled::Error) -> Self {
        let text = format!("sled: {error}");
        match error {
            sled::Error::Io(error) => Self::of_system(&error, text),
            sled::Error::Unsupported(_) => Self::Unsupported(text),
            sled::Error::CollectionNotFound(_)
            | sled::Error::ReportableBug(_)
            | sled::Error::Corruption { .. } => Self::Broken(text),
        }
    }
}
