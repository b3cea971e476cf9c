//! The slots of a listener's connections, and which connection loses its slot to the next.
//!
//! A connection is new until its other end has authenticated: a client by a certificate or an accepted request, a node by the
//! handshake of a member. New connections have few slots, and the least recently used one is closed when another arrives. So
//! unauthenticated connections take no file descriptors from known connections or from storage: both have their own.
//!
//! Opens and closes nothing: the owner of a connection polls whether it has to end.
//!
//! Invariant: open connections never outnumber the slots, and a known connection ends for a new one only while it is idle.

use futures_util::task::AtomicWaker;
use rejoin_core::limits::transport::{
    CLIENT_CONNECTIONS_DEFAULT, DESCRIPTORS_MIN, DESCRIPTORS_RESERVED, NEW_CONNECTIONS_MAX,
    PEER_CONNECTIONS_FIRST, PEER_CONNECTIONS_MAX, descriptors_wanted,
};
use std::collections::BTreeMap;
use std::future::poll_fn;
use std::sync::atomic::Ordering::SeqCst;
use std::sync::atomic::{AtomicBool, AtomicU64, AtomicUsize};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError, Weak};
use std::task::{Context, Poll};
use std::time::{Duration, Instant};
use tokio::sync::{Notify, OwnedSemaphorePermit, Semaphore};

/// How long to wait for an evicted connection; it ends as soon as its task runs.
const ENDING: Duration = Duration::from_secs(1);

/// The connection limits of a listener.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct SlotBounds {
    /// Slots for known connections.
    pub known: usize,
    /// Slots for new connections. Known connections leave that many free, unless all are busy.
    pub new: usize,
}

impl SlotBounds {
    fn all(self) -> usize {
        self.known + self.new
    }

    fn scaled(self, part: usize, whole: usize) -> Self {
        Self {
            known: self.known * part / whole,
            new: self.new * part / whole,
        }
    }
}

/// The slots of the listeners of a node.
#[derive(Debug)]
pub struct ListenerSlots {
    pub clients: Arc<ConnectionSlots>,
    pub peers: Arc<ConnectionSlots>,
}

/// This process may open too few files to run a node.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error(
    "this process may have {found} files open, connections among them, and a node needs {DESCRIPTORS_MIN}; raise the limit (`ulimit -n`, `LimitNOFILE=`, `--ulimit nofile=`)"
)]
pub struct TooFewDescriptors {
    pub found: usize,
}

impl ListenerSlots {
    /// Divides among the listeners the file descriptors that the node does not need itself. `for_engine` of the `limit` are its
    /// storage engine's.
    pub fn within(
        limit: usize,
        for_engine: usize,
        client_connections: usize,
    ) -> Result<Self, TooFewDescriptors> {
        let descriptors = limit - for_engine;
        if descriptors < DESCRIPTORS_MIN {
            return Err(TooFewDescriptors { found: limit });
        }
        let peers = SlotBounds {
            known: PEER_CONNECTIONS_FIRST,
            new: NEW_CONNECTIONS_MAX,
        };
        // A setting beyond the limit of open files must not shrink the share of the peers.
        let left =
            descriptors.saturating_sub(DESCRIPTORS_RESERVED + peers.all() + NEW_CONNECTIONS_MAX);
        let clients = SlotBounds {
            known: client_connections.min(left.max(CLIENT_CONNECTIONS_DEFAULT)),
            new: NEW_CONNECTIONS_MAX,
        };
        let whole = clients.all() + peers.all();
        let part = whole.min(descriptors - DESCRIPTORS_RESERVED);
        if part < whole || clients.known < client_connections {
            tracing::warn!(
                limit,
                wanted = descriptors_wanted(client_connections) + for_engine,
                connections = part,
                "the open file limit is low, so the node accepts fewer connections"
            );
        }
        // The other half of what is left over is for the connections that this node dials.
        let spare = (descriptors - DESCRIPTORS_RESERVED - part) / 2;
        let mut peers = peers.scaled(part, whole);
        peers.known = PEER_CONNECTIONS_MAX.min(peers.known + spare);
        // Where thousands of clients are expected, they also arrive together, as when another node stops.
        let shared = clients.known.saturating_sub(CLIENT_CONNECTIONS_DEFAULT);
        Ok(Self {
            clients: ConnectionSlots::with_shared(clients.scaled(part, whole), shared),
            peers: ConnectionSlots::new(peers),
        })
    }
}

