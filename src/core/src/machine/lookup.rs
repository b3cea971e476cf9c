//! What the shell is about to read of a shard's records, outside any request.

use super::context::ShardContext;
use crate::names::Key;
use crate::repair::key_ranges::KeySpan;
use crate::replica::key_range::KeyRange;
use crate::replica::layout::ReplicaRole;
use crate::ring::partition::PartitionId;

/// Each is named after the method of the machine that it prepares.
#[derive(Debug, Clone, Copy)]
pub enum ShardLookup<'a> {
    Inspect(&'a Key),
    ForgetMoved(&'a Key),
    ListOwn(&'a KeyRange),
    HoldsNothing,
    VerifyTrees(PartitionId, &'a KeySpan),
}

impl ShardLookup<'_> {
    pub(super) fn probe(self, cx: &ShardContext) {
        let probe_key = |key: &Key| {
            drop(
                cx.store
                    .probe_key(&ReplicaRole::Home, cx.view.partition_of(key), key, false),
            )
        };
        match self {
            Self::Inspect(key) => probe_key(&cx.view.current_key(key.clone())),
            Self::ForgetMoved(key) => probe_key(key),
            Self::ListOwn(range) => {
                let bucket = cx.view.current_bucket(&range.bucket);
                cx.store.probe_listing(
                    &KeyRange {
                        bucket,
                        ..range.clone()
                    },
                    false,
                );
            }
            Self::VerifyTrees(partition, KeySpan { after, upto }) => {
                if cx.hash_trees.can_verify(partition, after.as_ref()) {
                    cx.store
                        .probe_slice(partition, after.as_ref(), upto.as_ref());
                }
            }
            Self::HoldsNothing => {
                cx.view
                    .partitions()
                    .find(|partition| cx.store.has_any(*partition) == Ok(true));
            }
        }
    }
}
