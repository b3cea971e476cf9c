//! One exchange with one peer about one partition: from the roots down to the records that differ (Dynamo 4.7).
//!
//! Knows what to ask next and what an answer means. Sends, reads and writes nothing. Only keys that differ move, so an
//! interrupted exchange resumes by starting again. If few leaves of a large partition differ, it bisects the key ranges, and lists
//! only those that differ.
//!
//! Invariant: an exchange ends: every answer advances it, and without progress for `EXCHANGE_STALL_MS` it has failed (law 12).

use super::difference::{KeyRepair, Mode, differences, up_to};
use super::hash_tree::{LeafSet, Tree};
use super::inquiry::{TreeAnswer, TreeQuery, TreeRefusal};
use super::key_ranges::{KeyRanges, KeySpan};
use crate::limits::{EXCHANGE_STALL_MS, EXCHANGE_WINDOW, MESSAGE_LIFE_MS_MAX, TREE_WAIT_MS};
use crate::names::{Key, Millis, NodeId};
use crate::replica::layout::order;
use crate::replica::listing::Slice;
use crate::ring::partition::PartitionId;
use crate::ring::replicas::Replicas;
use std::collections::BTreeMap;

/// The peer to compare with, the data to compare, and the direction in which records move.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub struct Job {
    pub partition: PartitionId,
    pub n: Replicas,
    pub peer: NodeId,
    pub mode: Mode,
}

/// What comes next.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum ExchangeStep {
    /// For an answer, or until `wakes_at`.
    Wait,
    /// This node's own tree has to be built first.
    Grow,
    /// Put this question to the peer; the answer goes to `on_answer`.
    Ask(TreeQuery),
    /// Add up the local records of this span; the sum goes to `on_sum`.
    Sum(KeySpan),
    /// List the local keys after this one; they go to `on_slice`.
    List(Option<Key>),
    /// Move the keys of `next_batch`, or call `on_held`.
    Move,
    /// Tell `on_synced` when all that this node holds is on its disk.
    SyncSelf,
    End(Result<(), ExchangeError>),
}

/// Why an exchange ended early.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum ExchangeError {
    #[error("the peer cannot be reached")]
    Unreachable,
    #[error("the peer refused: {0}")]
    Refused(TreeRefusal),
    #[error("no progress for {EXCHANGE_STALL_MS} ms")]
    Stalled,
    #[error("this node's storage failed: {0}")]
    Storage(String),
    #[error("{failed} keys could not be moved, the last because {reason}")]
    Keys { failed: u64, reason: String },
}

#[derive(Debug)]
enum Stage {
    Root,
    Leaves,
    /// Compares the sums of a span; the local one once it is known.
    Sum(KeySpan, Option<u128>),
    /// Lists the local keys after this one.
    List(Option<Key>),
    /// Compares them with the peer's; after `after`, up to `upto`, where none means the end of the partition.
    Keys {
        mine: Vec<(Key, u128)>,
        after: Option<Key>,
        upto: Option<Key>,
    },
    /// Moves what differs, then lists on from the key inside, or goes to the end.
    Move(Option<Key>),
    Doubt,
    Settle,
    Ended(Result<(), ExchangeError>),
}

/// One exchange.
#[derive(Debug)]
pub struct Exchange {
    pub job: Job,
    stage: Stage,
    /// A question of the stage is in flight.
    is_waiting: bool,
    not_before: Millis,
    deadline: Millis,
    /// As far as the peer has built its tree.
    peer_records: u64,
    leaves: LeafSet,
    /// Bisections that may still begin. They are bounded, since writes in flight and outgrown ranges look like differences.
    searches_left: usize,
    /// The end of the shortest span that the latest bisection found to differ; none: that of the partition.
    differs_upto: Option<Key>,
    todo: BTreeMap<Key, KeyRepair>,
    /// Batches.
    in_flight: usize,
    /// Batches that were too old when they arrived, and have not been begun again.
    repeats_due: usize,
    found: u64,
    repaired: u64,
    failed: u64,
    reason: String,
}

