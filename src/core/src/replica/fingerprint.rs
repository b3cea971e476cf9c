//! What hash trees know of a record: one number for a key, its object and the merges that are kept under it, and how
//! that number changed (4.7).
//!
//! The header of a record is this node's own and is left out, so that equal replicas have equal numbers. Not a defence against
//! forgers: a client that can write to a bucket can make two of its keys look alike at some cost, and a get still tells them
//! apart.
//!
//! Invariant: the fingerprint of a missing object is 0.

use crate::causality::dot::Dot;
use crate::causality::object::Object;
use crate::names::Key;
use crate::ring::partition::PartitionId;
use xxhash_rust::xxh3::Xxh3;

/// What happened to a copy, as far as a hash tree has to know.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum TreeUpdate {
    Changed {
        partition: PartitionId,
        key: Key,
        before: u128,
        after: u128,
        /// The `rival_values` that are now stored.
        values: usize,
    },
    /// A record was unreadable, or the outcome of its write is unknown: the partition must be scanned again.
    Doubtful(PartitionId),
}

/// What a tree counts for a key: its object, and each merge whose inputs are kept under it. 0 without an object: merges
/// that came with a hint are no copy.
pub fn tree_number(key: &Key, object: &Object, merges: impl Iterator<Item = Dot>) -> u128 {
    match fingerprint(key, object) {
        0 => 0,
        number => merges.fold(number, |sum, dot| sum.wrapping_add(merge_number(key, dot))),
    }
}

fn merge_number(key: &Key, dot: Dot) -> u128 {
    let mut hash = Xxh3::with_seed(dot.counter);
    hash.update(&dot.actor.incarnation.0.to_be_bytes());
    hash.update(&dot.actor.epoch.to_be_bytes());
    hash.update(&dot.counter.to_be_bytes());
    hash.update(key.bucket().as_str().as_bytes());
    hash.update(&[0]);
    hash.update(key.bytes());
    hash.digest128()
}

/// The number of an object under its key.
pub fn fingerprint(key: &Key, object: &Object) -> u128 {
    if object.is_empty() {
        return 0;
    }
    let bucket = key.bucket().as_str().as_bytes();
    let mut hash = Xxh3::new();
    hash.update(&[bucket.len() as u8]);
    hash.update(bucket);
    hash.update(&(key.bytes().len() as u32).to_be_bytes());
    hash.update(key.bytes());
    hash.update(&object.encode());
    hash.digest128()
}
