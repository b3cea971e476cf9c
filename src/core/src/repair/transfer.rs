//! This node's transfers while the owners change, and its progress with each partition (Dynamo 4.9, 6.2).
//!
//! There are two passes: one of any length while the old owners serve, and a short one after all nodes have finished the first
//! and this node has stopped accepting writes. A new change discards all state, which comparison then recovers. The placement
//! determines the sources and targets.
//!
//! Invariant: "released" is reported only after a pass that began when this node took no more writes of what it gives away, and
//! that ended on the disks of its heirs.

use super::difference::Mode;
use super::exchange::Job;
use super::schedule::ShardShare;
use crate::bucket::BucketTable;
use crate::limits::TRANSFER_RETRY_MS;
use crate::names::{BucketName, Millis, NodeId};
use crate::ring::change::ChangeId;
use crate::ring::duties::Duty;
use crate::ring::partition::PartitionId;
use crate::ring::placement::Placement;
use crate::ring::refill::Holding;
use crate::ring::replicas::Replicas;
use std::collections::{BTreeMap, BTreeSet, VecDeque};

/// How far this node is with a partition.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum TransferStage {
    /// The node copies the existing data while requests continue.
    Copying,
    /// The node has finished the first pass and waits for the other nodes.
    Copied,
    /// The node copies the rest and refuses writes to the data that it hands off.
    Releasing,
    /// All the node's data has reached the new owners.
    Released,
    /// No misplaced replica is left here. Reported only by a node of an overruled change.
    Drained,
}

/// The transfer of one partition, for operators.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Transfer {
    pub partition: PartitionId,
    pub stage: TransferStage,
    /// Keys that changed the receiving replica.
    pub keys_moved: u64,
    /// Comparisons that ended well in this stage, and those that are left.
    pub done: usize,
    pub left: usize,
    pub failures: u64,
    pub last_failure: String,
    jobs: VecDeque<Job>,
    running: usize,
    retry_at: Millis,
}

/// The transfers of one shard.
#[derive(Debug, Default)]
pub struct Transfers {
    change: Option<ChangeId>,
    is_paused: bool,
    keys_moved: u64,
    moving: BTreeMap<PartitionId, Transfer>,
    /// Stages that an earlier process reached. This one reports them too, because another row of that process may replace theirs.
    inherited: Vec<(PartitionId, TransferStage)>,
    /// Partitions that are released as soon as their votes are over.
    closing: BTreeSet<PartitionId>,
}

/// What the machine knows of the cluster.
#[derive(Clone, Copy)]
pub struct TransferView<'a> {
    pub me: &'a NodeId,
    pub placement: &'a Placement,
    /// The numbers of copies that buckets keep.
    pub counts: &'a BTreeSet<Replicas>,
    pub share: ShardShare,
}

impl TransferView<'_> {
    /// The exchanges that this node must run for one partition.
    fn jobs(self, partition: PartitionId) -> VecDeque<Job> {
        let mut jobs = VecDeque::new();
        for (n, part) in self
            .counts
            .iter()
            .flat_map(|n| n.parts().map(move |part| (n, part)))
        {
            let mut duties = self.placement.duties(partition, part);
            let (mode, peers) = match duties.remove(self.me) {
                Some(Duty::Give(peers)) => (Mode::Give, peers),
                Some(Duty::Take(peers)) => (Mode::Take, peers),
                None => continue,
            };
            let peers = peers.into_iter().filter(|peer| peer != self.me);
            jobs.extend(peers.map(|peer| Job {
                partition,
                n: *n,
                peer,
                mode,
            }));
        }
        jobs
    }

    /// Whether this node gives away what buckets of `n` copies have in a partition.
    fn gives(self, partition: PartitionId, n: Replicas) -> bool {
        let gives = |part| {
            matches!(
                self.placement.duties(partition, part).get(self.me),
                Some(Duty::Give(_))
            )
        };
        n.parts().any(gives) && !self.placement.goal(partition, n).contains(self.me)
    }
}

