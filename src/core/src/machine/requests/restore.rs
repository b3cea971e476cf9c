//! Sends the records of a backup to their owners: executes the steps of `coordinator::restore`.
//!
//! Records of one bucket and partition travel as one of repair's batches. Unless every owner takes the whole batch into a whole
//! replica, they are sent again as replica writes, which decide the outcome and name the key that fails.
//!
//! Invariant: every owner, this node included, merges a restored record and acknowledges it from its disk (laws 5, 8).

use crate::bucket::Ack;
use crate::coordinator::restore::{Restore, RestoreError, RestoreStep, fits_in_batch};
use crate::limits::EXCHANGE_BATCH_KEYS;
use crate::machine::context::ShardContext;
use crate::machine::context::in_flight::InFlightKind;
use crate::machine::effect::Effect;
use crate::machine::message::{Message, ReplicaFailure};
use crate::names::{ClientId, Key, Millis, NodeId, RequestId};
use crate::repair::inquiry::{RecordCopy, TreeAnswer, TreeQuery};
use crate::replica::backup_record::BackupRecord;
use crate::ring::placement::PreferenceList;
use crate::ring::refill::Holding;
use crate::ring::replicas::Replicas;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

/// The records that a shard is restoring.
#[derive(Debug, Default)]
pub struct Restores {
    open: BTreeMap<RequestId, OpenRestore>,
    /// The requests that each client still waits for.
    clients: BTreeMap<ClientId, BTreeSet<RequestId>>,
}

/// One batch or replica write.
#[derive(Debug)]
struct OpenRestore {
    restore: Restore,
    deadline: Millis,
    /// Empty for a replica write.
    batch: Vec<(Key, RecordCopy)>,
}