/// The slots of one listener.
#[derive(Debug)]
pub struct ConnectionSlots {
    bounds: SlotBounds,
    /// Slots for known connections that new ones may use while they are free.
    shared: usize,
    waiting: Arc<Semaphore>,
    started: Instant,
    /// Held to read or to update; never over an await.
    open: Mutex<Open>,
    /// Tells the accept loop that a connection has ended.
    freed: Notify,
}

#[derive(Debug, Default)]
struct Open {
    next: u64,
    connections: BTreeMap<u64, Arc<ConnectionUse>>,
    /// The connection that was told to end and has not ended yet.
    ending: Option<u64>,
}

impl ConnectionSlots {
    pub fn new(bounds: SlotBounds) -> Arc<Self> {
        Self::with_shared(bounds, 0)
    }

    fn with_shared(bounds: SlotBounds, shared: usize) -> Arc<Self> {
        Arc::new(Self {
            bounds,
            shared,
            waiting: Arc::new(Semaphore::new(bounds.known)),
            started: Instant::now(),
            open: Mutex::default(),
            freed: Notify::new(),
        })
    }

    /// Lets a connection hold a long request while the permit lasts. Such a connection cannot be closed to make room, so they
    /// never get the slots for new ones.
    pub fn try_wait(&self, connection: &ConnectionUse) -> Option<Arc<OwnedSemaphorePermit>> {
        let mut held = connection
            .waiting
            .lock()
            .unwrap_or_else(PoisonError::into_inner);
        let permit = match held.upgrade() {
            Some(permit) => permit,
            None => Arc::new(Arc::clone(&self.waiting).try_acquire_owned().ok()?),
        };
        *held = Arc::downgrade(&permit);
        Some(permit)
    }

    /// The most connections that can be new at a time.
    pub fn new_max(&self) -> usize {
        self.bounds.new + self.shared
    }

    fn lock(&self) -> MutexGuard<'_, Open> {
        self.open.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// A slot for a connection that has just come, as soon as there is one; another connection may have to end for it. For
    /// one accept loop.
    pub async fn take(self: &Arc<Self>) -> ConnectionSlot {
        loop {
            if let Some(slot) = self.try_take() {
                return slot;
            }
            if tokio::time::timeout(ENDING, self.freed.notified())
                .await
                .is_err()
            {
                self.lock().ending = None; // Another one may end sooner.
            }
        }
    }

    fn try_take(self: &Arc<Self>) -> Option<ConnectionSlot> {
        let mut open = self.lock();
        let count = open.connections.len();
        // Counting the new ones visits every connection, so it is skipped while all of them may be new.
        if count < self.new_max()
            || (count < self.bounds.all() && open.new_count() < self.new_max())
        {
            let connection = Arc::new(ConnectionUse::begun(self.started));
            let number = open.next;
            open.next += 1;
            open.connections.insert(number, Arc::clone(&connection));
            return Some(ConnectionSlot {
                number,
                connection,
                slots: Arc::clone(self),
            });
        }
        if open.ending.is_none() {
            let victim = match open.new_count() < self.bounds.new {
                true => open.longest_idle(|connection| connection.is_known()),
                false => None,
            };
            open.ending = victim.or_else(|| open.longest_idle(|connection| !connection.is_known()));
        }
        None
    }
}

impl Open {
    fn new_count(&self) -> usize {
        self.connections.values().filter(|c| !c.is_known()).count()
    }

    /// Ends the least recently used matching connection, skipping those that are known and busy.
    fn longest_idle(&self, is_one: impl Fn(&ConnectionUse) -> bool) -> Option<u64> {
        let connections = self.connections.iter();
        let idle = connections.filter(|(_, connection)| {
            let is_busy = connection.is_known() && connection.requests.load(SeqCst) > 0;
            is_one(connection) && !is_busy && !connection.has_to_end.load(SeqCst)
        });
        let (number, connection) = idle.min_by_key(|(_, c)| c.used_ms.load(SeqCst))?;
        connection.has_to_end.store(true, SeqCst);
        connection.waker.wake();
        Some(*number)
    }
}

