//! The clocks of records that were used lately. A replica that only has to confirm the coordinator's clock then needs no record.
//!
//! A slot takes 16 bytes whatever the size of the record, so this covers many more keys than the cache does. Keys that share a slot
//! only displace each other.
//!
//! Invariant: a clock is forgotten when its record is replaced, damaged or in doubt.

use crate::causality::object::ClockHash;
use xxhash_rust::xxh3::xxh3_128;

#[derive(Debug, Default)]
pub struct KnownClocks {
    /// The hashes of a key and its clock, combined; 0 in a free slot.
    slots: Vec<u128>,
}

impl KnownClocks {
    pub fn new(budget_bytes: usize) -> Self {
        Self {
            slots: vec![0; budget_bytes / size_of::<u128>()],
        }
    }

    pub fn contains(&self, key: &[u8], clock: ClockHash) -> bool {
        let (index, hash) = self.locate(key);
        self.slots.get(index) == Some(&(hash ^ clock.0))
    }

    pub fn insert(&mut self, key: &[u8], clock: ClockHash) {
        let (index, hash) = self.locate(key);
        if let Some(slot) = self.slots.get_mut(index) {
            *slot = hash ^ clock.0;
        }
    }

    pub fn remove(&mut self, key: &[u8]) {
        let (index, _) = self.locate(key);
        // The system provides the memory of a slot only once it is written.
        if let Some(slot @ 1..) = self.slots.get_mut(index) {
            *slot = 0;
        }
    }

    fn locate(&self, key: &[u8]) -> (usize, u128) {
        let hash = xxh3_128(key);
        (hash as usize % self.slots.len().max(1), hash)
    }
}
