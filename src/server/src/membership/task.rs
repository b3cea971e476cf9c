//! The membership task: owns the membership node, its stored state, and its messages to other membership nodes.
//!
//! The core decides the cluster's state and when it changes (`core::membership`).
//!
//! Invariant: the shards receive cluster state only after it is on this node's disk.

use super::handle::{
    Agreement, Expected, MembershipError, MembershipHandle, Order, OrderReply, TaskChannels,
    connected,
};
use crate::peers::links::Peers;
use crate::runtime::clock::Clock;
use crate::runtime::failure::NodeFailure;
use crate::runtime::inbox::{Input, ShardProgress};
use crate::runtime::salvage::Salvage;
use crate::runtime::shard_router::ShardRouter;
use crate::runtime::store::Store;
use anyhow::Context as _;
use bytes::Bytes;
use rejoin_core::limits::access::STRANGERS_PER_SECOND_MAX;
use rejoin_core::membership::node::MembershipNode;
use rejoin_core::membership::plan::ChangePlan;
use rejoin_core::membership::snapshot::{
    MembershipEffect, NodeIdentity, PartitionStage, ProposalId,
};
use rejoin_core::metadata::catalog::Catalog;
use rejoin_core::metadata::departure::DiskId;
use rejoin_core::metadata::facts::{MembershipPolicy, PolicyChange};
use rejoin_core::metadata::journal::{CatalogJournal, StoredItem, WHOLE_KEY};
use rejoin_core::metadata::row::{Fact, Subject};
use rejoin_core::names::Digest;
use rejoin_core::repair::backfill::Reported;
use rejoin_core::repair::transfer;
use rejoin_core::replica::storage::{Batch, Storage, StorageError};
use rejoin_security::rate_limit::RateLimit;
use rejoin_system::supervisor::blocking;
use std::collections::BTreeMap;
use std::sync::Arc;
use tokio::sync::{mpsc, watch};

/// The key that stores the id of the data folder.
const DISK_KEY: &[u8] = b"m/disk";

/// The most buckets named in the error for removing a plugin that is in use.
const USES_SHOWN_MAX: usize = 8;

/// The membership node, and all that it needs to act.
pub struct MembershipTask {
    membership_node: MembershipNode,
    clock: Clock,
    store: Store,
    peers: Arc<Peers>,
    shard_router: ShardRouter,
    channels: TaskChannels,
    /// The progress of the shards on a change.
    progressed: mpsc::Receiver<ShardProgress>,
    /// The callers that wait for a proposed change.
    proposers: BTreeMap<ProposalId, OrderReply<Box<ChangePlan>>>,
    /// Limits log lines about rejected messages.
    strangers: RateLimit,
}

/// The next event for the membership node.
enum Next {
    Order(Order),
    Progress(ShardProgress),
    Tick,
    Stop,
}

/// The stored catalog and its journal; `None` if it is missing or corrupt.
pub fn stored_catalog(store: &Store) -> anyhow::Result<Option<(CatalogJournal, Catalog)>> {
    match store.get(WHOLE_KEY) {
        Ok(None) => Ok(None),
        Ok(Some(whole)) => {
            // An unreadable row is skipped: the other nodes will send it.
            let rows = Salvage::read(store.clone(), |store| {
                store.scan(CatalogJournal::range(), usize::MAX)
            });
            let (rows, _) = rows.context("reading the metadata")?;
            let read = CatalogJournal::read(whole, rows);
            Ok(Some(read.context("the stored metadata")?))
        }
        Err(StorageError::Corrupt(why)) => {
            tracing::error!(
                why,
                "the stored metadata is invalid; peers will send theirs"
            );
            Ok(None)
        }
        Err(error) => Err(error).context("reading the metadata"),
    }
}