impl Exchange {
    pub fn start(job: Job, now: Millis) -> Self {
        Self {
            job,
            stage: Stage::Root,
            is_waiting: false,
            not_before: now,
            deadline: now.after(EXCHANGE_STALL_MS),
            peer_records: 0,
            leaves: LeafSet::default(),
            searches_left: 0,
            differs_upto: None,
            todo: BTreeMap::new(),
            in_flight: 0,
            repeats_due: 0,
            found: 0,
            repaired: 0,
            failed: 0,
            reason: String::new(),
        }
    }

    /// Keys in which something changed on either side.
    pub fn repaired(&self) -> u64 {
        self.repaired
    }

    /// When it has to be looked at again if nothing comes.
    pub fn wakes_at(&self, now: Millis) -> Millis {
        match self.not_before > now {
            true => self.not_before.min(self.deadline),
            false => self.deadline,
        }
    }

    /// What to do now. `tree` is this node's own, if it is there.
    pub fn turn(&mut self, now: Millis, tree: Option<&Tree>) -> ExchangeStep {
        if now >= self.deadline {
            self.end(Err(ExchangeError::Stalled));
        }
        if let Stage::Ended(outcome) = &self.stage {
            return ExchangeStep::End(outcome.clone());
        }
        if self.is_waiting || now < self.not_before {
            return ExchangeStep::Wait;
        }
        match &self.stage {
            Stage::Root | Stage::Leaves if tree.is_none() => {
                self.on_progress(now); // The own tree grows, or fails loudly.
                self.stage = Stage::Root;
                ExchangeStep::Grow
            }
            Stage::Root => self.ask(TreeQuery::Root),
            Stage::Leaves => self.ask(TreeQuery::Leaves),
            Stage::Sum(span, None) => ExchangeStep::Sum(span.clone()),
            Stage::Sum(span, Some(sum)) => {
                let (span, sum) = (span.clone(), *sum);
                self.ask(TreeQuery::Sum { span, sum })
            }
            Stage::List(after) => ExchangeStep::List(after.clone()),
            Stage::Keys { after, upto, .. } => {
                let (leaves, after, upto) = (self.leaves, after.clone(), upto.clone());
                self.ask(TreeQuery::Keys {
                    leaves,
                    after,
                    upto,
                })
            }
            Stage::Move(_) => self.move_next(now),
            Stage::Doubt => self.ask(TreeQuery::Doubt),
            Stage::Settle if self.job.mode == Mode::Take => {
                self.is_waiting = true;
                ExchangeStep::SyncSelf
            }
            Stage::Settle => self.ask(TreeQuery::Sync),
            Stage::Ended(outcome) => ExchangeStep::End(outcome.clone()),
        }
    }

    fn ask(&mut self, ask: TreeQuery) -> ExchangeStep {
        self.is_waiting = true;
        ExchangeStep::Ask(ask)
    }

    /// The next slice is listed while the batches of this one are still in flight.
    fn move_next(&mut self, now: Millis) -> ExchangeStep {
        if self.todo.is_empty()
            && (self.in_flight == 0 || matches!(self.stage, Stage::Move(Some(_))))
        {
            self.leave_move(now)
        } else if self.todo.is_empty() || self.in_flight >= EXCHANGE_WINDOW {
            ExchangeStep::Wait
        } else {
            ExchangeStep::Move
        }
    }

    fn leave_move(&mut self, now: Millis) -> ExchangeStep {
        let Stage::Move(next) = &self.stage else {
            return ExchangeStep::Wait;
        };
        let next = next.clone();
        self.on_progress(now);
        match next {
            Some(after) => {
                let upto = self.differs_upto.as_ref();
                match upto.is_some_and(|upto| order(upto) <= order(&after)) {
                    true => self.search(Some(after)),
                    false => self.stage = Stage::List(Some(after)),
                }
                self.turn(now, None)
            }
            None if self.found == 0 && self.job.mode == Mode::Both => {
                self.stage = Stage::Doubt;
                self.ask(TreeQuery::Doubt)
            }
            None => {
                self.finish();
                self.turn(now, None)
            }
        }
    }

    /// Looks for the first difference after a key.
    fn search(&mut self, after: Option<Key>) {
        self.stage = match self.searches_left.checked_sub(1) {
            Some(left) => {
                self.searches_left = left;
                Stage::Sum(KeySpan { after, upto: None }, None)
            }
            None => Stage::List(after),
        };
    }

