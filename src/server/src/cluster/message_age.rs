//! How old a message is by the time that somebody acts on it.
//!
//! Not in the paper. The horizon after which a delete is forgotten rests on a bound of that age: a request that was
//! said before everybody had the delete must not be served after it is gone. The clocks of two nodes are not compared;
//! each adds what the message has waited for with it: in the queue of its sender, behind what its receiver was busy
//! with, and in the inbox of its shard.
//!
//! Invariant: a request that has waited for longer than `MESSAGE_LIFE_MS_MAX` is not served, and its sender is told.

use super::queue_bytes::Weight;
use rejoin_core::limits::MESSAGE_LIFE_MS_MAX;
use rejoin_core::machine::message::Message;
use std::time::{Duration, Instant};

/// A letter in the queue of a stream.
#[derive(Debug)]
pub struct Queued<L> {
    pub letter: L,
    since: Instant,
    /// What it takes of the queue's room, until it is dropped.
    _weight: Weight,
}

impl<L> Queued<L> {
    pub fn now(letter: L, weight: Weight) -> Self {
        Self {
            letter,
            since: Instant::now(),
            _weight: weight,
        }
    }

    pub fn waited_ms(&self) -> u64 {
        self.since.elapsed().as_millis() as u64
    }
}

/// Reads frames of one stream and says since when what they hold has been under way.
#[derive(Debug)]
pub struct FrameAge {
    /// When the frame before this one was done with: what came meanwhile may have waited since it was begun.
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

    /// A frame was read, whose envelopes have waited for so long at their sender.
    pub fn read(&mut self, now: Instant, waited_ms: u64) -> Instant {
        let behind = self.idle_since.saturating_duration_since(self.busy_since);
        self.busy_since = now;
        let waited = Duration::from_millis(waited_ms.min(MESSAGE_LIFE_MS_MAX + 1));
        // A process so young has read nothing that is older.
        now.checked_sub(behind + waited).unwrap_or(now)
    }

    /// All of the frame is with its shards.
    pub fn done(&mut self, now: Instant) {
        self.idle_since = now;
    }
}

/// What the sender is told if a request has come too late to be served.
pub fn refused(message: &Message, age: Duration) -> Option<Message> {
    match age > Duration::from_millis(MESSAGE_LIFE_MS_MAX) {
        true => message.undelivered(),
        false => None,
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
}
