//! Makes the puts to keys with large objects take turns with all other work of a shard.
//!
//! A put reads, stores and sends the whole object, however small its own value is. A burst of puts to one large object would hold
//! up everything behind it in the inbox and on the links to peers, and take all the memory for requests. They wait here instead.
//!
//! Invariant: a heavy key has one put in progress at a time, in the order of arrival, and keys take turns (invariant 14).

use crate::limits::{HEAVY_KEY_MS, HEAVY_OBJECT_BYTES};
use crate::names::{Key, Millis, RequestId};
use std::collections::{BTreeMap, VecDeque};

/// The keys whose objects were large when a put last read them, and the puts that wait for them.
#[derive(Debug, Default)]
pub struct HeavyKeys {
    lines: BTreeMap<Key, Line>,
    turns: u64,
}

#[derive(Debug, Default)]
struct Line {
    running: Option<RequestId>,
    waiting: VecDeque<RequestId>,
    heavy_until: Millis,
    last_turn: u64,
}

impl HeavyKeys {
    /// Records the size of the object that a put has read.
    pub fn on_read(&mut self, key: &Key, id: RequestId, bytes: usize, now: Millis) {
        if bytes >= HEAVY_OBJECT_BYTES {
            self.lines.retain(|_, line| line.is_active(now));
            let line = self.lines.entry(key.clone()).or_default();
            line.running = Some(id);
            line.heavy_until = now.after(HEAVY_KEY_MS);
        } else if let Some(line) = self.lines.get_mut(key) {
            // The object has shrunk, so the puts that wait need not wait for each other.
            line.running = None;
            line.heavy_until = now;
        }
    }

    /// Returns whether the put may read its key now. If not, it is queued.
    pub fn enter(&mut self, key: &Key, id: RequestId, now: Millis) -> bool {
        match self.lines.get_mut(key) {
            Some(line) if line.is_active(now) && line.running != Some(id) => {
                line.waiting.push_back(id);
                false
            }
            _ => true,
        }
    }

    /// Forgets a put that has ended, possibly before its turn.
    pub fn leave(&mut self, key: &Key, id: RequestId) {
        if let Some(line) = self.lines.get_mut(key)
            && line.running.take_if(|running| *running == id).is_none()
        {
            line.waiting.retain(|waiting| *waiting != id);
        }
    }

    /// Whether `take_next` would return a put.
    pub fn has_next(&self) -> bool {
        self.lines.values().any(Line::is_ready)
    }

    /// The next put of the key whose last turn is longest ago. Its `enter` now succeeds.
    pub fn take_next(&mut self) -> Option<RequestId> {
        let line = self
            .lines
            .values_mut()
            .filter(|line| line.is_ready())
            .min_by_key(|line| line.last_turn)?;
        self.turns += 1;
        line.last_turn = self.turns;
        line.running = line.waiting.pop_front();
        line.running
    }
}

impl Line {
    fn is_active(&self, now: Millis) -> bool {
        self.running.is_some() || !self.waiting.is_empty() || now < self.heavy_until
    }

    fn is_ready(&self) -> bool {
        self.running.is_none() && !self.waiting.is_empty()
    }
}
