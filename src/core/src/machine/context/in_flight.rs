//! The requests in flight at a shard: their ids, timers and memory, and the queue of those that wait for memory (Dynamo 6).
//!
//! The state of a request belongs to the component of its kind. A get holds what the replicas return, and a put holds its object
//! until the replicas have it, so the bound is in bytes as well as in requests.
//!
//! Invariant: a request has one timer while it is open (law 12), and its bytes are released when it is closed.

use crate::causality::dot::Incarnation;
use crate::coordinator::request::{GetRequest, PutRequest};
use crate::coordinator::scan::ScanRequest;
use crate::limits::{IN_FLIGHT_BYTES_MAX, IN_FLIGHT_MAX, SHARD_WAITING_MAX};
use crate::names::{ClientId, Millis, RequestId};
use std::collections::{BTreeMap, BTreeSet};

/// The component that a request belongs to.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum InFlightKind {
    Get,
    Put,
    Forward,
    HeldWrite,
    Vote,
    Relay,
    List,
    Scan,
    Feed,
    Restore,
    HintDelivery,
    Queued,
}

/// A request that waits for memory. Nothing of it has been stored.
#[derive(Debug)]
pub enum QueuedRequest {
    Get {
        client: ClientId,
        request: GetRequest,
        /// What an earlier attempt has shown it to hold; 0 if there was none.
        expected_bytes: usize,
    },
    Scan {
        client: ClientId,
        request: Box<ScanRequest>,
        /// As for a get.
        expected_bytes: usize,
    },
    Put {
        client: ClientId,
        request: Box<PutRequest>,
    },
}

#[derive(Debug)]
struct OpenRequest {
    kind: InFlightKind,
    timer: Millis,
    held_bytes: Option<usize>,
}

/// The open requests of one shard.
#[derive(Debug)]
pub struct RequestTable {
    last_id: RequestId,
    open: BTreeMap<RequestId, OpenRequest>,
    timers: BTreeSet<(Millis, RequestId)>,
    held_bytes: usize,
    held_bytes_max: usize,
    step_bytes: usize,
    /// Requests that hold memory although their clients are answered. They can be cut short.
    answered: BTreeSet<RequestId>,
    queue: BTreeMap<RequestId, QueuedRequest>,
    /// Inputs in the shard's inbox, as the shell last reported.
    backlog: usize,
}

impl RequestTable {
    pub fn new(incarnation: Incarnation) -> Self {
        Self {
            last_id: RequestId {
                life: incarnation.0,
                count: 0,
            },
            open: BTreeMap::new(),
            timers: BTreeSet::new(),
            held_bytes: 0,
            held_bytes_max: IN_FLIGHT_BYTES_MAX,
            step_bytes: 0,
            answered: BTreeSet::new(),
            queue: BTreeMap::new(),
            backlog: 0,
        }
    }

    /// Divides the node's memory for requests among its shards.
    pub fn set_shards(&mut self, shards: u16) {
        self.held_bytes_max = IN_FLIGHT_BYTES_MAX / usize::from(shards.max(1));
    }

    pub fn set_backlog(&mut self, inputs: usize) {
        self.backlog = inputs;
    }

    /// A fresh id, also for messages that belong to no open request.
    pub fn next_id(&mut self) -> RequestId {
        self.last_id.count += 1;
        self.last_id
    }

    pub fn last_id(&self) -> RequestId {
        self.last_id
    }

    pub fn open(&mut self, kind: InFlightKind, timer: Millis) -> RequestId {
        let id = self.next_id();
        self.open.insert(
            id,
            OpenRequest {
                kind,
                timer,
                held_bytes: None,
            },
        );
        self.timers.insert((timer, id));
        id
    }

    pub fn close(&mut self, id: RequestId) {
        if let Some(request) = self.open.remove(&id) {
            self.timers.remove(&(request.timer, id));
            self.held_bytes -= request.held_bytes.unwrap_or(0);
            self.answered.remove(&id);
        }
    }

    pub fn kind(&self, id: RequestId) -> Option<InFlightKind> {
        self.open.get(&id).map(|request| request.kind)
    }

    /// The open requests, oldest first.
    pub fn iter(&self) -> impl Iterator<Item = (RequestId, InFlightKind)> {
        self.open.iter().map(|(id, request)| (*id, request.kind))
    }

    pub fn count(&self) -> usize {
        self.open.len()
    }

    pub fn set_timer(&mut self, id: RequestId, at: Millis) {
        if let Some(request) = self.open.get_mut(&id)
            && request.timer != at
        {
            self.timers.remove(&(request.timer, id));
            request.timer = at;
            self.timers.insert((at, id));
        }
    }

