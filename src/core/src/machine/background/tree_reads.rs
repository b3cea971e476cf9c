//! Reads the slices that the hash trees need: to be built, to recount a bucket, to split a key range, and to be verified.
//!
//! `repair::hash_trees` says which slice is next. The shell's scrub sets the pace of verification.
//!
//! Invariant: the trees have seen every write before they are handed a slice.

use crate::machine::context::ShardContext;
use crate::repair::admission::WorkKind;
use crate::repair::hash_trees::Verification;
use crate::repair::key_ranges::KeySpan;
use crate::replica::disk::waiter::DiskWaiter;
use crate::replica::storage::StorageError;
use crate::ring::partition::PartitionId;

/// The partition that `advance` should be called for. Nobody waits for a split, so those come last.
pub fn next_partition(cx: &ShardContext) -> Option<PartitionId> {
    match cx.hash_trees.next_slice() {
        Some((partition, _)) => Some(partition),
        None => cx.hash_trees.next_split().map(|(partition, _)| partition),
    }
}

/// Reads one slice, if the rate and the disk allow it. After an error, the partition's trees must be abandoned.
pub fn advance(cx: &mut ShardContext, partition: PartitionId) -> Result<(), StorageError> {
    let waiter = DiskWaiter::Tree(partition);
    if !cx.permit_reading(WorkKind::Trees, &waiter) {
        return Ok(());
    }
    let Some((_, after)) = cx.hash_trees.slice_of(partition) else {
        return split(cx);
    };
    let after = after.as_ref();
    if let Some(bucket) = cx.hash_trees.bucket_to_recount(partition).cloned() {
        if cx.is_loaded(&waiter, || {
            cx.store.probe_recount(partition, &bucket, after)
        }) {
            let slices = cx.store.recount(partition, &bucket, after)?;
            cx.hash_trees
                .on_recount(partition, &slices, cx.view.buckets());
        }
    } else if cx.is_loaded(&waiter, || cx.store.probe_slice(partition, after, None)) {
        if after.is_none() {
            cx.store.cancel_recounts(partition);
        }
        let slice = cx.store.slice(partition, after, None)?;
        cx.hash_trees.on_slice(partition, &slice, cx.view.buckets());
    }
    Ok(())
}

/// Verifies the trees against the first slice of a span.
pub fn verify(
    cx: &mut ShardContext,
    partition: PartitionId,
    span: &KeySpan,
) -> Result<Verification, StorageError> {
    if !cx.hash_trees.can_verify(partition, span.after.as_ref()) {
        return Ok(Verification::Skipped);
    }
    let slice = cx
        .store
        .slice(partition, span.after.as_ref(), span.upto.as_ref())?;
    Ok(cx
        .hash_trees
        .on_verified(partition, span, &slice, cx.view.buckets()))
}

fn split(cx: &mut ShardContext) -> Result<(), StorageError> {
    let Some((partition, span)) = cx.hash_trees.next_split() else {
        return Ok(());
    };
    let after = span.after.as_ref();
    let upto = span.upto.as_ref();
    if cx.is_loaded(&DiskWaiter::Tree(partition), || {
        cx.store.probe_slice(partition, after, upto)
    }) {
        let slice = cx.store.slice(partition, after, upto)?;
        cx.hash_trees
            .on_split(partition, &span, &slice, cx.view.buckets());
    }
    Ok(())
}