/// The id of the data folder. A new folder gets an id, synced before anything else is written; one that has a catalog but no
/// id stays without.
pub fn stored_disk(store: &mut Store, has_catalog: bool) -> anyhow::Result<DiskId> {
    let stored = match store.get(DISK_KEY) {
        Err(StorageError::Corrupt(why)) => {
            tracing::error!(why, "the stored name of the data folder is invalid");
            None
        }
        stored => stored.context("reading the name of the data folder")?,
    };
    let name = stored.and_then(|bytes| bytes.as_ref().try_into().ok());
    if let Some(name) = name.map(u64::from_be_bytes) {
        return Ok(DiskId(name));
    }
    if has_catalog {
        return Ok(DiskId::default());
    }
    if matches!(store, Store::Memory(_)) {
        return Ok(DiskId::VOLATILE); // Empty after each start, so no distinct id is needed.
    }
    let disk = DiskId(rand::random::<u64>().max(2));
    let mut batch = Batch::default();
    batch.put(Bytes::from_static(DISK_KEY), disk_bytes(disk));
    let stored = store.apply(batch).and_then(|()| store.sync());
    stored.context("naming the data folder")?;
    Ok(disk)
}

fn disk_bytes(disk: DiskId) -> Bytes {
    Bytes::copy_from_slice(&disk.0.to_be_bytes())
}

impl MembershipTask {
    /// Resumes from the state in the catalog.
    pub fn open(
        identity: NodeIdentity,
        catalog: (CatalogJournal, Catalog),
        clock: Clock,
        store: Store,
        peers: Arc<Peers>,
        shard_router: ShardRouter,
        progressed: mpsc::Receiver<ShardProgress>,
    ) -> (Self, MembershipHandle) {
        let membership_node =
            MembershipNode::with_journal(identity, catalog, rand::random(), clock.now());
        let (membership, channels) =
            connected(Arc::clone(membership_node.snapshot()), Arc::clone(&peers));
        let membership_task = Self {
            membership_node,
            clock,
            store,
            peers,
            shard_router,
            channels,
            progressed,
            proposers: BTreeMap::new(),
            strangers: RateLimit::of(STRANGERS_PER_SECOND_MAX),
        };
        (membership_task, membership)
    }

    /// Works until told to stop. An error means that the disk failed, and with it the node.
    pub async fn run(
        mut self,
        failing: watch::Sender<Option<NodeFailure>>,
        mut stopping: watch::Receiver<bool>,
    ) {
        self.tell_shards().await;
        let mut effects = Vec::new();
        let introduced = self
            .membership_node
            .introduce(self.clock.now(), &mut effects);
        if let Err(error) = introduced {
            tracing::error!(%error, "this node cannot announce itself");
        }
        loop {
            if let Err(error) = self.carry_out(std::mem::take(&mut effects)).await {
                tracing::error!(%error, "the metadata cannot be stored");
                NodeFailure::of(error).tell(&failing);
                return self.refuse_orders(stopping).await;
            }
            match self.next(&mut stopping).await {
                Next::Order(order) => self.obey(order, &mut effects).await,
                Next::Progress(progress) => self.on_progress(progress),
                Next::Tick => self.membership_node.tick(self.clock.now(), &mut effects),
                Next::Stop => break,
            }
        }
    }

    /// A node whose disk is full reads on until there is room. So the last snapshot stays published, or else the services that follow
    /// it would end, and the node with them.
    async fn refuse_orders(mut self, mut stopping: watch::Receiver<bool>) {
        self.progressed.close();
        self.channels.orders.close();
        while self.channels.orders.recv().await.is_some() {}
        drop(stopping.wait_for(|stop| *stop).await);
    }

    async fn next(&mut self, stopping: &mut watch::Receiver<bool>) -> Next {
        let due = self.membership_node.next_deadline();
        tokio::select! {
            order = self.channels.orders.recv() => order.map_or(Next::Stop, Next::Order),
            Some(progress) = self.progressed.recv() => Next::Progress(progress),
            () = self.clock.sleep_until(due) => Next::Tick,
            _ = stopping.wait_for(|stop| *stop) => Next::Stop,
        }
    }

