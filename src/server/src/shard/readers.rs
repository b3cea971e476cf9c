//! The threads that read the disk for one shard.
//!
//! Only one thread is being woken at a time, and it wakes the next if jobs are left when it starts. On a fast disk, one or two
//! threads therefore do all jobs of a turn. On a slow one, each job soon has its own.
//!
//! Invariant: while a job waits, a thread is on its way to it, unless the system refuses to start one.

use crate::runtime::store::Store;
use rejoin_core::limits::reads::READ_JOBS_MAX;
use rejoin_core::replica::disk::jobs::{FinishedJob, ReadJob};
use rejoin_system::supervisor::Supervisor;
use std::collections::VecDeque;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::thread::{self, Thread};
use std::time::{Duration, Instant};
use tokio::sync::mpsc;

/// A thread ends after this time without a job.
const IDLE_MAX: Duration = Duration::from_secs(5);

/// The shard's end of its threads. The machine bounds the jobs, and so the threads.
pub struct DiskReaders {
    pool: Arc<ReaderPool>,
    pub finished: mpsc::Receiver<FinishedJob>,
}

struct ReaderPool {
    state: Mutex<ReaderState>,
    finished: mpsc::Sender<FinishedJob>,
    supervisor: Supervisor,
}

#[derive(Default)]
struct ReaderState {
    /// Only jobs hold the store, so an idle thread keeps no database open.
    jobs: VecDeque<(ReadJob, Store)>,
    /// The last is woken first, so that the others can end.
    idle: Vec<Thread>,
    threads: usize,
    is_waking: bool,
}

impl DiskReaders {
    pub fn new(supervisor: Supervisor) -> Self {
        let (sender, finished) = mpsc::channel(READ_JOBS_MAX);
        Self {
            pool: Arc::new(ReaderPool {
                state: Mutex::default(),
                finished: sender,
                supervisor,
            }),
            finished,
        }
    }

    pub fn start(&self, jobs: Vec<ReadJob>, store: &Store) {
        let mut state = self.pool.lock();
        state
            .jobs
            .extend(jobs.into_iter().map(|job| (job, store.clone())));
        if !self.pool.wake_one(state) {
            drop(self.pool.run_jobs(self.pool.lock()));
        }
    }
}

impl ReaderPool {
    /// False if a thread is needed and cannot be started.
    fn wake_one(self: &Arc<Self>, mut state: MutexGuard<'_, ReaderState>) -> bool {
        if state.jobs.is_empty()
            || state.is_waking
            || (state.idle.is_empty() && state.threads >= READ_JOBS_MAX)
        {
            return true;
        }
        state.is_waking = true;
        let idle = state.idle.pop();
        state.threads += usize::from(idle.is_none());
        drop(state);
        if let Some(thread) = idle {
            thread.unpark();
            return true;
        }
        let pool = Arc::clone(self);
        let is_started = self
            .supervisor
            .thread("disk-reader", move || pool.serve())
            .is_ok();
        if !is_started {
            let mut state = self.lock();
            state.is_waking = false;
            state.threads -= 1;
        }
        is_started
    }

    fn serve(self: Arc<Self>) {
        let me = thread::current();
        let mut state = self.lock();
        loop {
            state.is_waking = false;
            state = self.run_jobs(state);
            state.idle.push(me.clone());
            let ends_at = Instant::now() + IDLE_MAX;
            while let Some(place) = state.idle.iter().rposition(|idle| idle.id() == me.id()) {
                let Some(left) = ends_at.checked_duration_since(Instant::now()) else {
                    state.idle.remove(place);
                    state.threads -= 1;
                    return;
                };
                drop(state);
                thread::park_timeout(left);
                state = self.lock();
            }
        }
    }

    fn run_jobs<'a>(
        self: &'a Arc<Self>,
        mut state: MutexGuard<'a, ReaderState>,
    ) -> MutexGuard<'a, ReaderState> {
        while let Some((job, store)) = state.jobs.pop_front() {
            self.wake_one(state);
            let finished = job.run(&store);
            drop(store);
            // The channel fits all jobs, and a stopped shard needs no answer.
            drop(self.finished.try_send(finished));
            state = self.lock();
        }
        state
    }

    fn lock(&self) -> MutexGuard<'_, ReaderState> {
        self.state.lock().unwrap_or_else(PoisonError::into_inner)
    }
}
