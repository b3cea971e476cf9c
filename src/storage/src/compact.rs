//! Returns the free space inside the database of a stopped node to the file system.
//!
//! redb and RocksDB shrink in place. sled is copied and verified as in a conversion, and one rename exchanges the copy for the original.
//!
//! Invariant: wherever it is interrupted, the folder starts with all of its data.

use crate::any_engine::AnyEngine;
use crate::convert::{ConversionProgress, ConvertError, SCRATCH, copy_verified, marker_of};
use crate::folder::{self, DataFolder, remove};
use crate::marker::EngineName;
use crate::open::{EngineOptions, OnLoss, OpenError};
use crate::redb_engine::RedbStorage;
use crate::sled_engine::SledStorage;
use crate::space::{CRITICAL_BYTES, Space, allocated_bytes, mib};
use rustix::fs::{CWD, RenameFlags, renameat_with};
use std::path::Path;

/// For the marker, and the first transactions.
const IN_PLACE_BYTES: u64 = 1024 * 1024;

/// The size of a data folder.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Compaction {
    pub bytes_before: u64,
    pub bytes_after: u64,
}

/// `options.on_loss` is ignored: a lost database is never compacted.
pub fn compact(
    data: &Path,
    options: &EngineOptions,
    progress: impl FnMut(ConversionProgress),
) -> Result<Compaction, ConvertError> {
    let options = EngineOptions {
        on_loss: OnLoss::Refuse,
        ..options.clone()
    };
    let engine = marker_of(data)?.engine;
    let size = || allocated_bytes(data).unwrap_or_default();
    let bytes_before = size();
    let scratch = data.join(SCRATCH);
    // The claim fails while the scratch folder belongs to a conversion that is half in place.
    DataFolder::claim(data, engine).and_then(|_claim| remove(&scratch))?;
    let needed = if engine == EngineName::Redb {
        IN_PLACE_BYTES
    } else {
        2 * CRITICAL_BYTES
    };
    if let Ok(space) = Space::of(data)
        && space.free < needed
    {
        return Err(ConvertError::NoRoom(format!(
            "compacting it needs at least {} MiB, so free {} MiB or more",
            mib(needed),
            mib(needed - space.free)
        )));
    }
    match engine {
        EngineName::Redb => RedbStorage::compact(data, &options).map_err(no_room)?,
        #[cfg(feature = "rocksdb")]
        EngineName::Rocksdb => {
            crate::rocksdb_engine::RocksdbStorage::compact(data, &options).map_err(no_room)?
        }
        #[cfg(not(feature = "rocksdb"))]
        EngineName::Rocksdb => folder::require_built(engine)?,
        EngineName::Sled => {
            // It holds the folder's lock until the end.
            let original = SledStorage::open(data, options.clone())?.storage;
            let replaced = replace_with_copy(&original, &scratch, &options, progress);
            let removed = remove(&scratch);
            replaced?;
            removed?;
        }
    }
    Ok(Compaction {
        bytes_before,
        bytes_after: size(),
    })
}

fn no_room(error: OpenError) -> ConvertError {
    match error {
        OpenError::Full { reason, .. } => ConvertError::NoRoom(reason),
        error => error.into(),
    }
}

/// Keeps the original if the copy is no smaller.
fn replace_with_copy(
    original: &SledStorage,
    scratch: &Path,
    options: &EngineOptions,
    progress: impl FnMut(ConversionProgress),
) -> Result<(), ConvertError> {
    copy_verified(
        &AnyEngine::Sled(original.clone()),
        scratch,
        EngineName::Sled,
        options,
        progress,
    )?;
    SledStorage::open(scratch, options.clone())?
        .storage
        .take_identity_of(original)?;
    let parents = [original.folder(), scratch];
    let [old, new] = parents.map(|parent| parent.join(EngineName::Sled.as_str()));
    if allocated_bytes(&new) >= allocated_bytes(&old) {
        return Ok(());
    }
    renameat_with(CWD, &new, CWD, &old, RenameFlags::EXCHANGE)
        .map_err(|error| folder::at("exchange", &old)(error.into()))?;
    Ok(parents.into_iter().try_for_each(folder::sync)?)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::open::{Durability, History};
    use bytes::Bytes;
    use rejoin_core::replica::storage::{Batch, Item};

    const MB: u64 = 1_000_000;

    fn options() -> EngineOptions {
        EngineOptions {
            durability: Durability::Forgone,
            ..EngineOptions::default()
        }
    }

    /// Two items have 40 KB, and sled stores one of them in chunks.
    fn item(number: usize) -> Item {
        (
            format!("k{number:03}").into(),
            vec![number as u8; [8_000, 32_000][number % 2]].into(),
        )
    }

    /// Stores 10 MB, and deletes the first 9.
    fn mostly_deleted(data: &Path, engine: EngineName) {
        let mut database = AnyEngine::open(data, engine, &options()).unwrap();
        let mut puts = Batch::default();
        let mut deletes = Batch::default();
        (0..500)
            .map(item)
            .for_each(|(key, value)| puts.put(key, value));
        (0..450).map(item).for_each(|(key, _)| deletes.delete(key));
        for batch in [puts, deletes] {
            database.storage_mut().apply(batch).unwrap();
            database.storage_mut().sync().unwrap();
        }
    }

    /// Checks the items, and returns the reusable bytes.
    fn reopen(data: &Path, engine: EngineName) -> u64 {
        let (database, history) = AnyEngine::open_with_history(data, engine, &options()).unwrap();
        assert_eq!(history, History::Continued);
        assert!(
            database
                .items_in(Bytes::new().."z".into())
                .map(Result::unwrap)
                .eq((450..500).map(item))
        );
        database.guard().reusable_bytes()
    }

    #[test]
    fn deleted_bytes_are_remembered_until_a_compaction_returns_them() {
        for engine in [EngineName::Sled, EngineName::Redb] {
            let folder = tempfile::tempdir().unwrap();
            mostly_deleted(folder.path(), engine);
            assert_eq!(reopen(folder.path(), engine) / MB, 9);
            let sizes = compact(folder.path(), &options(), drop).unwrap();
            assert!(
                sizes.bytes_after + 8 * MB < sizes.bytes_before,
                "{engine:?}: {sizes:?}"
            );
            assert_eq!(reopen(folder.path(), engine), 0);
        }
    }

    #[test]
    fn interrupted_compaction_leaves_a_folder_that_starts_and_can_be_repeated() {
        let folder = tempfile::tempdir().unwrap();
        let data = folder.path();
        mostly_deleted(data, EngineName::Sled);
        assert!(
            std::panic::catch_unwind(|| compact(data, &options(), |_| panic!("interrupted")))
                .is_err()
        );
        assert!(data.join(SCRATCH).exists());
        assert_eq!(reopen(data, EngineName::Sled) / MB, 9);
        compact(data, &options(), drop).unwrap();
        assert!(!data.join(SCRATCH).exists());
        assert_eq!(reopen(data, EngineName::Sled), 0);
    }
}
