//! Says what the store's operations will read, by trying those reads (see `disk`).
//!
//! A probe goes on after a miss wherever the next read does not depend on it, so that both run in one round. It returns `None`
//! where it could not go on.
//!
//! Invariant: a probe changes no record.

use super::candidates::{Removable, RemovalCandidate};
use super::layout::{ReplicaRole, hint_key, object_at, object_key, retained_range};
use super::listing::slice_range;
use super::record::{Presence, Record};
use super::storage::{Item, KeyOrder, Storage};
use super::store::ReplicaStore;
use super::walk::SLICE_LIMIT;
use crate::causality::object::Object;
use crate::names::Key;
use crate::ring::partition::PartitionId;
use bytes::Bytes;

impl<S: Storage + ?Sized> ReplicaStore<S> {
    /// This node's own record, if it has one and that is in memory.
    pub fn probe_record(&self, partition: PartitionId, key: &Key) -> Option<Bytes> {
        self.probe_receipts(partition, key);
        self.storage.get(&object_key(partition, key)).ok()?
    }

    /// For `keep_receipts`, which any write of the key may call.
    fn probe_receipts(&self, partition: PartitionId, key: &Key) {
        if let Some(accepted) = self.votes.accepted().get(key) {
            for receipt in accepted.proposal.kept_receipts() {
                let key = key.receipt(receipt.tag.id);
                drop(self.storage.get(&object_key(partition, &key)));
                self.probe_log(partition, &key, false);
            }
        }
    }

    pub fn probe_hints(&self, partition: PartitionId, key: &Key) {
        for home in self.hint_index.possible_homes() {
            drop(self.storage.get(&hint_key(&home, partition, key)));
        }
    }

    /// `is_written`: the operation may add the first merge of its bucket, and then reads the log back.
    pub fn probe_log(&self, partition: PartitionId, key: &Key, is_written: bool) {
        if self.has_merges(partition, key.bucket()) == Ok(true) || is_written {
            drop(self.storage.scan(retained_range(partition, key), 1));
        }
    }

    /// All that this node has of a key, and its place in this role.
    pub fn probe_key(
        &self,
        role: &ReplicaRole,
        partition: PartitionId,
        key: &Key,
        may_merge: bool,
    ) -> Option<Bytes> {
        if *role != ReplicaRole::Home {
            drop(self.storage.get(&role.storage_key(partition, key)));
        }
        self.probe_hints(partition, key);
        self.probe_log(partition, key, may_merge);
        self.probe_record(partition, key)
    }

    /// For `write`, and `release_hints` before it.
    pub fn probe_write(
        &self,
        role: &ReplicaRole,
        partition: PartitionId,
        key: &Key,
        object: &Object,
        has_merges: bool,
    ) {
        if has_merges || object.versions().any(|(_, version)| version.is_released()) {
            self.probe_key(role, partition, key, has_merges);
        } else if *role != ReplicaRole::Home {
            drop(self.storage.get(&role.storage_key(partition, key)));
        } else if self.probe_record(partition, key).is_none() {
            self.probe_log(partition, key, false);
        }
    }

    /// For `presence`, and `write_compared` of each key.
    pub fn probe_merging(
        &self,
        partition: PartitionId,
        keys: &[Key],
        has_merges: bool,
    ) -> Option<()> {
        let presence = self.try_presence(partition, keys).ok()?;
        for key in keys {
            if presence == Presence::Unknown {
                self.probe_record(partition, key);
            } else {
                self.probe_receipts(partition, key);
            }
            self.probe_log(partition, key, has_merges);
        }
        Some(())
    }

    /// For `adjacent_records`, and the records and merge logs of these keys up to so many bytes.
    pub fn probe_copies(
        &self,
        partition: PartitionId,
        keys: &[Key],
        bytes_max: usize,
    ) -> Option<()> {
        let mut adjacent = self.adjacent(partition, keys, bytes_max).ok()?.into_iter();
        let mut bytes = 0;
        // The caller counts objects, which may be smaller than their records.
        for key in keys {
            self.probe_log(partition, key, false);
            let record = adjacent
                .next()
                .or_else(|| self.probe_record(partition, key));
            bytes += record.map_or(0, |record| record.len());
            if bytes >= 2 * bytes_max {
                break;
            }
        }
        Some(())
    }

    /// For `slice`, and `forget` of its keys.
    pub fn probe_slice(
        &self,
        partition: PartitionId,
        after: Option<&Key>,
        upto: Option<&Key>,
    ) -> Option<()> {
        let mut plain_head: Option<Bytes> = None;
        for (place, _) in self.probe_walk(partition, after, upto)? {
            if plain_head
                .as_ref()
                .is_none_or(|head| !place.starts_with(head))
                && let Some(key) = object_at(&place)
            {
                match self.has_merges(partition, key.bucket()) {
                    Ok(true) => self.probe_log(partition, &key, false),
                    _ => plain_head = Some(ReplicaRole::Home.head(partition, key.bucket())),
                }
            }
        }
        Some(())
    }

    /// For `conflicts`.
    pub fn probe_conflicts(&self, partition: PartitionId, after: Option<&Key>) -> Option<()> {
        for (place, record) in self.probe_walk(partition, after, None)? {
            object_at(&place).and_then(|key| self.probe_index_entry(partition, &key, record));
        }
        Some(())
    }

    /// For `attest`.
    pub fn probe_attestation(&self, partition: PartitionId, key: &Key) -> Option<()> {
        self.probe_index_entry(
            partition,
            key,
            self.probe_key(&ReplicaRole::Home, partition, key, false)?,
        )
    }

    /// For `verify`: whether the entry is true.
    pub fn probe_candidate(&self, candidate: &RemovalCandidate) -> Option<bool> {
        let record = self
            .storage
            .get(&object_key(candidate.partition, &candidate.key))
            .ok()?;
        let record = record
            .and_then(|record| Record::decode(record).ok())
            .unwrap_or_default();
        Some(Removable::of(&record.object) == Some(candidate.removable))
    }

    fn probe_index_entry(&self, partition: PartitionId, key: &Key, record: Bytes) -> Option<()> {
        let candidate = RemovalCandidate::of(partition, key, &Record::decode(record).ok()?.object)?;
        self.storage.get(&candidate.place()).ok().map(drop)
    }

    fn probe_walk(
        &self,
        partition: PartitionId,
        after: Option<&Key>,
        upto: Option<&Key>,
    ) -> Option<Vec<Item>> {
        self.storage
            .scan_from(
                slice_range(partition, after, upto),
                KeyOrder::Ascending,
                SLICE_LIMIT,
            )
            .ok()
    }
}
