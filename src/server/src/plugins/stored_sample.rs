//! A sample of a bucket's stored keys, on which a resolver's laws are checked before it is bound.
//!
//! Reads this node's storage directly, not through the shards, so it must not run on a request thread.
//!
//! Invariant: the sample is bounded, whatever the size of the bucket.

use crate::node::Node;
use crate::runtime::store::Store;
use bytes::Bytes;
use rejoin_core::names::{BucketId, BucketName};
use rejoin_core::replica::layout::{ReplicaRole, keys_range};
use rejoin_core::replica::record::Record;
use rejoin_core::replica::storage::{Storage as _, StorageError};
use rejoin_core::ring::partition::Partitions;
use rejoin_sandbox::laws::admission::LiveSet;
use rejoin_sandbox::laws::bounds::LIVE_CASES_MAX;

/// Records of one partition that are looked at: a sample of the bucket, not a listing.
const RECORDS_PER_PARTITION: usize = 64;
/// Bytes of siblings that are kept for the law check.
const SIBLING_BYTES_MAX: usize = 16 * 1024 * 1024;

/// The first keys of a bucket in each partition that this node holds.
pub struct StoredSample {
    store: Store,
    /// A bucket that does not exist yet has no keys, even if a removed bucket of the same name had some.
    bucket: Option<BucketId>,
    partitions: Partitions,
    wall_ms: u64,
}

impl StoredSample {
    pub fn new(node: &Node, bucket: &BucketName) -> Self {
        Self {
            store: node.store.clone(),
            bucket: node.membership.catalog().bucket_id(bucket),
            partitions: node.snapshot().placement.partitions(),
            wall_ms: node.clock.now().wall_ms,
        }
    }

    /// The keys that have siblings, as many as the law check takes.
    pub fn conflicts(&self) -> Result<Vec<LiveSet>, StorageError> {
        let mut found = Vec::new();
        let Some(bucket) = &self.bucket else {
            return Ok(found);
        };
        let mut bytes = 0;
        for partition in self.partitions.all() {
            let head = ReplicaRole::Home.head(partition, bucket.stored());
            let range = keys_range(&head, &[], &[]);
            for (stored_key, record) in self.store.scan(range, RECORDS_PER_PARTITION)? {
                let Ok(record) = Record::decode(record) else {
                    continue; // The other replicas have it.
                };
                let live = Vec::from_iter(record.object.live(self.wall_ms).cloned());
                if live.len() > 1 {
                    let values = live.iter().filter_map(|version| version.bytes());
                    bytes += values.map(Bytes::len).sum::<usize>();
                    found.push((stored_key.slice(head.len()..), live));
                }
                if found.len() >= LIVE_CASES_MAX || bytes >= SIBLING_BYTES_MAX {
                    return Ok(found);
                }
            }
        }
        Ok(found)
    }
}
