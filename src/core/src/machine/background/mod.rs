//! Schedules the work that no client waits for, a bounded turn at a time (Dynamo 4.6, 4.7, 4.9, 6.5).
//!
//! The state machines in `repair` decide; the components here execute their steps. Clients are served between turns.
//!
//! Invariant: a turn that is due at once follows a turn that made progress, so an idle shard comes to rest.

mod attesting;
mod batches;
mod bucket_gc;
pub mod checkpoints;
mod conflicts;
mod exchanges;
mod handoff;
mod hint_shedding;
mod hints;
mod journal_gc;
mod mending;
mod merge_log_gc;
mod partition_summary;
mod refill;
pub mod summary;
mod tombstone_gc;
mod transitions;
mod tree_queries;
pub mod tree_reads;
mod turn;

use super::context::ShardContext;
use super::context::outbox::Notice;
use super::event::Event;
use super::message::Message;
use super::requests::ClientRequests;
use crate::bucket::BucketTable;
use crate::health::Ability;
use crate::names::{Millis, NodeId};
use crate::repair::difference::Mode;
use crate::repair::exchange::ExchangeError;
use crate::repair::schedule::Rounds;
use crate::repair::settings::RepairSettings;
use crate::replica::disk::waiter::DiskWaiter;
use crate::ring::partition::PartitionId;
use crate::ring::placement::Placement;
use bucket_gc::BucketGc;
use checkpoints::Checkpoints;
use conflicts::KnownConflicts;
use exchanges::{EndedExchange, ExchangeProgress, ExchangePurpose, Exchanges};
use handoff::Handoff;
use hint_shedding::HintShedding;
use hints::HintDelivery;
use journal_gc::JournalGc;
use mending::Mending;
use merge_log_gc::MergeLogGc;
use refill::Refills;
use std::sync::Arc;
use summary::ShardSummary;
use tombstone_gc::TombstoneGc;
use transitions::QuorumTransitions;
use turn::TurnOutcome;

/// The background components of one shard.
#[derive(Debug)]
pub struct Background {
    pub hints: HintDelivery,
    shedding: HintShedding,
    pub rounds: Rounds,
    pub exchanges: Exchanges,
    pub handoff: Handoff,
    pub refills: Refills,
    pub conflicts: KnownConflicts,
    pub tombstones: TombstoneGc,
    transitions: QuorumTransitions,
    pub buckets: BucketGc,
    journals: JournalGc,
    merge_logs: MergeLogGc,
    mending: Mending,
    /// From the previous process, until the buckets are known.
    pub summary: Option<ShardSummary>,
    pub checkpoints: Option<Checkpoints>,
    next_turn: Option<Millis>,
}

impl Background {
    /// `seed` spreads the periodic work of shards over time.
    pub fn new(seed: u64) -> Self {
        Self {
            hints: HintDelivery::default(),
            shedding: HintShedding::default(),
            rounds: Rounds::new(seed),
            exchanges: Exchanges::default(),
            handoff: Handoff::default(),
            refills: Refills::default(),
            conflicts: KnownConflicts::default(),
            tombstones: TombstoneGc::new(seed),
            transitions: QuorumTransitions::default(),
            buckets: BucketGc::default(),
            journals: JournalGc::default(),
            merge_logs: MergeLogGc::default(),
            mending: Mending::default(),
            summary: None,
            checkpoints: None,
            next_turn: None,
        }
    }

    pub fn on_settings(&mut self, settings: &RepairSettings, now: Millis) {
        self.handoff.restart_sweep();
        self.rounds
            .set_interval(now, settings.anti_entropy_interval_ms);
        self.tombstones.on_settings(settings, now);
    }

    /// Takes a change of the cluster or an operator's command, and does a turn. Ignores other events.
    pub fn on_event(&mut self, cx: &mut ShardContext, event: Event) {
        let now = cx.now.monotonic;
        match event {
            Event::Buckets(buckets) => self.on_view(cx, None, Some(buckets)),
            Event::Placement(placement) => self.on_view(cx, Some(placement), None),
            Event::View { placement, buckets } => self.on_view(cx, Some(placement), Some(buckets)),
            Event::Removed(removed) if *removed != *cx.store.removed() => {
                self.buckets.on_removed(cx, removed)
            }
            Event::ExchangeNow => self.compare_everything(cx),
            Event::ReapNow => self.tombstones.start_scan(cx),
            Event::Pause(true) => {
                self.transitions.pause(&mut self.exchanges, now);
                self.handoff.pause(&mut self.exchanges, now);
            }
            Event::Pause(false) => {
                self.transitions.resume();
                self.handoff.resume();
            }
            Event::Disk(report) => cx.vitals.on_report(report, now),
            Event::Room(space) => cx.store.set_room(space),
            _ => return,
        }
        self.turn(cx);
    }

