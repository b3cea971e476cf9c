//! An open database of whichever engine keeps the folder.

use crate::engine_guard::EngineGuard;
use crate::health::EngineHealth;
use crate::marker::EngineName;
use crate::open::{EngineOptions, History, OpenError, Opened};
use crate::redb_engine::RedbStorage;
#[cfg(feature = "rocksdb")]
use crate::rocksdb_engine::RocksdbStorage;
use crate::scrub::Scrubbed;
use crate::sled_engine::SledStorage;
use crate::space::{Space, Watermark};
use bytes::Bytes;
use rejoin_core::replica::layout::behind;
use rejoin_core::replica::storage::{Item, KeyOrder, ReadLimit, Storage, StorageError};
use std::ops::Range;
use std::path::Path;

/// What a copy reads at a time.
const PAGE: ReadLimit = ReadLimit {
    items: 256,
    bytes: 1024 * 1024,
};

/// A handle; cheap to clone. The engines describe its methods.
#[derive(Debug, Clone)]
pub enum AnyEngine {
    Sled(SledStorage),
    Redb(RedbStorage),
    #[cfg(feature = "rocksdb")]
    Rocksdb(RocksdbStorage),
}

macro_rules! each {
    ($any:expr, $engine:ident => $call:expr) => {
        match $any {
            AnyEngine::Sled($engine) => $call,
            AnyEngine::Redb($engine) => $call,
            #[cfg(feature = "rocksdb")]
            AnyEngine::Rocksdb($engine) => $call,
        }
    };
}

impl AnyEngine {
    pub fn open(
        folder: &Path,
        name: EngineName,
        options: &EngineOptions,
    ) -> Result<Self, OpenError> {
        Ok(Self::open_with_history(folder, name, options)?.0)
    }

    pub fn open_with_history(
        folder: &Path,
        name: EngineName,
        options: &EngineOptions,
    ) -> Result<(Self, History), OpenError> {
        fn wrap<S>(opened: Opened<S>, variant: fn(S) -> AnyEngine) -> (AnyEngine, History) {
            (variant(opened.storage), opened.history)
        }
        let options = options.clone();
        Ok(match name {
            EngineName::Sled => wrap(SledStorage::open(folder, options)?, Self::Sled),
            EngineName::Redb => wrap(RedbStorage::open(folder, options)?, Self::Redb),
            #[cfg(feature = "rocksdb")]
            EngineName::Rocksdb => wrap(RocksdbStorage::open(folder, options)?, Self::Rocksdb),
            #[cfg(not(feature = "rocksdb"))]
            EngineName::Rocksdb => return Err(crate::folder::FolderError::NoRocksdb.into()),
        })
    }

    pub fn storage(&self) -> &dyn Storage {
        each!(self, engine => engine)
    }

    pub fn storage_mut(&mut self) -> &mut dyn Storage {
        each!(self, engine => engine)
    }

    pub fn guard(&self) -> &EngineGuard {
        each!(self, engine => engine.guard())
    }

    pub fn when_full(&self, ask: impl Fn() + Send + Sync + 'static) {
        each!(self, engine => engine.when_full(ask));
    }

    pub fn when_corrupt(&self, tell: impl Fn(&[u8]) + Send + Sync + 'static) {
        each!(self, engine => engine.when_corrupt(tell));
    }

    pub fn sync_progress(&self) -> u64 {
        each!(self, engine => engine.sync_progress())
    }

    pub fn check(&self) -> Result<(), StorageError> {
        each!(self, engine => engine.check())
    }

    /// What this much space allows, given what the engine can reuse and what it needed at the last [`Self::check`].
    pub fn watermark(&self, space: Space) -> Watermark {
        let watermark = space.watermark(self.guard().reusable_bytes());
        #[cfg(feature = "rocksdb")]
        if matches!(self, Self::Rocksdb(engine) if engine.needs_free_space()) {
            return watermark.max(Watermark::Full);
        }
        watermark
    }

    pub fn health(&self) -> EngineHealth {
        each!(self, engine => engine.health())
    }

    pub fn scrub(&self, range: Range<Bytes>, items_max: usize) -> Result<Scrubbed, StorageError> {
        each!(self, engine => engine.scrub(range, items_max))
    }

    /// An ascending scan that skips unreadable blocks, and says whether it did.
    pub fn salvage(
        &self,
        range: Range<Bytes>,
        limit: ReadLimit,
    ) -> Result<(Vec<Item>, bool), StorageError> {
        #[cfg(feature = "rocksdb")]
        if let Self::Rocksdb(engine) = self {
            return engine.salvage(range, limit);
        }
        Ok((
            self.storage()
                .scan_from(range, KeyOrder::Ascending, limit)?,
            false,
        ))
    }

    pub(crate) fn items_in(
        &self,
        mut rest: Range<Bytes>,
    ) -> impl Iterator<Item = Result<Item, StorageError>> {
        let mut page = Vec::new().into_iter();
        std::iter::from_fn(move || {
            if page.len() == 0 {
                page = match self
                    .storage()
                    .scan_from(rest.clone(), KeyOrder::Ascending, PAGE)
                {
                    Ok(items) => items.into_iter(),
                    Err(error) => return Some(Err(error)),
                };
                rest.start = behind(&page.as_slice().last()?.0);
            }
            page.next().map(Ok)
        })
    }
}
