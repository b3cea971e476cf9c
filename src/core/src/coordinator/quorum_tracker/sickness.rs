//! Requests that meet nodes which are up, but slow or behind (invariants 17, 19).
//!
//! Such a node keeps its slot, and a fallback is asked beside it, as if it were down.
//!
//! Invariant: a sick node's answer is never thrown away, so a cluster in which all are sick still serves.

use super::QuorumTracker;
use crate::coordinator::quorum::{QuorumState, ReadKind};
use crate::coordinator::replica_slot::{
    Asked, ReplicaRequest, ReplicaSlot, State, asked, replica_request,
};
use crate::names::NodeId;

/// The most nodes that a get asks in one slot because those before them were behind.
const BEHIND_PER_SLOT_MAX: usize = 4;

impl QuorumTracker {
    /// The same, with a healthy fallback beside each of these nodes, as far as there are any.
    pub fn beside_slow(mut self, slow: Vec<NodeId>) -> Self {
        if slow.is_empty() {
            return self;
        }
        let is_unlikely = |node: &NodeId| slow.contains(node) || self.down.contains(node);
        self.fallbacks.make_contiguous().sort_by_key(is_unlikely);
        for slot in &mut self.slots {
            if slot.asked.iter().all(|asked| slow.contains(&asked.node))
                && let Some(node) = self.fallbacks.pop_front_if(|node| !is_unlikely(node))
            {
                slot.asked.push(asked(node, true));
            }
        }
        self.slow = slow;
        self
    }

    /// The same, with further fallbacks that are asked only if the quorum is late or short without them.
    pub fn with_reserve(mut self, reserve: Vec<NodeId>) -> Self {
        self.reserve = reserve;
        self
    }

    pub(super) fn use_reserve(&mut self) {
        for node in self.reserve.drain(..).rev() {
            self.fallbacks.push_front(node);
        }
    }

    pub(super) fn needs_reserve(&self) -> bool {
        let is_likely = |one: &Asked| one.state != State::Failed && !self.down.contains(&one.node);
        let likely = |slot: &&ReplicaSlot| slot.asked.iter().any(is_likely);
        self.slots.iter().filter(likely).count() < usize::from(self.needed.answers)
    }

    /// The writes that this node could not take went to the next one in the list, so that one is asked too.
    pub(super) fn on_behind(&mut self, from: &NodeId) {
        let place = self.near_slots().iter().position(|slot| {
            slot.asked.len() < BEHIND_PER_SLOT_MAX && slot.asked.iter().any(|one| one.node == *from)
        });
        if let Some(place) = place.filter(|_| self.verdict == QuorumState::Pending) {
            let request = self.ask_beside(place);
            self.read.unsent.extend(request);
        }
    }

    /// If a scan has only owners that are behind, asks every node that may have hints. Returns whether one was left.
    pub(super) fn ask_for_all_hints(&mut self) -> bool {
        let mut slots = self.near_slots().iter();
        let Some(place) = slots.position(|slot| slot.has(State::Behind)) else {
            return false;
        };
        if self.read.kind != ReadKind::Range || !self.has_heard_enough() || self.has_whole_owner() {
            return false;
        }
        let requests = Vec::from_iter(std::iter::from_fn(|| self.ask_beside(place)));
        self.read.unsent.extend_from_slice(&requests);
        !requests.is_empty()
    }

    fn ask_beside(&mut self, place: usize) -> Option<ReplicaRequest> {
        let mut fallbacks = self.fallbacks.iter();
        let index = fallbacks.position(|node| !self.down.contains(node))?;
        let node = self.fallbacks.remove(index)?;
        let slot = &mut self.slots[place];
        slot.asked.push(asked(node.clone(), false));
        Some(replica_request(&slot.home, &node))
    }

    pub(super) fn awaits_only_slow(&self) -> bool {
        let mut asked = self.slots.iter().flat_map(|slot| &slot.asked);
        asked.all(|one| one.state != State::Silent || self.slow.contains(&one.node))
    }

    /// Whether nobody is left who is worth waiting for. A slow node is, until another has had something to say.
    pub(super) fn has_heard_enough(&self) -> bool {
        let any = |state| self.slots.iter().any(|slot| slot.has(state));
        let asked = self.slots.iter().flat_map(|slot| &slot.asked);
        asked.filter(|one| one.state == State::Silent).all(|one| {
            (self.slow.contains(&one.node) && (any(State::Answered) || any(State::Behind)))
                || (self.down.contains(&one.node) && any(State::Behind))
        })
    }

    /// Whether an owner that is behind has answered, and too few nodes are missing to have acknowledged a write on their own.
    pub(super) fn has_owner_and_its_hints(&self) -> bool {
        let has_owner = |slot: &ReplicaSlot| {
            let is_owner = |node: &NodeId| *node == slot.home || slot.is_heir(node);
            let mut behind = slot.asked.iter().filter(|one| one.state == State::Behind);
            behind.any(|one| is_owner(&one.node)) && !self.read.added.contains(&slot.home)
        };
        let missing = |slot: &ReplicaSlot| {
            let is_missing = |one: &&Asked| {
                matches!(one.state, State::Silent | State::Failed)
                    || (one.is_unfilled && one.node == slot.home)
            };
            slot.asked.iter().filter(is_missing).count() + usize::from(!self.asks(&slot.home))
        };
        self.slots.iter().any(has_owner)
            && self.read.distant.is_empty()
            && self.has_heard_enough()
            && self.near_slots().iter().map(missing).sum::<usize>() + self.fallbacks.len()
                < usize::from(self.read.write_quorum)
    }
}
