//! Reads all of this node's data, to find corrupt records while their other replicas are still intact.
//!
//! Started by an operator. The scrub reads a batch of items outside the shards, then pauses for as long as that took, so that
//! requests have the disk at least half of the time. The shard of a corrupt record is notified, and fetches it from the other
//! owners.
//!
//! Repairs nothing itself.
//!
//! Invariant: one scrub runs at a time, and none outlives the node.

use crate::runtime::inbox::Input;
use crate::runtime::shard_router::ShardRouter;
use crate::runtime::store::Store;
use bytes::Bytes;
use rejoin_core::limits::SCRUB_SLICE_ITEMS;
use rejoin_core::names::Key;
use rejoin_core::replica::candidates::RemovalCandidate;
use rejoin_core::replica::layout::object_at;
use rejoin_core::replica::storage::StorageError;
use rejoin_storage::scrub::Scrubbed;
use rejoin_system::supervisor::blocking;
use std::sync::{Arc, Mutex, PoisonError};
use std::time::{Duration, Instant};
use tokio::sync::{Notify, oneshot, watch};

/// The shortest pause between two batches.
const REST_MIN: Duration = Duration::from_millis(2);

/// The progress of this node's scrubs.
#[derive(Debug, Clone, Default)]
pub struct ScrubProgress {
    pub walks_finished: u64,
    pub is_walking: bool,
    /// Items read by the current scrub, or by the last one.
    pub items: u64,
    /// How many of those are corrupt.
    pub corrupt: u64,
    /// Why the last scrub ended early; empty if it did not.
    pub failed: String,
}

/// Runs scrubs on request.
pub struct Scrubber {
    store: Store,
    shard_router: ShardRouter,
    asked: Notify,
    /// Held to read or to count, never over an await.
    progress: Mutex<ScrubProgress>,
}

impl Scrubber {
    pub(crate) fn new(store: Store, shard_router: ShardRouter) -> Self {
        Self {
            store,
            shard_router,
            asked: Notify::new(),
            progress: Mutex::default(),
        }
    }

    /// The current progress.
    pub fn progress(&self) -> ScrubProgress {
        self.change(|progress| progress.clone())
    }

    /// Starts a scrub, unless one is running.
    pub fn begin(&self) {
        let begins = self.change(|progress| {
            let begins = !progress.is_walking;
            if begins {
                let walks_finished = progress.walks_finished;
                *progress = ScrubProgress {
                    walks_finished,
                    is_walking: true,
                    ..ScrubProgress::default()
                };
            }
            begins
        });
        if begins {
            self.asked.notify_one();
        }
    }

    fn change<T>(&self, change: impl FnOnce(&mut ScrubProgress) -> T) -> T {
        let mut progress = self.progress.lock().unwrap_or_else(PoisonError::into_inner);
        change(&mut progress)
    }

    /// Runs each requested scrub, until the node stops.
    pub(crate) async fn run(self: Arc<Self>, mut stop: watch::Receiver<bool>) {
        loop {
            tokio::select! {
                () = self.asked.notified() => {}
                _ = stop.wait_for(|stop| *stop) => return,
            }
            let walked = tokio::select! {
                walked = self.walk() => walked,
                // Neither a slow disk nor the pause after it delays shutdown.
                _ = stop.wait_for(|stop| *stop) => return,
            };
            let corrupt = self.change(|progress| {
                progress.is_walking = false;
                match walked {
                    Ok(()) => progress.walks_finished += 1,
                    Err(error) => progress.failed = error.to_string(),
                }
                progress.corrupt
            });
            if corrupt > 0 {
                tracing::warn!(
                    corrupt,
                    "a scrub found corrupt items; comparing with the other replicas"
                );
                for inbox in self.shard_router.all() {
                    drop(inbox.send(Input::ExchangeNow).await); // A stopped shard repairs nothing.
                }
            }
        }
    }

    async fn walk(&self) -> Result<(), StorageError> {
        let mut next = Some(Bytes::new());
        while let Some(from) = next.take() {
            let started = Instant::now();
            let slice = slice(self.store.clone(), from).await?;
            self.change(|progress| {
                progress.items += slice.items as u64;
                progress.corrupt += slice.corrupt.len() as u64;
            });
            for place in &slice.corrupt {
                if let Some(key) = object_at(place) {
                    tracing::warn!(%key, "a scrub found a damaged record");
                    self.tell(key).await;
                } else if let Some(candidate) = RemovalCandidate::at(place) {
                    let inbox = self.shard_router.of_key(&candidate.key);
                    drop(inbox.send(Input::Reindex(candidate)).await);
                }
            }
            next = slice.next;
            tokio::time::sleep(started.elapsed().max(REST_MIN)).await;
        }
        Ok(())
    }

    /// Reading a record is how its shard learns that it is corrupt.
    async fn tell(&self, key: Key) {
        let (reply, read) = oneshot::channel();
        let inbox = self.shard_router.of_key(&key);
        if inbox.send(Input::Inspect { key, reply }).await.is_ok() {
            drop(read.await);
        }
    }
}

async fn slice(store: Store, from: Bytes) -> Result<Scrubbed, StorageError> {
    let end = Bytes::from_static(&[0xff]); // Kinds of items are letters.
    let reading = blocking("a scrub", move || store.scrub(from..end, SCRUB_SLICE_ITEMS));
    let read = reading.await;
    read.unwrap_or_else(|_| Err(StorageError::Failed("the scrub panicked".to_owned())))
}
