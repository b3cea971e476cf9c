//! The simulated cluster as its clients and its operator see it: requests go in, and outcomes come out.
//!
//! A workload supplies the buckets and the plugins. It then applies faults itself, or lets `faults` draw them.
//!
//! Invariant: every request has exactly one outcome, also if its node crashes.

mod directory;
mod faults;
mod members;
mod tokens;

use crate::clocks::Clocks;
use crate::cluster::Cluster;
use crate::disk::Image;
use crate::gossip::GossipShell as _;
use crate::node::{Node, Startup, read_settings};
use crate::scenario::{PluginCall, Scenario};
use crate::shell::Shell as _;
use crate::weather::{Sickness, Weather};
use directory::Directory;
use rand::{RngExt as _, SeedableRng as _};
use rand_chacha::ChaCha8Rng;
use rejoin_core::bucket::{BucketTable, Properties};
use rejoin_core::causality::object::Object;
use rejoin_core::causality::version::Version;
use rejoin_core::coordinator::feed::page::FeedPage;
use rejoin_core::coordinator::request::{GetError, GetReply, PutError, PutReply, PutRequest};
use rejoin_core::coordinator::scan::ScannedPage;
use rejoin_core::coordinator::unmerge::{UnmergeError, UnmergeRequest, Unmerged};
use rejoin_core::limits::silences::SIGN_OF_LIFE_MS;
use rejoin_core::machine::effect::Effect;
use rejoin_core::machine::event::Event;
use rejoin_core::machine::message::Message;
use rejoin_core::names::{BucketName, ClientId, Key, NodeId};
use rejoin_core::reconcile::answer::{Answer, GuestFailure};
use rejoin_core::reconcile::question::Question;
use rejoin_core::repair::settings::RepairSettings;
use rejoin_core::replica::backup_record::hints_of;
use rejoin_core::replica::disk::ReadSettings;
use rejoin_core::replica::disk_space::DiskSpace;
use rejoin_core::ring::member::Member;
use std::collections::BTreeMap;
use std::sync::Arc;

/// The nodes of [`Layout::hasty`].
pub const NODES: usize = 5;
/// A deadline that suits [`Layout::hasty`].
pub const TIMEOUT_MS: u64 = 300;
/// A run that takes longer is stuck, unless it moves [`Service::end_ms`].
pub const RUN_MS_MAX: u64 = 600_000;
/// How far a clock may be off.
pub const SKEW_MS: i64 = 50;

type Attempted = Result<Box<PutReply>, PutError>;

/// A write with a token, until both its attempts have ended.
struct RepeatedWrite {
    request: Box<PutRequest>,
    ends_ms: u64,
    outcomes: Vec<Attempted>,
}

pub struct Service {
    pub cluster: Cluster<Cue>,
    /// A client that still waits at this time fails the test.
    pub end_ms: u64,
    /// The versions with an expiry that were sent to a replica.
    pub expiring: Vec<Version>,
    pub plugin_calls: usize,
    /// Whether each write gets a token, and is sent twice.
    pub uses_tokens: bool,
    layout: Layout,
    plugins: Plugins,
    directory: Directory,
    /// What the random faults may put back, and whether they have.
    old_disk: Option<(usize, Image)>,
    has_lost_disk: bool,
    is_lossy: bool,
    keeps_changing: bool,
    /// The node at which each client waits, and what it learns if that node crashes.
    waiting: BTreeMap<ClientId, (usize, Outcome)>,
    repeated: BTreeMap<ClientId, RepeatedWrite>,
    arrived: Option<(ClientId, Outcome)>,
}

/// Answers the questions of the node with this name.
pub type Plugins = Box<dyn FnMut(&str, &Question) -> Answer>;

/// What a cluster starts with.
pub struct Layout {
    /// By their stored names.
    pub buckets: BucketTable,
    /// One for each node; empty names for a cluster without zones.
    pub zones: Vec<&'static str>,
    pub has_skew: bool,
    /// Whether real membership nodes run. Otherwise one catalog serves all nodes, which costs nothing while time passes.
    pub gossips: bool,
    /// Whether nodes notice at once that a peer has stopped or started.
    pub announces: bool,
    pub settings: RepairSettings,
    /// How a process reads its disk, by a random number.
    pub reads: fn(u64) -> Option<ReadSettings>,
    /// Applied to each message, to break the protocol on purpose.
    pub alter: fn(&mut Message),
}