    /// Halves the span that holds the first difference, until it lies within one range.
    fn bisect(&mut self, compared: KeySpan, is_equal: bool, ranges: Option<&KeyRanges>) {
        let after = match (is_equal, compared.upto) {
            (true, None) => {
                self.stage = Stage::Move(None);
                return;
            }
            (true, upto) => upto,
            (false, upto) => {
                self.differs_upto = upto;
                compared.after
            }
        };
        let upto = self.differs_upto.clone();
        let differing = KeySpan { after, upto };
        let upto = ranges.and_then(|ranges| ranges.middle(&differing)).cloned();
        self.stage = match upto {
            Some(_) => Stage::Sum(KeySpan { upto, ..differing }, None),
            None => Stage::List(differing.after),
        };
    }

    /// The sum of the local records of a span. Where it is not known, the span counts as different.
    pub fn on_sum(
        &mut self,
        now: Millis,
        span: KeySpan,
        sum: Option<u128>,
        ranges: Option<&KeyRanges>,
    ) {
        self.on_progress(now);
        match sum {
            Some(_) => self.stage = Stage::Sum(span, sum),
            None => self.bisect(span, false, ranges),
        }
    }

    /// All keys are done; a new owner must still confirm that they are on its disk.
    fn finish(&mut self) {
        if self.failed > 0 {
            let (failed, reason) = (self.failed, self.reason.clone());
            return self.end(Err(ExchangeError::Keys { failed, reason }));
        }
        match self.job.mode {
            Mode::Both => self.end(Ok(())),
            Mode::Give | Mode::Take => self.stage = Stage::Settle,
        }
    }

    fn end(&mut self, outcome: Result<(), ExchangeError>) {
        if !matches!(self.stage, Stage::Ended(_)) {
            self.stage = Stage::Ended(outcome);
        }
    }

    /// Something has advanced, if only a part of a large message.
    pub fn on_progress(&mut self, now: Millis) {
        self.deadline = now.after(EXCHANGE_STALL_MS);
    }

    /// The answer to the question of a stage.
    pub fn on_answer(
        &mut self,
        now: Millis,
        answer: TreeAnswer,
        tree: Option<&Tree>,
        ranges: Option<&KeyRanges>,
    ) {
        if !self.is_waiting {
            return;
        }
        self.is_waiting = false;
        if let TreeAnswer::Refused(refusal) = answer {
            return self.end(Err(refused(refusal)));
        }
        match &answer {
            // A peer that makes no progress on its tree counts as not answering.
            TreeAnswer::Building { records } if *records <= self.peer_records => {}
            _ => self.on_progress(now),
        }
        match (&mut self.stage, answer) {
            (Stage::Root | Stage::Leaves, TreeAnswer::Building { records }) => {
                self.peer_records = records;
                self.stage = Stage::Root;
                self.not_before = now.after(TREE_WAIT_MS);
            }
            (Stage::Root, TreeAnswer::Root(theirs)) => match tree.map(Tree::root) {
                Some(mine) if mine == theirs => self.finish(),
                Some(_) => self.stage = Stage::Leaves,
                None => {} // It was lost meanwhile: build it, and ask again.
            },
            (Stage::Leaves, TreeAnswer::Leaves(leaves)) => match tree {
                Some(tree) => {
                    self.leaves = tree.differing(&leaves);
                    let count = self.leaves.count();
                    if ranges.is_some_and(|ranges| ranges.is_worth_searching(count)) {
                        self.searches_left = 2 * count + 2;
                    }
                    match self.leaves.is_empty() {
                        true => self.finish(),
                        false => self.search(None),
                    }
                }
                None => self.stage = Stage::Root,
            },
            (Stage::Sum(span, _), TreeAnswer::Sum { is_equal }) => {
                let span = std::mem::take(span);
                self.bisect(span, is_equal, ranges);
            }
            (Stage::Keys { mine, upto, .. }, TreeAnswer::Keys { keys, covered }) => {
                let mine = up_to(std::mem::take(mine), covered.as_ref());
                let theirs = up_to(keys, covered.as_ref().or(upto.as_ref()));
                let next = covered.or(upto.take());
                let differing = differences(&mine, &theirs, self.job.mode);
                self.found += differing.len() as u64;
                self.todo.extend(differing);
                self.stage = Stage::Move(next);
            }
            (Stage::Doubt | Stage::Settle, TreeAnswer::Done { .. }) => self.end(Ok(())),
            _ => self.end(Err(ExchangeError::Refused(TreeRefusal::Storage(
                "its answer does not fit the question".to_owned(),
            )))),
        }
    }

