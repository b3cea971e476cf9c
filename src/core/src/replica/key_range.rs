//! Lists a node's keys of one bucket and partition, one bounded key range at a time.
//!
//! Not in the paper, whose clients know their keys. Follows the order on the disk, so it needs no index, and writes nothing.
//!
//! Invariant: neither the keys looked at nor the bytes read for one answer grow with what is stored.

use super::key_span::past_receipts;
use super::layout::{ReplicaRole, keys_range, retained_range};
use super::record::Record;
use super::storage::{KeyOrder, Storage, StorageError};
use super::store::ReplicaStore;
use crate::causality::document::is_voided;
use crate::causality::object::Object;
use crate::limits::LIST_ITEMS_MAX;
use crate::names::{BucketName, Key, RECEIPT_PREFIX};
use crate::ring::partition::PartitionId;
use bytes::Bytes;
use std::collections::BTreeSet;

/// Some keys of one bucket in one partition.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct KeyRange {
    pub bucket: BucketName,
    pub partition: PartitionId,
    /// Only keys that begin with it.
    pub prefix: Bytes,
    /// Only keys after it; empty: from the first on.
    pub after: Bytes,
    /// Keys to look at; never more than `LIST_ITEMS_MAX`.
    pub items_max: usize,
    pub wanted: KeyFilter,
}

/// Which of the keys of a key range are listed.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub enum KeyFilter {
    /// Keys with a live value.
    #[default]
    Live,
    /// Keys with several live values, and documents whose fields may have several.
    InConflict,
    /// Those, and keys with a merge log.
    WithLosses,
}

impl KeyRange {
    /// Whether a key lies in it.
    pub fn contains(&self, key: &Bytes) -> bool {
        key.starts_with(&self.prefix) && *key > self.after
    }
}

/// One key as a replica holds it.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ListedKey {
    pub key: Bytes,
    /// Whether it is to be listed: as a rule false for what is deleted or expired here.
    pub is_live: bool,
}

/// What a replica found of a key range: every key that it holds, up to the last one named.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct Listed {
    /// In ascending order.
    pub keys: Vec<ListedKey>,
    /// Whether it stopped before the end of the key range. Then it names at least one key.
    pub more: bool,
}

impl<S: Storage + ?Sized> ReplicaStore<S> {
    /// The keys of a key range as this node's own copy has them, by this wall clock.
    pub fn list(&self, key_range: &KeyRange, wall_ms: u64) -> Result<Listed, StorageError> {
        let mut keys = Vec::new();
        let is_last = self.walk_key_range(key_range, &ReplicaRole::Home, |key, record| {
            let record = Record::decode(record);
            if record.is_err()
                && let Ok(key) = Key::new(key_range.bucket.clone(), key.clone())
            {
                self.damage.report_key(key_range.partition, key);
            }
            let is_live = record.is_ok_and(|kept| key_range.wanted.is_met(&kept.object, wall_ms));
            keys.push(ListedKey { key, is_live });
        })?;
        self.mark_logged(key_range, &mut keys)?;
        Ok(Listed {
            keys,
            more: !is_last,
        })
    }

    /// The keys of a key range of which this node knows anything: by its own copy, or by its hints (4.6).
    pub fn list_known(
        &mut self,
        key_range: &KeyRange,
        wall_ms: u64,
    ) -> Result<Listed, StorageError> {
        let homes = self.hint_index.homes_in(key_range.partition).cloned();
        let places: Vec<ReplicaRole> = [ReplicaRole::Home]
            .into_iter()
            .chain(homes.map(ReplicaRole::Hint))
            .collect();
        let mut found = BTreeSet::new();
        // Stop at the earliest end of an incomplete part: after it, other parts may list keys that it did not reach.
        let mut end: Option<Bytes> = None;
        for place in places {
            let mut last = None;
            let is_last = self.walk_key_range(key_range, &place, |key, _| {
                last = Some(key.clone());
                found.insert(key);
            })?;
            if !is_last {
                end = end.into_iter().chain(last).min();
            }
        }
        found.retain(|key| end.as_ref().is_none_or(|end| key <= end));
        let mut keys = Vec::new();
        for bytes in found {
            let Ok(key) = Key::new(key_range.bucket.clone(), bytes.clone()) else {
                continue; // No put can have written this key.
            };
            let object = self.known(key_range.partition, &key)?;
            keys.push(ListedKey {
                key: bytes,
                is_live: key_range.wanted.is_met(&object, wall_ms),
            });
        }
        self.mark_logged(key_range, &mut keys)?;
        Ok(Listed {
            keys,
            more: end.is_some(),
        })
    }

