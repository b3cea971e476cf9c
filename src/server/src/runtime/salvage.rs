//! A view of the store whose scans go on behind an unreadable block, so that a backup saves all that is left.
//!
//! Invariant: whoever reads through it learns whether anything was skipped.

use crate::runtime::store::Store;
use bytes::Bytes;
use rejoin_core::replica::storage::{Batch, Item, KeyOrder, ReadLimit, Storage, StorageError};
use std::cell::Cell;
use std::ops::Range;

pub struct Salvage {
    store: Store,
    has_gap: Cell<bool>,
}

impl Salvage {
    /// The result of `read`, and whether it has a gap.
    pub fn read<T>(
        store: Store,
        read: impl FnOnce(&Self) -> Result<T, StorageError>,
    ) -> Result<(T, bool), StorageError> {
        let salvage = Self {
            store,
            has_gap: Cell::new(false),
        };
        Ok((read(&salvage)?, salvage.has_gap.get()))
    }
}

impl Storage for Salvage {
    fn get(&self, key: &[u8]) -> Result<Option<Bytes>, StorageError> {
        self.store.get(key)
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
        let (Store::Disk(engine), KeyOrder::Ascending) = (&self.store, order) else {
            return self.store.scan_from(range, order, limit);
        };
        let (items, has_gap) = engine.salvage(range, limit)?;
        self.has_gap.update(|before| before || has_gap);
        Ok(items)
    }

    fn apply(&mut self, batch: Batch) -> Result<(), StorageError> {
        self.store.apply(batch)
    }

    fn sync(&mut self) -> Result<(), StorageError> {
        self.store.sync()
    }
}
