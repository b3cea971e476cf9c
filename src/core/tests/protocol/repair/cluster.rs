//! The simulated cluster for directed tests: nothing takes time, nodes go by name, and what they tell is noted.
//!
//! Plays the part of the membership: progress that a machine tells is known to all at once, or when the test says so.
//!
//! Invariant: messages arrive in the order in which they were sent.

use bytes::Bytes;
use rejoin_core::bucket::removed::RemovedBuckets;
use rejoin_core::bucket::{Ack, BucketTable, Properties};
use rejoin_core::causality::object::Object;
use rejoin_core::causality::version::Version;
use rejoin_core::coordinator::feed::page::FeedPage;
use rejoin_core::coordinator::feed::wake::FeedWake;
use rejoin_core::coordinator::request::{
    GetError, GetReply, GetRequest, PutError, PutReply, PutRequest, ReadOptions, Ttl, WriteOptions,
};
use rejoin_core::coordinator::restore::RestoreError;
use rejoin_core::coordinator::unmerge::{UnmergeError, Unmerged};
use rejoin_core::machine::effect::Effect;
use rejoin_core::machine::event::Event;
use rejoin_core::machine::message::Message;
use rejoin_core::machine::router::Machine;
use rejoin_core::names::{BucketName, ClientId, Digest, Key, Millis, NodeId, Now, RequestId};
use rejoin_core::reconcile::answer::{Answer, GuestFailure};
use rejoin_core::reconcile::question::Question;
use rejoin_core::repair::backfill::Reported;
use rejoin_core::repair::settings::RepairSettings;
use rejoin_core::repair::transfer::TransferStage;
use rejoin_core::replica::change::KeyChange;
use rejoin_core::replica::disk::ReadSettings;
use rejoin_core::replica::key_range::{KeyFilter, KeyRange};
use rejoin_core::replica::layout::object_key;
use rejoin_core::replica::storage::Storage as _;
use rejoin_core::ring::change::{ChangeId, ChangeProgress, RingChange};
use rejoin_core::ring::member::Member;
use rejoin_core::ring::partition::Partitions;
use rejoin_core::ring::placement::Placement;
use rejoin_core::ring::replicas::Replicas;
use rejoin_core::ring::zone_holders::ZonedBefore;
use rejoin_sim::clocks::Clocks;
use rejoin_sim::disk::{Applied, Handle};
use rejoin_sim::node::{Node, Startup};
use rejoin_sim::scenario::{PluginCall, Scenario};
use rejoin_sim::shell::Shell;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

pub struct Cluster {
    pub sim: rejoin_sim::cluster::Cluster,
    pub placement: Arc<Placement>,
    pub sent: Vec<(NodeId, NodeId, Message)>,
    /// What was told of each partition, in order.
    pub told: Vec<(NodeId, u16, TransferStage)>,
    /// Told progress reaches nobody.
    pub is_mute: bool,
    pub replies: u64,
    /// Puts that were answered well.
    pub acknowledged: u64,
    /// What guests were asked, by whom.
    pub asked: Vec<(NodeId, RequestId, Question)>,
    /// What answers them; nobody does without it.
    pub guest: Option<fn(&Question) -> Answer>,
    /// Plugins that a node does not have.
    pub lacks: BTreeSet<(NodeId, Digest)>,
    /// Gets and puts that were turned away because there is too much to do.
    pub turned_away: u64,
    /// What puts ask for instead of their bucket's W.
    pub w: Option<u8>,
    /// What puts ask for instead of their bucket's PW.
    pub pw: Option<u8>,
    /// Why puts were not acknowledged, in order.
    pub refused: Vec<PutError>,
    /// What the last get was answered.
    pub got: Option<Result<Box<GetReply>, GetError>>,
    /// The answer to the last put.
    pub put_outcome: Option<Result<Box<PutReply>, PutError>>,
    /// The answer to the last unmerge.
    pub unmerged: Option<Result<Unmerged, UnmergeError>>,
    /// The answers to restores, in order.
    pub restored: Vec<Result<(), RestoreError>>,
    pub feed_wakes: Vec<FeedWake>,
    pub resyncs: usize,
    pub feed_page: Option<Box<FeedPage>>,
    /// What was reported to watchers.
    pub changes: Vec<KeyChange>,
    /// How many keys the last listing named; none: it failed.
    pub listed: Option<usize>,
    /// The same for the last page of a scan.
    pub scanned: Option<usize>,
    /// They took part in a change that lost.
    pub owing: BTreeSet<NodeId>,
    /// Changes are committed without a majority.
    pub is_forced: bool,
    /// They hear nothing of buckets.
    pub deaf: BTreeSet<NodeId>,
    /// No node knows whether the others work by the placement of its own.
    pub disagrees: bool,
    /// Applied to each message on its way.
    pub alter: fn(&mut Message),
    /// For the nodes that start from now on.
    pub reads: ReadSettings,
    change: RingChange,
    progress: BTreeMap<NodeId, ChangeProgress>,
    buckets: Arc<BucketTable>,
    removed: Arc<RemovedBuckets>,
    settings: RepairSettings,
    clients: u64,
    lives: u64,
}