    /// A shard reports a stage once; the other nodes learn it from the catalog.
    fn on_progress(&mut self, progress: ShardProgress) {
        let now = self.clock.now();
        let (change, partition, stage) = match progress {
            ShardProgress::Partition {
                change,
                partition,
                stage,
            } => (change, partition, stage),
            ShardProgress::Refilled(report) => {
                return self.membership_node.on_refilled(now, report);
            }
            ShardProgress::Bucket { reported, share } => {
                let Reported {
                    bucket,
                    transition,
                    report,
                } = reported;
                let about = (bucket, transition, report);
                return self
                    .membership_node
                    .on_reported(now, about, (share.shard, share.shards));
            }
        };
        let stage = match stage {
            transfer::TransferStage::Copied => PartitionStage::Copied,
            transfer::TransferStage::Released => PartitionStage::Released,
            transfer::TransferStage::Drained => PartitionStage::Drained,
            transfer::TransferStage::Copying | transfer::TransferStage::Releasing => return,
        };
        self.membership_node.on_moved(now, change, partition, stage);
    }

    /// Executes an order; the answer is dropped if the caller no longer waits.
    async fn obey(&mut self, order: Order, effects: &mut Vec<MembershipEffect>) {
        let now = self.clock.now();
        match order {
            Order::Gossip(from, gossip) => {
                self.membership_node.on_gossip(now, from, gossip, effects)
            }
            Order::Seed(node) => self.membership_node.on_seed(now, node, effects),
            Order::Met(node) => self.membership_node.on_met(now, node, effects),
            Order::Suspects(suspects, sick) => {
                self.membership_node.on_suspects(now, suspects);
                self.membership_node.on_health(sick);
            }
            Order::Departed(node, disk) => {
                self.membership_node.on_departed(now, node, disk, effects)
            }
            Order::Empty => self.membership_node.on_empty(now, effects),
            Order::Refill(cause, answer) => {
                self.membership_node.on_lost_writes(now, cause, effects);
                drop(answer.send(self.after_effects(Ok(()), effects).await));
            }
            Order::AcceptLoss(answer) => {
                let accepted = self
                    .membership_node
                    .accept_loss(now, effects)
                    .map_err(MembershipError::from);
                drop(answer.send(self.after_effects(accepted, effects).await));
            }
            Order::Edit {
                subject,
                fact,
                expected,
                answer,
            } => {
                let edited = self.edit(subject, *fact, &expected, effects);
                let edited = self.after_effects(edited, effects).await;
                drop(answer.send(edited));
            }
            Order::ChangePolicy { change, answer } => {
                let changed = self.change_policy(&change, effects);
                let changed = self.after_effects(changed, effects).await;
                drop(answer.send(changed));
            }
            Order::Plan {
                wish,
                asked,
                answer,
            } => {
                let plan = self.membership_node.plan(&wish, asked);
                drop(answer.send(plan.map(Box::new).map_err(MembershipError::from)));
            }
            Order::Commit {
                wish,
                expected,
                force,
                answer,
            } => {
                let proposed = self
                    .membership_node
                    .propose(now, &wish, expected, force, effects);
                match proposed {
                    Ok(id) => drop(self.proposers.insert(id, answer)),
                    Err(error) => drop(answer.send(Err(error.into()))),
                }
            }
        }
    }

    /// Edits a row if the caller's precondition holds. Returns the fact as it was written.
    fn edit(
        &mut self,
        subject: Subject,
        fact: Fact,
        expected: &Expected,
        effects: &mut Vec<MembershipEffect>,
    ) -> Result<Box<Fact>, MembershipError> {
        self.membership_node.check_heard()?;
        self.compare(&subject, expected)?;
        self.check_plugins(&subject, &fact)?;
        let rows = vec![(subject.clone(), fact)];
        self.membership_node.edit(self.clock.now(), rows, effects)?;
        let written = self.membership_node.snapshot().catalog.fact(&subject);
        Ok(Box::new(written.expect("it was written").clone()))
    }

    /// A plugin may have been removed after it was looked at for this bucket.
    fn check_plugins(&self, subject: &Subject, fact: &Fact) -> Result<(), MembershipError> {
        let (Subject::Bucket(name), Fact::Bucket(after)) = (subject, fact) else {
            return Ok(());
        };
        let catalog = &self.membership_node.snapshot().catalog;
        let before = catalog.bucket(name);
        let is_bound = |digest| before.is_some_and(|before| before.plugins().any(|d| d == digest));
        let mut bound = after.plugins().filter(|digest| !is_bound(*digest));
        match bound.find(|digest| catalog.plugin(*digest).is_none()) {
            Some(missing) => Err(MembershipError::NoSuchPlugin(missing)),
            None => Ok(()),
        }
    }

