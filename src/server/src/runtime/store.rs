//! The storage engine that the configuration chose, behind the core's trait.

use crate::config::{Config, StorageEngine};
use bytes::Bytes;
use rejoin_core::limits::reads::{READ_JOBS_MAX, SHARD_READ_JOBS_MIN};
use rejoin_core::replica::disk::ReadSettings;
use rejoin_core::replica::storage::{Batch, Item, KeyOrder, ReadLimit, Storage, StorageError};
use rejoin_storage::any_engine::AnyEngine;
use rejoin_storage::engine_guard::EngineGuard;
use rejoin_storage::folder::FolderError;
use rejoin_storage::health::EngineHealth;
use rejoin_storage::marker::EngineName;
use rejoin_storage::memory::MemoryStorage;
use rejoin_storage::open::{Durability, EngineOptions, History, OnLoss, OpenError};
use rejoin_storage::scrub::Scrubbed;
use rejoin_storage::space::{Space, Watermark};
use rejoin_storage::witness::Redundancy;
use rejoin_system::platform;
use std::io;
use std::ops::Range;
use std::path::Path;

/// A handle to the node's one store; clones share it.
#[derive(Debug, Clone)]
pub enum Store {
    Disk(AnyEngine),
    Memory(MemoryStorage),
}

impl Store {
    /// Opens what the configuration says, and proves that it syncs.
    pub fn open(config: &Config) -> Result<(Self, History), OpenError> {
        let name = match config.storage {
            StorageEngine::Memory => {
                return Ok((Self::Memory(MemoryStorage::new()), History::Fresh));
            }
            StorageEngine::Sled => EngineName::Sled,
            StorageEngine::Redb => EngineName::Redb,
            StorageEngine::Rocksdb => EngineName::Rocksdb,
        };
        let (engine, history) = AnyEngine::open_with_history(&config.data, name, &options(config))?;
        tell(&history);
        Ok((Self::Disk(engine), history))
    }

    /// Whether the engine's start is independent of the size of its data.
    pub fn opens_without_reading(&self) -> bool {
        self.guard()
            .is_some_and(|guard| guard.engine_name() == EngineName::Rocksdb)
    }

    /// Whether some data was on no other node, when this one last looked.
    pub fn has_only_copy(&self) -> bool {
        self.guard()
            .is_some_and(|guard| guard.redundancy() == Redundancy::OnlyCopy)
    }

    /// Whether a synced batch survives power loss.
    pub fn is_durable(&self) -> bool {
        match self {
            Self::Disk(engine) => engine.guard().is_durable(),
            Self::Memory(_) => false,
        }
    }

