//! Keeps the journals of change feeds within their limits, and deletes those that are no longer wanted.
//!
//! The partitions of a shard pool their shares of a bucket's bytes, so a busy one can use what the quiet ones leave.
//!
//! Invariant: one turn deletes at most one slice.

use super::turn::TurnOutcome;
use crate::limits::feeds::JOURNAL_SWEEP_MS;
use crate::machine::context::ShardContext;
use crate::names::{BucketName, Millis};
use crate::repair::admission::WorkKind;
use crate::replica::change_journal::trim::JournalLimits;
use crate::replica::disk::waiter::DiskWaiter;
use crate::ring::partition::PartitionId;
use std::collections::{BTreeMap, VecDeque};

#[derive(Debug, Default)]
pub struct JournalGc {
    due: VecDeque<(BucketName, PartitionId)>,
    /// The bytes that one journal of each bucket may have, as of the last sweep.
    bytes_max: BTreeMap<BucketName, u64>,
    next_sweep: Millis,
}

impl JournalGc {
    pub fn next_deadline(&self, cx: &ShardContext) -> Option<Millis> {
        (!cx.store.journals().is_empty()).then_some(self.next_sweep)
    }

    pub fn turn(&mut self, cx: &mut ShardContext) -> TurnOutcome {
        let now = cx.now.monotonic;
        if now >= self.next_sweep {
            self.next_sweep = now.after(JOURNAL_SWEEP_MS);
            if self.due.is_empty() && cx.view.knows_buckets() {
                self.sweep(cx);
            }
        }
        let Some((bucket, partition)) = self.due.front().cloned() else {
            return TurnOutcome::Idle;
        };
        let waiter = DiskWaiter::Journals;
        if !cx.permit_reading(WorkKind::Journals, &waiter) {
            return TurnOutcome::Throttled;
        }
        if !cx.is_loaded(&waiter, || cx.store.oldest_entries(&bucket, partition)) {
            return TurnOutcome::Idle;
        }
        let limits = self.limits_of(cx, &bucket, partition);
        // After a failure, the next sweep tries again.
        if cx.store.trim_journal(&bucket, partition, limits) != Ok(true) {
            self.due.pop_front();
        }
        TurnOutcome::Progressed
    }

    fn sweep(&mut self, cx: &ShardContext) {
        let mut sizes: BTreeMap<&BucketName, Vec<u64>> = BTreeMap::new();
        for (bucket, _, journal) in cx.store.journals().iter() {
            sizes.entry(bucket).or_default().push(journal.bytes());
        }
        self.bytes_max = sizes
            .into_iter()
            .filter_map(|(bucket, sizes)| Some((bucket.clone(), bytes_max(cx, bucket, sizes)?)))
            .collect();
        let journals = cx.store.journals().iter();
        let due = journals.filter(|(bucket, partition, journal)| {
            cx.view.holds(*partition)
                && cx
                    .store
                    .is_trim_due(journal, self.limits_of(cx, bucket, *partition))
        });
        self.due = due
            .map(|(bucket, partition, _)| (bucket.clone(), partition))
            .collect();
    }

    fn limits_of(
        &self,
        cx: &ShardContext,
        bucket: &BucketName,
        partition: PartitionId,
    ) -> Option<JournalLimits> {
        let feed = cx
            .view
            .buckets()
            .get(bucket)?
            .feed
            .filter(|_| cx.view.keeps(partition, bucket))?;
        Some(JournalLimits {
            age_ms: feed.age_ms,
            bytes: self.bytes_max.get(bucket).copied().unwrap_or(feed.bytes),
        })
    }
}

/// The size to which the largest journals have to shrink for all to fit.
fn bytes_max(cx: &ShardContext, bucket: &BucketName, mut sizes: Vec<u64>) -> Option<u64> {
    let feed = cx.view.buckets().get(bucket)?.feed?;
    let share = feed.bytes / u64::from(cx.view.placement().partitions().count());
    if sizes.iter().all(|size| *size <= share) {
        return Some(share);
    }
    let kept = cx.view.partitions().filter(|it| cx.view.keeps(*it, bucket));
    let mut left = share * kept.count() as u64;
    sizes.sort_unstable();
    for (index, size) in sizes.iter().enumerate() {
        let level = left / (sizes.len() - index) as u64;
        if *size > level {
            return Some(level.max(share));
        }
        left -= size;
    }
    None
}
