//! Five machines with one bucket, their links and their disks, and the faults that hit them.
//!
//! `src/sandbox/tests/sim_types` runs it too, with real plugins and a script of faults.
//!
//! Invariant: at most one disk of a run loses synced data, so a write that two nodes have acknowledged survives.

use super::membership::Membership;
use crate::disk::Handle;
use crate::disk::{Defect, Image};
use crate::node::Node;
use crate::node::read_settings;
use bytes::Bytes;
use rand::{RngExt as _, SeedableRng as _};
use rand_chacha::ChaCha8Rng;
use rejoin_core::bucket::{Binding, BucketTable, DataType, Policy, Properties};
use rejoin_core::causality::object::Object;
use rejoin_core::causality::version::Version;
use rejoin_core::coordinator::feed::page::FeedPage;
use rejoin_core::coordinator::request::{
    GetReply, GetRequest, PutError, PutReply, PutRequest, ReadOptions, UnknownCause, WriteKind,
    WriteTerms,
};
use rejoin_core::coordinator::scan::ScannedPage;
use rejoin_core::coordinator::unmerge::{UnmergeRequest, Unmerged};
use rejoin_core::machine::effect::Effect;
use rejoin_core::machine::event::Event;
use rejoin_core::machine::message::Message;
use rejoin_core::names::{BucketName, ClientId, Digest, Key, NodeId};
use rejoin_core::reconcile::answer::{Answer, GuestFailure};
use rejoin_core::reconcile::question::Question;
use rejoin_core::repair::settings::RepairSettings;
use rejoin_core::replica::backup_record::hints_of;
use rejoin_core::ring::member::Member;
use std::collections::BTreeMap;
use std::sync::Arc;

pub const NODES: usize = 5;
pub const TIMEOUT_MS: u64 = 300;
pub const RUN_MS_MAX: u64 = 600_000;
/// How far a clock may be off.
pub const SKEW_MS: i64 = 50;
/// Every node learns of a placement within this time, each at its own moment.
const GOSSIP_MS: u64 = 40;

/// Answers the questions of the node with this name.
pub type Guests = Box<dyn FnMut(&str, &Question) -> Answer>;

/// What a cluster starts with.
pub struct Layout {
    pub buckets: BucketTable,
    /// The key that `stored` looks at.
    pub key: Key,
    pub zones: [&'static str; NODES],
    pub has_skew: bool,
}

/// What a client learns.
pub enum Outcome {
    Woken,
    Got(Option<Box<GetReply>>),
    Put(Result<Box<PutReply>, PutError>),
    Unmerged(Unmerged),
    #[allow(dead_code, reason = "only `sim_types` scans")]
    Scanned(Option<Box<ScannedPage>>),
    #[allow(dead_code, reason = "only `sim_types` follows a feed")]
    Followed(Option<Box<FeedPage>>),
}

enum Happening {
    /// For a process, named by its node and the number of its start.
    Input(usize, u64, Event),
    /// The disk has synced so many batches, and the acknowledgement can leave.
    Synced(usize, u64, u64, NodeId, Message),
    Client(ClientId, Outcome),
    Fault,
    Restart(usize),
    ChangeMembers,
    LearnPlacement(usize),
    /// All nodes have learnt of the placement with this hash.
    Agree(u64),
}

pub struct Cluster {
    pub rng: ChaCha8Rng,
    pub now_ms: u64,
    /// A run that gets this far is stuck.
    pub end_ms: u64,
    /// The versions with an expiry that were sent to a replica.
    pub expiring: Vec<Version>,
    pub guest_calls: usize,
    pub membership: Membership,
    pub nodes: Vec<Node>,
    pub key: Key,
    buckets: Arc<BucketTable>,
    settings: RepairSettings,
    guests: Guests,
    /// Whether messages get lost, and guests fail or are late.
    pub is_lossy: bool,
    /// Which side of a partition each node is on, and whether senders notice the cut.
    pub sides: [bool; NODES],
    pub is_cut_noticed: bool,
    old_disk: Option<(usize, Image)>,
    has_lost_disk: bool,
    keeps_changing: bool,
    agenda: BTreeMap<(u64, u64), Happening>,
    scheduled: u64,
    /// The node at which each client waits, and whether for a write.
    waiting: BTreeMap<ClientId, (usize, bool)>,
}

pub fn key() -> Key {
    let bucket = BucketName::new("b").expect("a name");
    Key::new(bucket, Bytes::from_static(b"k")).expect("a key")
}

pub fn counter_bucket(is_exact: bool) -> Properties {
    Properties {
        policy: Policy::Resolver(Binding::new(Digest([1; 32]))),
        merge_on_put: true,
        data_type: Some(DataType {
            name: "counter".to_owned(),
            is_exact,
        }),
        ..Properties::default()
    }
}

pub fn delete() -> PutRequest {
    PutRequest::background(key(), 0)
}

pub fn put(value: Vec<u8>, request_id: Vec<u8>) -> PutRequest {
    PutRequest {
        version: Version::value(value, 0),
        terms: WriteTerms {
            request_id: request_id.into(),
            ..WriteTerms::default()
        },
        ..delete()
    }
}

pub fn increment(number: u8) -> PutRequest {
    let mut request = put(vec![number], vec![number]);
    request.terms.kind = WriteKind::Operation;
    request
}

pub fn is_unknown(error: &PutError) -> bool {
    matches!(error, PutError::Unknown { .. } | PutError::Unheard { .. })
}

impl Cluster {
    pub fn new(
        seed: u64,
        properties: Properties,
        guests: impl Into<Guests>,
        has_faults: bool,
    ) -> Self {
        let layout = Layout {
            buckets: BucketTable::from([(key().bucket().clone(), properties)]),
            key: key(),
            zones: [""; NODES],
            has_skew: has_faults,
        };
        let mut cluster = Self::healthy(seed, layout, guests.into());
        if has_faults {
            cluster.is_lossy = true;
            cluster.schedule(20, Happening::Fault);
        }
        cluster
    }

