//! One part of a run: what its operations are, when each is due, and when it ends.
//!
//! Operations are numbered over all clients; client `c` of `n` makes those with the numbers `c`, `c + n`, and so on.
//!
//! Invariant: in an open loop the time at which an operation is due depends on no answer.

use std::sync::OnceLock;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;
use tokio::time::Instant;

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum PhaseKind {
    /// Writes every key.
    Fill,
    /// Gives the chosen percentage of the keys a second version.
    Siblings,
    Load,
}

#[derive(Debug, Clone, Copy)]
pub enum PhaseLength {
    Operations(u64),
    Time(Duration),
}

pub struct BenchPhase {
    pub kind: PhaseKind,
    pub start: Instant,
    length: PhaseLength,
    /// Operations per second; none in a closed loop.
    rate: Option<u32>,
    stopped_at: OnceLock<Instant>,
    completed: AtomicU64,
}

impl BenchPhase {
    /// Starts now.
    pub fn new(kind: PhaseKind, length: PhaseLength, rate: Option<u32>) -> Self {
        Self {
            kind,
            start: Instant::now(),
            length,
            rate,
            stopped_at: OnceLock::new(),
            completed: AtomicU64::new(0),
        }
    }

    pub fn is_open_loop(&self) -> bool {
        self.rate.is_some()
    }

    /// When an operation is to be sent; none if the phase ends before it.
    pub fn due(&self, number: u64, now: Instant) -> Option<Instant> {
        let due = self.scheduled(number).unwrap_or(now);
        let is_counted = !matches!(self.length, PhaseLength::Operations(count) if number >= count);
        let is_in_time = self.time_limit().is_none_or(|end| due < end);
        (is_counted && is_in_time).then_some(due)
    }

    /// From when on no further operation is due, if that is a matter of time.
    pub fn time_limit(&self) -> Option<Instant> {
        let planned = match self.length {
            PhaseLength::Time(time) => Some(self.start + time),
            PhaseLength::Operations(_) => None,
        };
        planned
            .into_iter()
            .chain(self.stopped_at.get().copied())
            .min()
    }

    fn scheduled(&self, number: u64) -> Option<Instant> {
        Some(self.start + Duration::from_secs(number) / self.rate?)
    }

    /// Ends the phase now. What was due before is still sent.
    pub fn stop(&self) {
        self.stopped_at.get_or_init(Instant::now);
    }

    pub fn count(&self, completed: usize) {
        self.completed
            .fetch_add(completed as u64, Ordering::Relaxed);
    }

    pub fn completed(&self) -> u64 {
        self.completed.load(Ordering::Relaxed)
    }

    /// How far it is, from 0 to 1.
    pub fn fraction(&self) -> f64 {
        let fraction = match self.length {
            PhaseLength::Operations(count) => self.completed() as f64 / count.max(1) as f64,
            PhaseLength::Time(time) => self.start.elapsed().div_duration_f64(time),
        };
        fraction.min(1.0)
    }
}
