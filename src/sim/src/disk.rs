//! A disk that loses what was not synced, in the ways in which disks do.
//!
//! Tells applied from synced. A crash keeps any prefix of the batches since the last sync. It can refuse
//! writes, fail a batch in three ways, forget or corrupt one key, and be wiped. Decides nothing by
//! itself: the scenario gives the orders.
//!
//! Invariant: what a sync covered is there after every crash, unless the disk was wiped or told to forget.

use crate::defects;
use crate::memory::Memory;
use bytes::Bytes;
use rejoin_core::replica::layout::journals_range;
use rejoin_core::replica::storage::{Batch, Item, Mutation, Storage, StorageError, damaged_value};
use std::cell::{Cell, Ref, RefCell, RefMut};
use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::ops::Range;
use std::rc::Rc;

/// How the disk takes the next batches.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Health {
    Good,
    ReadOnly,
    /// It fails and the batch is nowhere.
    FailsAndLoses,
    /// It fails, and yet the batch can be read.
    FailsAndApplies,
    /// It fails, the batch cannot be read, and comes back with the next crash.
    FailsAndHides,
}

/// A way in which a disk is built wrong, to prove that the checkers see it.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Defect {
    None,
    /// Says that it applied a batch, and did nothing.
    Swallows,
    /// Loses a version of every object that has siblings.
    DropsSiblings,
    /// Deletes nothing.
    Hoards,
    /// Forgets what has expired by one clock.
    ForgetsExpired,
}

/// One applied batch, for the oracle.
#[derive(Debug, Clone)]
pub struct Applied {
    pub number: u64,
    pub before: BTreeMap<Bytes, Bytes>,
    pub batch: Batch,
}

/// What a disk held at some moment.
pub type Image = BTreeMap<Bytes, Bytes>;

pub struct Disk {
    /// What reads see.
    applied: Box<dyn Storage>,
    synced: BTreeMap<Bytes, Bytes>,
    /// Applied and not yet synced, oldest first.
    unsynced: VecDeque<Batch>,
    batches: u64,
    corrupt: BTreeSet<Bytes>,
    log: Vec<Applied>,
    pub health: Health,
    /// It takes no writes until something is removed from it, whatever becomes of the process.
    pub is_full: bool,
    pub defect: Defect,
    pub has_unreadable_journals: bool,
    pub records_read: Cell<usize>,
    /// Entries of journals.
    pub entries_read: Cell<usize>,
}

impl Disk {
    /// A good disk on an empty engine.
    pub fn new(engine: impl Storage) -> Self {
        Self {
            applied: Box::new(engine),
            synced: BTreeMap::new(),
            unsynced: VecDeque::new(),
            batches: 0,
            corrupt: BTreeSet::new(),
            log: Vec::new(),
            health: Health::Good,
            is_full: false,
            defect: Defect::None,
            has_unreadable_journals: false,
            records_read: Cell::new(0),
            entries_read: Cell::new(0),
        }
    }

    /// Batches taken so far; a sync that starts now covers them.
    pub fn batches(&self) -> u64 {
        self.batches
    }

    /// What was applied since this was last asked.
    pub fn take_log(&mut self) -> Vec<Applied> {
        std::mem::take(&mut self.log)
    }

    /// Makes the batches up to this number durable.
    pub fn sync_to(&mut self, number: u64) {
        let synced = self.batches - self.unsynced.len() as u64;
        let covered = number.saturating_sub(synced) as usize;
        for batch in self.unsynced.drain(..covered) {
            play(&batch, &mut self.synced);
        }
        self.applied.sync().expect("the engine works");
    }

    pub fn unsynced(&self) -> usize {
        self.unsynced.len()
    }

    /// The process dies; the first `kept` of the unsynced batches had reached the disk.
    pub fn crash(&mut self, kept: usize) {
        for batch in self.unsynced.drain(..).take(kept) {
            play(&batch, &mut self.synced);
        }
        self.fall_back();
        self.health = Health::Good;
    }

