//! Compares partitions with peers and moves the keys that differ: executes the steps of `repair::exchange` (Dynamo 4.7, 4.9).
//!
//! Anti-entropy, handoff, backfill and refill all move data this way. They decide which exchanges run.
//!
//! Invariant: what arrives is merged with `sync`, and what is sent is acknowledged from the disk (laws 5, 8).

use super::tree_queries::{refusal_of, sum_of, whole_copy};
use crate::bucket::Ack;
use crate::causality::object::Object;
use crate::limits::TRANSFERS_MAX;
use crate::machine::context::ShardContext;
use crate::machine::effect::Effect;
use crate::machine::message::Message;
use crate::names::{Key, Millis, NodeId, RequestId};
use crate::repair::admission::WorkKind;
use crate::repair::difference::KeyRepair;
use crate::repair::exchange::{Exchange, ExchangeError, ExchangeStep, Job};
use crate::repair::inquiry::{TreeAnswer, TreeQuery, TreeRefusal};
use crate::replica::disk_space::{DiskSpace, NEARLY_FULL};
use crate::replica::record::MergeLogEntry;
use crate::replica::storage::StorageError;
use crate::ring::partition::PartitionId;
use crate::ring::refill::Holding;
use std::collections::BTreeMap;

/// The work that an exchange is part of.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum ExchangePurpose {
    Round,
    Transfer,
    Misplaced,
    Backfill,
    Refill,
}

/// The state of an exchange after one step.
pub enum ExchangeProgress {
    Continues,
    Waits,
    NeedsTree(PartitionId),
    Ended(EndedExchange),
}

/// The result of an exchange.
pub struct EndedExchange {
    pub job: Job,
    pub purpose: ExchangePurpose,
    pub keys_repaired: u64,
    /// The least that the peer had of the partition during the exchange.
    pub peer_holding: Holding,
    pub outcome: Result<(), ExchangeError>,
}

/// The running exchanges of a shard.
#[derive(Debug, Default)]
pub struct Exchanges {
    running: BTreeMap<u64, RunningExchange>,
    started: u64,
}

#[derive(Debug)]
struct RunningExchange {
    exchange: Exchange,
    purpose: ExchangePurpose,
    queries: BTreeMap<RequestId, OpenQuery>,
    is_throttled: bool,
    peer_holding: Holding,
}

/// What an awaited answer is about.
#[derive(Debug)]
enum OpenQuery {
    /// The current stage of the comparison.
    Stage,
    /// The sync of this node's disk.
    Sync,
    Fetch(Key, KeyRepair),
    /// `is_changed`: the fetch before it changed this node's record.
    Give {
        bytes: usize,
        is_changed: bool,
    },
}

impl Exchanges {
    pub fn start(&mut self, purpose: ExchangePurpose, job: Job, now: Millis) {
        self.started += 1;
        let running = RunningExchange {
            exchange: Exchange::start(job, now),
            purpose,
            queries: BTreeMap::new(),
            is_throttled: false,
            peer_holding: Holding::Whole,
        };
        self.running.insert(self.started, running);
    }

    /// Starts as many jobs as may run at a time.
    pub fn fill(
        &mut self,
        purpose: ExchangePurpose,
        now: Millis,
        mut next: impl FnMut() -> Option<Job>,
    ) {
        while self.has_capacity(purpose)
            && let Some(job) = next()
        {
            self.start(purpose, job, now);
        }
    }

    pub fn has_capacity(&self, purpose: ExchangePurpose) -> bool {
        let running = self
            .running
            .values()
            .filter(|running| running.purpose == purpose);
        match purpose {
            ExchangePurpose::Round | ExchangePurpose::Misplaced => running.count() == 0,
            ExchangePurpose::Transfer | ExchangePurpose::Backfill | ExchangePurpose::Refill => {
                running.count() < TRANSFERS_MAX
            }
        }
    }

    /// Ends all exchanges of a purpose, and returns their jobs. Late answers are ignored.
    pub fn cancel(&mut self, purpose: ExchangePurpose) -> Vec<Job> {
        let cancelled = self
            .running
            .extract_if(.., |_, running| running.purpose == purpose);
        cancelled.map(|(_, running)| running.exchange.job).collect()
    }

    pub fn ids(&self) -> Vec<u64> {
        self.running.keys().copied().collect()
    }

    pub fn count(&self) -> usize {
        self.running.len()
    }

    pub fn is_throttled(&self) -> bool {
        self.running.values().any(|running| running.is_throttled)
    }

    pub fn next_deadline(&self, now: Millis) -> Option<Millis> {
        self.running
            .values()
            .map(|running| running.exchange.wakes_at(now))
            .min()
    }

