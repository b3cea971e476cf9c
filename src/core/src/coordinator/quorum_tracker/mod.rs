//! Tracks the nodes that are asked for the N copies of a key, their fallbacks, and their replies.
//!
//! Dynamo 4.5, 4.6 (sloppy quorum: the first N healthy nodes). Knows nothing of time or network: the
//! coordinator reports answers, failures and silence.
//!
//! Each primary has a slot. If it is down, fails or is late, the next node of the preference list takes the slot beside it. A
//! slot counts once, whichever node answers in it, so W answers lead to W copies.
//!
//! Invariant: once decided, later answers never change the verdict. A fallback that knows nothing of the key counts only when no
//! better-informed node can still answer, and never beside a node that has handed off the key and whose heirs have not answered:
//! its silence must not hide an acknowledged write.

mod absence;
mod counts;
mod heirs;
mod sickness;

use super::durable::Durable;
use super::quorum::{Needed, QuorumState, ReadKind, SlotGroup};
use super::replica_slot::{Asked, ReplicaRequest, ReplicaSlot, State, asked, replica_request};
use crate::names::NodeId;
use crate::ring::placement::PreferenceList;
use std::collections::VecDeque;

/// What a tracker knows only of a read.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
struct ReadTerms {
    kind: ReadKind,
    /// The bucket's W.
    write_quorum: u8,
    /// Primaries that a transition adds, and that may not have their copies yet.
    added: Vec<NodeId>,
    /// The primaries of other zones, until they are needed.
    distant: Vec<NodeId>,
    /// The number of slots, at the end, that they have taken.
    distant_slots: usize,
    unsent: Vec<ReplicaRequest>,
}

/// All slots of one request.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct QuorumTracker {
    needed: Needed,
    groups: Vec<SlotGroup>,
    read: ReadTerms,
    durable: Durable,
    slots: Vec<ReplicaSlot>,
    /// The unused fallbacks, best first.
    fallbacks: VecDeque<NodeId>,
    reserve: Vec<NodeId>,
    /// The nodes that are not expected to answer, and those that are expected to be late.
    down: Vec<NodeId>,
    slow: Vec<NodeId>,
    /// Wait rounds that are over.
    rounds: u32,
    /// The number of overload replies.
    turned_away: usize,
    verdict: QuorumState,
}

impl QuorumTracker {
    /// Asks the primaries, and for those that are down the next node in the list, if there is one.
    pub fn new(
        preference_list: &PreferenceList,
        is_down: impl Fn(&NodeId) -> bool,
        needed: Needed,
    ) -> Self {
        let (mut fallbacks, unlikely): (VecDeque<_>, VecDeque<_>) = preference_list
            .fallbacks
            .iter()
            .cloned()
            .partition(|node| !is_down(node));
        // Pending owners receive the write anyway, so they are the last choice as fallbacks.
        let (last, first): (VecDeque<_>, VecDeque<_>) = fallbacks
            .into_iter()
            .partition(|node| preference_list.pending.contains(node));
        fallbacks = first;
        fallbacks.extend(last);
        let mut tracker = Self {
            needed,
            groups: Vec::new(),
            read: ReadTerms::default(),
            durable: Durable::nothing(),
            slots: Vec::new(),
            fallbacks,
            reserve: Vec::new(),
            down: unlikely.iter().cloned().collect(),
            slow: Vec::new(),
            rounds: 0,
            turned_away: 0,
            verdict: QuorumState::Pending,
        };
        for home in preference_list.primaries.iter().cloned() {
            let fallback = if is_down(&home) {
                tracker.down.push(home.clone());
                tracker.fallbacks.pop_front()
            } else {
                None
            };
            let node = fallback.unwrap_or_else(|| home.clone());
            let heirs = preference_list
                .heirs
                .get(&home)
                .cloned()
                .unwrap_or_default();
            tracker
                .slots
                .push(ReplicaSlot::new(home, asked(node, true), heirs));
        }
        tracker.fallbacks.extend(unlikely);
        tracker.decide();
        tracker
    }

    /// The same, with this many durable answers among those that are needed.
    pub fn with_durable(mut self, durable: Durable) -> Self {
        self.durable = durable;
        self
    }

    /// The same, with these quorums needed as well.
    pub fn with_groups(mut self, groups: Vec<SlotGroup>) -> Self {
        self.groups = groups;
        self
    }