    /// What would be found after a crash now. What fails its checksum would do so in a copy as well.
    pub fn image(&self) -> Image {
        let mut image = self.synced.clone();
        image.retain(|key, _| !self.corrupt.contains(key));
        image
    }

    /// An older image takes the place of everything. The keys whose items differ.
    pub fn restore(&mut self, image: Image) -> Vec<Bytes> {
        let is_other = |key: &&Bytes| self.synced.get(*key) != image.get(*key);
        let keys: BTreeSet<&Bytes> = self.synced.keys().chain(image.keys()).collect();
        let keys = keys.into_iter().filter(is_other).cloned().collect();
        self.wipe();
        self.synced = image;
        self.fall_back();
        keys
    }

    /// Is there as if it always had been: no batch of the process.
    pub fn place(&mut self, batch: &Batch) {
        self.write(batch.clone());
        play(batch, &mut self.synced);
    }

    pub fn wipe(&mut self) {
        self.unsynced.clear();
        self.synced.clear();
        self.fall_back();
        self.corrupt.clear();
    }

    /// The item is gone for good, also where it is only on its way to the disk.
    pub fn forget(&mut self, key: &Bytes) {
        let mut batch = Batch::default();
        batch.delete(key.clone());
        self.write(batch);
        self.synced.remove(key);
        for batch in &mut self.unsynced {
            let is_other = |change: &Mutation| match change {
                Mutation::Put { key: changed, .. } | Mutation::Delete { key: changed } => {
                    changed != key
                }
            };
            batch.changes.retain(is_other);
        }
    }

    /// The item fails its checksum until it is written again.
    pub fn corrupt(&mut self, key: &Bytes) {
        if self.read(key).is_some() {
            self.corrupt.insert(key.clone());
        }
    }

    /// Forgets the items that fail their checksums, and returns their keys.
    pub fn forget_corrupt(&mut self) -> BTreeSet<Bytes> {
        let keys = std::mem::take(&mut self.corrupt);
        keys.iter().for_each(|key| self.forget(key));
        keys
    }

    fn read(&self, key: &[u8]) -> Option<Bytes> {
        self.applied.get(key).expect("the engine works")
    }

    fn write(&mut self, batch: Batch) {
        self.applied.apply(batch).expect("the engine works");
    }

    /// Reads see only what was synced.
    fn fall_back(&mut self) {
        let everything = Bytes::new()..Bytes::from_static(&[u8::MAX]);
        let items = self.applied.scan(everything, usize::MAX);
        let mut batch = Batch::default();
        for (key, _) in items.expect("the engine works") {
            batch.delete(key);
        }
        for (key, value) in &self.synced {
            batch.put(key.clone(), value.clone());
        }
        self.write(batch);
    }

    fn accept(&mut self, batch: Batch) {
        for change in &batch.changes {
            let (Mutation::Put { key, .. } | Mutation::Delete { key }) = change;
            self.corrupt.remove(key);
        }
        self.write(batch);
    }

    fn record(&mut self, batch: &Batch) {
        self.batches += 1;
        self.unsynced.push_back(batch.clone());
        let keys = batch.changes.iter().map(|change| match change {
            Mutation::Put { key, .. } | Mutation::Delete { key } => key,
        });
        let readable = keys.filter(|key| !self.corrupt.contains(*key));
        let before = readable
            .filter_map(|key| Some((key.clone(), self.read(key)?)))
            .collect();
        self.log.push(Applied {
            number: self.batches,
            before,
            batch: batch.clone(),
        });
    }

    fn take(&mut self, batch: Batch) -> Result<(), StorageError> {
        let failed = || Err(StorageError::Failed("input/output error".to_owned()));
        match self.health {
            health if self.is_full || health == Health::ReadOnly => {
                return Err(StorageError::ReadOnly("no space is left".to_owned()));
            }
            Health::FailsAndLoses => return failed(),
            _ => self.record(&batch),
        }
        match self.health {
            Health::FailsAndHides => failed(),
            Health::FailsAndApplies => {
                self.accept(batch);
                failed()
            }
            _ => {
                self.accept(batch);
                Ok(())
            }
        }
    }
}

