//! The threads on which requests run: client connections, peer streams and shards, all as tasks of one runtime.
//!
//! A request passes from task to task several times on each node, and only a change of thread costs a wake-up
//! (`docs/design.md#threads`).
//!
//! Invariant: nothing that has to notice a hung disk runs here, because a shard reads the disk on these threads. Signals, probes
//! and the watch on the disk stay on the runtime of the caller.

use rejoin_system::supervisor::Supervisor;
use std::io;
use std::sync::mpsc;
use std::time::Duration;
use tokio::runtime::{Builder, Handle};
use tokio::sync::oneshot;

const NAME: &str = "requests";
/// How long blocked work may delay the end; on a hung disk it never returns.
const BLOCKED_TIMEOUT: Duration = Duration::from_millis(500);

/// A running runtime. Dropping it drops all of its tasks, and blocks until they are gone or `BLOCKED_TIMEOUT` has passed.
#[derive(Debug)]
pub struct RequestThreads {
    handle: Handle,
    /// Dropped to end the runtime.
    running: Option<oneshot::Sender<()>>,
    /// Closed when it has ended.
    ended: mpsc::Receiver<()>,
}

impl RequestThreads {
    /// Starts so many threads.
    pub fn start(threads: usize, supervisor: &Supervisor) -> io::Result<Self> {
        let mut builder = match threads {
            // It runs tasks in the order in which they woke, so each finds all that has arrived for it.
            0 | 1 => Builder::new_current_thread(),
            _ => Builder::new_multi_thread(),
        };
        builder.worker_threads(threads.max(1)).thread_name(NAME);
        let runtime = builder.enable_all().build()?;
        let handle = runtime.handle().clone();
        let (running, stopped) = oneshot::channel();
        let (ending, ended) = mpsc::sync_channel(0);
        supervisor.thread(NAME, move || {
            let _ = runtime.block_on(stopped);
            runtime.shutdown_timeout(BLOCKED_TIMEOUT);
            drop(ending);
        })?;
        Ok(Self {
            handle,
            running: Some(running),
            ended,
        })
    }

    pub fn handle(&self) -> &Handle {
        &self.handle
    }
}

impl Drop for RequestThreads {
    fn drop(&mut self) {
        self.running = None;
        let _ = self.ended.recv_timeout(BLOCKED_TIMEOUT);
    }
}
