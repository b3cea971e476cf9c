//! The engine for large nodes: RocksDB, a log-structured merge tree that opens without reading its data.
//!
//! One sync is one synced write batch. RocksDB checks each block when it reads it. See `docs/design.md#storage-engines`.
//!
//! Invariant: a database that opens has a prefix of what was written, without holes.

mod bad_sectors;
mod demand;
mod errors;
mod log_blocks;
mod lone_tables;
mod manifest;
mod reclaim;
mod record_types;
mod repair;
mod salvage;
mod settings;
mod upkeep;

use crate::buffered::BufferedStorage;
use crate::buffered::file::{EngineFile, SealedWrite};
use crate::discarded;
use crate::durability::NotDurable;
use crate::fault::Fault;
use crate::folder::DataFolder;
use crate::marker::EngineName;
use crate::open::{Database, EngineOptions};
use crate::reusable::ReusableSpace;
use crate::space::{Space, bytes_to_replay, mib};
use crate::witness::{SYNCS_NOTE, seal_syncs};
use bytes::Bytes;
use demand::SpaceDemand;
use reclaim::Reclaimer;
use rejoin_core::replica::storage::{Item, KeyOrder, Storage as _, StorageError};
use rejoin_system::files;
use repair::Repair;
use rocksdb::{
    BottommostLevelCompaction, CompactOptions, DB, ReadOptions, WriteBatch, WriteOptions,
    properties,
};
use std::collections::HashSet;
use std::io;
use std::ops::Range;
use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering::Relaxed};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use upkeep::Upkeep;

/// The first byte of a stored key.
const NOTE: u8 = 0;
const ITEM: u8 = 1;
/// A start needs the notes, so they stand at both ends of a file.
const SPARE_NOTE: u8 = 2;
/// Each batch stores its number in one note and adds one to the other. Damage to the manifest or to an older log can drop
/// batches and keep later ones, which the witness cannot see; then the two differ.
const LAST_BATCH: &[u8] = b"\0last batch";
const BATCH_COUNT: &[u8] = b"\0batch count";
/// While this file exists, nothing is compacted: a compaction that meets a damaged block stops all writes.
const DAMAGED_FILE: &str = "DAMAGED";
/// With this many tables in level 0, RocksDB makes writes wait for a compaction. It is its default.
const LEVEL_0_TABLES_MAX: u64 = 36;

pub type RocksdbStorage = BufferedStorage<RocksdbFiles>;

/// An open database.
#[derive(Debug)]
pub struct RocksdbFiles {
    database: Arc<DB>,
    /// On trial, the database is open for reading only, and these have not been made yet.
    repairs: Option<Vec<Repair>>,
    /// On trial: why a log was cut short.
    unread_log: Option<String>,
    /// Held while a batch is written.
    batches: Mutex<u64>,
    is_damaged: AtomicBool,
    upkeep: Mutex<Upkeep>,
    reclaimer: Mutex<Reclaimer>,
    /// The reclaimer's verdict, for those who must not wait for it.
    is_short: AtomicBool,
    progress: AtomicU64,
}

impl RocksdbStorage {
    /// Syncs, and rewrites all files.
    pub fn compact_now(&self) -> Result<(), StorageError> {
        self.clone().sync()?;
        self.guard().call(|| self.file().rewrite())
    }
}

impl Database for RocksdbFiles {
    const NAME: EngineName = EngineName::Rocksdb;
    type Error = Fault;

    /// RocksDB calls fdatasync by itself.
    fn prove_durable(_folder: &Path) -> Result<(), NotDurable> {
        Ok(())
    }

    fn start(folder: &DataFolder, options: &EngineOptions) -> Result<Self, Fault> {
        let engine = folder.engine();
        if !engine.exists() {
            files::make_folder(&engine).map_err(system)?;
            let mut settings = settings::options(&engine, options)?;
            // Only here, or RocksDB would answer the loss of its file CURRENT by deleting all the others.
            settings.create_if_missing(true);
            return Self::checked(DB::open(&settings, &engine)?, None);
        }
        match Self::on_trial(&engine, options, &[]) {
            Err(Fault::Broken(text)) if bad_sectors::is_failed_read(&text) => {
                let cuts = bad_sectors::log_cuts(&engine).map_err(system)?;
                if cuts.is_empty() {
                    return Err(Fault::Broken(text));
                }
                let mut files = Self::on_trial(&engine, options, &cuts)?;
                files.unread_log = Some(text);
                Ok(files)
            }
            trial => trial,
        }
    }

