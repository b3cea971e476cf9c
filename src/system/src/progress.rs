//! Measures the progress of blocking work that reports none, such as an engine that opens its database.
//!
//! Progress is bytes read or written. Where the system does not count those, it is the use of a processor.
//!
//! Invariant: the bytes of threads that are older than the meter never count, so neither do the log, probes and the meter itself.

use crate::platform::{self, usage::ThreadIo};
use crate::running_time::RunningTime;
use bytesize::ByteSize;
use rustix::time::{ClockId, clock_gettime};
use std::collections::{BTreeMap, BTreeSet};
use std::fmt::{self, Display, Formatter};
use std::time::{Duration, Instant};

/// How often to call [`ProgressMeter::poll`]. What a thread does between the last poll and its end is missed.
pub const POLL_INTERVAL: Duration = Duration::from_secs(1);
/// More processor time between two polls than the log and probes take.
const BUSY_CPU_MIN: Duration = Duration::from_millis(10);

/// More bytes between two polls than the messages to systemd, which newer threads send.
const WRITTEN_BYTES_MIN: u64 = 512;

/// Watches the threads that start after it.
#[derive(Debug)]
pub struct ProgressMeter {
    /// Empty if the system counts no bytes.
    older_threads: BTreeSet<u32>,
    /// The last counts of the others, including those that have ended.
    threads: BTreeMap<u32, ThreadIo>,
    cpu: Duration,
    time: RunningTime,
    advanced_at: Duration,
}

/// The work so far. Its times leave out any in which the process was paused.
#[derive(Debug, Clone, Copy)]
pub struct WorkProgress {
    /// The time since the work last advanced.
    pub stalled_for: Duration,
    elapsed: Duration,
    io: Option<ThreadIo>,
}

impl ProgressMeter {
    /// Call it before the thread that does the work exists, and poll on a thread that exists already.
    pub fn start() -> Self {
        Self::ignoring(platform::thread_io().into_keys().collect(), Instant::now())
    }

    /// Never waits for a disk.
    pub fn poll(&mut self) -> WorkProgress {
        let cpu = Duration::try_from(clock_gettime(ClockId::ProcessCPUTime)).unwrap_or_default();
        self.record(platform::thread_io(), cpu, Instant::now())
    }

    fn ignoring(older_threads: BTreeSet<u32>, now: Instant) -> Self {
        Self {
            older_threads,
            threads: BTreeMap::new(),
            cpu: Duration::ZERO,
            time: RunningTime::since(now, POLL_INTERVAL),
            advanced_at: Duration::ZERO,
        }
    }

    fn record(
        &mut self,
        mut threads: BTreeMap<u32, ThreadIo>,
        cpu: Duration,
        now: Instant,
    ) -> WorkProgress {
        let before = self.total();
        threads.retain(|id, _| !self.older_threads.contains(id));
        self.threads.extend(threads);
        let io = self.total();
        let elapsed = self.time.look(now);
        let has_advanced = match before.zip(io) {
            Some((before, io)) => {
                io.read_bytes != before.read_bytes
                    || io.written_bytes >= before.written_bytes + WRITTEN_BYTES_MIN
            }
            None => cpu >= self.cpu + BUSY_CPU_MIN,
        };
        if has_advanced {
            self.advanced_at = elapsed;
        }
        self.cpu = cpu;
        WorkProgress {
            stalled_for: elapsed.saturating_sub(self.advanced_at),
            elapsed,
            io,
        }
    }

    fn total(&self) -> Option<ThreadIo> {
        (!self.older_threads.is_empty()).then(|| ThreadIo {
            read_bytes: self.threads.values().map(|io| io.read_bytes).sum(),
            written_bytes: self.threads.values().map(|io| io.written_bytes).sum(),
        })
    }
}

impl Display for WorkProgress {
    fn fmt(&self, f: &mut Formatter<'_>) -> fmt::Result {
        write!(f, "{} s so far", self.elapsed.as_secs())?;
        if let Some(io) = self.io {
            let size = |bytes| ByteSize(bytes).display().iec();
            write!(
                f,
                ", {} read, {} written",
                size(io.read_bytes),
                size(io.written_bytes)
            )?;
        }
        if !self.stalled_for.is_zero() {
            write!(f, ", no progress for {} s", self.stalled_for.as_secs())?;
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_the_bytes_of_newer_threads_are_progress() {
        let start = Instant::now();
        let mut meter = ProgressMeter::ignoring([1].into(), start);
        for (second, thread, read_bytes, written_bytes, expected) in [
            (1, 2, 10, 0, "1 s so far, 10 B read, 0 B written"),
            (
                2,
                1,
                50,
                50,
                "2 s so far, 10 B read, 0 B written, no progress for 1 s",
            ),
            (3, 3, 0, 700, "3 s so far, 10 B read, 700 B written"),
            // The process was paused.
            (
                900,
                3,
                0,
                815,
                "4 s so far, 10 B read, 815 B written, no progress for 1 s",
            ),
        ] {
            let time = Duration::from_secs(second);
            let threads = [(
                thread,
                ThreadIo {
                    read_bytes,
                    written_bytes,
                },
            )];
            let progress = meter.record(threads.into(), time, start + time);
            assert_eq!(progress.to_string(), expected);
        }
    }

    #[test]
    fn without_byte_counts_a_busy_processor_is_progress() {
        let start = Instant::now();
        let mut meter = ProgressMeter::ignoring(BTreeSet::new(), start);
        for (second, cpu_ms, stalled) in [(1, 500, 0), (2, 506, 1), (3, 512, 2), (4, 600, 0)] {
            let now = start + Duration::from_secs(second);
            let progress = meter.record(BTreeMap::new(), Duration::from_millis(cpu_ms), now);
            assert_eq!(progress.stalled_for, Duration::from_secs(stalled));
        }
    }
}
