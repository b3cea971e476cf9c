//! Chooses the keys whose siblings are merged in the background: executes the steps of `repair::convergence` (Dynamo 4.4, 6.5).
//!
//! The merge itself is a put.
//!
//! Invariant: only the first reachable primary merges a key, and only if the bucket merges on put, which needs a lawful policy
//! (law 6).

use super::turn::TurnOutcome;
use crate::bucket::binding::Policy;
use crate::bucket::{BucketTable, Properties};
use crate::coordinator::merge::Merge;
use crate::limits::{CONVERGE_ITEMS, WALK_RETRY_MS};
use crate::machine::context::ShardContext;
use crate::machine::context::outbox::Notice;
use crate::names::{Key, Millis};
use crate::repair::admission::WorkKind;
use crate::repair::convergence::Convergence;
use crate::repair::settings::RepairSettings;
use crate::replica::disk::waiter::DiskWaiter;
use crate::ring::partition::PartitionId;
use std::collections::BTreeSet;

/// The keys of a shard that are in conflict.
#[derive(Debug, Default)]
pub struct BackgroundMerges {
    conflicts: Convergence,
    /// When to walk again, because a slice failed.
    retry_at: Option<Millis>,
    /// The partitions in which one did.
    unread: BTreeSet<PartitionId>,
    /// The key that is due, and whose record is being read.
    loading: Option<Key>,
}

impl BackgroundMerges {
    pub fn conflicts(&self) -> &Convergence {
        &self.conflicts
    }

    pub fn on_settings(&mut self, settings: &RepairSettings) {
        self.conflicts.set_quiet_ms(settings.converge_quiet_ms);
    }

    /// The buckets are about to change. The first change starts a scan of all records.
    pub fn on_buckets(&mut self, cx: &ShardContext, buckets: &BucketTable) {
        if !cx.view.knows_buckets() {
            self.conflicts.begin_walk(cx.view.partitions());
        }
        self.conflicts.rearm(cx.now.monotonic, merges_in(buckets));
    }

    /// Whether a walk has read every record, and all conflicts are known.
    pub fn is_complete(&self) -> bool {
        self.retry_at.is_none() && self.conflicts.is_complete()
    }

    pub fn restore(&mut self, cx: &ShardContext, keys: Vec<Key>) {
        self.conflicts
            .restore(cx.now.monotonic, keys, merges_in(cx.view.buckets()));
    }

    /// Whether all conflicts of one partition are known.
    pub fn is_complete_for(&self, partition: PartitionId) -> bool {
        !self.unread.contains(&partition) && self.conflicts.is_complete_for(partition)
    }

    pub fn restore_partition(
        &mut self,
        cx: &ShardContext,
        partition: PartitionId,
        keys: &BTreeSet<Key>,
    ) {
        self.conflicts.restore_partition(
            cx.now.monotonic,
            partition,
            keys,
            merges_in(cx.view.buckets()),
        );
    }

    pub fn walk_again(&mut self, partition: PartitionId) {
        self.conflicts.walk_again(partition);
    }

    pub fn on_notice(&mut self, cx: &ShardContext, notice: Notice) {
        let now = cx.now.monotonic;
        match notice {
            Notice::RecordChanged { key, values } => {
                self.conflicts
                    .note(now, &key, values, merges_in(cx.view.buckets()))
            }
            Notice::Merged => self.conflicts.on_merged(),
            Notice::MergeFailed(key) => self.conflicts.on_failed(now, &key),
            Notice::HintStored(_) | Notice::Misplaced(_) => {}
        }
    }

    pub fn next_deadline(&self) -> Option<Millis> {
        let walk = self.conflicts.wants_walk().then_some(Millis(0));
        walk.or_else(|| self.conflicts.wakes_at().filter(|_| self.loading.is_none()))
    }

    /// Scans one slice for conflicts. `Idle` means that the scan is over, or waits for room or for the disk.
    pub fn scan(&mut self, cx: &mut ShardContext) -> TurnOutcome {
        if self.conflicts.place().is_none()
            && self
                .retry_at
                .take_if(|at| *at <= cx.now.monotonic)
                .is_some()
        {
            for partition in std::mem::take(&mut self.unread) {
                self.conflicts.walk_again(partition);
            }
        }
        if self.conflicts.wants_walk() {
            self.conflicts.continue_walk(cx.view.partitions());
        }
        if let Some((partition, after)) = self.conflicts.place() {
            if !cx.permit_reading(WorkKind::Merges, &DiskWaiter::Conflicts) {
                return TurnOutcome::Throttled;
            }
            if !cx.is_loaded(&DiskWaiter::Conflicts, || {
                cx.store.probe_conflicts(partition, after.as_ref())
            }) {
                return TurnOutcome::Idle;
            }
            // After a failure, gets still resolve the partition's conflicts, but its dead keys may be missing from the index.
            let found = cx.store.conflicts(partition, after.as_ref());
            if found.is_err() {
                self.unread.insert(partition);
                self.retry_at = Some(cx.now.monotonic.after(WALK_RETRY_MS));
            }
            self.conflicts.on_walked(
                cx.now.monotonic,
                found.unwrap_or_default(),
                merges_in(cx.view.buckets()),
            );
        }
        self.conflicts
            .place()
            .map_or(TurnOutcome::Idle, |_| TurnOutcome::Progressed)
    }

    /// The next key that this node has to merge now, if the background rate allows one.
    pub fn next_key(&mut self, cx: &mut ShardContext) -> Option<Key> {
        let now = cx.now.monotonic;
        while let Some(key) = self.loading.take().or_else(|| self.next_due(cx)) {
            if !cx.is_loaded(&DiskWaiter::Merge, || {
                cx.store.probe_record(cx.view.partition_of(&key), &key)
            }) {
                self.loading = Some(key);
                break;
            }
            let Some(properties) = cx.view.properties(&key).filter(|known| merges(known)) else {
                self.conflicts.park(&key);
                continue;
            };
            let partition = cx.view.partition_of(&key);
            let list = cx.view.preference_list(partition, properties.replicas());
            let first = cx.first_fit(&list.primaries);
            let record = cx.store.record(partition, &key);
            match record
                .map(|record| Merge::within(&record.object, &properties.policy, cx.now.wall_ms))
            {
                Ok(None) => self.conflicts.drop(&key),
                Ok(Some(_)) if first == Some(cx.view.me()) => return Some(key),
                _ => self.conflicts.leave(now, &key),
            }
        }
        None
    }

    fn next_due(&mut self, cx: &mut ShardContext) -> Option<Key> {
        let now = cx.now.monotonic;
        self.conflicts.wakes_at().filter(|at| *at <= now)?;
        if cx.in_flight.is_full() || !cx.rate.permit_heavy(now, WorkKind::Merges, CONVERGE_ITEMS) {
            self.conflicts
                .hold(cx.rate.next_permit_at(now).max(now.after(1)));
            return None;
        }
        self.conflicts.next(now)
    }
}

fn merges_in(buckets: &BucketTable) -> impl Fn(&Key) -> bool {
    |key| buckets.get(key.bucket()).is_some_and(merges)
}

fn merges(properties: &Properties) -> bool {
    properties.merge_on_put
        && properties.policy != Policy::Siblings
        && properties.paused().is_none()
}
