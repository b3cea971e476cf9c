//! Bounds the large saves that a node has in progress.
//!
//! A shard's gate charges a request for its first step. A save does its work later, when the replicas have answered, so the gate
//! would start far more of them than can end in time. Forwarded saves are counted where they entered, so no node waits for another.
//!
//! Invariant: a save that is refused here has stored nothing, and its client still has time to hear that.

use super::deadline::Deadline;
use rejoin_core::coordinator::request::{PutError, PutRequest};
use rejoin_core::limits::edits::{LARGE_SAVE_BYTES, LARGE_SAVE_MS_MAX, LARGE_SAVES_BYTES_MAX};
use std::pin::pin;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::{Duration, Instant};
use tokio::sync::Semaphore;
use tokio::time::timeout;

/// A save that has waited needs this many times what the latest one took.
const TIME_MARGIN: u64 = 4;

pub struct LargeSaves {
    /// One permit for each `LARGE_SAVE_BYTES`.
    room: Semaphore,
    permits: usize,
    /// How long the latest save has kept its room.
    latest_ms: AtomicU64,
}

impl LargeSaves {
    pub fn new(shards: usize) -> Self {
        let permits = shards * LARGE_SAVES_BYTES_MAX / LARGE_SAVE_BYTES;
        Self {
            room: Semaphore::new(permits),
            permits,
            latest_ms: AtomicU64::new(0),
        }
    }

    /// The room that a write to a bucket that merges edits takes. A small one takes none.
    pub fn size_of(&self, request: &PutRequest) -> usize {
        let bytes = request.version.size_bytes() + request.terms.base.len();
        self.permits.min(bytes / LARGE_SAVE_BYTES)
    }

    /// Starts the save when there is room, unless it would hardly end in time by then.
    pub async fn run<T>(
        &self,
        size: usize,
        deadline: Deadline,
        save: impl Future<Output = Result<T, PutError>>,
    ) -> Result<T, PutError> {
        let left_ms = deadline.left_ms();
        let needed_ms = TIME_MARGIN * self.latest_ms.load(Ordering::Relaxed);
        let patience = Duration::from_millis(left_ms.saturating_sub(needed_ms).min(left_ms / 2));
        let Ok(Ok(room)) = timeout(patience, self.room.acquire_many(size as u32)).await else {
            let limit = self.permits / size;
            return Err(PutError::Overloaded { limit });
        };
        let mut save = pin!(save);
        let begun = Instant::now();
        let early = timeout(Duration::from_millis(LARGE_SAVE_MS_MAX), &mut save).await;
        (self.latest_ms).store(begun.elapsed().as_millis() as u64, Ordering::Relaxed);
        drop(room);
        match early {
            Ok(outcome) => outcome,
            Err(_) => save.await,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use futures_util::FutureExt as _;
    use std::future::{pending, ready};

    #[tokio::test]
    async fn save_without_room_is_refused_unstarted_or_waits_for_a_stuck_one() {
        let saves = LargeSaves::new(1);
        let half = saves.permits / 2;
        let patient = Deadline::after(600_000);
        let mut stuck = [(); 2].map(|()| Box::pin(saves.run::<()>(half, patient, pending())));
        for save in &mut stuck {
            assert!(save.now_or_never().is_none());
        }
        let hasty = saves.run::<()>(half, Deadline::after(20), async { unreachable!() });
        assert_eq!(hasty.await, Err(PutError::Overloaded { limit: 2 }));
        tokio::select! {
            _ = &mut stuck[0] => unreachable!(),
            outcome = saves.run(half, patient, ready(Ok(()))) => assert_eq!(outcome, Ok(())),
        }
    }
}