    pub fn name(&self) -> &'static str {
        match self {
            Self::Disk(engine) => engine.guard().engine_name().as_str(),
            Self::Memory(_) => "memory",
        }
    }

    /// Sets the callback by which an engine with much buffered data requests a sync, so that no shard waits for the disk.
    pub fn when_full(&self, ask: impl Fn() + Send + Sync + 'static) {
        match self {
            Self::Disk(engine) => engine.when_full(ask),
            Self::Memory(_) => {}
        }
    }

    /// Sets the callback that is given the storage key of each damaged item.
    pub fn when_corrupt(&self, tell: impl Fn(&[u8]) + Send + Sync + 'static) {
        match self {
            Self::Disk(engine) => engine.when_corrupt(tell),
            Self::Memory(_) => {}
        }
    }

    /// How each shard reads this store; none if it has no disk to wait for.
    pub fn read_settings(&self, config: &Config) -> Option<ReadSettings> {
        self.guard().map(|_| ReadSettings {
            cache_bytes: record_cache_bytes(config) / config.shards(),
            jobs_max: (READ_JOBS_MAX / config.shards()).max(SHARD_READ_JOBS_MIN),
        })
    }

    /// A number that grows while a sync of several steps gets on.
    pub fn sync_progress(&self) -> u64 {
        match self {
            Self::Disk(engine) => engine.sync_progress(),
            Self::Memory(_) => 0,
        }
    }

    /// Records outside the database who else has its data. Blocks for a sync if that has changed.
    pub fn set_redundancy(&self, redundancy: Redundancy) {
        match self {
            Self::Disk(engine) => engine.guard().set_redundancy(redundancy),
            Self::Memory(_) => {}
        }
    }

    /// Compresses new values from now on. The first time for a folder, it blocks for a sync.
    pub fn start_compressing(&self) -> Result<(), FolderError> {
        self.guard().map_or(Ok(()), EngineGuard::start_compressing)
    }

    /// Has the next start put the database aside.
    pub fn condemn(&self, reason: &str) -> Result<(), FolderError> {
        match self {
            Self::Disk(engine) => engine.guard().condemn(reason),
            Self::Memory(_) => Ok(()),
        }
    }

    /// An error once anything went wrong; then nothing is written any more.
    pub fn check(&self) -> Result<(), StorageError> {
        match self {
            Self::Disk(engine) => engine.check(),
            Self::Memory(_) => Ok(()),
        }
    }

    /// How full the disk under the data folder is, if known. Memory is never full; an engine that has hit a full disk stays
    /// exhausted, even if space was freed since.
    pub fn watermark(&self, data: &Path) -> Option<Watermark> {
        let Self::Disk(engine) = self else {
            return Some(Watermark::Ok);
        };
        if let Err(StorageError::Full(_) | StorageError::ReadOnly(_)) = self.check() {
            return Some(Watermark::Critical);
        }
        let space = Space::of(data).inspect_err(|error| {
            tracing::warn!(%error, "cannot determine the free disk space");
        });
        space.ok().map(|space| engine.watermark(space))
    }

    /// About how much space inside the database deletes have freed.
    pub fn reusable_bytes(&self) -> u64 {
        match self {
            Self::Disk(engine) => engine.guard().reusable_bytes(),
            Self::Memory(_) => 0,
        }
    }

    /// Reads some items of a range and reports the corrupt ones. The memory engine has none.
    pub fn scrub(&self, range: Range<Bytes>, items_max: usize) -> Result<Scrubbed, StorageError> {
        match self {
            Self::Disk(engine) => engine.scrub(range, items_max),
            Self::Memory(memory) => {
                let mut scrubbed = Scrubbed::default();
                for (key, value) in memory.scan(range, items_max)? {
                    scrubbed.bytes += value.len();
                    scrubbed.add(key, true, items_max);
                }
                Ok(scrubbed)
            }
        }
    }

    /// The shards' summaries from a clean stop, if the database has not changed since.
    pub fn take_summary(&self) -> Vec<Bytes> {
        self.guard()
            .map(EngineGuard::take_summary)
            .unwrap_or_default()
    }

    /// Syncs, and saves the summaries of shards that have ended.
    pub fn save_summary(&mut self, parts: &[Bytes]) -> io::Result<()> {
        self.sync().map_err(io::Error::other)?;
        self.guard()
            .map_or(Ok(()), |guard| guard.save_summary(parts))
    }

    fn guard(&self) -> Option<&EngineGuard> {
        match self {
            Self::Disk(engine) => Some(engine.guard()),
            Self::Memory(_) => None,
        }
    }

    pub fn health(&self) -> EngineHealth {
        match self {
            Self::Disk(engine) => engine.health(),
            Self::Memory(memory) => memory.health(),
        }
    }
}

/// Writes and scans need the engine's pages, so those get most of a small cache. Half of what is beyond it holds records.
fn record_cache_bytes(config: &Config) -> usize {
    const SMALL_BYTES: usize = 32 * 1024 * 1024;
    config.cache_bytes() / 4 + config.cache_bytes().saturating_sub(SMALL_BYTES) / 4
}

fn options(config: &Config) -> EngineOptions {
    EngineOptions {
        cache_bytes: (config.cache_bytes() - record_cache_bytes(config)) as u64,
        shards: config.shards(),
        client_connections: config.client_connections,
        durability: durability(config),
        on_loss: match config.quarantine {
            true => OnLoss::Quarantine,
            false => OnLoss::Refuse,
        },
    }
}

/// Where durability cannot be promised, only a cluster on one machine starts. Nodes on other machines could create durable buckets,
/// and would count this node's acknowledgements.
fn durability(config: &Config) -> Durability {
    if platform::HAS_DURABLE_WRITES || !config.peer.ip().is_loopback() {
        return Durability::Required;
    }
    tracing::warn!("durable writes are supported only on Linux; use buffered buckets on this node");
    Durability::Forgone
}

fn tell(history: &History) {
    match history {
        History::Fresh => tracing::info!("created a new database"),
        History::Continued => tracing::info!("opened an existing database"),
        History::RolledBack { reason } => tracing::error!(
            reason,
            "the database has lost acknowledged writes; the other replicas will repair it"
        ),
        lost => tracing::error!(
            ?lost,
            "the database was lost and starts empty; the other replicas have its keys"
        ),
    }
}

impl Storage for Store {
    fn get(&self, key: &[u8]) -> Result<Option<Bytes>, StorageError> {
        match self {
            Self::Disk(engine) => engine.storage().get(key),
            Self::Memory(memory) => memory.get(key),
        }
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
        match self {
            Self::Disk(engine) => engine.storage().scan_from(range, order, limit),
            Self::Memory(memory) => memory.scan_from(range, order, limit),
        }
    }

    fn apply(&mut self, batch: Batch) -> Result<(), StorageError> {
        match self {
            Self::Disk(engine) => engine.storage_mut().apply(batch),
            Self::Memory(memory) => memory.apply(batch),
        }
    }

    fn sync(&mut self) -> Result<(), StorageError> {
        match self {
            Self::Disk(engine) => engine.storage_mut().sync(),
            Self::Memory(memory) => memory.sync(),
        }
    }
}
