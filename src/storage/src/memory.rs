//! Storage in memory, for tests and development.
//!
//! Clones share one map, as handles of a disk engine share one database. Nothing outlives the process, so a sync has
//! nothing to do.
//!
//! Invariant: it holds the items that there are, each in bytes of its own, and nothing of those that were.

use crate::health::{EngineCounters, EngineHealth};
use bytes::Bytes;
use rejoin_core::owned_bytes::OwnedBytes;
use rejoin_core::replica::storage::{
    Batch, Item, KeyOrder, Mutation, ReadLimit, Storage, StorageError,
};
use std::collections::BTreeMap;
use std::ops::{Bound, Range};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

/// A `Storage` that forgets everything when its last handle is dropped.
#[derive(Debug, Clone, Default)]
pub struct MemoryStorage {
    // Guards the items; held for one call, never over an await.
    items: Arc<Mutex<Items>>,
    counters: Arc<EngineCounters>,
}

type Items = BTreeMap<OwnedBytes, OwnedBytes>;

impl MemoryStorage {
    /// An empty map with one handle.
    pub fn new() -> Self {
        Self::default()
    }

    /// The counters of this store.
    pub fn health(&self) -> EngineHealth {
        self.counters.read()
    }

    fn lock(&self) -> MutexGuard<'_, Items> {
        self.items.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl Storage for MemoryStorage {
    fn get(&self, key: &[u8]) -> Result<Option<Bytes>, StorageError> {
        Ok(self.lock().get(key).map(|value| value.shared().clone()))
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
        if range.is_empty() {
            return Ok(Vec::new());
        }
        let bounds = (
            Bound::Included(&range.start[..]),
            Bound::Excluded(&range.end[..]),
        );
        let items = self.lock();
        let items = order.arrange(items.range::<[u8], _>(bounds));
        let item = |(key, value): (&OwnedBytes, &OwnedBytes)| {
            (key.shared().clone(), value.shared().clone())
        };
        Ok(limit.take(items.map(item)))
    }

    fn apply(&mut self, batch: Batch) -> Result<(), StorageError> {
        let mut items = self.lock();
        for change in batch.changes {
            match change {
                Mutation::Put { key, value } => drop(items.insert(key.into(), value.into())),
                Mutation::Delete { key } => drop(items.remove(&key[..])),
            }
        }
        Ok(())
    }

    fn sync(&mut self) -> Result<(), StorageError> {
        self.counters.synced();
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn put(storage: &mut MemoryStorage, key: &'static str, value: &'static str) {
        let mut batch = Batch::default();
        batch.put(Bytes::from(key), Bytes::from(value));
        storage.apply(batch).expect("memory applies");
    }

    #[test]
    fn clones_share_one_map() {
        let mut storage = MemoryStorage::new();
        let other = storage.clone();
        put(&mut storage, "cart", "milk");
        assert_eq!(other.get(b"cart"), Ok(Some(Bytes::from("milk"))));
    }
}
