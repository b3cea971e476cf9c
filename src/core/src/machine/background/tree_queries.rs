//! Answers the queries of a peer that compares a partition with this shard, and stores what the peer sends (Dynamo 4.7, 4.9).
//!
//! Keeps no state between queries.
//!
//! Invariant: only a node that keeps the partition takes a record or confirms that it has one, and it does so from its disk.

use super::attesting;
use super::hints::HintDelivery;
use crate::bucket::Ack;
use crate::causality::object::Object;
use crate::limits::TREE_RANGE_SLICES_MAX;
use crate::machine::context::ShardContext;
use crate::machine::context::view::ShardView;
use crate::machine::requests::ClientRequests;
use crate::names::{Key, NodeId};
use crate::repair::inquiry::{AttestStep, TreeAnswer, TreeQuery, TreeRefusal};
use crate::repair::key_ranges::KeySpan;
use crate::replica::merge_log::as_much_as_fits;
use crate::replica::record::MergeLogEntry;
use crate::replica::storage::StorageError;
use crate::ring::partition::PartitionId;
use crate::ring::replicas::Replicas;

/// Whether the answer to a query waits for the disk.
pub fn ack_of(query: &TreeQuery) -> Ack {
    match query {
        // An attestation must survive a crash, or a lost tail of the disk could bring an older record back.
        TreeQuery::Give { .. }
        | TreeQuery::Sync
        | TreeQuery::Attest {
            step: AttestStep::Close,
            ..
        } => Ack::Durable,
        _ => Ack::Buffered,
    }
}

pub fn needs_tree(
    view: &ShardView,
    partition: PartitionId,
    n: Replicas,
    query: &TreeQuery,
) -> bool {
    exists(view, partition, n) && matches!(query, TreeQuery::Root | TreeQuery::Leaves)
}

fn exists(view: &ShardView, partition: PartitionId, n: Replicas) -> bool {
    partition.0 < view.placement().partitions().count() && n.is_valid()
}

/// Answers a query about the buckets with `n` replicas in a partition.
pub fn answer(
    cx: &mut ShardContext,
    requests: &ClientRequests,
    hints: &HintDelivery,
    from: &NodeId,
    partition: PartitionId,
    n: Replicas,
    query: TreeQuery,
) -> TreeAnswer {
    let answer = match query {
        _ if !exists(&cx.view, partition, n) => Err(TreeRefusal::NotKept),
        TreeQuery::Root | TreeQuery::Leaves => {
            Ok(match (cx.hash_trees.tree(partition, n), query) {
                (None, _) => TreeAnswer::Building {
                    records: cx.hash_trees.records(partition),
                },
                (Some(tree), TreeQuery::Root) => TreeAnswer::Root(tree.root()),
                (Some(tree), _) => TreeAnswer::Leaves {
                    leaves: Box::new(*tree.leaves()),
                    has_sums: true,
                },
            })
        }
        TreeQuery::Sum { span, sum } => Ok(TreeAnswer::Sum {
            is_equal: sum_of(cx, partition, n, &span) == Some(sum),
        }),
        TreeQuery::Keys {
            leaves,
            after,
            upto,
        } => {
            let slice = cx.store.slice(partition, after.as_ref(), upto.as_ref());
            slice.map_err(refusal_of).map(|slice| {
                let mut keys = slice.items;
                let covered = keys
                    .last()
                    .filter(|_| !slice.is_last)
                    .map(|(key, _)| key.clone());
                keys.retain(|(key, _)| leaves.holds(key) && cx.view.n_of(key) == Some(n));
                TreeAnswer::Keys { keys, covered }
            })
        }
        TreeQuery::Copy { key } | TreeQuery::Give { key, .. }
            if cx.view.partition_of(&key) != partition =>
        {
            Err(TreeRefusal::NotKept)
        }
        TreeQuery::Copy { key } => whole_copy(cx, &key)
            .map(|(object, replaced)| TreeAnswer::Copy { object, replaced })
            .map_err(refusal_of),
        TreeQuery::Give {
            key,
            object,
            replaced,
        } => accept(cx, n, &key, object, &replaced),
        // Equal trees send no record to refuse. A node that has not heard that it is an heir would drop what it confirms here.
        TreeQuery::Sync if !cx.view.placement().keeps(partition, n, cx.view.me()) => {
            Err(TreeRefusal::NotKept)
        }
        TreeQuery::Sync => Ok(TreeAnswer::Done { is_changed: false }),
        TreeQuery::Attest {
            change,
            proof,
            step,
        } => {
            if step == AttestStep::Clock || attesting::agrees_with(cx, hints, from, change) {
                Ok(attesting::answer(
                    cx, requests, from, partition, proof, step,
                ))
            } else {
                Err(TreeRefusal::NotKept)
            }
        }
        TreeQuery::Reap { keys } => Ok(TreeAnswer::Granted(attesting::reap(cx, partition, &keys))),
        TreeQuery::Doubt => {
            cx.hash_trees.doubt(partition, cx.now.monotonic);
            Ok(TreeAnswer::Done { is_changed: false })
        }
    };
    answer.unwrap_or_else(TreeAnswer::Refused)
}

