//! Byte budgets, per connection and per listener, that keep unread responses and incoming requests from filling the node's memory.
//!
//! This file counts bytes and checks the limits in `bounds`. `layer` wraps all services of a listener: it refuses a request whose
//! connection has too many unread bytes, and reserves the bytes of each response. `chunked_body` is the outgoing response,
//! `request_body` is the incoming request, and `stall_timeout` closes a connection that reads nothing.
//!
//! Invariant: every byte of a response is reserved from when it is produced until HTTP/2 drops it, and released once. A stream
//! that registers a waiter before it checks the budget again is woken when budget next becomes free.

mod bounds;
mod chunked_body;
pub mod layer;
mod request_body;
pub mod stall_timeout;

pub use bounds::{BudgetBounds, Unread, of_arrival, of_unread};
use rejoin_core::limits::pipeline::PIPELINE_CONNECTION_CALLS_MAX;
use std::collections::BTreeMap;
use std::sync::atomic::Ordering::SeqCst;
use std::sync::atomic::{AtomicU64, AtomicUsize};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::task::{Context, Poll, Waker};
use std::time::Instant;

/// The budgets of a node's listeners.
#[derive(Debug)]
pub struct ListenerBudgets {
    pub clients: Arc<ListenerBudget>,
    pub peers: Arc<ListenerBudget>,
}

impl Default for ListenerBudgets {
    fn default() -> Self {
        Self {
            clients: ListenerBudget::beside(
                "clients",
                BudgetBounds::CLIENTS,
                BudgetBounds::REQUESTS,
            ),
            peers: ListenerBudget::beside(
                "peers",
                BudgetBounds::PEERS,
                BudgetBounds::PEER_REQUESTS,
            ),
        }
    }
}

/// The budget for the unread bytes of one listener's connections.
#[derive(Debug)]
pub struct ListenerBudget {
    /// The listener's name, for log lines and labels.
    pub name: &'static str,
    bounds: BudgetBounds,
    bytes: AtomicUsize,
    /// Connections with unread bytes.
    sharers: AtomicUsize,
    refused: AtomicU64,
    closed: AtomicU64,
    /// Closed connections that have not been logged yet.
    untold: AtomicU64,
    /// The second of the last such line, counted from 1.
    told_s: AtomicU64,
    started: Instant,
    waiting: Arc<Waiters>,
    /// The request budget of the same connections.
    requests: Option<Arc<ListenerBudget>>,
}

impl ListenerBudget {
    /// A response budget with a request budget for the same connections.
    fn beside(name: &'static str, answers: BudgetBounds, requests: BudgetBounds) -> Arc<Self> {
        let requests = Some(Self::new(name, requests));
        Arc::new(Self {
            requests,
            ..Self::of(name, answers)
        })
    }

    /// A single budget, without a separate request budget.
    pub fn new(name: &'static str, bounds: BudgetBounds) -> Arc<Self> {
        Arc::new(Self::of(name, bounds))
    }

    fn of(name: &'static str, bounds: BudgetBounds) -> Self {
        Self {
            name,
            bounds,
            bytes: AtomicUsize::new(0),
            sharers: AtomicUsize::new(0),
            refused: AtomicU64::new(0),
            closed: AtomicU64::new(0),
            untold: AtomicU64::new(0),
            told_s: AtomicU64::new(0),
            started: Instant::now(),
            waiting: Arc::default(),
            requests: None,
        }
    }

    /// The request budget of the same connections.
    pub fn requests(&self) -> Option<&Arc<ListenerBudget>> {
        self.requests.as_ref()
    }

    /// Creates the budget of a new connection.
    pub fn open(self: &Arc<Self>) -> Arc<ConnectionBudget> {
        Arc::new(ConnectionBudget {
            listener_budget: Arc::clone(self),
            bytes: AtomicUsize::new(0),
            queued: AtomicUsize::new(0),
            under_way: AtomicUsize::new(0),
            pipelined: AtomicUsize::new(0),
            moves: AtomicU64::new(0),
            requests: self.requests.as_ref().map(ListenerBudget::open),
        })
    }

