//! Moves data to its owners: whole partitions when the ring changes, and misplaced replicas afterwards (Dynamo 4.9).
//!
//! Executes the steps of `repair::transfer` and `repair::misplaced`.
//!
//! Invariant: a record is dropped only if its owners have it, it has not changed since, and all nodes use the same placement.

use super::exchanges::{EndedExchange, ExchangePurpose, Exchanges};
use super::turn::TurnOutcome;
use crate::limits::TRANSFER_RETRY_MS;
use crate::limits::votes::{HANDOVER_WAIT_MS_MAX, VOTE_PROBE_MS};
use crate::machine::context::ShardContext;
use crate::machine::effect::Effect;
use crate::names::Millis;
use crate::repair::admission::WorkKind;
use crate::repair::misplaced::is_misplaced;
use crate::repair::misplaced::{Drop, MisplacedReplicas, MisplacedStep};
use crate::repair::schedule::Rounds;
use crate::repair::transfer::{TransferStage, Transfers};
use crate::replica::disk::waiter::DiskWaiter;
use crate::ring::change::ChangeId;
use crate::ring::partition::PartitionId;
use crate::ring::refill::Holding;
use crate::ring::replicas::Replicas;

/// Partitions without misplaced replicas that one turn passes.
const PASSED_MAX: usize = 64;

/// The transfers of a shard, and its sweep for misplaced replicas.
#[derive(Debug, Default)]
pub struct Handoff {
    transfers: Transfers,
    misplaced: MisplacedReplicas,
    /// The N of some bucket has changed since the transfers were planned.
    has_new_counts: bool,
    /// The ring change, and its number of unsettled partitions, when the sweep last started.
    swept_under: Option<(ChangeId, usize)>,
    /// The hash of the placement under which this shard has reported that it is drained.
    drained_under: Option<u64>,
}

impl Handoff {
    pub fn transfers(&self) -> &Transfers {
        &self.transfers
    }

    pub fn misplaced_handed_over(&self) -> u64 {
        self.misplaced.handed_over()
    }

    pub fn is_swept(&self) -> bool {
        self.misplaced.is_over()
    }

    /// Makes the sweep start again with the next view.
    pub fn restart_sweep(&mut self) {
        self.swept_under = None;
    }

    pub fn postpone_sweep(&mut self, now: Millis) {
        self.misplaced.give_up(now);
    }

    /// The N of a bucket changed: its records are in another hash tree, which no transfer has compared.
    pub fn on_replica_counts(&mut self) {
        self.has_new_counts = true;
        self.restart_sweep();
    }

    pub fn on_misplaced(&mut self, partition: PartitionId) {
        self.misplaced.look_again(partition);
    }

    /// Plans transfers and the sweep for the current view, and freezes the partitions that are being handed over.
    pub fn on_view(
        &mut self,
        cx: &mut ShardContext,
        exchanges: &mut Exchanges,
        rounds: &mut Rounds,
    ) {
        let view = cx.view.for_transfers();
        if cx.view.knows_buckets() {
            let has_new_counts = std::mem::take(&mut self.has_new_counts);
            if has_new_counts {
                self.transfers.recount(view);
            }
            let is_voting = |partition| {
                let mut accepted = cx.store.votes().accepted().values();
                accepted.any(|it| {
                    it.partition == partition
                        && cx.now.monotonic.since(it.since) < HANDOVER_WAIT_MS_MAX
                })
            };
            if self.transfers.on_placement(view, is_voting) || has_new_counts {
                exchanges.cancel(ExchangePurpose::Transfer);
            }
            let state = (view.placement.change(), view.placement.unsettled().count());
            if self.swept_under.replace(state) != Some(state) {
                rounds.on_placement(view.me, view.placement, view.counts, view.share);
                cx.zone_gaps.on_round_abandoned();
                exchanges.cancel(ExchangePurpose::Misplaced);
                self.misplaced.restart(view);
            }
        }
        cx.store
            .freeze(self.transfers.frozen(view, cx.view.buckets()));
        cx.store.close_votes(self.transfers.closing().clone());
    }

    pub fn pause(&mut self, exchanges: &mut Exchanges, now: Millis) {
        self.transfers.pause(true);
        for job in exchanges.cancel(ExchangePurpose::Transfer) {
            self.transfers.on_cancelled(job);
        }
        if !exchanges.cancel(ExchangePurpose::Misplaced).is_empty() {
            self.postpone_sweep(now);
        }
    }