    fn compare(&self, subject: &Subject, expected: &Expected) -> Result<(), MembershipError> {
        let name = match (subject, expected) {
            (Subject::Bucket(name), _) => name,
            (Subject::Plugin(digest), Expected::NoUse) => return self.check_unused(*digest),
            _ => return Ok(()),
        };
        let name = || name.clone();
        let catalog = &self.membership_node.snapshot().catalog;
        match (expected, catalog.bucket(&name())) {
            (Expected::Anything, _) | (Expected::NoBucket, None) => Ok(()),
            (Expected::NoBucket, Some(_)) => Err(MembershipError::Exists(name())),
            (_, None) => Err(MembershipError::NoSuchBucket(name())),
            (Expected::Bucket(before), Some(now)) if before.is_set_like(now) => Ok(()),
            (Expected::Generation(before), Some(now)) if *before == now.generation => Ok(()),
            (_, Some(_)) => Err(MembershipError::Overtaken(name())),
        }
    }

    /// Whether a plugin is there and no bucket needs it.
    fn check_unused(&self, digest: Digest) -> Result<(), MembershipError> {
        let catalog = &self.membership_node.snapshot().catalog;
        let facts = catalog.plugin(digest);
        let facts = facts.ok_or(MembershipError::NoSuchPlugin(digest))?;
        let uses = catalog.uses_of(digest);
        if uses.is_empty() {
            return Ok(());
        }
        let shown = uses.iter().take(USES_SHOWN_MAX).map(ToString::to_string);
        let mut shown = shown.collect::<Vec<_>>().join(", ");
        if uses.len() > USES_SHOWN_MAX {
            shown.push_str(&format!(" and {} more", uses.len() - USES_SHOWN_MAX));
        }
        Err(MembershipError::PluginInUse {
            name: facts.name.clone(),
            version: facts.version.clone(),
            uses: shown,
        })
    }

    /// Changes the policy as it is now, so that two changes of different fields are both in force.
    fn change_policy(
        &mut self,
        change: &PolicyChange,
        effects: &mut Vec<MembershipEffect>,
    ) -> Result<Box<MembershipPolicy>, MembershipError> {
        self.membership_node.check_heard()?;
        let policy = self.membership_node.snapshot().catalog.policy();
        let policy = policy.changed(change)?;
        let rows = vec![(Subject::Policy, Fact::Policy(policy.clone()))];
        self.membership_node.edit(self.clock.now(), rows, effects)?;
        Ok(Box::new(policy))
    }

    /// Answers only after the change is on the disk; `run` sees failed effects again.
    async fn after_effects<T>(
        &mut self,
        answer: Result<T, MembershipError>,
        effects: &mut Vec<MembershipEffect>,
    ) -> Result<T, MembershipError> {
        let answer = answer?;
        if let Err(error) = self.carry_out(effects.clone()).await {
            return Err(error.into());
        }
        effects.clear();
        Ok(answer)
    }

    async fn carry_out(&mut self, effects: Vec<MembershipEffect>) -> Result<(), StorageError> {
        for effect in effects {
            match effect {
                MembershipEffect::Store(items) => self.store(items).await?,
                MembershipEffect::Rename(disk) => {
                    let name = (Bytes::from_static(DISK_KEY), Some(disk_bytes(disk)));
                    self.store(vec![name]).await?;
                }
                MembershipEffect::Publish(snapshot) => {
                    self.channels.publish(snapshot);
                    self.tell_shards().await;
                }
                MembershipEffect::Send { to, gossip } => self.peers.send_gossip(&to, gossip),
                MembershipEffect::Tell(what) => tracing::info!("{what}"),
                MembershipEffect::Stranger(what) => {
                    if let Some(unlisted) = self.strangers.take() {
                        tracing::warn!(unlisted, "{what}");
                    }
                }
                // The decision is already on the disk: effects are carried out in order.
                MembershipEffect::Decided { id, outcome } => match self.proposers.remove(&id) {
                    Some(answer) => drop(answer.send(outcome.map_err(MembershipError::from))),
                    None => {
                        if let Err(error) = outcome {
                            tracing::warn!(%error, "the policy's membership change was not committed");
                        }
                    }
                },
                MembershipEffect::Warn(what) => tracing::warn!("{what}"),
                MembershipEffect::Overruled(what) => {
                    tracing::warn!("{what}");
                    self.channels.overruled.send_modify(|count| *count += 1);
                }
                MembershipEffect::Left => {
                    self.channels.left.send_replace(true);
                }
            }
        }
        let agreeing = self.membership_node.agreeing();
        let note = |noted: &mut Agreement| noted.note(agreeing);
        self.channels.agreeing.send_modify(note);
        let suspected = self.membership_node.suspected(self.clock.now());
        self.channels.suspected.send_replace(suspected);
        self.channels
            .hold
            .send_replace(self.membership_node.policy_hold().cloned());
        Ok(())
    }