    pub fn healthy(seed: u64, layout: Layout, guests: Guests) -> Self {
        let mut rng = ChaCha8Rng::seed_from_u64(seed);
        let nodes: Vec<Node> = (0..NODES)
            .map(|index| {
                let id = NodeId::new(&format!("n{index}")).expect("a name");
                let skew_ms = if layout.has_skew {
                    rng.random_range(-SKEW_MS..SKEW_MS)
                } else {
                    0
                };
                Node::new(id, (skew_ms, 0), Defect::None)
            })
            .collect();
        let member = |(node, zone): (&Node, &str)| Member {
            zone: zone.to_owned(),
            ..Member::new(node.id.clone())
        };
        let members = nodes.iter().zip(layout.zones).map(member).collect();
        let mut cluster = Self {
            settings: RepairSettings {
                suspect_ms: 100,
                probe_ms: 150,
                fallback_after_ms: 60,
                hedge_after_ms: rng.random_range(0..2) * 10,
                hint_retry_ms: 150,
                anti_entropy_interval_ms: 0,
                reap_interval_ms: 0,
                converge_quiet_ms: rng.random_range(0..2) * 30,
                ..RepairSettings::default()
            },
            rng,
            now_ms: 0,
            end_ms: RUN_MS_MAX,
            expiring: Vec::new(),
            guest_calls: 0,
            nodes,
            key: layout.key,
            membership: Membership::new(members),
            buckets: Arc::new(layout.buckets),
            guests,
            is_lossy: false,
            sides: [false; NODES],
            is_cut_noticed: false,
            old_disk: None,
            has_lost_disk: false,
            keeps_changing: false,
            agenda: BTreeMap::new(),
            scheduled: 0,
            waiting: BTreeMap::new(),
        };
        (0..NODES).for_each(|node| cluster.start(node));
        cluster
    }

    /// From now on, one node after the other leaves and joins again.
    pub fn keep_changing_members(&mut self) {
        self.keeps_changing = true;
        let after_ms = self.rng.random_range(0..200);
        self.schedule(after_ms, Happening::ChangeMembers);
    }

    pub fn change_members(&mut self) {
        let leaver = self.rng.random_range(0..NODES);
        self.membership.change(self.nodes[leaver].id.clone());
        self.gossip();
    }

    pub fn wake(&mut self, client: ClientId, after_ms: u64) {
        self.schedule(after_ms, Happening::Client(client, Outcome::Woken));
    }

