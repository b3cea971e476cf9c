//! This node's progress with a membership change, and with buckets whose N, R or W changed, on its way into the catalog.
//!
//! Invariant: a report is kept until its change or transition is over, because merged rows may replace the row that carried it.

use super::context::MembershipContext;
use super::refill;
use super::snapshot::{MembershipEffect, PartitionStage};
use crate::bucket::Properties;
use crate::bucket::transition::TransitionReport;
use crate::metadata::catalog::Catalog;
use crate::metadata::row::{Fact, Subject};
use crate::names::BucketName;
use crate::ring::change::{ChangeId, ChangeProgress};
use crate::ring::partition::PartitionId;
use crate::ring::partition_set::PartitionSet;
use crate::ring::refill::Refilled;
use std::collections::{BTreeMap, BTreeSet};

/// How far a node is with a transition of a bucket.
pub type BucketReport = (BucketName, u64, TransitionReport);

/// What the shards have reported.
#[derive(Debug, Default)]
pub struct Progress {
    /// The shards' progress reports for the current change, kept for the life of the process.
    moved: Vec<(ChangeId, PartitionId, PartitionStage)>,
    /// The shards' reports on buckets whose N, R or W changed, and which shards sent each.
    reported: BTreeMap<BucketReport, BTreeSet<u16>>,
    /// Reports on open transitions that all shards have sent.
    reports: Vec<BucketReport>,
    /// Of the refill that is open.
    refilled: BTreeSet<Refilled>,
}

impl Progress {
    /// Records a shard's progress with a partition in this change.
    pub fn on_moved(
        &mut self,
        cx: &mut MembershipContext,
        change: ChangeId,
        partition: PartitionId,
        stage: PartitionStage,
    ) {
        let moved = (change, partition, stage);
        // A shard says again that nothing is left whenever it is asked for again.
        if stage != PartitionStage::Drained || !self.moved.contains(&moved) {
            self.moved.push(moved);
        }
        cx.schedule_progress();
    }

    /// Records a shard's progress with a bucket whose N, R or W changed.
    pub fn on_reported(
        &mut self,
        cx: &mut MembershipContext,
        report: BucketReport,
        (shard, shards): (u16, u16),
    ) {
        let said = self.reported.entry(report.clone()).or_default();
        said.insert(shard);
        if said.len() >= usize::from(shards) {
            self.reported.remove(&report);
            if !self.reports.contains(&report) {
                self.reports.push(report);
            }
            cx.schedule_progress();
        }
    }

    pub fn on_refilled(&mut self, cx: &mut MembershipContext, report: Refilled) {
        if self.refilled.insert(report) {
            cx.schedule_progress();
        }
    }

    pub fn advance_refill(
        &mut self,
        cx: &mut MembershipContext,
        effects: &mut Vec<MembershipEffect>,
    ) {
        let open = cx.snapshot().placement.open_refills().get(cx.me());
        self.refilled.retain(|report| Some(&report.id) == open);
        refill::advance(cx, &self.refilled, effects);
    }

    /// A row from an earlier process of this node may have replaced the progress reported since.
    pub fn on_merged(&self, cx: &mut MembershipContext) {
        if !self.moved.is_empty() || !self.reports.is_empty() {
            cx.schedule_progress();
        }
    }

    pub fn tick(&mut self, cx: &mut MembershipContext, effects: &mut Vec<MembershipEffect>) {
        if !cx.take_due_progress() {
            return;
        }
        self.forget_closed_reports(cx);
        self.advance_refill(cx, effects);
        // Edits of a non-participating node are not accepted; its admission sets the timer again.
        if cx.check_heard().is_ok() {
            self.tell_progress(cx, effects);
            self.tell_reports(cx, effects);
        }
    }

    pub fn tell_progress(
        &mut self,
        cx: &mut MembershipContext,
        effects: &mut Vec<MembershipEffect>,
    ) {
        let Some(change) = cx.snapshot().catalog.change() else {
            return self.moved.clear();
        };
        let id = cx.snapshot().placement.change();
        let me = cx.me().clone();
        let partitions = cx.snapshot().placement.partitions();
        let known = cx.snapshot().catalog.progress().remove(&me);
        let known = known.filter(|progress| progress.fits(partitions));
        let mut is_news = cx.owes_progress_report();
        let mut progress = match known {
            Some(progress) if progress.change == id => progress,
            Some(progress) => {
                let chain: Vec<ChangeId> = change.chain().map(|last| last.id).collect();
                progress.next(id, partitions, &chain)
            }
            None => ChangeProgress::none(id, partitions),
        };
        let mut drained = PartitionSet::none(partitions);
        let mut rows = Vec::new();
        // Progress of a superseded change is not reported.
        self.moved.retain(|(moved_for, ..)| *moved_for == id);
        for (_, partition, stage) in self.moved.iter().copied() {
            is_news |= match stage {
                PartitionStage::Copied => progress.copied.insert(partition),
                PartitionStage::Released => progress.released.insert(partition),
                PartitionStage::Drained => {
                    drained.insert(partition);
                    false // It is told of all partitions at once.
                }
            };
        }
        let is_drained = drained.len() == usize::from(partitions.count());
        if is_drained && cx.snapshot().placement.owing().contains(&me) {
            let mut overruled = cx.snapshot().catalog.overruled();
            overruled.done(&me);
            rows.push((Subject::Overruled, Fact::Overruled(overruled)));
        }
        if is_news {
            rows.push((Subject::Progress(me), Fact::Progress(progress)));
        }
        if !rows.is_empty()
            && let Err(error) = cx.edit(rows, effects)
        {
            effects.push(MembershipEffect::Tell(format!(
                "cannot announce the progress of transfers: {error}"
            )));
        }
    }

    /// Drops the reports of finished transitions.
    fn forget_closed_reports(&mut self, cx: &MembershipContext) {
        let catalog = &cx.snapshot().catalog;
        self.reports.retain(|(bucket, transition, _)| {
            let known = catalog.bucket(&bucket.of(0)); // Shards report under the stored name.
            let open = known.and_then(Properties::open_transition);
            open.is_some_and(|open| open.id == *transition)
        });
    }

    /// Reports this node's progress with buckets whose N, R or W changed. A report is not an edit and overrides none. It is kept
    /// until the transition ends, because a member's rows may replace the rows that carried it.
    fn tell_reports(&self, cx: &mut MembershipContext, effects: &mut Vec<MembershipEffect>) {
        if self.reports.is_empty() {
            return;
        }
        let mut catalog = Catalog::clone(&cx.snapshot().catalog);
        let me = cx.me();
        let reports = self.reports.iter();
        let news = reports.filter(|(bucket, transition, report)| {
            catalog.report(bucket, *transition, me, *report)
        });
        let subjects: BTreeSet<Subject> = news
            .map(|(bucket, ..)| Subject::Bucket(bucket.of(0)))
            .collect();
        if !subjects.is_empty() {
            let subjects: Vec<Subject> = subjects.into_iter().collect();
            cx.adopt(catalog, effects);
            // Every node reports, so in a sparse overlay the reports gather until they are pulled.
            if !cx.is_sparse() {
                cx.tell_neighbours(&subjects, effects);
            }
        }
    }
}
