//! Reads all of this node's data, to find corrupt records while their other replicas are still intact, and to verify the hash trees.
//!
//! The scrub reads a batch of items outside the shards, and has the shards count the same records while they are still cached. It
//! then pauses for as long as that took, so that requests have the disk at least half of the time. The daily scrub also keeps to
//! `scrub_rate`; one that an operator requests takes its place, and does not. The shard of a corrupt record is notified, and
//! fetches it from the other owners.
//!
//! Invariant: one scrub runs at a time, and none outlives the node.

use crate::node::Node;
use crate::node::scrub_status::ScrubCursor;
use crate::runtime::inbox::Input;
use crate::runtime::store::Store;
use bytes::Bytes;
use rejoin_core::limits::{SCRUB_SLICE_ITEMS, SLICE_BYTES, SLICE_ITEMS_MAX};
use rejoin_core::names::Key;
use rejoin_core::repair::hash_trees::Verification;
use rejoin_core::repair::key_ranges::KeySpan;
use rejoin_core::replica::candidates::RemovalCandidate;
use rejoin_core::replica::layout::{object_at, object_partition_from};
use rejoin_core::replica::storage::StorageError;
use rejoin_core::ring::partition::PartitionId;
use rejoin_storage::scrub::Scrubbed;
use rejoin_system::supervisor::blocking;
use std::sync::atomic::Ordering::Relaxed;
use std::sync::{Arc, Mutex, PoisonError};
use std::time::{Duration, Instant};
use tokio::sync::{Notify, oneshot, watch};

/// The shortest pause between two batches.
const REST_MIN: Duration = Duration::from_millis(2);
/// An item is charged at least this much, because small ones cost processor time rather than bytes.
const ITEM_BYTES_MIN: usize = 512;
/// How often the cursor is saved; a kill repeats this much, and one partition.
const SAVE_INTERVAL: Duration = Duration::from_secs(10);
/// How often the wall clock is compared with the time of the next scrub.
const POLL_INTERVAL: Duration = Duration::from_secs(60);
/// The pause after a failure, which is likely to recur.
const RETRY_INTERVAL: Duration = Duration::from_secs(60 * 60);

/// The progress of the scrubs that operators have requested.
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

/// Runs scrubs, daily and on request.
pub struct Scrubber {
    node: Arc<Node>,
    asked: Notify,
    /// Held to read or to count, never over an await.
    progress: Mutex<ScrubProgress>,
}

/// The trees are verified in all earlier partitions, and in this one up to a key.
struct TreePosition {
    partition: PartitionId,
    after: Option<Key>,
}

impl Scrubber {
    pub(crate) fn new(node: Arc<Node>) -> Self {
        Self {
            node,
            asked: Notify::new(),
            progress: Mutex::default(),
        }
    }

    fn cursor(&self) -> &watch::Sender<ScrubCursor> {
        &self.node.scrub.cursor
    }

    /// The current progress.
    pub fn progress(&self) -> ScrubProgress {
        self.change(|progress| progress.clone())
    }

    /// Starts a scrub from the beginning, unless a requested one is running.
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

    fn wall_ms(&self) -> u64 {
        self.node.clock.now().wall_ms
    }

    /// Runs the scrubs, until the node stops.
    pub(crate) async fn run(self: Arc<Self>, mut stop: watch::Receiver<bool>) {
        tokio::select! {
            () = self.run_scrubs() => {}
            // Neither a slow disk nor the pause after it delays shutdown.
            _ = stop.wait_for(|stop| *stop) => {}
        }
    }

    async fn run_scrubs(&self) {
        self.save().await;
        loop {
            tokio::select! {
                () = self.asked.notified() => {}
                () = self.run_daily() => {}
            }
            self.cursor()
                .send_modify(|cursor| cursor.begin(self.wall_ms()));
            let walked = self.walk(None).await;
            self.change(|progress| {
                progress.is_walking = false;
                match walked {
                    Ok(()) => progress.walks_finished += 1,
                    Err(error) => progress.failed = error.to_string(),
                }
            });
        }
    }

