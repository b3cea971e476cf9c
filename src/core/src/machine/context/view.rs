//! What a shard knows of the cluster: snapshots of the placement and the buckets, and what is derived from them.
//!
//! Knows nothing of which nodes can be reached.
//!
//! Invariant: a preference list is computed at most once for each placement, partition and N.

use crate::bucket::zones::QuorumScope;
use crate::bucket::{BucketTable, Properties};
use crate::coordinator::scope::{ReplicaScope, ScopeKind};
use crate::names::{BucketName, Key, NodeId};
use crate::repair::settings::RepairSettings;
use crate::repair::transfer::TransferView;
use crate::ring::partition::PartitionId;
use crate::ring::placement::{Placement, PreferenceList};
use crate::ring::refill::Holding;
use crate::ring::replicas::Replicas;
use std::cell::RefCell;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

/// The cluster as one shard sees it.
#[derive(Debug)]
pub struct ShardView {
    me: NodeId,
    settings: RepairSettings,
    placement: Arc<Placement>,
    /// Filled on demand: while members change, a placement is replaced before most of its lists are needed.
    preference_lists: RefCell<BTreeMap<(PartitionId, Replicas), Arc<PreferenceList>>>,
    scopes: RefCell<BTreeMap<(PartitionId, ScopeKind), Arc<ReplicaScope>>>,
    buckets: Arc<BucketTable>,
    /// The values of N among the buckets.
    replica_counts: BTreeSet<Replicas>,
    knows_buckets: bool,
}

impl ShardView {
    pub fn new(me: NodeId, placement: Arc<Placement>) -> Self {
        Self {
            me,
            settings: RepairSettings::default(),
            placement,
            preference_lists: RefCell::default(),
            scopes: RefCell::default(),
            buckets: Arc::default(),
            replica_counts: BTreeSet::new(),
            knows_buckets: false,
        }
    }

    pub fn set_settings(&mut self, settings: RepairSettings) {
        self.settings = settings;
    }

    pub fn set_placement(&mut self, placement: Arc<Placement>) {
        self.placement = placement;
        self.preference_lists.get_mut().clear();
        self.scopes.get_mut().clear();
    }

    /// Returns whether the N of a bucket changed, or the set of N in use.
    pub fn set_buckets(&mut self, buckets: Arc<BucketTable>) -> bool {
        let counts: BTreeSet<Replicas> = buckets
            .values()
            .map(|properties| properties.replicas())
            .collect();
        let has_changed = counts != self.replica_counts
            || buckets.iter().any(|(name, new)| {
                self.buckets
                    .get(name)
                    .is_some_and(|old| old.replicas() != new.replicas())
            });
        self.buckets = buckets;
        self.scopes.get_mut().clear();
        self.replica_counts = counts;
        self.knows_buckets = true;
        has_changed
    }

    pub fn me(&self) -> &NodeId {
        &self.me
    }

    pub fn settings(&self) -> &RepairSettings {
        &self.settings
    }

    pub fn placement(&self) -> &Placement {
        &self.placement
    }

    pub fn buckets(&self) -> &BucketTable {
        &self.buckets
    }

    pub fn shared_buckets(&self) -> Arc<BucketTable> {
        Arc::clone(&self.buckets)
    }

    /// Whether the shard has been told its buckets. Until then it cannot know that a partition was moved completely.
    pub fn knows_buckets(&self) -> bool {
        self.knows_buckets
    }

