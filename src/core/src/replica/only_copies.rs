//! The records that no other node has, and the note by which an operator keeps them after the disk went backwards.
//!
//! Invariant: the note concerns this disk alone. It never makes another node forget anything.

use super::layout::{ReplicaRole, keys_range, retained_of_bucket};
use super::storage::{Batch, Storage, StorageError};
use crate::metadata::catalog::Catalog;
use crate::metadata::ledger::Setback;
use crate::ring::placement::Placement;
use bytes::Bytes;
use std::ops::Range;

const NOTE_KEY: &[u8] = b"m/rollback";

/// What a node and `rejoin storage accept-rollback` tell each other.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum RollbackNote {
    Refused(Setback),
    /// Stays until the node has begun its refill, so that the command can be repeated.
    Accepted,
}

/// Where the records and merge logs of the buckets with one copy are stored.
pub fn ranges(catalog: &Catalog) -> Vec<Range<Bytes>> {
    let Some(Ok(placement)) = catalog
        .change()
        .map(|change| Placement::new(change, catalog.progress()))
    else {
        return Vec::new();
    };
    let mut ranges = Vec::new();
    for (name, bucket) in catalog.buckets() {
        let n = bucket.settled_replicas();
        if n.spread.max(n.per_zone) > 1 {
            continue;
        }
        let name = bucket.stored_name(name);
        for partition in placement
            .partitions()
            .all()
            .filter(|partition| placement.primaries(*partition, n).len() == 1)
        {
            ranges.push(keys_range(
                &ReplicaRole::Home.head(partition, &name),
                b"",
                b"",
            ));
            ranges.push(retained_of_bucket(partition, &name));
        }
    }
    ranges
}

pub fn has_any(storage: &(impl Storage + ?Sized), catalog: &Catalog) -> Result<bool, StorageError> {
    for range in ranges(catalog) {
        if !storage.scan(range, 1)?.is_empty() {
            return Ok(true);
        }
    }
    Ok(false)
}

pub fn load_note(storage: &(impl Storage + ?Sized)) -> Result<Option<RollbackNote>, StorageError> {
    let stored = match storage.get(NOTE_KEY) {
        Err(StorageError::Corrupt(_)) => None,
        stored => stored?,
    };
    Ok(match stored.as_deref() {
        Some(b"writes") => Some(RollbackNote::Refused(Setback::Writes)),
        Some(b"proof") => Some(RollbackNote::Refused(Setback::Proof)),
        Some(b"accepted") => Some(RollbackNote::Accepted),
        _ => None,
    })
}

/// Stores or removes the note, and syncs it with everything that was applied before.
pub fn store_note(
    storage: &mut (impl Storage + ?Sized),
    note: Option<RollbackNote>,
) -> Result<(), StorageError> {
    let mut batch = Batch::default();
    let key = Bytes::from_static(NOTE_KEY);
    match note {
        Some(RollbackNote::Refused(Setback::Writes)) => batch.put(key, "writes".into()),
        Some(RollbackNote::Refused(Setback::Proof)) => batch.put(key, "proof".into()),
        Some(RollbackNote::Accepted) => batch.put(key, "accepted".into()),
        None => batch.delete(key),
    }
    storage.apply(batch)?;
    storage.sync()
}
