//! What an open engine of any kind holds: its folder, its marker, its witness, its reusable space, and its first fault.
//!
//! Does not open anything: `open` does, and hands this over.
//!
//! Invariant: after a fault no write is acknowledged until the database is opened again, and a database
//! that contradicts itself is marked, so that the next start puts it aside.

use crate::fault::{Fault, FirstFault, guarded};
use crate::folder::{DataFolder, FolderError};
use crate::marker::{EngineName, Marker};
use crate::reusable::ReusableSpace;
use crate::space::allocated_bytes;
use crate::summary;
use crate::witness::{Redundancy, Witness};
use bytes::Bytes;
use rejoin_core::replica::storage::StorageError;
use std::io;
use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Mutex, MutexGuard, PoisonError};

/// The hold of a process on its database. Dropped last: the lock outlives the database.
#[derive(Debug)]
pub struct EngineGuard {
    folder: DataFolder,
    /// Locked while the file is replaced.
    marker: Mutex<Marker>,
    is_compressing: AtomicBool,
    witness: Witness,
    reusable: ReusableSpace,
    summary: Mutex<Vec<Bytes>>,
    halt: FirstFault,
    durable: bool,
}

impl EngineGuard {
    /// Takes over a folder whose marker says `marker`.
    pub(crate) fn new(
        folder: DataFolder,
        marker: Marker,
        witness: Witness,
        reusable: ReusableSpace,
        summary: Vec<Bytes>,
        durable: bool,
    ) -> Self {
        Self {
            folder,
            marker: Mutex::new(marker),
            is_compressing: AtomicBool::new(false),
            witness,
            reusable,
            summary: Mutex::new(summary),
            halt: FirstFault::default(),
            durable,
        }
    }

    /// Whether a sync was proved to survive power loss.
    pub fn is_durable(&self) -> bool {
        self.durable
    }

    /// Whether the database may hold compressed values.
    pub fn is_marked_compressed(&self) -> bool {
        self.marker().is_compressed
    }

    /// Whether new values are compressed.
    pub fn is_compressing(&self) -> bool {
        self.is_compressing.load(Ordering::Acquire)
    }

    /// Compresses new values until the database is closed. The first time, it blocks to mark the folder.
    pub fn start_compressing(&self) -> Result<(), FolderError> {
        if !self.is_marked_compressed() {
            self.change_marker(|marker| marker.is_compressed = true)?;
        }
        self.is_compressing.store(true, Ordering::Release);
        Ok(())
    }

    pub fn engine_name(&self) -> EngineName {
        self.folder.engine_name()
    }

    /// Records who else has the data. Blocks for a sync if that has changed.
    pub fn set_redundancy(&self, redundancy: Redundancy) {
        self.witness.set_redundancy(redundancy);
    }

    pub fn redundancy(&self) -> Redundancy {
        self.witness.redundancy()
    }

    pub(crate) fn witness(&self) -> &Witness {
        &self.witness
    }

    pub(crate) fn reusable(&self) -> &ReusableSpace {
        &self.reusable
    }

    /// Looks at the size of the engine's files, so it may block.
    pub fn reusable_bytes(&self) -> u64 {
        if self.engine_name() == EngineName::Rocksdb {
            return 0;
        }
        if let Some(size) = allocated_bytes(&self.engine()) {
            self.reusable.on_file_size(size);
        }
        self.reusable.bytes()
    }

    /// What was saved when the database was last closed, if it has not changed since; otherwise nothing.
    pub fn take_summary(&self) -> Vec<Bytes> {
        std::mem::take(&mut self.summary.lock().unwrap_or_else(PoisonError::into_inner))
    }

    /// Call it after the last sync has succeeded.
    pub fn save_summary(&self, parts: &[Bytes]) -> io::Result<()> {
        self.check().map_err(io::Error::other)?;
        summary::save(self.folder(), &self.marker(), self.witness.syncs(), parts)
    }

    /// The data folder.
    pub fn folder(&self) -> &Path {
        self.folder.path()
    }

    /// Where the engine keeps its files.
    pub fn engine(&self) -> PathBuf {
        self.folder.engine()
    }

    /// An error once anything went wrong.
    pub fn check(&self) -> Result<(), StorageError> {
        self.halt.check()
    }

    /// Runs the engine; a fault halts it for good.
    pub fn call<T, E: Into<Fault>>(
        &self,
        call: impl FnOnce() -> Result<T, E>,
    ) -> Result<T, StorageError> {
        guarded(call).map_err(|fault| self.halted(fault))
    }

    /// Halts the engine for good.
    pub fn halted(&self, fault: Fault) -> StorageError {
        let error = fault.to_storage_error();
        let condemned = matches!(fault, Fault::Broken(_));
        if self.halt.set(fault) {
            tracing::error!(%error, "the storage engine stopped taking writes");
            // If even that fails, the engine fails again after the next start.
            if condemned && let Err(error) = self.condemn(&error.to_string()) {
                tracing::error!(%error, "the broken database could not be marked as such");
            }
        }
        error
    }

    /// Has the next start put this database aside.
    pub fn condemn(&self, reason: &str) -> Result<(), FolderError> {
        self.change_marker(|marker| marker.condemned = Some(reason.to_owned()))
    }

    fn change_marker(&self, change: impl FnOnce(&mut Marker)) -> Result<(), FolderError> {
        let mut marker = self.marker();
        let mut changed = marker.clone();
        change(&mut changed);
        self.folder.mark(&changed)?;
        *marker = changed;
        Ok(())
    }

    fn marker(&self) -> MutexGuard<'_, Marker> {
        self.marker.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

/// An item that is not believed.
pub fn corrupt(key: &[u8], why: &str) -> StorageError {
    StorageError::Corrupt(format!("key {}: {why}", hex::encode(key)))
}
