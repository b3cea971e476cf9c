//! The change event that a watcher receives: the current versions of a key.
//!
//! Not in the paper. Carries no values and decides nothing; no write waits for it.
//!
//! Invariant: a change names at most `CHANGE_DOTS_MAX` dots, however many siblings there are.

use crate::causality::document::is_voided;
use crate::causality::dot::Dot;
use crate::causality::object::{ClockHash, Object};
use crate::limits::CHANGE_DOTS_MAX;
use crate::names::Key;
use crate::owned_bytes::ALLOCATION_BYTES;

/// The state of a local record after a change.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct KeyChange {
    pub key: Key,
    /// The dots of the first versions, tombstones included.
    pub dots: Vec<Dot>,
    /// The total number of versions.
    pub standing: usize,
    /// Until when one of them holds a value that is shown; 0: none does.
    pub live_until_ms: u64,
    pub clock: ClockHash,
    /// Enough owners are known to have these versions for any default get to show them.
    pub is_settled: bool,
}

impl KeyChange {
    /// The change event for `object`, which is now stored under `key`.
    pub fn of(key: &Key, object: &Object) -> Self {
        let expiries = object
            .unended_values()
            .map(|version| version.expires_at_ms.unwrap_or(u64::MAX));
        let standing = object.versions().count();
        let mut dots = Vec::with_capacity(standing.min(CHANGE_DOTS_MAX)); // Many are held for long.
        dots.extend(object.versions().take(CHANGE_DOTS_MAX).map(|(dot, _)| dot));
        Self {
            key: key.clone(),
            dots,
            standing,
            live_until_ms: expiries.max().filter(|_| !is_voided(object)).unwrap_or(0),
            clock: object.clock_hash(),
            is_settled: false,
        }
    }

    /// Whether a reader is shown a value, by this wall clock.
    pub fn is_live(&self, wall_ms: u64) -> bool {
        wall_ms < self.live_until_ms
    }

    /// The time at which the last visible value expires; none: there is no such time.
    pub fn expires_at_ms(&self) -> Option<u64> {
        (1..u64::MAX)
            .contains(&self.live_until_ms)
            .then_some(self.live_until_ms)
    }

    /// Bytes of memory that it takes where it is kept.
    pub fn held_bytes(&self) -> usize {
        let dots = match self.dots.capacity() {
            0 => 0,
            dots => dots * size_of::<Dot>() + ALLOCATION_BYTES,
        };
        size_of::<Self>() + ALLOCATION_BYTES + self.key.held_bytes() + dots
    }
}