    /// Never returns. Also finishes a requested scrub that a restart or an error has interrupted.
    async fn run_daily(&self) {
        let rate = self.node.config.scrub_rate;
        loop {
            let cursor = self.cursor().borrow().clone();
            if rate > 0 && cursor.is_due(self.wall_ms()) {
                if cursor.position().is_none() {
                    self.cursor()
                        .send_modify(|cursor| cursor.begin(self.wall_ms()));
                }
                if let Err(error) = self.walk(Some(rate)).await {
                    tracing::warn!(%error, "the scrub has failed, and will be retried");
                    tokio::time::sleep(RETRY_INTERVAL).await;
                }
            }
            tokio::time::sleep(POLL_INTERVAL).await;
        }
    }

    /// Reads from the cursor to the end. A requested scrub has no rate.
    async fn walk(&self, rate: Option<usize>) -> Result<(), StorageError> {
        let mut corrupt = 0;
        let walked = self.read_batches(rate, &mut corrupt).await;
        self.save().await;
        if corrupt > 0 {
            tracing::warn!(
                corrupt,
                "a scrub found corrupt items; comparing with the other replicas"
            );
            for inbox in self.node.shards.all() {
                drop(inbox.send(Input::ExchangeNow).await); // A stopped shard repairs nothing.
            }
        }
        walked
    }

    async fn read_batches(
        &self,
        rate: Option<usize>,
        corrupt: &mut usize,
    ) -> Result<(), StorageError> {
        let mut from = self.cursor().borrow().position().unwrap_or_default();
        let mut trees = TreePosition {
            partition: object_partition_from(&from),
            after: None,
        };
        let mut saved_at = Instant::now();
        loop {
            let started = Instant::now();
            let batch = self.read_batch(from, rate.is_none(), corrupt).await?;
            self.verify_trees(&mut trees, batch.next.as_ref()).await?;
            let Some(next) = batch.next.clone() else {
                self.cursor()
                    .send_modify(|cursor| cursor.finish(self.wall_ms()));
                return Ok(());
            };
            self.cursor().send_modify(|cursor| cursor.advance(&next));
            if saved_at.elapsed() >= SAVE_INTERVAL {
                self.save().await;
                saved_at = Instant::now();
            }
            from = next;
            tokio::time::sleep(rest(&batch, rate, started.elapsed())).await;
        }
    }

    /// Reads as much as one key range of a tree should hold, and reports what is corrupt.
    async fn read_batch(
        &self,
        from: Bytes,
        is_requested: bool,
        corrupt: &mut usize,
    ) -> Result<Scrubbed, StorageError> {
        let mut batch = Scrubbed {
            next: Some(from),
            ..Scrubbed::default()
        };
        while batch.items < SLICE_ITEMS_MAX
            && batch.bytes < SLICE_BYTES
            && let Some(from) = batch.next.take()
        {
            let slice = slice(self.node.store.clone(), from).await?;
            self.node
                .scrub
                .bytes_read
                .fetch_add(slice.bytes as u64, Relaxed);
            *corrupt += slice.corrupt.len();
            if is_requested {
                self.change(|progress| {
                    progress.items += slice.items as u64;
                    progress.corrupt += slice.corrupt.len() as u64;
                });
            }
            for place in &slice.corrupt {
                if let Some(key) = object_at(place) {
                    tracing::warn!(%key, "a scrub found a damaged record");
                    self.tell(key).await;
                } else if let Some(candidate) = RemovalCandidate::at(place) {
                    let inbox = self.node.shards.of_key(&candidate.key);
                    drop(inbox.send(Input::Reindex(candidate)).await);
                }
            }
            batch.items += slice.items;
            batch.bytes += slice.bytes;
            batch.next = slice.next;
        }
        Ok(batch)
    }

