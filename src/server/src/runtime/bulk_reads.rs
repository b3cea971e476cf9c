//! Makes the scans and listings of a whole bucket take turns while another bucket is in use.
//!
//! One page reads every partition, on every node, so a dozen at once would put a dozen pages ahead of each small request.
//! After a page, its turn rests for a multiple of the time that the page took, so that most small requests meet none. A single reader is never held up.
//!
//! Invariant: no page fails here. One that has waited for its turn too long starts without it.

use rejoin_core::names::BucketName;
use std::collections::{BTreeMap, VecDeque};
use std::sync::atomic::{AtomicBool, Ordering::Relaxed};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;
use tokio::sync::{OwnedSemaphorePermit, Semaphore};
use tokio::time::Instant;

/// For so long after a request, its bucket counts as in use.
const IN_USE: Duration = Duration::from_secs(1);
/// That multiple. Every node has turns of its own, and the pages of each keep all nodes busy.
const REST_TIMES: u32 = 3;
/// A page waits for at most its timeout divided by this number.
const PATIENCE_PARTS: u32 = 4;

/// The bulk reads of one node.
pub struct BulkReads {
    /// The pages of one bucket that may run at a time.
    turns: usize,
    /// The buckets that have a page in progress, by the names that clients know.
    lanes: Mutex<BTreeMap<BucketName, Lane>>,
    /// Spares other requests the lock while there are none.
    has_lanes: AtomicBool,
}

struct Lane {
    pages: usize,
    turns: Arc<Semaphore>,
    /// The latest request to another bucket.
    contended_at: Option<Instant>,
    /// When the rest of each free turn ends, if it has been used.
    rests: VecDeque<Instant>,
}

/// A page in progress.
pub struct BulkPage<'a> {
    reads: &'a BulkReads,
    bucket: BucketName,
    /// With the time at which the page began.
    turn: Option<(OwnedSemaphorePermit, Instant)>,
}

impl BulkReads {
    /// A bucket's pages may keep half of the shards busy.
    pub fn new(shards: usize) -> Self {
        Self {
            turns: shards.div_ceil(2),
            lanes: Mutex::default(),
            has_lanes: AtomicBool::new(false),
        }
    }

    /// Records a request for one key, from a client or a peer.
    pub fn on_request(&self, bucket: &BucketName) {
        if self.has_lanes.load(Relaxed) {
            let now = Instant::now();
            for (name, lane) in &mut *self.lanes() {
                if name.as_str() != bucket.plain() {
                    lane.contended_at = Some(now);
                }
            }
        }
    }

    /// Waits until a page with this timeout may start.
    pub async fn begin(&self, bucket: &BucketName, timeout: Duration) -> BulkPage<'_> {
        let bucket = bucket.of(0);
        let (turns, is_contended) = {
            let mut lanes = self.lanes();
            let lane = lanes.entry(bucket.clone()).or_insert_with(|| Lane {
                pages: 0,
                turns: Arc::new(Semaphore::new(self.turns)),
                contended_at: None,
                rests: VecDeque::new(),
            });
            lane.pages += 1;
            self.has_lanes.store(true, Relaxed);
            let is_contended = lane.contended_at.is_some_and(|at| at.elapsed() < IN_USE);
            (Arc::clone(&lane.turns), is_contended)
        };
        let mut page = BulkPage {
            reads: self,
            bucket,
            turn: None,
        };
        if is_contended {
            let waiting = async {
                let turn = turns.acquire_owned().await.ok()?;
                let rest = self.lanes().get_mut(&page.bucket)?.rests.pop_front();
                if let Some(end) = rest.filter(|end| *end > Instant::now()) {
                    tokio::time::sleep_until(end).await;
                }
                Some((turn, Instant::now()))
            };
            let turn = tokio::time::timeout(timeout / PATIENCE_PARTS, waiting).await;
            page.turn = turn.ok().flatten();
        }
        page
    }

    fn lanes(&self) -> MutexGuard<'_, BTreeMap<BucketName, Lane>> {
        self.lanes.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl Drop for BulkPage<'_> {
    fn drop(&mut self) {
        let mut lanes = self.reads.lanes();
        if let Some(lane) = lanes.get_mut(&self.bucket) {
            lane.pages -= 1;
            if let Some((_, since)) = &self.turn {
                lane.rests
                    .push_back(Instant::now() + since.elapsed() * REST_TIMES);
            }
            if lane.pages == 0 {
                lanes.remove(&self.bucket);
            }
        }
        self.reads.has_lanes.store(!lanes.is_empty(), Relaxed);
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use futures_util::FutureExt as _;

    const LONG: Duration = Duration::from_secs(3_600);

    fn bucket(name: &str) -> BucketName {
        BucketName::stored(name).unwrap()
    }

    #[tokio::test]
    async fn pages_take_turns_only_while_another_bucket_is_in_use() {
        let (reads, large) = (BulkReads::new(2), bucket("large"));
        let at_once = || reads.begin(&large, LONG).now_or_never();
        let first = at_once().unwrap();
        reads.on_request(&bucket("large~2"));
        assert!([at_once(), at_once()].iter().all(Option::is_some));

        reads.on_request(&bucket("small"));
        let turn = at_once().unwrap();
        let mut next = Box::pin(reads.begin(&large, LONG));
        assert!((&mut next).now_or_never().is_none());
        assert!(reads.begin(&bucket("small"), LONG).now_or_never().is_some());
        let impatient = reads.begin(&large, Duration::from_millis(4)).await;
        assert!(impatient.turn.is_none(), "it starts without a turn");

        drop(turn);
        assert!(next.await.turn.is_some());
        drop((first, impatient));
        assert!(reads.lanes().is_empty() && !reads.has_lanes.load(Relaxed));
    }
}
