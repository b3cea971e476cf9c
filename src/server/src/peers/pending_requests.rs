//! The unanswered requests to one peer, so that their senders can be notified when the connection breaks.
//!
//! An answer can also be lost on a live stream: a queue was full, or a message was rejected. No sender waits longer than the
//! lifetime of a request, so an entry is kept that long.
//!
//! Invariant: while new requests arrive, no entry is kept for longer than two request lifetimes.

use rejoin_core::coordinator::replica_slot::Standing;
use rejoin_core::coordinator::request::PutError;
use rejoin_core::limits::ASKED_LIFE_MS;
use rejoin_core::machine::message::{Message, ReplicaFailure};
use rejoin_core::names::RequestId;
use rejoin_core::repair::inquiry::{TreeAnswer, TreeRefusal};
use std::collections::HashMap;
use std::time::{Duration, Instant};

/// Pending requests of any kind, by request id.
#[derive(Debug)]
pub struct Unanswered<K> {
    /// The entries of the current period and the previous one; the older entries are dropped when a period ends.
    lives: [HashMap<RequestId, K>; 2],
    since: Instant,
}

/// The kind of a request, which decides the reply that says that it has failed.
#[derive(Clone, Copy)]
pub enum Asked {
    Read,
    Write,
    Vote,
    Forward,
    List,
    Scan,
    Feed,
    Repair,
}

impl<K> Default for Unanswered<K> {
    fn default() -> Self {
        Self {
            lives: Default::default(),
            since: Instant::now(),
        }
    }
}

impl<K> Unanswered<K> {
    pub fn insert(&mut self, request_id: RequestId, kind: K, now: Instant) {
        let life = now.saturating_duration_since(self.since);
        if life >= Duration::from_millis(ASKED_LIFE_MS) {
            self.lives[1] = std::mem::take(&mut self.lives[0]);
            self.since = now;
        }
        self.lives[0].insert(request_id, kind);
    }

    pub fn remove(&mut self, request_id: RequestId) -> Option<K> {
        let [newer, older] = self.lives.each_mut().map(|life| life.remove(&request_id));
        newer.or(older)
    }

    pub fn len(&self) -> usize {
        self.lives.iter().map(HashMap::len).sum()
    }

    /// Removes and returns all entries.
    pub fn take(&mut self) -> impl Iterator<Item = (RequestId, K)> + use<K> {
        std::mem::take(&mut self.lives).into_iter().flatten()
    }
}

/// `None` for a message that waits for no answer.
pub fn asked(message: &Message) -> Option<Asked> {
    match message {
        Message::Read { .. } => Some(Asked::Read),
        Message::Write { .. } => Some(Asked::Write),
        Message::Vote { .. } => Some(Asked::Vote),
        Message::VoteReply { .. } => None,
        Message::Forward { .. } => Some(Asked::Forward),
        Message::List { .. } => Some(Asked::List),
        Message::Scan { .. } => Some(Asked::Scan),
        Message::Repair { .. } => Some(Asked::Repair),
        Message::Feed { .. } => Some(Asked::Feed),
        Message::Repaired { .. } | Message::FeedReply { .. } | Message::FeedChanged { .. } => None,
        Message::ReadReply { .. } | Message::WriteReply { .. } | Message::ForwardReply { .. } => {
            None
        }
        Message::ListReply { .. } | Message::ScanReply { .. } | Message::ReadMatch { .. } => None,
        Message::Ping { .. } | Message::Pong { .. } | Message::OfferReply { .. } => None,
    }
}

/// A request whose stream broke may or may not have been served.
pub fn broken(request_id: RequestId, kind: Asked) -> Message {
    let unreachable = ReplicaFailure::Unreachable;
    match kind {
        Asked::Read => Message::ReadReply {
            request_id,
            outcome: Err(unreachable),
            standing: Standing::Asked,
        },
        Asked::Write => Message::WriteReply {
            request_id,
            outcome: Err(unreachable),
        },
        Asked::Vote => Message::VoteReply {
            request_id,
            outcome: Err(unreachable),
        },
        Asked::List => Message::ListReply {
            request_id,
            outcome: Err(unreachable),
            standing: Standing::Asked,
        },
        Asked::Scan => Message::ScanReply {
            request_id,
            outcome: Err(unreachable),
        },
        Asked::Feed => Message::FeedReply {
            request_id,
            outcome: Err(unreachable),
        },
        Asked::Repair => Message::Repaired {
            holding: Default::default(),
            request_id,
            answer: Box::new(TreeAnswer::Refused(TreeRefusal::Unreachable)),
        },
        Asked::Forward => Message::ForwardReply {
            request_id,
            outcome: Err(PutError::Unheard {
                reason: "the connection to the coordinator broke".to_owned(),
            }),
        },
    }
}

/// The reply to a forwarded write that a stopping node has not started.
pub fn refused_by_stop(request_id: RequestId) -> Message {
    Message::ForwardReply {
        request_id,
        outcome: Err(PutError::NotStored("it is stopping".to_owned())),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn request_id(count: u64) -> RequestId {
        RequestId { life: 1, count }
    }

    #[test]
    fn what_nobody_can_still_wait_for_is_forgotten_though_no_answer_came() {
        let mut asked = Unanswered::default();
        let start = Instant::now();
        let half = Duration::from_millis(ASKED_LIFE_MS / 2);
        for count in 0..1_000 {
            asked.insert(request_id(count), (), start + half * count as u32);
        }
        assert!(asked.len() <= 5, "{} are remembered", asked.len());
        asked.remove(request_id(999));
        let left: Vec<u64> = asked
            .take()
            .map(|(request_id, ())| request_id.count)
            .collect();
        assert!(left.contains(&998) && !left.contains(&999), "{left:?}");
        assert_eq!(asked.len(), 0);
    }
}