    pub fn resume(&mut self) {
        self.transfers.pause(false);
    }

    /// A new owner counts as whole, so a partition that is being refilled does not move.
    pub fn start_transfers(&mut self, cx: &ShardContext, exchanges: &mut Exchanges) {
        let now = cx.now.monotonic;
        let placement = cx.view.placement();
        while exchanges.has_capacity(ExchangePurpose::Transfer)
            && let Some(job) = self.transfers.next(now)
        {
            if placement.holding(job.partition, job.n, cx.view.me()) == Holding::Whole {
                exchanges.start(ExchangePurpose::Transfer, job, now);
            } else {
                self.transfers.on_end(
                    job,
                    now,
                    Err("this node has not been refilled yet".to_owned()),
                );
            }
        }
    }

    pub fn on_exchange_ended(&mut self, cx: &ShardContext, ended: EndedExchange) {
        let (now, partition) = (cx.now.monotonic, ended.job.partition);
        if ended.purpose == ExchangePurpose::Misplaced {
            return self.misplaced.on_end(now, ended.outcome.is_ok());
        }
        self.transfers.on_moved(partition, ended.keys_repaired);
        let outcome = match ended.outcome {
            Ok(()) if ended.peer_holding == Holding::Emptied => Err(format!(
                "{} has not been refilled yet, or has damaged records",
                ended.job.peer
            )),
            Ok(())
                if cx.has_damage_in(partition, ended.job.n)
                    && cx.view.placement().primaries(partition, ended.job.n).len() == 1 =>
            {
                Err(
                    "the only copy of a key is damaged, and would read as absent at the new owner"
                        .to_owned(),
                )
            }
            Ok(()) if cx.hash_trees.has_unknown_buckets(partition) => {
                Err("records of an unknown bucket would stay behind".to_owned())
            }
            outcome => outcome.map_err(|failure| failure.to_string()),
        };
        self.transfers.on_end(ended.job, now, outcome);
    }

    /// Reports the partitions that have reached a new stage.
    pub fn report_progress(
        &mut self,
        cx: &mut ShardContext,
        exchanges: &mut Exchanges,
        rounds: &mut Rounds,
    ) -> TurnOutcome {
        if !self.transfers.closing().is_empty() {
            self.on_view(cx, exchanges, rounds);
        }
        let reached = self.transfers.take_reached();
        if reached.is_empty() {
            return TurnOutcome::Idle;
        }
        // If an earlier process has reported the same, no new placement will follow.
        self.on_view(cx, exchanges, rounds);
        let change = cx.view.placement().change();
        for (partition, stage) in reached {
            cx.outbox.push(Effect::Progress {
                change,
                partition,
                stage,
            });
        }
        TurnOutcome::Progressed
    }

    /// Reports once that no misplaced replica and no hint is left, if the cluster waits for that. Returns when to try again.
    pub fn report_drained(&mut self, cx: &mut ShardContext) -> Option<Millis> {
        let placement = cx.view.placement();
        if !placement.owing().contains(cx.view.me()) || self.drained_under == Some(placement.hash())
        {
            return None;
        }
        let is_drained = cx.view.knows_buckets()
            && placement.is_switched_everywhere()
            && self.is_swept()
            && cx.store.hint_index().total().count == 0;
        if !is_drained {
            return Some(cx.now.monotonic.after(TRANSFER_RETRY_MS));
        }
        self.drained_under = Some(placement.hash());
        for partition in cx.view.partitions() {
            cx.outbox.push(Effect::Progress {
                change: placement.change(),
                partition,
                stage: TransferStage::Drained,
            });
        }
        None
    }

    pub fn next_deadline(&self, cx: &ShardContext, exchanges: &Exchanges) -> Option<Millis> {
        let now = cx.now.monotonic;
        let may_sweep = !self.transfers.is_paused() && cx.hash_trees.next_slice().is_none();
        let sweep = self
            .misplaced
            .wakes_at(now)
            .filter(|at| may_sweep && *at > now);
        let transfer = self
            .transfers
            .wakes_at()
            .filter(|_| exchanges.has_capacity(ExchangePurpose::Transfer));
        let closing = (!self.transfers.closing().is_empty()).then(|| now.after(VOTE_PROBE_MS));
        [sweep, transfer, closing].into_iter().flatten().min()
    }

