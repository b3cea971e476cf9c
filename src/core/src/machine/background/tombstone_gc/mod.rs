//! Collects tombstones and expired values: visits the partitions, and runs a proof for each that has some (laws 9, 18).
//!
//! Invariant: a partition has one proof at a time here, and only a few proofs have questions or a batch in flight.

mod census;
mod collection;

use super::attesting::is_stable;
use super::turn::TurnOutcome;
use crate::health::Ability;
use crate::limits::links::PROOF_REQUESTS_MAX;
use crate::limits::{
    PROOFS_ACTIVE_MAX, REAP_BATCH_ITEMS, REAP_STEPS_SAVED_MAX, WRITES_PER_REAP_STEP,
};
use crate::machine::context::ShardContext;
use crate::machine::context::peer_state::PeerState;
use crate::names::{Millis, NodeId, RequestId};
use crate::repair::admission::WorkKind;
use crate::repair::inquiry::TreeAnswer;
use crate::repair::proof::ProofStep;
use crate::repair::settings::RepairSettings;
use crate::repair::tombstone_gc::{ReapWalk, Reaping};
use crate::replica::disk::waiter::DiskWaiter;
use crate::ring::change::ChangeId;
use crate::ring::partition::PartitionId;
use census::DeadKeyCensus;
use collection::{Collection, sound_out};
use std::collections::{BTreeMap, BTreeSet, VecDeque};

/// The tombstone collection of one shard.
#[derive(Debug, Default)]
pub struct TombstoneGc {
    seed: u64,
    walk: ReapWalk,
    census: Option<DeadKeyCensus>,
    /// The membership change that the collections belong to.
    change: Option<ChangeId>,
    collections: BTreeMap<PartitionId, Collection>,
    /// Each collection is in one of these two.
    active: VecDeque<PartitionId>,
    resting: BTreeSet<(Millis, PartitionId)>,
    /// The partitions whose last census found expired values that should have been gone.
    overdue: BTreeSet<PartitionId>,
    credit: Credit,
    status: Reaping,
}

/// Writes of removable records pay for steps, so removal keeps pace with them however far the background rate has dropped.
#[derive(Debug, Default)]
struct Credit {
    spent: u64,
}

impl Credit {
    fn permit(&mut self, cx: &mut ShardContext, items: i64, waiter: &DiskWaiter) -> bool {
        if cx.store.disk().has_begun(waiter) {
            return true; // It paid when its reads began.
        }
        let earned = cx.store.counters().candidates_indexed / WRITES_PER_REAP_STEP;
        self.spent = self.spent.max(earned.saturating_sub(REAP_STEPS_SAVED_MAX));
        let items = if cx.rate.has_clients(cx.now.monotonic) {
            items
        } else {
            1
        };
        if cx
            .rate
            .permit_heavy(cx.now.monotonic, WorkKind::Removal, items)
        {
            return true;
        }
        let has_credit = self.spent < earned;
        self.spent += u64::from(has_credit);
        has_credit
    }
}

impl TombstoneGc {
    pub fn new(seed: u64) -> Self {
        Self {
            seed,
            ..Self::default()
        }
    }

    pub fn on_settings(&mut self, settings: &RepairSettings, now: Millis) {
        self.walk
            .set_interval(now, settings.reap_interval_ms, self.seed);
    }

    pub fn status(&self) -> Reaping {
        Reaping {
            walks_finished: self.walk.finished,
            is_walking: self.census.is_some() || !self.walk.is_idle(),
            pending: self
                .collections
                .values()
                .map(|collection| collection.pending.max(1))
                .sum(),
            ..self.status
        }
    }

    pub fn next_scan(&self) -> Option<Millis> {
        self.walk.next_at()
    }

    pub fn next_deadline(&self, now: Millis) -> Option<Millis> {
        let timeouts = self
            .active
            .iter()
            .filter_map(|partition| self.collections.get(partition)?.proof.waits_until());
        timeouts
            .chain(self.resting.first().map(|(at, _)| *at))
            .filter(|at| *at > now)
            .min()
    }

    pub fn start_scan(&mut self, cx: &ShardContext) {
        self.walk.begin(cx.view.partitions());
    }

    pub fn on_node_sick(&mut self) {
        for partition in std::mem::take(&mut self.overdue) {
            self.walk.revisit(partition);
        }
    }

    /// Counts one slice of the index, and advances the proofs, of which one may read a batch.
    pub fn turn(&mut self, cx: &mut ShardContext) -> TurnOutcome {
        let now = cx.now.monotonic;
        let change = cx.view.placement().change();
        cx.store.attestations().set_change(change);
        if self.change.replace(change) != Some(change) {
            self.collections.clear();
            self.active.clear();
            self.resting.clear();
        }
        self.walk.on_time(now, cx.view.partitions());
        while self.has_room(cx)
            && let Some(&(at, partition)) = self.resting.first()
            && at <= now
        {
            self.resting.pop_first();
            self.active.push_back(partition);
        }
        let outcomes = [self.visit(cx), self.advance_proofs(cx)];
        debug_assert!(
            self.is_each_scheduled_once(),
            "each collection is active or resting, and never both"
        );
        debug_assert!(
            self.active.len() <= PROOFS_ACTIVE_MAX,
            "only a few proofs are active"
        );
        [TurnOutcome::Progressed, TurnOutcome::Throttled]
            .into_iter()
            .find(|outcome| outcomes.contains(outcome))
            .unwrap_or(TurnOutcome::Idle)
    }

    pub fn awaits(&self, id: RequestId) -> bool {
        self.asker(id).is_some()
    }

    pub fn on_answer(&mut self, from: &NodeId, id: RequestId, answer: &TreeAnswer) {
        if let Some(collection) = self
            .asker(id)
            .and_then(|partition| self.collections.get_mut(&partition))
        {
            collection.proof.on_answer(from, answer);
        }
    }