    /// For a read before first contact with these nodes: a fallback's empty answer for one of them counts only after contact is
    /// made or the wait ends.
    pub fn awaiting(mut self, is_awaited: impl Fn(&NodeId) -> bool) -> Self {
        for slot in &mut self.slots {
            slot.is_awaited = is_awaited(&slot.home);
        }
        self
    }

    /// Handles the first contact with an awaited node: it is asked again if it could not be asked before.
    pub fn on_met(&mut self, node: &NodeId) -> Option<ReplicaRequest> {
        let slot = self.slots.iter_mut().find(|slot| slot.home == *node)?;
        if !std::mem::take(&mut slot.is_awaited) || self.verdict != QuorumState::Pending {
            return None;
        }
        match slot.asked.iter_mut().find(|asked| asked.node == *node) {
            Some(home) if home.state != State::Failed => return None,
            Some(home) => home.state = State::Silent,
            None => slot.asked.push(asked(node.clone(), false)),
        }
        Some(replica_request(node, node))
    }

    /// Stops waiting for the first contact with a peer, or for one that has turned out to be slow.
    pub fn on_given_up(&mut self, node: &NodeId) -> QuorumState {
        self.slow.push(node.clone());
        for slot in &mut self.slots {
            slot.is_awaited &= slot.home != *node;
        }
        self.decide()
    }

    /// The same, with a slot taken by a coordinator that keeps no copy itself.
    pub fn led_by(mut self, me: &NodeId, slot: &NodeId) -> Self {
        self.fallbacks.retain(|node| node != me);
        let mut freed = Vec::new();
        for taken in &mut self.slots {
            let is_mine = taken.home == *slot;
            let held = taken.asked.iter().any(|asked| asked.node == *me);
            if is_mine {
                freed.extend(taken.asked.drain(..).map(|asked| asked.node));
                taken.asked.push(asked(me.clone(), true));
            } else if held {
                taken.asked.clear();
            }
        }
        freed.retain(|node| node != me && node != slot);
        for node in freed.into_iter().rev() {
            self.fallbacks.push_front(node);
        }
        for empty in self.slots.iter_mut().filter(|slot| slot.asked.is_empty()) {
            let node = self.fallbacks.pop_front();
            let node = node.unwrap_or_else(|| empty.home.clone());
            empty.asked.push(asked(node, true));
        }
        self
    }

    /// The requests to all nodes asked so far.
    pub fn replica_requests(&self) -> Vec<ReplicaRequest> {
        let replica_requests = self.slots.iter().flat_map(|slot| {
            slot.asked
                .iter()
                .map(|asked| replica_request(&slot.home, &asked.node))
        });
        replica_requests.collect()
    }

    /// An answer; `knows` is whether it holds anything of the key. Only the first reply of a node counts: a later one may be
    /// about another request of the same request id.
    pub fn on_answer(&mut self, from: &NodeId, knows: bool) -> QuorumState {
        if let Some((counts, asked)) = self.find(from)
            && asked.state == State::Silent
        {
            asked.state = match knows || (counts && !asked.is_unfilled) {
                true => State::Answered,
                false => State::Empty,
            };
        }
        self.decide()
    }

    /// A node will not answer. Another may be asked instead, as long as nothing is decided.
    pub fn on_failure(&mut self, from: &NodeId) -> (QuorumState, Option<ReplicaRequest>) {
        let Some((_, asked)) = self.find(from) else {
            return (self.verdict, None);
        };
        if asked.state != State::Silent {
            return (self.verdict, None);
        }
        asked.state = State::Failed;
        if self.needs_reserve() {
            self.use_reserve();
        }
        let slot = self.slots.iter().position(|slot| {
            slot.asked.iter().any(|asked| asked.node == *from)
                && !slot.has(State::Answered)
                && !slot.has(State::Silent)
        });
        let replica_request = match (self.verdict, slot) {
            (QuorumState::Pending, Some(slot)) => self.call_heir(slot),
            _ => None,
        };
        (self.decide(), replica_request)
    }

    /// A node is overloaded. Another is asked instead, but at most one per slot in total: if all nodes are overloaded, more
    /// requests would make it worse.
    pub fn on_overloaded(&mut self, from: &NodeId) -> (QuorumState, Option<ReplicaRequest>) {
        self.turned_away += 1;
        if self.turned_away > self.slots.len() {
            self.fallbacks.clear();
        }
        self.on_failure(from)
    }