fn accept(
    cx: &mut ShardContext,
    n: Replicas,
    key: &Key,
    object: Object,
    replaced: &[MergeLogEntry],
) -> Result<TreeAnswer, TreeRefusal> {
    let (partition, n) = (cx.view.partition_of(key), cx.view.n_of(key).unwrap_or(n));
    if !cx.view.placement().keeps(partition, n, cx.view.me()) {
        return Err(TreeRefusal::NotKept);
    }
    let written = cx.store.write_compared(partition, key, object, replaced);
    Ok(TreeAnswer::Done {
        is_changed: written.map_err(refusal_of)?,
    })
}

/// The sum of this node's records in a span; none if finding it would take more than a few slices. The listing that follows then
/// also reports an error of the storage.
pub fn sum_of(
    cx: &ShardContext,
    partition: PartitionId,
    n: Replicas,
    span: &KeySpan,
) -> Option<u128> {
    let before = match &span.after {
        Some(after) => sum_upto(cx, partition, n, Some(after))?,
        None => 0,
    };
    Some(sum_upto(cx, partition, n, span.upto.as_ref())?.wrapping_sub(before))
}

fn sum_upto(
    cx: &ShardContext,
    partition: PartitionId,
    n: Replicas,
    upto: Option<&Key>,
) -> Option<u128> {
    let (mut sum, after) = cx.hash_trees.ranges(partition)?.whole_upto(n, upto)?;
    if upto.is_none() || after == upto {
        return Some(sum);
    }
    let mut after = after.cloned();
    for _ in 0..TREE_RANGE_SLICES_MAX {
        let mut slice = cx.store.slice(partition, after.as_ref(), upto).ok()?;
        let counted = slice
            .items
            .iter()
            .filter(|(key, _)| cx.view.n_of(key) == Some(n));
        sum = counted.fold(sum, |sum, (_, number)| sum.wrapping_add(*number));
        after = slice.items.pop().map(|(key, _)| key);
        if slice.is_last || after.as_ref() == upto {
            return Some(sum);
        }
    }
    None
}

/// This node's object of a key, with as much of its merge log as fits in a message, latest first.
pub fn whole_copy(
    cx: &mut ShardContext,
    key: &Key,
) -> Result<(Object, Vec<MergeLogEntry>), StorageError> {
    let partition = cx.view.partition_of(key);
    let object = cx.store.record(partition, key)?.object;
    Ok((object, as_much_as_fits(cx.store.retained(partition, key)?)))
}

pub fn refusal_of(error: impl std::fmt::Display) -> TreeRefusal {
    TreeRefusal::Storage(error.to_string())
}
