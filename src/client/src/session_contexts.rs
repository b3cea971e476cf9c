//! The latest context of each key that a session has touched, so that its user need not carry them (Dynamo 4.1).
//!
//! Invariant: holds at most `CLIENT_CONTEXTS_MAX` keys, and evicts the least recently used first. An evicted context
//! causes a sibling, never data loss. A context older than the time for which nodes keep tombstones does not prove that
//! a reply is stale.

use crate::save::SaveBase;
use bytes::Bytes;
use rejoin_core::causality::context;
use rejoin_core::limits::{
    ACTORS_RETIRE_FROM, CLIENT_CONTEXTS_MAX, CLIENT_SEEN_MS, CONTEXT_BYTES_MAX,
};
use rejoin_core::names::Key;
use std::collections::{BTreeMap, HashMap};
use std::time::{Duration, Instant};

/// Of the documents that saves start from: as much as the contexts can take.
const BASES_BYTES_MAX: usize = 16 << 20;

/// Contexts by key.
#[derive(Debug, Default)]
pub struct SessionContexts {
    contexts: HashMap<Key, Known>,
    /// The keys in order of last use.
    order: BTreeMap<u64, Key>,
    touches: u64,
    /// By the touch of their key.
    bases: BTreeMap<u64, SaveBase>,
    bases_bytes: usize,
}

#[derive(Debug)]
struct Known {
    touch: u64,
    since: Instant,
    context: Bytes,
}

/// The versions of a key that a session has seen.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Seen {
    /// Empty if the session has seen no version, or the context was evicted.
    pub context: Bytes,
    /// Whether all nodes may have dropped these versions since, by reaping a tombstone, retiring actors or removing the bucket.
    pub may_be_forgotten: bool,
}

impl SessionContexts {
    /// The versions of a key that the session has seen.
    pub fn get(&self, key: &Key, now: Instant) -> Seen {
        let Some(known) = self.contexts.get(key) else {
            return Seen::default();
        };
        let age = now.saturating_duration_since(known.since);
        Seen {
            context: known.context.clone(),
            may_be_forgotten: age >= Duration::from_millis(CLIENT_SEEN_MS)
                || may_lose_actors(key, &known.context),
        }
    }

    /// Records the latest context of a key.
    pub fn put(&mut self, key: &Key, context: Bytes, now: Instant) {
        if let Some(known) = self.contexts.remove(key) {
            self.order.remove(&known.touch);
            self.drop_base(known.touch);
        }
        if context.is_empty() {
            return;
        }
        self.touches += 1;
        self.order.insert(self.touches, key.clone());
        let known = Known {
            touch: self.touches,
            since: now,
            context,
        };
        self.contexts.insert(key.clone(), known);
        if self.contexts.len() > CLIENT_CONTEXTS_MAX
            && let Some((touch, oldest)) = self.order.pop_first()
        {
            self.contexts.remove(&oldest);
            self.drop_base(touch);
        }
    }

    /// Records the documents that came with the key's latest context, in a bucket that may merge edits.
    pub fn put_base(&mut self, key: &Key, documents: Vec<Bytes>) {
        let Some(known) = self.contexts.get(key) else {
            return;
        };
        let touch = known.touch;
        let base = SaveBase::new(known.context.clone(), documents);
        self.drop_base(touch);
        self.bases_bytes += base.size_bytes();
        self.bases.insert(touch, base);
        while self.bases_bytes > BASES_BYTES_MAX
            && let Some(&oldest) = self.bases.keys().next()
        {
            self.drop_base(oldest);
        }
    }

    pub fn base(&self, key: &Key) -> Option<&SaveBase> {
        self.bases.get(&self.contexts.get(key)?.touch)
    }

    fn drop_base(&mut self, touch: u64) {
        let base = self.bases.remove(&touch);
        self.bases_bytes -= base.as_ref().map_or(0, SaveBase::size_bytes);
    }
}

/// Nodes retire actors from a long clock at any time, also right after a read.
fn may_lose_actors(key: &Key, seen: &Bytes) -> bool {
    context::Context::decode(seen.clone(), key)
        .is_ok_and(|seen| seen.clock().count() > ACTORS_RETIRE_FROM)
}

/// From this size on, a context may have been truncated, so a missing entry proves nothing. The shortest truncated
/// context has five thousand bytes.
const COMPARED_BYTES_MAX: usize = CONTEXT_BYTES_MAX / 4;