    /// Ends a wait round: each unanswered slot gets an additional node.
    pub fn on_late(&mut self) -> Vec<ReplicaRequest> {
        self.rounds += 1;
        self.use_reserve();
        let late: Vec<usize> = (0..self.slots.len())
            .filter(|slot| {
                let slot = &self.slots[*slot];
                let mut silent = slot.asked.iter().filter(|a| a.state == State::Silent);
                !slot.has(State::Answered) && silent.all(|asked| asked.is_waited_for)
            })
            .collect();
        for asked in self.slots.iter_mut().flat_map(|slot| &mut slot.asked) {
            asked.is_waited_for = true;
        }
        if self.verdict != QuorumState::Pending {
            return Vec::new();
        }
        late.into_iter()
            .filter_map(|slot| self.fill(slot))
            .collect()
    }

    fn fill(&mut self, slot: usize) -> Option<ReplicaRequest> {
        if slot >= self.near_slots().len() {
            return None;
        }
        let slot = &mut self.slots[slot];
        // Nodes that are considered down are asked only if no other node is left.
        let last =
            Some(slot.home.clone()).filter(|home| slot.asked.iter().all(|a| a.node != *home));
        let node = self.fallbacks.pop_front().or(last)?;
        slot.asked.push(asked(node.clone(), false));
        Some(replica_request(&slot.home, &node))
    }

    /// The slot of a node, and whether it counts there though it knows nothing of the key.
    fn find(&mut self, node: &NodeId) -> Option<(bool, &mut Asked)> {
        self.slots.iter_mut().find_map(|slot| {
            let counts = slot.home == *node || slot.is_heir(node);
            let found = slot.asked.iter_mut().find(|asked| asked.node == *node)?;
            Some((counts, found))
        })
    }

    fn decide(&mut self) -> QuorumState {
        debug_assert!(
            self.slots.iter().all(ReplicaSlot::has_distinct_nodes),
            "the nodes of a slot are distinct"
        );
        if self.verdict == QuorumState::Pending {
            let needed = (
                usize::from(self.needed.answers),
                usize::from(self.needed.primaries),
            );
            let primaries = self.primaries_possible();
            let hopeful = |slot: &&ReplicaSlot| {
                slot.is_awaited || slot.asked.iter().any(|a| a.state != State::Failed)
            };
            let awaited = |slot: &&ReplicaSlot| {
                slot.is_awaited && !slot.has(State::Answered) && !slot.has(State::Former)
            };
            let is_final = self.was_turned_away() || self.is_lost();
            let answers = match is_final && self.is_complete() {
                true => self.answered() + self.slots.iter().filter(awaited).count(),
                false => self.slots.iter().filter(hopeful).count(),
            };
            let durable = usize::from(self.durable.needed);
            let is_reached = self.answered() >= needed.0
                && self.primaries_answered() >= needed.1
                && self.durable_answered() >= durable
                && self.unmet_group().is_none();
            let counted = if is_reached {
                QuorumState::Reached
            } else if answers < needed.0
                || primaries < needed.1
                || self.durable_possible() < durable
                || self.is_any_group_out_of_reach()
            {
                QuorumState::Impossible
            } else {
                QuorumState::Pending
            };
            self.verdict = self.weigh(counted);
        }
        self.verdict
    }

    pub fn verdict(&self) -> QuorumState {
        self.verdict
    }

