//! The messages that wait for a peer: their bytes, and their age when a shard processes them. `link` owns the queues.
//!
//! The tombstone horizon depends on a bound on that age: a request sent before all replicas had a tombstone must not be served
//! after the tombstone is removed. The clocks of two nodes are not compared; each node adds the time that the message waited there:
//! in the sender's queue, while the receiver was busy or paused, and in the shard's inbox.
//!
//! Invariant: a request that has waited for longer than `MESSAGE_LIFE_MS_MAX` is not served, and its sender is told. The bytes of a
//! message are released once, when it leaves the queue or is dropped with it.

use rejoin_core::health::Health;
use rejoin_core::limits::{
    MESSAGE_LIFE_MS_MAX, PEER_MESSAGE_SMALL_BYTES, PEER_QUEUE_BYTES_MAX, PEER_QUEUES_BYTES_MAX,
};
use rejoin_core::machine::message::Message;
use rejoin_core::membership::gossip::Gossip;
use std::sync::Arc;
use std::sync::atomic::AtomicUsize;
use std::sync::atomic::Ordering::SeqCst;
use std::time::{Duration, Instant};

/// A peer message, sent to one other node over its stream.
#[derive(Debug)]
pub enum OutgoingMessage {
    /// From shard to shard.
    Message(Message),
    /// From membership node to membership node.
    Gossip {
        gossip: Gossip,
        /// That of the sender.
        health: Health,
    },
}

/// A peer message in the queue of a stream.
#[derive(Debug)]
pub struct Queued<L> {
    pub outgoing: L,
    since: Instant,
    /// Its share of the queue's bytes, released when it is dropped.
    _weight: Weight,
}

impl<L> Queued<L> {
    pub fn now(outgoing: L, weight: Weight) -> Self {
        Self {
            outgoing,
            since: Instant::now(),
            _weight: weight,
        }
    }

    pub fn waited_ms(&self) -> u64 {
        self.since.elapsed().as_millis() as u64
    }
}

/// Estimates, for each frame of one stream, since when its messages have been in flight.
#[derive(Debug)]
pub struct FrameAge {
    /// When the previous frame was finished. A frame that arrived meanwhile may have waited since `busy_since`.
    idle_since: Instant,
    busy_since: Instant,
}

impl FrameAge {
    pub fn new(now: Instant) -> Self {
        Self {
            idle_since: now,
            busy_since: now,
        }
    }

    /// Records a frame whose envelopes waited `waited_ms` at their sender and in the socket; returns since when they have been in flight.
    pub fn read(&mut self, now: Instant, waited_ms: u64) -> Instant {
        let behind = self.idle_since.saturating_duration_since(self.busy_since);
        self.busy_since = now;
        let waited = Duration::from_millis(waited_ms.min(MESSAGE_LIFE_MS_MAX + 1));
        // On underflow, the process is too young to have read anything that old.
        now.checked_sub(behind + waited).unwrap_or(now)
    }

    /// Records that the whole frame has been delivered to the shards.
    pub fn done(&mut self, now: Instant) {
        self.idle_since = now;
    }
}

/// The reply for a request that is too old to be served.
pub fn refused(message: &Message, age: Duration) -> Option<Message> {
    match age > Duration::from_millis(MESSAGE_LIFE_MS_MAX) {
        true => message.undelivered(),
        false => None,
    }
}

/// The bytes queued for one peer.
#[derive(Debug, Clone, Default)]
pub struct Load {
    here: Arc<AtomicUsize>,
    /// For all peers of the node.
    all: Arc<AtomicUsize>,
}

impl Load {
    /// A counter for another peer that shares the node's total.
    pub fn beside(all: &Arc<AtomicUsize>) -> Self {
        Self {
            here: Arc::default(),
            all: Arc::clone(all),
        }
    }

    /// The bytes that are queued for this peer.
    pub fn bytes(&self) -> usize {
        self.here.load(SeqCst)
    }

