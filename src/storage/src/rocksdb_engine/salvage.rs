//! Reads around the unreadable blocks of a file, for a backup of an only copy.
//!
//! A damaged block hides its keys too. Its end is found by bisection: a seek fails up to there, and succeeds behind it.
//!
//! Invariant: whatever is skipped is reported.

use super::{RocksdbFiles, RocksdbStorage, lone_tables};
use crate::buffered::EngineFile;
use crate::fault::Fault;
use bytes::Bytes;
use rejoin_core::replica::layout::behind;
use rejoin_core::replica::storage::{Item, KeyOrder, ReadLimit, StorageError};
use std::collections::BTreeSet;
use std::ops::Range;

/// The bisection looks at keys that are this much longer than the last readable one.
const EXTRA_KEY_BYTES: usize = 32;

impl RocksdbStorage {
    /// An ascending scan that skips unreadable blocks, and says whether it did.
    pub fn salvage(
        &self,
        range: Range<Bytes>,
        limit: ReadLimit,
    ) -> Result<(Vec<Item>, bool), StorageError> {
        let mut has_gap = false;
        let on_gap = || has_gap = true;
        let items = self.scan_with(&range, limit, || {
            readable_items(self.file(), range.clone(), on_gap)
        })?;
        Ok((items, has_gap))
    }
}

/// The items of a range, ascending. One that is known to be unreadable has an empty envelope. `on_gap` is called for each stretch
/// that may have more.
fn readable_items(
    files: &RocksdbFiles,
    mut rest: Range<Bytes>,
    mut on_gap: impl FnMut(),
) -> Result<impl Iterator<Item = Result<Item, Fault>>, Fault> {
    let mut items = files.range(rest.clone(), KeyOrder::Ascending)?;
    let mut gap = Gap::default();
    let mut next = move || loop {
        let item = gap.next_item(files)?;
        if item.is_some() || rest.is_empty() {
            return Ok(item);
        }
        match items.next().transpose() {
            Ok(Some(item)) => {
                rest.start = behind(&item.0);
                return Ok(Some(item));
            }
            Err(Fault::Unreadable(_)) => {
                on_gap();
                let end = first_readable(&rest, |key| can_seek(files, key, &rest.end))?;
                gap.rest = std::mem::replace(&mut rest.start, end.clone())..end;
                items = files.range(rest.clone(), KeyOrder::Ascending)?;
            }
            end => return end,
        }
    };
    Ok(std::iter::from_fn(move || next().transpose()))
}

/// A range that cannot be scanned. Most gets in it work, because filters keep them from the damaged file.
#[derive(Default)]
struct Gap {
    rest: Range<Bytes>,
    keys: BTreeSet<Bytes>,
}

impl Gap {
    fn next_item(&mut self, files: &RocksdbFiles) -> Result<Option<Item>, Fault> {
        while !self.rest.is_empty() {
            if self.keys.is_empty() {
                // Trouble with the linked files must neither halt nor condemn the database.
                self.keys =
                    lone_tables::first_keys(&files.database, &self.rest).map_err(|fault| {
                        Fault::Unreadable(format!("reading around a damaged block: {fault:?}"))
                    })?;
            }
            let Some(key) = self.keys.pop_first() else {
                break;
            };
            self.rest.start = behind(&key);
            match files.get(&key) {
                Ok(None) => {}
                Ok(Some(stored)) => return Ok(Some((key, stored))),
                Err(Fault::Unreadable(_)) => return Ok(Some((key, Bytes::new()))),
                Err(fault) => return Err(fault),
            }
        }
        self.rest = Range::default();
        Ok(None)
    }
}

fn can_seek(file: &impl EngineFile, key: &[u8], end: &Bytes) -> Result<bool, Fault> {
    match file
        .range(
            Bytes::copy_from_slice(key)..end.clone(),
            KeyOrder::Ascending,
        )?
        .next()
    {
        Some(Err(Fault::Unreadable(_))) => Ok(false),
        found => found.transpose().map(|_| true),
    }
}

/// Raises the range's start bit by bit for as long as it stays unreadable, and returns the lowest readable key that it has tried.
fn first_readable(
    range: &Range<Bytes>,
    is_readable: impl Fn(&[u8]) -> Result<bool, Fault>,
) -> Result<Bytes, Fault> {
    let mut found = range.end.clone();
    let mut key = vec![0; range.start.len() + EXTRA_KEY_BYTES];
    for bit in 0..8 * key.len() {
        let mask = 0x80 >> (bit % 8);
        key[bit / 8] |= mask;
        let tried = &key[..=bit / 8];
        if *tried >= found[..] || (*tried > range.start[..] && is_readable(tried)?) {
            found = found.min(Bytes::copy_from_slice(tried));
            key[bit / 8] &= !mask;
        }
    }
    Ok(found)
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;

    proptest! {
        #[test]
        fn no_key_behind_the_damage_is_skipped(keys in proptest::collection::btree_set("[a-c]{1,8}", 4)) {
            let [start, last_damaged, next, end] = Vec::from_iter(keys.into_iter().map(Bytes::from)).try_into().unwrap();
            let found = first_readable(&(start..end), |key| Ok(*key > last_damaged[..])).unwrap();
            prop_assert!(last_damaged < found && found <= next);
        }
    }
}
