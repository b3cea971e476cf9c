//! Reads and writes the ledger of disks in a node's storage.
//!
//! Invariant: an unreadable ledger counts as missing, so the disk looks older than it is, which is safe.

use super::storage::{Batch, Storage, StorageError};
use crate::metadata::ledger::Ledger;
use bytes::Bytes;

pub const LEDGER_KEY: &[u8] = b"m/ledger";

pub fn load_ledger(storage: &(impl Storage + ?Sized)) -> Result<Option<Ledger>, StorageError> {
    match storage.get(LEDGER_KEY) {
        Ok(stored) => Ok(stored.and_then(|bytes| Ledger::decode(bytes).ok())),
        Err(StorageError::Corrupt(_)) => Ok(None),
        Err(error) => Err(error),
    }
}

/// Stores the ledger, and syncs it with everything that was applied before.
pub fn store_ledger(
    storage: &mut (impl Storage + ?Sized),
    ledger: &Ledger,
) -> Result<(), StorageError> {
    let mut batch = Batch::default();
    batch.put(Bytes::from_static(LEDGER_KEY), ledger.encode());
    storage.apply(batch)?;
    storage.sync()
}