    /// Bytes that are unread now.
    pub fn bytes(&self) -> usize {
        self.bytes.load(SeqCst)
    }

    /// Requests refused so far.
    pub fn refused(&self) -> u64 {
        self.refused.load(SeqCst)
    }

    /// Connections closed so far because they read nothing.
    pub fn closed(&self) -> u64 {
        self.closed.load(SeqCst)
    }

    /// Counts a closed connection. At most once a second, returns the number closed since the last log line.
    pub fn count_closed(&self) -> Option<u64> {
        self.closed.fetch_add(1, SeqCst);
        self.untold.fetch_add(1, SeqCst);
        let second = self.started.elapsed().as_secs() + 1;
        let is_first = self.told_s.fetch_max(second, SeqCst) < second;
        is_first.then(|| self.untold.swap(0, SeqCst))
    }

    fn turn_away(&self, why: Unread) -> Unread {
        self.refused.fetch_add(1, SeqCst);
        why
    }

    fn crowded(&self) -> Unread {
        Unread::Everywhere {
            unread: self.bytes(),
            max: self.bounds.node,
        }
    }

    /// Whether a connection with `here` bytes exceeds its share while the total is too high. Shares divide the remaining budget,
    /// so that earlier connections always leave some for later ones.
    fn is_unfair(&self, here: usize) -> bool {
        let all = self.bytes();
        let left = self.bounds.node_max.saturating_sub(all);
        all > self.bounds.node && here > left / self.sharers.load(SeqCst).max(1)
    }
}

/// The budget for the unread bytes of one connection.
#[derive(Debug)]
pub struct ConnectionBudget {
    listener_budget: Arc<ListenerBudget>,
    bytes: AtomicUsize,
    /// The part of `bytes` that waits inside streams, and is freed only if they are polled.
    queued: AtomicUsize,
    under_way: AtomicUsize,
    /// Pipelined calls that are running, which HTTP/2's limit on streams does not bound.
    pipelined: AtomicUsize,
    /// Counts the read progress of the other end.
    moves: AtomicU64,
    /// The request budget of the connection.
    requests: Option<Arc<ConnectionBudget>>,
}

impl ConnectionBudget {
    pub fn listener_budget(&self) -> &ListenerBudget {
        &self.listener_budget
    }

    /// The request budget of the connection.
    pub fn requests(&self) -> Option<&Arc<ConnectionBudget>> {
        self.requests.as_ref()
    }

    /// Bytes that are unread now.
    pub fn bytes(&self) -> usize {
        self.bytes.load(SeqCst)
    }

    /// A counter that grows while the other end reads.
    pub fn moves(&self) -> u64 {
        self.moves.load(SeqCst)
    }

    /// Consecutive checks without progress before a connection is closed.
    pub fn looks_max(&self) -> u32 {
        self.listener_budget.bounds.looks
    }

    /// Records that a chunk of a response was sent.
    pub fn note_move(&self) {
        self.moves.fetch_add(1, SeqCst);
    }

    /// Admits a request, before any work is done for it.
    pub fn begin(self: &Arc<Self>) -> Result<UnderWay, Unread> {
        let bounds = self.listener_budget.bounds;
        let before = self.under_way.fetch_add(1, SeqCst);
        let under_way = UnderWay(Arc::clone(self));
        let unread = self.bytes() + before * bounds.promised;
        if unread > bounds.connection {
            let max = bounds.connection;
            return Err(self.listener_budget.turn_away(Unread::Here { unread, max }));
        }
        if self.listener_budget.is_unfair(self.bytes()) {
            return Err(self
                .listener_budget
                .turn_away(self.listener_budget.crowded()));
        }
        Ok(under_way)
    }

    /// Admits a pipelined call of this size, if both budgets have room.
    pub fn begin_pipelined(self: &Arc<Self>, bytes: usize) -> Option<PipelinedSlot> {
        let request = self.requests.as_ref()?.try_reserve(bytes).ok()?;
        let before = self.pipelined.fetch_add(1, SeqCst);
        let slot = PipelinedSlot {
            account: Arc::clone(self),
            _request: request,
        };
        let fits = before < PIPELINE_CONNECTION_CALLS_MAX
            && self.bytes() <= self.listener_budget.bounds.connection
            && !self.listener_budget.is_unfair(self.bytes());
        fits.then_some(slot)
    }

