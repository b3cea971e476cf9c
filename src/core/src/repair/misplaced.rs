//! Hands off misplaced replicas, which this node holds but does not own, to their owners and then drops them (Dynamo 4.9).
//!
//! One partition at a time, after each start, each change of the owners and each late write. A partition whose owners are
//! changing is left to its transfer.
//!
//! Invariant: a copy is dropped only after all owners have said that what this node had is on their disks, and if
//! nothing of its partition has changed since before they were asked, and all nodes name the same owners.

use super::difference::Mode;
use super::exchange::Job;
use super::transfer::TransferView;
use crate::limits::TRANSFER_RETRY_MS;
use crate::names::{Key, Millis};
use crate::ring::partition::PartitionId;
use crate::ring::replicas::Replicas;
use std::collections::VecDeque;

/// The handoff of one partition, for one number of copies.
#[derive(Debug)]
struct Sweep {
    partition: PartitionId,
    n: Replicas,
    /// The mark of the tree, before any owner was asked.
    mark: Option<u64>,
    /// Records up to here are dropped.
    dropped: Option<Key>,
    jobs: VecDeque<Job>,
    is_running: bool,
}

/// The handoffs of one shard's misplaced replicas.
#[derive(Debug, Default)]
pub struct MisplacedReplicas {
    /// Partitions that are still to be looked at.
    todo: VecDeque<PartitionId>,
    sweep: Option<Sweep>,
    not_before: Millis,
    handed_over: u64,
}

/// What comes next.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum MisplacedStep {
    Wait,
    /// Is anything stored for this partition? Then `examine` it when its trees are there, else `pass`.
    Look(PartitionId),
    /// Give the owner all that this node has.
    Give(Job),
    /// All owners have it: drop the records.
    Drop(Drop),
}

/// The records after `after`, which may be dropped if their tree still has this mark.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Drop {
    pub partition: PartitionId,
    pub n: Replicas,
    pub mark: Option<u64>,
    pub after: Option<Key>,
}

impl MisplacedReplicas {
    /// Checks all partitions again, at the start or after a change of owners.
    pub fn restart(&mut self, view: TransferView<'_>) {
        let partitions = view.placement.partitions().all();
        let partitions = partitions.filter(|partition| view.share.holds(*partition));
        self.todo = partitions.filter(|p| may_be_misplaced(view, *p)).collect();
        self.sweep = None;
    }

    /// A record was written to a partition that this node does not keep, perhaps after the scan had passed it.
    pub fn look_again(&mut self, partition: PartitionId) {
        if !self.todo.contains(&partition) {
            self.todo.push_back(partition);
        }
    }

    pub fn next(&mut self, now: Millis) -> MisplacedStep {
        if now < self.not_before {
            return MisplacedStep::Wait;
        }
        match &mut self.sweep {
            None => match self.todo.front() {
                Some(partition) => MisplacedStep::Look(*partition),
                None => MisplacedStep::Wait,
            },
            Some(sweep) if sweep.is_running => MisplacedStep::Wait,
            Some(sweep) => match sweep.jobs.pop_front() {
                Some(job) => {
                    sweep.is_running = true;
                    MisplacedStep::Give(job)
                }
                None => MisplacedStep::Drop(Drop {
                    partition: sweep.partition,
                    n: sweep.n,
                    mark: sweep.mark,
                    after: sweep.dropped.clone(),
                }),
            },
        }
    }

    /// There is nothing to be done for the partition that `next` named.
    pub fn pass(&mut self) {
        self.todo.pop_front();
    }

    /// Begins with what is stored for `n` copies of a partition.
    pub fn begin(
        &mut self,
        view: TransferView<'_>,
        partition: PartitionId,
        n: Replicas,
        mark: Option<u64>,
    ) {
        let owners = view.placement.primaries(partition, n).into_iter();
        let jobs = owners.map(|peer| Job {
            partition,
            n,
            peer,
            mode: Mode::Give,
        });
        self.sweep = Some(Sweep {
            partition,
            n,
            mark,
            dropped: None,
            jobs: jobs.collect(),
            is_running: false,
        });
    }

    /// An exchange of `next` ended. If an owner did not confirm, nothing is dropped, and all is tried again.
    pub fn on_end(&mut self, now: Millis, is_well: bool) {
        match &mut self.sweep {
            Some(sweep) if is_well => sweep.is_running = false,
            _ => self.give_up(now),
        }
    }

    /// Tries the partition again a little later.
    pub fn give_up(&mut self, now: Millis) {
        self.sweep = None;
        self.not_before = now.after(TRANSFER_RETRY_MS);
    }

    /// The records are gone. The partition is looked at again: another number of copies may be left.
    pub fn on_dropped(&mut self) {
        self.sweep = None;
    }

    /// Records that this many records up to `dropped` were deleted, and the new mark of their tree.
    pub fn on_handed_over(&mut self, records: u64, dropped: Option<Key>, mark: Option<u64>) {
        self.handed_over += records;
        if let Some(sweep) = &mut self.sweep {
            sweep.dropped = dropped;
            sweep.mark = mark;
        }
    }

    /// Whether no misplaced replica is left in the partitions whose owners were settled when they were checked.
    pub fn is_over(&self) -> bool {
        self.todo.is_empty() && self.sweep.is_none()
    }

    /// Records handed off to their owners and dropped since the process started.
    pub fn handed_over(&self) -> u64 {
        self.handed_over
    }

    pub fn wakes_at(&self, now: Millis) -> Option<Millis> {
        let is_running = self.sweep.as_ref().is_some_and(|sweep| sweep.is_running);
        let is_over = self.sweep.is_none() && self.todo.is_empty();
        match is_running || is_over {
            true => None,
            false => Some(self.not_before.max(now)),
        }
    }
}

/// Whether a partition may have misplaced replicas here.
fn may_be_misplaced(view: TransferView<'_>, partition: PartitionId) -> bool {
    view.placement.is_switched(partition)
        && view
            .counts
            .iter()
            .any(|n| is_misplaced(view, partition, *n))
}

/// Whether this node does not keep what is stored for `n` copies of a partition.
pub fn is_misplaced(view: TransferView<'_>, partition: PartitionId, n: Replicas) -> bool {
    view.placement.is_switched(partition) && !view.placement.keeps(partition, n, view.me)
}