    fn confirm(mut self, folder: &DataFolder, options: &EngineOptions) -> Result<Self, Fault> {
        let Some(repairs) = self.repairs.take() else {
            return Ok(self);
        };
        let forgotten = self.discarded_files(folder)?;
        drop(self);
        let engine = folder.engine();
        // RocksDB would delete them too, but only after it has written new ones. A start that fails leaves more of them.
        for table in forgotten
            .iter()
            .filter(|path| path.extension() == Some("sst".as_ref()))
        {
            std::fs::remove_file(table).map_err(system)?;
        }
        let needed = bytes_to_replay(folder.path());
        if Space::of(&engine).is_ok_and(|space| space.free < needed) {
            return Err(Fault::Full(format!(
                "RocksDB needs {needed} bytes to replay its log"
            )));
        }
        repair::remove_view(&engine).map_err(system)?;
        for repair in repairs {
            repair.apply(&engine).map_err(system)?;
        }
        let settings = settings::options(&engine, options)?;
        Self::checked(DB::open(&settings, &engine)?, None)
    }

    fn undo(folder: &DataFolder) -> Result<(), Fault> {
        repair::remove_view(&folder.engine()).map_err(system)
    }

    /// Its logs and manifests, and the tables that the manifest has forgotten.
    fn discarded_files(&self, folder: &DataFolder) -> Result<Vec<PathBuf>, Fault> {
        let engine = folder.engine();
        let tables = self.database.live_files()?;
        let live: HashSet<_> = tables
            .iter()
            .map(|table| engine.join(table.name.trim_start_matches('/')))
            .collect();
        let mut paths = discarded::engine_files(folder)?;
        paths.retain(|path| !live.contains(path));
        Ok(paths)
    }

    /// The witness may lag behind, so it cannot tell that the cut has cost nothing.
    fn known_loss(&self) -> Option<String> {
        self.unread_log.clone()
    }

    fn read_note(&self, key: &[u8]) -> Result<Option<Vec<u8>>, Fault> {
        match self
            .database
            .get(stored_key(NOTE, key))
            .map_err(|error| self.fault(error))
        {
            Err(Fault::Unreadable(_)) => bad_sectors::insist(self.database.path(), || {
                Ok(self.database.get(stored_key(SPARE_NOTE, key))?)
            }),
            read => read,
        }
    }

    fn write_note(&self, key: &[u8], content: &[u8]) -> Result<(), Fault> {
        let mut batch = WriteBatch::default();
        put_note(&mut batch, key, content);
        self.commit(batch)
    }
}

impl EngineFile for RocksdbFiles {
    const MAY_STALL: bool = true;
    const RETURNS_SPACE: bool = true;

    fn get(&self, key: &[u8]) -> Result<Option<Bytes>, Fault> {
        let stored = self
            .database
            .get_pinned(stored_key(ITEM, key))
            .map_err(|error| self.fault(error))?;
        Ok(stored.map(|stored| Bytes::copy_from_slice(&stored)))
    }

    fn range(
        &self,
        range: Range<Bytes>,
        order: KeyOrder,
    ) -> Result<impl Iterator<Item = Result<Item, Fault>>, Fault> {
        let mut cursor = self.database.raw_iterator_opt(bounds(&range));
        let mut has_begun = false;
        Ok(std::iter::from_fn(move || {
            match order {
                KeyOrder::Ascending if has_begun => cursor.next(),
                KeyOrder::Descending if has_begun => cursor.prev(),
                KeyOrder::Ascending => cursor.seek_to_first(),
                KeyOrder::Descending => cursor.seek_to_last(),
            }
            has_begun = true;
            match cursor.item() {
                Some((key, stored)) => Some(Ok((
                    Bytes::copy_from_slice(&key[1..]),
                    Bytes::copy_from_slice(stored),
                ))),
                // A cursor that has failed looks like one at its end.
                None => cursor.status().err().map(|error| Err(self.fault(error))),
            }
        }))
    }

