//! The disk of a node in these tests, which counts reads and can be made to fail.

use crate::memory::Memory;
use bytes::Bytes;
use rejoin_core::replica::layout::journals_range;
use rejoin_core::replica::storage::{Batch, Item, Storage, StorageError};
use std::cell::{Cell, RefCell};
use std::collections::BTreeSet;
use std::ops::Range;
use std::rc::Rc;

/// A disk that outlives its machine.
#[derive(Debug, Clone, Default)]
pub struct Disk {
    memory: Rc<RefCell<Memory>>,
    pub records_read: Rc<Cell<usize>>,
    pub entries_read: Rc<Cell<usize>>,
    pub has_unreadable_journals: Rc<Cell<bool>>,
    pub is_read_only: Rc<Cell<bool>>,
    /// Keys that scans skip and gets refuse until they are written again, as on a real engine.
    damaged: Rc<RefCell<BTreeSet<Bytes>>>,
}

impl Disk {
    /// Another disk with what this one holds now.
    pub fn image(&self) -> Self {
        Self {
            memory: Rc::new(RefCell::clone(&self.memory)),
            ..Self::default()
        }
    }

    /// Damages an item that is not a record.
    pub fn damage(&mut self, key: Bytes) {
        let mut batch = Batch::default();
        batch.delete(key.clone());
        self.apply(batch).expect("a good disk");
        self.damaged.borrow_mut().insert(key);
    }
}

impl Storage for Disk {
    fn get(&self, key: &[u8]) -> Result<Option<Bytes>, StorageError> {
        self.records_read
            .update(|count| count + usize::from(key[0] == b'o'));
        match self.memory.borrow().get(key)? {
            None if self.damaged.borrow().contains(key) => {
                Err(StorageError::Corrupt("by the test".to_owned()))
            }
            found => Ok(found),
        }
    }

    fn scan(&self, range: Range<Bytes>, items_max: usize) -> Result<Vec<Item>, StorageError> {
        let is_journal = journals_range().contains(&range.start);
        if is_journal && self.has_unreadable_journals.get() {
            return Err(StorageError::Corrupt("by the test".to_owned()));
        }
        let items = self.memory.borrow().scan(range, items_max)?;
        if is_journal {
            self.entries_read.update(|count| count + items.len());
        }
        self.records_read
            .update(|count| count + items.iter().filter(|(key, _)| key[0] == b'o').count());
        Ok(items)
    }

    fn apply(&mut self, batch: Batch) -> Result<(), StorageError> {
        if self.is_read_only.get() {
            return Err(StorageError::ReadOnly("by the test".to_owned()));
        }
        self.memory.borrow_mut().apply(batch)
    }

    fn sync(&mut self) -> Result<(), StorageError> {
        self.memory.borrow_mut().sync()
    }
}