    async fn store(&self, items: Vec<StoredItem>) -> Result<(), StorageError> {
        let mut batch = Batch::default();
        for (key, value) in items {
            match value {
                Some(value) => batch.put(key, value),
                None => batch.delete(key),
            }
        }
        let mut store = self.store.clone();
        let stored = blocking("storing the metadata", move || {
            store.apply(batch)?;
            store.sync()
        });
        match stored.await {
            Ok(stored) => stored,
            Err(error) => Err(StorageError::Failed(error.to_string())),
        }
    }

    async fn tell_shards(&self) {
        let snapshot = self.membership_node.snapshot();
        let table = Arc::new(snapshot.bucket_table());
        let removed = Arc::new(snapshot.catalog.removed_buckets());
        let is_paused = snapshot.catalog.policy().paused;
        for inbox in self.shard_router.all() {
            let placement = Arc::clone(&snapshot.placement);
            // A shard that has stopped serves nothing.
            drop(inbox.send(Input::Removed(Arc::clone(&removed))).await);
            let buckets = Arc::clone(&table);
            drop(inbox.send(Input::View { placement, buckets }).await);
            drop(inbox.send(Input::Pause(is_paused)).await);
        }
        // Last, so that every shard knows a bucket by the time that it gets a request which was routed by it.
        self.shard_router.set_buckets(&table);
    }
}

#[cfg(test)]
pub(crate) mod tests {
    use super::*;
    use rejoin_core::bucket::{Binding, Policy, Properties};
    use rejoin_core::limits::FUEL_DEFAULT;
    use rejoin_core::membership::snapshot::NodeIdentity;
    use rejoin_core::metadata::facts::NodeFacts;
    use rejoin_core::metadata::row::PluginFacts;
    use rejoin_core::names::{BucketName, NodeId};
    use rejoin_core::ring::change::RingChange;
    use rejoin_core::ring::member::Member;
    use rejoin_core::ring::partition::Partitions;
    use rejoin_storage::memory::MemoryStorage;

    fn carts() -> BucketName {
        BucketName::new("carts").expect("a good name")
    }

    /// A running membership task of a single-node cluster.
    pub(crate) fn working() -> (MembershipHandle, watch::Sender<bool>) {
        let me = NodeId::new("a").expect("a good name");
        let partitions = Partitions::new(8).expect("a good count");
        let member = Member {
            id: me.clone(),
            weight: 1,
            zone: String::new(),
        };
        let change = RingChange::first(partitions, vec![member]).expect("a good change");
        let mut catalog = Catalog::default();
        let fact = Fact::Change(Box::new(change));
        let edited = catalog.edit(Subject::Change, fact, me.clone());
        edited.expect("within bounds");
        let identity = NodeIdentity {
            me: me.clone(),
            facts: NodeFacts::default(),
            token: None,
            partitions,
        };
        let (_progress, progressed) = mpsc::channel(1);
        let (membership_task, membership) = MembershipTask::open(
            identity,
            (CatalogJournal::default(), catalog),
            Clock::start(0),
            Store::Memory(MemoryStorage::new()),
            Arc::new(Peers::new(me)),
            ShardRouter::new(partitions, Vec::new()),
            progressed,
        );
        let (failing, _) = watch::channel(None);
        let (stopping, stop) = watch::channel(false);
        tokio::spawn(membership_task.run(failing, stop));
        (membership, stopping)
    }