    /// No space inside its files can be reused: a compaction returns it.
    fn write<'a>(
        &self,
        changes: impl Iterator<Item = SealedWrite<'a>>,
        number: u64,
        _space: &ReusableSpace,
    ) -> Result<(), Fault> {
        let mut batch = WriteBatch::default();
        let is_counting = self.reclaimer().is_counting();
        let mut freed = 0;
        for (key, stored) in changes {
            if is_counting && let Ok(Some(old)) = self.database.get_pinned(stored_key(ITEM, key)) {
                let kept = stored.as_ref().map_or(0, |new| key.len() + new.len());
                freed += (key.len() + old.len()).saturating_sub(kept) as u64;
            }
            match stored {
                Some(stored) => batch.put(stored_key(ITEM, key), stored),
                None => batch.delete(stored_key(ITEM, key)),
            }
        }
        put_note(&mut batch, SYNCS_NOTE, &seal_syncs(number));
        self.commit(batch)?;
        self.reclaimer().on_freed(freed);
        Ok(())
    }

    fn compact(&mut self) -> Result<(), Fault> {
        match self.rewrite() {
            Err(Fault::Full(_)) => {
                let space = Space::of(self.database.path()).map_err(system)?;
                let demand = SpaceDemand::of(&self.database, space)?;
                let needed = demand.measure(&self.database, &AtomicBool::default());
                let needed = needed.map_err(|error| self.fault(error))?;
                Err(Fault::Full(format!(
                    "compacting it needs about {} MiB",
                    mib(needed)
                )))
            }
            outcome => outcome,
        }
    }

    fn on_settled(&self) -> Result<(), Fault> {
        if self.has_unreadable_block() {
            return Ok(());
        }
        self.reclaim()?;
        // Each start adds a table. A node that keeps being refused for its configuration ends before any compaction does.
        let tables = self
            .database
            .property_int_value("rocksdb.num-files-at-level0")?;
        if tables >= Some(LEVEL_0_TABLES_MAX) {
            self.commit(WriteBatch::default())?;
        }
        Ok(())
    }

    fn tend(&self) -> Result<(), Fault> {
        let Ok(mut upkeep) = self.upkeep.try_lock() else {
            return Ok(());
        };
        self.progress
            .fetch_add(upkeep.is_catching_up(&self.database)?.into(), Relaxed);
        if !self.has_unreadable_block() {
            self.check_background_work()?;
            self.reclaim().map_err(|error| self.fault(error))?;
        }
        upkeep
            .flush_deletes(&self.database)
            .map_err(|error| self.fault(error))
    }

    fn needs_free_space(&self) -> bool {
        self.is_short.load(Relaxed) && !self.has_unreadable_block()
    }

    fn progress(&self) -> u64 {
        self.progress.load(Relaxed)
    }

    fn has_unreadable_block(&self) -> bool {
        self.is_damaged.load(Relaxed)
    }
}

impl RocksdbFiles {
    /// Opens the database for reading, as it would be after these cuts and the repairs that it needs then.
    fn on_trial(engine: &Path, options: &EngineOptions, cuts: &[Repair]) -> Result<Self, Fault> {
        bad_sectors::insist(engine, || {
            let mut repairs = cuts.to_vec();
            let cut = repair::view(engine, cuts).map_err(system)?;
            repairs.extend(record_types::repairs(&cut).map_err(system)?);
            repairs.extend(manifest::repairs(&cut).map_err(system)?);
            let view = repair::view(engine, &repairs).map_err(system)?;
            let settings = settings::options(engine, options)?;
            let database = DB::open_for_read_only(&settings, view, false)?;
            Self::checked(database, Some(repairs))
        })
    }