/// The slot of one connection, until it is dropped.
#[derive(Debug)]
pub struct ConnectionSlot {
    number: u64,
    connection: Arc<ConnectionUse>,
    slots: Arc<ConnectionSlots>,
}

impl ConnectionSlot {
    /// The activity of the connection.
    pub fn connection(&self) -> &Arc<ConnectionUse> {
        &self.connection
    }

    /// Ready when the connection has to end. For one task at a time.
    pub fn poll_end(&self, cx: &mut Context<'_>) -> Poll<()> {
        let connection = &self.connection;
        if !connection.has_to_end.load(SeqCst) {
            connection.waker.register(cx.waker());
            // Check again: a signal before the waker was registered woke no task.
            if !connection.has_to_end.load(SeqCst) {
                return Poll::Pending;
            }
        }
        Poll::Ready(())
    }

    /// Resolves when the connection has to end.
    pub async fn end(&self) {
        poll_fn(|cx| self.poll_end(cx)).await;
    }
}

impl Drop for ConnectionSlot {
    fn drop(&mut self) {
        let mut open = self.slots.lock();
        open.connections.remove(&self.number);
        open.ending = open.ending.filter(|ending| *ending != self.number);
        drop(open);
        self.slots.freed.notify_one();
    }
}

/// The activity of one connection.
#[derive(Debug)]
pub struct ConnectionUse {
    started: Instant,
    is_known: AtomicBool,
    /// Requests whose responses are not complete.
    requests: AtomicUsize,
    /// When it was opened, or a request last began or ended.
    used_ms: AtomicU64,
    /// Shared by its waiting requests.
    waiting: Mutex<Weak<OwnedSemaphorePermit>>,
    has_to_end: AtomicBool,
    waker: AtomicWaker,
}

impl ConnectionUse {
    /// A connection that was opened now; the listener has been there since `started`.
    pub fn begun(started: Instant) -> Self {
        let connection = Self {
            started,
            is_known: AtomicBool::new(false),
            requests: AtomicUsize::new(0),
            used_ms: AtomicU64::new(0),
            waiting: Mutex::default(),
            has_to_end: AtomicBool::new(false),
            waker: AtomicWaker::new(),
        };
        connection.note_use();
        connection
    }

    fn note_use(&self) {
        let ms = self.started.elapsed().as_millis() as u64;
        self.used_ms.store(ms, SeqCst);
    }

    fn is_known(&self) -> bool {
        self.is_known.load(SeqCst)
    }

    /// Records that the other end has authenticated.
    pub fn note_known(&self) {
        if !self.is_known() {
            self.is_known.store(true, SeqCst);
        }
    }

    /// A request begins; it goes on until the answer is dropped.
    pub fn begin(self: &Arc<Self>) -> OpenRequest {
        self.requests.fetch_add(1, SeqCst);
        self.note_use();
        OpenRequest(Arc::clone(self))
    }
}

/// A request whose response is not complete.
#[derive(Debug)]
pub struct OpenRequest(Arc<ConnectionUse>);

