//! The keys of a bucket that have siblings in this node's own replicas.
//!
//! Reads the storage directly, not through the shards, and reports only local data; a resolver is checked on it before it is
//! bound.
//!
//! Invariant: the amount scanned is bounded, whatever the bucket holds.

use crate::runtime::store::Store;
use bytes::Bytes;
use rejoin_core::names::BucketId;
use rejoin_core::replica::layout::{ReplicaRole, keys_range};
use rejoin_core::replica::record::Record;
use rejoin_core::replica::storage::{Storage as _, StorageError};
use rejoin_core::ring::partition::Partitions;
use rejoin_sandbox::laws::bounds::LIVE_CASES_MAX;
use rejoin_sandbox::laws::gate::LiveSet;

/// Records of one partition that are looked at: a sample of the bucket, not a listing.
const RECORDS_PER_PARTITION: usize = 64;
/// Bytes of siblings that are kept for the check.
const SIBLING_BYTES_MAX: usize = 16 * 1024 * 1024;

/// A sample of sibling sets from all partitions.
pub(crate) fn live_siblings(
    store: &Store,
    partitions: Partitions,
    bucket: &BucketId,
    wall_ms: u64,
) -> Result<Vec<LiveSet>, StorageError> {
    let mut found: Vec<LiveSet> = Vec::new();
    let mut bytes = 0;
    for partition in partitions.all() {
        let head = ReplicaRole::Home.head(partition, bucket.stored());
        let records = store.scan(keys_range(&head, &[], &[]), RECORDS_PER_PARTITION)?;
        for (place, record) in records {
            let Ok(record) = Record::decode(record) else {
                continue; // The other replicas have it.
            };
            let live: Vec<_> = record.object.live(wall_ms).cloned().collect();
            if live.len() < 2 {
                continue;
            }
            bytes += live
                .iter()
                .filter_map(|v| v.bytes())
                .map(Bytes::len)
                .sum::<usize>();
            found.push((place.slice(head.len()..), live));
            if found.len() >= LIVE_CASES_MAX || bytes >= SIBLING_BYTES_MAX {
                return Ok(found);
            }
        }
    }
    Ok(found)
}
