//! Failure reports in a sparse overlay: a node watches its neighbours, and passes on what the others report of theirs.
//!
//! A report only draws attention to a node. Giving a node up takes the first-hand opinions of a majority (`opinions`), because
//! the neighbours of a healthy node may all be on the small side of a cut.
//!
//! Invariant: a report is passed on once, and expires unless its observer repeats it.

use super::gossip::FailureReport;
use super::opinions::Suspicion;
use crate::limits::gossip::{
    NEIGHBOUR_SILENCE_MS, REPORT_INTERVAL_MS, REPORT_LIFE_MS, REPORT_SUSPECTS_MAX,
};
use crate::names::{Millis, NodeId, Now};
use std::collections::{BTreeMap, BTreeSet};

/// Unanswered rounds, and each observer's latest report.
#[derive(Debug, Default)]
pub struct NeighbourWatch {
    /// When each silent node was first asked.
    unanswered: BTreeMap<NodeId, Millis>,
    reports: BTreeMap<NodeId, KeptReport>,
    /// Counts the reports that were kept.
    sequence: u64,
}

#[derive(Debug)]
struct KeptReport {
    report: FailureReport,
    kept_at: Millis,
    sequence: u64,
}

impl NeighbourWatch {
    pub fn on_asked(&mut self, node: &NodeId, now: Millis) {
        self.unanswered.entry(node.clone()).or_insert(now);
    }

    pub fn on_contact(&mut self, node: &NodeId) {
        self.unanswered.remove(node);
    }

    pub fn clear(&mut self) {
        self.unanswered.clear();
        self.reports.clear();
    }

    pub fn on_standstill(&mut self, late_ms: u64, now: Millis) {
        for since in self.unanswered.values_mut() {
            *since = since.after(late_ms).min(now);
        }
    }

    /// For how long a node has owed an answer.
    pub fn silent_ms(&self, node: &NodeId, now: Millis) -> Option<u64> {
        self.unanswered.get(node).map(|since| now.since(*since))
    }

    /// Forgets what is outdated, and renews this node's report if it has changed or is due.
    pub fn on_round(
        &mut self,
        me: &NodeId,
        now: Now,
        neighbours: &[NodeId],
        leavers: &BTreeSet<NodeId>,
    ) {
        let at = now.monotonic;
        self.unanswered
            .retain(|node, _| neighbours.contains(node) || leavers.contains(node));
        self.reports
            .retain(|_, kept| kept.age_ms(at) < REPORT_LIFE_MS);
        let suspects: Vec<Suspicion> = self
            .unanswered
            .iter()
            .map(|(node, since)| (node.clone(), at.since(*since)))
            .filter(|(node, silent_ms)| {
                *silent_ms >= NEIGHBOUR_SILENCE_MS && neighbours.contains(node)
            })
            .take(REPORT_SUSPECTS_MAX)
            .collect();
        let last = self.reports.get(me);
        let reported = last.iter().flat_map(|last| &last.report.suspects);
        let is_changed = reported
            .map(|(node, _)| node)
            .ne(suspects.iter().map(|(node, _)| node));
        let is_due = last.is_some_and(|last| last.age_ms(at) >= REPORT_INTERVAL_MS);
        if is_changed || (is_due && !suspects.is_empty()) {
            let stamp = last
                .map_or(0, |last| last.report.stamp.saturating_add(1))
                .max(now.wall_ms);
            self.keep(
                FailureReport {
                    observer: me.clone(),
                    stamp,
                    age_ms: 0,
                    suspects,
                },
                at,
            );
        }
    }

    /// Keeps a report, unless it has expired or a later one is known.
    pub fn keep(&mut self, report: FailureReport, now: Millis) {
        let known = self.reports.get(&report.observer);
        if report.age_ms < REPORT_LIFE_MS
            && known.is_none_or(|known| known.report.stamp < report.stamp)
        {
            self.sequence += 1;
            self.reports.insert(
                report.observer.clone(),
                KeptReport {
                    report,
                    kept_at: now,
                    sequence: self.sequence,
                },
            );
        }
    }

    pub fn sequence(&self) -> u64 {
        self.sequence
    }

    /// The reports that were kept after `sequence` had this value.
    pub fn reports_after(&self, sequence: u64, now: Millis) -> Vec<FailureReport> {
        if sequence == self.sequence {
            return Vec::new();
        }
        self.reports
            .values()
            .filter(|kept| kept.sequence > sequence)
            .map(|kept| FailureReport {
                age_ms: kept.age_ms(now),
                ..kept.report.clone()
            })
            .collect()
    }

    /// Each reported node, with its observer and the milliseconds without contact.
    pub fn reported(&self, now: Millis) -> impl Iterator<Item = (&NodeId, &NodeId, u64)> {
        self.reports.iter().flat_map(move |(observer, kept)| {
            kept.report.suspects.iter().map(move |(node, silent_ms)| {
                (node, observer, silent_ms.saturating_add(kept.age_ms(now)))
            })
        })
    }
}

impl KeptReport {
    fn age_ms(&self, now: Millis) -> u64 {
        self.report.age_ms + now.since(self.kept_at)
    }
}
