//! The one queue of each key, in which its writes wait for each other at their coordinator.
//!
//! Not in the paper. Coordinators do not wait for each other, so a key still gets a sibling from each of them.
//!
//! Invariant: writes that wait for the same thing go on in the order of their arrival.

use crate::coordinator::put::step::PutStep;
use crate::limits::{HEAVY_KEY_MS, HEAVY_OBJECT_BYTES};
use crate::names::{Key, Millis, RequestId};
use std::collections::{BTreeMap, VecDeque};

/// What a queued write waits for.
#[derive(Debug, PartialEq)]
enum Awaited {
    /// Its key is heavy. A put reads, stores and sends the whole object, however small its own value is. A burst of them would hold up
    /// the shard's other work, and take all its memory for requests. So one runs at a time, and heavy keys alternate (invariant 14).
    Room,
    /// It is ordered, or merges. Two puts that merged the same siblings at once would be siblings themselves.
    Turn,
    /// The key has undecided writes with tokens. Afterwards it takes this step.
    Offers(PutStep),
}

#[derive(Debug, Default)]
pub struct KeyQueues {
    queues: BTreeMap<Key, Queue>,
    /// The writes that have the turn of a key.
    turns: BTreeMap<RequestId, Key>,
    /// The keys whose objects were large when a put last read them.
    heavy: BTreeMap<Key, Heavy>,
    /// How often a write has been given room.
    rooms: u64,
}

#[derive(Debug, Default)]
struct Queue {
    is_turn_taken: bool,
    waiting: VecDeque<(RequestId, Awaited)>,
}

#[derive(Debug, Default)]
struct Heavy {
    running: Option<RequestId>,
    /// How many writes wait for room.
    waiting: usize,
    until: Millis,
    last_room: u64,
}

impl KeyQueues {
    /// Returns whether the write has its key's turn now. If not, it is queued.
    pub fn take_turn(&mut self, key: &Key, id: RequestId) -> bool {
        if self.has_turn(id) {
            return true;
        }
        let queue = self.queue(key);
        if std::mem::replace(&mut queue.is_turn_taken, true) {
            queue.waiting.push_back((id, Awaited::Turn));
            return false;
        }
        self.turns.insert(id, key.clone());
        true
    }

    /// Queues a write for the very next turn. Another one must have the present turn.
    pub fn take_next_turn(&mut self, key: &Key, id: RequestId) {
        let queue = self.queue(key);
        debug_assert!(queue.is_turn_taken, "a write has the key's turn");
        queue.waiting.push_front((id, Awaited::Turn));
    }

    pub fn has_turn(&self, id: RequestId) -> bool {
        self.turns.contains_key(&id)
    }

    /// The last write that waits for a key's turn, and the length of the key's queue.
    pub fn last(&self, key: &Key) -> Option<(RequestId, usize)> {
        let waiting = &self.queues.get(key)?.waiting;
        let (id, _) = waiting.iter().rfind(|(_, it)| *it == Awaited::Turn)?;
        Some((*id, waiting.len()))
    }

    /// Ends a write's turn, if it has one. Returns the write whose turn it is now.
    pub fn end_turn(&mut self, id: RequestId) -> Option<RequestId> {
        let key = self.turns.remove(&id)?;
        let next = self.change(&key, |queue| {
            let next = queue.take_first(|_, it| *it == Awaited::Turn);
            queue.is_turn_taken = next.is_some();
            next
        })?;
        self.turns.insert(next, key);
        Some(next)
    }

    pub fn await_offers(&mut self, key: &Key, id: RequestId, step: PutStep) {
        self.queue(key)
            .waiting
            .push_back((id, Awaited::Offers(step)));
    }

    /// Takes out the writes that wait for a key's offers.
    pub fn after_offers(&mut self, key: &Key) -> Vec<(RequestId, PutStep)> {
        let mut released = Vec::new();
        self.change(key, |queue| {
            for (id, awaited) in std::mem::take(&mut queue.waiting) {
                match awaited {
                    Awaited::Offers(step) => released.push((id, step)),
                    other => queue.waiting.push_back((id, other)),
                }
            }
            None
        });
        released
    }

    /// Records the size of the object that a put has read.
    pub fn on_read(&mut self, key: &Key, id: RequestId, bytes: usize, now: Millis) {
        if bytes >= HEAVY_OBJECT_BYTES {
            self.heavy.retain(|_, heavy| heavy.is_active(now));
            let heavy = self.heavy.entry(key.clone()).or_default();
            heavy.running = Some(id);
            heavy.until = now.after(HEAVY_KEY_MS);
        } else if let Some(heavy) = self.heavy.get_mut(key) {
            // The object has shrunk, so the puts that wait need not wait for each other.
            heavy.running = None;
            heavy.until = now;
        }
    }