    /// Reserves bytes for a response that must be sent.
    pub fn reserve(self: &Arc<Self>, bytes: usize) -> Reservation {
        if bytes > 0 && self.bytes.fetch_add(bytes, SeqCst) == 0 {
            self.listener_budget.sharers.fetch_add(1, SeqCst);
            self.note_move(); // The connection had nothing to read until now.
        }
        self.listener_budget.bytes.fetch_add(bytes, SeqCst);
        let account = Arc::clone(self);
        Reservation { account, bytes }
    }

    /// Reserves bytes for a response that may be refused instead.
    pub fn try_reserve(self: &Arc<Self>, bytes: usize) -> Result<Reservation, Unread> {
        let (reservation, bounds) = (self.reserve(bytes), self.listener_budget.bounds);
        let unread = self.bytes();
        let why = if self.listener_budget.bytes() > bounds.node_max {
            self.listener_budget.crowded()
        } else if unread == bytes {
            return Ok(reservation); // Allowed at any size, or it could never be read.
        } else if unread > bounds.connection_max {
            let max = bounds.connection_max;
            Unread::Here { unread, max }
        } else if self.listener_budget.is_unfair(unread) {
            self.listener_budget.crowded()
        } else {
            return Ok(reservation);
        };
        Err(self.listener_budget.turn_away(why))
    }

    /// Ready when a stream of this connection may produce more data.
    pub fn poll_room(&self, cx: &mut Context<'_>, waiter: &mut Option<Waiter>) -> Poll<()> {
        if !self.has_room() {
            let waiter = waiter.get_or_insert_with(|| Waiter::of(&self.listener_budget.waiting));
            waiter.wait(cx.waker());
            // Check again: a release before the waker was registered woke no task.
            if !self.has_room() {
                return Poll::Pending;
            }
        }
        *waiter = None;
        Poll::Ready(())
    }

    fn has_room(&self) -> bool {
        let (bounds, here) = (self.listener_budget.bounds, self.bytes());
        let queued = self.queued.load(SeqCst);
        if queued > 0 && here <= queued {
            return true; // The client has read all that it was sent.
        }
        here <= bounds.connection
            && self.listener_budget.bytes() <= bounds.node_max
            && !self.listener_budget.is_unfair(here)
    }
}

/// A request whose response is not built yet.
#[derive(Debug)]
pub struct UnderWay(Arc<ConnectionBudget>);

impl Drop for UnderWay {
    fn drop(&mut self) {
        self.0.under_way.fetch_sub(1, SeqCst);
    }
}

/// A pipelined call whose response is not built yet.
#[derive(Debug)]
pub struct PipelinedSlot {
    account: Arc<ConnectionBudget>,
    _request: Reservation,
}

impl Drop for PipelinedSlot {
    fn drop(&mut self) {
        self.account.pipelined.fetch_sub(1, SeqCst);
    }
}

/// Response bytes that count as unread until this is dropped.
#[derive(Debug)]
pub struct Reservation {
    account: Arc<ConnectionBudget>,
    bytes: usize,
}

impl Reservation {
    pub fn bytes(&self) -> usize {
        self.bytes
    }

    pub fn account(&self) -> &ConnectionBudget {
        &self.account
    }

    /// Marks the bytes as waiting inside a stream.
    pub fn queue(self) -> QueuedReservation {
        self.account.queued.fetch_add(self.bytes, SeqCst);
        self.account.listener_budget.waiting.wake_all();
        QueuedReservation(self)
    }

    /// Absorbs another reservation of the same connection budget.
    pub fn add(&mut self, mut other: Reservation) {
        self.bytes += std::mem::take(&mut other.bytes);
    }
}

impl Drop for Reservation {
    fn drop(&mut self) {
        let (account, bytes) = (&self.account, self.bytes);
        if bytes > 0 && account.bytes.fetch_sub(bytes, SeqCst) == bytes {
            account.listener_budget.sharers.fetch_sub(1, SeqCst);
        }
        account.listener_budget.bytes.fetch_sub(bytes, SeqCst);
        account.listener_budget.waiting.wake_all();
    }
}