    /// Takes a `Repair` or a `Repaired`, and does a turn. Ignores other messages.
    pub fn on_message(
        &mut self,
        cx: &mut ShardContext,
        requests: &mut ClientRequests,
        from: NodeId,
        message: Message,
    ) {
        match message {
            Message::Repair {
                request_id,
                partition,
                n,
                ask,
            } => {
                self.catch_up(cx);
                let ack = tree_queries::ack_of(&ask);
                let at_best = tree_queries::holding_at_best(&cx.view, partition, n, &ask);
                if tree_queries::needs_tree(&cx.view, partition, n, &ask) {
                    self.want_tree(cx, partition);
                }
                let answer = Box::new(tree_queries::answer(
                    cx,
                    requests,
                    &self.hints,
                    &from,
                    partition,
                    n,
                    *ask,
                ));
                let holding = cx.holding(partition, n).max(at_best);
                let is_own = from == *cx.view.me();
                cx.outbox.acknowledge(
                    from,
                    Message::Repaired {
                        request_id,
                        answer,
                        holding,
                    },
                    ack,
                );
                if is_own {
                    return;
                }
            }
            Message::Repaired {
                request_id, answer, ..
            } if self.tombstones.awaits(request_id) => {
                self.tombstones.on_answer(&from, request_id, &answer);
                // A turn now could ask this node again, and a whole proof would run within one step.
                self.next_turn = Some(cx.now.monotonic);
                return;
            }
            Message::Repaired {
                request_id,
                answer,
                holding,
            } if self.mending.awaits(request_id) => {
                self.mending.on_answer(cx, request_id, *answer, holding)
            }
            Message::Repaired {
                request_id,
                answer,
                holding,
            } if self.exchanges.awaits(request_id) => self
                .exchanges
                .on_answer(cx, &from, request_id, *answer, holding),
            _ => return,
        }
        self.turn(cx);
    }

    /// Tries the reads that a message will cause here.
    pub fn probe(&self, cx: &ShardContext, message: &Message) {
        match message {
            Message::Repair {
                partition, n, ask, ..
            } => tree_queries::probe(cx, *partition, *n, ask),
            Message::Repaired { request_id, .. } if self.mending.awaits(*request_id) => {
                self.mending.probe(cx)
            }
            Message::Repaired {
                request_id, answer, ..
            } => self.exchanges.probe(cx, *request_id, answer),
            Message::WriteReply { request_id, .. } => self.hints.probe(cx, *request_id),
            _ => {}
        }
    }

    /// The reads of a component have ended.
    pub fn on_loaded(&mut self, waiter: &DiskWaiter, now: Millis) {
        match waiter {
            DiskWaiter::Hints(home) => self.hints.on_loaded(home, now),
            _ => self.next_turn = Some(now),
        }
    }

    /// A node has become unfit for upkeep, so its part may fall to this shard.
    pub fn on_node_sick(&mut self, now: Millis) {
        self.tombstones.on_node_sick();
        self.next_turn = Some(now);
    }

    pub fn on_tick(&mut self, cx: &mut ShardContext) {
        if self
            .turn_due_at(cx)
            .is_some_and(|at| at <= cx.now.monotonic)
        {
            self.turn(cx);
        }
    }

    pub fn next_deadline(&self, cx: &ShardContext) -> Option<Millis> {
        if cx.is_suspended() {
            return self.next_turn.filter(|_| !cx.view.has_departed());
        }
        let hints = self.hints.next_deadline(cx);
        self.turn_due_at(cx).into_iter().chain(hints).min()
    }

    /// Brings the hash trees and the components up to date with what has been written.
    pub fn catch_up(&mut self, cx: &mut ShardContext) {
        cx.update_trees();
        self.take_notices(cx);
    }

    pub fn take_notices(&mut self, cx: &mut ShardContext) {
        let now = cx.now.monotonic;
        while let Some(notice) = cx.outbox.next_notice() {
            match notice {
                Notice::HintStored(home) => self.hints.on_stored(cx, &home),
                Notice::Misplaced(partition) => {
                    self.handoff.on_misplaced(partition);
                    self.next_turn = Some(now);
                }
                Notice::RecordChanged { key, values } => self.conflicts.on_changed(&key, values),
            }
        }
    }

