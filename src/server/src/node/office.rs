//! The node's steward at work: one task that owns it, its disk, and its letters to the other stewards.
//!
//! What the cluster is, and when it changes, the core decides (`dynamo::membership`).
//!
//! Invariant: what the shards work by was on this node's disk before.

use super::clock::Clock;
use super::failure::Failure;
use super::inbox::{Input, Progress};
use super::peers::Peers;
use super::registry::{
    Agreement, Answer, Desk, Expected, Order, Registry, RegistryError, connected,
};
use super::store::Store;
use super::switchboard::Switchboard;
use anyhow::Context as _;
use bytes::Bytes;
use rejoin_core::limits::access::STRANGERS_PER_SECOND_MAX;
use rejoin_core::membership::plan::Plan;
use rejoin_core::membership::snapshot::{Effect, Identity, ProposalId, Stage};
use rejoin_core::membership::steward::Steward;
use rejoin_core::metadata::catalog::Catalog;
use rejoin_core::metadata::departure::DiskId;
use rejoin_core::metadata::facts::{MembershipPolicy, PolicyChange};
use rejoin_core::metadata::journal::{CatalogJournal, StoredItem, WHOLE_KEY};
use rejoin_core::metadata::row::{Fact, Subject};
use rejoin_core::names::Digest;
use rejoin_core::repair::backfill::Reported;
use rejoin_core::repair::transfer;
use rejoin_core::replica::storage::{Batch, Storage, StorageError};
use rejoin_security::pace::Pace;
use rejoin_system::supervisor::blocking;
use std::collections::BTreeMap;
use std::sync::Arc;
use tokio::sync::{mpsc, watch};

/// Where the name of the data folder is stored.
const DISK_KEY: &[u8] = b"m/disk";

/// Of the buckets that need a plugin, so many are named to whoever wants to remove it.
const USES_SHOWN_MAX: usize = 8;

/// The steward, and all that it needs to act.
pub struct Office {
    steward: Steward,
    clock: Clock,
    store: Store,
    peers: Arc<Peers>,
    switchboard: Switchboard,
    desk: Desk,
    /// How far the shards are with their part of a change.
    progressed: mpsc::Receiver<Progress>,
    /// Who waits for a proposed change.
    proposers: BTreeMap<ProposalId, Answer<Box<Plan>>>,
    /// How often there is a line about what is not believed.
    strangers: Pace,
}

/// What the steward turns to.
enum Next {
    Order(Order),
    Progress(Progress),
    Tick,
    Stop,
}

/// The catalog that the disk holds, and how; none if there is none, or it cannot be believed.
pub fn stored_catalog(store: &Store) -> anyhow::Result<Option<(CatalogJournal, Catalog)>> {
    match store.get(WHOLE_KEY) {
        Ok(None) => Ok(None),
        Ok(Some(whole)) => {
            // One that cannot be read is passed over: the other nodes will send it.
            let rows = store.scan(CatalogJournal::range(), usize::MAX);
            let rows = rows.context("reading the metadata")?;
            let read = CatalogJournal::read(whole, rows);
            Ok(Some(read.context("the stored metadata")?))
        }
        Err(StorageError::Corrupt(why)) => {
            tracing::error!(
                why,
                "the stored metadata is not believed; peers will send theirs"
            );
            Ok(None)
        }
        Err(error) => Err(error).context("reading the metadata"),
    }
}

