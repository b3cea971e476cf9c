//! Schedules the delivery of hints, and tracks each delivery in flight (Dynamo 4.6).
//!
//! Each node has its own schedule: a window of hints, more as soon as some have arrived, a pause after a failure. The hints
//! themselves are `replica`'s.
//!
//! Invariant: a delivery is complete only when all recipients have the hint on disk.

use crate::limits::{HINT_RETRY_MS_MAX, HINT_WINDOW_BYTES};
use crate::names::{Millis, NodeId};
use crate::replica::hints::Hint;
use crate::replica::layout::hint_key;
use bytes::Bytes;
use std::collections::{BTreeMap, BTreeSet};

/// Hints for one node, as operators see them.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct HintBacklog {
    pub home: NodeId,
    pub count: usize,
    pub bytes: usize,
    /// How long hints have been pending without a break.
    pub waiting_ms: u64,
}

/// The offers to one node.
#[derive(Debug)]
struct Turn {
    since: Millis,
    /// None: an answer is waited for.
    next_at: Option<Millis>,
    failures: u32,
    /// The hint that was sent last; the next one follows it.
    after: Option<Bytes>,
    on_the_way: BTreeSet<Bytes>,
    bytes_on_the_way: usize,
}

impl Turn {
    fn on_answered(&mut self, hint: &Hint) {
        if self.on_the_way.remove(&place(hint)) {
            self.bytes_on_the_way -= hint.bytes.len();
        }
    }
}

/// The offers to all nodes.
#[derive(Debug, Default)]
pub struct Offers {
    turns: BTreeMap<NodeId, Turn>,
}

impl Offers {
    /// There are hints for a node. The first of them waits a little: the node may only have been slow.
    pub fn note(&mut self, home: &NodeId, now: Millis, retry_ms: u64) {
        self.turns.entry(home.clone()).or_insert(Turn {
            since: now,
            next_at: Some(now.after(retry_ms)),
            failures: 0,
            after: None,
            on_the_way: BTreeSet::new(),
            bytes_on_the_way: 0,
        });
    }

    /// A node that was down is back.
    pub fn on_up(&mut self, home: &NodeId, now: Millis) {
        if let Some(turn) = self.turns.get_mut(home) {
            turn.failures = 0;
            turn.next_at = Some(now);
        }
    }

    /// When the next node has its turn; those that are down have none.
    pub fn next_at(&self, is_down: impl Fn(&NodeId) -> bool) -> Option<Millis> {
        let able = self.turns.iter().filter(|(home, _)| !is_down(home));
        able.filter_map(|(_, turn)| turn.next_at).min()
    }

    /// The nodes whose turn it is.
    pub fn due(&self, now: Millis, is_down: impl Fn(&NodeId) -> bool) -> Vec<NodeId> {
        let able = self.turns.iter().filter(|(home, _)| !is_down(home));
        able.filter(|(_, turn)| turn.next_at.is_some_and(|at| at <= now))
            .map(|(home, _)| home.clone())
            .collect()
    }

    /// The position of a node's next hints, and how many may be sent within this window. After failures, a single hint probes the node.
    pub fn room(&self, home: &NodeId, window: usize) -> (Option<Bytes>, usize) {
        match self.turns.get(home) {
            Some(turn) if turn.bytes_on_the_way < HINT_WINDOW_BYTES => (
                turn.after.clone(),
                if turn.failures > 0 { 1 } else { window }.saturating_sub(turn.on_the_way.len()),
            ),
            _ => (None, 0),
        }
    }

    /// Notes what is sent. False: it is in flight already.
    pub fn on_sent(&mut self, hint: &Hint) -> bool {
        let place = place(hint);
        self.turns.get_mut(&hint.home).is_some_and(|turn| {
            turn.after = Some(place.clone());
            turn.next_at = None;
            let is_new = turn.on_the_way.insert(place);
            if is_new {
                turn.bytes_on_the_way += hint.bytes.len();
            }
            is_new
        })
    }

    /// Postpones the next hint because clients are waiting; delivery resumes from the current position.
    pub fn hold(&mut self, home: &NodeId, until: Millis) {
        if let Some(turn) = self.turns.get_mut(home) {
            turn.next_at = Some(until);
        }
    }

    /// The window is full, or nothing follows the last hint that was sent. The next pass begins when all are answered.
    pub fn on_end(&mut self, home: &NodeId, now: Millis, retry_ms: u64) {
        if let Some(turn) = self.turns.get_mut(home) {
            turn.next_at = turn.on_the_way.is_empty().then(|| match turn.after.take() {
                Some(_) => now,
                None => now.after(retry_ms),
            });
        }
    }

    pub fn on_delivered(&mut self, hint: &Hint, now: Millis) {
        if let Some(turn) = self.turns.get_mut(&hint.home) {
            turn.on_answered(hint);
            turn.failures = 0;
            turn.next_at = Some(now);
        }
    }

