//! The records and merge logs that clients have used lately, and the keys that are known to have none.
//!
//! An entry can stand in one of a few slots, chosen by its hash. Keys that collide only displace each other, so no choice of keys
//! makes a lookup slow. A clock hand makes space, and passes once over the entries that were used since its last round. A few large
//! entries could displace thousands of small ones, so they have a share of the budget, in which they displace each other.
//!
//! Invariant: after `trim`, its slots and entries together take no more than its budget. `update` evicts nothing.

use super::window::Stretch;
use crate::owned_bytes::ALLOCATION_BYTES;
use bytes::Bytes;
use std::collections::VecDeque;
use std::ops::Range;
use xxhash_rust::xxh3::xxh3_64;

/// The slots that one key can stand in.
const WAYS: usize = 8;
/// The budget for each slot, which is about what an entry with a value of 100 bytes takes.
const BYTES_PER_SLOT: usize = 384;
/// An entry that takes more than this fraction of the budget is large.
const LARGE_DIVISOR: usize = 16;
/// The fraction of the budget that all large entries may take together.
const LARGE_SHARE_DIVISOR: usize = 4;

/// Entries by key, within a budget of bytes.
#[derive(Debug, Default)]
pub struct RecordCache {
    /// Both start as zeros, so the system provides their memory only when it is used.
    slots: Vec<Option<Box<CacheEntry>>>,
    /// Part of each key's hash, so that a miss follows no pointer.
    tags: Vec<u16>,
    hand: usize,
    bytes: usize,
    bytes_max: usize,
    /// The slots of the large entries, in the order in which they were written.
    large: VecDeque<usize>,
}

#[derive(Debug, Clone)]
struct CacheEntry {
    key: Bytes,
    content: Stretch,
    is_used: bool,
}

impl RecordCache {
    pub fn new(budget_bytes: usize) -> Self {
        let slots = budget_bytes / (BYTES_PER_SLOT * WAYS) * WAYS;
        Self {
            slots: vec![None; slots],
            tags: vec![0; slots],
            bytes_max: budget_bytes - slots * (size_of::<usize>() + size_of::<u16>()),
            ..Self::default()
        }
    }

    pub fn bytes(&self) -> usize {
        self.bytes
    }

    /// `is_use`: a client's request asks for it, so it should stay.
    pub fn get(&mut self, key: &[u8], is_use: bool) -> Option<&Stretch> {
        let index = self.find(key)?;
        let entry = self.slots[index].as_mut()?;
        entry.is_used |= is_use;
        Some(&entry.content)
    }

    /// Adds an entry, unless there is one. Its values must hold no memory but their own.
    pub fn insert(&mut self, key: Bytes, content: Stretch) {
        let entry = CacheEntry {
            key,
            content,
            is_used: false,
        };
        if self.slots.is_empty()
            || entry.bytes() > self.bytes_max / LARGE_SHARE_DIVISOR
            || self.find(&entry.key).is_some()
        {
            return;
        }
        let hash = xxh3_64(&entry.key);
        let index = self.free_slot(hash);
        let is_large = entry.bytes() > self.bytes_max / LARGE_DIVISOR;
        if is_large {
            self.trim_large(entry.bytes());
        }
        self.bytes += entry.bytes();
        self.trim();
        self.large.extend(is_large.then_some(index));
        self.tags[index] = hash as u16;
        self.slots[index] = Some(Box::new(entry));
    }

    /// Changes an entry, if there is one.
    pub fn update(&mut self, key: &[u8], change: impl FnOnce(&mut Stretch)) {
        if let Some(index) = self.find(key)
            && let Some(entry) = &mut self.slots[index]
        {
            self.bytes -= entry.bytes();
            change(&mut entry.content);
            self.bytes += entry.bytes();
            self.large.retain(|other| *other != index);
            self.large
                .extend((entry.bytes() > self.bytes_max / LARGE_DIVISOR).then_some(index));
        }
    }

    pub fn remove(&mut self, key: &[u8]) {
        if let Some(index) = self.find(key) {
            self.evict(index);
        }
    }

    /// Makes space for the entries that have grown.
    pub fn trim(&mut self) {
        self.trim_large(0);
        while self.bytes > self.bytes_max {
            self.hand = (self.hand + 1) % self.slots.len();
            if !self.was_used(self.hand) {
                self.evict(self.hand);
            }
        }
    }

