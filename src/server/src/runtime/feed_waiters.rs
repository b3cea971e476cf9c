//! The open requests for changes, so that a shard can wake those that a notice concerns.
//!
//! Invariant: a request is listed before its first read, and a wake-up is kept until it waits. So none is missed in between.

use rejoin_core::coordinator::feed::wake::{FeedInterest, FeedWake};
use rejoin_core::replica::change_journal::topic::FeedTopic;
use std::collections::BTreeMap;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use tokio::sync::Notify;

#[derive(Default)]
pub struct FeedWaiters(Mutex<WaiterTable>);

#[derive(Default)]
struct WaiterTable {
    added: u64,
    open: BTreeMap<(FeedTopic, u64), (FeedInterest, Arc<Notify>)>,
}

/// One request's place among them, until it is dropped.
pub struct FeedWaiter<'a> {
    waiters: &'a FeedWaiters,
    id: (FeedTopic, u64),
    signal: Arc<Notify>,
}

impl FeedWaiters {
    pub fn add(&self, interest: FeedInterest) -> FeedWaiter<'_> {
        let mut table = self.table();
        table.added += 1;
        let id = (interest.topic.clone(), table.added);
        let signal = Arc::new(Notify::new());
        table.open.insert(id.clone(), (interest, signal.clone()));
        FeedWaiter {
            waiters: self,
            id,
            signal,
        }
    }

    pub fn count(&self) -> usize {
        self.table().open.len()
    }

    pub fn wake(&self, wake: &FeedWake) {
        let table = self.table();
        let candidates = match wake {
            FeedWake::Changed(topic) => table
                .open
                .range((topic.clone(), 0)..(topic.clone(), u64::MAX)),
            FeedWake::Disturbed(..) => table.open.range(..),
        };
        for (_, (interest, signal)) in candidates {
            if interest.is_woken_by(wake) {
                signal.notify_one();
            }
        }
    }

    pub fn wake_all(&self) {
        for (_, signal) in self.table().open.values() {
            signal.notify_one();
        }
    }

    fn table(&self) -> MutexGuard<'_, WaiterTable> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl FeedWaiter<'_> {
    pub async fn woken(&self) {
        self.signal.notified().await;
    }
}

impl Drop for FeedWaiter<'_> {
    fn drop(&mut self) {
        self.waiters.table().open.remove(&self.id);
    }
}
