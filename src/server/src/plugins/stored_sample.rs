//! A sample of a bucket's stored keys, on which a plugin is tried before it is bound.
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
use std::ops::ControlFlow;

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
    holds_all: bool,
    wall_ms: u64,
}

/// Why a visit has ended.
pub enum SampleEnd<T> {
    Stopped(T),
    WholeSample,
    /// The sample was all of the bucket.
    WholeBucket,
}

impl StoredSample {
    pub fn new(node: &Node, bucket: &BucketName) -> Self {
        let snapshot = node.snapshot();
        let placement = &snapshot.placement;
        Self {
            holds_all: snapshot.catalog.bucket(bucket).is_some_and(|bucket| {
                placement.partitions().all().all(|partition| {
                    placement
                        .primaries(partition, bucket.replicas())
                        .contains(node.id())
                })
            }),
            store: node.store.clone(),
            bucket: node.membership.catalog().bucket_id(bucket),
            partitions: placement.partitions(),
            wall_ms: node.clock.now().wall_ms,
        }
    }

    /// Passes each key with its live versions to `visit`, until that breaks.
    pub fn visit<T>(
        &self,
        mut visit: impl FnMut(LiveSet) -> ControlFlow<T>,
    ) -> Result<SampleEnd<T>, StorageError> {
        let Some(bucket) = &self.bucket else {
            return Ok(SampleEnd::WholeBucket);
        };
        let mut is_whole = self.holds_all;
        for partition in self.partitions.all() {
            let head = ReplicaRole::Home.head(partition, bucket.stored());
            let range = keys_range(&head, &[], &[]);
            let records = self.store.scan(range, RECORDS_PER_PARTITION)?;
            is_whole &= records.len() < RECORDS_PER_PARTITION;
            for (stored_key, record) in records {
                let Ok(record) = Record::decode(record) else {
                    continue; // The other replicas have it.
                };
                let live = record.object.live(self.wall_ms).cloned().collect();
                if let ControlFlow::Break(found) = visit((stored_key.slice(head.len()..), live)) {
                    return Ok(SampleEnd::Stopped(found));
                }
            }
        }
        Ok(if is_whole {
            SampleEnd::WholeBucket
        } else {
            SampleEnd::WholeSample
        })
    }

    /// The keys that have siblings, as many as the law check takes.
    pub fn conflicts(&self) -> Result<Vec<LiveSet>, StorageError> {
        let mut found = Vec::new();
        let mut bytes = 0;
        self.visit(|(key, live)| {
            if live.len() > 1 {
                let values = live.iter().filter_map(|version| version.bytes());
                bytes += values.map(Bytes::len).sum::<usize>();
                found.push((key, live));
            }
            if found.len() >= LIVE_CASES_MAX || bytes >= SIBLING_BYTES_MAX {
                return ControlFlow::Break(());
            }
            ControlFlow::Continue(())
        })?;
        Ok(found)
    }
}
