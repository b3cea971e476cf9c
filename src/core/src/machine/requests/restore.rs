//! Sends the records of a backup to their owners: executes the steps of `coordinator::restore`.
//!
//! Invariant: every owner, this node included, merges a restored record and acknowledges it from its disk (laws 5, 8).

use crate::bucket::Ack;
use crate::coordinator::restore::{Restore, RestoreError, RestoreStep};
use crate::machine::context::ShardContext;
use crate::machine::context::in_flight::InFlightKind;
use crate::machine::effect::Effect;
use crate::machine::message::{Message, ReplicaFailure};
use crate::names::{ClientId, Key, NodeId, RequestId};
use crate::replica::backup_record::BackupRecord;
use crate::ring::placement::PreferenceList;
use std::collections::BTreeMap;
use std::sync::Arc;

/// The records that a shard is restoring.
#[derive(Debug, Default)]
pub struct Restores {
    open: BTreeMap<RequestId, Restore>,
}

impl Restores {
    pub fn start(
        &mut self,
        cx: &mut ShardContext,
        client: ClientId,
        record: BackupRecord,
        timeout_ms: u64,
    ) {
        let bucket = record.key.bucket().of(0); // Its generation in another cluster means nothing here.
        let key = cx.view.current_key(record.key.within(bucket));
        let (restore, owners) = match admit(cx, &key) {
            Ok(list) => Restore::start(client, key.clone(), &list),
            Err(error) => {
                let outcome = Err(error);
                return cx.outbox.push(Effect::ReplyRestore { client, outcome });
            }
        };
        let request_id = cx
            .in_flight
            .open(InFlightKind::Restore, cx.deadline(timeout_ms));
        self.open.insert(request_id, restore);
        let partition = cx.view.partition_of(&key);
        let replaced = cx.store.without_expired(partition, &key, record.replaced);
        let message = Message::Write {
            request_id,
            key,
            object: record.object,
            replaced,
            ack: Ack::Durable,
            hint_for: None,
            placement_version: cx.view.placement().precedence(),
            is_new: true,
            passes_on: false,
            is_from_hint: false,
        };
        for to in owners {
            cx.outbox.send(to, message.clone());
        }
    }

    pub fn on_reply(
        &mut self,
        cx: &mut ShardContext,
        id: RequestId,
        from: &NodeId,
        outcome: Result<(), ReplicaFailure>,
    ) {
        self.step(cx, id, |restore| match outcome {
            Ok(()) => restore.on_ack(from),
            Err(failure) => restore.on_failure(from, failure.to_string()),
        });
    }

    pub fn on_timer(&mut self, cx: &mut ShardContext, id: RequestId) {
        cx.on_silence(self.open.get(&id).into_iter().flat_map(Restore::missing));
        self.step(cx, id, |restore| restore.on_deadline());
    }

    pub fn waiting_for(&self, peer: &NodeId) -> impl Iterator<Item = RequestId> {
        self.open.iter().filter_map(move |(id, restore)| {
            restore.missing().any(|node| node == peer).then_some(*id)
        })
    }

    fn step(
        &mut self,
        cx: &mut ShardContext,
        id: RequestId,
        input: impl FnOnce(&mut Restore) -> RestoreStep,
    ) {
        let Some(restore) = self.open.get_mut(&id) else {
            return;
        };
        let outcome = match input(restore) {
            RestoreStep::Wait => return,
            RestoreStep::Answer => Ok(()),
            RestoreStep::Fail(error) => Err(error),
        };
        let client = restore.client;
        self.open.remove(&id);
        cx.in_flight.close(id);
        cx.outbox.push(Effect::ReplyRestore { client, outcome });
    }
}

fn admit(cx: &ShardContext, key: &Key) -> Result<Arc<PreferenceList>, RestoreError> {
    if cx.in_flight.is_full() {
        return Err(RestoreError::Overloaded);
    }
    let Some(n) = cx.view.n_of(key) else {
        return Err(RestoreError::NoSuchBucket(key.bucket().clone()));
    };
    let list = cx.view.preference_list(cx.view.partition_of(key), n);
    let mut owners = list.primaries.iter().chain(&list.pending);
    match owners.find(|node| cx.peers.is_unreachable(node)) {
        Some(node) => Err(RestoreError::Unreachable {
            key: key.clone(),
            node: node.clone(),
        }),
        None => Ok(list),
    }
}
