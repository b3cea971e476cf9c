//! Copies data to this node after N, R or W of a bucket changed, and reports the progress (Dynamo 4.7; `docs/design.md#changing-n-r-or-w`).
//!
//! First the node reports that it uses the new settings, once nothing that it coordinated under earlier ones is in flight. When
//! all nodes have reported that, all earlier acknowledged writes are on disks that can be queried, and this node fetches what it
//! lacks from each other replica. Restarts if the owners change meanwhile.
//!
//! Invariant: "complete" is reported only after a pass over all replicas that began when every node had adopted the settings.

use super::difference::Mode;
use super::exchange::Job;
use super::transfer::TransferView;
use crate::bucket::BucketTable;
use crate::bucket::transition::TransitionReport;
use crate::limits::TRANSFER_RETRY_MS;
use crate::names::{BucketName, Millis};
use crate::ring::change::ChangeId;
use crate::ring::replicas::Replicas;
use std::collections::{BTreeMap, BTreeSet, VecDeque};

/// A transition that is not over.
#[derive(Debug)]
struct Open {
    bucket: BucketName,
    replicas: Replicas,
    /// The request ids that had been drawn when it was first seen.
    request_ids: u64,
    reported: Option<TransitionReport>,
    is_adopted_by_all: bool,
}

/// One comparison with every other replica.
#[derive(Debug)]
struct Pass {
    change: ChangeId,
    precedence: u64,
    transitions: BTreeSet<u64>,
    jobs: VecDeque<Job>,
    running: usize,
    retry_at: Millis,
}

/// The transitions of one shard.
#[derive(Debug, Default)]
pub struct Backfill {
    open: BTreeMap<u64, Open>,
    pass: Option<Pass>,
    is_paused: bool,
}

/// A shard's report on a transition.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Reported {
    pub bucket: BucketName,
    pub transition: u64,
    pub report: TransitionReport,
}

impl Backfill {
    /// Updates the open transitions, given the number of request ids issued. True: the owners changed, so running work is
    /// obsolete.
    pub fn look(
        &mut self,
        view: TransferView<'_>,
        buckets: &BucketTable,
        request_ids: u64,
    ) -> bool {
        let mut known = std::mem::take(&mut self.open);
        let nodes = view.placement.nodes();
        for (bucket, properties) in buckets {
            let Some(open) = properties.open_transition() else {
                continue;
            };
            let before = known.remove(&open.id);
            // An earlier process's reports do not count: its copies may have gone with its disk, and a member's row may replace
            // the one that carries them.
            let reported = before.as_ref().and_then(|before| before.reported);
            self.open.insert(
                open.id,
                Open {
                    bucket: bucket.clone(),
                    replicas: properties.replicas(),
                    request_ids: before.map_or(request_ids, |before| before.request_ids),
                    reported,
                    is_adopted_by_all: open.is_adopted_by(nodes),
                },
            );
        }
        let is_stale = |pass: &Pass| {
            let placement = view.placement;
            pass.change != placement.change() || !placement.is_settled()
        };
        let is_stale = self.pass.as_ref().is_some_and(is_stale);
        if is_stale {
            self.pass = None;
        }
        is_stale
    }

    pub fn pause(&mut self, is_paused: bool) {
        self.is_paused = is_paused;
    }

    /// Whether it waits for puts that were begun by earlier settings.
    pub fn is_adopting(&self) -> bool {
        self.open.values().any(|open| open.reported.is_none())
    }

    /// The transitions that this shard has adopted; `oldest` is the first request id of a write that is in progress. Each is
    /// returned once.
    pub fn take_adopted(&mut self, oldest: Option<u64>) -> Vec<Reported> {
        let mut adopted = Vec::new();
        for (transition, open) in &mut self.open {
            let is_over = oldest.is_none_or(|oldest| oldest > open.request_ids);
            if open.reported.is_none() && is_over {
                open.reported = Some(TransitionReport::Adopted);
                adopted.push(Reported {
                    bucket: open.bucket.clone(),
                    transition: *transition,
                    report: TransitionReport::Adopted,
                });
            }
        }
        adopted
    }

    /// Begins a pass if there is something to copy and the placement is settled.
    pub fn begin(&mut self, view: TransferView<'_>) {
        if self.open.is_empty() || self.pass.is_some() || !view.placement.is_settled() {
            return;
        }
        let precedence = view.placement.precedence();
        let complete = Some(TransitionReport::Complete(precedence));
        let ready = self.open.iter();
        let ready = ready.filter(|(_, open)| open.is_adopted_by_all && open.reported < complete);
        let ready: BTreeMap<u64, Replicas> = ready.map(|(id, open)| (*id, open.replicas)).collect();
        if ready.is_empty() {
            return;
        }
        let counts: BTreeSet<Replicas> = ready.values().copied().collect();
        self.pass = Some(Pass {
            change: view.placement.change(),
            precedence,
            transitions: ready.into_keys().collect(),
            jobs: jobs(view, &counts),
            running: 0,
            retry_at: Millis(0),
        });
    }

    /// The next exchange that may begin.
    pub fn next(&mut self, now: Millis) -> Option<Job> {
        let pass = self.pass.as_mut().filter(|_| !self.is_paused)?;
        if pass.retry_at > now {
            return None;
        }
        let job = pass.jobs.pop_front()?;
        pass.running += 1;
        Some(job)
    }

    /// An exchange of `next` ended, or was broken off.
    pub fn on_end(&mut self, job: Job, now: Millis, is_well: bool) {
        if let Some(pass) = &mut self.pass {
            pass.running = pass.running.saturating_sub(1);
            if !is_well {
                pass.retry_at = now.after(TRANSFER_RETRY_MS);
                pass.jobs.push_back(job);
            }
        }
    }

    /// What is complete with the end of a pass. Each is returned once.
    pub fn take_complete(&mut self) -> Vec<Reported> {
        let is_over = |pass: &mut Pass| pass.jobs.is_empty() && pass.running == 0;
        let Some(pass) = self.pass.take_if(is_over) else {
            return Vec::new();
        };
        let report = TransitionReport::Complete(pass.precedence);
        let mut complete = Vec::new();
        for transition in pass.transitions {
            if let Some(open) = self.open.get_mut(&transition) {
                open.reported = Some(report);
                complete.push(Reported {
                    bucket: open.bucket.clone(),
                    transition,
                    report,
                });
            }
        }
        complete
    }

    /// When something that failed is tried again.
    pub fn wakes_at(&self) -> Option<Millis> {
        let pass = self.pass.as_ref().filter(|_| !self.is_paused)?;
        (!pass.jobs.is_empty()).then_some(pass.retry_at)
    }
}

/// This node takes all that the other replicas have.
fn jobs(view: TransferView<'_>, counts: &BTreeSet<Replicas>) -> VecDeque<Job> {
    let mut jobs = VecDeque::new();
    let partitions = view.placement.partitions().all();
    for partition in partitions.filter(|partition| view.share.holds(*partition)) {
        for n in counts {
            let primaries = view.placement.primaries(partition, *n);
            if !primaries.contains(view.me) {
                continue;
            }
            let peers = primaries.into_iter().filter(|peer| peer != view.me);
            jobs.extend(peers.map(|peer| Job {
                partition,
                n: *n,
                peer,
                mode: Mode::Take,
            }));
        }
    }
    jobs
}
