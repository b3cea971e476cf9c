//! A shard that compares its copies with those of others: carries out the steps of `repair` (Dynamo 4.7, 4.9).
//!
//! Invariant: whatever comes in is merged with `sync`, whatever goes out is acknowledged from the disk (laws 5, 8).

use super::background::{ExchangeTask, Purpose};
use super::effect::Effect;
use super::message::Message;
use super::router::Machine;
use crate::causality::object::Object;
use crate::names::{Key, NodeId, Ticket};
use crate::repair::admission::WorkKind;
use crate::repair::difference::KeyRepair;
use crate::repair::exchange::{ExchangeError, ExchangeStep, Job};
use crate::repair::inquiry::{TreeAnswer, TreeQuery, TreeRefusal};
use crate::replica::merge_log::as_much_as_fits;
use crate::replica::record::MergeLogEntry;
use crate::replica::storage::{Storage, StorageError};
use crate::ring::partition::PartitionId;

impl<S: Storage> Machine<S> {
    /// Goes on with one exchange as far as it goes without an answer.
    pub(super) fn drive(&mut self, id: u64, effects: &mut Vec<Effect>) {
        let now = self.requests.now.monotonic;
        loop {
            self.note_changes();
            let background = &mut self.background;
            let Some(running) = background.work.running.get_mut(&id) else {
                return;
            };
            running.is_held = false;
            let job = running.exchange.job.clone();
            let tree = background.hash_trees.tree(job.partition, job.n);
            match running.exchange.turn(now, tree) {
                ExchangeStep::Wait => return,
                ExchangeStep::Grow => {
                    self.want_tree(job.partition);
                    if self.background.hash_trees.slice_of(job.partition).is_some() {
                        return; // It is large, or other work comes first.
                    }
                }
                ExchangeStep::Ask(ask) => self.inquire(id, ExchangeTask::Stage, &job, ask, effects),
                ExchangeStep::SyncSelf => {
                    let ticket = self.task(id, ExchangeTask::Sync);
                    let answer = Box::new(TreeAnswer::Done { is_changed: false });
                    let message = Message::Repaired { ticket, answer };
                    let to = self.me.clone();
                    effects.push(Effect::SendOnceSynced { to, message });
                }
                ExchangeStep::List(after) => {
                    if !background.admission.permit(now, WorkKind::Exchanges) {
                        running.is_held = true;
                        return running.exchange.on_held(now);
                    }
                    self.list(id, &job, after);
                }
                ExchangeStep::Move(key, need) => {
                    if !background.admission.permit(now, WorkKind::Exchanges) {
                        running.is_held = true;
                        return running.exchange.put_back(now, key, need);
                    }
                    self.begin_move(id, &job, key, need, effects);
                }
                ExchangeStep::End(outcome) => return self.end_exchange(id, outcome),
            }
        }
    }

    fn task(&mut self, id: u64, task: ExchangeTask) -> Ticket {
        let ticket = self.requests.ticket();
        self.background.work.tasks.insert(ticket, (id, task));
        ticket
    }

    fn inquire(
        &mut self,
        id: u64,
        task: ExchangeTask,
        job: &Job,
        ask: TreeQuery,
        effects: &mut Vec<Effect>,
    ) {
        let message = Message::Repair {
            ticket: self.task(id, task),
            partition: job.partition,
            n: job.n,
            ask: Box::new(ask),
        };
        let to = job.peer.clone();
        effects.push(Effect::Send { to, message });
    }

    fn list(&mut self, id: u64, job: &Job, after: Option<Key>) {
        let now = self.requests.now.monotonic;
        let slice = self.replicas.slice(job.partition, after.as_ref(), None);
        let Some(running) = self.background.work.running.get_mut(&id) else {
            return;
        };
        match slice {
            Ok(slice) => {
                let keys = slice.items.iter();
                let keys = keys.filter(|(key, _)| self.view.copies_of(key) == Some(job.n));
                let mine = keys.cloned().collect();
                running.exchange.on_slice(now, after, slice, mine);
            }
            Err(error) => running.exchange.on_storage_failure(error.to_string()),
        }
    }

    fn begin_move(
        &mut self,
        id: u64,
        job: &Job,
        key: Key,
        need: KeyRepair,
        effects: &mut Vec<Effect>,
    ) {
        if self.view.placement.partition_of(&key) != job.partition {
            return; // The peer has no business with it.
        }
        match need {
            KeyRepair::Give => self.give(id, job, key, false, effects),
            KeyRepair::Take | KeyRepair::Both => {
                self.with_exchange(id, |exchange, now| exchange.on_begun(now, 0));
                let ask = TreeQuery::Copy { key: key.clone() };
                self.inquire(id, ExchangeTask::Fetch(key, need), job, ask, effects);
            }
        }
    }

    /// Sends the own copy, with what merges on put replaced in it.
    fn give(&mut self, id: u64, job: &Job, key: Key, is_changed: bool, effects: &mut Vec<Effect>) {
        match self.whole_copy(job.partition, &key) {
            Ok((object, _)) if object.is_empty() => {} // It is gone; the trees will say so.
            Ok((object, replaced)) => {
                let ask = TreeQuery::Give {
                    key,
                    object,
                    replaced,
                };
                let bytes = ask.size_bytes();
                self.with_exchange(id, |exchange, now| exchange.on_begun(now, bytes));
                let task = ExchangeTask::Give { bytes, is_changed };
                self.inquire(id, task, job, ask, effects);
            }
            Err(error) => self.with_exchange(id, |exchange, _| {
                exchange.on_storage_failure(error.to_string());
            }),
        }
    }