/// What the data folder is called. A new one is given a name, synced before anything else is written; one of an earlier
/// release has none.
pub fn stored_disk(store: &mut Store, has_catalog: bool) -> anyhow::Result<DiskId> {
    let stored = match store.get(DISK_KEY) {
        Err(StorageError::Corrupt(why)) => {
            tracing::error!(why, "the name of the data folder is not believed");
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
        return Ok(DiskId(1)); // Empty after each start, so nothing is told apart by a name.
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

impl Office {
    /// Takes up the work where the catalog left it.
    pub fn open(
        identity: Identity,
        catalog: (CatalogJournal, Catalog),
        clock: Clock,
        store: Store,
        peers: Arc<Peers>,
        switchboard: Switchboard,
        progressed: mpsc::Receiver<Progress>,
    ) -> (Self, Registry) {
        let steward = Steward::with_journal(identity, catalog, rand::random(), clock.now());
        let (registry, desk) = connected(Arc::clone(steward.snapshot()), Arc::clone(&peers));
        let office = Self {
            steward,
            clock,
            store,
            peers,
            switchboard,
            desk,
            progressed,
            proposers: BTreeMap::new(),
            strangers: Pace::of(STRANGERS_PER_SECOND_MAX),
        };
        (office, registry)
    }

    /// Works until told to stop. An error means that the disk failed, and with it the node.
    pub async fn run(
        mut self,
        failing: watch::Sender<Option<Failure>>,
        mut stopping: watch::Receiver<bool>,
    ) {
        self.tell_shards().await;
        let mut effects = Vec::new();
        let introduced = self.steward.introduce(self.clock.now(), &mut effects);
        if let Err(error) = introduced {
            tracing::error!(%error, "this node cannot make itself known");
        }
        loop {
            if let Err(error) = self.carry_out(std::mem::take(&mut effects)).await {
                tracing::error!(%error, "the metadata cannot be stored");
                Failure::of(error).tell(&failing);
                return;
            }
            match self.next(&mut stopping).await {
                Next::Order(order) => self.obey(order, &mut effects).await,
                Next::Progress(progress) => self.on_progress(progress),
                Next::Tick => self.steward.tick(self.clock.now(), &mut effects),
                Next::Stop => break,
            }
        }
        let items = self.steward.last_items();
        if !items.is_empty()
            && let Err(error) = self.store(items).await
        {
            tracing::error!(%error, "the metadata is not stored as earlier releases read it");
        }
    }

    async fn next(&mut self, stopping: &mut watch::Receiver<bool>) -> Next {
        let due = self.steward.next_deadline();
        tokio::select! {
            order = self.desk.orders.recv() => order.map_or(Next::Stop, Next::Order),
            Some(progress) = self.progressed.recv() => Next::Progress(progress),
            () = self.clock.sleep_until(due) => Next::Tick,
            _ = stopping.wait_for(|stop| *stop) => Next::Stop,
        }
    }

    /// A shard tells a stage once; the others learn it with the catalog.
    fn on_progress(&mut self, progress: Progress) {
        let now = self.clock.now();
        let (change, partition, stage) = match progress {
            Progress::Partition {
                change,
                partition,
                stage,
            } => (change, partition, stage),
            Progress::Bucket { reported, share } => {
                let Reported {
                    bucket,
                    transition,
                    report,
                } = reported;
                let about = (bucket, transition, report);
                return self
                    .steward
                    .on_reported(now, about, (share.shard, share.shards));
            }
        };
        let stage = match stage {
            transfer::Stage::Copied => Stage::Copied,
            transfer::Stage::Released => Stage::Released,
            transfer::Stage::Drained => Stage::Drained,
            transfer::Stage::Copying | transfer::Stage::Releasing => return,
        };
        self.steward.on_moved(now, change, partition, stage);
    }

    /// What an order asks; whoever asked and has gone misses nothing.
    async fn obey(&mut self, order: Order, effects: &mut Vec<Effect>) {
        let now = self.clock.now();
        match order {
            Order::Gossip(from, gossip) => self.steward.on_gossip(now, from, gossip, effects),
            Order::Seed(node) => self.steward.on_seed(now, node, effects),
            Order::Met(node) => self.steward.on_met(now, node, effects),
            Order::Suspects(suspects) => self.steward.on_suspects(now, suspects),
            Order::Departed(node, disk) => self.steward.on_departed(now, node, disk, effects),
            Order::Empty => self.steward.on_empty(now, effects),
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
                let plan = self.steward.plan(&wish, asked);
                drop(answer.send(plan.map(Box::new).map_err(RegistryError::from)));
            }
            Order::Commit {
                wish,
                expected,
                force,
                answer,
            } => {
                let proposed = self.steward.propose(now, &wish, expected, force, effects);
                match proposed {
                    Ok(id) => drop(self.proposers.insert(id, answer)),
                    Err(error) => drop(answer.send(Err(error.into()))),
                }
            }
        }
    }

    /// Edits a row that says what the caller expects. The fact as it was written.
    fn edit(
        &mut self,
        subject: Subject,
        fact: Fact,
        expected: &Expected,
        effects: &mut Vec<Effect>,
    ) -> Result<Box<Fact>, RegistryError> {
        self.steward.check_heard()?;
        self.compare(&subject, expected)?;
        self.check_plugins(&subject, &fact)?;
        let rows = vec![(subject.clone(), fact)];
        self.steward.edit(self.clock.now(), rows, effects)?;
        let written = self.steward.snapshot().catalog.fact(&subject);
        Ok(Box::new(written.expect("it was written").clone()))
    }

    /// A plugin may have been removed after it was looked at for this bucket.
    fn check_plugins(&self, subject: &Subject, fact: &Fact) -> Result<(), RegistryError> {
        let (Subject::Bucket(name), Fact::Bucket(after)) = (subject, fact) else {
            return Ok(());
        };
        let catalog = &self.steward.snapshot().catalog;
        let before = catalog.bucket(name);
        let is_bound = |digest| before.is_some_and(|before| before.plugins().any(|d| d == digest));
        let mut bound = after.plugins().filter(|digest| !is_bound(*digest));
        match bound.find(|digest| catalog.plugin(*digest).is_none()) {
            Some(missing) => Err(RegistryError::NoSuchPlugin(missing)),
            None => Ok(()),
        }
    }

    fn compare(&self, subject: &Subject, expected: &Expected) -> Result<(), RegistryError> {
        let name = match (subject, expected) {
            (Subject::Bucket(name), _) => name,
            (Subject::Plugin(digest), Expected::NoUse) => return self.check_unused(*digest),
            _ => return Ok(()),
        };
        let name = || name.clone();
        let catalog = &self.steward.snapshot().catalog;
        match (expected, catalog.bucket(&name())) {
            (Expected::Anything, _) | (Expected::NoBucket, None) => Ok(()),
            (Expected::NoBucket, Some(_)) => Err(RegistryError::Exists(name())),
            (_, None) => Err(RegistryError::NoSuchBucket(name())),
            (Expected::Bucket(before), Some(now)) if before.is_set_like(now) => Ok(()),
            (Expected::Generation(before), Some(now)) if *before == now.generation => Ok(()),
            (_, Some(_)) => Err(RegistryError::Overtaken(name())),
        }
    }

    /// Whether a plugin is there and no bucket needs it.
    fn check_unused(&self, digest: Digest) -> Result<(), RegistryError> {
        let catalog = &self.steward.snapshot().catalog;
        let facts = catalog.plugin(digest);
        let facts = facts.ok_or(RegistryError::NoSuchPlugin(digest))?;
        let uses = catalog.uses_of(digest);
        if uses.is_empty() {
            return Ok(());
        }
        let shown = uses.iter().take(USES_SHOWN_MAX).map(ToString::to_string);
        let mut shown = shown.collect::<Vec<_>>().join(", ");
        if uses.len() > USES_SHOWN_MAX {
            shown.push_str(&format!(" and {} more", uses.len() - USES_SHOWN_MAX));
        }
        Err(RegistryError::PluginInUse {
            name: facts.name.clone(),
            version: facts.version.clone(),
            uses: shown,
        })
    }

    /// Changes the policy as it is now, so that two changes of different fields are both in force.
    fn change_policy(
        &mut self,
        change: &PolicyChange,
        effects: &mut Vec<Effect>,
    ) -> Result<Box<MembershipPolicy>, RegistryError> {
        self.steward.check_heard()?;
        let policy = self.steward.snapshot().catalog.policy();
        let policy = policy.changed(change)?;
        let rows = vec![(Subject::Policy, Fact::Policy(policy.clone()))];
        self.steward.edit(self.clock.now(), rows, effects)?;
        Ok(Box::new(policy))
    }

    /// An answer is given when what it says is on the disk; effects that failed are seen again by `run`.
    async fn after_effects<T>(
        &mut self,
        answer: Result<T, RegistryError>,
        effects: &mut Vec<Effect>,
    ) -> Result<T, RegistryError> {
        let answer = answer?;
        if let Err(error) = self.carry_out(effects.clone()).await {
            return Err(error.into());
        }
        effects.clear();
        Ok(answer)
    }

    async fn carry_out(&mut self, effects: Vec<Effect>) -> Result<(), StorageError> {
        for effect in effects {
            match effect {
                Effect::Store(items) => self.store(items).await?,
                Effect::Rename(disk) => {
                    let name = (Bytes::from_static(DISK_KEY), Some(disk_bytes(disk)));
                    self.store(vec![name]).await?;
                }
                Effect::Publish(snapshot) => {
                    self.desk.publish.send_replace(snapshot);
                    self.tell_shards().await;
                }
                Effect::Send { to, gossip } => self.peers.send_gossip(&to, gossip),
                Effect::Tell(what) => tracing::info!("{what}"),
                Effect::Stranger(what) => {
                    if let Some(unlisted) = self.strangers.take() {
                        tracing::warn!(unlisted, "{what}");
                    }
                }
                // What it says is on the disk: effects are carried out in their order.
                Effect::Decided { id, outcome } => match self.proposers.remove(&id) {
                    Some(answer) => drop(answer.send(outcome.map_err(RegistryError::from))),
                    None => {
                        if let Err(error) = outcome {
                            tracing::warn!(%error, "the policy's change of the members is not committed");
                        }
                    }
                },
                Effect::Warn(what) => tracing::warn!("{what}"),
                Effect::Overruled(what) => {
                    tracing::warn!("{what}");
                    self.desk.overruled.send_modify(|count| *count += 1);
                }
                Effect::Left => {
                    self.desk.left.send_replace(true);
                }
            }
        }
        let agreeing = self.steward.agreeing();
        let note = |noted: &mut Agreement| noted.note(agreeing);
        self.desk.agreeing.send_modify(note);
        let suspected = self.steward.suspected(self.clock.now());
        self.desk.suspected.send_replace(suspected);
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
        let snapshot = self.steward.snapshot();
        let table = Arc::new(snapshot.catalog.bucket_table());
        let removed = Arc::new(snapshot.catalog.removed_buckets());
        let is_paused = snapshot.catalog.policy().paused;
        for inbox in self.switchboard.all() {
            let placement = Arc::clone(&snapshot.placement);
            // A shard that has stopped serves nothing.
            drop(inbox.send(Input::Removed(Arc::clone(&removed))).await);
            drop(inbox.send(Input::Placement(placement)).await);
            drop(inbox.send(Input::Buckets(Arc::clone(&table))).await);
            drop(inbox.send(Input::Pause(is_paused)).await);
        }
    }
}

#[cfg(test)]
pub(super) mod tests {
    use super::*;
    use rejoin_core::bucket::{Binding, Policy, Properties};
    use rejoin_core::limits::FUEL_DEFAULT;
    use rejoin_core::membership::snapshot::Identity;
    use rejoin_core::metadata::facts::NodeFacts;
    use rejoin_core::metadata::row::PluginFacts;
    use rejoin_core::names::{BucketName, NodeId};
    use rejoin_core::ring::change::Change;
    use rejoin_core::ring::member::Member;
    use rejoin_core::ring::partition::Partitions;
    use rejoin_storage::memory::MemoryStorage;

    fn carts() -> BucketName {
        BucketName::new("carts").expect("a good name")
    }

    /// The only member of a cluster, at work.
    pub(in crate::node) fn working() -> (Registry, watch::Sender<bool>) {
        let me = NodeId::new("a").expect("a good name");
        let partitions = Partitions::new(8).expect("a good count");
        let member = Member {
            id: me.clone(),
            weight: 1,
            zone: String::new(),
        };
        let change = Change::first(partitions, vec![member]).expect("a good change");
        let mut catalog = Catalog::default();
        let fact = Fact::Change(Box::new(change));
        let edited = catalog.edit(Subject::Change, fact, me.clone());
        edited.expect("within bounds");
        let identity = Identity {
            me: me.clone(),
            facts: NodeFacts::default(),
            token: None,
            partitions,
        };
        let (_progress, progressed) = mpsc::channel(1);
        let (office, registry) = Office::open(
            identity,
            (CatalogJournal::default(), catalog),
            Clock::start(0),
            Store::Memory(MemoryStorage::new()),
            Arc::new(Peers::new(me)),
            Switchboard::new(partitions, Vec::new()),
            progressed,
        );
        let (failing, _) = watch::channel(None);
        let (stopping, stop) = watch::channel(false);
        tokio::spawn(office.run(failing, stop));
        (registry, stopping)
    }

    #[tokio::test]
    async fn of_two_edits_that_rest_on_the_same_row_the_second_is_refused() {
        let (registry, _stopping) = working();
        let carts = carts();
        let created = registry.create_bucket(&carts, Properties::default());
        let (before, _) = created.await.expect("it is new");
        let with_r = |r| Properties {
            r,
            ..before.clone()
        };
        // Both are in the queue before either is written: `join!` polls them in turn on this one thread.
        let (first, second) = tokio::join!(
            registry.edit_bucket(&carts, &before, with_r(1)),
            registry.edit_bucket(&carts, &before, with_r(3)),
        );
        assert_eq!(first.expect("nothing was before it").0.r, 1);
        assert!(matches!(second, Err(RegistryError::Overtaken(_))));
        let catalog = registry.catalog();
        assert_eq!(catalog.bucket(&carts).map(|bucket| bucket.r), Some(1));
    }

    #[tokio::test]
    async fn a_plugin_is_removed_only_while_nobody_needs_it_and_bound_only_while_it_is_there() {
        let (registry, _stopping) = working();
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
        };
        registry.add_plugin(digest, facts).await.expect("room");
        let resolved = Properties {
            policy: Policy::Resolver(Binding::new(digest)),
            ..Properties::default()
        };
        // Both were checked before either is written.
        let (bound, removed) = tokio::join!(
            registry.create_bucket(&carts, resolved.clone()),
            registry.remove_plugin(digest),
        );
        bound.expect("the plugin is there");
        let refused = removed.expect_err("a bucket needs it").to_string();
        assert!(
            refused.contains("max@1.0.0") && refused.contains("resolver of bucket carts"),
            "{refused}"
        );
        registry
            .remove(carts.clone(), 0)
            .await
            .expect("it is there");
        let (removed, bound) = tokio::join!(
            registry.remove_plugin(digest),
            registry.create_bucket(&carts, resolved),
        );
        removed.expect("nobody needs it");
        assert!(matches!(bound, Err(RegistryError::NoSuchPlugin(_))));
    }

    #[tokio::test]
    async fn two_changes_of_different_fields_of_the_policy_are_both_in_force() {
        let (registry, _stopping) = working();
        let auto_join = PolicyChange {
            auto_join: Some(false),
            ..PolicyChange::default()
        };
        let paused = PolicyChange {
            paused: Some(true),
            ..PolicyChange::default()
        };
        let (first, second) = tokio::join!(
            registry.change_policy(auto_join),
            registry.change_policy(paused),
        );
        first.expect("a good change");
        second.expect("a good change");
        let policy = registry.catalog().policy();
        assert_eq!((policy.auto_join, policy.paused), (false, true));
    }

    #[tokio::test]
    async fn a_bucket_is_created_by_one_of_two_and_removed_as_the_one_that_was_looked_at() {
        let (registry, _stopping) = working();
        let (carts, properties) = (carts(), Properties::default());
        let (first, second) = tokio::join!(
            registry.create_bucket(&carts, properties.clone()),
            registry.create_bucket(&carts, properties.clone()),
        );
        first.expect("it is new");
        assert!(matches!(second, Err(RegistryError::Exists(_))));
        let removed = registry.remove(carts.clone(), 0).await;
        removed.expect("it is there");
        let (again, _) = registry
            .create_bucket(&carts, properties)
            .await
            .expect("new");
        assert_eq!(again.generation, 1);
        let stale = registry.remove(carts.clone(), 0).await;
        assert!(matches!(stale, Err(RegistryError::Overtaken(_))));
        assert!(registry.catalog().bucket(&carts).is_some());
    }
}
