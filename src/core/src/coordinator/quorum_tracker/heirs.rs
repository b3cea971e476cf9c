//! Reads of a key whose owners change: the old owners that handed it off, and the new owners, their heirs (Dynamo 4.9).
//!
//! Writes do not come here: a fallback keeps a hint for a node that refuses them. Sends nothing.
//!
//! Invariant: an heir's empty answer counts only if the old owner itself has reported a complete handoff.

use super::QuorumTracker;
use crate::coordinator::quorum::QuorumState;
use crate::coordinator::replica_slot::{
    ReplicaRequest, ReplicaSlot, Standing, State, asked, replica_request,
};
use crate::names::NodeId;

impl QuorumTracker {
    /// A node reports that it no longer owns the key; `knows` is whether it still has data for it. Its heirs are asked first.
    pub fn on_released(
        &mut self,
        from: &NodeId,
        standing: Standing,
        knows: bool,
    ) -> (QuorumState, Option<ReplicaRequest>) {
        let is_from = |state: State, node: &NodeId| state == State::Silent && node == from;
        let place = (self.slots.iter()).position(|slot| {
            let mut asked = slot.asked.iter();
            asked.any(|asked| is_from(asked.state, &asked.node))
        });
        let Some(place) = place else {
            return (self.verdict, None);
        };
        let slot = &mut self.slots[place];
        for asked in slot.asked.iter_mut().filter(|asked| asked.node == *from) {
            asked.state = match knows {
                true => State::Former,
                false => State::Failed,
            };
        }
        slot.is_given_away = true;
        if slot.home == *from {
            slot.is_inherited = standing == Standing::GaveAway;
        }
        let replica_request = match self.verdict {
            QuorumState::Pending => self.call_heir(place),
            _ => None,
        };
        (self.decide(), replica_request)
    }

    /// Asks the first heir of a slot that has none in it yet, or else the next node in the list. An heir that is a fallback in
    /// another slot moves here, and that slot is refilled.
    pub(super) fn call_heir(&mut self, place: usize) -> Option<ReplicaRequest> {
        let slot = &self.slots[place];
        let mut heirs = slot.heirs.iter().filter(|_| slot.is_inherited);
        let heir = heirs.find(|heir| !self.is_primary(heir) && !self.has_failed(heir));
        let Some(heir) = heir.cloned() else {
            return self.fill_open(place);
        };
        let holds = |slot: &ReplicaSlot| slot.asked.iter().any(|asked| asked.node == heir);
        let Some(there) = self.slots.iter().position(holds) else {
            self.fallbacks.retain(|node| *node != heir);
            let slot = &mut self.slots[place];
            slot.asked.push(asked(heir.clone(), false));
            return Some(replica_request(&slot.home, &heir));
        };
        let (mut moved, stay): (Vec<_>, Vec<_>) = self.slots[there]
            .asked
            .drain(..)
            .partition(|asked| asked.node == heir);
        self.slots[there].asked = stay;
        for asked in &mut moved {
            if asked.state == State::Empty && !asked.is_unfilled {
                asked.state = State::Answered;
            }
        }
        self.slots[place].asked.extend(moved);
        match there == place {
            true => None,
            false => self.fill_open(there),
        }
    }

    /// Adds a node to a slot that has no answer and no pending request.
    fn fill_open(&mut self, place: usize) -> Option<ReplicaRequest> {
        let slot = &self.slots[place];
        match slot.has(State::Answered) || slot.has(State::Silent) {
            true => None,
            false => self.fill(place),
        }
    }

    fn has_failed(&self, node: &NodeId) -> bool {
        let asked = self.slots.iter().flat_map(|slot| &slot.asked);
        let mut of_node = asked.filter(|asked| asked.node == *node);
        of_node.any(|asked| asked.state == State::Failed)
    }

    /// Whether an owner has handed off the key and none of its heirs has answered; empty answers then prove nothing.
    pub(super) fn is_lost(&self) -> bool {
        let answered = |node: &NodeId| {
            let asked = self.slots.iter().flat_map(|slot| &slot.asked);
            let mut of_node = asked.filter(|asked| asked.node == *node);
            of_node.any(|asked| matches!(asked.state, State::Answered | State::Behind))
        };
        let is_found = |slot: &ReplicaSlot| {
            let mut heirs = slot.heirs.iter().filter(|_| slot.is_inherited);
            slot.has(State::Answered) || heirs.any(answered)
        };
        let mut given_away = self.slots.iter().filter(|slot| slot.is_given_away);
        given_away.any(|slot| !is_found(slot))
    }
}

impl ReplicaSlot {
    /// Whether a node is known to hold all that the home had.
    pub(in crate::coordinator) fn is_heir(&self, node: &NodeId) -> bool {
        self.is_inherited && self.heirs.contains(node)
    }
}