/// The bytes of a message that its stream has not yielded yet.
#[derive(Debug)]
pub struct QueuedReservation(Reservation);

impl QueuedReservation {
    pub fn bytes(&self) -> usize {
        self.0.bytes
    }
}

impl Drop for QueuedReservation {
    fn drop(&mut self) {
        self.0.account.queued.fetch_sub(self.0.bytes, SeqCst);
    }
}

/// The waiting streams of one listener.
#[derive(Debug, Default)]
struct Waiters {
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
    fn of(waiting: &Arc<Waiters>) -> Self {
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

#[cfg(test)]
mod tests {
    use super::*;
    use std::task::Waker;

    const MIB: usize = 1024 * 1024;

    fn listener_budget() -> Arc<ListenerBudget> {
        ListenerBudget::new("clients", BudgetBounds::CLIENTS)
    }

    #[test]
    fn a_connection_that_reads_nothing_is_turned_away_and_served_again_when_it_has_read() {
        let account = listener_budget().open();
        let full = account.try_reserve(BudgetBounds::CLIENTS.connection);
        let full = full.expect("a single answer is always given");
        assert!(account.begin().is_ok());
        let more = account.try_reserve(1).expect("it was let in");
        assert!(matches!(account.begin(), Err(Unread::Here { .. })));
        drop((full, more));
        assert!(account.begin().is_ok());
        assert_eq!(
            (account.bytes(), account.listener_budget().refused()),
            (0, 1)
        );
    }

    #[test]
    fn requests_under_way_count_as_what_they_may_bring() {
        let account = listener_budget().open();
        let all: Vec<_> = (0..64).map_while(|_| account.begin().ok()).collect();
        assert_eq!(
            all.len(),
            64,
            "a full load on a connection that has read all"
        );
        drop(all);
        let half = account.reserve(BudgetBounds::CLIENTS.connection / 2);
        let fewer: Vec<_> = (0..64).map_while(|_| account.begin().ok()).collect();
        assert_eq!(fewer.len(), 33);
        drop((half, fewer));
        assert!(account.begin().is_ok());
    }

    #[test]
    fn when_all_leave_too_much_those_with_more_than_their_share_are_turned_away_and_nobody_else() {
        let listener_budget = listener_budget();
        let accounts: Vec<_> = (0..40).map(|_| listener_budget.open()).collect();
        let mut held = Vec::new();
        for account in &accounts {
            while account.begin().is_ok()
                && let Ok(reservation) = account.try_reserve(MIB)
            {
                held.push(reservation);
            }
        }
        let BudgetBounds { node, node_max, .. } = BudgetBounds::CLIENTS;
        assert!((node..node_max - 64 * MIB).contains(&listener_budget.bytes()));
        let innocent = listener_budget.open();
        assert!(innocent.begin().is_ok());
        let answer = innocent.try_reserve(2 * MIB);
        assert!(answer.is_ok(), "who reads is served");
        drop((answer, held));
        assert_eq!(
            (
                listener_budget.bytes(),
                listener_budget.sharers.load(SeqCst)
            ),
            (0, 0)
        );
    }

    #[test]
    fn a_stream_waits_for_room_and_is_woken_by_it() {
        let account = listener_budget().open();
        let held = account.reserve(BudgetBounds::CLIENTS.connection + 1);
        let (woken, mut waiter) = (Arc::new(Flag::default()), None);
        let waker = Waker::from(Arc::clone(&woken));
        let mut cx = Context::from_waker(&waker);
        assert!(account.poll_room(&mut cx, &mut waiter).is_pending());
        assert_eq!(woken.0.load(SeqCst), 0);
        drop(held);
        assert_eq!(woken.0.load(SeqCst), 1);
        assert!(account.poll_room(&mut cx, &mut waiter).is_ready() && waiter.is_none());
    }

    #[derive(Default)]
    struct Flag(AtomicUsize);

    impl std::task::Wake for Flag {
        fn wake(self: Arc<Self>) {
            self.0.fetch_add(1, SeqCst);
        }
    }
}