pub fn node(name: &str) -> NodeId {
    NodeId::new(name).expect("a good name")
}

pub fn key(bucket: &str, name: &str) -> Key {
    let bucket = BucketName::new(bucket).expect("a good name");
    Key::new(bucket, Bytes::copy_from_slice(name.as_bytes())).expect("a good key")
}

/// The part of a name before a dash is its zone.
pub fn members(names: &[&str]) -> Vec<Member> {
    names
        .iter()
        .map(|name| Member {
            zone: name.split_once('-').map_or("", |(zone, _)| zone).to_owned(),
            ..Member::new(node(name))
        })
        .collect()
}

/// The bucket `notes` with three copies, and `pairs` with two.
fn buckets() -> BucketTable {
    let properties = |n| Properties {
        n,
        r: 1,
        w: 1,
        ack: Ack::Buffered,
        ..Properties::default()
    };
    let name = |name| BucketName::new(name).expect("a good name");
    BucketTable::from([
        (name("notes"), properties(3)),
        (name("pairs"), properties(2)),
    ])
}

impl Cluster {
    /// Nodes that compare their copies only on command.
    pub fn of(names: &[&str], partitions: u16) -> Self {
        let settings = RepairSettings {
            anti_entropy_interval_ms: 0,
            reap_interval_ms: 0,
            tombstone_horizon_ms: 30_000,
            hints_max: 0, // What is missed is left to anti-entropy.
            ..RepairSettings::default()
        };
        Self::with(names, partitions, settings)
    }

    pub fn with(names: &[&str], partitions: u16, settings: RepairSettings) -> Self {
        let partitions = Partitions::new(partitions).expect("in bounds");
        let change = RingChange::first(partitions, members(names)).expect("good members");
        let placement = Placement::new(&change, BTreeMap::new()).expect("good members");
        let mut cluster = Self {
            sim: rejoin_sim::cluster::Cluster::new(0, Vec::new()),
            placement: Arc::new(placement.agreed()),
            sent: Vec::new(),
            told: Vec::new(),
            is_mute: false,
            replies: 0,
            acknowledged: 0,
            asked: Vec::new(),
            guest: None,
            lacks: BTreeSet::new(),
            turned_away: 0,
            w: None,
            pw: None,
            refused: Vec::new(),
            got: None,
            put_outcome: None,
            unmerged: None,
            restored: Vec::new(),
            feed_page: None,
            feed_wakes: Vec::new(),
            resyncs: 0,
            changes: Vec::new(),
            listed: None,
            scanned: None,
            deaf: BTreeSet::new(),
            disagrees: false,
            alter: |_| {},
            reads: ReadSettings {
                cache_bytes: 0,
                jobs_max: 8,
            },
            is_forced: false,
            owing: BTreeSet::new(),
            change,
            progress: BTreeMap::new(),
            buckets: Arc::new(buckets()),
            removed: Arc::default(),
            settings,
            clients: 0,
            lives: 0,
        };
        cluster.sim.now_ms = 1_000;
        cluster.add_nodes(names);
        names.iter().for_each(|name| cluster.start(name));
        cluster
    }

