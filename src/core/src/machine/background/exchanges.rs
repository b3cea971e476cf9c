//! Compares partitions with peers and moves the keys that differ: executes the steps of `repair::exchange` (Dynamo 4.7, 4.9).
//!
//! Anti-entropy, handoff, backfill and refill all move data this way. They decide which exchanges run.
//!
//! Invariant: what arrives is merged with `sync`, and what is sent is acknowledged from the disk (laws 5, 8).

use super::batches::{RecordBatches, ask_own_disk, ask_peer};
use super::tree_queries::{probe_sum, sum_of};
use crate::limits::{EXCHANGE_WINDOW_BYTES, TRANSFERS_MAX};
use crate::machine::context::ShardContext;
use crate::names::{Key, Millis, NodeId, RequestId};
use crate::repair::admission::WorkKind;
use crate::repair::exchange::{Exchange, ExchangeError, ExchangeStep, Job};
use crate::repair::inquiry::TreeAnswer;
use crate::repair::link_window::LinkWindow;
use crate::replica::disk::waiter::DiskWaiter;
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
    /// For the peers of the running exchanges.
    windows: BTreeMap<NodeId, LinkWindow>,
}

#[derive(Debug)]
struct RunningExchange {
    exchange: Exchange,
    purpose: ExchangePurpose,
    /// The question of the current stage, to the peer or to this node's disk.
    query: Option<RequestId>,
    batches: RecordBatches,
    is_throttled: bool,
    /// Its next batch waits for the window.
    lacks_room: bool,
    peer_holding: Holding,
}

