//! Restores a shard from its checkpoints, and decides when each is written again (invariant 18).
//!
//! `replica::checkpoint` keeps the stored ones true. A partition without one is scanned.
//!
//! Invariant: one turn writes at most one checkpoint, and none that is stored already.

use super::conflicts::KnownConflicts;
use super::merge_log_gc::MergeLogGc;
use super::partition_summary::PartitionSummary;
use crate::limits::WALK_RETRY_MS;
use crate::limits::checkpoints::CHECKPOINT_POLL_MS;
use crate::machine::context::ShardContext;
use crate::names::Millis;
use crate::replica::checkpoint::log::CheckpointLog;
use crate::ring::partition::PartitionId;
use crate::ring::replicas::Replicas;
use std::collections::BTreeMap;

/// The checkpoints of one shard.
#[derive(Debug)]
pub struct Checkpoints {
    review_ms: u64,
    startup: Startup,
    /// What each checkpoint held when it was last brought up to date.
    saved: BTreeMap<PartitionId, Coverage>,
    /// When missing trees may be asked for again. A partition that cannot be read would otherwise be scanned for ever.
    retry_at: BTreeMap<PartitionId, Millis>,
    /// Partitions to save, and whether to trim their slots.
    due: BTreeMap<PartitionId, bool>,
    not_before: Millis,
    next_poll: Millis,
    next_review: Millis,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Startup {
    AwaitsBuckets,
    /// With the number of partitions that their checkpoints did not restore in full.
    Scanning(usize),
    Ready(usize),
    Reported,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Coverage {
    Nothing,
    Counts,
    /// Also trees, with the mark of their build.
    Trees(u64),
}

impl Checkpoints {
    /// Reads the stored checkpoints, and waits for the disk to do so.
    pub fn load(cx: &mut ShardContext, review_ms: u64) -> Self {
        let mut log = CheckpointLog::new(cx.store.incarnation());
        for partition in cx.view.partitions() {
            log.load(cx.store.storage(), partition);
        }
        cx.store.disk_mut().keep_checkpoints(log);
        cx.store.usage_mut().count_by_partition();
        Self {
            review_ms,
            startup: Startup::AwaitsBuckets,
            saved: BTreeMap::new(),
            retry_at: BTreeMap::new(),
            due: BTreeMap::new(),
            not_before: Millis(0),
            next_poll: Millis(0),
            next_review: cx.now.monotonic.after(review_ms),
        }
    }

    /// The first call restores what was found.
    pub fn on_buckets(&mut self, cx: &mut ShardContext, known: &mut KnownConflicts) {
        if self.startup != Startup::AwaitsBuckets {
            return;
        }
        let log = cx.store.disk_mut().checkpoints_mut();
        let mut restored = 0;
        for (partition, found) in log.map(CheckpointLog::take_found).unwrap_or_default() {
            if let Some(deltas) = found.deltas()
                && let Ok(summary) = PartitionSummary::decode(found.content)
            {
                restored += usize::from(summary.restore(cx, known, partition, deltas));
            }
        }
        self.startup = Startup::Scanning(cx.view.partitions().count().saturating_sub(restored));
        self.not_before = cx.now.monotonic.after(1); // This step has been long enough.
    }

    /// The number of partitions that were scanned. Returns it once, when all have trees, counts and a checkpoint.
    pub fn take_ready(&mut self) -> Option<usize> {
        let Startup::Ready(scanned) = self.startup else {
            return None;
        };
        self.startup = Startup::Reported;
        Some(scanned)
    }

    pub fn next_deadline(&self, cx: &ShardContext) -> Option<Millis> {
        let log = cx.store.disk().checkpoints()?;
        if self.startup == Startup::AwaitsBuckets || log.has_failed() {
            return None;
        }
        let is_idle = self.due.is_empty() && log.next_overdue().is_none();
        let at = if is_idle {
            self.next_poll
        } else {
            cx.now.monotonic
        };
        Some(at.max(self.not_before))
    }

    /// The trees and `known` must have seen every write. It takes no permit, because it has to keep pace with the writes.
    pub fn turn(
        &mut self,
        cx: &mut ShardContext,
        known: &mut KnownConflicts,
        merge_logs: &MergeLogGc,
    ) {
        let now = cx.now.monotonic;
        if self.next_deadline(cx).is_none_or(|at| at > now) {
            return;
        }
        if now >= self.next_poll {
            self.poll(cx, known);
        }
        let overdue = cx
            .store
            .disk()
            .checkpoints()
            .and_then(CheckpointLog::next_overdue);
        let Some(partition) = overdue.or_else(|| self.due.keys().next().copied()) else {
            return;
        };
        let trims = self.due.get(&partition) == Some(&true);
        let content = PartitionSummary::encode(cx, known, merge_logs, partition);
        if cx
            .store
            .disk_mut()
            .replace_checkpoint(partition, content.as_deref(), trims)
            .is_err()
        {
            self.not_before = now.after(CHECKPOINT_POLL_MS);
            return;
        }
        self.due.remove(&partition);
        self.saved.insert(partition, coverage(cx, partition));
        if let Startup::Scanning(scanned) = self.startup
            && self.due.is_empty()
            && self
                .saved
                .values()
                .all(|saved| matches!(saved, Coverage::Trees(_)))
        {
            self.startup = Startup::Ready(scanned);
        }
    }

    /// Queues the checkpoints that are behind, and starts the scans that they wait for.
    fn poll(&mut self, cx: &mut ShardContext, known: &mut KnownConflicts) {
        let now = cx.now.monotonic;
        self.next_poll = now.after(CHECKPOINT_POLL_MS);
        let is_review = now >= self.next_review;
        if is_review {
            self.next_review = now.after(self.review_ms);
        }
        for partition in Vec::from_iter(cx.view.partitions()) {
            self.want_trees(cx, partition);
            if cx.store.usage().is_doubted(partition) {
                known.walk_again(partition);
            }
            let coverage = coverage(cx, partition);
            let is_valid = cx
                .store
                .disk()
                .checkpoints()
                .is_some_and(|log| log.is_valid(partition));
            if is_review
                || self.saved.get(&partition) != Some(&coverage)
                || (!is_valid && coverage != Coverage::Nothing)
            {
                *self.due.entry(partition).or_default() |= is_review;
            }
        }
    }

    /// Does not wait for an exchange to ask: trees cost nothing to build while the partition is still empty.
    fn want_trees(&mut self, cx: &mut ShardContext, partition: PartitionId) {
        let now = cx.now.monotonic;
        if cx.hash_trees.is_built(partition) {
            self.retry_at.remove(&partition);
        } else if cx.hash_trees.slice_of(partition).is_none()
            && self.retry_at.get(&partition).is_none_or(|at| *at <= now)
        {
            self.retry_at.insert(partition, now.after(WALK_RETRY_MS));
            cx.hash_trees.want(partition, now);
        }
    }
}

fn coverage(cx: &ShardContext, partition: PartitionId) -> Coverage {
    // No bucket has zero copies, so no write changes this mark.
    match cx.hash_trees.mark(partition, Replicas::default()) {
        _ if cx.store.usage().exact(partition).is_none() => Coverage::Nothing,
        Some(mark) if cx.hash_trees.is_built(partition) => Coverage::Trees(mark),
        _ => Coverage::Counts,
    }
}