impl Transfers {
    /// Updates the transfers for a new placement. True: earlier exchanges are obsolete.
    ///
    /// `is_voting`: this node has accepted a proposal in a partition, and does not know its outcome. No transfer carries that.
    pub fn on_placement(
        &mut self,
        view: TransferView<'_>,
        is_voting: impl Fn(PartitionId) -> bool,
    ) -> bool {
        self.closing.clear();
        let (me, placement) = (view.me, view.placement);
        let is_other = self.change != Some(placement.change());
        if is_other {
            self.moving.clear();
            self.inherited.clear();
            self.change = Some(placement.change());
        }
        self.moving
            .retain(|partition, _| !placement.is_switched(*partition));
        for partition in placement.unsettled() {
            if !view.share.holds(partition) || !placement.movers(partition).contains(me) {
                continue;
            }
            let known = match (
                placement.has_released(me, partition),
                placement.has_copied(me, partition),
            ) {
                (true, _) => TransferStage::Released,
                (false, true) => TransferStage::Copied,
                (false, false) => TransferStage::Copying,
            };
            if !self.moving.contains_key(&partition) {
                let stages = [TransferStage::Copied, TransferStage::Released].into_iter();
                self.inherited.extend(
                    stages
                        .filter(|stage| *stage <= known)
                        .map(|stage| (partition, stage)),
                );
            }
            let transfer = self.moving.entry(partition).or_insert_with(|| Transfer {
                partition,
                stage: known,
                keys_moved: 0,
                done: 0,
                left: 0,
                failures: 0,
                last_failure: String::new(),
                jobs: view.jobs(partition),
                running: 0,
                retry_at: Millis(0),
            });
            // Releasing freezes the partition, which would stop its refill.
            let is_whole = view.counts.iter().all(|n| {
                !placement.keeps(partition, *n, me)
                    || placement.holding(partition, *n, me) == Holding::Whole
            });
            if !is_whole && transfer.stage == TransferStage::Releasing {
                transfer.stage = TransferStage::Copied;
            }
            if is_whole && transfer.stage == TransferStage::Copied && placement.is_copied(partition)
            {
                if is_voting(partition) && view.counts.iter().any(|n| view.gives(partition, *n)) {
                    self.closing.insert(partition);
                } else {
                    transfer.enter(TransferStage::Releasing, view.jobs(partition));
                }
            }
        }
        is_other
    }

    /// Buckets keep other numbers of copies now: what was compared in this stage may lack their records.
    pub fn recount(&mut self, view: TransferView<'_>) {
        let moving = self.moving.values_mut();
        for transfer in moving.filter(|transfer| transfer.is_moving()) {
            transfer.enter(transfer.stage, view.jobs(transfer.partition));
            transfer.running = 0;
        }
    }

    pub fn closing(&self) -> &BTreeSet<PartitionId> {
        &self.closing
    }

    /// Pauses or resumes all transfers.
    pub fn pause(&mut self, is_paused: bool) {
        self.is_paused = is_paused;
    }

    pub fn is_paused(&self) -> bool {
        self.is_paused
    }

    /// The next exchange that may begin.
    pub fn next(&mut self, now: Millis) -> Option<Job> {
        if self.is_paused {
            return None;
        }
        let ready = self.moving.values_mut();
        let mut ready = ready.filter(|transfer| transfer.is_moving() && transfer.retry_at <= now);
        ready.find_map(|transfer| {
            let job = transfer.jobs.pop_front()?;
            transfer.running += 1;
            Some(job)
        })
    }

    /// An exchange of `next` ended.
    pub fn on_end(&mut self, job: Job, now: Millis, outcome: Result<(), String>) {
        let Some(transfer) = self.moving.get_mut(&job.partition) else {
            return;
        };
        transfer.running = transfer.running.saturating_sub(1);
        match outcome {
            Ok(()) => transfer.done += 1,
            Err(reason) => {
                transfer.failures += 1;
                transfer.last_failure = reason;
                transfer.retry_at = now.after(TRANSFER_RETRY_MS);
                transfer.jobs.push_back(job);
            }
        }
    }

    /// An exchange of `next` was interrupted by the operator: it resumes first.
    pub fn on_cancelled(&mut self, job: Job) {
        if let Some(transfer) = self.moving.get_mut(&job.partition) {
            transfer.running = transfer.running.saturating_sub(1);
            transfer.jobs.push_front(job);
        }
    }

