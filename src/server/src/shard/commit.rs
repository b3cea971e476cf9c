//! Group commit: one sync of the disk for all acknowledgements that wait for one (Dynamo 5, durable writes).
//!
//! Runs on its own thread, because a sync blocks. Messages submitted during a sync wait for the next one. Under load the
//! thread also lingers between two syncs, so that each covers more writes; a lone writer never waits for that.
//!
//! Invariant: a message is released only after a sync that began after it was submitted (law 8). After a sync that failed, or
//! never returned, nothing is released any more, and the node stops: a retry could report success for data that is not on the
//! disk.

use crate::peers::links::Peers;
use crate::runtime::failure::NodeFailure;
use crate::runtime::inbox::{Inbox, Input};
use crate::telemetry::metrics::histogram::SharedHistogram;
use futures_util::future::{BoxFuture, ready};
use rejoin_core::machine::message::Message;
use rejoin_core::names::NodeId;
use rejoin_core::replica::storage::{Storage, StorageError};
use rejoin_system::supervisor::{Supervisor, breakable};
use std::sync::atomic::{AtomicU64, Ordering::Relaxed};
use std::sync::{Arc, Mutex, PoisonError};
use std::thread::JoinHandle;
use std::time::{Duration, Instant};
use tokio::sync::{Notify, watch};

/// A sync that covers so many writes shows that there are several writers.
const LINGER_RELEASES_MIN: usize = 2;
const LINGER_MAX: Duration = Duration::from_millis(2);

/// A message that waits for the disk.
pub struct Release {
    pub to: NodeId,
    pub message: Message,
    /// The inbox of the shard that has asked, for messages addressed to this node.
    pub inbox: Inbox,
}

/// The committing thread.
pub struct Committer {
    committing: Committing,
    thread: Option<JoinHandle<()>>,
}

/// A disk to sync; on a dedicated thread each call blocks, and its future is ready at once.
pub trait Disk: Send {
    fn sync(&mut self) -> BoxFuture<'static, Result<(), StorageError>>;

    /// Lets further writes arrive, after a sync that released so many messages.
    fn linger(&mut self, released: usize) -> BoxFuture<'static, ()>;
}

/// The node's storage, and how long its syncs take.
struct TimedDisk<S> {
    storage: S,
    durations: Arc<SharedHistogram>,
    last_sync: Duration,
}

impl<S: Storage + Send> Disk for TimedDisk<S> {
    fn sync(&mut self) -> BoxFuture<'static, Result<(), StorageError>> {
        let begun = Instant::now();
        let synced = self.storage.sync();
        self.last_sync = begun.elapsed();
        self.durations.observe(self.last_sync.as_micros() as u64);
        Box::pin(ready(synced))
    }

    fn linger(&mut self, released: usize) -> BoxFuture<'static, ()> {
        std::thread::sleep(linger_time(released, self.last_sync));
        Box::pin(ready(()))
    }
}

/// No longer than a sync takes, so that lingering at most doubles the wait for the disk.
fn linger_time(released: usize, last_sync: Duration) -> Duration {
    match released >= LINGER_RELEASES_MIN {
        true => last_sync.min(LINGER_MAX),
        false => Duration::ZERO,
    }
}

/// Hands messages to the committing thread.
#[derive(Clone, Default)]
pub struct Committing {
    queue: Arc<Queue>,
}

#[derive(Default)]
struct Queue {
    /// Held to add or to take, never while syncing. Bounded by the requests and peer queues that feed it.
    waiting: Mutex<Waiting>,
    changed: Notify,
    last_sync_ms: AtomicU64,
}

#[derive(Default)]
struct Waiting {
    releases: Vec<Release>,
    stopping: bool,
    /// A sync is wanted, whether or not anything waits for it.
    is_due: bool,
    /// A sync has failed: nothing is released any more.
    has_failed: bool,
    /// Syncs that have begun.
    syncs: u64,
    /// The last of them is under way.
    is_syncing: bool,
}

impl Committer {
    /// Starts the thread. `failed` is told of a sync that failed; `durations` gets the microseconds of each sync.
    pub fn start<S: Storage + Send + 'static>(
        storage: S,
        peers: Arc<Peers>,
        failed: watch::Sender<Option<NodeFailure>>,
        durations: Arc<SharedHistogram>,
        supervisor: &Supervisor,
    ) -> std::io::Result<Self> {
        let runtime = tokio::runtime::Builder::new_current_thread()
            .enable_time()
            .build()?;
        let committing = Committing::default();
        let own = committing.clone();
        let disk = TimedDisk {
            storage,
            durations,
            last_sync: Duration::ZERO,
        };
        // The thread returns by itself after it has reported a failed sync.
        let thread = supervisor.thread("commit", move || {
            let serving = own.serve(disk, peers, failed);
            runtime.block_on(breakable("commit".to_owned(), serving));
        })?;
        Ok(Self {
            committing,
            thread: Some(thread),
        })
    }

    pub fn handle(&self) -> Committing {
        self.committing.clone()
    }

    /// Syncs what waits, then ends the thread.
    pub fn stop(&mut self) {
        self.committing.stop();
        if let Some(thread) = self.thread.take() {
            let _ = thread.join(); // The supervisor has reported any panic.
        }
    }
}