    /// A process on the disk that the node has, or on an empty one.
    pub fn start(&mut self, name: &str) {
        self.start_ignorant(name);
        self.tell_buckets(name);
    }

    /// A process that knows the buckets that there were at first, and of no removal.
    pub fn start_as_at_first(&mut self, name: &str) {
        self.start_ignorant(name);
        self.step(&node(name), Event::Buckets(Arc::new(buckets())));
    }

    /// A node hears of the buckets as they are now.
    pub fn tell_buckets(&mut self, name: &str) {
        let removed = Event::Removed(Arc::clone(&self.removed));
        self.step(&node(name), removed);
        self.step(&node(name), Event::Buckets(self.buckets_in_force()));
    }

    fn buckets_in_force(&self) -> Arc<BucketTable> {
        let buckets = self.buckets.iter();
        let buckets = buckets.map(|(name, known)| (name.clone(), known.clone().in_force()));
        Arc::new(buckets.collect())
    }

    /// An operator gives a bucket another N, R and W.
    pub fn set_quorums(&mut self, bucket: &str, (n, r, w): (u8, u8, u8)) {
        self.edit(bucket, |known| (known.n, known.r, known.w) = (n, r, w));
    }

    pub fn stored_name(&self, bucket: &str) -> BucketName {
        let mut names = self.buckets.keys();
        names
            .find(|name| name.plain() == bucket)
            .expect("a bucket")
            .clone()
    }

    pub fn edit(&mut self, bucket: &str, change: impl FnOnce(&mut Properties)) {
        let name = self.stored_name(bucket);
        let mut table = BucketTable::clone(&self.buckets);
        let before = table[&name].clone();
        let mut after = before.clone();
        change(&mut after);
        self.lives += 1;
        after.transition = before.transition_to(&after, self.lives);
        table.insert(name, after);
        self.rule(table);
    }

    /// Whether the N, R and W of every bucket are in force.
    pub fn is_filled(&self) -> bool {
        let mut buckets = self.buckets.values();
        buckets.all(|known| known.open_transition().is_none())
    }

    fn on_reported(&mut self, id: &NodeId, reported: &Reported) {
        let nodes = self.placement.nodes();
        let precedence = self.placement.precedence();
        let mut table = BucketTable::clone(&self.buckets);
        let known = table.get_mut(&reported.bucket);
        let Some(known) = known.and_then(|known| known.transition.as_mut()) else {
            return;
        };
        if known.id == reported.transition && known.note(id, reported.report) {
            if known.complete(nodes, precedence) == nodes.len() {
                known.end();
            }
            self.buckets = Arc::new(table);
            self.tell_all_of_buckets();
        }
    }

    fn tell_all_of_buckets(&mut self) {
        let buckets = self.buckets_in_force();
        let mut hearing = self.ids();
        hearing.retain(|id| !self.deaf.contains(id));
        for id in hearing {
            self.step(&id, Event::Buckets(Arc::clone(&buckets)));
        }
    }

    /// `notes` is removed, and created again as another bucket or not; nobody is told of it yet.
    pub fn remove_notes(&mut self, is_created_again: bool) {
        let mut table = BucketTable::clone(&self.buckets);
        let mut removed = RemovedBuckets::clone(&self.removed);
        let names: Vec<BucketName> = table.keys().cloned().collect();
        for name in names.iter().filter(|name| name.plain() == "notes") {
            let generation = name.generation() + 1;
            removed.note(name, generation);
            if let Some(properties) = table.remove(name)
                && is_created_again
            {
                table.insert(name.of(generation), properties);
            }
        }
        self.buckets = Arc::new(table);
        self.removed = Arc::new(removed);
    }

