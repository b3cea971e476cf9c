//! Converts the database of a stopped node to another engine, in its folder.
//!
//! The copy is made in the subfolder `converting`, opened again, and compared with the original item by item. Only then does it
//! take the original's place. Knows nothing of what the items mean: the node keeps its identity, its hints and its view.
//!
//! Invariant: at every moment the folder has one whole database and starts with it, or has both and starts with neither until the
//! conversion is run again.

use crate::any_engine::AnyEngine;
use crate::folder::{self, FolderError, move_durably, remove};
use crate::marker::{EngineName, Marker, ParsedMarker};
use crate::open::{EngineOptions, OnLoss, OpenError};
use crate::space::{CRITICAL_BYTES, Space, mib};
use crate::witness;
use bytes::Bytes;
use rejoin_core::replica::layout::is_checkpoint_item;
use rejoin_core::replica::storage::{Batch, StorageError};
use std::fs;
use std::ops::Range;
use std::path::{Path, PathBuf};

/// The subfolder in which the copy is made.
pub(crate) const SCRATCH: &str = "converting";
/// Bytes copied between two syncs, which bounds what the engine holds in memory.
pub(crate) const SYNC_BYTES: u64 = 8 * 1024 * 1024;
/// What a copy leaves free.
const COPY_BYTES: u64 = CRITICAL_BYTES + 2 * SYNC_BYTES;

/// An amount of items.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct ItemCount {
    pub items: u64,
    /// Of keys and values.
    pub bytes: u64,
}

/// How far a conversion is.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum ConversionProgress {
    Copied(ItemCount),
    Verified(ItemCount),
}