    /// Lists the keys with a merge log too, if those are wanted.
    fn mark_logged(
        &self,
        key_range: &KeyRange,
        keys: &mut [ListedKey],
    ) -> Result<(), StorageError> {
        for listed in keys.iter_mut().filter(|listed| !listed.is_live) {
            listed.is_live = self.is_wanted_for_its_log(key_range, &listed.key)?;
        }
        Ok(())
    }

    fn is_wanted_for_its_log(
        &self,
        key_range: &KeyRange,
        key: &Bytes,
    ) -> Result<bool, StorageError> {
        let KeyRange {
            bucket,
            partition,
            wanted,
            ..
        } = key_range;
        if *wanted != KeyFilter::WithLosses || !self.has_merges(*partition, bucket)? {
            return Ok(false);
        }
        let Ok(key) = Key::new(bucket.clone(), key.clone()) else {
            return Ok(false);
        };
        Ok(!self
            .storage
            .scan(retained_range(*partition, &key), 1)?
            .is_empty())
    }

    /// Tries the reads of `list`, or with the hints those of `list_known`.
    pub fn probe_listing(&self, key_range: &KeyRange, with_hints: bool) {
        let partition = key_range.partition;
        let homes = self
            .hint_index
            .homes_in(partition)
            .filter(|_| with_hints)
            .cloned();
        for place in homes.map(ReplicaRole::Hint).chain([ReplicaRole::Home]) {
            drop(self.walk_key_range(key_range, &place, |key, _| {
                drop(self.is_wanted_for_its_log(key_range, &key));
                if with_hints && let Ok(key) = Key::new(key_range.bucket.clone(), key) {
                    self.probe_record(partition, &key);
                    self.probe_hints(partition, &key);
                }
            }));
        }
    }

    /// Visits the keys and records of a key range in one replica role. Returns whether it reached the end.
    fn walk_key_range(
        &self,
        key_range: &KeyRange,
        place: &ReplicaRole,
        mut visit: impl FnMut(Bytes, Bytes),
    ) -> Result<bool, StorageError> {
        let head = place.head(key_range.partition, &key_range.bucket);
        let range = keys_range(&head, &key_range.prefix, &key_range.after);
        let items_max = key_range.items_max.clamp(1, LIST_ITEMS_MAX);
        let mut ends_in_receipts = false;
        let is_last = self.walk(range, items_max, |stored, record| {
            let key = stored.slice(head.len()..);
            ends_in_receipts = key.starts_with(RECEIPT_PREFIX);
            if !ends_in_receipts {
                visit(key, record);
            }
        })?;
        if ends_in_receipts && !is_last {
            visit(
                past_receipts(KeyOrder::Ascending),
                Record::default().encode(),
            );
        }
        Ok(is_last)
    }
}

/// Only a reader can tell, because that depends on the bucket's current rule.
fn may_have_rivals(object: &Object) -> bool {
    let stamps = object
        .versions()
        .filter_map(|(_, version)| version.stamps.as_ref());
    stamps
        .enumerate()
        .any(|(index, stamps)| index > 0 || !stamps.summary().is_plain)
}

impl KeyFilter {
    fn is_met(self, object: &Object, wall_ms: u64) -> bool {
        let live = object.live(wall_ms);
        let has_ended = object.ended_lives();
        let values = live.filter(|value| !has_ended(value)).take(2).count();
        match self {
            Self::Live => values > 0 && !is_voided(object),
            Self::InConflict | Self::WithLosses => {
                values > 1 || (values > 0 && may_have_rivals(object))
            }
        }
    }
}
