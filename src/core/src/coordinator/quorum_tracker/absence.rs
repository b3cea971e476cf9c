//! Whether a read may report keys as absent, and when a local read turns to the other zones (invariant 17).
//!
//! Invariant: only an owner with the whole partition, or its heir, confirms a read; one that is behind does so together
//! with its fallbacks. A replica of another zone never counts for PR.

use super::{QuorumTracker, ReadTerms};
use crate::coordinator::quorum::{QuorumState, ReadKind};
use crate::coordinator::replica_slot::{
    ReplicaRequest, ReplicaSlot, Standing, State, asked, replica_request,
};
use crate::names::NodeId;

impl QuorumTracker {
    pub fn for_read(
        mut self,
        kind: ReadKind,
        write_quorum: u8,
        added: Vec<NodeId>,
        distant: Vec<NodeId>,
    ) -> Self {
        self.read = ReadTerms {
            kind,
            write_quorum,
            added,
            distant,
            ..ReadTerms::default()
        };
        self
    }

    /// As `on_answer`, from a node that may not have been refilled, or may be behind.
    pub fn on_read(&mut self, from: &NodeId, standing: Standing, knows: bool) -> QuorumState {
        if let Some((is_owner, asked)) = self
            .find(from)
            .filter(|(_, asked)| asked.state == State::Silent)
        {
            asked.is_unfilled = standing == Standing::Unfilled;
            if standing == Standing::Behind {
                asked.state = if is_owner || knows {
                    State::Behind
                } else {
                    State::Empty
                };
                // If it turns out to be an heir, this answer must not come to count as that of a whole owner.
                asked.is_unfilled = !is_owner;
                self.on_behind(from);
            }
        }
        self.on_answer(from, knows)
    }

    /// Whether the nodes that have answered hold the whole partition.
    pub fn is_confirmed(&self) -> bool {
        self.has_whole_owner() || self.has_owner_and_its_hints()
    }

    pub(super) fn has_whole_owner(&self) -> bool {
        let mut settled = self
            .slots
            .iter()
            .filter(|slot| !self.read.added.contains(&slot.home));
        settled.any(|slot| {
            slot.asked.iter().any(|asked| match asked.state {
                State::Answered => {
                    !asked.is_unfilled && (asked.node == slot.home || slot.is_heir(&asked.node))
                }
                State::Former => asked.node == slot.home && slot.is_inherited,
                _ => false,
            })
        })
    }

    /// Whether the read may not end well as it stands, however many have answered.
    pub fn lacks_confirmation(&self) -> bool {
        self.read.kind == ReadKind::Range && !self.is_confirmed()
    }

    /// The requests to other zones, and beside nodes that are behind, that have become necessary.
    pub fn take_further_requests(&mut self) -> Vec<ReplicaRequest> {
        std::mem::take(&mut self.read.unsent)
    }

    /// Stops waiting for the other zones, if they have had a whole round.
    pub fn give_up_distant(&mut self) -> QuorumState {
        let first = self.near_slots().len();
        for asked in self.slots[first..]
            .iter_mut()
            .flat_map(|slot| &mut slot.asked)
        {
            if asked.state == State::Silent && asked.is_waited_for {
                asked.state = State::Failed;
            }
        }
        self.decide()
    }

    pub(super) fn near_slots(&self) -> &[ReplicaSlot] {
        &self.slots[..self.slots.len() - self.read.distant_slots]
    }

    /// Whether a primary counts for PR. An unfilled one without the key does only when no other could have known better.
    pub(super) fn has_primary_answered(&self, slot: &ReplicaSlot) -> bool {
        let has_its_copy =
            |slot: &ReplicaSlot| slot.home_is(State::Answered) || slot.home_is(State::Behind);
        let has_replied = |slot: &ReplicaSlot| has_its_copy(slot) || slot.home_is(State::Empty);
        has_its_copy(slot)
            || (slot.home_is(State::Empty)
                && self.near_slots().iter().all(has_replied)
                && self.is_informed())
    }

    fn is_informed(&self) -> bool {
        let has_found =
            |slot: &ReplicaSlot| slot.has(State::Answered) && !self.read.added.contains(&slot.home);
        self.is_confirmed()
            || (self.read.kind != ReadKind::Range && self.slots.iter().any(has_found))
    }

    /// The verdict, given the one that the numbers alone would lead to.
    pub(super) fn weigh(&mut self, counted: QuorumState) -> QuorumState {
        let is_over = self.is_complete() && !self.is_awaiting();
        let is_short = self.read.kind != ReadKind::ForWrite
            && self.primaries_possible() >= usize::from(self.needed.primaries);
        let is_stuck = counted == QuorumState::Impossible
            || (counted == QuorumState::Pending && !self.is_complete() && self.awaits_only_slow());
        let needs_distant = !self.read.distant.is_empty()
            && !self.was_turned_away()
            && (!self.is_informed() || (is_stuck && is_short));
        if needs_distant {
            if (self.awaits_only_slow() || self.has_heard_enough()) && !self.is_awaiting() {
                self.ask_distant();
            }
            return QuorumState::Pending;
        }
        if self.ask_for_all_hints() {
            return QuorumState::Pending;
        }
        match counted {
            QuorumState::Reached if self.lacks_confirmation() && is_over => QuorumState::Impossible,
            QuorumState::Reached if self.lacks_confirmation() => QuorumState::Pending,
            counted => counted,
        }
    }

    fn ask_distant(&mut self) {
        for node in std::mem::take(&mut self.read.distant) {
            self.read.distant_slots += 1;
            self.read.unsent.push(replica_request(&node, &node));
            self.slots.push(ReplicaSlot::new(
                node.clone(),
                asked(node, false),
                Vec::new(),
            ));
        }
    }
}
