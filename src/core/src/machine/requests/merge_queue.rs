//! Makes the puts of one key merge one after the other, so that a burst of writers does not leave a sibling each.
//!
//! Not in the paper. Two puts that merged the same siblings at once would be siblings themselves. Coordinators do not wait for
//! each other, so a key has at most one merged sibling for each coordinator.
//!
//! Ordered writes take their turns here too.
//!
//! Invariant: one put at a time has the turn of a key, in the order of arrival.

use crate::names::{Key, RequestId};
use std::collections::{BTreeMap, VecDeque};

/// The put that merges under each key, and those that wait for it.
#[derive(Debug, Default)]
pub struct MergeQueue {
    merging: BTreeMap<RequestId, Key>,
    waiting: BTreeMap<Key, VecDeque<RequestId>>,
}

impl MergeQueue {
    /// Returns whether the put may merge now. If not, it is queued.
    pub fn enter(&mut self, key: &Key, id: RequestId) -> bool {
        if self.merging.contains_key(&id) {
            return true;
        }
        if let Some(waiting) = self.waiting.get_mut(key) {
            waiting.push_back(id);
            return false;
        }
        self.waiting.insert(key.clone(), VecDeque::new());
        self.merging.insert(id, key.clone());
        true
    }

    /// Queues a put ahead of all others. Another one must have the key's turn.
    pub fn enter_next(&mut self, key: &Key, id: RequestId) {
        debug_assert!(self.waiting.contains_key(key), "a put has the key's turn");
        if let Some(waiting) = self.waiting.get_mut(key) {
            waiting.push_front(id);
        }
    }

    pub fn has_turn(&self, id: RequestId) -> bool {
        self.merging.contains_key(&id)
    }

    /// The last put in a key's queue, and the length of the queue.
    pub fn last(&self, key: &Key) -> Option<(RequestId, usize)> {
        let waiting = self.waiting.get(key)?;
        Some((*waiting.back()?, waiting.len()))
    }

    /// Ends a put's turn, if it has it. Returns the put whose turn it is now.
    pub fn leave(&mut self, id: RequestId) -> Option<RequestId> {
        debug_assert_eq!(
            self.merging.len(),
            self.waiting.len(),
            "one put has the turn of each key"
        );
        let key = self.merging.remove(&id)?;
        let Some(next) = self.waiting.get_mut(&key)?.pop_front() else {
            self.waiting.remove(&key);
            return None;
        };
        self.merging.insert(next, key);
        Some(next)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::names::BucketName;
    use bytes::Bytes;

    #[test]
    fn puts_of_one_key_merge_in_their_order_and_leave_nothing_behind() {
        let key = Key::new(BucketName::new("b").unwrap(), Bytes::from("k")).unwrap();
        let ids = [1, 2, 3].map(|count| RequestId { life: 1, count });
        let mut queue = MergeQueue::default();
        assert_eq!(ids.map(|id| queue.enter(&key, id)), [true, false, false]);
        assert_eq!(queue.leave(ids[1]), None);
        assert_eq!(
            ids.map(|id| queue.leave(id)),
            [Some(ids[1]), Some(ids[2]), None]
        );
        assert!(queue.merging.is_empty() && queue.waiting.is_empty());
    }
}