    /// Reserves bytes for a message; `None` if too much is queued. An empty queue accepts a message of any size, and small
    /// messages, such as acknowledgements and refusals, are bounded by their number.
    pub fn take(&self, bytes: usize) -> Option<Weight> {
        let (here, all) = (
            self.here.fetch_add(bytes, SeqCst),
            self.all.fetch_add(bytes, SeqCst),
        );
        let weight = Weight {
            load: self.clone(),
            bytes,
        };
        let is_free = here == 0 || bytes <= PEER_MESSAGE_SMALL_BYTES;
        let has_room = here + bytes <= PEER_QUEUE_BYTES_MAX && all + bytes <= PEER_QUEUES_BYTES_MAX;
        (is_free || has_room).then_some(weight)
    }
}

/// The reserved bytes of one queued message.
#[derive(Debug)]
pub struct Weight {
    load: Load,
    bytes: usize,
}

impl Drop for Weight {
    fn drop(&mut self) {
        self.load.here.fetch_sub(self.bytes, SeqCst);
        self.load.all.fetch_sub(self.bytes, SeqCst);
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use rejoin_core::bucket::Ack;
    use rejoin_core::causality::object::Object;
    use rejoin_core::machine::message::ReplicaFailure;
    use rejoin_core::names::{BucketName, Key, RequestId};

    fn repair() -> Message {
        let bucket = BucketName::new("b").expect("a good name");
        Message::Write {
            request_id: RequestId { life: 1, count: 2 },
            key: Key::new(bucket, "k".into()).expect("a good key"),
            object: Object::default(),
            replaced: Vec::new(),
            ack: Ack::Buffered,
            hint_for: None,
            placement_version: 1,
            is_new: false,
            passes_on: false,
            is_from_hint: false,
            offer: None,
        }
    }

    #[test]
    fn a_request_that_has_waited_for_longer_than_its_life_is_refused_by_name() {
        let life = Duration::from_millis(MESSAGE_LIFE_MS_MAX);
        assert_eq!(refused(&repair(), life), None);
        let refused_as = Message::WriteReply {
            request_id: RequestId { life: 1, count: 2 },
            outcome: Err(ReplicaFailure::Unreachable),
        };
        let late = life + Duration::from_millis(1);
        assert_eq!(refused(&repair(), late), Some(refused_as.clone()));
        assert_eq!(
            refused(&refused_as, late),
            None,
            "a reply is left to who asked"
        );
    }

    #[test]
    fn the_time_at_the_sender_and_behind_another_frame_counts() {
        let start = Instant::now() + Duration::from_secs(3_600);
        let at = |seconds: u64| start + Duration::from_secs(seconds);
        let mut age = FrameAge::new(at(0));
        assert_eq!(age.read(at(1), 0), at(1), "nothing was before");
        age.done(at(7));
        assert_eq!(
            age.read(at(7), 2_000),
            start - Duration::from_secs(1),
            "it came behind six seconds of work"
        );
        age.done(at(7));
        assert_eq!(
            age.read(at(9), u64::MAX).max(at(0)),
            at(0),
            "older than its life, whatever is claimed"
        );
    }

    #[test]
    fn a_queue_takes_what_there_is_room_for_and_gives_all_of_it_back() {
        let all = Arc::default();
        let (load, other) = (Load::beside(&all), Load::beside(&all));
        let largest = load.take(2 * PEER_QUEUES_BYTES_MAX);
        assert!(largest.is_some(), "nothing waits");
        assert!(load.take(PEER_MESSAGE_SMALL_BYTES + 1).is_none());
        assert!(load.take(PEER_MESSAGE_SMALL_BYTES).is_some());
        let next = other.take(PEER_QUEUE_BYTES_MAX);
        assert!(next.is_some(), "nothing waits for the other");
        drop(largest);
        assert!(load.take(PEER_QUEUE_BYTES_MAX).is_some());
        drop(next);
        assert_eq!(all.load(SeqCst), 0);
    }
}
