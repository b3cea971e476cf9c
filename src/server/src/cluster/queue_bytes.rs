//! Bytes that wait to be sent to a peer, and to all of them.
//!
//! Only counts; `peers` owns the queues.
//!
//! Invariant: the bytes of a message are released once, when it leaves the queue or is dropped with it.

use rejoin_core::limits::{PEER_LETTER_SMALL_BYTES, PEER_QUEUE_BYTES_MAX, PEER_QUEUES_BYTES_MAX};
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering::SeqCst};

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
        let is_free = here == 0 || bytes <= PEER_LETTER_SMALL_BYTES;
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

    #[test]
    fn a_queue_takes_what_there_is_room_for_and_gives_all_of_it_back() {
        let all = Arc::default();
        let (load, other) = (Load::beside(&all), Load::beside(&all));
        let largest = load.take(2 * PEER_QUEUES_BYTES_MAX);
        assert!(largest.is_some(), "nothing waits");
        assert!(load.take(PEER_LETTER_SMALL_BYTES + 1).is_none());
        assert!(load.take(PEER_LETTER_SMALL_BYTES).is_some());
        let next = other.take(PEER_QUEUE_BYTES_MAX);
        assert!(next.is_some(), "nothing waits for the other");
        drop(largest);
        assert!(load.take(PEER_QUEUE_BYTES_MAX).is_some());
        drop(next);
        assert_eq!(all.load(SeqCst), 0);
    }
}