    /// Everything that a node stores of keys.
    pub fn stored(&self, name: &str) -> usize {
        let disk = &self.disk(&node(name));
        let whole = Bytes::from_static(b"a")..Bytes::from_static(b"z");
        disk.scan(whole, usize::MAX).expect("a good disk").len()
    }

    /// A process that nobody has told of any bucket.
    pub fn start_ignorant(&mut self, name: &str) {
        self.lives += 1;
        let startup = Startup {
            incarnation: self.lives,
            placement: Arc::clone(&self.placement),
            buckets: None,
            settings: self.settings,
            reads: Some(self.reads),
        };
        self.add_nodes(&[name]);
        self.start_process(self.sim.index(&node(name)), startup);
    }

    /// Those that are new get an empty disk, and no process.
    fn add_nodes(&mut self, names: &[&str]) {
        for id in names.iter().map(|name| node(name)) {
            if self.sim.find(&id).is_none() {
                self.sim.nodes.push(Node::new(id, Clocks::PLAIN));
            }
        }
    }

    /// From now on these are the members.
    pub fn change(&mut self, names: &[&str], dead: &[&str]) {
        let view = Arc::clone(&self.placement);
        self.change_seen_from(&view, names, dead);
    }

    /// The same, by somebody who sees how far the change before has come like this. All that run go on with it.
    pub fn change_seen_from(&mut self, view: &Placement, names: &[&str], dead: &[&str]) {
        self.add_nodes(names);
        let mut ancestors = self.change.ancestors.clone();
        ancestors.push(self.change.id());
        self.change = RingChange {
            version: view.version() + 1,
            before: view.current(),
            zoned_before: if view.zones().is_empty() {
                ZonedBefore::Untracked
            } else {
                ZonedBefore::Derived
            },
            members: members(names),
            members_before: view.members().to_vec(),
            log: Vec::new(),
            dead: dead.iter().map(|name| node(name)).collect(),
            ancestors,
            interrupted: view.interrupted(&self.change),
            mandates: self.change.mandates + u64::from(!self.is_forced),
            unproven: match self.is_forced {
                true => dead.iter().map(|name| node(name)).collect(),
                false => BTreeSet::new(),
            },
        };
        let (id, partitions) = (self.change.id(), view.partitions());
        let chain: Vec<ChangeId> = self.change.chain().map(|last| last.id).collect();
        for node in self.ids() {
            let row = self.progress.remove(&node);
            let row = row.map_or(ChangeProgress::none(id, partitions), |row| {
                row.next(id, partitions, &chain)
            });
            self.progress.insert(node, row);
        }
        let placement = Placement::new(&self.change, self.progress.clone());
        self.place(placement.expect("good members"));
    }

    /// Tells everybody what each node has told, but for what one of them has released.
    pub fn spread_without_releases_of(&mut self, late: &NodeId) {
        let mut progress = self.progress.clone();
        if let Some(told) = progress.get_mut(late) {
            let partitions = self.placement.partitions();
            told.released = ChangeProgress::none(self.placement.change(), partitions).released;
        }
        let placement = self.placement.advanced(progress);
        self.place(placement);
    }

    /// From now on another change is the one that all know: it was made from `view` as well, beside the last one.
    pub fn overrule(
        &mut self,
        parent: &RingChange,
        view: &Placement,
        names: &[&str],
        owing: &[&str],
    ) {
        self.change = parent.clone();
        self.owing = owing.iter().map(|name| node(name)).collect();
        self.progress.clear();
        self.change_seen_from(view, names, &[]);
    }

    pub fn last_change(&self) -> RingChange {
        self.change.clone()
    }

