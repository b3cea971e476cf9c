//! Deletes the records of removed buckets, a slice at a time.
//!
//! Not in the paper. Starts over with each process and each removal, so its position is not stored.
//!
//! Invariant: the store takes no record of a bucket whose removal it knows, so one pass over the disk finds all of them.

use super::hints::HintDelivery;
use super::turn::TurnOutcome;
use crate::bucket::removed::RemovedBuckets;
use crate::limits::BUCKETS_PASSED_MAX;
use crate::machine::context::ShardContext;
use crate::names::Millis;
use crate::repair::admission::WorkKind;
use crate::replica::disk::waiter::DiskWaiter;
use crate::replica::layout::object_partition_from;
use crate::ring::partition::PartitionId;
use bytes::Bytes;
use std::sync::Arc;

/// The pass over a shard's records.
#[derive(Debug, Default)]
pub struct BucketGc {
    /// The next storage key; `None` if nothing is left.
    cursor: Option<Bytes>,
    since: Option<Millis>,
    /// One permit pays for passing some buckets, and for one slice.
    steps_left: usize,
}

impl BucketGc {
    pub fn on_removed(&mut self, cx: &mut ShardContext, removed: Arc<RemovedBuckets>) {
        cx.update_trees();
        cx.store.set_removed(Arc::clone(&removed));
        cx.hash_trees.on_removed(removed, cx.view.buckets());
        self.cursor = Some(Bytes::new());
        self.since.get_or_insert(cx.now.monotonic);
    }

    pub fn age_ms(&self, now: Millis) -> Option<u64> {
        self.since.map(|since| now.since(since))
    }

    pub fn turn(&mut self, cx: &mut ShardContext, hints: &HintDelivery) -> TurnOutcome {
        if self.cursor.is_none() {
            return TurnOutcome::Idle;
        }
        if self.steps_left == 0 {
            // A hint that is not indexed yet cannot be subtracted from the index.
            if !hints.is_indexed() || !cx.permit(WorkKind::Clearing) {
                return TurnOutcome::Throttled;
            }
            self.steps_left = BUCKETS_PASSED_MAX;
        }
        let share = cx.view.settings().share;
        let is_mine = |partition| share.holds(partition);
        let cleared = cx.store.counters().records_cleared;
        while let (Some(from), 1..) = (&self.cursor, self.steps_left) {
            if !cx.is_loaded(&DiskWaiter::Clearing, || {
                cx.store.probe_clearing(from, is_mine)
            }) {
                return TurnOutcome::Idle;
            }
            let steps_left = std::mem::take(&mut self.steps_left);
            let Ok(next) = cx.store.clear_some(from, is_mine) else {
                return TurnOutcome::Throttled; // Tried again with the next permit.
            };
            if cx.store.counters().records_cleared == cleared {
                self.steps_left = steps_left - 1;
            }
            let upto = next
                .as_deref()
                .map_or(PartitionId(u16::MAX), object_partition_from);
            cx.update_trees();
            cx.hash_trees.on_cleared(object_partition_from(from)..upto);
            if next.is_none() {
                self.since = None;
                cx.store.on_cleared();
            }
            self.cursor = next;
        }
        TurnOutcome::Progressed
    }
}