/// What a client learns.
pub enum Outcome {
    Woken,
    Got(Result<Box<GetReply>, GetError>),
    Put(Result<Box<PutReply>, PutError>),
    Unmerged(Result<Unmerged, UnmergeError>),
    Scanned(Result<Box<ScannedPage>, GetError>),
    Followed(Result<Box<FeedPage>, GetError>),
}

pub enum Cue {
    Client(ClientId, Outcome),
    /// The second attempt of a write with a token.
    Repeat(ClientId),
    Fault,
    Restart(usize),
    ChangeMembers,
    LearnPlacement(usize),
    /// All nodes have learnt of the placement with this hash.
    Agree(u64),
}

pub fn is_unknown(error: &PutError) -> bool {
    matches!(error, PutError::Unknown { .. } | PutError::Unheard { .. })
}

impl Layout {
    /// Five nodes with short timers, so that a run of a few seconds meets all of them.
    pub fn hasty(seed: u64, buckets: BucketTable) -> Self {
        let mut rng = ChaCha8Rng::seed_from_u64(seed.rotate_left(32));
        Self {
            buckets,
            zones: vec![""; NODES],
            has_skew: true,
            gossips: false,
            announces: false,
            settings: RepairSettings {
                suspect_ms: 100,
                probe_ms: 150,
                fallback_after_ms: 60,
                hedge_after_ms: rng.random_range(0..2) * 10,
                sign_of_life_ms: rng.random_range(0..2) * SIGN_OF_LIFE_MS,
                hint_retry_ms: 150,
                anti_entropy_interval_ms: 0,
                reap_interval_ms: 0,
                ..RepairSettings::default()
            },
            reads: read_settings,
            alter: |_| {},
        }
    }
}

impl Service {
    /// A healthy cluster, whose nodes know each other.
    pub fn new(seed: u64, layout: Layout, plugins: Plugins) -> Self {
        let mut cluster = Cluster::new(seed, Vec::new());
        let mut members = Vec::new();
        for (index, zone) in layout.zones.iter().enumerate() {
            let id = NodeId::new(&format!("n{index}")).expect("a name");
            let mut clocks = Clocks::default();
            if layout.has_skew {
                clocks.skew_ms = cluster.rng.random_range(-SKEW_MS..SKEW_MS);
            }
            cluster.nodes.push(Node::new(id.clone(), clocks));
            members.push(Member {
                zone: (*zone).to_owned(),
                ..Member::new(id)
            });
        }
        cluster.network.delay_ms = 1..=4;
        let mut service = Self {
            cluster,
            end_ms: RUN_MS_MAX,
            expiring: Vec::new(),
            plugin_calls: 0,
            uses_tokens: false,
            directory: Directory::new(members, &layout.buckets),
            layout,
            plugins,
            old_disk: None,
            has_lost_disk: false,
            is_lossy: false,
            keeps_changing: false,
            waiting: BTreeMap::new(),
            repeated: BTreeMap::new(),
            arrived: None,
        };
        service.set_lossy(false);
        service.start_all();
        while !service.is_settled() {
            assert!(
                service.cluster.now_ms < RUN_MS_MAX,
                "the founders never agree"
            );
            service.run_for(100);
        }
        service
    }

    /// Whether messages get lost, reads are late, and plugins fail or are late.
    pub fn set_lossy(&mut self, is_lossy: bool) {
        self.is_lossy = is_lossy;
        self.cluster.network.loss = if is_lossy { 1.0 / 40.0 } else { 0.0 };
        self.cluster.weather = Weather {
            read_ms: Some(if is_lossy {
                |rng| {
                    let slowest_ms = if rng.random_ratio(1, 100) { 100 } else { 2 };
                    rng.random_range(0..slowest_ms)
                }
            } else {
                |rng| rng.random_range(0..2)
            }),
            sync_ms: Some(|rng| rng.random_range(1..6)),
            sync_failure: 0.0,
            watches_syncs: true,
        };
    }

    pub fn wake(&mut self, client: ClientId, after_ms: u64) {
        self.cluster
            .cue(after_ms, Cue::Client(client, Outcome::Woken));
    }

    /// Sends a write to any node that serves.
    pub fn write(&mut self, client: ClientId, request: PutRequest) {
        self.write_within(client, request, TIMEOUT_MS);
    }

    pub fn write_within(&mut self, client: ClientId, request: PutRequest, timeout_ms: u64) {
        self.submit(Event::Put {
            client,
            request: Box::new(request),
            timeout_ms,
        });
    }

    pub fn unmerge(&mut self, client: ClientId, request: UnmergeRequest) {
        self.submit(Event::Unmerge {
            client,
            request: Box::new(request),
            timeout_ms: TIMEOUT_MS,
        });
    }

