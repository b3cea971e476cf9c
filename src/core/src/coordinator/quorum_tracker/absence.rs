//! Whether a read may report keys as absent, and when a local read turns to the other zones (invariant 17).
//!
//! Invariant: only an owner with the whole partition, or its heir, confirms a read. A replica of another zone never counts for PR.

use super::{QuorumTracker, ReadTerms};
use crate::coordinator::quorum::{QuorumState, ReadKind};
use crate::coordinator::replica_slot::{
    ReplicaRequest, ReplicaSlot, Standing, State, asked, replica_request,
};
use crate::names::NodeId;

impl QuorumTracker {
    pub fn for_read(mut self, kind: ReadKind, added: Vec<NodeId>, distant: Vec<NodeId>) -> Self {
        self.read = ReadTerms {
            kind,
            added,
            distant,
            ..ReadTerms::default()
        };
        self
    }

    /// As `on_answer`, from a node that may not have been refilled.
    pub fn on_read(&mut self, from: &NodeId, standing: Standing, knows: bool) -> QuorumState {
        if let Some((_, asked)) = self
            .find(from)
            .filter(|(_, asked)| asked.state == State::Silent)
        {
            asked.is_unfilled = standing == Standing::Unfilled;
        }
        self.on_answer(from, knows)
    }

    /// Whether a node with the whole partition has answered.
    pub fn is_confirmed(&self) -> bool {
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

    /// The requests to other zones that have become necessary.
    pub fn take_distant_requests(&mut self) -> Vec<ReplicaRequest> {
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
        let has_replied =
            |slot: &ReplicaSlot| slot.home_is(State::Answered) || slot.home_is(State::Empty);
        slot.home_is(State::Answered)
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
        let needs_distant = !self.read.distant.is_empty()
            && !self.was_turned_away()
            && (!self.is_informed() || (counted == QuorumState::Impossible && is_short));
        if needs_distant {
            if is_over {
                self.ask_distant();
            }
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
