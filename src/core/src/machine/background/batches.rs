//! Moves the records of one exchange in batches (Dynamo 4.7, 4.9).
//!
//! A peer may handle only the first keys of a batch: because they are large, or because the next one fails. The others go into
//! a later batch.
//!
//! Invariant: a batch is in flight until it is on the receiver's disk, and each answer settles at least one key (laws 5, 8, 12).

use super::tree_queries::{accept, read_batch, refusal_of};
use crate::bucket::Ack;
use crate::limits::{
    EXCHANGE_BATCH_BYTES, EXCHANGE_BATCH_KEYS, LINK_QUEUE_MS_BUSY, LINK_QUEUE_MS_IDLE,
};
use crate::machine::context::ShardContext;
use crate::machine::effect::Effect;
use crate::machine::message::Message;
use crate::names::{Key, Millis, NodeId, RequestId};
use crate::repair::difference::KeyRepair;
use crate::repair::exchange::{Exchange, Job, is_outlived};
use crate::repair::inquiry::{RecordCopy, TreeAnswer, TreeQuery, TreeRefusal};
use crate::repair::link_window::LinkWindow;
use crate::replica::disk::waiter::DiskWaiter;
use crate::replica::disk_space::{DiskSpace, NEARLY_FULL};
use crate::replica::record::Presence;
use crate::ring::partition::PartitionId;
use crate::ring::refill::Holding;
use crate::ring::replicas::Replicas;
use std::collections::BTreeMap;

/// The batches of an exchange.
#[derive(Debug)]
pub struct RecordBatches {
    in_flight: BTreeMap<RequestId, RecordBatch>,
    keys_max: usize,
    /// The mean size of the latest records, which the next are expected to have too.
    record_bytes: usize,
}

#[derive(Debug)]
struct RecordBatch {
    need: KeyRepair,
    /// Empty once they are fetched, and wait for this node's disk.
    keys: Vec<Key>,
    bytes: usize,
    begun: Millis,
}

impl Default for RecordBatches {
    fn default() -> Self {
        Self {
            in_flight: BTreeMap::new(),
            keys_max: EXCHANGE_BATCH_KEYS,
            record_bytes: 1024,
        }
    }
}

impl RecordBatches {
    pub fn awaits(&self, id: RequestId) -> bool {
        self.in_flight.contains_key(&id)
    }

    pub fn bytes_in_flight(&self) -> usize {
        self.in_flight.values().map(|batch| batch.bytes).sum()
    }

    /// Begins the next batch, for which the caller has a permit. It takes about half of the window at most.
    pub fn begin(
        &mut self,
        cx: &mut ShardContext,
        waiter: &DiskWaiter,
        exchange: &mut Exchange,
        window_bytes: usize,
    ) {
        let fitting = ((window_bytes / 2).min(EXCHANGE_BATCH_BYTES) / self.record_bytes)
            .clamp(1, self.keys_max);
        let begun = cx.now.monotonic;
        let Some((need, mut keys)) =
            exchange.next_batch(fitting.min(cx.rate.batch_records_max(begun)))
        else {
            return;
        };
        let given = if need == KeyRepair::Give {
            &keys[..]
        } else {
            &[]
        };
        if !cx.is_loaded(waiter, || {
            cx.store
                .probe_copies(exchange.job.partition, given, EXCHANGE_BATCH_BYTES)
        }) {
            return exchange.put_back(need, keys);
        }
        cx.rate.charge_batch(begun, keys.len());
        let (bytes, query) = if need == KeyRepair::Give {
            let copies = copies_to_give(cx, exchange, keys);
            keys = copies.iter().map(|(key, _)| key.clone()).collect();
            let query = TreeQuery::Give { copies };
            (query.size_bytes(), query)
        } else if cx.store.room() == DiskSpace::Low {
            // The deletes that a nearly full node has missed reach it through the exchanges of its peers.
            return exchange.on_storage_failure(NEARLY_FULL.to_owned());
        } else {
            (
                keys.len() * self.record_bytes,
                TreeQuery::Copy { keys: keys.clone() },
            )
        };
        if !keys.is_empty() {
            self.record_bytes = (bytes / keys.len()).max(1);
            exchange.on_batch_begun(begun);
            self.in_flight.insert(
                ask_peer(cx, &exchange.job, query),
                RecordBatch {
                    need,
                    keys,
                    bytes,
                    begun,
                },
            );
        }
    }

    /// Tries the reads of `on_answer`.
    pub fn probe(
        &self,
        cx: &ShardContext,
        partition: PartitionId,
        id: RequestId,
        answer: &TreeAnswer,
    ) {
        if let (Some(batch), TreeAnswer::Copies(copies)) = (self.in_flight.get(&id), answer)
            && let Some(keys) = batch.keys.get(..copies.len())
        {
            cx.store.probe_merging(
                partition,
                keys,
                copies.iter().any(|copy| !copy.replaced.is_empty()),
            );
        }
    }