    /// Sends a get to any node that is up.
    pub fn get(&mut self, client: ClientId) {
        let request = GetRequest {
            key: key(),
            options: ReadOptions::default(),
        };
        let event = Event::Get {
            client,
            request,
            timeout_ms: TIMEOUT_MS,
        };
        self.submit(client, event, false);
    }

    /// Sends a write to any node that is up.
    pub fn write(&mut self, client: ClientId, request: PutRequest) {
        self.write_within(client, request, TIMEOUT_MS);
    }

    pub fn write_within(&mut self, client: ClientId, request: PutRequest, timeout_ms: u64) {
        let event = Event::Put {
            client,
            request: Box::new(request),
            timeout_ms,
        };
        self.submit(client, event, true);
    }

    pub fn unmerge(&mut self, client: ClientId, request: UnmergeRequest) {
        let event = Event::Unmerge {
            client,
            request: Box::new(request),
            timeout_ms: TIMEOUT_MS,
        };
        self.submit(client, event, true);
    }

    /// Changes the bucket on all nodes at once.
    pub fn edit(&mut self, change: impl FnOnce(&mut Properties)) {
        let buckets = Arc::make_mut(&mut self.buckets);
        change(
            buckets
                .get_mut(self.key.bucket())
                .expect("the key's bucket"),
        );
        for node in 0..NODES {
            if self.nodes[node].is_up() {
                self.step(node, Event::Buckets(self.buckets.clone()));
            }
        }
    }

    /// The entries that any node's merge log has for the key.
    pub fn logged(&mut self) -> usize {
        let machines = self
            .nodes
            .iter_mut()
            .filter_map(|node| node.machine.as_mut());
        let logs = machines.map(|machine| machine.inspect(&key()).expect("readable").1.len());
        logs.max().unwrap_or(0)
    }

    /// Runs until a client learns something.
    pub fn next_outcome(&mut self) -> (ClientId, Outcome) {
        loop {
            assert!(self.now_ms < self.end_ms, "a client is never answered");
            let alarms = (0..NODES).filter_map(|node| Some((self.nodes[node].wakes_at()?, node)));
            let due_ms = self.agenda.keys().next().map_or(u64::MAX, |(at, _)| *at);
            if let Some((at_ms, node)) = alarms.min().filter(|(at_ms, _)| *at_ms < due_ms) {
                self.now_ms = self.now_ms.max(at_ms);
                self.step(node, Event::Tick);
                continue;
            }
            let (_, happening) = self.agenda.pop_first().expect("a client waits");
            self.now_ms = due_ms;
            match happening {
                Happening::Client(client, outcome) => return (client, outcome),
                Happening::Input(node, life, event) if self.runs(node, life) => {
                    self.step(node, event)
                }
                Happening::Synced(node, life, batches, to, message) if self.runs(node, life) => {
                    self.nodes[node].disk.borrow_mut().sync_to(batches);
                    self.send(node, &to, message);
                }
                Happening::LearnPlacement(node) if self.nodes[node].is_up() => {
                    self.step(node, Event::Placement(self.membership.placement.clone()))
                }
                Happening::Input(..) | Happening::Synced(..) | Happening::LearnPlacement(_) => {}
                Happening::ChangeMembers => self.change_members(),
                Happening::Agree(hash) => self.agree(hash),
                Happening::Fault => self.inject_fault(),
                Happening::Restart(node) => self.start(node),
            }
        }
    }

    /// All copies and hints of the key, synced, and the latest wall-clock time.
    pub fn stored(&mut self) -> (Object, u64) {
        let mut object = Object::default();
        let homes: Vec<NodeId> = self.nodes.iter().map(|node| node.id.clone()).collect();
        let partition = self.membership.placement.partition_of(&self.key);
        for node in 0..NODES {
            if !self.nodes[node].is_up() {
                self.start(node);
            }
            let machine = self.nodes[node].machine.as_mut().expect("it runs");
            object.sync(machine.inspect(&self.key).expect("readable").0.object);
            for (_, hint) in hints_of(machine.storage(), homes.iter(), partition, &self.key) {
                object.sync(hint);
            }
        }
        let clocks = self.nodes.iter().map(|node| node.now(self.now_ms).wall_ms);
        (object, clocks.max().expect("there are nodes"))
    }