    /// Does a bounded piece of the sweep.
    pub fn sweep(&mut self, cx: &mut ShardContext, exchanges: &mut Exchanges) -> TurnOutcome {
        let now = cx.now.monotonic;
        if self.transfers.is_paused() {
            return TurnOutcome::Idle;
        }
        for _ in 0..PASSED_MAX {
            match self.misplaced.next(now) {
                MisplacedStep::Wait => return TurnOutcome::Idle,
                MisplacedStep::Give(job) => {
                    exchanges.start(ExchangePurpose::Misplaced, job, now);
                    break;
                }
                // A node that uses other owners would miss the records. The next placement wakes the shard.
                MisplacedStep::Drop(_) if !cx.view.placement().is_agreed() => {
                    return TurnOutcome::Idle;
                }
                MisplacedStep::Drop(drop) => {
                    return self.drop_slice(cx, &drop).unwrap_or_else(|| {
                        self.postpone_sweep(now);
                        TurnOutcome::Idle
                    });
                }
                MisplacedStep::Look(partition) if cx.hash_trees.slice_of(partition).is_some() => {
                    return TurnOutcome::Idle;
                }
                MisplacedStep::Look(partition)
                    if !cx.is_loaded(&DiskWaiter::Sweep, || cx.store.has_any(partition)) =>
                {
                    return TurnOutcome::Idle;
                }
                MisplacedStep::Look(partition) => match cx.store.has_any(partition) {
                    Ok(false) => self.misplaced.pass(),
                    Ok(true) if !cx.hash_trees.is_built(partition) => {
                        cx.hash_trees.want(partition, now);
                        return TurnOutcome::Idle; // Building the tree wakes the shard.
                    }
                    Ok(true) => self.examine(cx, partition),
                    Err(_) => self.postpone_sweep(now),
                },
            }
        }
        TurnOutcome::Progressed
    }

    /// Starts with the first N under which the partition has misplaced replicas, or passes it.
    fn examine(&mut self, cx: &ShardContext, partition: PartitionId) {
        let view = cx.view.for_transfers();
        let has_misplaced =
            |n: &Replicas| has_records(cx, partition, *n) && is_misplaced(view, partition, *n);
        match view.counts.iter().copied().find(has_misplaced) {
            None => self.misplaced.pass(),
            Some(n) => self
                .misplaced
                .begin(view, partition, n, cx.hash_trees.mark(partition, n)),
        }
    }

    /// Drops a slice of records that all owners have. `None` if a record has arrived meanwhile, or the storage failed.
    fn drop_slice(&mut self, cx: &mut ShardContext, drop: &Drop) -> Option<TurnOutcome> {
        let (partition, n) = (drop.partition, drop.n);
        if cx.hash_trees.mark(partition, n) != drop.mark {
            return None;
        }
        if !cx.permit_reading(WorkKind::Misplaced, &DiskWaiter::Sweep) {
            return Some(TurnOutcome::Throttled);
        }
        if !cx.is_loaded(&DiskWaiter::Sweep, || {
            cx.store.probe_slice(partition, drop.after.as_ref(), None)
        }) {
            return Some(TurnOutcome::Idle);
        }
        let slice = cx.store.slice(partition, drop.after.as_ref(), None).ok()?;
        let mut dropped = 0;
        for (key, _) in &slice.items {
            if cx.view.n_of(key) == Some(n) {
                cx.store.forget(partition, key).ok()?;
                dropped += 1;
            }
        }
        cx.update_trees();
        let last = slice
            .items
            .last()
            .map(|(key, _)| key)
            .or(drop.after.as_ref());
        self.misplaced
            .on_handed_over(dropped, last.cloned(), cx.hash_trees.mark(partition, n));
        if slice.is_last && has_records(cx, partition, n) {
            // The tree counts records that the disk has lost. Unless it is rebuilt, the sweep never ends.
            cx.hash_trees.doubt(partition, cx.now.monotonic);
            self.postpone_sweep(cx.now.monotonic);
        } else if slice.is_last {
            self.misplaced.on_dropped();
        }
        Some(TurnOutcome::Progressed)
    }
}

fn has_records(cx: &ShardContext, partition: PartitionId, n: Replicas) -> bool {
    cx.hash_trees
        .tree(partition, n)
        .is_some_and(|tree| tree.records() > 0)
}