    fn checked(database: DB, repairs: Option<Vec<Repair>>) -> Result<Self, Fault> {
        let files = Self {
            is_damaged: database.path().join(DAMAGED_FILE).exists().into(),
            database: Arc::new(database),
            reclaimer: Mutex::default(),
            is_short: AtomicBool::default(),
            unread_log: None,
            repairs,
            batches: Mutex::default(),
            upkeep: Mutex::default(),
            progress: AtomicU64::default(),
        };
        match files.check_batches() {
            Ok(()) | Err(Fault::Unreadable(_)) => Ok(files),
            Err(fault) => Err(fault),
        }
    }

    fn reclaimer(&self) -> MutexGuard<'_, Reclaimer> {
        self.reclaimer
            .lock()
            .unwrap_or_else(PoisonError::into_inner)
    }

    fn reclaim(&self) -> Result<(), rocksdb::Error> {
        let mut reclaimer = self.reclaimer();
        reclaimer.tend(&self.database)?;
        self.is_short.store(reclaimer.is_short(), Relaxed);
        Ok(())
    }

    /// Fails once a flush or a compaction has failed.
    ///
    /// After one that ran out of space, RocksDB takes writes, but compacts only where twice the input is free, however much of that
    /// is dead. Opening it again is the only way to end that.
    fn check_background_work(&self) -> Result<(), Fault> {
        if upkeep::number(&self.database, properties::BACKGROUND_ERRORS)? == 0 {
            return Ok(());
        }
        // Writes would wait for compactions that do not come. The option changes even if it cannot be saved.
        drop(self.reclaimer().allow_compactions(&self.database, false));
        // Any other error makes this write fail.
        self.commit(WriteBatch::default())?;
        Err(Fault::Full(
            "rocksdb: a compaction ran out of space".to_owned(),
        ))
    }

    fn commit(&self, mut batch: WriteBatch) -> Result<(), Fault> {
        let mut batches = self.batches.lock().unwrap_or_else(PoisonError::into_inner);
        *batches += 1;
        batch.put(LAST_BATCH, batches.to_le_bytes());
        // Also after a start that could not read the count.
        if *batches == 1 {
            batch.put(BATCH_COUNT, 1u64.to_le_bytes());
        } else {
            batch.merge(BATCH_COUNT, 1u64.to_le_bytes());
        }
        let mut options = WriteOptions::default();
        options.set_sync(true);
        self.database
            .write_opt(batch, &options)
            .map_err(|error| self.fault(error))
    }

    fn check_batches(&self) -> Result<(), Fault> {
        let read = |key| {
            let stored = self.database.get(key).map_err(|error| self.fault(error))?;
            Ok::<_, Fault>(
                stored
                    .and_then(|stored| stored.try_into().ok())
                    .map_or(0, u64::from_le_bytes),
            )
        };
        let last = read(LAST_BATCH)?;
        *self.batches.lock().unwrap_or_else(PoisonError::into_inner) = last;
        match read(BATCH_COUNT)? {
            count if count == last => Ok(()),
            count => Err(Fault::Broken(format!(
                "rocksdb: it has {count} of its {last} batches"
            ))),
        }
    }

    fn rewrite(&self) -> Result<(), Fault> {
        let mut options = CompactOptions::default();
        options.set_bottommost_level_compaction(BottommostLevelCompaction::ForceOptimized);
        self.database
            .compact_range_opt::<&[u8], &[u8]>(None, None, &options);
        // The call above reports nothing, and a failed flush is counted only later.
        self.commit(WriteBatch::default())?;
        self.check_background_work()
    }

    /// Sorts an error of the open database, and remembers a damaged block unless it is on trial.
    fn fault(&self, error: rocksdb::Error) -> Fault {
        let text = match Fault::from(error) {
            Fault::Broken(text) => text,
            Fault::System(text) if is_bad_table(&text) => text,
            fault => return fault,
        };
        if self.repairs.is_none() && !self.is_damaged.swap(true, Relaxed) {
            tracing::error!(
                error = text,
                "a block of the database is damaged; make a backup, and see \"A damaged block of RocksDB\" in the manual"
            );
            // If either fails, the block is met again.
            drop(files::write(
                &self.database.path().join(DAMAGED_FILE),
                &text,
            ));
            drop(
                self.database
                    .set_options(&[("disable_auto_compactions", "true")]),
            );
        }
        Fault::Unreadable(text)
    }
}