    /// Stops all nodes and starts them again. What was synced stays.
    pub fn restart_all(&mut self) {
        for node in 0..NODES {
            self.crash(node);
            self.start(node);
        }
    }

    fn schedule(&mut self, after_ms: u64, happening: Happening) {
        self.scheduled += 1;
        let at = (self.now_ms + after_ms, self.scheduled);
        self.agenda.insert(at, happening);
    }

    fn gossip(&mut self) {
        for node in 0..NODES {
            let after_ms = self.rng.random_range(1..GOSSIP_MS);
            self.schedule(after_ms, Happening::LearnPlacement(node));
        }
        let hash = self.membership.placement.hash();
        self.schedule(GOSSIP_MS, Happening::Agree(hash));
    }

    /// Former owners drop their copies only under a placement that all nodes are known to use.
    fn agree(&mut self, hash: u64) {
        let placement = &mut self.membership.placement;
        if placement.hash() != hash || placement.is_agreed() {
            return;
        }
        *placement = Arc::new(placement.agreed());
        if placement.is_settled() && self.keeps_changing {
            self.keep_changing_members();
        }
        self.gossip();
    }

    fn runs(&self, node: usize, life: u64) -> bool {
        self.nodes[node].is_up() && self.nodes[node].life == life
    }

    pub fn start(&mut self, node: usize) {
        let incarnation = self.rng.random();
        let view = (self.membership.placement.clone(), self.buckets.clone());
        let effects = self.nodes[node].start(
            incarnation,
            view,
            (self.settings, read_settings(incarnation)),
            self.now_ms,
        );
        self.execute(node, effects);
    }

    pub fn submit(&mut self, client: ClientId, event: Event, is_write: bool) {
        let members = self.membership.placement.nodes();
        let serves = |node: &Node| node.is_up() && members.contains(&node.id);
        let up: Vec<usize> = (0..NODES).filter(|it| serves(&self.nodes[*it])).collect();
        let node = up[self.rng.random_range(0..up.len())];
        self.submit_at(node, client, event, is_write);
    }

    pub fn submit_at(&mut self, node: usize, client: ClientId, event: Event, is_write: bool) {
        self.waiting.insert(client, (node, is_write));
        self.step(node, event);
    }

    pub fn step(&mut self, node: usize, event: Event) {
        let now = self.nodes[node].now(self.now_ms);
        let mut effects = Vec::new();
        let machine = self.nodes[node].machine.as_mut().expect("it runs");
        machine.step(now, event, &mut effects);
        self.nodes[node].disturb();
        self.nodes[node].disk.borrow_mut().take_log();
        self.execute(node, effects);
    }

    fn execute(&mut self, node: usize, effects: Vec<Effect>) {
        let life = self.nodes[node].life;
        for effect in effects {
            match effect {
                Effect::Send { to, message } => self.send(node, &to, message),
                Effect::SendOnceSynced { to, message } => {
                    let batches = self.nodes[node].disk.borrow().batches();
                    let after_ms = self.rng.random_range(1..6);
                    self.schedule(
                        after_ms,
                        Happening::Synced(node, life, batches, to, message),
                    );
                }
                Effect::Read(job) => {
                    let event = Event::Read(job.run(&Handle(self.nodes[node].disk.clone())));
                    let slowest_ms = if self.is_unlucky(50) { 100 } else { 2 };
                    let after_ms = self.rng.random_range(0..slowest_ms);
                    self.schedule(after_ms, Happening::Input(node, life, event));
                }
                Effect::Ask {
                    request_id,
                    question,
                    ..
                } => {
                    self.guest_calls += 1;
                    let answer = if self.is_unlucky(30) {
                        Answer::Failed(GuestFailure::Busy)
                    } else {
                        (self.guests)(self.nodes[node].id.as_str(), &question)
                    };
                    let slowest_ms = if self.is_unlucky(20) { 250 } else { 3 };
                    let after_ms = self.rng.random_range(0..slowest_ms);
                    let event = Event::Answered { request_id, answer };
                    self.schedule(after_ms, Happening::Input(node, life, event));
                }
                Effect::ReplyGet { client, outcome } => {
                    self.tell(client, Outcome::Got(outcome.ok()))
                }
                Effect::ReplyPut { client, outcome } => self.tell(client, Outcome::Put(outcome)),
                Effect::ReplyScan { client, outcome } => {
                    self.tell(client, Outcome::Scanned(outcome.ok()))
                }
                Effect::ReplyFeed { client, outcome } => {
                    self.tell(client, Outcome::Followed(outcome.ok()))
                }
                Effect::ReplyUnmerge { client, outcome } => {
                    self.tell(client, Outcome::Unmerged(outcome.expect("no faults")))
                }
                Effect::Progress {
                    change,
                    partition,
                    stage,
                } => {
                    let id = self.nodes[node].id.clone();
                    let is_new = self.membership.on_progress(id, change, partition, stage);
                    if is_new {
                        self.gossip();
                    }
                }
                _ => {}
            }
        }
    }