    #[tokio::test]
    async fn of_two_edits_that_rest_on_the_same_row_the_second_is_refused() {
        let (membership, _stopping) = working();
        let carts = carts();
        let created = membership.create_bucket(&carts, Properties::default());
        let (before, _) = created.await.expect("it is new");
        let with_r = |r| Properties {
            r,
            ..before.clone()
        };
        // Both are in the queue before either is written: `join!` polls them in turn on this one thread.
        let (first, second) = tokio::join!(
            membership.edit_bucket(&carts, &before, with_r(1)),
            membership.edit_bucket(&carts, &before, with_r(3)),
        );
        assert_eq!(first.expect("nothing was before it").0.r, 1);
        assert!(matches!(second, Err(MembershipError::Overtaken(_))));
        let catalog = membership.catalog();
        assert_eq!(catalog.bucket(&carts).map(|bucket| bucket.r), Some(1));
    }

    #[tokio::test]
    async fn a_plugin_is_removed_only_while_nobody_needs_it_and_bound_only_while_it_is_there() {
        let (membership, _stopping) = working();
        let carts = carts();
        let digest = Digest([1; 32]);
        let facts = PluginFacts {
            name: "max".to_owned(),
            version: "1.0.0".to_owned(),
            size_bytes: 1,
            is_resolver: true,
            is_validator: false,
            laws: Vec::new(),
            graded: None,
            fuel: FUEL_DEFAULT,
            is_editor: false,
            sight: Default::default(),
        };
        membership
            .add_plugin(digest, facts, "")
            .await
            .expect("room");
        let resolved = Properties {
            policy: Policy::Resolver(Binding::new(digest)),
            ..Properties::default()
        };
        // Both were checked before either is written.
        let (bound, removed) = tokio::join!(
            membership.create_bucket(&carts, resolved.clone()),
            membership.remove_plugin(digest),
        );
        bound.expect("the plugin is there");
        let refused = removed.expect_err("a bucket needs it").to_string();
        assert!(
            refused.contains("max@1.0.0") && refused.contains("resolver of bucket carts"),
            "{refused}"
        );
        membership
            .remove(carts.clone(), 0)
            .await
            .expect("it is there");
        let (removed, bound) = tokio::join!(
            membership.remove_plugin(digest),
            membership.create_bucket(&carts, resolved),
        );
        removed.expect("nobody needs it");
        assert!(matches!(bound, Err(MembershipError::NoSuchPlugin(_))));
    }

    #[tokio::test]
    async fn two_changes_of_different_fields_of_the_policy_are_both_in_force() {
        let (membership, _stopping) = working();
        let auto_join = PolicyChange {
            auto_join: Some(false),
            ..PolicyChange::default()
        };
        let paused = PolicyChange {
            paused: Some(true),
            ..PolicyChange::default()
        };
        let (first, second) = tokio::join!(
            membership.change_policy(auto_join),
            membership.change_policy(paused),
        );
        first.expect("a good change");
        second.expect("a good change");
        let policy = membership.catalog().policy();
        assert_eq!((policy.auto_join, policy.paused), (false, true));
    }

    #[tokio::test]
    async fn a_bucket_is_created_by_one_of_two_and_removed_as_the_one_that_was_looked_at() {
        let (membership, _stopping) = working();
        let (carts, properties) = (carts(), Properties::default());
        let (first, second) = tokio::join!(
            membership.create_bucket(&carts, properties.clone()),
            membership.create_bucket(&carts, properties.clone()),
        );
        first.expect("it is new");
        assert!(matches!(second, Err(MembershipError::Exists(_))));
        let removed = membership.remove(carts.clone(), 0).await;
        removed.expect("it is there");
        let (again, _) = membership
            .create_bucket(&carts, properties)
            .await
            .expect("new");
        assert_eq!(again.generation, 1);
        let stale = membership.remove(carts.clone(), 0).await;
        assert!(matches!(stale, Err(MembershipError::Overtaken(_))));
        assert!(membership.catalog().bucket(&carts).is_some());
    }
}