/// Whether `found` covers all that `seen` does. Bytes that are not a context of `key` cover nothing.
pub fn covers(key: &Key, found: &Bytes, seen: &Bytes) -> bool {
    if found.len() > COMPARED_BYTES_MAX {
        return true;
    }
    let Ok(seen) = context::Context::decode(seen.clone(), key) else {
        return true; // Nothing that could be compared was seen.
    };
    let found = context::Context::decode(found.clone(), key).unwrap_or_default();
    let own = seen.own_saves.iter().map(|save| (save.actor, save.counter));
    seen.clock()
        .chain(own)
        .all(|(actor, n)| found.count_of(actor) >= n)
}

#[cfg(test)]
mod tests {
    use super::*;
    use rejoin_core::causality::dot::{Actor, Incarnation};
    use rejoin_core::names::BucketName;

    fn key(name: &str) -> Key {
        let bucket = BucketName::new("notes").expect("a name");
        Key::new(bucket, name.to_owned().into()).expect("a key")
    }

    fn context(key: &Key, clock: &[(u64, u64)]) -> Bytes {
        let actor = |incarnation| Actor {
            incarnation: Incarnation(incarnation),
            epoch: 1,
        };
        let clock = clock
            .iter()
            .map(|(incarnation, n)| (actor(*incarnation), *n));
        context::Context::from_clock(clock).encode(key)
    }

    #[test]
    fn the_key_touched_longest_ago_is_forgotten() {
        let mut remembered = SessionContexts::default();
        let now = Instant::now();
        for number in 0..CLIENT_CONTEXTS_MAX {
            let seen = Bytes::from_static(b"seen");
            remembered.put(&key(&number.to_string()), seen, now);
        }
        remembered.put(&key("0"), Bytes::from_static(b"again"), now);
        remembered.put(&key("new"), Bytes::from_static(b"seen"), now);
        let seen = |remembered: &SessionContexts, name| remembered.get(&key(name), now).context;
        assert_eq!(seen(&remembered, "1"), "", "the oldest");
        assert_eq!(seen(&remembered, "0"), "again");
        assert_eq!(remembered.contexts.len(), CLIENT_CONTEXTS_MAX);
        assert_eq!(remembered.order.len(), CLIENT_CONTEXTS_MAX);
        remembered.put(&key("0"), Bytes::new(), now);
        assert_eq!(seen(&remembered, "0"), "");
    }

    #[test]
    fn what_was_seen_is_expected_of_nodes_for_a_shorter_time_than_they_remember_deletes() {
        let mut remembered = SessionContexts::default();
        let begun = Instant::now();
        let after = |ms| begun + Duration::from_millis(ms);
        remembered.put(&key("k"), Bytes::from_static(b"seen"), begun);
        let may = |remembered: &SessionContexts, ms| remembered.get(&key("k"), after(ms));
        assert!(!may(&remembered, CLIENT_SEEN_MS - 1).may_be_forgotten);
        assert!(may(&remembered, CLIENT_SEEN_MS).may_be_forgotten);
        assert_eq!(may(&remembered, CLIENT_SEEN_MS).context, "seen", "for puts");
        remembered.put(
            &key("k"),
            Bytes::from_static(b"again"),
            after(CLIENT_SEEN_MS),
        );
        assert!(!may(&remembered, CLIENT_SEEN_MS + 1).may_be_forgotten);
    }

    #[test]
    fn only_a_long_clock_may_be_forgotten_at_once() {
        for more in [0, 1] {
            let clock =
                Vec::from_iter((0..ACTORS_RETIRE_FROM as u64 + more).map(|actor| (actor, 1)));
            let mut remembered = SessionContexts::default();
            let now = Instant::now();
            remembered.put(&key("k"), context(&key("k"), &clock), now);
            assert_eq!(remembered.get(&key("k"), now).may_be_forgotten, more == 1);
        }
    }

    #[test]
    fn an_answer_that_lacks_what_was_seen_is_told_apart() {
        let key = key("k");
        let seen = context(&key, &[(1, 2), (2, 1)]);
        assert!(covers(
            &key,
            &context(&key, &[(1, 3), (2, 1), (3, 9)]),
            &seen
        ));
        assert!(!covers(&key, &context(&key, &[(1, 3)]), &seen));
        assert!(!covers(&key, &Bytes::new(), &seen));
        assert!(covers(&key, &Bytes::new(), &Bytes::new()));
        let many: Vec<(u64, u64)> = (10..2_000).map(|actor| (actor, 1)).collect();
        assert!(covers(&key, &context(&key, &many), &seen), "it was cut");
    }
}
