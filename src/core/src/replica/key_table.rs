//! A bounded table of a shard's per-key state.
//!
//! Not in the paper. The values are opaque, and nothing is evicted automatically.
//!
//! Invariant: the memory counted for a key is released when the key is removed, even if its value has changed.

use crate::names::Key;
use std::collections::BTreeMap;

/// Per-key state.
#[derive(Debug)]
pub struct KeyTable<V> {
    entries: BTreeMap<Key, V>,
    held_bytes: usize,
    count_max: usize,
    bytes_max: usize,
}

/// Bytes of memory of one entry.
fn held_bytes<V>(key: &Key) -> usize {
    size_of::<(Key, V)>() + key.held_bytes()
}

impl<V> KeyTable<V> {
    pub fn with_room(count_max: usize, bytes_max: usize) -> Self {
        Self {
            entries: BTreeMap::new(),
            held_bytes: 0,
            count_max,
            bytes_max,
        }
    }

    /// Whether the table should take no more keys.
    pub fn is_full(&self) -> bool {
        self.entries.len() >= self.count_max || self.held_bytes >= self.bytes_max
    }

    /// Whether there is enough space to scan for keys that did not fit.
    pub fn is_half_empty(&self) -> bool {
        self.entries.len() < self.count_max / 2 && self.held_bytes < self.bytes_max / 2
    }

    pub fn len(&self) -> usize {
        self.entries.len()
    }

    pub fn is_empty(&self) -> bool {
        self.entries.is_empty()
    }

    pub fn contains(&self, key: &Key) -> bool {
        self.entries.contains_key(key)
    }

    pub fn get(&self, key: &Key) -> Option<&V> {
        self.entries.get(key)
    }

    pub fn get_mut(&mut self, key: &Key) -> Option<&mut V> {
        self.entries.get_mut(key)
    }

    pub fn keys(&self) -> impl Iterator<Item = &Key> {
        self.entries.keys()
    }

    /// Inserts or replaces a key's value. Callers that can skip the insert check for space first.
    pub fn insert(&mut self, key: Key, value: V) {
        let bytes = held_bytes::<V>(&key);
        if self.entries.insert(key, value).is_none() {
            self.held_bytes += bytes;
        }
    }

    pub fn remove(&mut self, key: &Key) -> Option<V> {
        let (key, value) = self.entries.remove_entry(key)?;
        self.held_bytes -= held_bytes::<V>(&key);
        Some(value)
    }

    /// Forgets what does not pass.
    pub fn retain(&mut self, passes: impl Fn(&V) -> bool) {
        let held = &mut self.held_bytes;
        self.entries.retain(|key, value| {
            let stays = passes(value);
            if !stays {
                *held -= held_bytes::<V>(key);
            }
            stays
        });
    }

    pub fn clear(&mut self) {
        self.entries.clear();
        self.held_bytes = 0;
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::limits::KEY_BYTES_MAX;
    use crate::names::BucketName;

    fn key(number: usize, bytes: usize) -> Key {
        let bucket = BucketName::new("b").expect("a good name");
        Key::new(bucket, format!("{number:0>bytes$}").into()).expect("a good key")
    }

    #[test]
    fn long_keys_fill_it_before_their_number_does_and_all_is_given_back() {
        let mut table = KeyTable::with_room(1_000, 64 * 1024);
        let mut count = 0;
        while !table.is_full() {
            table.insert(key(count, KEY_BYTES_MAX), count);
            table.insert(key(count, KEY_BYTES_MAX), count + 1); // Counted once.
            count += 1;
        }
        assert_eq!(count, 16);
        table.retain(|count| *count % 2 == 0);
        assert_eq!(table.len(), 8);
        for number in 0..count {
            table.remove(&key(number, KEY_BYTES_MAX));
        }
        assert_eq!((table.len(), table.held_bytes), (0, 0));
    }
}
