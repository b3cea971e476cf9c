//! What a batch leaves under each key, which is all that an engine needs to know of it.
//!
//! Knows nothing of how values are stored.
//!
//! Invariant: no key is longer than `KEY_BYTES_MAX`; who sends a longer one has a bug.

use bytes::Bytes;
use rejoin_core::limits;
use rejoin_core::replica::storage::{Batch, Mutation};
use std::collections::BTreeMap;

/// The longest key: a client's key, and room for what the layers above put around it.
pub const KEY_BYTES_MAX: usize = limits::KEY_BYTES_MAX + 512;

/// The last change of each key; `None` deletes.
pub type Changes = BTreeMap<Bytes, Option<Bytes>>;

/// What the batch leaves under each key, in the order of the keys.
pub fn last_changes(batch: Batch) -> Vec<(Bytes, Option<Bytes>)> {
    let changes = batch.changes.into_iter().map(|change| match change {
        Mutation::Put { key, value } => (key, Some(value)),
        Mutation::Delete { key } => (key, None),
    });
    let mut changes: Vec<_> = changes.collect();
    newest_per_key(&mut changes, |(key, _)| key);
    let longest = changes.iter().map(|(key, _)| key.len()).max();
    let longest = longest.unwrap_or_default();
    assert!(
        longest <= KEY_BYTES_MAX,
        "a storage key has {longest} bytes, at most {KEY_BYTES_MAX}"
    );
    changes
}

/// Sorts changes by key, and keeps the last of each key.
pub(crate) fn newest_per_key<T>(changes: &mut Vec<T>, key: impl Fn(&T) -> &Bytes) {
    changes.reverse();
    changes.sort_by(|a, b| key(a).cmp(key(b)));
    changes.dedup_by(|older, newer| key(older) == key(newer));
}