/// Whether the disk could not read a part of a table. Nothing was written, so the rest is as good as before.
fn is_bad_table(text: &str) -> bool {
    bad_sectors::is_failed_read(text) && text.contains(".sst")
}

fn system(error: io::Error) -> Fault {
    Fault::of_system(&error, repair::without_view(&error.to_string()))
}

fn bounds(range: &Range<Bytes>) -> ReadOptions {
    let mut options = ReadOptions::default();
    options.set_iterate_range(stored_key(ITEM, &range.start)..stored_key(ITEM, &range.end));
    options
}

fn put_note(batch: &mut WriteBatch, key: &[u8], content: &[u8]) {
    for kind in [NOTE, SPARE_NOTE] {
        batch.put(stored_key(kind, key), content);
    }
}

fn stored_key(kind: u8, key: &[u8]) -> Vec<u8> {
    [&[kind], key].concat()
}

/// The C interface gives only a text, which ends with the system's own for an error number.
#[cfg(test)]
mod tests {
    use super::*;
    use rejoin_core::replica::storage::{Batch, ReadLimit};
    use std::fs;

    fn put(storage: &mut RocksdbStorage, numbers: impl Iterator<Item = usize>) {
        let mut batch = Batch::default();
        numbers.for_each(|number| batch.put(format!("k{number:04}").into(), vec![7; 500].into()));
        storage.apply(batch).unwrap();
        storage.sync().unwrap();
    }

    #[test]
    fn rocksdb_salvages_all_that_gets_can_read_around_a_block_of_a_sparse_file() {
        // The first block also has the notes.
        for offset in [100, 12_000] {
            let folder = tempfile::tempdir().unwrap();
            let open = || {
                RocksdbStorage::open(folder.path(), EngineOptions::default())
                    .unwrap()
                    .storage
            };
            let mut storage = open();
            put(&mut storage, 0..2_000);
            storage.compact_now().unwrap();
            put(&mut storage, (0..2_000).step_by(33));
            storage.file().database.flush().unwrap();
            let tables = storage.file().database.live_files().unwrap();
            let sparse = tables.iter().find(|table| table.level == 0).unwrap();
            drop(storage);
            let path = folder.path().join(format!("rocksdb{}", sparse.name));
            let mut bytes = fs::read(&path).unwrap();
            bytes[offset] ^= 1;
            fs::write(path, bytes).unwrap();

            let mut storage = open();
            put(&mut storage, (10_000..20_000).step_by(500));
            let all = Bytes::new().."z".into();
            assert!(storage.scan(all.clone(), usize::MAX).is_err());
            let keys = (0..20_000).map(|number| format!("k{number:04}"));
            let readable = keys
                .filter(|key| matches!(storage.get(key.as_bytes()), Ok(Some(_))))
                .count();
            assert!((1_980..2_020).contains(&readable), "{readable}");
            let (items, has_gap) = storage
                .salvage(all, ReadLimit::of_items(usize::MAX))
                .unwrap();
            assert_eq!((items.len(), has_gap), (readable, true));
        }
    }

    #[test]
    fn rocksdb_that_has_lost_a_batch_before_its_last_does_not_open() {
        let parent = tempfile::tempdir().unwrap();
        let folder = DataFolder::claim(parent.path(), EngineName::Rocksdb).unwrap();
        let options = EngineOptions::default();
        let start = || RocksdbFiles::start(&folder, &options)?.confirm(&folder, &options);
        start().unwrap().write_note(b"first", b"").unwrap();
        let files = start().unwrap();
        *files.batches.lock().unwrap() += 1;
        files.write_note(b"third", b"").unwrap();
        drop(files);
        assert!(matches!(start(), Err(Fault::Broken(text)) if text.contains("2 of its 3")));
    }
}
