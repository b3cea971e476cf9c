//! What one peer was asked and has not answered, so that whoever waits for it is told when the connection breaks.
//!
//! An answer can be lost on a stream that lives: a queue was full, or a message was not believed. Nobody waits for it for
//! longer than a request can take, and so long it is remembered.
//!
//! Invariant: nothing is remembered for longer than two lives of a request while others follow.

use rejoin_core::limits::ASKED_LIFE_MS;
use rejoin_core::names::RequestId;
use std::collections::HashMap;
use std::time::{Duration, Instant};

/// Questions by request id, of whatever kind.
#[derive(Debug)]
pub struct Unanswered<K> {
    /// Of this life and of the one before; when it is over, the older ones go.
    lives: [HashMap<RequestId, K>; 2],
    since: Instant,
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

    pub fn remove(&mut self, request_id: RequestId) {
        for life in &mut self.lives {
            life.remove(&request_id);
        }
    }

    pub fn len(&self) -> usize {
        self.lives.iter().map(HashMap::len).sum()
    }

    /// All of them, which are forgotten.
    pub fn take(&mut self) -> impl Iterator<Item = (RequestId, K)> + use<K> {
        std::mem::take(&mut self.lives).into_iter().flatten()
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