impl Restores {
    /// The client gets one answer: once all records are restored, or as soon as one fails.
    pub fn start(
        &mut self,
        cx: &mut ShardContext,
        client: ClientId,
        records: Vec<BackupRecord>,
        timeout_ms: u64,
    ) {
        if records.is_empty() {
            return self.answer(cx, client, Ok(()));
        }
        let deadline = cx.deadline(timeout_ms);
        let all_fit = records.iter().all(fits_in_batch);
        let copies = Vec::from_iter(records.into_iter().map(|record| local_copy(cx, record)));
        // The record of a request id looks the same in every kind of bucket.
        let mut of_clients = copies.iter().filter(|(key, _)| !key.is_receipt());
        let misfit = of_clients.find(|(key, copy)| {
            cx.view.properties(key).is_some_and(|bucket| {
                copy.object
                    .versions()
                    .any(|(_, version)| version.stamps.is_some() != bucket.merges_edits())
            })
        });
        let sent = if let Some((key, _)) = misfit {
            Err(RestoreError::OtherKindOfBucket(key.clone()))
        } else if all_fit && is_one_batch(cx, &copies) {
            self.send_batch(cx, client, copies, deadline)
        } else {
            self.send_writes(cx, client, copies, deadline)
        };
        if sent.is_err() {
            self.answer(cx, client, sent);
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

    pub fn on_batch_reply(
        &mut self,
        cx: &mut ShardContext,
        id: RequestId,
        from: &NodeId,
        answer: &TreeAnswer,
        holding: Holding,
    ) {
        let Some(open) = self.open.get_mut(&id).filter(|open| !open.batch.is_empty()) else {
            return;
        };
        if holding == Holding::Whole
            && matches!(answer, TreeAnswer::Granted(merged) if merged.len() == open.batch.len())
        {
            return self.on_reply(cx, id, from, Ok(()));
        }
        let client = open.restore.client;
        let deadline = open.deadline;
        let copies = std::mem::take(&mut open.batch);
        let key = copies[0].0.clone();
        // Some owners may have the batch, so the error must not claim that nothing was sent.
        let (node, why) = match self.send_writes(cx, client, copies, deadline) {
            Ok(()) => return self.close(cx, client, id),
            Err(RestoreError::Unreachable { node, .. }) => {
                (node, ReplicaFailure::Unreachable.to_string())
            }
            Err(error) => (from.clone(), error.to_string()),
        };
        self.answer(cx, client, Err(RestoreError::Refused { key, node, why }));
    }

    pub fn on_timer(&mut self, cx: &mut ShardContext, id: RequestId) {
        if let Some(open) = self.open.get(&id) {
            cx.on_silence(open.restore.missing());
        }
        self.step(cx, id, |restore| restore.on_deadline());
    }

    pub fn waiting_for(&self, peer: &NodeId) -> impl Iterator<Item = RequestId> {
        self.open.iter().filter_map(move |(id, open)| {
            open.restore
                .missing()
                .any(|node| node == peer)
                .then_some(*id)
        })
    }

    fn send_batch(
        &mut self,
        cx: &mut ShardContext,
        client: ClientId,
        copies: Vec<(Key, RecordCopy)>,
        deadline: Millis,
    ) -> Result<(), RestoreError> {
        let first = &copies[0].0;
        let partition = cx.view.partition_of(first);
        let (n, list) = admit(cx, first)?;
        let (restore, owners) = Restore::start(client, first.clone(), &list);
        let message = Message::Repair {
            request_id: self.add(cx, restore, deadline, copies.clone()),
            partition,
            n,
            ask: Box::new(TreeQuery::Give { copies }),
        };
        for to in owners {
            cx.outbox.send(to, message.clone());
        }
        Ok(())
    }

    fn send_writes(
        &mut self,
        cx: &mut ShardContext,
        client: ClientId,
        copies: Vec<(Key, RecordCopy)>,
        deadline: Millis,
    ) -> Result<(), RestoreError> {
        for (key, RecordCopy { object, replaced }) in copies {
            let (_, list) = admit(cx, &key)?;
            let (restore, owners) = Restore::start(client, key.clone(), &list);
            let message = Message::Write {
                request_id: self.add(cx, restore, deadline, Vec::new()),
                key,
                object,
                replaced,
                ack: Ack::Durable,
                hint_for: None,
                placement_version: cx.view.placement().precedence(),
                is_new: true,
                passes_on: false,
                is_from_hint: false,
                offer: None,
            };
            for to in owners {
                cx.outbox.send(to, message.clone());
            }
        }
        Ok(())
    }

    fn add(
        &mut self,
        cx: &mut ShardContext,
        restore: Restore,
        deadline: Millis,
        batch: Vec<(Key, RecordCopy)>,
    ) -> RequestId {
        let id = cx.in_flight.open(InFlightKind::Restore, deadline);
        self.clients.entry(restore.client).or_default().insert(id);
        self.open.insert(
            id,
            OpenRestore {
                restore,
                deadline,
                batch,
            },
        );
        id
    }

    fn step(
        &mut self,
        cx: &mut ShardContext,
        id: RequestId,
        input: impl FnOnce(&mut Restore) -> RestoreStep,
    ) {
        let Some(open) = self.open.get_mut(&id) else {
            return;
        };
        let client = open.restore.client;
        match input(&mut open.restore) {
            RestoreStep::Wait => {}
            RestoreStep::Answer => self.close(cx, client, id),
            RestoreStep::Fail(error) => self.answer(cx, client, Err(error)),
        }
    }

    /// Ends one request, and answers its client if that was the last.
    fn close(&mut self, cx: &mut ShardContext, client: ClientId, id: RequestId) {
        self.open.remove(&id);
        cx.in_flight.close(id);
        if let Some(ids) = self.clients.get_mut(&client)
            && ids.remove(&id)
            && ids.is_empty()
        {
            self.answer(cx, client, Ok(()));
        }
    }

    fn answer(
        &mut self,
        cx: &mut ShardContext,
        client: ClientId,
        outcome: Result<(), RestoreError>,
    ) {
        for id in self.clients.remove(&client).unwrap_or_default() {
            self.open.remove(&id);
            cx.in_flight.close(id);
        }
        cx.outbox.push(Effect::ReplyRestore { client, outcome });
    }
}

/// A record under the name that its bucket has here, without the merges that have expired.
fn local_copy(cx: &ShardContext, record: BackupRecord) -> (Key, RecordCopy) {
    let bucket = record.key.bucket().of(0); // Its generation in another cluster means nothing here.
    let key = cx.view.current_key(record.key.within(bucket));
    let partition = cx.view.partition_of(&key);
    let copy = RecordCopy {
        object: record.object,
        replaced: cx.store.without_expired(partition, &key, record.replaced),
    };
    (key, copy)
}

fn is_one_batch(cx: &ShardContext, copies: &[(Key, RecordCopy)]) -> bool {
    let [(first, _), _, ..] = copies else {
        return false;
    };
    let partition = cx.view.partition_of(first);
    copies.len() <= EXCHANGE_BATCH_KEYS
        && copies.iter().all(|(key, _)| {
            key.bucket() == first.bucket() && cx.view.partition_of(key) == partition
        })
}

fn admit(cx: &ShardContext, key: &Key) -> Result<(Replicas, Arc<PreferenceList>), RestoreError> {
    if cx.in_flight.is_full() {
        return Err(RestoreError::Overloaded);
    }
    let Some(n) = cx.view.n_of(key) else {
        return Err(RestoreError::NoSuchBucket(key.bucket().clone()));
    };
    let list = cx.view.preference_list(cx.view.partition_of(key), n);
    let mut owners = list.primaries.iter().chain(&list.pending);
    match owners.find(|node| !cx.peers.state(node).can_receive()) {
        Some(node) => Err(RestoreError::Unreachable {
            key: key.clone(),
            node: node.clone(),
        }),
        None => Ok((n, list)),
    }
}