    fn on_view(
        &mut self,
        cx: &mut ShardContext,
        placement: Option<Arc<Placement>>,
        buckets: Option<Arc<BucketTable>>,
    ) {
        if let Some(placement) = placement {
            cx.view.set_placement(placement);
            cx.rate.configure(cx.view.settings(), cx.view.placement());
            cx.peers.on_placement(&cx.view, cx.now.monotonic);
        }
        if let Some(buckets) = buckets {
            self.catch_up(cx);
            if !cx.view.knows_buckets() {
                self.conflicts.walk(cx);
            }
            for (partition, bucket) in cx.hash_trees.on_buckets(cx.view.buckets(), &buckets) {
                cx.store.begin_recount(partition, bucket);
            }
            cx.store.keep_merges(&buckets);
            if cx.view.set_buckets(buckets) {
                self.handoff.on_replica_counts();
            }
            let summary = self.summary.take();
            if let Some(checkpoints) = &mut self.checkpoints {
                checkpoints.on_buckets(cx, &mut self.conflicts);
            } else if let Some(summary) = summary {
                summary.apply(cx, &mut self.conflicts);
            }
        }
        self.handoff
            .on_view(cx, &mut self.exchanges, &mut self.rounds);
        self.mending.retry_later(cx);
        self.transitions.on_view(cx, &mut self.exchanges);
        self.refills.on_view(cx, &mut self.exchanges);
    }

    fn turn_due_at(&self, cx: &ShardContext) -> Option<Millis> {
        let times = [
            self.next_turn,
            self.rounds.wakes_at(),
            self.tombstones.next_scan(),
            self.conflicts.next_deadline(),
            self.shedding.next_deadline(cx),
            self.journals.next_deadline(cx),
            self.merge_logs.next_deadline(cx),
            self.mending.next_deadline(cx),
            self.checkpoints
                .as_ref()
                .and_then(|checkpoints| checkpoints.next_deadline(cx)),
        ];
        times.into_iter().flatten().min()
    }

    /// Gives each component a bounded piece of work, and sets the time of the next turn.
    fn turn(&mut self, cx: &mut ShardContext) {
        if cx.view.has_departed() {
            return;
        }
        self.mending.turn(cx);
        self.catch_up(cx);
        let walked = cx.store.records_walked();
        if let Some(partition) = tree_reads::next_partition(cx) {
            self.build_tree(cx, partition);
        }
        // A full disk can still be read, and a refill may need what it has.
        if cx.is_suspended() {
            self.next_turn = is_building(cx).then(|| cx.rate.next_permit_at(cx.now.monotonic));
            return;
        }
        if let Some(checkpoints) = &mut self.checkpoints {
            checkpoints.turn(cx, &mut self.conflicts, &self.merge_logs);
        }
        let swept = self.handoff.sweep(cx, &mut self.exchanges);
        self.take_notices(cx);
        let building = cx.hash_trees.next_slice();
        let was_swept = self.handoff.is_swept();
        let outcomes = [
            swept,
            self.shedding.turn(cx),
            self.tombstones.turn(cx),
            self.buckets.turn(cx, &self.hints),
            self.journals.turn(cx),
            self.merge_logs.turn(cx),
            self.conflicts.turn(cx),
            self.exchange(cx),
            self.handoff
                .report_progress(cx, &mut self.exchanges, &mut self.rounds),
        ];
        let drain_retry = self.handoff.report_drained(cx);
        let reported = self.transitions.report(cx);
        self.catch_up(cx);
        let now = cx.now.monotonic;
        cx.rate.charge_walk(now, cx.store.records_walked() - walked);
        let has_progressed = outcomes.contains(&TurnOutcome::Progressed)
            || reported == TurnOutcome::Progressed
            || building.is_some_and(|(partition, _)| cx.hash_trees.is_built(partition))
            || (was_swept && !self.handoff.is_swept());
        let is_throttled = outcomes.contains(&TurnOutcome::Throttled)
            || self.exchanges.is_throttled()
            || is_building(cx);
        let times = [
            has_progressed.then_some(now),
            is_throttled.then(|| cx.rate.next_permit_at(now)),
            self.exchanges.next_deadline(now),
            self.rounds.wakes_at(),
            self.tombstones.next_deadline(now),
            self.handoff.next_deadline(cx, &self.exchanges),
            self.transitions.next_deadline(&self.exchanges, now),
            self.refills.next_deadline(&self.exchanges),
            drain_retry,
        ];
        self.next_turn = times.into_iter().flatten().min();
    }

