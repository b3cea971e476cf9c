//! Reads one bounded slice of a range of the storage.

use super::storage::{KeyOrder, ReadLimit, Storage, StorageError};
use crate::limits::{SLICE_BYTES, SLICE_ITEMS_MAX};
use bytes::Bytes;
use std::ops::Range;

pub(super) const SLICE_LIMIT: ReadLimit = ReadLimit {
    items: SLICE_ITEMS_MAX,
    bytes: SLICE_BYTES,
};

/// As `ReplicaStore::walk`, for callers that have the storage but no replica store.
pub(super) fn walk(
    storage: &(impl Storage + ?Sized),
    range: Range<Bytes>,
    items_max: usize,
    mut visit: impl FnMut(Bytes, Bytes),
) -> Result<bool, StorageError> {
    if range.is_empty() {
        return Ok(true);
    }
    let limit = ReadLimit {
        items: items_max,
        ..SLICE_LIMIT
    };
    let found = storage.scan_from(range, KeyOrder::Ascending, limit)?;
    let is_last = !limit.is_reached_by(&found);
    found
        .into_iter()
        .for_each(|(place, value)| visit(place, value));
    Ok(is_last)
}
