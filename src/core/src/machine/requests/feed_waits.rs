//! The owners and settings on which waiting consumers rely. The consumers themselves wait in the shell.
//!
//! Silence is normal while they wait, so the owners are pinged. Otherwise a node that is cut off would keep its consumers.
//!
//! Invariant: it holds one entry for each partition of a bucket, however many consumers wait.

use crate::bucket::Properties;
use crate::coordinator::feed::FeedRequest;
use crate::coordinator::feed::wake::FeedWake;
use crate::coordinator::scope::ReplicaScope;
use crate::limits::feeds::FEED_WAIT_MS_MAX;
use crate::limits::silences::FEED_CHECK_MS;
use crate::machine::context::ShardContext;
use crate::machine::context::view::ShardView;
use crate::machine::effect::Effect;
use crate::names::{BucketName, Millis, NodeId};
use crate::ring::partition::PartitionId;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

#[derive(Debug, Default)]
pub struct FeedWaits {
    buckets: BTreeMap<BucketName, BucketWaits>,
    /// The owners that a page did not wait for, and whose changes its consumer may therefore lack.
    left_out: BTreeSet<NodeId>,
    checks: Option<OwnerChecks>,
}

#[derive(Debug)]
struct OwnerChecks {
    owners: BTreeSet<NodeId>,
    next_at: Millis,
    /// By then, every consumer has stopped waiting.
    until: Millis,
}

#[derive(Debug)]
struct BucketWaits {
    properties: Properties,
    scopes: BTreeMap<PartitionId, Arc<ReplicaScope>>,
}

impl FeedWaits {
    pub fn add(
        &mut self,
        cx: &ShardContext,
        request: &FeedRequest,
        properties: &Properties,
        scopes: &[Arc<ReplicaScope>],
    ) {
        let waits = self
            .buckets
            .entry(request.bucket.clone())
            .or_insert_with(|| BucketWaits {
                properties: properties.clone(),
                scopes: BTreeMap::new(),
            });
        let partitions = request.cursor.partitions().map(PartitionId);
        waits.scopes.extend(partitions.zip(scopes.iter().cloned()));
        if cx.view.settings().sign_of_life_ms == 0 {
            return;
        }
        let now = cx.now.monotonic;
        let checks = self.checks.get_or_insert_with(|| OwnerChecks {
            owners: BTreeSet::new(),
            next_at: now.after(FEED_CHECK_MS),
            until: now,
        });
        checks.until = now.after(FEED_WAIT_MS_MAX);
        for owner in scopes.iter().flat_map(|scope| scope.primaries()) {
            if !checks.owners.contains(owner) {
                checks.owners.insert(owner.clone());
            }
        }
    }

    /// When `check_owners` has something to do.
    pub fn checks_at(&self) -> Option<Millis> {
        Some(self.checks.as_ref()?.next_at)
    }

    /// Pings the quiet owners, and wakes the consumers of those that seem lost. Returns whether there are any.
    pub fn check_owners(&mut self, cx: &mut ShardContext) -> bool {
        let now = cx.now.monotonic;
        self.checks.take_if(|checks| checks.until <= now);
        let Some(checks) = self.checks.as_mut().filter(|it| it.next_at <= now) else {
            return false;
        };
        checks.next_at = now.after(FEED_CHECK_MS);
        let mut lost = Vec::new();
        for owner in &checks.owners {
            if is_lost(cx, owner) {
                lost.push(owner.clone());
            } else if !cx.peers.silences.has_answered(owner, FEED_CHECK_MS, now) {
                cx.probe(owner);
            }
        }
        lost.iter().for_each(|owner| self.on_link(cx, owner));
        !lost.is_empty()
    }

    pub fn on_left_out(&mut self, owners: Vec<NodeId>) {
        self.left_out.extend(owners);
    }

    pub fn on_sign_of_life(&mut self, cx: &mut ShardContext, peer: &NodeId) {
        if self.left_out.remove(peer) {
            self.on_link(cx, peer);
        }
    }

    /// A notice from this peer may have been lost, or it has missed a registration.
    pub fn on_link(&mut self, cx: &mut ShardContext, peer: &NodeId) {
        self.wake(cx, |_, _, _, scope| scope.primaries().any(|it| it == peer));
    }

    pub fn on_view(&mut self, cx: &mut ShardContext) {
        let is_member = |node: &NodeId| cx.view.placement().nodes().contains(node);
        self.left_out.retain(is_member);
        if let Some(checks) = &mut self.checks {
            checks.owners.retain(is_member);
        }
        self.wake(cx, |view, (bucket, properties), partition, before| {
            view.buckets().get(bucket) != Some(properties)
                || view
                    .scope(partition, properties, properties.zoning.quorum)
                    .primaries()
                    .ne(before.primaries())
        });
    }

    fn wake(
        &mut self,
        cx: &mut ShardContext,
        is_due: impl Fn(&ShardView, (&BucketName, &Properties), PartitionId, &ReplicaScope) -> bool,
    ) {
        self.buckets.retain(|bucket, waits| {
            let due = waits.scopes.extract_if(.., |partition, scope| {
                is_due(&cx.view, (bucket, &waits.properties), *partition, scope)
            });
            let partitions: BTreeSet<_> = due.map(|(partition, _)| partition).collect();
            if !partitions.is_empty() {
                let wake = FeedWake::Disturbed(bucket.clone(), partitions);
                cx.outbox.push(Effect::WakeFeeds(wake));
            }
            !waits.scopes.is_empty()
        });
    }
}

/// Whether a consumer should wait no longer for an owner that does not count as down yet. Trying another node costs it little.
pub fn is_lost(cx: &ShardContext, owner: &NodeId) -> bool {
    let settings = cx.view.settings();
    let suspected_ms = cx.peers.detector.suspected_ms(owner, cx.now.monotonic);
    settings.sign_of_life_ms > 0 && suspected_ms.is_some_and(|ms| ms >= settings.suspect_ms / 4)
}
