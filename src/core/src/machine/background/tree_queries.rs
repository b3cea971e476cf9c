//! Answers the queries of a peer that compares a partition with this shard, and stores what the peer sends (Dynamo 4.7, 4.9).
//!
//! Keeps no state between queries.
//!
//! Invariant: only a node that keeps the partition takes a record or confirms that it has one, and it does so from its disk.

use super::attesting;
use super::hints::HintDelivery;
use crate::bucket::Ack;
use crate::limits::EXCHANGE_BATCH_BYTES;
use crate::machine::context::ShardContext;
use crate::machine::context::view::ShardView;
use crate::machine::requests::ClientRequests;
use crate::names::{Key, NodeId};
use crate::repair::inquiry::{AttestStep, RecordCopy, TreeAnswer, TreeQuery, TreeRefusal};
use crate::repair::key_ranges::KeySpan;
use crate::replica::merge_log::as_much_as_fits;
use crate::replica::record::Presence;
use crate::ring::partition::PartitionId;
use crate::ring::refill::Holding;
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

/// A future owner takes a batch, but a restore with an earlier placement must not count it as the primary that it once was.
pub fn holding_at_best(
    view: &ShardView,
    partition: PartitionId,
    n: Replicas,
    query: &TreeQuery,
) -> Holding {
    match query {
        TreeQuery::Give { .. } if exists(view, partition, n) && !view.is_primary(partition, n) => {
            Holding::Behind
        }
        _ => Holding::Whole,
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

/// Tries the reads of `answer`.
pub fn probe(cx: &ShardContext, partition: PartitionId, n: Replicas, query: &TreeQuery) {
    let store = &cx.store;
    match query {
        _ if !exists(&cx.view, partition, n) => {}
        // The tree of a small partition is then there for this query.
        TreeQuery::Root | TreeQuery::Leaves
            if !cx.hash_trees.is_built(partition)
                && cx.hash_trees.bucket_to_recount(partition).is_none()
                && cx
                    .hash_trees
                    .slice_of(partition)
                    .is_none_or(|(_, after)| after.is_none()) =>
        {
            store.probe_slice(partition, None, None);
        }
        TreeQuery::Sum { span, .. } => probe_sum(cx, partition, n, span),
        TreeQuery::Keys { after, upto, .. } => {
            store.probe_slice(partition, after.as_ref(), upto.as_ref());
        }
        TreeQuery::Copy { keys } => {
            store.probe_copies(partition, keys, EXCHANGE_BATCH_BYTES);
        }
        TreeQuery::Give { copies } => {
            let keys = Vec::from_iter(copies.iter().map(|(key, _)| key.clone()));
            store.probe_merging(
                partition,
                &keys,
                copies.iter().any(|(_, copy)| !copy.replaced.is_empty()),
            );
        }
        TreeQuery::Attest {
            step: AttestStep::Keys(keys),
            ..
        } => {
            for (key, _) in keys {
                store.probe_attestation(partition, key);
            }
        }
        TreeQuery::Attest {
            step: AttestStep::Close,
            ..
        } => drop(store.has_any(partition)),
        TreeQuery::Reap { keys } => {
            for (key, _) in keys {
                store.probe_record(partition, key);
                store.probe_log(partition, key, false);
            }
        }
        _ => {}
    }
}

/// Tries the reads of `sum_of`.
pub fn probe_sum(cx: &ShardContext, partition: PartitionId, n: Replicas, span: &KeySpan) {
    for upto in span.after.iter().chain(&span.upto) {
        sum_upto(cx, partition, n, Some(upto), |after| {
            cx.store.probe_slice(partition, after, Some(upto));
        });
    }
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
            // The peer waits as long as the number grows.
            let tree = cx
                .hash_trees
                .tree(partition, n)
                .filter(|_| !cx.awaits_hints());
            Ok(match (tree, query) {
                (None, _) => TreeAnswer::Building {
                    records: cx.hash_trees.records(partition)
                        + if cx.awaits_hints() {
                            cx.hint_inflow.total()
                        } else {
                            0
                        },
                },
                (Some(tree), TreeQuery::Root) => TreeAnswer::Root(tree.root()),
                (Some(tree), _) => TreeAnswer::Leaves(Box::new(*tree.leaves())),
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
        TreeQuery::Copy { keys } => read_batch(cx, partition, &keys).map(TreeAnswer::Copies),
        TreeQuery::Give { copies } => {
            let keys = Vec::from_iter(copies.iter().map(|(key, _)| key.clone()));
            let presence = cx.store.presence(partition, &keys);
            let changes = copies
                .into_iter()
                .map(|(key, copy)| accept(cx, partition, n, &key, copy, presence));
            until_refused(changes).map(|changes| match changes[..] {
                [is_changed] => TreeAnswer::Done { is_changed },
                _ => TreeAnswer::Granted(changes),
            })
        }
        // Equal trees send no record to refuse. A node that has not heard that it is an heir would drop what it confirms here.
        TreeQuery::Sync if !cx.view.placement().keeps(partition, n, cx.view.me()) => {
            Err(TreeRefusal::NotKept)
        }
        TreeQuery::Sync => {
            // A transfer has two passes, so at the end of the second an heir knows the health of the owners.
            if !cx.view.is_primary(partition, n) {
                cx.probe_owners(partition, n);
                cx.on_copied_from(from, partition);
            }
            Ok(TreeAnswer::Done { is_changed: false })
        }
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

/// Merges a peer's record. Returns whether that changed anything.
pub fn accept(
    cx: &mut ShardContext,
    partition: PartitionId,
    n: Replicas,
    key: &Key,
    copy: RecordCopy,
    presence: Presence,
) -> Result<bool, TreeRefusal> {
    let n = cx.view.n_of(key).unwrap_or(n);
    if cx.view.partition_of(key) != partition
        || !cx.view.placement().keeps(partition, n, cx.view.me())
    {
        return Err(TreeRefusal::NotKept);
    }
    cx.store
        .write_compared(partition, key, copy.object, &copy.replaced, presence)
        .map_err(refusal_of)
}

/// The results before the first refusal, or that refusal if there are none.
fn until_refused<T>(
    mut results: impl Iterator<Item = Result<T, TreeRefusal>>,
) -> Result<Vec<T>, TreeRefusal> {
    let first = results.next().transpose()?;
    Ok(first
        .into_iter()
        .chain(results.map_while(Result::ok))
        .collect())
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
        Some(after) => sum_upto(cx, partition, n, Some(after), |_| {})?,
        None => 0,
    };
    Some(sum_upto(cx, partition, n, span.upto.as_ref(), |_| {})?.wrapping_sub(before))
}

fn sum_upto(
    cx: &ShardContext,
    partition: PartitionId,
    n: Replicas,
    upto: Option<&Key>,
    before_slice: impl Fn(Option<&Key>),
) -> Option<u128> {
    let ranges = cx.hash_trees.ranges(partition)?;
    let (mut sum, after) = ranges.whole_upto(n, upto)?;
    if upto.is_none() || after == upto {
        return Some(sum);
    }
    let mut after = after.cloned();
    for _ in 0..ranges.slices_max() {
        before_slice(after.as_ref());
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

/// This node's copies of the first keys, as many as fit in a batch.
pub fn read_batch(
    cx: &mut ShardContext,
    partition: PartitionId,
    keys: &[Key],
) -> Result<Vec<RecordCopy>, TreeRefusal> {
    let mut adjacent = cx
        .store
        .adjacent_records(partition, keys, EXCHANGE_BATCH_BYTES)
        .into_iter();
    let mut read = |key| {
        if cx.view.partition_of(key) != partition {
            return Err(TreeRefusal::NotKept);
        }
        let object = adjacent
            .next()
            .map_or_else(|| cx.store.record(partition, key), Ok)
            .map_err(refusal_of)?
            .object;
        cx.store.check_intact(partition, key).map_err(refusal_of)?;
        let replaced = as_much_as_fits(cx.store.retained(partition, key).map_err(refusal_of)?);
        Ok(RecordCopy { object, replaced })
    };
    let mut bytes = 0;
    until_refused(keys.iter().map_while(|key| {
        (bytes < EXCHANGE_BATCH_BYTES).then(|| read(key).inspect(|copy| bytes += copy.size_bytes()))
    }))
}

pub fn refusal_of(error: impl std::fmt::Display) -> TreeRefusal {
    TreeRefusal::Storage(error.to_string())
}