    pub fn step(&mut self, cx: &mut ShardContext, id: u64) -> ExchangeProgress {
        let progress = self
            .running
            .get_mut(&id)
            .map_or(ExchangeProgress::Waits, |running| running.step(cx));
        if let ExchangeProgress::Ended(_) = progress {
            self.running.remove(&id);
        }
        progress
    }

    pub fn awaits(&self, id: RequestId) -> bool {
        self.running
            .values()
            .any(|running| running.queries.contains_key(&id))
    }

    pub fn on_answer(
        &mut self,
        cx: &mut ShardContext,
        from: &NodeId,
        id: RequestId,
        answer: TreeAnswer,
        holding: Holding,
    ) {
        cx.update_trees();
        for running in self.running.values_mut() {
            if let Some(query) = running.queries.remove(&id) {
                running.peer_holding = running.peer_holding.max(holding);
                return running.on_answer(cx, from, query, answer);
            }
        }
    }

    pub fn on_storage_failure(&mut self, partition: PartitionId, error: &StorageError) {
        for running in self.running.values_mut() {
            if running.exchange.job.partition == partition {
                running.exchange.on_storage_failure(error.to_string());
            }
        }
    }
}

impl RunningExchange {
    fn step(&mut self, cx: &mut ShardContext) -> ExchangeProgress {
        let now = cx.now.monotonic;
        let Job { partition, n, .. } = self.exchange.job;
        let step = self.exchange.turn(now, cx.hash_trees.tree(partition, n));
        let reads_records = matches!(
            step,
            ExchangeStep::Sum(_) | ExchangeStep::List(_) | ExchangeStep::Move(..)
        );
        self.is_throttled = reads_records && !cx.permit(WorkKind::Exchanges);
        match step {
            ExchangeStep::Wait => return ExchangeProgress::Waits,
            ExchangeStep::Grow => return ExchangeProgress::NeedsTree(partition),
            ExchangeStep::Ask(ask) => self.ask(cx, OpenQuery::Stage, ask),
            ExchangeStep::SyncSelf => {
                let request_id = self.open(cx, OpenQuery::Sync);
                let answer = Box::new(TreeAnswer::Done { is_changed: false });
                let message = Message::Repaired {
                    request_id,
                    answer,
                    holding: Holding::default(),
                };
                cx.outbox
                    .acknowledge(cx.view.me().clone(), message, Ack::Durable);
            }
            ExchangeStep::Sum(_) | ExchangeStep::List(_) if self.is_throttled => {
                self.exchange.on_held(now)
            }
            ExchangeStep::Sum(span) => {
                let (sum, ranges) = (
                    sum_of(cx, partition, n, &span),
                    cx.hash_trees.ranges(partition),
                );
                self.exchange.on_sum(now, span, sum, ranges);
            }
            ExchangeStep::List(after) => self.list(cx, after),
            ExchangeStep::Move(key, need) if self.is_throttled => {
                self.exchange.put_back(now, key, need)
            }
            // The peer has listed a key of another partition.
            ExchangeStep::Move(key, _) if cx.view.partition_of(&key) != partition => {}
            // The deletes that a nearly full node has missed reach it through the exchanges of its peers.
            ExchangeStep::Move(_, KeyRepair::Take | KeyRepair::Both)
                if cx.store.room() == DiskSpace::Low =>
            {
                self.exchange.on_storage_failure(NEARLY_FULL.to_owned())
            }
            ExchangeStep::Move(key, KeyRepair::Give) => self.give(cx, key, false),
            ExchangeStep::Move(key, need) => {
                self.exchange.on_begun(now, 0);
                self.ask(
                    cx,
                    OpenQuery::Fetch(key.clone(), need),
                    TreeQuery::Copy { key },
                );
            }
            ExchangeStep::End(outcome) => {
                return ExchangeProgress::Ended(EndedExchange {
                    job: self.exchange.job.clone(),
                    purpose: self.purpose,
                    peer_holding: self.peer_holding,
                    keys_repaired: self.exchange.repaired(),
                    outcome,
                });
            }
        }
        match self.is_throttled {
            true => ExchangeProgress::Waits,
            false => ExchangeProgress::Continues,
        }
    }

    fn open(&mut self, cx: &mut ShardContext, query: OpenQuery) -> RequestId {
        let id = cx.in_flight.next_id();
        self.queries.insert(id, query);
        id
    }

    fn ask(&mut self, cx: &mut ShardContext, query: OpenQuery, ask: TreeQuery) {
        let Job { partition, n, .. } = self.exchange.job;
        let message = Message::Repair {
            request_id: self.open(cx, query),
            partition,
            n,
            ask: Box::new(ask),
        };
        let to = self.exchange.job.peer.clone();
        cx.outbox.push(Effect::Send { to, message });
    }