    fn with_exchange(
        &mut self,
        id: u64,
        turn: impl FnOnce(&mut crate::repair::exchange::Exchange, crate::names::Millis),
    ) {
        let now = self.requests.now.monotonic;
        if let Some(running) = self.background.work.running.get_mut(&id) {
            turn(&mut running.exchange, now);
        }
    }

    /// An answer to one of this shard's own questions.
    pub(super) fn on_repaired(
        &mut self,
        from: &NodeId,
        ticket: Ticket,
        answer: TreeAnswer,
        effects: &mut Vec<Effect>,
    ) {
        if self.background.reaper.has_asked(ticket) {
            return self.on_granted(from, ticket, &answer, effects);
        }
        let Some((id, task)) = self.background.work.tasks.remove(&ticket) else {
            return; // A late answer to an exchange that has ended.
        };
        self.note_changes();
        let now = self.requests.now.monotonic;
        let background = &mut self.background;
        let Some(running) = background.work.running.get_mut(&id) else {
            return;
        };
        let job = running.exchange.job.clone();
        match (task, answer) {
            (ExchangeTask::Sync, _) if *from == self.me => running.exchange.on_synced(),
            (ExchangeTask::Stage, answer) => {
                let tree = background.hash_trees.tree(job.partition, job.n);
                running.exchange.on_answer(now, answer, tree);
            }
            (ExchangeTask::Fetch(key, need), TreeAnswer::Copy { object, replaced }) => {
                self.on_fetched(id, &job, key, need, (object, replaced), effects);
            }
            (ExchangeTask::Give { bytes, is_changed }, TreeAnswer::Done { is_changed: theirs }) => {
                running.exchange.on_moved(now, bytes, is_changed || theirs);
            }
            (ExchangeTask::Give { bytes, .. }, answer) => {
                running.exchange.on_not_moved(bytes, refusal(answer));
            }
            (ExchangeTask::Fetch(..) | ExchangeTask::Sync, answer) => {
                running.exchange.on_not_moved(0, refusal(answer));
            }
        }
        self.background_turn(effects);
    }

    /// Merges a peer's copy, and sends back what that lacks if it is to have it.
    fn on_fetched(
        &mut self,
        id: u64,
        job: &Job,
        key: Key,
        need: KeyRepair,
        (object, replaced): (Object, Vec<MergeLogEntry>),
        effects: &mut Vec<Effect>,
    ) {
        // The owners may have changed while the answer was under way: what came now would stay astray.
        let merged = match self.view.placement.keeps(job.partition, job.n, &self.me) {
            true => self.merge_copy(job.partition, &key, object.clone(), &replaced),
            false => Err(TreeRefusal::NotKept),
        };
        let is_changed = match merged {
            Ok(is_changed) => is_changed,
            Err(refusal) => {
                return self.with_exchange(id, |exchange, _| exchange.on_not_moved(0, refusal));
            }
        };
        let goes_back = need == KeyRepair::Both && self.has_more(job, &key, &object, &replaced);
        self.with_exchange(id, |exchange, now| {
            exchange.on_moved(now, 0, is_changed && !goes_back);
        });
        if goes_back {
            self.give(id, job, key, is_changed, effects);
        }
    }

    /// Whether this node holds anything of a key that a peer's copy lacks: of the object, or of what merges replaced.
    fn has_more(
        &mut self,
        job: &Job,
        key: &Key,
        theirs: &Object,
        replaced: &[MergeLogEntry],
    ) -> bool {
        let Ok((own, retained)) = self.whole_copy(job.partition, key) else {
            return false;
        };
        let has = |merge: &MergeLogEntry| replaced.iter().any(|other| other.dot == merge.dot);
        !theirs.descends(&own) || !retained.iter().all(has)
    }

    fn end_exchange(&mut self, id: u64, outcome: Result<(), ExchangeError>) {
        let now = self.requests.now.monotonic;
        let background = &mut self.background;
        let Some(running) = background.work.remove(id) else {
            return;
        };
        let (job, repaired) = (running.exchange.job.clone(), running.exchange.repaired());
        match running.purpose {
            Purpose::Round => {
                background.rounds.on_repaired(repaired);
                background.rounds.on_end(outcome.is_ok());
                if let Err(ExchangeError::Unreachable | ExchangeError::Stalled) = outcome {
                    background.rounds.skip(job.peer);
                }
            }
            Purpose::Transfer => {
                background.transfers.on_moved(job.partition, repaired);
                let outcome = match outcome {
                    Ok(()) if background.hash_trees.has_strangers(job.partition) => {
                        Err("records of an unknown bucket would stay behind".to_owned())
                    }
                    outcome => outcome.map_err(|failure| failure.to_string()),
                };
                background.transfers.on_end(job, now, outcome);
            }
            Purpose::Stray => background.strays.on_end(now, outcome.is_ok()),
            Purpose::Backfill => background.backfill.on_end(job, now, outcome.is_ok()),
        }
    }

    /// This node's copy, with as much of what merges replaced as a message takes, the latest first.
    pub(super) fn whole_copy(
        &mut self,
        partition: PartitionId,
        key: &Key,
    ) -> Result<(Object, Vec<MergeLogEntry>), StorageError> {
        let object = self.replicas.record(partition, key)?.object;
        let replaced = self.replicas.retained(partition, key)?;
        Ok((object, as_much_as_fits(replaced)))
    }
}

/// Why an answer is not the one that was asked for.
fn refusal(answer: TreeAnswer) -> TreeRefusal {
    match answer {
        TreeAnswer::Refused(refusal) => refusal,
        _ => TreeRefusal::Storage("its answer does not fit the question".to_owned()),
    }
}
