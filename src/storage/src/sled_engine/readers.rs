//! Runs reads on other threads, so that their caller can stop waiting for one that waits for a sync.
//!
//! sled evicts pages that are not synced yet, and waits for their sync before it reads them back (`Log::read`). A page holds many
//! keys, and sled moves pages by itself, so nobody outside can tell which read will wait.
//!
//! Invariant: a caller waits at most `SYNC_READ_WAIT_MS`, and at most `STALLED_READS_MAX` abandoned reads hold a thread.

use rejoin_core::limits::{STALLED_READ_WAIT_MS, STALLED_READS_MAX, SYNC_READ_WAIT_MS};
use rejoin_core::replica::storage::StorageError;
use rejoin_system::supervisor::Supervisor;
use std::sync::mpsc::{SyncSender, sync_channel};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError, Weak};
use std::time::Duration;

type Job = Box<dyn FnOnce() + Send>;

/// The reading threads: one for each caller that has read at the same time as another, and those that were abandoned.
#[derive(Debug, Default)]
pub struct Readers {
    threads: Mutex<Threads>,
}

#[derive(Debug, Default)]
struct Threads {
    idle: Vec<Reader>,
    abandoned: Vec<Weak<()>>,
}

/// A thread that ends after its current job once this is dropped.
#[derive(Debug)]
struct Reader {
    jobs: SyncSender<Job>,
    is_alive: Weak<()>,
}

impl Readers {
    /// The result of `read`, or an error if it takes too long. It then runs on, and its result is dropped.
    pub fn run<T: Send + 'static>(
        &self,
        read: impl FnOnce() -> Result<T, StorageError> + Send + 'static,
    ) -> Result<T, StorageError> {
        let (idle, stalled) = {
            let mut threads = self.lock();
            threads.abandoned.retain(|thread| thread.strong_count() > 0);
            if threads.abandoned.len() >= STALLED_READS_MAX {
                return Err(slow_sync());
            }
            (threads.idle.pop(), !threads.abandoned.is_empty())
        };
        let reader = idle.map_or_else(Reader::start, Ok)?;
        let (reply, result) = sync_channel(1);
        // If the thread is gone, the job is dropped and the wait below ends at once.
        drop(reader.jobs.send(Box::new(move || drop(reply.send(read())))));
        let wait_ms = if stalled {
            STALLED_READ_WAIT_MS
        } else {
            SYNC_READ_WAIT_MS
        };
        let Ok(result) = result.recv_timeout(Duration::from_millis(wait_ms)) else {
            if !stalled {
                tracing::warn!(
                    "a disk sync is slow; reads that depend on it will fail until it finishes"
                );
            }
            self.lock().abandoned.push(reader.is_alive);
            return Err(slow_sync());
        };
        self.lock().idle.push(reader);
        result
    }

    fn lock(&self) -> MutexGuard<'_, Threads> {
        self.threads.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl Reader {
    fn start() -> Result<Self, StorageError> {
        let (jobs, queue) = sync_channel::<Job>(1);
        let alive = Arc::new(());
        let is_alive = Arc::downgrade(&alive);
        // A panic of sled halts the engine within the job, and that ends the node.
        Supervisor::of_library()
            .thread("sled-reader", move || {
                queue.into_iter().for_each(|job| job());
                drop(alive);
            })
            .map_err(|error| {
                StorageError::Failed(format!("cannot start a thread to read: {error}"))
            })?;
        Ok(Self { jobs, is_alive })
    }
}

fn slow_sync() -> StorageError {
    StorageError::Failed("the read waits for a slow sync of this node's disk; retry".to_owned())
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::sync::RwLock;

    #[test]
    fn blocked_reads_are_abandoned_up_to_the_limit_and_reads_work_again_afterwards() {
        let readers = Readers::default();
        let disk = Arc::new(RwLock::new(()));
        let sync = disk.write().expect("a new lock");
        for _ in 0..STALLED_READS_MAX + 3 {
            let disk = Arc::clone(&disk);
            let read = readers.run(move || Ok(disk.read().is_ok()));
            assert_eq!(read, Err(slow_sync()));
        }
        assert_eq!(readers.lock().abandoned.len(), STALLED_READS_MAX);
        drop(sync);
        while readers.run(|| Ok(7)) != Ok(7) {
            std::thread::yield_now();
        }
    }
}
