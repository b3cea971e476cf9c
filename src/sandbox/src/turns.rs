//! Lets long jobs on several threads share one core, round robin.
//!
//! The clock decides only when a job runs, never what it finds (law 15).
//!
//! Invariant: one job runs at a time, and for at most one slice and one guest call while others wait.

use std::collections::VecDeque;
use std::sync::{Condvar, Mutex, MutexGuard, PoisonError};
use std::thread::{self, ThreadId};
use std::time::{Duration, Instant};

const SLICE: Duration = Duration::from_millis(50);

/// The run queue.
#[derive(Default)]
pub(crate) struct Turns {
    /// No guest runs while it is held.
    state: Mutex<State>,
    changed: Condvar,
}

#[derive(Default)]
struct State {
    /// The first one runs.
    threads: VecDeque<ThreadId>,
    slice_ends: Option<Instant>,
}

impl Turns {
    /// Runs a job in turns with the others. It calls `pass` between its steps, and must not call `share` again.
    pub fn share<T>(&self, job: impl FnOnce() -> T) -> T {
        struct Leave<'a>(&'a Turns);
        impl Drop for Leave<'_> {
            fn drop(&mut self) {
                self.0.lock().threads.pop_front();
                self.0.changed.notify_all();
            }
        }
        let mut state = self.lock();
        state.threads.push_back(thread::current().id());
        self.wait(state);
        let _leave = Leave(self);
        job()
    }

    /// Lets the other jobs run if this thread's slice is over.
    pub fn pass(&self) {
        let mut state = self.lock();
        if state.threads.len() > 1
            && state.threads[0] == thread::current().id()
            && state.slice_ends <= Some(Instant::now())
        {
            state.threads.rotate_left(1);
            self.changed.notify_all();
            self.wait(state);
        }
    }

    fn wait(&self, state: MutexGuard<'_, State>) {
        let waited = self
            .changed
            .wait_while(state, |state| state.threads[0] != thread::current().id());
        waited.unwrap_or_else(PoisonError::into_inner).slice_ends = Some(Instant::now() + SLICE);
    }

    fn lock(&self) -> MutexGuard<'_, State> {
        self.state.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::sync::atomic::{AtomicBool, AtomicU64, Ordering::SeqCst};

    #[test]
    fn a_short_job_ends_while_an_endless_one_waits() {
        let (turns, steps, is_done) = (Turns::default(), AtomicU64::new(0), AtomicBool::new(false));
        let endless = || {
            while !is_done.load(SeqCst) {
                steps.fetch_add(1, SeqCst);
                turns.pass();
            }
        };
        let steps_beside = thread::scope(|scope| {
            scope.spawn(|| turns.share(endless));
            while steps.load(SeqCst) == 0 {
                thread::yield_now();
            }
            turns.share(|| {
                let before = steps.load(SeqCst);
                thread::sleep(2 * SLICE);
                is_done.store(true, SeqCst);
                steps.load(SeqCst) - before
            })
        });
        assert_eq!(steps_beside, 0);
    }
}