    fn tell(&mut self, client: ClientId, outcome: Outcome) {
        assert!(self.waiting.remove(&client).is_some(), "a second reply");
        self.schedule(1, Happening::Client(client, outcome));
    }

    fn is_unlucky(&mut self, one_in: u32) -> bool {
        self.is_lossy && self.rng.random_ratio(1, one_in)
    }

    fn send(&mut self, from: usize, to: &NodeId, message: Message) {
        if let Message::Write { object, .. } = &message {
            let expiring = object.values().filter(|it| it.expires_at_ms.is_some());
            self.expiring.extend(expiring.cloned());
        }
        let target = self.nodes.iter().position(|node| node.id == *to);
        let target = target.expect("a member");
        let is_cut = self.sides[from] != self.sides[target];
        if !self.nodes[target].is_up() || (is_cut && self.is_cut_noticed) {
            if let Some(message) = message.undelivered() {
                self.deliver(target, from, message);
            }
        } else if target == from || !(is_cut || self.is_unlucky(40)) {
            self.deliver(from, target, message);
        }
    }

    fn deliver(&mut self, from: usize, to: usize, message: Message) {
        let from = self.nodes[from].id.clone();
        let life = self.nodes[to].life;
        let after_ms = self.rng.random_range(1..5);
        let event = Event::Message { from, message };
        self.schedule(after_ms, Happening::Input(to, life, event));
    }

    fn inject_fault(&mut self) {
        let node = self.rng.random_range(0..NODES);
        let all_are_up = self.nodes.iter().all(Node::is_up);
        match self.rng.random_range(0..8) {
            0..3 => {
                self.sides = self.rng.random();
                self.is_cut_noticed = self.rng.random_ratio(3, 4);
            }
            3..5 => self.sides = [false; NODES],
            5 if self.old_disk.is_none() => {
                self.old_disk = Some((node, self.nodes[node].disk.borrow().image()));
            }
            kind if all_are_up => {
                let loses_disk = kind != 6 && !self.has_lost_disk;
                // Without an older image, the disk is wiped.
                let old_disk = self.old_disk.take_if(|_| loses_disk);
                let (node, image) = old_disk.unwrap_or((node, Image::new()));
                self.crash(node);
                if loses_disk {
                    self.has_lost_disk = true;
                    self.nodes[node].disk.borrow_mut().restore(image);
                }
                let after_ms = self.rng.random_range(1..150);
                self.schedule(after_ms, Happening::Restart(node));
            }
            _ => {}
        }
        let after_ms = self.rng.random_range(20..150);
        self.schedule(after_ms, Happening::Fault);
    }

    pub fn crash(&mut self, node: usize) {
        let unsynced = self.nodes[node].disk.borrow().unsynced();
        let kept = self.rng.random_range(0..=unsynced);
        self.nodes[node].crash(kept);
        for (client, (at, is_write)) in self.waiting.clone() {
            let lost = PutError::Unheard {
                cause: UnknownCause::Shortage,
                reason: "the node crashed".to_owned(),
            };
            match (at == node, is_write) {
                (true, true) => self.tell(client, Outcome::Put(Err(lost))),
                (true, false) => self.tell(client, Outcome::Got(None)),
                (false, _) => {}
            }
        }
    }
}
