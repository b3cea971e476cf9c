//! Streams that wait for budget.
//!
//! Knows nothing of bytes.
//!
//! Invariant: a stream that registers a waiter before it checks the budget again is woken when budget next becomes free.

use std::collections::BTreeMap;
use std::sync::atomic::{AtomicU64, AtomicUsize, Ordering::SeqCst};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::task::Waker;

/// The waiting streams of one listener.
#[derive(Debug, Default)]
pub struct Waiters {
    next: AtomicU64,
    count: AtomicUsize,
    /// Guards the wakers by waiter, at most one for each open stream; they are taken out before they are woken.
    wakers: Mutex<BTreeMap<u64, Waker>>,
}

impl Waiters {
    /// Wakes all waiters, because budget may be free.
    pub fn wake_all(&self) {
        if self.count.load(SeqCst) == 0 {
            return;
        }
        let mut wakers = self.lock();
        let woken = std::mem::take(&mut *wakers);
        self.count.store(0, SeqCst);
        drop(wakers);
        woken.into_values().for_each(Waker::wake);
    }

    fn lock(&self) -> MutexGuard<'_, BTreeMap<u64, Waker>> {
        self.wakers.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

/// The registration of one waiting stream.
#[derive(Debug)]
pub struct Waiter {
    waiting: Arc<Waiters>,
    number: u64,
}

impl Waiter {
    pub fn of(waiting: &Arc<Waiters>) -> Self {
        Self {
            waiting: Arc::clone(waiting),
            number: waiting.next.fetch_add(1, SeqCst),
        }
    }

    pub fn wait(&self, waker: &Waker) {
        let mut wakers = self.waiting.lock();
        wakers.insert(self.number, waker.clone());
        self.waiting.count.store(wakers.len(), SeqCst);
    }
}

impl Drop for Waiter {
    fn drop(&mut self) {
        let mut wakers = self.waiting.lock();
        wakers.remove(&self.number);
        self.waiting.count.store(wakers.len(), SeqCst);
    }
}
