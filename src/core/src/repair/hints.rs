//! Schedules the delivery of hints, and tracks each delivery in flight (Dynamo 4.6).
//!
//! Each node has its own schedule: a window of hints, more as soon as some have arrived, a pause after a failure. The hints
//! themselves are `replica`'s.
//!
//! Invariant: a delivery is complete only when all recipients have the hint on disk.

use super::link_window::LinkWindow;
use crate::limits::{HINT_DELIVERY_MS, HINT_RETRY_MS_MAX, LINK_QUEUE_MS_IDLE};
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
    /// With the time at which each was sent, and the hint before it.
    on_the_way: BTreeMap<Bytes, (Millis, Option<Bytes>)>,
    bytes_on_the_way: usize,
    link: LinkWindow,
    /// The size of the last hint, which the next are expected to have too.
    hint_bytes: usize,
}

impl Turn {
    /// Returns when the hint was sent.
    fn on_answered(&mut self, hint: &Hint) -> Option<Millis> {
        let (sent_at, _) = self.on_the_way.remove(&place(hint))?;
        self.bytes_on_the_way -= size_bytes(hint);
        Some(sent_at)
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
            on_the_way: BTreeMap::new(),
            bytes_on_the_way: 0,
            link: LinkWindow::default(),
            hint_bytes: 1024,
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

    /// The position of a node's next hints, and how many may be sent within this window and that of the link. After failures, a
    /// single hint probes the node.
    pub fn room(&self, home: &NodeId, window: usize) -> (Option<Bytes>, usize) {
        let Some(turn) = self.turns.get(home) else {
            return (None, 0);
        };
        let window = if turn.failures > 0 { 1 } else { window };
        let free_bytes = turn.link.bytes().saturating_sub(turn.bytes_on_the_way);
        let count = window
            .saturating_sub(turn.on_the_way.len())
            .min(free_bytes.div_ceil(turn.hint_bytes));
        (turn.after.clone(), count)
    }

    /// Notes what is sent. False: it is in flight already.
    pub fn on_sent(&mut self, hint: &Hint, now: Millis) -> bool {
        let place = place(hint);
        self.turns.get_mut(&hint.home).is_some_and(|turn| {
            let before = turn.after.replace(place.clone());
            turn.next_at = None;
            let is_new = !turn.on_the_way.contains_key(&place);
            if is_new {
                turn.on_the_way.insert(place, (now, before));
                turn.hint_bytes = size_bytes(hint);
                turn.bytes_on_the_way += turn.hint_bytes;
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

    /// Hints may queue as long as batches do without clients: they must arrive faster than a steady load makes new ones.
    pub fn on_delivered(&mut self, hint: &Hint, now: Millis) {
        if let Some(turn) = self.turns.get_mut(&hint.home) {
            if let Some(sent_at) = turn.on_answered(hint) {
                turn.link
                    .on_stored(size_bytes(hint), now.since(sent_at), LINK_QUEUE_MS_IDLE);
            }
            turn.failures = 0;
            turn.next_at = Some(now);
        }
    }

    /// A hint that was refused after a slow crossing was too old. It is read and sent again next, while the link remembers its
    /// pieces. Returns whether this is such a hint.
    pub fn repeat_if_outlived(&mut self, hint: &Hint, now: Millis) -> bool {
        if let Some(turn) = self.turns.get_mut(&hint.home)
            && let Some((sent_at, before)) = turn.on_the_way.get(&place(hint)).cloned()
            && now.since(sent_at) > HINT_DELIVERY_MS
        {
            turn.on_answered(hint);
            turn.after = turn.after.take().min(before);
            turn.next_at = Some(now);
            return true;
        }
        false
    }

    /// The hint was refused or not answered: delivery goes on after a pause, and the next pass offers it again.
    pub fn on_failed(&mut self, hint: &Hint, now: Millis, retry_ms: u64) {
        if let Some(turn) = self.turns.get_mut(&hint.home) {
            turn.on_answered(hint);
            turn.link = LinkWindow::default();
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

/// About what its message takes.
fn size_bytes(hint: &Hint) -> usize {
    const FRAMING_BYTES: usize = 64;
    FRAMING_BYTES + hint.key.bytes().len() + hint.bytes.len()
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
    use crate::limits::{HINT_WINDOW, LINK_WINDOW_BYTES_MAX, SUSPECT_MS};
    use crate::names::{BucketName, Key};
    use crate::ring::partition::PartitionId;
    use std::collections::VecDeque;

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
        assert!(offers.on_sent(&hint(b"one"), Millis(0)));
        assert!(
            !offers.on_sent(&hint(b"one"), Millis(0)),
            "it is on its way"
        );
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
            bytes: vec![0; LINK_WINDOW_BYTES_MAX].into(),
            ..hint(b"one")
        };
        offers.on_sent(&large, Millis(0));
        assert_eq!(offers.room(&node("c"), 8).1, 0);
        offers.on_delivered(&large, Millis(1));
        assert_eq!(offers.room(&node("c"), 8).1, 1);
    }

    /// Sends hints of 1 KB for a minute, over a link that takes so long for each. Returns their number, and the longest delivery.
    fn deliver(round_trip_ms: u64, hint_us: u64) -> (u64, u64) {
        let mut offers = Offers::default();
        offers.note(&node("c"), Millis(0), 100);
        let mut in_flight = VecDeque::new();
        let (mut sent, mut free_at_us, mut longest_ms) = (0_u64, 0, 0);
        for now in 0..60_000 {
            while let Some((hint, _)) = in_flight.pop_front_if(|(_, stored)| *stored <= now) {
                offers.on_delivered(&hint, Millis(now));
            }
            for _ in 0..offers.room(&node("c"), HINT_WINDOW).1 {
                sent += 1;
                let mut hint = hint(b"any");
                hint.key = Key::new(hint.key.bucket().clone(), sent.to_string().into())
                    .expect("a good key");
                hint.bytes = Bytes::from_static(&[0; 1_000]);
                offers.on_sent(&hint, Millis(now));
                free_at_us = free_at_us.max(now * 1_000) + hint_us;
                let stored = free_at_us / 1_000 + round_trip_ms;
                longest_ms = longest_ms.max(stored - now);
                in_flight.push_back((hint, stored));
            }
        }
        (sent, longest_ms)
    }

    #[test]
    fn hints_fill_a_far_link_and_build_no_long_queue_on_a_narrow_one() {
        assert!(deliver(60, 10).0 > 60 * 8_000);
        let (sent, longest_ms) = deliver(60, 8_000);
        assert!(
            sent > 7_000 && longest_ms < SUSPECT_MS / 2,
            "{sent}, {longest_ms} ms"
        );
        assert!(deliver(60, 80_000).1 < HINT_DELIVERY_MS / 2);
    }

    #[test]
    fn failures_make_the_pause_grow_up_to_a_bound() {
        let mut offers = Offers::default();
        offers.note(&node("c"), Millis(0), 2_000);
        let mut pauses = Vec::new();
        for _ in 0..6 {
            offers.on_sent(&hint(b"one"), Millis(0));
            offers.on_failed(&hint(b"one"), Millis(0), 2_000);
            pauses.push(offers.next_at(nobody).expect("a turn").0);
        }
        assert_eq!(pauses, [2_000, 4_000, 8_000, 16_000, 16_000, 16_000]);
    }

    #[test]
    fn hint_that_arrived_too_late_is_the_next_to_be_sent() {
        let mut offers = Offers::default();
        offers.note(&node("c"), Millis(0), 100);
        offers.on_sent(&hint(b"one"), Millis(0));
        offers.on_sent(&hint(b"two"), Millis(0));
        assert!(!offers.repeat_if_outlived(&hint(b"two"), Millis(1)));
        assert!(offers.repeat_if_outlived(&hint(b"two"), Millis(12_000)));
        assert_eq!(offers.room(&node("c"), 2), (Some(place(&hint(b"one"))), 1));
        assert_eq!(offers.next_at(nobody), Some(Millis(12_000)));
    }

    #[test]
    fn a_delivery_is_done_when_all_have_it() {
        let mut delivery = Delivery::new(hint(b"one"), [node("a"), node("b")]);
        assert!(!delivery.on_stored(&node("a")));
        assert!(!delivery.on_stored(&node("a")));
        assert!(delivery.on_stored(&node("b")));
    }
}