    fn asker(&self, id: RequestId) -> Option<PartitionId> {
        self.active.iter().copied().find(|partition| {
            self.collections
                .get(partition)
                .is_some_and(|collection| collection.proof.awaits(id))
        })
    }

    fn is_each_scheduled_once(&self) -> bool {
        let resting = self.resting.iter().map(|(_, partition)| partition);
        let mut scheduled = Vec::from_iter(self.active.iter().chain(resting));
        scheduled.sort_unstable();
        scheduled.into_iter().eq(self.collections.keys())
    }

    fn has_room(&self, cx: &ShardContext) -> bool {
        self.active.len() < PROOFS_ACTIVE_MAX
            && self.active.len() * cx.view.placement().nodes().len() < PROOF_REQUESTS_MAX
    }

    fn visit(&mut self, cx: &mut ShardContext) -> TurnOutcome {
        let wall_ms = cx.now.wall_ms;
        let begin = |partition| DeadKeyCensus::new(partition, wall_ms);
        if self.census.is_none() {
            self.census = self.walk.take_next().map(begin);
        }
        let Some(census) = &self.census else {
            return TurnOutcome::Idle;
        };
        if !self.credit.permit(cx, 1, &DiskWaiter::Census) {
            return TurnOutcome::Throttled;
        }
        if !cx.is_loaded(&DiskWaiter::Census, || census.probe(cx)) {
            return TurnOutcome::Idle;
        }
        // What cannot be read is left to the next visit.
        if let Some(census) = self.census.take_if(|census| census.advance(cx) != Ok(true)) {
            self.on_counted(cx, &census);
            self.census = self.walk.take_next().map(begin);
        }
        TurnOutcome::Progressed
    }

    fn on_counted(&mut self, cx: &mut ShardContext, census: &DeadKeyCensus) {
        let partition = census.partition;
        cx.dead_keys.set(partition, census.backlog);
        self.overdue.remove(&partition);
        for node in &census.overdue_at {
            self.overdue.insert(partition);
            if node != cx.view.me() {
                sound_out(cx, partition, node.clone());
            }
        }
        if let Some(running) = self.collections.get_mut(&partition) {
            running.pending = census.own;
            running.is_repeated = true;
            return;
        }
        let placement = cx.view.placement();
        let is_any_down = placement
            .nodes()
            .iter()
            .any(|node| cx.peers.state(node) == PeerState::Down);
        let may_prove = !is_any_down && is_stable(placement);
        self.status.refused += if may_prove { 0 } else { census.own as u64 };
        let proves = (may_prove && (census.own > 0 || census.is_cut_short)).then_some(census.own);
        let is_any_unfit = placement
            .nodes()
            .iter()
            .any(|node| !cx.can(node, Ability::Upkeep));
        // A node that was given up without a majority is as absent as one that is down. A tombstone is safe beside either.
        let is_any_absent = is_any_unfit || (placement.is_settled() && !placement.may_reap());
        if is_any_absent && (census.overdue_at.contains(cx.view.me()) || census.is_cut_short) {
            self.begin(cx, partition, ProofStep::Clocks, 0).then_proves = proves;
        } else if let Some(pending) = proves {
            self.begin(cx, partition, ProofStep::Open, pending);
        }
    }

    fn begin(
        &mut self,
        cx: &mut ShardContext,
        partition: PartitionId,
        step: ProofStep,
        pending: usize,
    ) -> &mut Collection {
        if self.has_room(cx) {
            self.active.push_back(partition);
        } else {
            self.resting.insert((cx.now.monotonic, partition));
        }
        let collection = Collection::new(cx, partition, step, pending);
        self.collections.entry(partition).or_insert(collection)
    }

    fn advance_proofs(&mut self, cx: &mut ShardContext) -> TurnOutcome {
        let mut outcome = TurnOutcome::Idle;
        for partition in std::mem::take(&mut self.active) {
            let Some(collection) = self.collections.get_mut(&partition) else {
                continue;
            };
            if let Some((refused, silent)) = collection.proof.advance(cx.now.monotonic) {
                self.status.refused += refused as u64;
                cx.on_silence(&silent);
            }
            match collection.proof.step {
                ProofStep::Rest(until) => {
                    collection.proof.step = ProofStep::Close;
                    self.resting.insert((until, partition));
                }
                ProofStep::Failed | ProofStep::Done => self.finish(cx, partition),
                _ => {
                    self.active.push_back(partition);
                    if collection.proof.waits_until().is_some()
                        || (collection.needs_permit() && outcome == TurnOutcome::Progressed)
                    {
                        continue;
                    }
                    let waiter = DiskWaiter::Proof(partition);
                    if collection.needs_permit()
                        && !self.credit.permit(cx, REAP_BATCH_ITEMS, &waiter)
                    {
                        outcome = TurnOutcome::Throttled;
                        continue;
                    }
                    if collection.needs_permit() && !cx.is_loaded(&waiter, || collection.probe(cx))
                    {
                        continue;
                    }
                    collection.step(cx, &mut self.status);
                }
            }
            outcome = TurnOutcome::Progressed;
        }
        outcome
    }

    fn finish(&mut self, cx: &mut ShardContext, partition: PartitionId) {
        let Some(collection) = self.collections.remove(&partition) else {
            return;
        };
        if collection.proof.step == ProofStep::Failed {
            self.status.refused += collection.pending as u64;
        }
        if let Some(pending) = collection.then_proves {
            self.begin(cx, partition, ProofStep::Open, pending)
                .is_repeated = collection.is_repeated;
        } else if collection.is_repeated {
            self.walk.revisit(partition);
        }
    }
}
