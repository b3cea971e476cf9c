//! Wakes the tasks of another request thread in batches.
//!
//! Tokio pays a system call for each task that one thread wakes on another, and the woken task then runs for a single message.
//! Here a thread collects such wakes until its ready tasks have run, and passes them on together. Messages still travel in their
//! own channels, with their own bounds. Nothing waits for a timer, so a lone request is not delayed.
//!
//! Invariant: every wake arrives while both threads run. A thread that is no request thread wakes a task at once.

use std::cell::RefCell;
use std::future::poll_fn;
use std::pin::pin;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::task::{Context, Wake, Waker};
use tokio::sync::Notify;

thread_local! {
    /// Set on request threads, if there are several.
    static OUTBOX: RefCell<Option<Outbox>> = const { RefCell::new(None) };
}

/// The mailboxes of one node's request threads.
#[derive(Clone)]
pub struct Mailboxes(Arc<[Mailbox]>);

/// Aligned, so that the mailboxes of two threads share no cache line.
#[derive(Default)]
#[repr(align(128))]
struct Mailbox {
    /// At most one for each wait of a task.
    arrived: Mutex<Vec<Arc<HomeWaker>>>,
    /// Wakes have arrived, or the thread's outbox has some.
    has_work: Notify,
}

/// The wakes that this thread has yet to pass on.
struct Outbox {
    mailboxes: Mailboxes,
    home: Home,
    /// By the thread that they are for.
    wakes: Vec<Vec<Arc<HomeWaker>>>,
    is_empty: bool,
}

/// A request thread. Tests run several nodes in one process.
#[derive(Clone, Copy, PartialEq, Eq)]
struct Home {
    /// The address of its node's mailboxes.
    node: usize,
    index: usize,
}

/// The waker of a task, and the thread of that task.
struct HomeWaker {
    waker: Waker,
    home: Home,
}

impl Mailboxes {
    pub fn new(threads: usize) -> Self {
        Self((0..threads).map(|_| Mailbox::default()).collect())
    }

    /// Makes the calling thread the one with this index. Its runtime must run [`Self::serve`].
    pub fn enter(&self, index: usize) {
        if self.0.len() > 1 {
            let node = self.0.as_ptr().addr();
            OUTBOX.set(Some(Outbox {
                mailboxes: self.clone(),
                home: Home { node, index },
                wakes: vec![Vec::new(); self.0.len()],
                is_empty: true,
            }));
        }
    }

    /// Passes on the wakes of one thread, and performs those that arrive for it. Never ends.
    pub fn serve(&self, index: usize) -> impl Future<Output = ()> + use<> {
        let mailboxes = self.clone();
        async move {
            let own = &mailboxes.0[index];
            let mut arrived = Vec::new();
            loop {
                // A notification since the last round is stored, so none is lost.
                own.has_work.notified().await;
                OUTBOX.with_borrow_mut(|outbox| outbox.as_mut().map(Outbox::send));
                std::mem::swap(&mut arrived, &mut own.arrived());
                for task in arrived.drain(..) {
                    task.waker.wake_by_ref();
                }
            }
        }
    }
}

/// Runs a future that other request threads wake.
pub async fn woken_in_batches<T>(future: impl Future<Output = T>) -> T {
    let mut future = pin!(future);
    let mut wrapped: Option<(Arc<HomeWaker>, Waker)> = None;
    poll_fn(|cx| {
        let Some(home) = OUTBOX.with_borrow(|outbox| Some(outbox.as_ref()?.home)) else {
            return future.as_mut().poll(cx);
        };
        wrapped.take_if(|(known, _)| !known.waker.will_wake(cx.waker()));
        let (_, waker) = wrapped.get_or_insert_with(|| {
            let waker = cx.waker().clone();
            let known = Arc::new(HomeWaker { waker, home });
            (Arc::clone(&known), known.into())
        });
        future.as_mut().poll(&mut Context::from_waker(waker))
    })
    .await
}

impl Mailbox {
    fn arrived(&self) -> MutexGuard<'_, Vec<Arc<HomeWaker>>> {
        self.arrived.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl Outbox {
    /// Returns a wake that is not for another thread of this node.
    fn hold(&mut self, task: Arc<HomeWaker>) -> Option<Arc<HomeWaker>> {
        if task.home.node != self.home.node || task.home == self.home {
            return Some(task);
        }
        self.wakes[task.home.index].push(task);
        if std::mem::take(&mut self.is_empty) {
            // The task that sends them queues behind all that are ready now.
            self.mailboxes.0[self.home.index].has_work.notify_one();
        }
        None
    }

    fn send(&mut self) {
        self.is_empty = true;
        for (wakes, mailbox) in self.wakes.iter_mut().zip(self.mailboxes.0.iter()) {
            if !wakes.is_empty() {
                mailbox.arrived().append(wakes);
                mailbox.has_work.notify_one();
            }
        }
    }
}

impl Wake for HomeWaker {
    fn wake(self: Arc<Self>) {
        let mut task = Some(self);
        // A thread that is ending has no outbox any more.
        let _ = OUTBOX.try_with(|outbox| {
            if let Some(outbox) = &mut *outbox.borrow_mut() {
                task = task.take().and_then(|task| outbox.hold(task));
            }
        });
        if let Some(task) = task {
            task.waker.wake_by_ref();
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use futures_util::FutureExt as _;
    use std::sync::atomic::{AtomicUsize, Ordering::SeqCst};
    use tokio::sync::oneshot;

    #[derive(Default)]
    struct Count(AtomicUsize);

    impl Wake for Count {
        fn wake(self: Arc<Self>) {
            self.0.fetch_add(1, SeqCst);
        }
    }

    /// Waits on thread 1 for three channels. The test's one thread plays each request thread in turn.
    fn waiting(
        mailboxes: &Mailboxes,
    ) -> (Vec<oneshot::Sender<()>>, Arc<Count>, impl Sized + use<>) {
        mailboxes.enter(1);
        let count = Arc::new(Count::default());
        let waker = Waker::from(Arc::clone(&count));
        let wait = |_| {
            let (sender, receiver) = oneshot::channel();
            let mut future = Box::pin(woken_in_batches(receiver));
            let polled = future.poll_unpin(&mut Context::from_waker(&waker));
            assert!(polled.is_pending());
            (sender, future)
        };
        let (senders, futures): (Vec<_>, Vec<_>) = (0..3).map(wait).unzip();
        (senders, count, futures)
    }

    #[test]
    fn wakes_for_another_thread_wait_for_the_senders_turn_to_end_and_arrive_together() {
        let mailboxes = Mailboxes::new(2);
        let (senders, count, _futures) = waiting(&mailboxes);
        mailboxes.enter(0);
        drop(senders);
        assert!(mailboxes.0[1].arrived().is_empty());
        mailboxes.serve(0).now_or_never();
        assert_eq!(mailboxes.0[1].arrived().len(), 3);
        assert_eq!(count.0.load(SeqCst), 0);
        mailboxes.enter(1);
        mailboxes.serve(1).now_or_never();
        assert_eq!(count.0.load(SeqCst), 3);
    }

    #[test]
    fn the_own_thread_another_node_and_a_plain_thread_wake_at_once() {
        let mailboxes = Mailboxes::new(2);
        let (mut senders, count, _futures) = waiting(&mailboxes);
        senders.pop();
        assert_eq!(count.0.load(SeqCst), 1);
        Mailboxes::new(2).enter(0);
        senders.pop();
        assert_eq!(count.0.load(SeqCst), 2);
        OUTBOX.set(None);
        senders.pop();
        assert_eq!(count.0.load(SeqCst), 3);
    }
}
