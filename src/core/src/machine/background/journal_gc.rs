//! Keeps the journals of change feeds within their limits, and deletes those that are no longer wanted.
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
use std::collections::VecDeque;

#[derive(Debug, Default)]
pub struct JournalGc {
    due: VecDeque<(BucketName, PartitionId)>,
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
        let limits = limits_of(cx, &bucket, partition);
        // After a failure, the next sweep tries again.
        if cx.store.trim_journal(&bucket, partition, limits) != Ok(true) {
            self.due.pop_front();
        }
        TurnOutcome::Progressed
    }

    fn sweep(&mut self, cx: &ShardContext) {
        let journals = cx.store.journals().iter();
        let due = journals.filter(|(bucket, partition, journal)| {
            cx.view.holds(*partition)
                && cx
                    .store
                    .is_trim_due(journal, limits_of(cx, bucket, *partition))
        });
        self.due = due
            .map(|(bucket, partition, _)| (bucket.clone(), partition))
            .collect();
    }
}

fn limits_of(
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
        bytes: feed.bytes / u64::from(cx.view.placement().partitions().count()),
    })
}