    pub fn on_answer(
        &mut self,
        cx: &mut ShardContext,
        exchange: &mut Exchange,
        window: &mut LinkWindow,
        id: RequestId,
        answer: TreeAnswer,
    ) {
        let Some(mut batch) = self.in_flight.remove(&id) else {
            return;
        };
        let now = cx.now.monotonic;
        if is_outlived(&answer, now.since(batch.begun)) {
            return exchange.repeat_batch(now, batch.need, batch.keys);
        }
        let mut keys = std::mem::take(&mut batch.keys).into_iter();
        let is_give = batch.need == KeyRepair::Give;
        let changes = match answer {
            TreeAnswer::Done { .. } if keys.len() == 0 => Vec::new(),
            TreeAnswer::Done { is_changed } if is_give => vec![is_changed],
            TreeAnswer::Granted(changes) if is_give && !changes.is_empty() => changes,
            TreeAnswer::Copies(copies) if !is_give && (1..=keys.len()).contains(&copies.len()) => {
                self.keys_max = if copies.len() < keys.len() {
                    copies.len()
                } else {
                    (2 * self.keys_max).min(EXCHANGE_BATCH_KEYS)
                };
                batch.bytes = copies.iter().map(RecordCopy::size_bytes).sum();
                self.record_bytes = (batch.bytes / copies.len()).max(1);
                let fetched = &keys.as_slice()[..copies.len()];
                let presence = cx.store.presence(exchange.job.partition, fetched);
                for (copy, key) in copies.into_iter().zip(&mut keys) {
                    merge_fetched(cx, exchange, batch.need, key, copy, presence);
                }
                exchange.put_back(batch.need, keys);
                self.in_flight.insert(ask_own_disk(cx), batch);
                return;
            }
            answer => {
                self.keys_max = 1;
                exchange.on_not_moved(refusal_in(answer));
                exchange.put_back(batch.need, keys.skip(1));
                return exchange.on_batch_ended(now);
            }
        };
        if changes.len() < keys.len() {
            self.keys_max = changes.len();
        }
        exchange.put_back(batch.need, keys.skip(changes.len()));
        changes
            .into_iter()
            .for_each(|is_changed| exchange.on_moved(is_changed));
        exchange.on_batch_ended(now);
        let queue_ms = if cx.rate.has_clients(now) {
            LINK_QUEUE_MS_BUSY
        } else {
            LINK_QUEUE_MS_IDLE
        };
        window.on_stored(batch.bytes, now.since(batch.begun), queue_ms);
    }
}

/// Reads as many of the keys as fit in a batch, and puts the others back.
fn copies_to_give(
    cx: &mut ShardContext,
    exchange: &mut Exchange,
    keys: Vec<Key>,
) -> Vec<(Key, RecordCopy)> {
    let mut keys = keys.into_iter();
    let copies =
        read_batch(cx, exchange.job.partition, keys.as_slice()).unwrap_or_else(|refusal| {
            keys.next();
            exchange.on_not_moved(refusal);
            Vec::new()
        });
    let is_full = cx.health_of(&exchange.job.peer).lacks_room();
    let mut given = Vec::new();
    for (copy, key) in copies.into_iter().zip(&mut keys) {
        if is_full && copy.object.values().next().is_some() {
            exchange.on_not_moved(refusal_of(NEARLY_FULL));
        } else if !copy.object.is_empty() {
            given.push((key, copy));
        }
    }
    exchange.put_back(KeyRepair::Give, keys);
    given
}

/// Merges a peer's record, and has the result sent back if the peer needs it.
fn merge_fetched(
    cx: &mut ShardContext,
    exchange: &mut Exchange,
    need: KeyRepair,
    key: Key,
    copy: RecordCopy,
    presence: Presence,
) {
    let Job { partition, n, .. } = exchange.job;
    let theirs = (need == KeyRepair::Both).then(|| copy.clone());
    match accept(cx, partition, n, &key, copy, presence) {
        Err(refusal) => exchange.on_not_moved(refusal),
        Ok(_) if theirs.is_some_and(|theirs| is_behind(cx, partition, &key, &theirs)) => {
            exchange.put_back(KeyRepair::Give, [key])
        }
        Ok(is_changed) => exchange.on_moved(is_changed),
    }
}

/// Whether a peer's copy lacks a version or a merge that this node has.
fn is_behind(
    cx: &mut ShardContext,
    partition: PartitionId,
    key: &Key,
    theirs: &RecordCopy,
) -> bool {
    read_batch(cx, partition, std::slice::from_ref(key))
        .iter()
        .flatten()
        .any(|own| {
            !theirs.object.descends(&own.object)
                || own
                    .replaced
                    .iter()
                    .any(|merge| theirs.replaced.iter().all(|other| other.dot != merge.dot))
        })
}

fn refusal_in(answer: TreeAnswer) -> TreeRefusal {
    match answer {
        TreeAnswer::Refused(refusal) => refusal,
        _ => refusal_of("its answer does not fit the question"),
    }
}

/// Returns the id that the answer will have.
pub fn ask_peer(cx: &mut ShardContext, job: &Job, query: TreeQuery) -> RequestId {
    ask_node(cx, job.peer.clone(), job.partition, job.n, query)
}

/// The same outside an exchange.
pub fn ask_node(
    cx: &mut ShardContext,
    to: NodeId,
    partition: PartitionId,
    n: Replicas,
    query: TreeQuery,
) -> RequestId {
    let request_id = cx.in_flight.next_id();
    let message = Message::Repair {
        request_id,
        partition,
        n,
        ask: Box::new(query),
    };
    cx.outbox.push(Effect::Send { to, message });
    request_id
}

/// Returns the id of an answer that comes once all that this node holds is on its disk.
pub fn ask_own_disk(cx: &mut ShardContext) -> RequestId {
    let request_id = cx.in_flight.next_id();
    let message = Message::Repaired {
        request_id,
        answer: Box::new(TreeAnswer::Done { is_changed: false }),
        holding: Holding::default(),
    };
    cx.outbox
        .acknowledge(cx.view.me().clone(), message, Ack::Durable);
    request_id
}