impl Committing {
    /// Syncs and releases submitted messages until told to stop, or until a sync fails.
    pub async fn serve(
        self,
        mut disk: impl Disk,
        peers: Arc<Peers>,
        failed: watch::Sender<Option<NodeFailure>>,
    ) {
        while let Some(releases) = self.queue.take().await {
            let start = tokio::time::Instant::now();
            if let Err(error) = disk.sync().await {
                tracing::error!(%error, "cannot sync the disk; no more writes will be acknowledged");
                self.queue.has_failed();
                NodeFailure::of(error).tell(&failed);
                return;
            }
            self.queue
                .last_sync_ms
                .store(start.elapsed().as_millis() as u64, Relaxed);
            self.queue.synced();
            let released = releases.len();
            for release in releases {
                deliver(release, &peers).await;
            }
            disk.linger(released).await;
        }
        if let Err(error) = disk.sync().await {
            tracing::error!(%error, "the last sync failed");
            NodeFailure::of(error).tell(&failed);
        }
    }

    /// Makes `serve` end once no message waits.
    pub fn stop(&self) {
        self.queue.lock().stopping = true;
        self.queue.changed.notify_one();
    }

    /// Releases the messages after the next sync.
    pub fn after_sync(&self, releases: impl IntoIterator<Item = Release>) {
        let mut waiting = self.queue.lock();
        if waiting.has_failed {
            return; // The requests that wait for these messages time out.
        }
        waiting.releases.extend(releases);
        self.queue.changed.notify_one();
    }

    /// Syncs applied writes although no message waits: later there may be no disk space for it.
    pub fn sync_soon(&self) {
        self.queue.lock().is_due = true;
        self.queue.changed.notify_one();
    }

    /// How long the latest sync took.
    pub fn last_sync_ms(&self) -> u64 {
        self.queue.last_sync_ms.load(Relaxed)
    }

    /// The sync that is under way, by its number.
    pub fn sync_under_way(&self) -> Option<u64> {
        let waiting = self.queue.lock();
        waiting.is_syncing.then_some(waiting.syncs)
    }
}

impl Queue {
    fn lock(&self) -> std::sync::MutexGuard<'_, Waiting> {
        self.waiting.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// All waiting messages; `None` when the thread has to end.
    async fn take(&self) -> Option<Vec<Release>> {
        loop {
            {
                let mut waiting = self.lock();
                if waiting.is_due || !waiting.releases.is_empty() {
                    waiting.syncs += 1;
                    waiting.is_syncing = true;
                    waiting.is_due = false;
                    return Some(std::mem::take(&mut waiting.releases));
                }
                if waiting.stopping {
                    return None;
                }
            }
            // A notification since the check is stored, so no wake-up is lost.
            self.changed.notified().await;
        }
    }

    fn synced(&self) {
        self.lock().is_syncing = false;
    }

    fn has_failed(&self) {
        let mut waiting = self.lock();
        waiting.releases.clear();
        (waiting.is_syncing, waiting.has_failed) = (false, true);
    }
}

async fn deliver(release: Release, peers: &Peers) {
    let Release { to, message, inbox } = release;
    if to == *peers.me() {
        let from = to;
        // A shard never blocks, so there is room soon; one that has stopped needs no acknowledgements.
        let input = Input::Message {
            from,
            message,
            since: Instant::now(),
            room: None,
        };
        let _ = inbox.send(input).await;
        return;
    }
    if peers.send(&to, message).is_err() {
        tracing::debug!(%to, "dropped an acknowledgement that could not be sent");
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_lone_writer_never_waits_and_several_wait_no_longer_than_a_sync_or_the_limit() {
        let (fast, slow) = (Duration::from_micros(300), Duration::from_secs(1));
        assert_eq!(linger_time(0, slow), Duration::ZERO);
        assert_eq!(linger_time(1, slow), Duration::ZERO);
        assert_eq!(linger_time(2, fast), fast);
        assert_eq!(linger_time(64, slow), LINGER_MAX);
    }
}
