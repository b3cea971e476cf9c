//! Groups a shard's reads into jobs for the shell, and decides how many run at once.
//!
//! Invariant: reads of single keys go first, and bulk reads never take more than half of the jobs.

use super::window::{DiskRead, Stretch};
use crate::limits::SLICE_BYTES;
use crate::limits::reads::{READ_JOB_BYTES, READS_PER_JOB};
use crate::names::Millis;
use crate::replica::storage::{Storage, StorageError};
use std::collections::BTreeMap;

/// Names a read, and the window that holds its result.
pub type WindowId = u64;

/// Reads that run one after the other, away from the shard.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ReadJob {
    is_bulk: bool,
    reads: Vec<(WindowId, DiskRead)>,
}

/// The results of a [`ReadJob`].
#[derive(Debug, Clone)]
pub struct FinishedJob {
    is_bulk: bool,
    bytes: usize,
    /// None for a read that was left out, because those before it were large.
    pub(super) found: Vec<(WindowId, Option<Result<Stretch, StorageError>>)>,
}

impl FinishedJob {
    /// Whether the disk has failed a read. A damaged item says nothing of the rest of the disk.
    pub fn has_failed(&self) -> bool {
        let mut found = self.found.iter();
        found.any(|(_, found)| matches!(found, Some(Err(StorageError::Failed(_)))))
    }
}

impl ReadJob {
    /// Waits for the disk.
    pub fn run(self, storage: &dyn Storage) -> FinishedJob {
        let mut bytes = 0;
        let run = |(id, read): (WindowId, DiskRead)| {
            (
                id,
                (bytes < SLICE_BYTES)
                    .then(|| read.run(storage).inspect(|found| bytes += found.bytes())),
            )
        };
        let found = self.reads.into_iter().map(run).collect();
        FinishedJob {
            is_bulk: self.is_bulk,
            bytes,
            found,
        }
    }
}

/// The reads of one shard that have not ended.
#[derive(Debug, Default)]
pub struct JobQueue {
    /// For single keys, and for bulk reads.
    lanes: [JobLane; 2],
    jobs_max: usize,
    /// The latest scan took less than half a millisecond for each partition.
    pub scans_quickly: bool,
    /// When a job last ended.
    pub finished_at: Millis,
}

#[derive(Debug, Default)]
struct JobLane {
    /// Each with the number of the probe that asked for it. Only reads of one probe share a job.
    waiting: BTreeMap<WindowId, (u64, DiskRead)>,
    /// When each began, and the partitions that it scans; by the id of its first read.
    running: BTreeMap<WindowId, (Millis, usize)>,
    /// Follows larger results at once, and smaller ones slowly.
    expected_bytes: usize,
}

impl JobQueue {
    pub fn new(jobs_max: usize) -> Self {
        let lane = || JobLane {
            expected_bytes: SLICE_BYTES,
            ..JobLane::default()
        };
        Self {
            lanes: [lane(), lane()],
            jobs_max,
            scans_quickly: false,
            finished_at: Millis(0),
        }
    }

    pub fn push(&mut self, id: WindowId, read: DiskRead, probe: u64, is_bulk: bool) {
        self.lanes[usize::from(is_bulk)]
            .waiting
            .insert(id, (probe, read));
    }

    pub fn cancel(&mut self, id: WindowId) {
        for lane in &mut self.lanes {
            lane.waiting.remove(&id);
        }
    }

    pub fn running(&self) -> usize {
        self.lanes.iter().map(|lane| lane.running.len()).sum()
    }

    /// When the oldest running job began.
    pub fn running_since(&self) -> Option<Millis> {
        self.lanes
            .iter()
            .filter_map(|lane| Some(lane.running.values().next()?.0))
            .min()
    }

    /// The same for the jobs that read single keys, or scan for a client. Others may be long even on a good disk.
    pub fn short_running_since(&self) -> Option<Millis> {
        let [keys, bulk] = &self.lanes;
        let scan = bulk.running.values().find(|(_, parts)| *parts > 0);
        let oldest = keys.running.values().next().into_iter().chain(scan);
        oldest.map(|(since, _)| *since).min()
    }

    /// The last job is kept for bulk reads, so that clients cannot starve repair.
    pub fn next_job(&mut self, now: Millis) -> Option<ReadJob> {
        if self.running() >= self.jobs_max {
            return None;
        }
        let [keys, bulk] = &mut self.lanes;
        keys.next_job(self.jobs_max - 1, false, now)
            .or_else(|| bulk.next_job(self.jobs_max / 2, true, now))
    }

    pub fn on_finished(&mut self, job: &FinishedJob, now: Millis) {
        self.finished_at = now;
        let lane = &mut self.lanes[usize::from(job.is_bulk)];
        if let Some((since, partitions @ 1..)) = job
            .found
            .first()
            .and_then(|(id, _)| lane.running.remove(id))
        {
            self.scans_quickly = 2 * now.since(since) < partitions as u64;
        }
        lane.expected_bytes = job.bytes.max(lane.expected_bytes / 8 * 7);
    }
}

impl JobLane {
    fn next_job(&mut self, jobs_max: usize, is_bulk: bool, now: Millis) -> Option<ReadJob> {
        let (&id, &(probe, ref first)) = self.waiting.first_key_value()?;
        if self.running.len() >= jobs_max
            || self.running.len() * self.expected_bytes >= READ_JOB_BYTES
        {
            return None;
        }
        let (partitions, reads_max) = match first {
            DiskRead::Span(span) => (span.partitions(), 1),
            DiskRead::Feed(_) => (0, 1),
            _ => (0, READS_PER_JOB),
        };
        self.running.insert(id, (now, partitions));
        let next = || {
            self.waiting
                .first_entry()
                .filter(|first| first.get().0 == probe)
                .map(|first| first.remove_entry())
        };
        let reads = std::iter::from_fn(next)
            .take(reads_max)
            .map(|(id, (_, read))| (id, read))
            .collect();
        Some(ReadJob { is_bulk, reads })
    }
}