    /// Has the shards verify their trees against the records before `next`, or against all.
    async fn verify_trees(
        &self,
        trees: &mut TreePosition,
        next: Option<&Bytes>,
    ) -> Result<(), StorageError> {
        let reached = next.map_or(PartitionId(u16::MAX), |next| object_partition_from(next));
        // `next` is the last key that was read, followed by a zero.
        let last = next.and_then(|next| object_at(&next.slice(..next.len() - 1)));
        while trees.partition.0 < self.node.shards.partition_count() {
            let partition = trees.partition;
            let upto = if partition < reached {
                None
            } else if partition == reached && last.is_some() && last != trees.after {
                last.clone()
            } else {
                break;
            };
            let after = trees.after.take();
            match self.verify(partition, KeySpan { after, upto }).await? {
                Verification::Upto(key) => {
                    trees.after = Some(key);
                    continue;
                }
                Verification::Corrected => {
                    tracing::warn!(partition = partition.0, "a scrub corrected a hash tree");
                    self.node.scrub.trees_corrected.fetch_add(1, Relaxed);
                }
                Verification::Sound | Verification::Skipped => {}
            }
            trees.partition.0 += 1;
        }
        Ok(())
    }

    async fn verify(
        &self,
        partition: PartitionId,
        span: KeySpan,
    ) -> Result<Verification, StorageError> {
        let (reply, verified) = oneshot::channel();
        let input = Input::VerifyTrees {
            partition,
            span: Box::new(span),
            reply,
        };
        drop(self.node.shards.of_partition(partition).send(input).await);
        verified
            .await
            .unwrap_or_else(|_| Err(StorageError::Failed("a shard has stopped".to_owned())))
    }

    async fn save(&self) {
        let cursor = self.cursor().borrow().clone();
        let data = self.node.config.data.clone();
        // On a full disk the scrub goes on, and a restart repeats some of it.
        if let Ok(Err(error)) = blocking("saving a scrub", move || cursor.save(&data)).await {
            tracing::debug!(%error, "the position of the scrub was not saved");
        }
    }

    /// Reading a record is how its shard learns that it is corrupt.
    async fn tell(&self, key: Key) {
        let (reply, read) = oneshot::channel();
        let inbox = self.node.shards.of_key(&key);
        if inbox.send(Input::Inspect { key, reply }).await.is_ok() {
            drop(read.await);
        }
    }
}

/// The pause after a batch that took so long.
fn rest(batch: &Scrubbed, rate: Option<usize>, took: Duration) -> Duration {
    let bytes = batch.bytes.max(batch.items * ITEM_BYTES_MIN);
    let budget = rate.map_or(Duration::ZERO, |rate| {
        Duration::from_secs_f64(bytes as f64 / rate as f64)
    });
    budget.saturating_sub(took).max(took).max(REST_MIN)
}

async fn slice(store: Store, from: Bytes) -> Result<Scrubbed, StorageError> {
    let end = Bytes::from_static(&[0xff]); // Kinds of items are letters.
    let reading = blocking("a scrub", move || store.scrub(from..end, SCRUB_SLICE_ITEMS));
    let read = reading.await;
    read.unwrap_or_else(|_| Err(StorageError::Failed("the scrub panicked".to_owned())))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn pause_keeps_to_the_rate_and_leaves_half_of_the_time_to_requests() {
        for (bytes, rate, took_ms, rest_ms) in [
            (2 << 20, Some(1 << 20), 100, 1_900),
            (256, Some(1 << 20), 25, 100),
            (1 << 20, Some(1 << 20), 800, 800),
            (1 << 20, None, 30, 30),
        ] {
            let batch = Scrubbed {
                items: 256,
                bytes,
                ..Scrubbed::default()
            };
            let took = Duration::from_millis(took_ms);
            assert_eq!(rest(&batch, rate, took), Duration::from_millis(rest_ms));
        }
    }
}