impl Exchanges {
    pub fn start(&mut self, purpose: ExchangePurpose, job: Job, now: Millis) {
        self.started += 1;
        let running = RunningExchange {
            exchange: Exchange::start(job, now),
            purpose,
            query: None,
            batches: RecordBatches::default(),
            is_throttled: false,
            lacks_room: false,
            peer_holding: Holding::Whole,
        };
        self.running.insert(self.started, running);
        self.windows.retain(|peer, _| {
            self.running
                .values()
                .any(|running| running.exchange.job.peer == *peer)
        });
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

    /// Ends those exchanges of a purpose that pass a test of their job and of the keys that they have repaired.
    pub fn cancel_if(&mut self, purpose: ExchangePurpose, mut test: impl FnMut(&Job, u64) -> bool) {
        self.running.retain(|_, one| {
            one.purpose != purpose || !test(&one.exchange.job, one.exchange.repaired())
        });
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

    /// Whether an exchange may begin another batch. The oldest exchanges fill a peer's window first, so anti-entropy may always have
    /// one batch: it would otherwise wait for whole partitions to move.
    fn has_room(&self, id: u64) -> bool {
        let Some(own) = self.running.get(&id) else {
            return false;
        };
        let peer = &own.exchange.job.peer;
        let bytes = |running: &RunningExchange| running.batches.bytes_in_flight();
        let to_all: usize = self.running.values().map(bytes).sum();
        let to_peer: usize = self
            .running
            .values()
            .filter(|running| running.exchange.job.peer == *peer)
            .map(bytes)
            .sum();
        to_peer == 0
            || own.exchange.is_repeat_due()
            || (own.purpose == ExchangePurpose::Round && bytes(own) == 0)
            || (to_all < EXCHANGE_WINDOW_BYTES
                && self
                    .windows
                    .get(peer)
                    .is_some_and(|window| to_peer < window.bytes()))
    }

    pub fn step(&mut self, cx: &mut ShardContext, id: u64) -> ExchangeProgress {
        let has_room = self.has_room(id);
        let progress = self
            .running
            .get_mut(&id)
            .map_or(ExchangeProgress::Waits, |running| {
                let window = self.windows.get(&running.exchange.job.peer);
                running.step(
                    cx,
                    &DiskWaiter::Exchange(id),
                    has_room,
                    window.map_or(0, LinkWindow::bytes),
                )
            });
        if let ExchangeProgress::Ended(_) = progress {
            self.running.remove(&id);
        }
        progress
    }

    pub fn awaits(&self, id: RequestId) -> bool {
        self.running.values().any(|running| running.awaits(id))
    }

    /// A request or its answer is still crossing a narrow link. The exchanges that wait for its place in the window have not stalled either.
    pub fn on_in_transit(&mut self, id: RequestId, now: Millis) {
        if !self.awaits(id) {
            return;
        }
        for running in self.running.values_mut() {
            if running.awaits(id) {
                running.exchange.on_progress(now);
            } else if running.lacks_room {
                running.exchange.on_held(now);
            }
        }
    }

    /// Tries the reads of `on_answer`.
    pub fn probe(&self, cx: &ShardContext, id: RequestId, answer: &TreeAnswer) {
        for running in self.running.values() {
            running
                .batches
                .probe(cx, running.exchange.job.partition, id, answer);
        }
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
        let Some(running) = self.running.values_mut().find(|running| running.awaits(id)) else {
            return;
        };
        let now = cx.now.monotonic;
        running.peer_holding = running.peer_holding.max(holding);
        let exchange = &mut running.exchange;
        let window = self.windows.entry(exchange.job.peer.clone()).or_default();
        if running.query.take_if(|query| *query == id).is_none() {
            running.batches.on_answer(cx, exchange, window, id, answer);
        } else if from == cx.view.me() {
            exchange.on_synced();
        } else {
            let Job { partition, n, .. } = exchange.job;
            exchange.on_answer(
                now,
                answer,
                cx.hash_trees.tree(partition, n),
                cx.hash_trees.ranges(partition),
            );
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
    fn awaits(&self, id: RequestId) -> bool {
        self.query == Some(id) || self.batches.awaits(id)
    }

    fn step(
        &mut self,
        cx: &mut ShardContext,
        waiter: &DiskWaiter,
        has_room: bool,
        window_bytes: usize,
    ) -> ExchangeProgress {
        let now = cx.now.monotonic;
        let Job { partition, n, .. } = self.exchange.job;
        let mut step = self.exchange.turn(now, cx.hash_trees.tree(partition, n));
        self.lacks_room = step == ExchangeStep::Move && !has_room;
        if self.lacks_room {
            self.exchange.on_held(now);
            step = ExchangeStep::Wait;
        }
        let reads_records = matches!(
            step,
            ExchangeStep::Sum(_) | ExchangeStep::List(_) | ExchangeStep::Move
        );
        self.is_throttled = reads_records && !cx.permit_reading(WorkKind::Exchanges, waiter);
        match step {
            ExchangeStep::Wait => return ExchangeProgress::Waits,
            ExchangeStep::Grow => return ExchangeProgress::NeedsTree(partition),
            ExchangeStep::Ask(ask) => self.query = Some(ask_peer(cx, &self.exchange.job, ask)),
            ExchangeStep::SyncSelf => self.query = Some(ask_own_disk(cx)),
            _ if self.is_throttled => self.exchange.on_held(now),
            ExchangeStep::Sum(span)
                if !cx.is_loaded(waiter, || probe_sum(cx, partition, n, &span)) =>
            {
                return self.await_disk(now);
            }
            ExchangeStep::List(after)
                if !cx.is_loaded(waiter, || {
                    cx.store.probe_slice(partition, after.as_ref(), None)
                }) =>
            {
                return self.await_disk(now);
            }
            ExchangeStep::Sum(span) => {
                let (sum, ranges) = (
                    sum_of(cx, partition, n, &span),
                    cx.hash_trees.ranges(partition),
                );
                self.exchange.on_sum(now, span, sum, ranges);
            }
            ExchangeStep::List(after) => self.list(cx, after),
            ExchangeStep::Move => {
                if !cx.store.disk().is_loading(waiter) {
                    self.batches
                        .begin(cx, waiter, &mut self.exchange, window_bytes);
                }
                if cx.store.disk().is_loading(waiter) {
                    return self.await_disk(now);
                }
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

    fn await_disk(&mut self, now: Millis) -> ExchangeProgress {
        self.exchange.on_held(now);
        ExchangeProgress::Waits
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
}
