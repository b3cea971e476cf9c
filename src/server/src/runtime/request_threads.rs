//! The threads on which requests run. Each has its own runtime, with one shard and a share of the connections.
//!
//! A task never changes its thread. Tasks of one thread wake each other without a system call, and those of different threads in
//! batches (`wake_batches`; `docs/design.md#threads`).
//!
//! Invariant: nothing that has to notice a hung disk runs here, because a shard reads the disk on these threads. Signals, probes
//! and the watch on the disk stay on the runtime of the caller.

use super::wake_batches::Mailboxes;
use rejoin_system::supervisor::Supervisor;
use std::io;
use std::sync::{Arc, mpsc};
use std::time::Duration;
use tokio::runtime::Builder;
use tokio::sync::oneshot;

const NAME: &str = "requests";
/// How long blocked work may delay the end; on a hung disk it never returns.
const BLOCKED_TIMEOUT: Duration = Duration::from_millis(500);
/// Tokio's limit on the threads for blocking work, which the runtimes divide among them.
const BLOCKING_THREADS_MAX: usize = 512;

/// For each request thread, the supervisor that starts tasks on it. Never empty.
pub type RequestTasks = Arc<[Supervisor]>;

/// The running threads. Dropping this drops all of their tasks, and blocks until they are gone or `BLOCKED_TIMEOUT` has passed.
#[derive(Debug)]
pub struct RequestThreads {
    tasks: RequestTasks,
    /// Dropped to end the runtimes.
    running: Vec<oneshot::Sender<()>>,
    /// Closed when all have ended.
    ended: mpsc::Receiver<()>,
}

impl RequestThreads {
    /// Starts so many threads, and at least one.
    pub fn start(threads: usize, supervisor: &Supervisor) -> io::Result<Self> {
        let threads = threads.max(1);
        let mailboxes = Mailboxes::new(threads);
        let (ending, ended) = mpsc::sync_channel(0);
        let mut tasks = Vec::new();
        let mut running = Vec::new();
        for index in 0..threads {
            // It runs tasks in the order in which they woke, so each finds all that has arrived for it.
            let runtime = Builder::new_current_thread()
                .thread_name(NAME)
                .max_blocking_threads(BLOCKING_THREADS_MAX.div_ceil(threads))
                .enable_all()
                .build()?;
            let own = supervisor.starting_on(runtime.handle().clone());
            drop(own.late_service(format!("mail-{index}"), mailboxes.serve(index)));
            let (runs, stopped) = oneshot::channel();
            let mailboxes = mailboxes.clone();
            let ending = ending.clone();
            supervisor.thread(NAME, move || {
                mailboxes.enter(index);
                let _ = runtime.block_on(stopped);
                runtime.shutdown_timeout(BLOCKED_TIMEOUT);
                drop(ending);
            })?;
            tasks.push(own);
            running.push(runs);
        }
        Ok(Self {
            tasks: tasks.into(),
            running,
            ended,
        })
    }

    pub fn tasks(&self) -> &RequestTasks {
        &self.tasks
    }
}

impl Drop for RequestThreads {
    fn drop(&mut self) {
        self.running.clear();
        let _ = self.ended.recv_timeout(BLOCKED_TIMEOUT);
    }
}
