//! Collects the output of one step: effects for the shell, messages to the shard itself, and notices between components.
//!
//! Invariant: a durable acknowledgement leaves only as `SendOnceSynced` (law 8).

use crate::bucket::Ack;
use crate::machine::effect::Effect;
use crate::machine::message::Message;
use crate::names::{Key, NodeId};
use crate::replica::layout::ReplicaRole;
use crate::ring::partition::PartitionId;
use std::collections::VecDeque;

/// A fact that one component reports and another one acts on, within the same step.
#[derive(Debug)]
pub enum Notice {
    /// A hint for this node was stored.
    HintStored(NodeId),
    /// This node's record of a key now has this many values.
    RecordChanged { key: Key, values: usize },
    /// A record was written that this node does not keep. An exchange that began under earlier owners can deliver one.
    Misplaced(PartitionId),
}

/// The output of the current step. Empty between steps.
#[derive(Debug)]
pub struct Outbox {
    me: NodeId,
    effects: Vec<Effect>,
    loopback: VecDeque<Message>,
    notices: VecDeque<Notice>,
}

impl Outbox {
    pub fn new(me: NodeId) -> Self {
        Self {
            me,
            effects: Vec::new(),
            loopback: VecDeque::new(),
            notices: VecDeque::new(),
        }
    }

    pub fn push(&mut self, effect: Effect) {
        self.effects.push(effect);
    }

    /// Sends a message. One to this node is handled before the step ends.
    pub fn send(&mut self, to: NodeId, message: Message) {
        match to == self.me {
            true => self.loopback.push_back(message),
            false => self.push(Effect::Send { to, message }),
        }
    }

    /// The same for a message that may concern other shards, to which the shell has to pass it even within this node.
    pub fn send_to_shards(&mut self, to: NodeId, message: Message, is_own_shard: bool) {
        if is_own_shard {
            self.send(to, message);
        } else {
            self.push(Effect::Send { to, message });
        }
    }

    /// Sends a reply. A durable one waits for the disk, unless it reports a failure.
    pub fn acknowledge(&mut self, to: NodeId, message: Message, ack: Ack) {
        match ack == Ack::Durable && !message.is_failure() {
            true => self.push(Effect::SendOnceSynced { to, message }),
            false => self.send(to, message),
        }
    }

    pub fn notify(&mut self, notice: Notice) {
        self.notices.push_back(notice);
    }

    /// A record was stored in this role.
    pub fn note_stored(&mut self, role: &ReplicaRole) {
        if let ReplicaRole::Hint(home) = role {
            self.notify(Notice::HintStored(home.clone()));
        }
    }

    pub fn next_loopback(&mut self) -> Option<Message> {
        self.loopback.pop_front()
    }

    pub fn has_loopback(&self) -> bool {
        !self.loopback.is_empty()
    }

    pub fn next_notice(&mut self) -> Option<Notice> {
        self.notices.pop_front()
    }

    pub fn drain_effects(&mut self) -> impl Iterator<Item = Effect> {
        debug_assert!(
            self.loopback.is_empty() && self.notices.is_empty(),
            "a step handles its own messages and notices"
        );
        self.effects.drain(..)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::machine::message::ReplicaFailure;
    use crate::names::RequestId;

    #[test]
    fn a_durable_acknowledgement_waits_for_the_disk_even_within_the_node() {
        let me = NodeId::new("a").unwrap();
        let mut outbox = Outbox::new(me.clone());
        let request_id = RequestId { life: 1, count: 1 };
        let reply = |outcome| Message::WriteReply {
            request_id,
            outcome,
        };
        outbox.acknowledge(me.clone(), reply(Ok(())), Ack::Durable);
        outbox.acknowledge(me.clone(), reply(Err(ReplicaFailure::Full)), Ack::Durable);
        assert_eq!(
            outbox.next_loopback(),
            Some(reply(Err(ReplicaFailure::Full)))
        );
        assert!(outbox.drain_effects().eq([Effect::SendOnceSynced {
            to: me,
            message: reply(Ok(()))
        }]));
    }
}
