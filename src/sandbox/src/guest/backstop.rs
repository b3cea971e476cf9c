//! Ends a call that takes too long although it has fuel left.
//!
//! A request waits by the wall clock. A check must come to the same result on an idle node and on a busy one (invariant 15), so
//! it counts only the time for which its thread has run.
//!
//! Invariant: a call gets its whole limit on its own clock, and about two ticks more at most.

use crate::engine::TICK_MS;
use rustix::time::{ClockId, clock_gettime};
use std::time::{Duration, Instant};
use wasmtime::{Store, UpdateDeadline};

/// The time that counts against the limit of a call.
#[derive(Debug, Clone, Copy)]
pub(crate) enum CallClock {
    Wall,
    /// The CPU time of the calling thread. A guest cannot block, so this time always advances.
    Cpu,
}

/// The clock of one call. It is read only on the thread that runs the call.
#[derive(Clone, Copy)]
pub(super) enum Backstop {
    Wall(Instant),
    Cpu(Duration),
}

impl Backstop {
    pub fn start<T>(store: &mut Store<T>, clock: CallClock, limit_ms: u64) -> Self {
        store.set_epoch_deadline(ticks(limit_ms));
        match clock {
            CallClock::Wall => Self::Wall(Instant::now()),
            CallClock::Cpu => {
                let backstop = Self::Cpu(thread_cpu_time());
                store.epoch_deadline_callback(move |_| {
                    let spent_ms = backstop.spent().as_millis() as u64;
                    Ok(match limit_ms.saturating_sub(spent_ms) {
                        0 => UpdateDeadline::Interrupt,
                        left_ms => UpdateDeadline::Continue(ticks(left_ms)),
                    })
                });
                backstop
            }
        }
    }

    pub fn spent(self) -> Duration {
        match self {
            Self::Wall(started) => started.elapsed(),
            Self::Cpu(started) => thread_cpu_time().saturating_sub(started),
        }
    }
}

/// One more, because the current tick is partly over.
fn ticks(duration_ms: u64) -> u64 {
    duration_ms.div_ceil(TICK_MS) + 1
}

fn thread_cpu_time() -> Duration {
    Duration::try_from(clock_gettime(ClockId::ThreadCPUTime)).unwrap_or_default()
}
