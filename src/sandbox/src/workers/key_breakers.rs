//! The breakers of single keys, so that a key on which a plugin keeps failing rests alone.
//!
//! Invariant: only keys whose latest call failed are remembered, and at most `BREAKER_KEYS_MAX` of them.

use super::breaker::Breaker;
use rejoin_core::limits::BREAKER_KEYS_MAX;
use std::collections::VecDeque;

/// The failing keys of one plugin in one bucket.
#[derive(Debug, Default)]
pub struct KeyBreakers {
    /// By the hash of the key and the sender, the latest failure last.
    failing: VecDeque<(u128, Breaker)>,
}

impl KeyBreakers {
    /// Lets a question about a key through, or says for how many milliseconds none is.
    pub fn admit(&mut self, key: u128, now_ms: u64, question: u64) -> Result<(), u64> {
        match self.index_of(key) {
            Some(index) => self.failing[index].1.admit(now_ms, question),
            None => Ok(()),
        }
    }

    pub fn on_success(&mut self, key: u128) {
        self.take(key);
    }

    /// Returns whether this is the key's first failure since it was last answered.
    pub fn on_failure(&mut self, key: u128, now_ms: u64, question: u64) -> bool {
        let known = self.take(key);
        let mut breaker = known.unwrap_or_default();
        breaker.on_failure(now_ms, question);
        if self.failing.len() == BREAKER_KEYS_MAX {
            self.failing.pop_front();
        }
        self.failing.push_back((key, breaker));
        known.is_none()
    }

    /// The question was not put after all, or its failure is this node's.
    pub fn on_nothing(&mut self, key: u128, now_ms: u64, question: u64) {
        if let Some(index) = self.index_of(key) {
            self.failing[index].1.on_nothing(now_ms, question);
        }
    }

    fn take(&mut self, key: u128) -> Option<Breaker> {
        let index = self.index_of(key)?;
        self.failing.remove(index).map(|(_, breaker)| breaker)
    }

    fn index_of(&self, key: u128) -> Option<usize> {
        self.failing.iter().position(|(known, _)| *known == key)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn key_that_failed_longest_ago_is_forgotten() {
        let mut breakers = KeyBreakers::default();
        for number in 0..=BREAKER_KEYS_MAX {
            assert!(breakers.on_failure(number as u128, 0, 1));
        }
        assert_eq!(breakers.failing.len(), BREAKER_KEYS_MAX);
        assert!(!breakers.on_failure(1, 0, 1));
        assert!(breakers.on_failure(0, 0, 1));
    }
}