    /// Keys that changed the receiving replica, since the process started.
    pub fn keys_moved(&self) -> u64 {
        self.keys_moved
    }

    pub fn on_moved(&mut self, partition: PartitionId, keys: u64) {
        self.keys_moved += keys;
        if let Some(transfer) = self.moving.get_mut(&partition) {
            transfer.keys_moved += keys;
        }
    }

    /// The partitions whose stage is over, with the stage that they reached. Each is returned once.
    pub fn take_reached(&mut self) -> Vec<(PartitionId, TransferStage)> {
        if self.is_paused {
            return Vec::new();
        }
        let moving = self.moving.values_mut();
        let over = moving.filter(|t| t.is_moving() && t.jobs.is_empty() && t.running == 0);
        let reached = over.map(|transfer| {
            transfer.stage = match transfer.stage {
                TransferStage::Copying => TransferStage::Copied,
                _ => TransferStage::Released,
            };
            (transfer.partition, transfer.stage)
        });
        self.inherited.drain(..).chain(reached).collect()
    }

    /// The buckets of which this node takes no writes any more, by partition.
    pub fn frozen(
        &self,
        view: TransferView<'_>,
        buckets: &BucketTable,
    ) -> BTreeMap<PartitionId, BTreeSet<BucketName>> {
        let mut frozen = BTreeMap::new();
        let stopped = self.moving.values();
        for transfer in stopped.filter(|transfer| transfer.stage >= TransferStage::Releasing) {
            let partition = transfer.partition;
            let given = view.counts.iter().copied();
            let given: BTreeSet<Replicas> = given.filter(|n| view.gives(partition, *n)).collect();
            let names = buckets
                .iter()
                .filter(|(_, p)| given.contains(&p.replicas()));
            let names: BTreeSet<BucketName> = names.map(|(name, _)| name.clone()).collect();
            if !names.is_empty() {
                frozen.insert(partition, names);
            }
        }
        frozen
    }

    /// When something that failed is tried again.
    pub fn wakes_at(&self) -> Option<Millis> {
        if self.is_paused {
            return None;
        }
        let waiting = self.moving.values();
        let waiting = waiting.filter(|t| t.is_moving() && !t.jobs.is_empty());
        waiting.map(|transfer| transfer.retry_at).min()
    }

    /// Every partition that this node has to move, for operators.
    pub fn status(&self) -> Vec<Transfer> {
        let told = self.moving.values().map(|transfer| Transfer {
            left: transfer.jobs.len() + transfer.running,
            ..transfer.clone()
        });
        told.collect()
    }
}

impl Transfer {
    fn is_moving(&self) -> bool {
        matches!(
            self.stage,
            TransferStage::Copying | TransferStage::Releasing
        )
    }

    fn enter(&mut self, stage: TransferStage, jobs: VecDeque<Job>) {
        self.stage = stage;
        self.jobs = jobs;
        self.done = 0;
        self.retry_at = Millis(0);
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::ring::change::{ChangeProgress, RingChange};
    use crate::ring::member::Member;
    use crate::ring::partition::Partitions;

    #[test]
    fn stage_of_an_earlier_process_is_reported_again() {
        let [me, heir] = ["a", "b"].map(|name| NodeId::new(name).expect("a good name"));
        let partitions = Partitions::new(1).expect("in bounds");
        let mut change =
            RingChange::first(partitions, vec![Member::new(me.clone())]).expect("a ring");
        change.members = vec![Member::new(heir)];
        let mut progress = ChangeProgress::none(change.id(), partitions);
        progress.copied.insert(PartitionId(0));
        let placement = Placement::new(&change, [(me.clone(), progress)].into()).expect("a ring");
        let mut transfers = Transfers::default();
        transfers.on_placement(
            TransferView {
                me: &me,
                placement: &placement,
                counts: &[Replicas::spread(1)].into(),
                share: ShardShare::ALL,
            },
            |_| false,
        );
        assert_eq!(
            transfers.take_reached(),
            [(PartitionId(0), TransferStage::Copied)]
        );
        assert_eq!(transfers.take_reached(), []);
    }
}