    /// Leaves so many bytes of the large entries' share free.
    fn trim_large(&mut self, free_bytes: usize) {
        while let Some(&oldest) = self.large.front()
            && self.large_bytes() + free_bytes > self.bytes_max / LARGE_SHARE_DIVISOR
        {
            self.evict(oldest);
        }
    }

    fn large_bytes(&self) -> usize {
        let entries = self.large.iter().flat_map(|&index| &self.slots[index]);
        entries.map(|entry| entry.bytes()).sum()
    }

    fn ways(&self, hash: u64) -> Range<usize> {
        let set = ((u128::from(hash) * (self.slots.len() / WAYS) as u128) >> 64) as usize;
        set * WAYS..(set + 1) * WAYS
    }

    fn find(&self, key: &[u8]) -> Option<usize> {
        let hash = xxh3_64(key);
        self.ways(hash).find(|&index| {
            self.tags.get(index) == Some(&(hash as u16))
                && self.slots[index]
                    .as_ref()
                    .is_some_and(|entry| entry.key == key)
        })
    }

    /// Empties one of the slots for this hash: a free one, else one that was not used lately.
    fn free_slot(&mut self, hash: u64) -> usize {
        let ways = self.ways(hash);
        let index = ways
            .clone()
            .find(|&index| self.slots[index].is_none())
            .or_else(|| ways.clone().find(|&index| !self.was_used(index)))
            .unwrap_or(ways.start + hash as usize % WAYS);
        self.evict(index);
        index
    }

    /// Clears the mark.
    fn was_used(&mut self, index: usize) -> bool {
        self.slots[index]
            .as_mut()
            .is_some_and(|entry| std::mem::take(&mut entry.is_used))
    }

    fn evict(&mut self, index: usize) {
        self.large.retain(|other| *other != index);
        self.bytes -= self.slots[index].take().map_or(0, |entry| entry.bytes());
    }
}

impl CacheEntry {
    fn bytes(&self) -> usize {
        size_of::<Self>() + self.key.len() + 2 * ALLOCATION_BYTES + self.content.bytes()
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;
    use std::collections::BTreeMap;

    fn item(bytes: usize) -> Stretch {
        Stretch::Item(Some(vec![7; bytes].into()))
    }

    proptest! {
        #[test]
        fn it_returns_the_last_value_or_nothing_and_keeps_its_budget(
            budget in 0..40_000usize,
            changes in proptest::collection::vec((0..60u8, 0..3_000usize), 0..200),
        ) {
            let mut cache = RecordCache::new(budget);
            let mut model = BTreeMap::new();
            for (key, length) in changes {
                cache.update(&[key], |content| *content = item(length));
                cache.insert(vec![key].into(), item(length));
                cache.trim();
                model.insert(key, item(length));
                let bytes: usize = cache.slots.iter().flatten().map(|entry| entry.bytes()).sum();
                prop_assert_eq!(bytes, cache.bytes());
                let sizes = cache.slots.iter().flatten().map(|entry| entry.bytes());
                let large: usize = sizes.filter(|size| *size > cache.bytes_max / LARGE_DIVISOR).sum();
                prop_assert!(large <= cache.bytes_max / LARGE_SHARE_DIVISOR);
                prop_assert!(bytes + size_of_val(&cache.slots[..]) + size_of_val(&cache.tags[..]) <= budget);
                for other in [key, key / 2] {
                    if let Some(found) = cache.get(&[other], true) {
                        prop_assert_eq!(Some(found), model.get(&other));
                    }
                }
            }
        }
    }

    #[test]
    fn large_entries_that_pass_through_leave_the_small_ones() {
        let mut cache = RecordCache::new(1024 * 1024);
        let small = || (0..500).map(|number| format!("small-{number}"));
        small().for_each(|key| cache.insert(key.into(), item(1_000)));
        for number in 0..40 {
            cache.insert(format!("large-{number}").into(), item(200_000));
        }
        assert!(cache.get(b"large-39", true).is_some());
        let kept = small().filter(|key| cache.get(key.as_bytes(), true).is_some());
        assert_eq!(kept.count(), 500);
    }

    #[test]
    fn an_entry_in_use_outlasts_many_that_pass_through() {
        let mut cache = RecordCache::new(1024 * 1024);
        cache.insert("hot".into(), item(1_000));
        for number in 0..10_000u32 {
            assert!(cache.get(b"hot", true).is_some(), "after {number} others");
            cache.insert(number.to_string().into(), item(1_000));
        }
    }
}