    /// Sends a client's request to any node that serves.
    pub fn submit(&mut self, request: Event) {
        let node = self.any_serving();
        self.submit_at(node, request);
    }

    pub fn submit_at(&mut self, node: usize, request: Event) {
        match request {
            Event::Put {
                client,
                request,
                timeout_ms,
            } if self.uses_tokens => self.send_with_token(node, client, request, timeout_ms),
            request => self.deliver(node, request),
        }
    }

    fn any_serving(&mut self) -> usize {
        let nodes = 0..self.cluster.nodes.len();
        let serving = Vec::from_iter(nodes.filter(|node| self.serves(*node)));
        serving[self.cluster.rng.random_range(0..serving.len())]
    }

    fn deliver(&mut self, node: usize, request: Event) {
        let unheard = || PutError::Unheard {
            reason: "the node crashed".to_owned(),
        };
        let (client, after_crash) = match &request {
            Event::Get { client, .. } => (client, Outcome::Got(Err(GetError::NoAnswer))),
            Event::Scan { client, .. } => (client, Outcome::Scanned(Err(GetError::NoAnswer))),
            Event::Feed { client, .. } => (client, Outcome::Followed(Err(GetError::NoAnswer))),
            Event::Put { client, .. } => (client, Outcome::Put(Err(unheard()))),
            Event::Unmerge { client, .. } => (client, Outcome::Unmerged(Err(unheard()))),
            other => panic!("{other:?} is no request of a client"),
        };
        assert!(self.cluster.nodes[node].is_up(), "n{node} is down");
        self.waiting.insert(*client, (node, after_crash));
        self.step(node, request);
    }

    /// Runs until a client learns something.
    pub fn next_outcome(&mut self) -> (ClientId, Outcome) {
        loop {
            if let Some(arrived) = self.arrived.take() {
                return arrived;
            }
            assert!(self.advance(self.end_ms), "a client is never answered");
        }
    }

    /// Lets time pass while no client waits.
    pub fn run_for(&mut self, ms: u64) {
        self.run_to(self.cluster.now_ms + ms);
        assert!(self.arrived.is_none(), "a client was waiting");
    }

    /// Gives an event to every node that is up.
    pub fn tell_all(&mut self, event: &Event) {
        for node in 0..self.cluster.nodes.len() {
            self.step(node, event.clone());
        }
    }

    /// Changes a bucket on all nodes at once.
    pub fn edit(&mut self, bucket: &BucketName, change: impl FnOnce(&mut Properties)) {
        assert!(!self.layout.gossips, "the catalogs would undo it");
        change(self.layout.buckets.get_mut(bucket).expect("a bucket"));
        self.tell_all(&Event::Buckets(Arc::new(self.layout.buckets.clone())));
    }

    /// Starts a node that is down.
    pub fn start(&mut self, node: usize) {
        let incarnation = self.cluster.rng.random();
        let (placement, buckets) = if self.layout.gossips {
            let configuration = self.configuration(node);
            self.open_membership(node, configuration)
        } else {
            (self.placement(), Arc::new(self.layout.buckets.clone()))
        };
        let startup = Startup {
            incarnation,
            placement,
            buckets: Some(buckets),
            settings: self.layout.settings,
            reads: (self.layout.reads)(incarnation),
        };
        self.start_process(node, startup);
        if self.layout.announces {
            self.announce(node, true);
        }
        self.introduce(node, None);
    }

    /// Starts all nodes that are down.
    pub fn start_all(&mut self) {
        for node in 0..self.cluster.nodes.len() {
            if !self.cluster.nodes[node].is_up() {
                self.start(node);
            }
        }
    }

    /// Ends a process, which loses a part of what it had not synced.
    pub fn crash(&mut self, node: usize) {
        let unsynced = self.cluster.nodes[node].disk.borrow().unsynced();
        let kept = self.cluster.rng.random_range(0..=unsynced);
        self.end_process(node, kept);
    }

    /// Ends a process, which loses nothing.
    pub fn stop(&mut self, node: usize) {
        let unsynced = self.cluster.nodes[node].disk.borrow().unsynced();
        self.end_process(node, unsynced);
    }

    /// Crashes each node and starts it again. What was synced stays.
    pub fn restart_all(&mut self) {
        for node in 0..self.cluster.nodes.len() {
            self.crash(node);
            self.start(node);
        }
    }

