//! The ballots that a shard has promised to respect. They are kept in memory, below a ceiling that is stored.
//!
//! Invariant: the promise for a key never falls, although it may be forgotten: the floor then stands in for it.

use super::proposal::BallotNumber;
use crate::limits::votes::{CEILING_AHEAD_MS, PROMISES_REMEMBERED, ROUNDS_PER_MS};
use crate::names::{Key, RequestId};
use std::collections::BTreeMap;
use xxhash_rust::xxh3::{xxh3_64, xxh3_64_with_seed};

#[derive(Debug, Default)]
pub struct Promises {
    /// By the hash of the key. Two keys with one hash only get in each other's way.
    promised: Recent<u64, BallotNumber>,
    floor: BallotNumber,
    /// The ceiling that earlier processes have left.
    inherited: BallotNumber,
    ceiling: BallotNumber,
    accepted: Recent<RequestId, ()>,
}

/// The latest entries, in two generations.
#[derive(Debug)]
struct Recent<K, V>([BTreeMap<K, V>; 2]);

impl Promises {
    pub(super) fn inherit(&mut self, ceiling: BallotNumber) {
        self.inherited = self.inherited.max(ceiling);
        self.floor = self.inherited;
        self.ceiling = self.inherited;
    }

    /// An earlier process may have promised or accepted any ballot up to this one.
    pub fn inherited(&self) -> BallotNumber {
        self.inherited
    }

    pub fn of(&self, key: &Key) -> BallotNumber {
        let promised = self.promised.get(&hash(key));
        promised.copied().unwrap_or(self.floor)
    }

    /// The ceiling that has to be stored before this ballot is promised; none if the present one will do.
    pub(super) fn ceiling_for(&self, ballot: BallotNumber) -> Option<BallotNumber> {
        let round = ballot
            .round
            .saturating_add(CEILING_AHEAD_MS * ROUNDS_PER_MS);
        (ballot > self.ceiling).then_some(BallotNumber { round, ..ballot })
    }

    pub(super) fn raise(&mut self, ceiling: BallotNumber) {
        self.ceiling = ceiling;
    }

    pub(super) fn promise(&mut self, key: &Key, ballot: BallotNumber) {
        debug_assert!(self.of(key) <= ballot && ballot <= self.ceiling);
        let forgotten = self.promised.insert(hash(key), ballot);
        self.floor = forgotten.into_values().fold(self.floor, Ord::max);
    }

    /// Whether this is a duplicate of a request that was accepted.
    pub fn has_accepted(&self, request: RequestId) -> bool {
        self.accepted.get(&request).is_some()
    }

    pub(super) fn on_accepted(&mut self, request: RequestId) {
        self.accepted.insert(request, ());
    }
}

impl<K, V> Default for Recent<K, V> {
    fn default() -> Self {
        Self([BTreeMap::new(), BTreeMap::new()])
    }
}

impl<K: Ord, V> Recent<K, V> {
    fn get(&self, key: &K) -> Option<&V> {
        self.0.iter().find_map(|generation| generation.get(key))
    }

    /// Returns the entries that make room.
    fn insert(&mut self, key: K, value: V) -> BTreeMap<K, V> {
        let [new, old] = &mut self.0;
        new.insert(key, value);
        if new.len() < PROMISES_REMEMBERED {
            return BTreeMap::new();
        }
        std::mem::replace(old, std::mem::take(new))
    }
}

fn hash(key: &Key) -> u64 {
    xxh3_64_with_seed(key.bytes(), xxh3_64(key.bucket().as_str().as_bytes()))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::names::BucketName;

    #[test]
    fn forgotten_promise_is_still_kept() {
        let key = |number: usize| {
            Key::new(BucketName::new("b").unwrap(), number.to_string().into()).unwrap()
        };
        let ballot = |round| BallotNumber {
            round,
            ..BallotNumber::default()
        };
        let mut promises = Promises::default();
        promises.raise(ballot(100));
        promises.promise(&key(0), ballot(9));
        for number in 1..2 * PROMISES_REMEMBERED {
            promises.promise(&key(number), ballot(2));
        }
        assert!(promises.promised.get(&hash(&key(0))).is_none());
        assert_eq!(promises.of(&key(0)), ballot(9));
    }
}