impl Drop for OpenRequest {
    fn drop(&mut self) {
        self.0.note_use();
        self.0.requests.fetch_sub(1, SeqCst);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn slots(known: usize, new: usize) -> Arc<ConnectionSlots> {
        ConnectionSlots::new(SlotBounds { known, new })
    }

    fn has_to_end(slot: &ConnectionSlot) -> bool {
        slot.connection.has_to_end.load(SeqCst)
    }

    /// Opens one, when the connection that has to end for it is gone from `open`.
    fn open(slots: &Arc<ConnectionSlots>, open: &mut Vec<ConnectionSlot>) {
        let slot = slots.try_take().or_else(|| {
            let before = open.len();
            open.retain(|slot| !has_to_end(slot));
            assert_eq!(open.len() + 1, before, "one ends for another");
            slots.try_take()
        });
        let slot = slot.expect("there is room now");
        // Those that were opened earlier were used earlier, however fast this goes.
        let number = slot.number;
        slot.connection.used_ms.store(number, SeqCst);
        open.push(slot);
    }

    #[test]
    fn new_connections_end_for_each_other_and_never_for_want_of_room_a_known_one() {
        let slots = slots(8, 3);
        let mut known = Vec::new();
        for _ in 0..8 {
            open(&slots, &mut known);
            known[known.len() - 1].connection.note_known();
        }
        let mut new = Vec::new();
        for _ in 0..100 {
            open(&slots, &mut new);
        }
        let numbers: Vec<u64> = new.iter().map(|slot| slot.number).collect();
        assert_eq!(numbers, [105, 106, 107], "the latest are there");
        assert!(!known.iter().any(has_to_end));
    }

    #[test]
    fn where_all_are_known_the_one_that_was_idle_for_longest_makes_room_and_no_busy_one_does() {
        let slots = slots(2, 1);
        let mut known = Vec::new();
        for _ in 0..3 {
            open(&slots, &mut known);
            known[known.len() - 1].connection.note_known();
        }
        let busy = known[0].connection.begin();
        known[0].connection.used_ms.store(0, SeqCst);
        open(&slots, &mut known);
        let numbers: Vec<u64> = known.iter().map(|slot| slot.number).collect();
        assert_eq!(numbers, [0, 2, 3]);
        let all: Vec<OpenRequest> = known.iter().map(|slot| slot.connection.begin()).collect();
        known[2].connection.note_known();
        assert!(slots.try_take().is_none() && !known.iter().any(has_to_end));
        drop((busy, all));
    }

    #[tokio::test]
    async fn who_waits_for_a_slot_has_it_when_the_one_that_has_to_end_is_gone() {
        let slots = slots(0, 1);
        let first = slots.take().await;
        let ends = async {
            first.end().await;
            drop(first);
        };
        let (second, ()) = tokio::join!(slots.take(), ends);
        assert_eq!(second.number, 1);
    }

    #[test]
    fn burst_uses_the_free_slots_of_a_raised_limit_and_ends_no_known_connection() {
        let slots = ListenerSlots::within(usize::MAX, 0, 4_000)
            .expect("enough")
            .clients;
        let burst: Vec<_> = (0..3_000)
            .map(|_| slots.try_take().expect("a free slot"))
            .collect();
        for slot in &burst {
            slot.connection.note_known();
        }
        let mut new = Vec::new();
        for _ in 0..1_300 {
            open(&slots, &mut new);
        }
        assert_eq!(new.len(), 1_000 + NEW_CONNECTIONS_MAX);
        assert!(!burst.iter().any(has_to_end));
    }

    #[test]
    fn few_descriptors_make_few_slots_and_leave_the_node_its_own() {
        let refused = ListenerSlots::within(DESCRIPTORS_MIN - 1, 0, 1).expect_err("too few");
        assert!(refused.to_string().contains("ulimit -n"));
        for descriptors in [DESCRIPTORS_MIN, 1_024, 4_096, usize::MAX] {
            let slots = ListenerSlots::within(descriptors, 0, 100_000).expect("enough");
            let (clients, peers) = (slots.clients.bounds, slots.peers.bounds);
            assert!(clients.all() + peers.all() <= descriptors - DESCRIPTORS_RESERVED);
            assert!(clients.new > 4 && clients.known >= clients.new && peers.known > 4);
        }
    }

    #[test]
    fn every_member_of_the_largest_cluster_has_a_slot_and_takes_none_from_clients() {
        let wanted = descriptors_wanted(5_000);
        let slots = ListenerSlots::within(wanted, 0, 5_000).expect("enough");
        assert_eq!(slots.clients.bounds.known, 5_000);
        assert!(slots.peers.bounds.known >= rejoin_core::limits::MEMBERS_MAX);
        let slots = ListenerSlots::within(2_048, 0, CLIENT_CONNECTIONS_DEFAULT).expect("enough");
        assert_eq!(slots.clients.bounds.known, CLIENT_CONNECTIONS_DEFAULT);
    }
}
