//! How much memory the conversations of a shard hold, and who waits until there is room again (Dynamo 6).
//!
//! A get gathers what the replicas have of its key, a put keeps its object until they have it: what stands under the keys
//! decides how much that is, not the number of requests. Counts; `queue` begins and ends them.
//!
//! Invariant: what a conversation holds is given back when it ends.

use crate::coordinator::request::{GetRequest, PutRequest};
use crate::limits::CONVERSATION_BYTES_MAX;
use crate::names::{ClientId, Ticket};
use std::collections::{BTreeMap, BTreeSet};

/// A request that was not begun yet.
#[derive(Debug)]
pub(super) enum Waiting {
    Get {
        client: ClientId,
        request: GetRequest,
        /// Bytes that it is known to hold; 0: nobody has seen its key yet.
        expected: usize,
    },
    Put {
        client: ClientId,
        request: Box<PutRequest>,
    },
}

/// The memory of the conversations of one shard.
#[derive(Debug)]
pub(super) struct Budget {
    max: usize,
    held: usize,
    by_ticket: BTreeMap<Ticket, usize>,
    /// Their clients have their answers: what they still wait for can be cut short.
    answered: BTreeSet<Ticket>,
    /// Those that wait, in the order in which they came.
    line: BTreeSet<Ticket>,
}

impl Default for Budget {
    fn default() -> Self {
        Self {
            max: CONVERSATION_BYTES_MAX,
            held: 0,
            by_ticket: BTreeMap::new(),
            answered: BTreeSet::new(),
            line: BTreeSet::new(),
        }
    }
}

impl Budget {
    /// A shard has its part of what there is for a node.
    pub(super) fn share_with(&mut self, shards: u16) {
        self.max = CONVERSATION_BYTES_MAX / usize::from(shards.max(1));
    }

    /// Whether another one may begin. It may turn out to hold more than is left: one is always served, whatever it holds.
    pub(super) fn has_room(&self) -> bool {
        self.held < self.max
    }

    /// A conversation holds so much from now on; `Request table::hold` sees to it that there is one.
    pub(super) fn set(&mut self, ticket: Ticket, bytes: usize) {
        let before = self.by_ticket.insert(ticket, bytes).unwrap_or(0);
        self.held = self.held + bytes - before;
    }

    /// Whether others alone hold all that there is, and what this one holds was not known before.
    pub(super) fn is_surprised_by(&self, ticket: Ticket) -> bool {
        !self.by_ticket.contains_key(&ticket) && !self.has_room()
    }

    pub(super) fn on_answered(&mut self, ticket: Ticket) {
        if self.by_ticket.contains_key(&ticket) {
            self.answered.insert(ticket);
        }
    }

    /// One whose client has its answer: the oldest.
    pub(super) fn next_answered(&mut self) -> Option<Ticket> {
        self.answered.pop_first()
    }

    pub(super) fn line_up(&mut self, ticket: Ticket) {
        self.line.insert(ticket);
    }

    /// The first of those that wait.
    pub(super) fn next_in_line(&mut self) -> Option<Ticket> {
        self.line.pop_first()
    }

    pub(super) fn on_closed(&mut self, ticket: Ticket) {
        self.held -= self.by_ticket.remove(&ticket).unwrap_or(0);
        self.answered.remove(&ticket);
        self.line.remove(&ticket);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn ticket(count: u64) -> Ticket {
        Ticket { life: 1, count }
    }

    #[test]
    fn what_a_conversation_holds_is_given_back_whole_when_it_ends() {
        let mut budget = Budget::default();
        budget.share_with(4);
        budget.set(ticket(1), budget.max - 1);
        assert!(budget.has_room());
        budget.set(ticket(2), 3 * budget.max);
        assert!(!budget.has_room());
        budget.set(ticket(2), 1);
        budget.on_answered(ticket(2));
        assert!(!budget.has_room());
        assert!(budget.is_surprised_by(ticket(3)) && !budget.is_surprised_by(ticket(1)));
        budget.on_closed(ticket(2));
        budget.on_closed(ticket(1));
        budget.on_closed(ticket(1));
        assert_eq!((budget.held, budget.next_answered()), (0, None));
    }
}
