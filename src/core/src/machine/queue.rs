//! Requests that wait until there is memory for them, up to their deadlines (Dynamo 6).
//!
//! Where there is none, what is only left of requests that have their answers is cut short: a get repairs with what it has,
//! a put keeps for the others what they have not acknowledged.
//!
//! Invariant: what waits was not begun: nothing was stored, and nobody was asked for good.

use super::budget::Waiting;
use super::effect::Effect;
use super::request_table::Conversation;
use super::router::Machine;
use crate::coordinator::put;
use crate::coordinator::request::{GetError, PutError};
use crate::names::Ticket;
use crate::replica::storage::Storage;

impl<S: Storage> Machine<S> {
    /// Counts what a get holds. One that turns out to be large where others leave no room is begun anew when they are
    /// done; says whether it is.
    pub(super) fn weigh_get(&mut self, ticket: Ticket) -> bool {
        let is_surprised = self.requests.budget.is_surprised_by(ticket);
        let Some(get) = self.requests.get(ticket) else {
            return false;
        };
        let expected = get.expected_bytes();
        if expected == 0 {
            return false;
        }
        if get.is_answered() || !is_surprised {
            self.requests.hold(ticket, expected);
            return false;
        }
        let (client, request, deadline) = (get.client, get.request(), get.deadline);
        self.requests.close(ticket);
        let waiting = Waiting::Get {
            client,
            request,
            expected,
        };
        let conversation = Conversation::Waiting(Box::new(waiting));
        let ticket = self.requests.open(deadline, conversation);
        self.requests.budget.line_up(ticket);
        true
    }

    /// Has a request wait until there is room for it.
    pub(super) fn wait_for_room(
        &mut self,
        waiting: Waiting,
        timeout_ms: u64,
        effects: &mut Vec<Effect>,
    ) {
        if self.overload().is_some() {
            return self.turn_away(waiting, effects);
        }
        let deadline = self.requests.deadline(timeout_ms);
        let conversation = Conversation::Waiting(Box::new(waiting));
        let ticket = self.requests.open(deadline, conversation);
        self.requests.budget.line_up(ticket);
    }

    /// Its deadline came before its turn.
    pub(super) fn on_waiting_timer(&mut self, ticket: Ticket, effects: &mut Vec<Effect>) {
        if let Some(Conversation::Waiting(waiting)) = self.requests.close(ticket) {
            self.turn_away(*waiting, effects);
        }
    }

    fn turn_away(&self, waiting: Waiting, effects: &mut Vec<Effect>) {
        let limit = self.conversations();
        effects.push(match waiting {
            Waiting::Get { client, .. } => Effect::ReplyGet {
                client,
                outcome: Err(GetError::Overloaded { limit }),
            },
            Waiting::Put { client, .. } => Effect::ReplyPut {
                client,
                outcome: Err(PutError::Overloaded { limit }),
            },
        });
    }

    /// Begins the next of those that wait, or ends one that has its answer. Says whether there may be more to do.
    pub(super) fn make_room(&mut self, effects: &mut Vec<Effect>) -> bool {
        if !self.requests.budget.has_room() {
            let Some(ticket) = self.requests.budget.next_answered() else {
                return false;
            };
            match self.requests.conversation(ticket) {
                Some(Conversation::Get(_)) => self.repair(ticket, effects),
                Some(Conversation::Put(_)) => {
                    self.with_put(ticket, effects, |_| put::PutStep::Close)
                }
                _ => {}
            }
            return true;
        }
        let Some(ticket) = self.requests.budget.next_in_line() else {
            return false;
        };
        let left_ms = self
            .requests
            .due_at(ticket)
            .since(self.requests.now.monotonic);
        let Some(Conversation::Waiting(waiting)) = self.requests.close(ticket) else {
            return true;
        };
        match *waiting {
            Waiting::Get {
                client,
                request,
                expected,
            } => self.begin_get((client, expected), request, left_ms, effects),
            Waiting::Put { client, request } => self.begin_put(client, *request, left_ms, effects),
        }
        true
    }
}
