//! One turn of a shard's background: a slice of a tree, a piece of a sweep, and each exchange as far as it goes.
//!
//! Dynamo 4.7, 4.9. Decides what is begun and when the next turn is due; `exchanges` and `misplaced` do the rest.
//!
//! Invariant: a turn that is due at once has done something, so turns without work come to an end.

use super::background::{Purpose, Swept};
use super::effect::Effect;
use super::router::Machine;
use crate::limits::{PROGRESS_INTERVAL_MS, TRANSFER_RETRY_MS, TRANSFERS_MAX};
use crate::names::{Key, Millis};
use crate::repair::admission::WorkKind;
use crate::repair::schedule::AntiEntropy;
use crate::repair::transfer::{Transfer, TransferStage};
use crate::replica::fingerprint::TreeUpdate;
use crate::replica::storage::Storage;
use crate::ring::partition::PartitionId;

impl<S: Storage> Machine<S> {
    /// How anti-entropy has fared.
    pub fn anti_entropy(&self) -> AntiEntropy {
        self.background.rounds.status()
    }

    /// What this shard has to move to or from other owners, by partition.
    pub fn transfers(&self) -> Vec<Transfer> {
        self.background.transfers.status()
    }

    /// Exchanges with others that are under way.
    pub fn exchanges(&self) -> usize {
        self.background.work.running.len()
    }

    /// A bounded piece of whatever there is to do in the background.
    pub(super) fn background_turn(&mut self, effects: &mut Vec<Effect>) {
        if self.is_at_rest() {
            return;
        }
        let now = self.requests.now.monotonic;
        self.note_changes();
        self.grow(self.background.hash_trees.next_slice());
        let swept = self.sweep();
        let was_swept = self.background.strays.is_over();
        let reaped = self.reap(effects);
        let cleared = self.clear();
        let converged = self.converge(effects);
        self.begin_exchanges();
        self.begin_backfills();
        let ids: Vec<u64> = self.background.work.running.keys().copied().collect();
        let before = self.exchanges();
        for id in ids {
            self.drive(id, effects);
        }
        let reached = self.background.transfers.take_reached();
        let has_ended = self.exchanges() < before || !reached.is_empty();
        if !reached.is_empty() {
            // Where everybody has said so before, this node too in an earlier life, no news comes that would make it
            // go on.
            self.background.on_placement(&self.me, &self.view);
            self.freeze();
        }
        self.tell_progress(reached, effects);
        let drains_at = self.tell_drained(effects);
        let has_told = self.tell_transitions(effects);
        self.note_changes();
        let done = [swept, reaped, cleared, converged];
        let sweeps_again = was_swept && !self.background.strays.is_over();
        let is_urgent = sweeps_again || has_ended || has_told || done.contains(&Swept::Some);
        let background = &mut self.background;
        let needs_permit = background.work.is_held()
            || background.hash_trees.next_slice().is_some()
            || done.contains(&Swept::Held);
        let permit = needs_permit.then(|| background.admission.next_permit_at(now));
        let has_room = background.work.count(Purpose::Transfer) < TRANSFERS_MAX;
        let transfers = background.transfers.wakes_at().filter(|_| has_room);
        let has_room = background.work.count(Purpose::Backfill) < TRANSFERS_MAX;
        let backfill = background.backfill.wakes_at().filter(|_| has_room);
        // A put that was begun by earlier settings ends without a word to the background.
        let adopting = background.backfill.is_adopting();
        let adopting = adopting.then(|| now.after(PROGRESS_INTERVAL_MS));
        let wakes = [
            is_urgent.then_some(now),
            permit,
            background.work.deadline(now),
            background.rounds.wakes_at(),
            background.reaper.wakes_at(now).filter(|at| *at > now),
            transfers,
            backfill,
            adopting,
            self.sweeps_at(),
            drains_at,
        ];
        self.background.work.wakes_at = wakes.into_iter().flatten().min();
    }