    /// Returns whether the put may read its key now. If not, it is queued.
    pub fn take_room(&mut self, key: &Key, id: RequestId, now: Millis) -> bool {
        match self.heavy.get_mut(key) {
            Some(heavy) if heavy.is_active(now) && heavy.running != Some(id) => {
                heavy.waiting += 1;
                self.queue(key).waiting.push_back((id, Awaited::Room));
                false
            }
            _ => true,
        }
    }

    /// Forgets a put that has ended, possibly before it was given room.
    pub fn leave_room(&mut self, key: &Key, id: RequestId) {
        let Some(heavy) = self.heavy.get_mut(key) else {
            return;
        };
        if heavy.running.take_if(|running| *running == id).is_none() {
            self.take_from_room(key, |waiting| waiting == id);
        }
    }

    /// Whether `give_room` would return a put.
    pub fn can_give_room(&self) -> bool {
        self.heavy.values().any(Heavy::is_ready)
    }

    /// The next put of the heavy key that has waited longest. Its `take_room` now succeeds.
    pub fn give_room(&mut self) -> Option<RequestId> {
        let ready = self.heavy.iter().filter(|(_, heavy)| heavy.is_ready());
        let key = ready.min_by_key(|(_, heavy)| heavy.last_room)?.0.clone();
        let id = self.take_from_room(&key, |_| true);
        self.rooms += 1;
        let heavy = self.heavy.get_mut(&key)?;
        heavy.last_room = self.rooms;
        heavy.running = id;
        id
    }

    fn take_from_room(
        &mut self,
        key: &Key,
        is_wanted: impl Fn(RequestId) -> bool,
    ) -> Option<RequestId> {
        let id = self.change(key, |queue| {
            queue.take_first(|id, it| *it == Awaited::Room && is_wanted(id))
        })?;
        self.heavy.get_mut(key)?.waiting -= 1;
        Some(id)
    }

    fn queue(&mut self, key: &Key) -> &mut Queue {
        self.queues.entry(key.clone()).or_default()
    }

    /// Forgets the queue if that leaves it idle.
    fn change(
        &mut self,
        key: &Key,
        change: impl FnOnce(&mut Queue) -> Option<RequestId>,
    ) -> Option<RequestId> {
        let queue = self.queues.get_mut(key)?;
        let id = change(queue);
        if !queue.is_turn_taken && queue.waiting.is_empty() {
            self.queues.remove(key);
        }
        id
    }
}

impl Queue {
    fn take_first(&mut self, is_wanted: impl Fn(RequestId, &Awaited) -> bool) -> Option<RequestId> {
        let index = self
            .waiting
            .iter()
            .position(|(id, it)| is_wanted(*id, it))?;
        Some(self.waiting.remove(index)?.0)
    }
}

impl Heavy {
    fn is_active(&self, now: Millis) -> bool {
        self.running.is_some() || self.waiting > 0 || now < self.until
    }

    fn is_ready(&self) -> bool {
        self.running.is_none() && self.waiting > 0
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::names::BucketName;
    use bytes::Bytes;

    #[test]
    fn writes_go_on_in_their_order_and_leave_nothing_behind() {
        let key = Key::new(BucketName::new("b").unwrap(), Bytes::from("k")).unwrap();
        let [a, b, c, parked, large] = [1, 2, 3, 4, 5].map(|count| RequestId { life: 1, count });
        let mut queues = KeyQueues::default();
        assert!(queues.take_turn(&key, a));
        queues.on_read(&key, a, HEAVY_OBJECT_BYTES, Millis(0));
        assert!(!queues.take_room(&key, large, Millis(0)));
        queues.await_offers(&key, parked, PutStep::ReadLocal);
        assert_eq!([b, c].map(|id| queues.take_turn(&key, id)), [false; 2]);
        assert_eq!(
            [b, a, b, c].map(|id| queues.end_turn(id)),
            [None, Some(b), Some(c), None]
        );
        assert_eq!(queues.give_room(), None);
        queues.leave_room(&key, a);
        assert_eq!(queues.give_room(), Some(large));
        assert_eq!(queues.after_offers(&key), [(parked, PutStep::ReadLocal)]);
        assert!(queues.turns.is_empty() && queues.queues.is_empty());
    }
}