    fn place(&mut self, placement: Placement) {
        let placement = match self.owing == *placement.owing() {
            true => placement,
            false => placement.owed_by(self.owing.clone()),
        };
        self.placement = Arc::new(match self.disagrees {
            true => placement,
            false => placement.agreed(),
        });
        for id in self.ids() {
            let event = Event::Placement(Arc::clone(&self.placement));
            self.step(&id, event);
        }
    }

    /// Tells everybody what each node has told.
    pub fn spread(&mut self) {
        let placement = self.placement.advanced(self.progress.clone());
        self.place(placement);
    }

    /// The nodes that are up, in order.
    pub fn ids(&self) -> Vec<NodeId> {
        let up = self.sim.nodes.iter().filter(|node| node.is_up());
        let mut ids = Vec::from_iter(up.map(|node| node.id.clone()));
        ids.sort();
        ids
    }

    #[track_caller]
    pub fn machine(&self, id: &NodeId) -> &Machine<Handle> {
        let machine = self.sim.nodes[self.sim.index(id)].machine.as_ref();
        machine.expect("it is up")
    }

    #[track_caller]
    pub fn machine_mut(&mut self, id: &NodeId) -> &mut Machine<Handle> {
        self.node_mut(id).machine_mut()
    }

    pub fn machines(&self) -> impl Iterator<Item = &Machine<Handle>> {
        self.ids().into_iter().map(|id| self.machine(&id))
    }

    pub fn disk(&self, id: &NodeId) -> &Handle {
        &self.sim.nodes[self.sim.index(id)].disk
    }

    pub fn disks(&self) -> impl Iterator<Item = &Handle> {
        self.sim.nodes.iter().map(|node| &node.disk)
    }

    pub fn node_mut(&mut self, id: &NodeId) -> &mut Node {
        let index = self.sim.index(id);
        &mut self.sim.nodes[index]
    }

    pub fn now(&self) -> Now {
        Now {
            monotonic: Millis(self.sim.now_ms),
            wall_ms: self.sim.now_ms,
        }
    }

    pub fn step(&mut self, id: &NodeId, event: Event) {
        if let Some(node) = self.sim.find(id) {
            Shell::step(self, node, event);
        }
    }

    pub fn deliver(&mut self) {
        Shell::deliver(self);
    }

    /// From now on these are the buckets.
    pub fn rule(&mut self, buckets: BucketTable) {
        self.buckets = Arc::new(buckets);
        self.tell_all_of_buckets();
        self.deliver();
    }

    /// Lets everything happen that is due within so many milliseconds.
    pub fn run(&mut self, ms: u64) {
        self.run_in_turn(ms);
    }

    /// A millisecond at a time, until something is so.
    pub fn run_until(&mut self, is_so: impl Fn(&Self) -> bool) {
        for _ in 0..100_000 {
            if is_so(self) {
                return;
            }
            self.run(1);
        }
        panic!("it has not come to pass in {} ms", self.sim.now_ms);
    }

    /// A put that every replica is sent at once. Says whether it was acknowledged at once.
    pub fn put(&mut self, via: &str, key: &Key, value: &str) -> bool {
        let before = self.acknowledged;
        self.begin_put(via, key, value);
        self.deliver();
        self.acknowledged > before
    }

    /// A put of which nothing has arrived anywhere yet.
    pub fn begin_put(&mut self, via: &str, key: &Key, value: &str) {
        self.begin_lasting_put(via, key, value, Ttl::Bucket);
    }

    /// The same of a value that lasts for so long.
    pub fn begin_lasting_put(&mut self, via: &str, key: &Key, value: &str, ttl: Ttl) {
        self.clients += 1;
        let request = PutRequest {
            ttl,
            options: WriteOptions {
                w: self.w,
                pw: self.pw,
                ..WriteOptions::default()
            },
            ..PutRequest::new(
                key.clone(),
                Default::default(),
                Version::value(value.to_owned(), 0),
            )
        };
        let event = Event::Put {
            client: ClientId(self.clients),
            request: Box::new(request),
            timeout_ms: 5_000,
        };
        self.step(&node(via), event);
    }