    /// Has a request's timer fire by this time at the latest.
    pub fn hasten(&mut self, id: RequestId, at: Millis) {
        if let Some(request) = self.open.get(&id) {
            self.set_timer(id, request.timer.min(at));
        }
    }

    pub fn next_deadline(&self) -> Option<Millis> {
        self.timers.first().map(|(at, _)| *at)
    }

    /// The first request whose timer has fired. Its component must close it or set a later timer.
    pub fn due(&self, now: Millis) -> Option<RequestId> {
        let (at, id) = *self.timers.first()?;
        (at <= now).then_some(id)
    }

    pub fn is_full(&self) -> bool {
        self.count() >= IN_FLIGHT_MAX
    }

    pub fn is_backlogged(&self) -> bool {
        self.backlog >= SHARD_WAITING_MAX
    }

    /// The limit that makes the shard refuse new requests, if it has reached one.
    pub fn overload(&self) -> Option<usize> {
        let backlog = self.is_backlogged().then_some(SHARD_WAITING_MAX);
        self.is_full().then_some(IN_FLIGHT_MAX).or(backlog)
    }

    /// Whether another request may start. It may need more than is left: one request is always served, whatever its size.
    pub fn has_memory(&self) -> bool {
        self.held_bytes < self.held_bytes_max
    }

    /// Whether a request holds memory already, or there is some left.
    pub fn may_hold(&self, id: RequestId) -> bool {
        self.has_memory() || self.holds_memory(id)
    }

    fn holds_memory(&self, id: RequestId) -> bool {
        self.open
            .get(&id)
            .is_some_and(|request| request.held_bytes.is_some())
    }

    /// Sets the bytes that a request holds.
    pub fn hold(&mut self, id: RequestId, bytes: usize) {
        if let Some(request) = self.open.get_mut(&id) {
            let before = request.held_bytes.replace(bytes).unwrap_or(0);
            self.held_bytes = self.held_bytes + bytes - before;
            self.step_bytes += bytes.saturating_sub(before);
        }
    }

    pub fn begin_step(&mut self) {
        debug_assert_eq!(
            self.open.len(),
            self.timers.len(),
            "each open request has one timer"
        );
        debug_assert!(
            !self.open.is_empty() || (self.held_bytes == 0 && self.queue.is_empty()),
            "a closed request holds nothing"
        );
        self.step_bytes = 0;
    }

    /// Counts bytes that a request has read and may never hold, because it can still be refused.
    pub fn on_read(&mut self, bytes: usize) {
        self.step_bytes += bytes;
    }

    /// The bytes that requests have read or taken since `begin_step`, whether or not they still hold them.
    pub fn step_bytes(&self) -> usize {
        self.step_bytes
    }

    pub fn on_answered(&mut self, id: RequestId) {
        if self.holds_memory(id) {
            self.answered.insert(id);
        }
    }

    /// The oldest request that can be cut short to free memory.
    pub fn next_answered(&mut self) -> Option<RequestId> {
        self.answered.pop_first()
    }

    pub fn enqueue(&mut self, request: QueuedRequest, deadline: Millis) {
        let id = self.open(InFlightKind::Queued, deadline);
        self.queue.insert(id, request);
    }

    pub fn first_queued(&self) -> Option<RequestId> {
        self.queue.keys().next().copied()
    }

    /// Takes a request out of the queue, with its deadline.
    pub fn dequeue(&mut self, id: RequestId) -> Option<(QueuedRequest, Millis)> {
        let dequeued = (self.queue.remove(&id)?, self.open.get(&id)?.timer);
        self.close(id);
        Some(dequeued)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn what_a_request_holds_is_given_back_whole_when_it_ends() {
        let mut table = RequestTable::new(Incarnation(1));
        table.set_shards(4);
        let [first, second, third] = [1, 2, 3].map(|at| table.open(InFlightKind::Get, Millis(at)));
        table.hold(first, table.held_bytes_max - 1);
        assert!(table.has_memory());
        table.hold(second, 3 * table.held_bytes_max);
        assert!(!table.has_memory());
        table.hold(second, 1);
        table.on_answered(second);
        assert!(!table.has_memory());
        assert!(table.may_hold(first) && !table.may_hold(third));
        for id in [second, first, first] {
            table.close(id);
        }
        assert_eq!((table.held_bytes, table.next_answered()), (0, None));
    }

    #[test]
    fn a_request_has_one_timer_until_it_is_closed() {
        let mut table = RequestTable::new(Incarnation(1));
        let id = table.open(InFlightKind::Put, Millis(5));
        table.set_timer(id, Millis(9));
        assert_eq!(
            (table.due(Millis(8)), table.due(Millis(9))),
            (None, Some(id))
        );
        table.close(id);
        table.set_timer(id, Millis(12));
        assert_eq!(table.next_deadline(), None);
    }
}