    fn list(&mut self, cx: &mut ShardContext, after: Option<Key>) {
        let Job { partition, n, .. } = self.exchange.job;
        match cx.store.slice(partition, after.as_ref(), None) {
            Ok(slice) => {
                let keys = slice
                    .items
                    .iter()
                    .filter(|(key, _)| cx.view.n_of(key) == Some(n));
                let keys = keys.cloned().collect();
                self.exchange.on_slice(cx.now.monotonic, after, slice, keys);
            }
            Err(error) => self.exchange.on_storage_failure(error.to_string()),
        }
    }

    /// Sends this node's record and its merge log.
    fn give(&mut self, cx: &mut ShardContext, key: Key, is_changed: bool) {
        match whole_copy(cx, &key) {
            Ok((object, _)) if object.is_empty() => {} // It was deleted meanwhile; the trees will show that.
            Ok((object, _))
                if object.values().next().is_some()
                    && cx
                        .peers
                        .load
                        .is_full(&self.exchange.job.peer, cx.now.monotonic) =>
            {
                self.exchange.on_begun(cx.now.monotonic, 0);
                self.exchange.on_not_moved(0, refusal_of(NEARLY_FULL));
            }
            Ok((object, replaced)) => {
                let ask = TreeQuery::Give {
                    key,
                    object,
                    replaced,
                };
                let bytes = ask.size_bytes();
                self.exchange.on_begun(cx.now.monotonic, bytes);
                self.ask(cx, OpenQuery::Give { bytes, is_changed }, ask);
            }
            Err(error) => self.exchange.on_storage_failure(error.to_string()),
        }
    }

    fn on_answer(
        &mut self,
        cx: &mut ShardContext,
        from: &NodeId,
        query: OpenQuery,
        answer: TreeAnswer,
    ) {
        let (now, exchange) = (cx.now.monotonic, &mut self.exchange);
        if matches!(&answer, TreeAnswer::Refused(TreeRefusal::Storage(why)) if why.ends_with(NEARLY_FULL))
        {
            cx.peers.load.on_full(from.clone(), now);
        }
        match (query, answer) {
            (OpenQuery::Sync, _) if from == cx.view.me() => exchange.on_synced(),
            (OpenQuery::Stage, answer) => {
                let Job { partition, n, .. } = exchange.job;
                let tree = cx.hash_trees.tree(partition, n);
                exchange.on_answer(now, answer, tree, cx.hash_trees.ranges(partition));
            }
            (OpenQuery::Fetch(key, need), TreeAnswer::Copy { object, replaced }) => {
                self.on_fetched(cx, key, need, &object, &replaced)
            }
            (OpenQuery::Give { bytes, is_changed }, TreeAnswer::Done { is_changed: theirs }) => {
                exchange.on_moved(now, bytes, is_changed || theirs)
            }
            (OpenQuery::Give { bytes, .. }, answer) => {
                exchange.on_not_moved(bytes, unexpected(answer))
            }
            (OpenQuery::Fetch(..) | OpenQuery::Sync, answer) => {
                exchange.on_not_moved(0, unexpected(answer))
            }
        }
    }

    /// Merges a peer's record, and sends the result back if the peer needs it.
    fn on_fetched(
        &mut self,
        cx: &mut ShardContext,
        key: Key,
        need: KeyRepair,
        theirs: &Object,
        replaced: &[MergeLogEntry],
    ) {
        let Job { partition, n, .. } = self.exchange.job;
        if !cx.view.placement().keeps(partition, n, cx.view.me()) {
            return self.exchange.on_not_moved(0, TreeRefusal::NotKept); // The owners changed meanwhile.
        }
        let is_changed = match cx
            .store
            .write_compared(partition, &key, theirs.clone(), replaced)
        {
            Ok(is_changed) => is_changed,
            Err(error) => return self.exchange.on_not_moved(0, refusal_of(error)),
        };
        let peer_has = |merge: &MergeLogEntry| replaced.iter().any(|other| other.dot == merge.dot);
        let goes_back = need == KeyRepair::Both
            && whole_copy(cx, &key)
                .is_ok_and(|(own, log)| !theirs.descends(&own) || !log.iter().all(peer_has));
        self.exchange
            .on_moved(cx.now.monotonic, 0, is_changed && !goes_back);
        if goes_back {
            self.give(cx, key, is_changed);
        }
    }
}

fn unexpected(answer: TreeAnswer) -> TreeRefusal {
    match answer {
        TreeAnswer::Refused(refusal) => refusal,
        _ => refusal_of("its answer does not fit the question"),
    }
}
