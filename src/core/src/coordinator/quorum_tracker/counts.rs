//! Counts the nodes of a quorum tracker that have answered, may still answer, or have not answered (Dynamo 4.5, 4.6).
//!
//! Invariant: a slot counts once, whichever node answers in it.

use super::QuorumTracker;
use crate::bucket::Ack;
use crate::coordinator::quorum::SlotGroup;
use crate::coordinator::replica_slot::{Asked, ReplicaSlot, State};
use crate::names::NodeId;

impl QuorumTracker {
    /// The nodes that did not answer in time.
    pub fn silent(&self) -> Vec<NodeId> {
        let asked = self.slots.iter().flat_map(|slot| &slot.asked);
        asked
            .filter(|asked| asked.state == State::Silent && asked.is_waited_for)
            .map(|asked| asked.node.clone())
            .collect()
    }

    /// Whether all contacted nodes have responded.
    pub fn is_complete(&self) -> bool {
        !self.slots.iter().any(|slot| slot.has(State::Silent))
    }

    /// Whether the end of a wait round matters: a node may be late, or a fallback could be asked.
    pub fn is_worth_waking(&self) -> bool {
        self.rounds == 0
            || !self.fallbacks.is_empty()
            || self.near_slots().len() < self.slots.len()
            || self.slots.iter().any(|slot| slot.has(State::Behind))
    }

    /// Slots in which a node has answered.
    pub fn answered(&self) -> usize {
        self.answered_among(self.slots.iter())
    }

    /// The first group that lacks its quorum, and how many of its answers count.
    pub fn unmet_group(&self) -> Option<(SlotGroup, usize)> {
        self.groups.iter().find_map(|&group| {
            let indexed = self.slots.iter().enumerate();
            let slots = indexed
                .filter(|(index, _)| group.slots >> index & 1 == 1)
                .map(|(_, slot)| slot);
            let primaries = slots
                .clone()
                .filter(|slot| self.has_primary_answered(slot))
                .count();
            let answers = self.answered_among(slots);
            if primaries < usize::from(group.primaries) {
                Some((group, primaries))
            } else {
                (answers < usize::from(group.answers)).then_some((group, answers))
            }
        })
    }

    pub(super) fn is_any_group_out_of_reach(&self) -> bool {
        self.unmet_group().is_some() && self.is_complete() && !self.is_awaiting()
    }

    /// The primary whose slot a node is in, if the node has not responded yet.
    pub fn awaited_for(&self, node: &NodeId) -> Option<&NodeId> {
        let is_silent = |asked: &Asked| asked.node == *node && asked.state == State::Silent;
        let slot = self
            .slots
            .iter()
            .find(|slot| slot.asked.iter().any(is_silent))?;
        Some(&slot.home)
    }

    fn answered_among<'a>(&self, slots: impl Iterator<Item = &'a ReplicaSlot>) -> usize {
        // An overloaded node may have newer data, and can answer when its load drops.
        let is_over = self.has_heard_enough() && !self.was_turned_away();
        // A primary not yet contacted may have the data, whichever slot gave the empty answer.
        let is_news = is_over && !self.is_lost() && !self.is_awaiting();
        let counts = |slot: &&ReplicaSlot| {
            slot.has(State::Answered)
                || (is_over && (slot.has(State::Former) || slot.has(State::Behind)))
                || (is_news && slot.has(State::Empty))
        };
        slots.filter(counts).count()
    }

    /// Whether a primary not yet contacted may still answer in an unanswered slot.
    pub(super) fn is_awaiting(&self) -> bool {
        let awaited = |slot: &ReplicaSlot| {
            slot.is_awaited && !slot.has(State::Answered) && !slot.has(State::Former)
        };
        self.slots.iter().any(awaited)
    }

    /// Slots in which a node has answered durably.
    pub fn durable_answered(&self) -> usize {
        self.durable_slots(|state| state == State::Answered)
    }

    /// Slots that have a durable answer or may still get one.
    pub(super) fn durable_possible(&self) -> usize {
        self.durable_slots(|state| state != State::Failed)
    }

    fn durable_slots(&self, counts: impl Fn(State) -> bool) -> usize {
        let is_durable =
            |asked: &Asked| counts(asked.state) && self.ack_of(&asked.node) == Ack::Durable;
        let slots = self.slots.iter();
        slots
            .filter(|slot| slot.asked.iter().any(is_durable))
            .count()
    }

    /// Durable answers that are needed.
    pub fn durable_needed(&self) -> usize {
        usize::from(self.durable.needed)
    }

    /// The slots whose primaries count for PR or PW.
    fn primary_slots(&self) -> impl Iterator<Item = &ReplicaSlot> {
        self.near_slots()
            .iter()
            .take(usize::from(self.needed.among))
    }

    pub fn primaries_answered(&self) -> usize {
        let answered = |slot: &&ReplicaSlot| self.has_primary_answered(slot);
        self.primary_slots().filter(answered).count()
    }

    /// Primaries that have answered or still may.
    pub fn primaries_possible(&self) -> usize {
        let may = |slot: &&ReplicaSlot| {
            slot.is_awaited
                || self.has_primary_answered(slot)
                || slot.home_is(State::Silent)
                || (slot.home_is(State::Empty) && (!self.is_complete() || self.is_awaiting()))
        };
        self.primary_slots().filter(may).count()
    }

    /// Whether a node is a primary of the key, rather than a fallback.
    pub fn is_primary(&self, node: &NodeId) -> bool {
        self.slots.iter().any(|slot| slot.home == *node)
    }

    /// The primaries in whose slots no node has answered.
    pub fn missing(&self) -> Vec<NodeId> {
        let empty = self.slots.iter().filter(|slot| !slot.has(State::Answered));
        empty.map(|slot| slot.home.clone()).collect()
    }

    pub fn asks(&self, node: &NodeId) -> bool {
        let mut asked = self.slots.iter().flat_map(|slot| &slot.asked);
        asked.any(|asked| asked.node == *node)
    }

    pub fn slots(&self) -> usize {
        self.slots.len()
    }

    /// Whether any node was overloaded.
    pub fn was_turned_away(&self) -> bool {
        self.turned_away > 0
    }

    /// How a node is asked to acknowledge.
    pub fn ack_of(&self, node: &NodeId) -> Ack {
        self.durable.ack_of(node)
    }
}
