//! Finds the merge logs that earlier processes left, and sweeps those with expired entries (`replica::merge_expiry`).
//!
//! Asks no other node and only deletes, so neither an absent member nor a nearly full disk holds it up.
//!
//! Invariant: one turn reads at most one slice.

use super::turn::TurnOutcome;
use crate::limits::versions::{MERGE_EXPIRY_POLL_MS, MERGE_EXPIRY_RETRY_MS};
use crate::machine::context::ShardContext;
use crate::names::Millis;
use crate::repair::admission::WorkKind;
use crate::replica::disk::waiter::DiskWaiter;
use crate::replica::layout::{after_partition, behind, retained_of_bucket};
use crate::replica::merge_ages::LogSection;
use bytes::Bytes;

const WAITER: DiskWaiter = DiskWaiter::MergeLogs;

/// The expiry of one shard's merge logs.
#[derive(Debug, Default)]
pub struct MergeLogGc {
    search: SectionSearch,
    /// The last is swept first.
    due: Vec<LogSection>,
    /// Where its sweep continues; none if that has not begun.
    cursor: Option<Bytes>,
    next_poll: Millis,
}

/// The one pass of a process over the stored sections.
#[derive(Debug, Default)]
enum SectionSearch {
    #[default]
    NotBegun,
    At(Bytes),
    /// The next poll tries again.
    FailedAt(Bytes),
    Done,
}

impl MergeLogGc {
    pub fn next_deadline(&self, cx: &ShardContext) -> Option<Millis> {
        let has_failed = matches!(self.search, SectionSearch::FailedAt(_));
        (has_failed || !cx.store.merge_ages().is_empty()).then_some(self.next_poll)
    }

    /// A time before which the section has no entry, if one is known.
    pub fn oldest_ms(&self, cx: &ShardContext, section: &LogSection) -> Option<u64> {
        let ages = cx.store.merge_ages();
        let is_known = matches!(self.search, SectionSearch::Done) || ages.is_restored(section);
        let is_sweeping = self.cursor.is_some() && self.due.last() == Some(section);
        ages.oldest_ms(section).filter(|_| is_known && !is_sweeping)
    }

    pub fn turn(&mut self, cx: &mut ShardContext) -> TurnOutcome {
        let now = cx.now.monotonic;
        if now >= self.next_poll {
            self.next_poll = now.after(MERGE_EXPIRY_POLL_MS);
            if self.due.is_empty() {
                self.due = cx.store.due_log_sections();
            }
            if let SectionSearch::FailedAt(from) = &self.search {
                self.search = SectionSearch::At(from.clone());
            }
        }
        match &self.search {
            _ if !cx.view.knows_buckets() => TurnOutcome::Idle,
            // Most stores have no merge log, and one read that says so needs no permit.
            SectionSearch::NotBegun => self.search_from(cx, Bytes::new()),
            SectionSearch::At(from) => {
                let from = from.clone();
                if !cx.permit_reading(WorkKind::Journals, &WAITER) {
                    return TurnOutcome::Throttled;
                }
                self.search_from(cx, from)
            }
            SectionSearch::FailedAt(_) | SectionSearch::Done => self.sweep(cx),
        }
    }

    fn search_from(&mut self, cx: &mut ShardContext, from: Bytes) -> TurnOutcome {
        if !cx.is_loaded(&WAITER, || cx.store.next_log_section(&from)) {
            return TurnOutcome::Idle;
        }
        self.search = match cx.store.next_log_section(&from) {
            Ok(None) => SectionSearch::Done,
            Ok(Some((place, None))) => SectionSearch::At(behind(&place)),
            Ok(Some((_, Some(found)))) if !cx.view.holds(found.partition) => {
                SectionSearch::At(after_partition(&found))
            }
            Ok(Some((_, Some(found)))) => {
                let section = (found.partition, found.bucket);
                if !cx.store.merge_ages().is_restored(&section) {
                    cx.store.merge_ages_mut().note(section, 0);
                }
                SectionSearch::At(found.range.end)
            }
            Err(_) => {
                self.next_poll = cx.now.monotonic.after(MERGE_EXPIRY_RETRY_MS);
                SectionSearch::FailedAt(from)
            }
        };
        match self.search {
            SectionSearch::At(_) => TurnOutcome::Progressed,
            _ => TurnOutcome::of(self.due.len()),
        }
    }

    fn sweep(&mut self, cx: &mut ShardContext) -> TurnOutcome {
        let Some(section) = self.due.last().cloned() else {
            return TurnOutcome::Idle;
        };
        if !cx.permit_reading(WorkKind::Journals, &WAITER) {
            return TurnOutcome::Throttled;
        }
        let whole = retained_of_bucket(section.0, &section.1);
        let range = self.cursor.clone().unwrap_or(whole.start)..whole.end;
        if !cx.is_loaded(&WAITER, || {
            cx.store.probe_merge_expiry(&section, range.clone())
        }) {
            return TurnOutcome::Idle;
        }
        if self.cursor.take().is_none() {
            cx.store.merge_ages_mut().begin_sweep(&section);
        }
        match cx.store.expire_merges(&section, range) {
            Ok((keys, next)) => {
                cx.rate.charge(keys.saturating_sub(1) as u64);
                self.cursor = next;
            }
            Err(_) => {
                cx.store.merge_ages_mut().note(section, 0);
                self.next_poll = cx.now.monotonic.after(MERGE_EXPIRY_RETRY_MS);
            }
        }
        if self.cursor.is_none() {
            self.due.pop();
        }
        TurnOutcome::Progressed
    }
}
