//! Makes the puts to keys with large objects take turns with all other work of a shard.
//!
//! A put reads, stores and sends the whole object, however small its own value is. A burst of puts to one large object would hold
//! up everything behind it in the inbox, and take all the memory for requests. They wait here instead, and each tick runs one.
//!
//! Invariant: the puts to one key run in the order of their arrival, and keys take turns (invariant 14).

use crate::limits::{HEAVY_KEY_MS, HEAVY_OBJECT_BYTES};
use crate::names::{Key, Millis, RequestId};
use std::collections::{BTreeMap, VecDeque};

/// The keys whose objects were large when a put last read them, and the puts that wait for them.
#[derive(Debug, Default)]
pub struct HeavyKeys {
    lines: BTreeMap<Key, Line>,
    /// The put that `take_next` has let through.
    running: Option<RequestId>,
    turns: u64,
}

#[derive(Debug, Default)]
struct Line {
    waiting: VecDeque<RequestId>,
    heavy_until: Millis,
    last_turn: u64,
}

impl HeavyKeys {
    /// Records the size of the object that a put has read.
    pub fn on_read(&mut self, key: &Key, bytes: usize, now: Millis) {
        if bytes >= HEAVY_OBJECT_BYTES {
            self.lines.retain(|_, line| line.is_active(now));
            self.lines.entry(key.clone()).or_default().heavy_until = now.after(HEAVY_KEY_MS);
        }
    }

    /// Returns whether the put may read its key now. If not, it is queued.
    pub fn enter(&mut self, key: &Key, id: RequestId, now: Millis) -> bool {
        if self.running.take_if(|running| *running == id).is_some() {
            return true;
        }
        match self.lines.get_mut(key) {
            Some(line) if line.is_active(now) => {
                line.waiting.push_back(id);
                false
            }
            _ => true,
        }
    }

    /// Forgets a put that has ended, possibly before its turn.
    pub fn leave(&mut self, key: &Key, id: RequestId) {
        if let Some(line) = self.lines.get_mut(key) {
            line.waiting.retain(|waiting| *waiting != id);
        }
    }

    /// Whether `take_next` would return a put.
    pub fn has_next(&self, is_ready: impl Fn(&Key) -> bool) -> bool {
        self.lines
            .iter()
            .any(|(key, line)| !line.waiting.is_empty() && is_ready(key))
    }

    /// The first put of the ready key whose last turn is longest ago. Its next `enter` succeeds.
    pub fn take_next(&mut self, is_ready: impl Fn(&Key) -> bool) -> Option<RequestId> {
        let (_, line) = self
            .lines
            .iter_mut()
            .filter(|(key, line)| !line.waiting.is_empty() && is_ready(key))
            .min_by_key(|(_, line)| line.last_turn)?;
        self.turns += 1;
        line.last_turn = self.turns;
        self.running = line.waiting.pop_front();
        self.running
    }
}

impl Line {
    fn is_active(&self, now: Millis) -> bool {
        !self.waiting.is_empty() || now < self.heavy_until
    }
}
