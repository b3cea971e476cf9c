//! The owners and settings on which waiting consumers rely. The consumers themselves wait in the shell.
//!
//! Invariant: it holds one entry for each partition of a bucket, however many consumers wait.

use crate::bucket::Properties;
use crate::coordinator::feed::FeedRequest;
use crate::coordinator::feed::wake::FeedWake;
use crate::coordinator::scope::ReplicaScope;
use crate::machine::context::ShardContext;
use crate::machine::context::view::ShardView;
use crate::machine::effect::Effect;
use crate::names::{BucketName, NodeId};
use crate::ring::partition::PartitionId;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

#[derive(Debug, Default)]
pub struct FeedWaits {
    buckets: BTreeMap<BucketName, BucketWaits>,
}

#[derive(Debug)]
struct BucketWaits {
    properties: Properties,
    scopes: BTreeMap<PartitionId, Arc<ReplicaScope>>,
}

impl FeedWaits {
    pub fn add(
        &mut self,
        request: &FeedRequest,
        properties: &Properties,
        scopes: &[Arc<ReplicaScope>],
    ) {
        let waits = self
            .buckets
            .entry(request.bucket.clone())
            .or_insert_with(|| BucketWaits {
                properties: properties.clone(),
                scopes: BTreeMap::new(),
            });
        let partitions = request.cursor.partitions().map(PartitionId);
        waits.scopes.extend(partitions.zip(scopes.iter().cloned()));
    }

    /// A notice from this peer may have been lost, or it has missed a registration.
    pub fn on_link(&mut self, cx: &mut ShardContext, peer: &NodeId) {
        self.wake(cx, |_, _, _, scope| scope.primaries().any(|it| it == peer));
    }

    pub fn on_view(&mut self, cx: &mut ShardContext) {
        self.wake(cx, |view, (bucket, properties), partition, before| {
            view.buckets().get(bucket) != Some(properties)
                || view
                    .scope(partition, properties, properties.zoning.quorum)
                    .primaries()
                    .ne(before.primaries())
        });
    }

    fn wake(
        &mut self,
        cx: &mut ShardContext,
        is_due: impl Fn(&ShardView, (&BucketName, &Properties), PartitionId, &ReplicaScope) -> bool,
    ) {
        self.buckets.retain(|bucket, waits| {
            let due = waits.scopes.extract_if(.., |partition, scope| {
                is_due(&cx.view, (bucket, &waits.properties), *partition, scope)
            });
            let partitions: BTreeSet<_> = due.map(|(partition, _)| partition).collect();
            if !partitions.is_empty() {
                let wake = FeedWake::Disturbed(bucket.clone(), partitions);
                cx.outbox.push(Effect::WakeFeeds(wake));
            }
            !waits.scopes.is_empty()
        });
    }
}
