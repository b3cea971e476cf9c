//! fjall 3 behind the `Storage` trait, only to compare it with our engines; see `docs/design.md#storage-engines`.
//!
//! Has fjall's default settings, and neither our envelope nor our marker. Built with the feature `compare-fjall`.

use bytes::Bytes;
use fjall::{Database, Keyspace, KeyspaceCreateOptions, PersistMode};
use rejoin_core::replica::storage::{Batch, Item, Storage, StorageError};
use rejoin_storage::changes::last_changes;
use std::ops::Range;
use std::path::Path;

/// A handle to an open database.
#[derive(Clone)]
pub struct Fjall {
    database: Database,
    items: Keyspace,
}

impl Fjall {
    pub fn open(folder: &Path, cache_bytes: u64) -> Result<Self, fjall::Error> {
        let database = Database::builder(folder.join("fjall"));
        let database = database.cache_size(cache_bytes).open()?;
        let items = database.keyspace("items", KeyspaceCreateOptions::default)?;
        // As our engines do. Without it, the name of a new keyspace can be lost.
        sync_tree(folder)?;
        Ok(Self { database, items })
    }
}

impl Storage for Fjall {
    fn get(&self, key: &[u8]) -> Result<Option<Bytes>, StorageError> {
        let value = self.items.get(key).map_err(failed)?;
        Ok(value.map(Bytes::from_owner))
    }

    fn scan(&self, range: Range<Bytes>, items_max: usize) -> Result<Vec<Item>, StorageError> {
        let items = self.items.range(range).take(items_max).map(|item| {
            let (key, value) = item.into_inner().map_err(failed)?;
            Ok((Bytes::from_owner(key), Bytes::from_owner(value)))
        });
        items.collect()
    }

    fn apply(&mut self, batch: Batch) -> Result<(), StorageError> {
        let mut changes = self.database.batch().durability(None);
        for (key, value) in last_changes(batch) {
            match value {
                Some(value) => changes.insert(&self.items, &key[..], &value[..]),
                None => changes.remove(&self.items, &key[..]),
            }
        }
        changes.commit().map_err(failed)
    }

    fn sync(&mut self) -> Result<(), StorageError> {
        self.database.persist(PersistMode::SyncData).map_err(failed)
    }
}

fn sync_tree(path: &Path) -> std::io::Result<()> {
    if path.is_dir() {
        for entry in std::fs::read_dir(path)? {
            sync_tree(&entry?.path())?;
        }
    }
    match std::fs::File::open(path) {
        Err(error) if error.kind() == std::io::ErrorKind::NotFound => Ok(()), // Compacted meanwhile.
        opened => opened?.sync_all(),
    }
}

fn failed(error: fjall::Error) -> StorageError {
    StorageError::Failed(error.to_string())
}