fn play(batch: &Batch, map: &mut BTreeMap<Bytes, Bytes>) {
    for change in &batch.changes {
        match change {
            Mutation::Put { key, value } => map.insert(key.clone(), value.clone()),
            Mutation::Delete { key } => map.remove(key),
        };
    }
}

/// The handle that a machine holds while its node keeps another.
#[derive(Clone)]
pub struct Handle(Rc<RefCell<Disk>>);

impl Handle {
    pub fn new(disk: Disk) -> Self {
        Self(Rc::new(RefCell::new(disk)))
    }

    pub fn borrow(&self) -> Ref<'_, Disk> {
        self.0.borrow()
    }

    pub fn borrow_mut(&self) -> RefMut<'_, Disk> {
        self.0.borrow_mut()
    }
}

impl Default for Handle {
    fn default() -> Self {
        Self::new(Disk::new(Memory::default()))
    }
}

impl Storage for Handle {
    fn get(&self, key: &[u8]) -> Result<Option<Bytes>, StorageError> {
        let disk = self.0.borrow();
        disk.records_read
            .update(|count| count + usize::from(is_record(key)));
        if disk.corrupt.contains(key) {
            return Err(StorageError::Corrupt("simulated".to_owned()));
        }
        disk.applied.get(key)
    }

    fn scan(&self, range: Range<Bytes>, items_max: usize) -> Result<Vec<Item>, StorageError> {
        let disk = self.0.borrow();
        let is_journal = journals_range().contains(&range.start);
        if is_journal && disk.has_unreadable_journals {
            return Err(StorageError::Corrupt("simulated".to_owned()));
        }
        let with_skipped = items_max.saturating_add(disk.corrupt.len());
        let items = disk.applied.scan(range, with_skipped)?.into_iter();
        let items = items.filter_map(|(key, value)| {
            let value = if disk.corrupt.contains(&key) {
                damaged_value(&key)?
            } else {
                value
            };
            Some((key, value))
        });
        let items = Vec::from_iter(items.take(items_max));
        let records = items.iter().filter(|(key, _)| is_record(key)).count();
        disk.records_read.update(|count| count + records);
        if is_journal {
            disk.entries_read.update(|count| count + items.len());
        }
        Ok(items)
    }

    fn apply(&mut self, batch: Batch) -> Result<(), StorageError> {
        let mut disk = self.0.borrow_mut();
        match disk.defect {
            Defect::None => disk.take(batch),
            Defect::Swallows => Ok(()),
            Defect::Hoards => disk.take(defects::without_deletes(batch)),
            Defect::DropsSiblings => disk.take(defects::without_a_sibling(batch)),
            Defect::ForgetsExpired => disk.take(defects::without_expired(batch)),
        }
    }

    fn sync(&mut self) -> Result<(), StorageError> {
        let mut disk = self.0.borrow_mut();
        let all = disk.batches;
        disk.sync_to(all);
        Ok(())
    }
}

/// What a read job sees of a disk whose reads fail.
pub(crate) struct Unreadable;

impl Storage for Unreadable {
    fn get(&self, _: &[u8]) -> Result<Option<Bytes>, StorageError> {
        Err(StorageError::Failed("input/output error".to_owned()))
    }

    fn scan(&self, _: Range<Bytes>, _: usize) -> Result<Vec<Item>, StorageError> {
        Err(StorageError::Failed("input/output error".to_owned()))
    }

    fn apply(&mut self, _: Batch) -> Result<(), StorageError> {
        unreachable!("a read job writes nothing")
    }

    fn sync(&mut self) -> Result<(), StorageError> {
        unreachable!("a read job writes nothing")
    }
}

fn is_record(key: &[u8]) -> bool {
    key.first() == Some(&b'o')
}
