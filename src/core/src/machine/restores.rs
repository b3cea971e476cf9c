//! A shard that brings records of a backup back to their owners: carries out the steps of `coordinator::restore`.
//!
//! Invariant: what is restored is merged by its owners and acknowledged from their disks, this node's own included
//! (laws 5, 8).

use super::effect::Effect;
use super::message::{Message, ReplicaFailure};
use super::request_table::Conversation;
use super::router::Machine;
use crate::bucket::Ack;
use crate::coordinator::restore::{Restore, RestoreError, RestoreStep};
use crate::names::{ClientId, NodeId, Ticket};
use crate::replica::backup_record::BackupRecord;
use crate::replica::storage::Storage;

impl<S: Storage> Machine<S> {
    pub(super) fn on_restore(
        &mut self,
        client: ClientId,
        saved: BackupRecord,
        timeout_ms: u64,
        effects: &mut Vec<Effect>,
    ) {
        let n = self.view.copies_of(&saved.key);
        let refused = match n {
            _ if self.requests.is_full() => Some(RestoreError::Overloaded),
            None => Some(RestoreError::NoSuchBucket(saved.key.bucket().clone())),
            Some(_) => None,
        };
        if let Some(error) = refused {
            let outcome = Err(error);
            return effects.push(Effect::ReplyRestore { client, outcome });
        }
        let preference_list = self.view.preference_list(&saved.key, n.unwrap_or_default());
        let mut owners = preference_list
            .primaries
            .iter()
            .chain(&preference_list.pending);
        if let Some(node) = owners.find(|node| self.is_out_of_reach(node)) {
            let (key, node) = (saved.key.clone(), node.clone());
            let outcome = Err(RestoreError::Unreachable { key, node });
            return effects.push(Effect::ReplyRestore { client, outcome });
        }
        let (restore, owners) = Restore::start(client, saved.key.clone(), preference_list);
        let deadline = self.requests.deadline(timeout_ms);
        let conversation = Conversation::Restore(Box::new(restore));
        let ticket = self.requests.open(deadline, conversation);
        for to in owners {
            let message = Message::Write {
                ticket,
                key: saved.key.clone(),
                object: saved.object.clone(),
                replaced: saved.replaced.clone(),
                ack: Ack::Durable,
                hint_for: None,
                placement_version: self.view.placement.precedence(),
                is_new: true,
            };
            self.send(to, message, effects);
        }
    }

    pub(super) fn on_restore_answered(
        &mut self,
        from: &NodeId,
        ticket: Ticket,
        outcome: Result<(), ReplicaFailure>,
        effects: &mut Vec<Effect>,
    ) {
        self.with_restore(ticket, effects, |restore| match outcome {
            Ok(()) => restore.on_ack(from),
            Err(failure) => restore.on_failure(from, failure.to_string()),
        });
    }

    pub(super) fn on_restore_timer(&mut self, ticket: Ticket, effects: &mut Vec<Effect>) {
        let silent: Vec<NodeId> = match self.requests.conversation(ticket) {
            Some(Conversation::Restore(restore)) => restore.missing().cloned().collect(),
            _ => return,
        };
        self.on_silence(&silent);
        self.with_restore(ticket, effects, |restore| restore.on_deadline());
    }

    fn with_restore(
        &mut self,
        ticket: Ticket,
        effects: &mut Vec<Effect>,
        turn: impl FnOnce(&mut Restore) -> RestoreStep,
    ) {
        let Some(Conversation::Restore(restore)) = self.requests.conversation(ticket) else {
            return; // A late reply to a record that has failed.
        };
        let (client, step) = (restore.client, turn(restore));
        let outcome = match step {
            RestoreStep::Wait => return,
            RestoreStep::Answer => Ok(()),
            RestoreStep::Fail(error) => Err(error),
        };
        self.requests.close(ticket);
        effects.push(Effect::ReplyRestore { client, outcome });
    }
}