    pub fn needed(&self) -> Needed {
        self.needed
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::coordinator::replica_slot::Standing;
    use std::collections::BTreeMap;

    fn node(name: &str) -> NodeId {
        NodeId::new(name).expect("a good name")
    }

    fn preference_list(primaries: &[&str], others: &[&str]) -> PreferenceList {
        PreferenceList {
            primaries: primaries.iter().map(|name| node(name)).collect(),
            pending: Vec::new(),
            heirs: BTreeMap::new(),
            fallbacks: others.iter().map(|name| node(name)).collect(),
        }
    }

    fn needs(answers: u8, primaries: u8) -> Needed {
        Needed::new(answers, primaries)
    }

    fn nobody(_: &NodeId) -> bool {
        false
    }

    fn told(replica_requests: Vec<ReplicaRequest>) -> Vec<String> {
        let tell = |replica_request: ReplicaRequest| match replica_request.hint_for {
            Some(home) => format!("{} for {home}", replica_request.to),
            None => replica_request.to.to_string(),
        };
        replica_requests.into_iter().map(tell).collect()
    }

    #[test]
    fn one_replica_that_answers_twice_counts_once() {
        let mut tracker =
            QuorumTracker::new(&preference_list(&["a", "b", "c"], &[]), nobody, needs(2, 0));
        assert_eq!(tracker.on_answer(&node("a"), true), QuorumState::Pending);
        assert_eq!(tracker.on_answer(&node("a"), true), QuorumState::Pending);
        assert_eq!(tracker.on_answer(&node("b"), true), QuorumState::Reached);
    }

    #[test]
    fn it_is_impossible_as_soon_as_too_few_are_left() {
        let mut tracker =
            QuorumTracker::new(&preference_list(&["a", "b", "c"], &[]), nobody, needs(2, 0));
        assert_eq!(tracker.on_failure(&node("a")), (QuorumState::Pending, None));
        assert_eq!(
            tracker.on_failure(&node("b")),
            (QuorumState::Impossible, None)
        );
        assert_eq!(tracker.on_answer(&node("b"), true), QuorumState::Impossible);
    }

    #[test]
    fn a_failure_after_the_quorum_changes_nothing() {
        let mut tracker =
            QuorumTracker::new(&preference_list(&["a", "b"], &["c"]), nobody, needs(1, 0));
        assert_eq!(tracker.on_answer(&node("a"), true), QuorumState::Reached);
        assert_eq!(tracker.on_failure(&node("b")), (QuorumState::Reached, None));
        assert!(tracker.is_complete());
        assert_eq!(tracker.missing(), [node("b")]);
    }

    #[test]
    fn a_quorum_beyond_the_replicas_is_impossible_from_the_start() {
        let tracker =
            QuorumTracker::new(&preference_list(&["a", "b"], &["c"]), nobody, needs(3, 0));
        assert_eq!(tracker.verdict(), QuorumState::Impossible);
    }

    #[test]
    fn the_first_healthy_nodes_of_the_list_are_asked() {
        let down = |gone: &NodeId| *gone == node("b") || *gone == node("d");
        let tracker = QuorumTracker::new(
            &preference_list(&["a", "b", "c"], &["d", "e"]),
            down,
            needs(2, 0),
        );
        assert_eq!(told(tracker.replica_requests()), ["a", "e for b", "c"]);
    }

    #[test]
    fn who_is_down_is_asked_all_the_same_if_there_is_nobody_else() {
        let tracker =
            QuorumTracker::new(&preference_list(&["a", "b"], &["c"]), |_| true, needs(2, 0));
        assert_eq!(told(tracker.replica_requests()), ["a", "b"]);
    }

    #[test]
    fn a_failed_primary_and_a_failed_fallback_are_replaced_by_the_next() {
        let mut tracker = QuorumTracker::new(
            &preference_list(&["a", "b"], &["c", "d"]),
            nobody,
            needs(2, 0),
        );
        let (_, first) = tracker.on_failure(&node("b"));
        assert_eq!(told(first.into_iter().collect()), ["c for b"]);
        let (_, second) = tracker.on_failure(&node("c"));
        assert_eq!(told(second.into_iter().collect()), ["d for b"]);
        tracker.on_answer(&node("a"), true);
        assert_eq!(tracker.on_answer(&node("d"), true), QuorumState::Reached);
        assert_eq!((tracker.answered(), tracker.primaries_answered()), (2, 1));
        assert_eq!(tracker.missing(), []);
    }

    #[test]
    fn who_is_overloaded_is_replaced_and_where_all_are_there_is_an_end_to_it() {
        let others = ["d", "e", "f", "g", "h", "i"];
        let mut tracker = QuorumTracker::new(
            &preference_list(&["a", "b", "c"], &others),
            nobody,
            needs(2, 0),
        );
        let mut asked: VecDeque<NodeId> = tracker
            .replica_requests()
            .into_iter()
            .map(|e| e.to)
            .collect();
        let mut count = asked.len();
        while let Some(node) = asked.pop_front() {
            let (_, replica_request) = tracker.on_overloaded(&node);
            count += usize::from(replica_request.is_some());
            asked.extend(replica_request.map(|replica_request| replica_request.to));
        }
        assert_eq!((count, tracker.verdict()), (6, QuorumState::Impossible));
        assert!(tracker.was_turned_away());
    }

    #[test]
    fn a_fallback_that_knows_nothing_does_not_speak_for_who_is_overloaded() {
        let mut tracker = QuorumTracker::new(
            &preference_list(&["a", "b"], &["c", "d"]),
            nobody,
            needs(1, 0),
        );
        tracker.on_overloaded(&node("a"));
        tracker.on_overloaded(&node("b"));
        assert_eq!(tracker.on_answer(&node("c"), false), QuorumState::Pending);
        let mut found = tracker.clone();
        assert_eq!(found.on_answer(&node("d"), true), QuorumState::Reached);
        assert_eq!(
            tracker.on_answer(&node("d"), false),
            QuorumState::Impossible
        );
    }

    #[test]
    fn a_late_primary_and_its_fallback_count_as_one() {
        let mut tracker = QuorumTracker::new(
            &preference_list(&["a", "b", "c"], &["d"]),
            nobody,
            needs(2, 0),
        );
        tracker.on_answer(&node("a"), true);
        assert_eq!(told(tracker.on_late()), ["d for b"]);
        assert_eq!(tracker.silent(), [node("b"), node("c")]);
        let mut both = tracker.clone();
        assert_eq!(both.on_answer(&node("d"), true), QuorumState::Reached);
        let mut narrow =
            QuorumTracker::new(&preference_list(&["a", "b"], &["d"]), nobody, needs(2, 0));
        narrow.on_late();
        narrow.on_answer(&node("a"), true);
        assert_eq!(narrow.on_answer(&node("d"), true), QuorumState::Pending);
    }

    #[test]
    fn a_fallback_that_knows_nothing_counts_only_when_nobody_could_know_better() {
        let down = |gone: &NodeId| *gone == node("b");
        let mut tracker =
            QuorumTracker::new(&preference_list(&["a", "b"], &["c"]), down, needs(1, 0));
        assert_eq!(tracker.on_answer(&node("c"), false), QuorumState::Pending);
        let mut answered = tracker.clone();
        assert_eq!(answered.on_answer(&node("a"), false), QuorumState::Reached);
        assert_eq!(tracker.on_failure(&node("a")).0, QuorumState::Reached);
        assert_eq!(tracker.answered(), 1);
    }

    fn inherited(primaries: &[&str], heirs: &[(&str, &str)], others: &[&str]) -> PreferenceList {
        let pair = |(old, new): &(&str, &str)| (node(old), vec![node(new)]);
        PreferenceList {
            pending: heirs.iter().map(|(_, new)| node(new)).collect(),
            heirs: heirs.iter().map(pair).collect(),
            ..preference_list(primaries, others)
        }
    }

    #[test]
    fn the_heir_of_who_has_given_the_key_away_is_asked_first_and_counts_though_it_knows_nothing() {
        let preference_list = inherited(&["a"], &[("a", "d")], &["b", "c", "d"]);
        let mut tracker = QuorumTracker::new(&preference_list, nobody, needs(1, 0));
        let (verdict, replica_request) = tracker.on_released(&node("a"), Standing::GaveAway, false);
        assert_eq!(verdict, QuorumState::Pending);
        assert_eq!(told(replica_request.into_iter().collect()), ["d for a"]);
        assert_eq!(tracker.on_answer(&node("d"), false), QuorumState::Reached);
    }

    #[test]
    fn a_fallback_that_knows_nothing_never_counts_beside_who_has_given_the_key_away() {
        let preference_list = inherited(&["a", "b"], &[("a", "d")], &["c", "d", "e"]);
        let mut tracker =
            QuorumTracker::new(&preference_list, |gone| *gone == node("b"), needs(1, 0));
        assert_eq!(tracker.on_answer(&node("c"), false), QuorumState::Pending);
        tracker.on_released(&node("a"), Standing::GaveAway, false);
        let mut left = tracker.clone();
        let (_, replica_request) = tracker.on_failure(&node("d"));
        assert_eq!(told(replica_request.into_iter().collect()), ["e for a"]);
        assert_eq!(
            tracker.on_answer(&node("e"), false),
            QuorumState::Impossible
        );
        // The old owner's data counts when no better-informed node can answer.
        left.on_failure(&node("d"));
        let mut former = QuorumTracker::new(
            &inherited(&["a"], &[("a", "d")], &["c", "d"]),
            nobody,
            needs(1, 0),
        );
        let (verdict, _) = former.on_released(&node("a"), Standing::GaveAway, true);
        assert_eq!(verdict, QuorumState::Pending, "its heir may know more");
        let (_, replica_request) = former.on_failure(&node("d"));
        assert!(replica_request.is_some());
        assert_eq!(former.on_answer(&node("c"), false), QuorumState::Reached);
    }

    #[test]
    fn an_heir_that_stands_in_for_another_takes_the_slot_that_it_inherits() {
        let down = |gone: &NodeId| *gone == node("b");
        let preference_list = inherited(&["a", "b"], &[("a", "d")], &["d", "e"]);
        let mut tracker = QuorumTracker::new(&preference_list, down, needs(2, 0));
        assert_eq!(told(tracker.replica_requests()), ["a", "e for b"]);
        tracker.on_failure(&node("e"));
        assert_eq!(tracker.on_answer(&node("d"), false), QuorumState::Pending);
        let (_, replica_request) = tracker.on_released(&node("a"), Standing::GaveAway, false);
        assert_eq!(
            told(replica_request.into_iter().collect()),
            ["b"],
            "d counts for a"
        );
        assert_eq!(tracker.on_answer(&node("b"), true), QuorumState::Reached);
    }

    #[test]
    fn heirs_count_for_nothing_that_an_outsider_says() {
        let preference_list = inherited(&["a"], &[("a", "d")], &["d"]);
        let mut tracker = QuorumTracker::new(&preference_list, nobody, needs(1, 0));
        tracker.on_released(&node("a"), Standing::Outsider, false);
        assert_eq!(
            tracker.on_answer(&node("d"), false),
            QuorumState::Impossible
        );
    }

    #[test]
    fn a_fallback_that_knows_nothing_does_not_count_for_a_primary_that_was_not_met_yet() {
        let awaited = |node: &NodeId| node.as_str() != "c";
        let mut tracker =
            QuorumTracker::new(&preference_list(&["a", "b"], &["c"]), nobody, needs(1, 0));
        tracker = tracker.awaiting(awaited);
        assert_eq!(tracker.on_met(&node("a")), None, "it is being asked");
        tracker.on_failure(&node("a"));
        assert_eq!(tracker.on_answer(&node("c"), false), QuorumState::Pending);
        let (verdict, _) = tracker.on_failure(&node("b"));
        assert_eq!(verdict, QuorumState::Pending, "b may come yet");
        let mut given_up = tracker.clone();
        assert_eq!(given_up.on_given_up(&node("b")), QuorumState::Reached);
        let again = told(tracker.on_met(&node("b")).into_iter().collect());
        assert_eq!(again, ["b"]);
        assert_eq!(tracker.on_answer(&node("b"), true), QuorumState::Reached);
        // No remaining node could know more than the fallback for a.
        assert_eq!((tracker.answered(), tracker.primaries_answered()), (2, 1));
    }

    #[test]
    fn primaries_that_are_needed_are_waited_for_and_their_loss_is_final() {
        let mut tracker = QuorumTracker::new(
            &preference_list(&["a", "b", "c"], &["d", "e"]),
            nobody,
            needs(2, 2),
        );
        tracker.on_failure(&node("b"));
        assert_eq!(tracker.on_answer(&node("d"), true), QuorumState::Pending);
        assert_eq!(tracker.on_answer(&node("a"), true), QuorumState::Pending);
        assert_eq!(
            tracker.clone().on_answer(&node("c"), true),
            QuorumState::Reached
        );
        assert_eq!(tracker.on_failure(&node("c")).0, QuorumState::Impossible);
    }

    #[test]
    fn a_coordinator_without_a_copy_takes_the_slot_of_a_primary() {
        let down = |gone: &NodeId| ["a", "b"].contains(&gone.as_str());
        let tracker = QuorumTracker::new(
            &preference_list(&["a", "b"], &["c", "d", "e"]),
            down,
            needs(2, 0),
        );
        assert_eq!(told(tracker.replica_requests()), ["c for a", "d for b"]);
        let led = tracker.led_by(&node("d"), &node("a"));
        assert_eq!(told(led.replica_requests()), ["d for a", "c for b"]);
    }
}