    /// Brings the trees up to what has been written. Before any tree is looked at.
    pub(super) fn note_changes(&mut self) {
        let noted = self.replicas.take_noted();
        if !noted.is_empty() {
            let now = self.requests.now.monotonic;
            for noted in &noted {
                if let TreeUpdate::Changed {
                    partition,
                    key,
                    values,
                    after,
                    ..
                } = noted
                {
                    self.background.convergence.note(now, key, *values);
                    if *after != 0 {
                        self.note_if_misplaced(*partition, key);
                    }
                }
            }
            let buckets = &self.view.buckets;
            self.background.hash_trees.note(noted, buckets, now);
        }
    }

    /// Begins the tree of a partition if it is not there, with its first slice or the next one, if background work may:
    /// whoever needs the tree of a small partition has it at once.
    pub(super) fn want_tree(&mut self, partition: PartitionId) {
        let now = self.requests.now.monotonic;
        self.background.hash_trees.want(partition, now);
        if !self.is_at_rest() {
            self.grow(self.background.hash_trees.slice_of(partition));
        }
    }

    /// Builds a slice of a tree.
    fn grow(&mut self, next: Option<(PartitionId, Option<Key>)>) {
        let now = self.requests.now.monotonic;
        let background = &mut self.background;
        let Some((partition, after)) = next else {
            return;
        };
        if !background.admission.permit(now, WorkKind::Trees) {
            return;
        }
        match self.replicas.slice(partition, after.as_ref(), None) {
            Ok(slice) => {
                let buckets = &self.view.buckets;
                background
                    .hash_trees
                    .on_slice(partition, &slice, buckets, now);
            }
            Err(error) => {
                background.hash_trees.abandon(partition);
                for running in background.work.running.values_mut() {
                    if running.exchange.job.partition == partition {
                        running.exchange.on_storage_failure(error.to_string());
                    }
                }
                background.strays.give_up(now);
            }
        }
    }

    /// One exchange for the round, and as many transfers as may be.
    fn begin_exchanges(&mut self) {
        let now = self.requests.now;
        if self.background.rounds.is_due(now.monotonic) {
            let background = &mut self.background;
            background.begin_round(&self.me, &self.view.placement, false);
        }
        let background = &mut self.background;
        if background.work.count(Purpose::Round) == 0
            && let Some(job) = background.rounds.next(now.monotonic, now.wall_ms)
        {
            background.work.begin(job, Purpose::Round, now.monotonic);
        }
        while background.work.count(Purpose::Transfer) < TRANSFERS_MAX
            && let Some(job) = background.transfers.next(now.monotonic)
        {
            background.work.begin(job, Purpose::Transfer, now.monotonic);
        }
    }

    /// Takes no writes any more of what is being handed over.
    pub(super) fn freeze(&mut self) {
        let background = &self.background;
        let outlook = background.cluster.outlook(&self.me, &self.view.placement);
        let frozen = background.transfers.frozen(outlook, &self.view.buckets);
        self.replicas.freeze(frozen);
    }

    /// Says once that nothing is left here that other nodes keep, hints included, if anybody waits for that. When to look
    /// again, if there is something left.
    fn tell_drained(&mut self, effects: &mut Vec<Effect>) -> Option<Millis> {
        let placement = &self.view.placement;
        let change = placement.change();
        let background = &mut self.background;
        let hash = placement.hash();
        if !placement.owing().contains(&self.me) || background.drained == Some(hash) {
            return None;
        }
        let is_over = background.is_told()
            && placement.is_switched_everywhere()
            && background.strays.is_over()
            && self.replicas.hint_index().total().count == 0;
        if !is_over {
            return Some(self.requests.now.monotonic.after(TRANSFER_RETRY_MS));
        }
        background.drained = Some(hash);
        let share = background.share();
        let mine = placement.partitions().all().filter(|p| share.holds(*p));
        effects.extend(mine.map(|partition| Effect::Progress {
            change,
            partition,
            stage: TransferStage::Drained,
        }));
        None
    }

    fn tell_progress(
        &mut self,
        reached: Vec<(PartitionId, TransferStage)>,
        effects: &mut Vec<Effect>,
    ) {
        let change = self.view.placement.change();
        effects.extend(
            reached
                .into_iter()
                .map(|(partition, stage)| Effect::Progress {
                    change,
                    partition,
                    stage,
                }),
        );
    }
}
