//! The shards whose pages wait for a bucket's next change.
//!
//! Invariant: a shard is listed once for each bucket, and is told once.

use crate::limits::feeds::FEED_POLL_MS;
use crate::names::{BucketName, Millis, NodeId, RequestId};
use std::collections::BTreeMap;

#[derive(Debug)]
struct FeedListener {
    node: NodeId,
    request_id: RequestId,
    until: Millis,
}

#[derive(Debug, Default)]
pub struct FeedListeners {
    /// By bucket and by the life of the shard.
    waiting: BTreeMap<BucketName, BTreeMap<u64, FeedListener>>,
    swept_at: Millis,
}

impl FeedListeners {
    pub fn add(&mut self, bucket: &BucketName, node: &NodeId, request_id: RequestId, now: Millis) {
        if now.since(self.swept_at) >= FEED_POLL_MS {
            self.swept_at = now;
            self.waiting.retain(|_, listeners| {
                listeners.retain(|_, listener| listener.until > now);
                !listeners.is_empty()
            });
        }
        let listener = FeedListener {
            node: node.clone(),
            request_id,
            until: now.after(2 * FEED_POLL_MS),
        };
        self.waiting
            .entry(bucket.clone())
            .or_default()
            .insert(request_id.life, listener);
    }

    pub fn take(
        &mut self,
        bucket: &BucketName,
    ) -> impl Iterator<Item = (NodeId, RequestId)> + use<> {
        let listeners = self.waiting.remove(bucket).unwrap_or_default();
        listeners
            .into_values()
            .map(|listener| (listener.node, listener.request_id))
    }
}
