//! RocksDB, made to flush and compact within a short workload.
//!
//! Invariant: a recording in which no table was replaced is no evidence, and fails.

use super::recording::{Event, Recording};
use super::workload::{Teller, Workload, run};
use anyhow::{Result, ensure};
use bytes::Bytes;
use rejoin_core::replica::storage::{Batch, Item, Storage, StorageError};
use rejoin_storage::open::EngineOptions;
use rejoin_storage::rocksdb_engine::RocksdbStorage;
use std::ops::Range;
use std::path::Path;

/// Gives the smallest memtables, so that larger values are flushed while later ones are written.
const CACHE_BYTES: u64 = 256 * 1024;
/// Small values never fill a memtable. This leaves larger ones time to start compactions of their own.
const SYNCS_PER_COMPACTION: usize = 21;

/// Opens the database, and runs the workload if there is one.
pub fn perform(
    workload: Option<Workload>,
    seed: u64,
    folder: &Path,
    teller: &Teller,
) -> Result<()> {
    let options = EngineOptions {
        cache_bytes: CACHE_BYTES,
        ..EngineOptions::default()
    };
    let storage = RocksdbStorage::open(folder, options)?.storage;
    if let Some(workload) = workload {
        let mut compacting = Compacting { storage, syncs: 0 };
        run(workload, seed, &compacting, teller)?;
        compacting.compact()?;
    }
    Ok(())
}

/// Fails unless the recorded process removed a table.
pub fn check_compacted(recording: &Recording) -> Result<()> {
    let removes_table = |event: &Event| match event {
        Event::Name(changes) => changes
            .iter()
            .any(|(_, name, id)| name.ends_with(".sst") && id.is_none()),
        _ => false,
    };
    ensure!(
        recording.events.iter().any(removes_table),
        "no compaction was recorded"
    );
    Ok(())
}

#[derive(Clone)]
struct Compacting {
    storage: RocksdbStorage,
    /// Since the last compaction.
    syncs: usize,
}

impl Compacting {
    fn compact(&mut self) -> Result<(), StorageError> {
        self.syncs = 0;
        self.storage.compact_now()
    }
}

impl Storage for Compacting {
    fn get(&self, key: &[u8]) -> Result<Option<Bytes>, StorageError> {
        self.storage.get(key)
    }

    fn scan(&self, range: Range<Bytes>, items_max: usize) -> Result<Vec<Item>, StorageError> {
        self.storage.scan(range, items_max)
    }

    fn apply(&mut self, batch: Batch) -> Result<(), StorageError> {
        self.storage.apply(batch)
    }

    fn sync(&mut self) -> Result<(), StorageError> {
        self.syncs += 1;
        if self.syncs == SYNCS_PER_COMPACTION {
            self.compact()?;
        }
        self.storage.sync()
    }
}