    /// A put of a client that has seen all that its coordinator holds.
    pub fn put_over(&mut self, via: &str, key: &Key, value: &str) {
        self.clients += 1;
        let request = PutRequest::new(
            key.clone(),
            self.object(&node(via), key).context(),
            Version::value(value.to_owned(), 0),
        );
        let event = Event::Put {
            client: ClientId(self.clients),
            request: Box::new(request),
            timeout_ms: 5_000,
        };
        self.step(&node(via), event);
        self.deliver();
    }

    pub fn get(&mut self, via: &str, key: &Key) {
        self.clients += 1;
        let event = Event::Get {
            client: ClientId(self.clients),
            request: GetRequest {
                key: key.clone(),
                options: ReadOptions::default(),
            },
            timeout_ms: 5_000,
        };
        self.step(&node(via), event);
        self.deliver();
    }

    /// A step of a listing that begins with this key and names no other.
    pub fn list_one(&mut self, via: &str, key: &Key) {
        self.clients += 1;
        self.listed = None;
        let event = Event::List {
            client: ClientId(self.clients),
            key_range: KeyRange {
                bucket: key.bucket().clone(),
                partition: self.placement.partition_of(key),
                prefix: key.bytes().clone(),
                after: Bytes::new(),
                items_max: 1,
                wanted: KeyFilter::Live,
            },
            timeout_ms: 5_000,
            options: ReadOptions::default(),
        };
        self.step(&node(via), event);
        self.deliver();
    }

    /// Deletes whatever stands under a key, at all replicas.
    pub fn delete(&mut self, via: &str, key: &Key) {
        self.clients += 1;
        let request = PutRequest::new(
            key.clone(),
            self.object(&node(via), key).context(),
            Version::tombstone(0),
        );
        let event = Event::Put {
            client: ClientId(self.clients),
            request: Box::new(request),
            timeout_ms: 5_000,
        };
        self.step(&node(via), event);
        self.run(5_000);
    }

    /// A put to which only the first primary is there.
    pub fn put_to_one(&mut self, key: &Key, value: &str) -> NodeId {
        let first = self.primaries(key).remove(0);
        let network = self.sim.network.clone();
        self.isolate(first.as_str());
        self.put(first.as_str(), key, value);
        self.run(6_000);
        self.sim.network = network;
        first
    }

    pub fn copies(&self, key: &Key) -> Replicas {
        self.buckets[key.bucket()].replicas()
    }

    pub fn primaries(&self, key: &Key) -> Vec<NodeId> {
        let partition = self.placement.partition_of(key);
        self.placement.primaries(partition, self.copies(key))
    }

    pub fn object(&mut self, name: &NodeId, key: &Key) -> Object {
        let machine = self.machine_mut(name);
        machine.inspect(key).expect("a good disk").0.object
    }

    /// Whether anything is stored for a key on the disk of a node.
    pub fn has(&self, name: &NodeId, key: &Key) -> bool {
        let place = object_key(self.placement.partition_of(key), key);
        self.disk(name).get(&place).expect("a good disk").is_some()
    }

    /// The primaries of the keys hold the same, and something; everybody else holds nothing.
    pub fn check_settled(&mut self, keys: &[Key]) {
        for key in keys {
            let primaries = self.primaries(key);
            let first = self.object(&primaries[0], key);
            assert!(!first.is_empty(), "{key} is nowhere");
            for id in self.ids() {
                match primaries.contains(&id) {
                    true => assert_eq!(self.object(&id, key), first, "{key} at {id}"),
                    false => assert!(!self.has(&id, key), "{key} is still at {id}"),
                }
            }
        }
    }

    pub fn storage_writes(&self) -> u64 {
        let machines = self.machines();
        machines.map(|m| m.activity().copies.storage_writes).sum()
    }