    /// The local keys after `after`; only those of the job's number of copies.
    pub fn on_slice(
        &mut self,
        now: Millis,
        after: Option<Key>,
        slice: Slice,
        mine: Vec<(Key, u128)>,
    ) {
        self.on_progress(now);
        let last = slice.items.last().map(|(key, _)| key.clone());
        let upto = if slice.is_last { None } else { last };
        let mine = mine.into_iter().filter(|(key, _)| self.leaves.holds(key));
        self.stage = Stage::Keys {
            mine: mine.collect(),
            after,
            upto,
        };
    }

    pub fn on_storage_failure(&mut self, reason: String) {
        self.end(Err(ExchangeError::Storage(reason)));
    }

    /// The next keys in order that need the same repair.
    pub fn next_batch(&mut self, keys_max: usize) -> Option<(KeyRepair, Vec<Key>)> {
        let need = *self.todo.values().next()?;
        let keys = self
            .todo
            .extract_if(.., |_, other| *other == need)
            .take(keys_max);
        Some((need, keys.map(|(key, _)| key).collect()))
    }

    pub fn on_batch_begun(&mut self, now: Millis) {
        self.on_progress(now);
        self.in_flight += 1;
        self.repeats_due = self.repeats_due.saturating_sub(1);
    }

    /// Ends a batch whose answer `is_outlived`. Its keys are read and sent again.
    pub fn repeat_batch(&mut self, now: Millis, need: KeyRepair, keys: Vec<Key>) {
        self.put_back(need, keys);
        self.repeats_due += 1;
        self.on_batch_ended(now);
    }

    /// A repeat should not wait: it costs little only while the link remembers the first attempt.
    pub fn is_repeat_due(&self) -> bool {
        self.repeats_due > 0
    }

    pub fn on_batch_ended(&mut self, now: Millis) {
        self.on_progress(now);
        self.in_flight -= 1;
    }

    /// This node is throttled; the delay counts against the peer only if a reply is outstanding.
    pub fn on_held(&mut self, now: Millis) {
        if self.in_flight == 0 {
            self.on_progress(now);
        }
    }

    /// These keys wait for a later batch.
    pub fn put_back(&mut self, need: KeyRepair, keys: impl IntoIterator<Item = Key>) {
        self.todo.extend(keys.into_iter().map(|key| (key, need)));
    }

    /// The transfer of a key has finished.
    pub fn on_moved(&mut self, is_changed: bool) {
        self.repaired += u64::from(is_changed);
    }

    /// The transfer of a key has failed.
    pub fn on_not_moved(&mut self, refusal: TreeRefusal) {
        self.failed += 1;
        self.reason = refusal.to_string();
        if refusal == TreeRefusal::Unreachable {
            self.end(Err(ExchangeError::Unreachable));
        }
    }

    /// All that this node held when it was asked is on its disk.
    pub fn on_synced(&mut self) {
        self.is_waiting = false;
        if matches!(self.stage, Stage::Settle) {
            self.end(Ok(()));
        }
    }
}

/// Whether the records of a batch were too long on their way to be merged: they may have been deleted, and their tombstones removed
/// (invariant 9). A peer refuses those that it is given by its own estimate of their age, which errs on the high side.
pub fn is_outlived(answer: &TreeAnswer, took_ms: u64) -> bool {
    match answer {
        TreeAnswer::Copies(_) => took_ms > MESSAGE_LIFE_MS_MAX,
        TreeAnswer::Refused(TreeRefusal::Unreachable) => took_ms > MESSAGE_LIFE_MS_MAX / 2,
        _ => false,
    }
}

fn refused(refusal: TreeRefusal) -> ExchangeError {
    match refusal {
        TreeRefusal::Unreachable => ExchangeError::Unreachable,
        other => ExchangeError::Refused(other),
    }
}
