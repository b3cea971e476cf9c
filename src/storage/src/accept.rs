//! Accepts the database of a stopped node, although it is older than it should be.
//!
//! If the node has refused to run, that concerns this node alone. If the operator says that the whole cluster was restored, a new
//! era of the ledger (`core::metadata::ledger`) makes all nodes forget what they remember of each other's disks.
//!
//! Invariant: nothing is deleted, and an interrupted or repeated run ends like a single one.

use crate::any_engine::AnyEngine;
use crate::convert::{ConvertError, SYNC_BYTES, marker_of};
use crate::folder::{DataFolder, move_durably, remove};
use crate::marker::EngineName;
use crate::open::{EngineOptions, History, OnLoss};
use crate::witness;
use rejoin_core::metadata::catalog::Catalog;
use rejoin_core::metadata::journal::{CatalogJournal, WHOLE_KEY};
use rejoin_core::metadata::ledger::Setback;
use rejoin_core::replica::only_copies::{self, RollbackNote, load_note, store_note};
use rejoin_core::replica::storage::{Batch, Storage, StorageError};
use rejoin_core::replica::stored_ledger::{load_ledger, store_ledger};
use std::path::{Path, PathBuf};

/// The subfolder in which a database of only copies is made.
const SCRATCH: &str = "accepting";

/// What was accepted.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Acceptance {
    /// This database, or its loss. The other nodes still check it.
    Node(History),
    /// The records that no other node has. The rest may hold deleted keys, and is in this folder.
    OnlyCopies(Option<PathBuf>),
    /// The disks of all nodes.
    Cluster(History),
}

/// Accepts the database in `data`. `now_ms` names the era; `options.on_loss` is ignored.
pub fn accept_rollback(
    data: &Path,
    options: &EngineOptions,
    now_ms: u64,
    is_whole_cluster: bool,
) -> Result<Acceptance, ConvertError> {
    let options = EngineOptions {
        on_loss: OnLoss::Accept,
        ..options.clone()
    };
    let name = marker_of(data)?.engine;
    let scratch = data.join(SCRATCH);
    let is_in = |folder: &Path| folder.join(name.as_str()).exists();
    if scratch.join("marker").exists() && is_in(data) != is_in(&scratch) {
        return replace(data, name);
    }
    let (mut engine, history) = AnyEngine::open_with_history(data, name, &options)?;
    let storage = engine.storage_mut();
    let note = load_note(&*storage)?;
    // An empty database is no reason to accept the disks of other nodes.
    let is_lost = matches!(history, History::Lost { .. });
    if !is_whole_cluster && note.is_none() && history == History::Continued {
        return Err(ConvertError::NothingToAccept);
    }
    if is_whole_cluster && !is_lost {
        let ledger = load_ledger(&*storage)?.unwrap_or_default();
        store_ledger(storage, &ledger.next_era(now_ms))?;
        store_note(storage, None)?;
        return Ok(Acceptance::Cluster(history));
    }
    if note != Some(RollbackNote::Refused(Setback::Proof)) {
        store_note(storage, Some(RollbackNote::Accepted))?;
        return Ok(Acceptance::Node(history));
    }
    let catalog = stored_catalog(storage)?;
    remove(&scratch)?;
    copy_only_copies(
        &engine,
        &catalog,
        AnyEngine::open(&scratch, name, &options)?,
    )?;
    drop(engine);
    replace(data, name)
}

fn stored_catalog(storage: &dyn Storage) -> Result<Catalog, StorageError> {
    let whole = storage.get(WHOLE_KEY)?.unwrap_or_default();
    let (_, catalog) =
        CatalogJournal::read(whole, storage.scan(CatalogJournal::range(), usize::MAX)?)
            .map_err(|error| StorageError::Corrupt(format!("the metadata {error}")))?;
    Ok(catalog)
}

fn copy_only_copies(
    original: &AnyEngine,
    catalog: &Catalog,
    mut copy: AnyEngine,
) -> Result<(), StorageError> {
    let storage = copy.storage_mut();
    let mut unsynced = 0;
    for item in only_copies::ranges(catalog)
        .into_iter()
        .flat_map(|range| original.items_in(range))
    {
        let (key, value) = item?;
        unsynced += (key.len() + value.len()) as u64;
        let mut batch = Batch::default();
        batch.put(key, value);
        storage.apply(batch)?;
        if unsynced >= SYNC_BYTES {
            storage.sync()?;
            unsynced = 0;
        }
    }
    store_note(storage, Some(RollbackNote::Accepted))
}

/// Puts the finished copy in the place of the database. Until its marker has moved, the node refuses to start.
fn replace(data: &Path, name: EngineName) -> Result<Acceptance, ConvertError> {
    let folder = DataFolder::claim(data, name)?;
    let scratch = data.join(SCRATCH);
    let has_both = scratch.join(name.as_str()).exists() && folder.engine().exists();
    let moved_to = has_both.then(|| folder.quarantine()).transpose()?;
    for file in [name.as_str(), "marker", witness::FILE] {
        if scratch.join(file).exists() {
            move_durably(&scratch.join(file), &data.join(file))?;
        }
    }
    remove(&scratch)?;
    Ok(Acceptance::OnlyCopies(moved_to))
}
