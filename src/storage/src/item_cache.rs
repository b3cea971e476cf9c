//! The items that one shard has read or written lately, so that it need not search the engine for them.
//!
//! An item can stand in one of a few slots, chosen by its hash. Keys that collide only displace each other, so no choice of keys
//! makes a lookup slow. A clock hand makes space, and passes once over the items that were used since its last round.
//!
//! Knows nothing of what is current: `buffer` tells it of every change.
//!
//! Invariant: its slots and items together take no more than its budget.

use bytes::Bytes;
use rejoin_core::owned_bytes::ALLOCATION_BYTES;
use std::ops::Range;
use xxhash_rust::xxh3::xxh3_64;

/// The slots that one key can stand in: a cache line of them.
const WAYS: usize = 4;
/// The budget for each slot, which is about what an item with a value of 100 bytes takes.
const BYTES_PER_SLOT: usize = 384;
/// A larger value would displace many others, and finding it is a small part of what it costs to serve.
const VALUE_BYTES_MAX: usize = 8 * 1024;

/// Values by key, within a budget of bytes.
#[derive(Debug, Default)]
pub struct ItemCache {
    /// Allocated with the first item.
    slots: Vec<Slot>,
    sets: usize,
    hand: usize,
    item_bytes: usize,
    item_bytes_max: usize,
}

#[derive(Debug, Default)]
struct Slot {
    /// Part of the key's hash, so that a miss follows no pointer.
    tag: u32,
    is_used: bool,
    item: Option<Box<Item>>,
}

#[derive(Debug)]
struct Item {
    key: Box<[u8]>,
    value: Bytes,
}

impl ItemCache {
    pub fn new(budget_bytes: usize) -> Self {
        let sets = budget_bytes / (BYTES_PER_SLOT * WAYS);
        Self {
            sets,
            item_bytes_max: budget_bytes - sets * WAYS * size_of::<Slot>(),
            ..Self::default()
        }
    }

    pub fn get(&mut self, key: &[u8]) -> Option<Bytes> {
        let index = self.find(key, xxh3_64(key))?;
        let slot = &mut self.slots[index];
        slot.is_used = true;
        slot.item.as_ref().map(|item| item.value.clone())
    }

    /// Replaces what is known of a key. The value must hold no memory but its own.
    pub fn set(&mut self, key: &[u8], value: Option<&Bytes>) {
        let hash = xxh3_64(key);
        let found = self.find(key, hash);
        let old = found.and_then(|index| self.take(index));
        let Some(value) = value.filter(|value| value.len() <= VALUE_BYTES_MAX) else {
            return;
        };
        let bytes = held_bytes(key, value);
        if self.sets == 0 || bytes > self.item_bytes_max {
            return;
        }
        self.slots.resize_with(self.sets * WAYS, Slot::default);
        let index = found.unwrap_or_else(|| self.free_slot(hash));
        self.item_bytes += bytes;
        while self.item_bytes > self.item_bytes_max {
            self.advance_hand();
        }
        let item = match old {
            Some(mut item) => {
                item.value = value.clone();
                item
            }
            None => Box::new(Item {
                key: key.into(),
                value: value.clone(),
            }),
        };
        self.slots[index] = Slot {
            tag: hash as u32,
            is_used: found.is_some(),
            item: Some(item),
        };
    }

    fn ways(&self, hash: u64) -> Range<usize> {
        let set = ((u128::from(hash) * self.sets as u128) >> 64) as usize;
        set * WAYS..(set + 1) * WAYS
    }

    fn find(&self, key: &[u8], hash: u64) -> Option<usize> {
        self.ways(hash).find(|&index| {
            self.slots.get(index).is_some_and(|slot| {
                slot.tag == hash as u32 && slot.item.as_ref().is_some_and(|item| *item.key == *key)
            })
        })
    }

    /// Empties one of the slots for this hash: a free one, else one that was not used lately.
    fn free_slot(&mut self, hash: u64) -> usize {
        let ways = self.ways(hash);
        let slots = &mut self.slots;
        let index = ways
            .clone()
            .find(|&index| slots[index].item.is_none())
            .or_else(|| {
                ways.clone()
                    .find(|&index| !std::mem::take(&mut slots[index].is_used))
            })
            .unwrap_or(ways.start + hash as usize % WAYS);
        self.take(index);
        index
    }

    fn advance_hand(&mut self) {
        self.hand = (self.hand + 1) % self.slots.len();
        if !std::mem::take(&mut self.slots[self.hand].is_used) {
            self.take(self.hand);
        }
    }

    fn take(&mut self, index: usize) -> Option<Box<Item>> {
        let item = self.slots[index].item.take()?;
        self.item_bytes -= held_bytes(&item.key, &item.value);
        Some(item)
    }
}

/// With the allocations of the item, its key and its value.
fn held_bytes(key: &[u8], value: &[u8]) -> usize {
    size_of::<Item>() + key.len() + value.len() + 3 * ALLOCATION_BYTES
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;
    use std::collections::BTreeMap;

    proptest! {
        #[test]
        fn it_returns_the_last_value_or_nothing_and_keeps_its_budget(
            budget in 0..40_000usize,
            changes in proptest::collection::vec((0..60u8, proptest::option::of(0..9_000usize)), 0..200),
        ) {
            let mut cache = ItemCache::new(budget);
            let mut model = BTreeMap::new();
            for (number, (key, length)) in changes.into_iter().enumerate() {
                let value = length.map(|length| Bytes::from(vec![number as u8; length]));
                cache.set(&[key], value.as_ref());
                model.insert(key, value);
                let items = cache.slots.iter().flat_map(|slot| &slot.item);
                let bytes: usize = items.map(|item| held_bytes(&item.key, &item.value)).sum();
                prop_assert_eq!(bytes, cache.item_bytes);
                prop_assert!(bytes + size_of_val(&cache.slots[..]) <= budget);
                for other in [key, key / 2] {
                    if let Some(found) = cache.get(&[other]) {
                        prop_assert_eq!(Some(&Some(found)), model.get(&other));
                    }
                }
            }
        }
    }

    #[test]
    fn an_item_in_use_outlasts_many_that_pass_through() {
        let mut cache = ItemCache::new(1024 * 1024);
        let value = Bytes::from(vec![7; 1_000]);
        cache.set(b"hot", Some(&value));
        for number in 0..10_000u32 {
            assert!(cache.get(b"hot").is_some(), "after {number} others");
            cache.set(&number.to_be_bytes(), Some(&value));
        }
    }
}