    pub fn for_transfers(&self) -> TransferView<'_> {
        TransferView {
            me: &self.me,
            placement: &self.placement,
            counts: &self.replica_counts,
            share: self.settings.share,
        }
    }

    /// The partitions that this shard serves.
    pub fn partitions(&self) -> impl Iterator<Item = PartitionId> {
        let all = self.placement.partitions().all();
        all.filter(|partition| self.settings.share.holds(*partition))
    }

    pub fn partition_of(&self, key: &Key) -> PartitionId {
        self.placement.partition_of(key)
    }

    pub fn preference_list(&self, partition: PartitionId, n: Replicas) -> Arc<PreferenceList> {
        let mut lists = self.preference_lists.borrow_mut();
        let compute = || Arc::new(self.placement.preference_list(partition, n));
        Arc::clone(lists.entry((partition, n)).or_insert_with(compute))
    }

    /// The nodes of a partition that this node's requests of a bucket wait for.
    pub fn scope(
        &self,
        partition: PartitionId,
        properties: &Properties,
        scope: QuorumScope,
    ) -> Arc<ReplicaScope> {
        let kind = ScopeKind::new(properties, scope);
        let compute = || {
            let whole = self.preference_list(partition, kind.all);
            Arc::new(ReplicaScope::new(
                &self.placement,
                partition,
                &self.me,
                kind,
                whole,
            ))
        };
        Arc::clone(
            self.scopes
                .borrow_mut()
                .entry((partition, kind))
                .or_insert_with(compute),
        )
    }

    /// Whether a node is in another zone than this one.
    pub fn is_remote(&self, partition: PartitionId, node: &NodeId) -> bool {
        self.placement.zone_in(partition, node) != self.placement.zone_in(partition, &self.me)
    }

    /// Whether a write of a key to this node stands for its whole zone.
    pub fn is_relay(&self, key: &Key, node: &NodeId) -> bool {
        self.n_of(key).is_some_and(|n| n.per_zone > 0)
            && self.is_remote(self.partition_of(key), node)
    }

    pub fn is_primary(&self, partition: PartitionId, n: Replicas) -> bool {
        self.preference_list(partition, n)
            .primaries
            .contains(&self.me)
    }

    /// What this node tells a peer that compares a partition with it. One that does not know itself to be an owner may have
    /// dropped the partition, or have lost its disk.
    pub fn holding(&self, partition: PartitionId, n: Replicas) -> Holding {
        if self.replica_counts.contains(&n) && self.placement.is_owner(partition, n, &self.me) {
            self.placement.holding(partition, n, &self.me)
        } else {
            Holding::Emptied
        }
    }

    /// The stored name of a bucket, which clients do not know. An unknown name stays as it is.
    pub fn current_bucket(&self, bucket: &BucketName) -> BucketName {
        let known = bucket.find_in(&self.buckets);
        // The table's own name, so that all keys of a bucket share one allocation.
        known.map_or(bucket, |(name, _)| name).clone()
    }

    /// The key under the stored name of its bucket.
    ///
    /// The shell chooses the shard by its own table of buckets, which may be a moment ahead or behind. If this shard's table
    /// places the key at another shard, the bucket counts as unknown: two shards must never write one record.
    pub fn current_key(&self, key: Key) -> Key {
        let bucket = self.current_bucket(key.bucket());
        let key = key.within(bucket);
        if self.holds(self.partition_of(&key)) {
            return key;
        }
        let unknown = key.bucket().of(u64::MAX); // No catalog reaches this generation.
        key.within(unknown)
    }

    /// Whether this shard serves a partition.
    pub fn holds(&self, partition: PartitionId) -> bool {
        self.settings.share.holds(partition)
    }

    pub fn properties(&self, key: &Key) -> Option<&Properties> {
        self.buckets.get(key.bucket())
    }

    /// The N of a key's bucket, if the bucket is known.
    pub fn n_of(&self, key: &Key) -> Option<Replicas> {
        self.properties(key).map(|properties| properties.replicas())
    }

    /// Whether this node has to keep a bucket's keys in a partition. It keeps those of a bucket that it does not know yet.
    pub fn keeps(&self, partition: PartitionId, bucket: &BucketName) -> bool {
        match self.buckets.get(bucket) {
            Some(known) => self.placement.keeps(partition, known.replicas(), &self.me),
            None => self.takes_part(),
        }
    }

    /// Whether this node is in the ring. One that is not keeps nothing, even if it has never heard of the bucket.
    pub fn takes_part(&self) -> bool {
        self.placement.nodes().contains(&self.me)
    }

    pub fn has_departed(&self) -> bool {
        self.placement.has_departed(&self.me)
    }

    /// Whether this node has left the cluster. A member with an earlier view may still ask it as a fallback, and it must refuse:
    /// once it has been found empty, it delivers no hint any more (law 1).
    pub fn has_left(&self) -> bool {
        self.placement.is_draining(&self.me) || self.has_departed()
    }
}