/// Why a folder was not converted or compacted. Unless the text says otherwise, the folder starts as before.
#[derive(Debug, thiserror::Error)]
pub enum ConvertError {
    #[error("{} has no marker of a database; give the `data` folder of a node", .0.display())]
    NoDatabase(PathBuf),
    #[error("the database already uses {}", .0.as_str())]
    Already(EngineName),
    #[error(
        "the database has {0} damaged items, which a copy would lack; start the node, run `rejoin cluster scrub`, and try again when it has repaired them"
    )]
    Damaged(usize),
    #[error("the copy differs from the original after {0} items; check the disk and the memory")]
    Differs(u64),
    #[error("there is too little free space, and the database has all its data: {0}")]
    NoRoom(String),
    #[error(
        "the database looks intact, and its node has not refused to start, so there is nothing to accept; start the node. Only if all nodes were restored from snapshots, pass --whole-cluster"
    )]
    NothingToAccept,
    #[error("a node has used the folder meanwhile; keep it stopped, and convert again")]
    Used,
    #[error(
        "the copy is complete, but not in place yet, and the node will not start: {0}; then \
         convert again"
    )]
    Unfinished(FolderError),
    #[error(transparent)]
    Folder(#[from] FolderError),
    #[error(transparent)]
    Open(#[from] OpenError),
    #[error(transparent)]
    Storage(#[from] StorageError),
}

/// Converts the database in `data` to `engine`, and returns what it holds; `None` if it only finished an interrupted conversion.
///
/// Needs free space for a second copy. `options.on_loss` is ignored: a lost database is never converted.
pub fn convert(
    data: &Path,
    engine: EngineName,
    options: &EngineOptions,
    progress: impl FnMut(ConversionProgress),
) -> Result<Option<ItemCount>, ConvertError> {
    let from = marker_of(data)?.engine;
    [from, engine]
        .into_iter()
        .try_for_each(folder::require_built)?;
    let has = |name: &EngineName| data.join(name.as_str()).exists();
    // A copy that is still in the subfolder is unfinished, whatever else stands beside the original.
    let is_unfinished = marker_of(&data.join(SCRATCH))
        .is_ok_and(|copy| data.join(SCRATCH).join(copy.engine.as_str()).exists());
    let has_both = EngineName::ALL.into_iter().filter(has).count() > 1;
    if data.join(SCRATCH).exists() && has_both && !is_unfinished {
        let _lock = folder::lock(data)?;
        replace(data).map_err(ConvertError::Unfinished)?;
        return match marker_of(data)?.engine == engine {
            true => Ok(None),
            false => convert(data, engine, options, progress),
        };
    }
    if from == engine {
        return Err(ConvertError::Already(engine));
    }
    let options = EngineOptions {
        on_loss: OnLoss::Refuse,
        ..options.clone()
    };
    let original = AnyEngine::open(data, from, &options)?;
    let session = marker_of(data)?;
    let scratch = data.join(SCRATCH);
    remove(&scratch)?;
    let copied = copy_verified(&original, &scratch, engine, &options, progress);
    let count = copied.inspect_err(|_| drop(remove(&scratch)))?;
    drop(original);
    let _lock = folder::lock(data)?;
    if marker_of(data)? != session {
        remove(&scratch)?;
        return Err(ConvertError::Used);
    }
    let name = engine.as_str();
    move_durably(&scratch.join(name), &data.join(name))?;
    replace(data).map_err(ConvertError::Unfinished)?;
    Ok(Some(count))
}

pub(crate) fn copy_verified(
    original: &AnyEngine,
    scratch: &Path,
    engine: EngineName,
    options: &EngineOptions,
    mut progress: impl FnMut(ConversionProgress),
) -> Result<ItemCount, ConvertError> {
    match original
        .scrub(from(Bytes::new()), usize::MAX)?
        .corrupt
        .len()
    {
        0 => {}
        damaged => return Err(ConvertError::Damaged(damaged)),
    }
    let mut copy = AnyEngine::open(scratch, engine, options)?;
    // The copy's witness replaces the original's, and decides whether a node may start without its database.
    let redundancy = original.guard().witness().redundancy();
    copy.guard().witness().set_redundancy(redundancy);
    if original.guard().is_marked_compressed() {
        copy.guard().start_compressing()?;
    }
    // The other engines write no deltas, so a checkpoint would be wrong after a conversion back.
    let items = || {
        original.items_in(from(Bytes::new())).filter(move |item| {
            engine == EngineName::Rocksdb
                || !matches!(item, Ok((key, _)) if is_checkpoint_item(key))
        })
    };
    let (mut count, mut synced) = (ItemCount::default(), 0);
    for item in items() {
        let (key, value) = item?;
        count.add(&key, &value);
        let mut batch = Batch::default();
        batch.put(key, value);
        copy.storage_mut().apply(batch)?;
        if count.bytes - synced >= SYNC_BYTES {
            copy.storage_mut().sync()?;
            synced = count.bytes;
            if Space::of(scratch).is_ok_and(|space| space.free < COPY_BYTES) {
                let live = items()
                    .flatten()
                    .map(|(key, value)| key.len() + value.len());
                let needed = COPY_BYTES + 2 * live.sum::<usize>() as u64;
                return Err(ConvertError::NoRoom(format!(
                    "a copy of it needs about {} MiB",
                    mib(needed)
                )));
            }
            progress(ConversionProgress::Copied(count));
        }
    }
    copy.storage_mut().sync()?;
    drop(copy);
    let copy = AnyEngine::open(scratch, engine, options)?;
    let (mut copies, mut verified) = (copy.items_in(from(Bytes::new())), ItemCount::default());
    for item in items() {
        let item = item?;
        if copies.next().transpose()?.as_ref() != Some(&item) {
            return Err(ConvertError::Differs(verified.items));
        }
        verified.add(&item.0, &item.1);
        progress(ConversionProgress::Verified(verified));
    }
    match copies.next().is_none() && verified == count {
        true => Ok(count),
        false => Err(ConvertError::Differs(verified.items)),
    }
}

/// With both databases in `data`: puts the copy's marker in place, then takes the original away. Can be repeated.
fn replace(data: &Path) -> Result<(), FolderError> {
    let scratch = data.join(SCRATCH);
    if scratch.join("marker").exists() {
        move_durably(&scratch.join("marker"), &data.join("marker"))?;
    }
    if scratch.join(witness::FILE).exists() {
        move_durably(&scratch.join(witness::FILE), &data.join(witness::FILE))?;
    }
    let path = data.join("marker");
    let marker = fs::read(&path).map_err(folder::at("read", &path))?;
    if let ParsedMarker::Valid(marker) = Marker::read(&marker) {
        for other in EngineName::ALL
            .into_iter()
            .filter(|one| *one != marker.engine && data.join(one.as_str()).exists())
        {
            move_durably(&data.join(other.as_str()), &scratch.join(other.as_str()))?;
        }
        remove(&scratch)?;
    }
    Ok(())
}

pub(crate) fn marker_of(data: &Path) -> Result<Marker, ConvertError> {
    match fs::read(data.join("marker")).map(|bytes| Marker::read(&bytes)) {
        Ok(ParsedMarker::Valid(marker)) => Ok(marker),
        _ => Err(ConvertError::NoDatabase(data.to_owned())),
    }
}

impl ItemCount {
    fn add(&mut self, key: &[u8], value: &[u8]) {
        self.items += 1;
        self.bytes += (key.len() + value.len()) as u64;
    }
}

/// All keys from `start` on. The first byte of a key is its kind, which is a letter.
fn from(start: Bytes) -> Range<Bytes> {
    start..Bytes::from_static(&[0xff])
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::open::{Durability, History};
    use crate::redb_engine::RedbStorage;
    use crate::sled_engine::SledStorage;
    use rejoin_core::replica::storage::{Item, Storage};

    fn options() -> EngineOptions {
        EngineOptions {
            durability: Durability::Forgone,
            ..EngineOptions::default()
        }
    }

    fn items() -> Vec<Item> {
        let item = |number: usize| {
            let value = vec![number as u8; number * number * 37];
            (Bytes::from(format!("k{number:03}")), Bytes::from(value))
        };
        (0..100).map(item).collect()
    }

    fn filled(data: &Path, engine: EngineName) {
        let mut database = AnyEngine::open(data, engine, &options()).expect("it opens");
        for (key, value) in items() {
            let mut batch = Batch::default();
            batch.put(key, value);
            database.storage_mut().apply(batch).expect("applied");
        }
        database.storage_mut().sync().expect("synced");
    }

    fn holds_all_on_redb(data: &Path) {
        let opened = RedbStorage::open(data, options()).expect("it opens");
        assert_eq!(opened.history, History::Continued);
        let found = opened.storage.scan(from(Bytes::new()), usize::MAX);
        assert!(found.expect("a scan") == items());
        assert!(!data.join(SCRATCH).exists() && !data.join("sled").exists());
    }

    #[test]
    fn every_item_survives_the_way_there_and_back() {
        let folder = tempfile::tempdir().expect("a folder");
        filled(folder.path(), EngineName::Redb);
        for engine in [EngineName::Sled, EngineName::Redb] {
            let count = convert(folder.path(), engine, &options(), drop).expect("converted");
            assert_eq!(count.map(|count| count.items), Some(100));
        }
        holds_all_on_redb(folder.path());
        let again = convert(folder.path(), EngineName::Redb, &options(), drop);
        assert!(matches!(again, Err(ConvertError::Already(_))));
    }

    /// Whether any file at or below a path has these bytes.
    fn has_bytes(path: &Path, wanted: &[u8]) -> bool {
        if path.is_dir() {
            let mut entries = fs::read_dir(path).expect("a folder");
            return entries.any(|entry| has_bytes(&entry.expect("an entry").path(), wanted));
        }
        let bytes = fs::read(path).expect("a file");
        bytes.windows(wanted.len()).any(|part| part == wanted)
    }

    #[test]
    fn deleted_value_leaves_all_files_with_a_conversion() {
        const SECRET: &str = "4111-1111";
        const PUBLIC: &str = "still wanted";
        for (engine, target) in [
            (EngineName::Sled, EngineName::Redb),
            (EngineName::Redb, EngineName::Sled),
        ] {
            let folder = tempfile::tempdir().expect("a folder");
            let data = folder.path();
            let mut database = AnyEngine::open(data, engine, &options()).expect("it opens");
            let (mut puts, mut delete) = (Batch::default(), Batch::default());
            puts.put("k1".into(), SECRET.into());
            puts.put("k2".into(), PUBLIC.into());
            delete.delete("k1".into());
            for batch in [puts, delete] {
                database.storage_mut().apply(batch).expect("applied");
                database.storage_mut().sync().expect("synced");
            }
            drop(database);
            // redb may have reused the page already.
            assert!(engine == EngineName::Redb || has_bytes(data, SECRET.as_bytes()));
            convert(data, target, &options(), drop).expect("converted");
            assert!(has_bytes(data, PUBLIC.as_bytes()), "{target:?}");
            assert!(!has_bytes(data, SECRET.as_bytes()), "{target:?}");
        }
    }

    #[test]
    fn only_copy_that_is_lost_right_after_a_conversion_is_refused() {
        let folder = tempfile::tempdir().expect("a folder");
        let data = folder.path();
        let original = SledStorage::open(data, options()).expect("it opens");
        original
            .storage
            .set_redundancy(witness::Redundancy::OnlyCopy);
        drop(original);
        convert(data, EngineName::Redb, &options(), drop).expect("converted");
        fs::remove_dir_all(data.join("redb")).expect("removed");
        let opened = RedbStorage::open(data, options());
        assert!(matches!(opened, Err(OpenError::OnlyCopy { .. })));
    }

    #[test]
    fn a_conversion_that_was_cut_off_after_any_move_is_finished_and_no_node_starts_empty() {
        for moves in 0..=2 {
            let folder = tempfile::tempdir().expect("a folder");
            let (data, scratch) = (folder.path(), folder.path().join(SCRATCH));
            filled(data, EngineName::Sled);
            filled(&scratch, EngineName::Redb);
            for name in ["redb", "marker"].into_iter().take(moves) {
                fs::rename(scratch.join(name), data.join(name)).expect("moved");
            }
            assert!(RedbStorage::open(data, options()).is_err());
            assert_eq!(SledStorage::open(data, options()).is_ok(), moves == 0);
            convert(data, EngineName::Redb, &options(), drop).expect("finished");
            holds_all_on_redb(data);
        }
    }

    #[test]
    fn unfinished_copy_never_replaces_the_original() {
        let folder = tempfile::tempdir().expect("a folder");
        let data = folder.path();
        filled(data, EngineName::Redb);
        drop(AnyEngine::open(
            &data.join(SCRATCH),
            EngineName::Sled,
            &options(),
        ));
        fs::create_dir(data.join("sled")).expect("made");
        convert(data, EngineName::Sled, &options(), drop).expect_err("it has two databases");
        fs::remove_dir(data.join("sled")).expect("removed");
        remove(&data.join(SCRATCH)).expect("removed");
        holds_all_on_redb(data);
    }

    #[test]
    fn a_folder_in_use_and_a_folder_without_a_database_stay_as_they_are() {
        let folder = tempfile::tempdir().expect("a folder");
        let none = convert(folder.path(), EngineName::Sled, &options(), drop);
        assert!(matches!(none, Err(ConvertError::NoDatabase(_))));
        assert_eq!(folder::entries(folder.path()).expect("listed").len(), 0);
        filled(folder.path(), EngineName::Redb);
        let running = RedbStorage::open(folder.path(), options()).expect("it opens");
        let refused = convert(folder.path(), EngineName::Sled, &options(), drop);
        assert!(refused.expect_err("in use").to_string().contains("in use"));
        drop(running);
        holds_all_on_redb(folder.path());
    }
}