    pub fn repairs(&self) -> u64 {
        let machines = self.machines();
        machines.map(|m| m.activity().anti_entropy_repairs).sum()
    }
}

impl Scenario for Cluster {
    type Cue = ();
    type Notes = ();

    fn cluster(&mut self) -> &mut rejoin_sim::cluster::Cluster {
        &mut self.sim
    }

    fn on_cue(&mut self, (): ()) {}

    fn answer(&mut self, call: PluginCall) -> Option<(u64, Answer)> {
        let id = self.sim.nodes[call.node].id.clone();
        let digest = call.question.binding.digest;
        let answer = self.guest.map(|guest| {
            if self.lacks.contains(&(id.clone(), digest)) {
                Answer::Failed(GuestFailure::Missing { digest })
            } else {
                guest(&call.question)
            }
        });
        self.asked.push((id, call.request_id, call.question));
        Some((0, answer?))
    }

    fn on_report(&mut self, node: usize, effect: Effect) {
        let id = &self.sim.nodes[node].id.clone();
        match effect {
            Effect::Progress {
                change,
                partition,
                stage,
            } => {
                assert_eq!(change, self.placement.change());
                self.told.push((id.clone(), partition.0, stage));
                let partitions = self.placement.partitions();
                let progress = self.progress.entry(id.clone());
                let progress = progress.or_insert(ChangeProgress::none(change, partitions));
                match stage {
                    TransferStage::Released => progress.released.insert(partition),
                    TransferStage::Drained => false, // The catalogs' to know; nobody is let off here.
                    _ => progress.copied.insert(partition),
                };
                if !self.is_mute {
                    self.spread();
                }
            }
            Effect::ReplyPut { outcome, .. } => {
                self.replies += 1;
                self.acknowledged += u64::from(outcome.is_ok());
                let is_away = matches!(outcome, Err(PutError::Overloaded { .. }));
                self.turned_away += u64::from(is_away);
                self.refused.extend(outcome.clone().err());
                self.put_outcome = Some(outcome);
            }
            Effect::ReplyGet { outcome, .. } => {
                self.replies += 1;
                let is_away = matches!(outcome, Err(GetError::Overloaded { .. }));
                self.turned_away += u64::from(is_away);
                self.got = Some(outcome);
            }
            Effect::ReplyList { outcome, .. } => {
                self.replies += 1;
                self.listed = outcome.as_ref().ok().map(|keys| keys.live.len());
                let is_away = matches!(outcome, Err(GetError::Overloaded { .. }));
                self.turned_away += u64::from(is_away);
            }
            Effect::ReplyRestore { outcome, .. } => self.restored.push(outcome),
            Effect::ReplyScan { outcome, .. } => {
                self.replies += 1;
                self.scanned = outcome.ok().map(|page| page.items.len());
            }
            Effect::ReplyUnmerge { outcome, .. } => {
                self.replies += 1;
                self.unmerged = Some(outcome);
            }
            Effect::Reported { reported, .. } => self.on_reported(id, &reported),
            Effect::ReplyFeed { outcome, .. } => self.feed_page = Some(outcome.expect("a page")),
            Effect::Changed(change) => self.changes.push(change),
            Effect::WakeFeeds(wake) => self.feed_wakes.push(wake),
            Effect::Resync => self.resyncs += 1,
            other => unreachable!("nothing here leads to {other:?}"),
        }
    }

    fn after_step(&mut self, node: usize, _: &[Applied], _: &mut Vec<Effect>) {
        let id = &self.sim.nodes[node].id;
        assert_eq!(self.sim.blocking_reads, 0, "{id} has waited for its disk");
    }

    fn on_send(&mut self, from: usize, to: usize, mut message: Message) -> Option<Message> {
        let [from, to] = [from, to].map(|node| self.sim.nodes[node].id.clone());
        self.sent.push((from, to, message.clone()));
        (self.alter)(&mut message);
        Some(message)
    }
}