    /// Starts the exchanges that are due, and advances all. Progress means that one has ended.
    fn exchange(&mut self, cx: &mut ShardContext) -> TurnOutcome {
        let now = cx.now.monotonic;
        if cx.awaits_hints() {
            self.rounds.delay(now);
        }
        if self.rounds.is_due(now) && !cx.zone_gaps.is_empty() {
            self.compare_everything(cx);
        } else if self.rounds.is_due(now) {
            let view = cx.view.for_transfers();
            self.rounds
                .begin(view.me, view.placement, view.counts, view.share);
        }
        self.exchanges.fill(ExchangePurpose::Round, now, || {
            let job = self.rounds.next(now, cx.now.wall_ms)?;
            cx.hash_trees.split_if_grown(job.partition);
            Some(job)
        });
        if !self.rounds.is_in_progress() {
            cx.zone_gaps.on_round_ended();
        }
        self.refills.start(cx, &mut self.exchanges);
        self.handoff.start_transfers(cx, &mut self.exchanges);
        self.transitions.start_backfills(cx, &mut self.exchanges);
        let running = self.exchanges.ids();
        for id in &running {
            self.advance_exchange(cx, *id);
        }
        TurnOutcome::of(running.len() - self.exchanges.count())
    }

    fn compare_everything(&mut self, cx: &mut ShardContext) {
        let view = cx.view.for_transfers();
        self.rounds
            .begin_all(view.me, view.placement, view.counts, view.share);
        cx.zone_gaps.on_round_begun();
        cx.store.damage().requeue();
    }

    fn advance_exchange(&mut self, cx: &mut ShardContext, id: u64) {
        loop {
            self.catch_up(cx);
            match self.exchanges.step(cx, id) {
                ExchangeProgress::Continues => {}
                ExchangeProgress::Waits => return,
                ExchangeProgress::NeedsTree(partition) => {
                    self.want_tree(cx, partition);
                    if cx.hash_trees.slice_of(partition).is_some() {
                        return; // The partition is large, or other work comes first.
                    }
                }
                ExchangeProgress::Ended(ended) => return self.on_exchange_ended(cx, ended),
            }
        }
    }

    fn on_exchange_ended(&mut self, cx: &mut ShardContext, ended: EndedExchange) {
        let peer = &ended.job.peer;
        if ended.outcome.is_ok() && ended.job.mode == Mode::Take {
            cx.on_copied_from(peer, ended.job.partition);
        }
        // If this node is sick itself, a failure says nothing of the peer.
        if ended.purpose != ExchangePurpose::Round
            && cx.health().can(Ability::Upkeep)
            && cx.peers.state(peer).can_receive()
        {
            let has_progressed = ended.outcome.is_ok() || ended.keys_repaired > 0;
            cx.peers
                .reports
                .on_exchange(peer, has_progressed, cx.now.monotonic);
        }
        match ended.purpose {
            ExchangePurpose::Round => {
                self.rounds.on_repaired(ended.keys_repaired);
                self.rounds.on_end(ended.outcome.is_ok());
                if ended.outcome.is_err() {
                    cx.zone_gaps
                        .on_exchange_failed(cx.view.placement().zone_of(&ended.job.peer));
                }
                if matches!(
                    ended.outcome,
                    Err(ExchangeError::Unreachable | ExchangeError::Stalled)
                ) || (ended.outcome.is_err() && cx.health_of(peer).is_slow())
                {
                    self.rounds.skip(ended.job.peer);
                }
            }
            ExchangePurpose::Transfer | ExchangePurpose::Misplaced => {
                self.handoff.on_exchange_ended(cx, ended)
            }
            ExchangePurpose::Refill => self.refills.on_exchange_ended(cx, ended),
            ExchangePurpose::Backfill => {
                self.transitions.on_exchange_ended(ended, cx.now.monotonic)
            }
        }
    }

    /// Builds the next slice of a partition's tree, so that the tree of a small partition is there at once.
    fn want_tree(&mut self, cx: &mut ShardContext, partition: PartitionId) {
        cx.hash_trees.want(partition, cx.now.monotonic);
        if !cx.view.has_departed() && !cx.hash_trees.is_built(partition) {
            self.build_tree(cx, partition);
        }
    }

    fn build_tree(&mut self, cx: &mut ShardContext, partition: PartitionId) {
        if let Err(error) = tree_reads::advance(cx, partition) {
            cx.hash_trees.abandon(partition);
            self.exchanges.on_storage_failure(partition, &error);
            self.handoff.postpone_sweep(cx.now.monotonic);
        }
    }
}

/// Whether a tree waits for nothing but its next turn.
fn is_building(cx: &ShardContext) -> bool {
    let next = tree_reads::next_partition(cx);
    next.is_some_and(|partition| !cx.store.disk().is_loading(&DiskWaiter::Tree(partition)))
}
