//! Accepts the database of a stopped node as it is, although it is older than it should be.
//!
//! It resets the witness, and begins a new era in the ledger (`core::metadata::ledger`), which makes all nodes forget what they
//! remember of each other's disks.
//!
//! Invariant: nothing is deleted; a database that does not open is moved aside.

use crate::convert::{AnyEngine, ConvertError, marker_of};
use crate::open::{EngineOptions, History, OnLoss};
use rejoin_core::replica::stored_ledger::{load_ledger, store_ledger};
use std::path::Path;

/// Accepts the database in `data`, and returns what was found. `now_ms` names the era; `options.on_loss` is ignored.
pub fn accept_rollback(
    data: &Path,
    options: &EngineOptions,
    now_ms: u64,
) -> Result<History, ConvertError> {
    let options = EngineOptions {
        on_loss: OnLoss::Accept,
        ..options.clone()
    };
    let (mut engine, history) =
        AnyEngine::open_with_history(data, marker_of(data)?.engine, &options)?;
    // An empty database is no reason to accept the disks of other nodes.
    if !matches!(history, History::Lost { .. }) {
        let storage = engine.storage_mut();
        let ledger = load_ledger(&*storage)?.unwrap_or_default();
        store_ledger(storage, &ledger.next_era(now_ms))?;
    }
    Ok(history)
}