    /// Ends a node's sickness. A disk that has room again needs no restart. Damaged records stay until they are repaired.
    pub fn cure(&mut self, node: usize) {
        match self.cluster.nodes[node].sickness.take() {
            None => {}
            Some(Sickness::Room(_)) => self.set_room(node, DiskSpace::Ok),
            Some(_) => {
                self.stop(node);
                self.start(node);
            }
        }
    }

    /// All readable copies and hints of a key, synced, and the latest wall-clock time. Starts the nodes that are down.
    pub fn stored(&mut self, key: &Key) -> (Object, u64) {
        self.start_all();
        let partition = self.placement().partition_of(key);
        let Cluster { nodes, now_ms, .. } = &mut self.cluster;
        let homes = Vec::from_iter(nodes.iter().map(|node| node.id.clone()));
        let mut object = Object::default();
        for node in nodes.iter_mut() {
            let machine = node.machine_mut();
            if let Ok((record, _)) = machine.inspect(key) {
                object.sync(record.object);
            }
            for (_, hint) in hints_of(machine.storage(), homes.iter(), partition, key) {
                object.sync(hint);
            }
        }
        let clocks = nodes.iter().map(|node| node.now(*now_ms).wall_ms);
        (object, clocks.max().expect("there are nodes"))
    }

    fn end_process(&mut self, node: usize, kept: usize) {
        self.cluster.nodes[node].crash(kept);
        for (client, (_, outcome)) in self.waiting.extract_if(.., |_, (at, _)| *at == node) {
            self.cluster.cue(1, Cue::Client(client, outcome));
        }
        if self.layout.announces {
            self.announce(node, false);
        }
    }

    fn reply(&mut self, client: ClientId, outcome: Outcome) {
        assert!(self.waiting.remove(&client).is_some(), "a second reply");
        self.cluster.cue(1, Cue::Client(client, outcome));
    }

    fn is_unlucky(&mut self, one_in: u32) -> bool {
        self.is_lossy && self.cluster.rng.random_ratio(1, one_in)
    }
}

impl Scenario for Service {
    type Cue = Cue;
    type Notes = ();

    fn cluster(&mut self) -> &mut Cluster<Cue> {
        &mut self.cluster
    }

    fn on_cue(&mut self, cue: Cue) {
        match cue {
            Cue::Client(client, outcome) => self.arrived = self.on_ended(client, outcome),
            Cue::Repeat(client) => self.repeat(client),
            Cue::Fault => self.inject_fault(),
            Cue::Restart(node) if self.cluster.nodes[node].is_up() => {}
            Cue::Restart(node) => self.start(node),
            Cue::ChangeMembers => self.change_any_member(),
            Cue::LearnPlacement(node) => self.step(node, Event::Placement(self.placement())),
            Cue::Agree(hash) => self.agree(hash),
        }
    }

    fn answer(&mut self, call: PluginCall) -> Option<(u64, Answer)> {
        self.plugin_calls += 1;
        let answer = if self.is_unlucky(30) {
            Answer::Failed(GuestFailure::Busy)
        } else {
            (self.plugins)(self.cluster.nodes[call.node].id.as_str(), &call.question)
        };
        let slowest_ms = if self.is_unlucky(20) { 250 } else { 3 };
        Some((self.cluster.rng.random_range(0..slowest_ms), answer))
    }

    fn on_report(&mut self, node: usize, effect: Effect) {
        let id = &self.cluster.nodes[node].id;
        match effect {
            Effect::ReplyGet { client, outcome } => self.reply(client, Outcome::Got(outcome)),
            Effect::ReplyPut { client, outcome } => self.reply(client, Outcome::Put(outcome)),
            Effect::ReplyScan { client, outcome } => self.reply(client, Outcome::Scanned(outcome)),
            Effect::ReplyFeed { client, outcome } => self.reply(client, Outcome::Followed(outcome)),
            Effect::ReplyUnmerge { client, outcome } => {
                self.reply(client, Outcome::Unmerged(outcome))
            }
            Effect::Changed(_) | Effect::Resync | Effect::WakeFeeds(_) => {} // Nobody watches.
            progress => {
                if self.directory.on_progress(id, progress) {
                    self.spread_placement();
                }
            }
        }
    }

    fn on_send(&mut self, _: usize, _: usize, mut message: Message) -> Option<Message> {
        if let Message::Write { object, .. } = &message {
            let expiring = object.values().filter(|it| it.expires_at_ms.is_some());
            self.expiring.extend(expiring.cloned());
        }
        (self.layout.alter)(&mut message);
        Some(message)
    }

    fn on_disk_failure(&mut self, node: usize) {
        self.crash(node);
    }
}
