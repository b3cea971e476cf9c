//! An estimate of what each bucket holds, and the last one that a node has made. `usage` makes them.

use rejoin_core::membership::snapshot::Snapshot;
use rejoin_core::names::BucketName;
use rejoin_core::replica::usage::{Usage, UsageTable};
use rejoin_wire::proto::v1 as proto;
use std::sync::Arc;
use std::time::Instant;
use tokio::sync::Mutex;

/// The last estimate of a node.
#[derive(Default)]
pub struct UsageCache(pub Mutex<Option<(Instant, UsageEstimate)>>);

/// What the buckets hold in the whole cluster.
#[derive(Clone, Default)]
pub struct UsageEstimate(Arc<UsageTable>);

impl UsageEstimate {
    pub fn new(buckets: UsageTable) -> Self {
        Self(Arc::new(buckets))
    }

    /// The usage of the bucket with this stored name.
    pub fn of_bucket(&self, stored: &BucketName) -> proto::BucketUsage {
        let Usage { keys, bytes, .. } = self.0.get(stored).copied().unwrap_or_default();
        proto::BucketUsage { keys, bytes }
    }

    /// The usage of every bucket, by the name that clients know.
    pub fn by_name(&self, snapshot: &Snapshot) -> Vec<(BucketName, proto::BucketUsage)> {
        let buckets = snapshot.catalog.buckets();
        buckets
            .map(|(name, properties)| (name.clone(), self.of_bucket(&properties.stored_name(name))))
            .collect()
    }
}