    /// The hint was refused or not answered: delivery goes on after a pause, and the next pass offers it again.
    pub fn on_failed(&mut self, hint: &Hint, now: Millis, retry_ms: u64) {
        if let Some(turn) = self.turns.get_mut(&hint.home) {
            turn.on_answered(hint);
            let pause_ms = retry_ms.saturating_mul(1 << turn.failures.min(10));
            let pause_ms = pause_ms.min(HINT_RETRY_MS_MAX.max(retry_ms));
            if turn.on_the_way.is_empty() {
                turn.failures = turn.failures.saturating_add(1);
            }
            turn.next_at = Some(now.after(pause_ms));
        }
    }

    /// Ends the turns of nodes for which nothing is kept any more.
    pub fn retain(&mut self, has_hints: impl Fn(&NodeId) -> bool) {
        self.turns
            .retain(|home, turn| has_hints(home) || !turn.on_the_way.is_empty());
    }

    pub fn since(&self, home: &NodeId) -> Option<Millis> {
        self.turns.get(home).map(|turn| turn.since)
    }
}

fn place(hint: &Hint) -> Bytes {
    hint_key(&hint.home, hint.partition, &hint.key)
}

/// One hint in flight to its home, or to all owners if the home no longer keeps the partition.
#[derive(Debug)]
pub struct Delivery {
    pub hint: Hint,
    missing: BTreeSet<NodeId>,
}

impl Delivery {
    pub fn new(hint: Hint, to: impl IntoIterator<Item = NodeId>) -> Self {
        let missing = to.into_iter().collect();
        Self { hint, missing }
    }

    /// A recipient has the hint on disk. True: all recipients have.
    pub fn on_stored(&mut self, by: &NodeId) -> bool {
        self.missing.remove(by);
        self.missing.is_empty()
    }

    /// The nodes that have not acknowledged yet.
    pub fn missing(&self) -> &BTreeSet<NodeId> {
        &self.missing
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::causality::object::Object;
    use crate::names::{BucketName, Key};
    use crate::ring::partition::PartitionId;

    fn node(name: &str) -> NodeId {
        NodeId::new(name).expect("a good name")
    }

    fn hint(key: &'static [u8]) -> Hint {
        let bucket = BucketName::new("b").expect("a good name");
        Hint {
            home: node("c"),
            partition: PartitionId(0),
            key: Key::new(bucket, Bytes::from_static(key)).expect("a good key"),
            object: Object::default(),
            bytes: Bytes::new(),
        }
    }

    fn nobody(_: &NodeId) -> bool {
        false
    }

    #[test]
    fn a_node_that_is_down_has_no_turn_and_gets_one_at_once_when_it_is_back() {
        let mut offers = Offers::default();
        offers.note(&node("c"), Millis(0), 100);
        assert_eq!(offers.next_at(|_| true), None);
        assert_eq!(offers.next_at(nobody), Some(Millis(100)));
        offers.on_up(&node("c"), Millis(5));
        assert_eq!(offers.due(Millis(5), nobody), [node("c")]);
    }

    #[test]
    fn no_more_than_a_window_is_on_its_way() {
        let mut offers = Offers::default();
        offers.note(&node("c"), Millis(0), 100);
        assert!(offers.on_sent(&hint(b"one")));
        assert!(!offers.on_sent(&hint(b"one")), "it is on its way");
        assert_eq!(offers.room(&node("c"), 2).1, 1);
        assert_eq!(offers.next_at(nobody), None);
        offers.on_delivered(&hint(b"one"), Millis(7));
        assert_eq!(offers.room(&node("c"), 2).1, 2);
        assert_eq!(offers.next_at(nobody), Some(Millis(7)));
    }

    #[test]
    fn large_hints_fill_the_window_by_their_bytes() {
        let mut offers = Offers::default();
        offers.note(&node("c"), Millis(0), 100);
        let large = Hint {
            bytes: vec![0; HINT_WINDOW_BYTES].into(),
            ..hint(b"one")
        };
        offers.on_sent(&large);
        assert_eq!(offers.room(&node("c"), 8).1, 0);
        offers.on_delivered(&large, Millis(1));
        assert_eq!(offers.room(&node("c"), 8).1, 8);
    }

    #[test]
    fn failures_make_the_pause_grow_up_to_a_bound() {
        let mut offers = Offers::default();
        offers.note(&node("c"), Millis(0), 2_000);
        let mut pauses = Vec::new();
        for _ in 0..6 {
            offers.on_sent(&hint(b"one"));
            offers.on_failed(&hint(b"one"), Millis(0), 2_000);
            pauses.push(offers.next_at(nobody).expect("a turn").0);
        }
        assert_eq!(pauses, [2_000, 4_000, 8_000, 16_000, 16_000, 16_000]);
    }

    #[test]
    fn a_delivery_is_done_when_all_have_it() {
        let mut delivery = Delivery::new(hint(b"one"), [node("a"), node("b")]);
        assert!(!delivery.on_stored(&node("a")));
        assert!(!delivery.on_stored(&node("a")));
        assert!(delivery.on_stored(&node("b")));
    }
}
