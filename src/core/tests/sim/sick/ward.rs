//! Machines whose disks and links can be in a lasting bad state, and the part of the shell that measures them.

use crate::disk::{Defect, Handle};
use crate::node::Node;
use crate::ordered::membership::Membership;
use bytes::Bytes;
use rand::{RngExt as _, SeedableRng as _};
use rand_chacha::ChaCha8Rng;
use rejoin_core::bucket::BucketTable;
use rejoin_core::limits::disk::DISK_LOOK_MS;
use rejoin_core::limits::links::{LANE_LATE_MS, LANE_QUEUE_MS};
use rejoin_core::limits::zones::SIGN_OF_LIFE_MS;
use rejoin_core::limits::{
    MESSAGE_LIFE_MS_MAX, PEER_MESSAGE_SMALL_BYTES, TOMBSTONE_HORIZON_MS_MIN,
};
use rejoin_core::machine::effect::Effect;
use rejoin_core::machine::event::Event;
use rejoin_core::machine::message::Message;
use rejoin_core::metadata::row::{Fact, Subject};
use rejoin_core::names::NodeId;
use rejoin_core::repair::settings::RepairSettings;
use rejoin_core::replica::disk::ReadSettings;
use rejoin_core::replica::disk_space::{DiskReport, DiskSpace};
use rejoin_core::replica::layout::object_at;
use rejoin_core::replica::storage::{Batch, Item, Storage, StorageError};
use rejoin_core::ring::member::Member;
use rejoin_core::ring::placement::Placement;
use rejoin_core::ring::refill::{Refill, RefillCause};
use std::collections::BTreeMap;
use std::ops::Range;
use std::sync::Arc;

/// Longer than any run.
pub const FOR_EVER_MS: u64 = 100_000_000;
/// 100 kbit/s.
const NARROW_BYTES_PER_MS: u64 = 12;

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum State {
    Well,
    Dead,
    Room(DiskSpace),
    /// Half of its records fail their checksums.
    Damaged,
    FailingReads,
    ReadsTake(u64),
    SyncsTake(u64),
    NarrowLinks,
}

enum Happening {
    Input(Event),
    Synced(u64, NodeId, Message),
    /// The shell looks at a sync that began at this time.
    Look(u64),
}

pub struct Ward {
    pub now_ms: u64,
    /// How far all wall clocks have been put forward.
    pub ahead_ms: u64,
    pub nodes: Vec<Node>,
    pub membership: Membership,
    pub states: Vec<State>,
    rng: ChaCha8Rng,
    buckets: Arc<BucketTable>,
    alter: fn(&mut Message),
    /// By time and number, for a node's process.
    agenda: BTreeMap<(u64, u64), (usize, u64, Happening)>,
    scheduled: u64,
    link_free_ms: BTreeMap<(usize, usize), u64>,
    sync_ends_ms: Vec<u64>,
    replies: Vec<Effect>,
}

struct Unreadable;

impl Storage for Unreadable {
    fn get(&self, _: &[u8]) -> Result<Option<Bytes>, StorageError> {
        Err(StorageError::Failed("simulated".to_owned()))
    }

    fn scan(&self, _: Range<Bytes>, _: usize) -> Result<Vec<Item>, StorageError> {
        Err(StorageError::Failed("simulated".to_owned()))
    }

    fn apply(&mut self, _: Batch) -> Result<(), StorageError> {
        unreachable!("a read job writes nothing")
    }

    fn sync(&mut self) -> Result<(), StorageError> {
        unreachable!("a read job writes nothing")
    }
}

impl Ward {
    pub fn new(seed: u64, zones: &[&str], buckets: BucketTable, alter: fn(&mut Message)) -> Self {
        let id = |index| NodeId::new(&format!("n{index}")).expect("a name");
        let member = |(index, zone): (usize, &&str)| Member {
            zone: zone.to_string(),
            ..Member::new(id(index))
        };
        let mut ward = Self {
            now_ms: 0,
            ahead_ms: 0,
            nodes: Vec::from_iter(
                (0..zones.len()).map(|index| Node::new(id(index), (0, 0), Defect::None)),
            ),
            membership: Membership::new(zones.iter().enumerate().map(member).collect()),
            states: vec![State::Well; zones.len()],
            rng: ChaCha8Rng::seed_from_u64(seed),
            buckets: Arc::new(buckets),
            alter,
            agenda: BTreeMap::new(),
            scheduled: 0,
            link_free_ms: BTreeMap::new(),
            sync_ends_ms: vec![0; zones.len()],
            replies: Vec::new(),
        };
        // A change moves the replicas of each zone only if the catalog has such a bucket.
        for (name, bucket) in ward.buckets.iter() {
            let subject = Subject::Bucket(name.clone());
            let fact = Fact::Bucket(bucket.clone());
            ward.membership
                .catalog
                .edit(subject, fact, id(0))
                .expect("in bounds");
        }
        (0..zones.len()).for_each(|node| ward.start(node));
        ward
    }

    pub fn afflict(&mut self, node: usize, state: State) {
        self.states[node] = state;
        match state {
            State::Dead => self.stop(node),
            State::Room(room) => self.step(node, Event::Room(room)),
            State::Damaged => {
                let mut disk = self.nodes[node].disk.borrow_mut();
                for place in disk
                    .image()
                    .keys()
                    .filter(|place| object_at(place).is_some())
                {
                    if self.rng.random() {
                        disk.corrupt(place);
                    }
                }
            }
            _ => {}
        }
    }

    /// A disk that has room again needs no restart.
    pub fn cure(&mut self, node: usize) {
        match std::mem::replace(&mut self.states[node], State::Well) {
            State::Well => {}
            State::Room(_) => self.step(node, Event::Room(DiskSpace::Ok)),
            _ => {
                self.stop(node);
                self.start(node);
            }
        }
    }

    pub fn replace_disk(&mut self, node: usize) {
        self.stop(node);
        self.nodes[node].disk.borrow_mut().wipe();
        let refill = Refill::finished(1, 1, RefillCause::Loss);
        self.set_refill(node, refill.begun(self.membership.placement.partitions()));
        self.start(node);
    }

    pub fn gossip(&mut self) {
        self.tell_all(&Event::Placement(self.membership.placement.clone()));
    }

    pub fn tell_all(&mut self, event: &Event) {
        for node in 0..self.nodes.len() {
            self.schedule(0, node, Happening::Input(event.clone()));
        }
    }

    pub fn run_for(&mut self, ms: u64) {
        let end_ms = self.now_ms + ms;
        while self.advance(end_ms) {}
        self.now_ms = end_ms;
    }

    /// Sends requests at the same moment, and returns their replies in the order in which they came.
    pub fn ask(&mut self, requests: Vec<(usize, Event)>) -> Vec<Effect> {
        let count = requests.len();
        let end_ms = self.now_ms + MESSAGE_LIFE_MS_MAX;
        for (node, event) in requests {
            self.step(node, event);
        }
        while self.replies.len() < count {
            assert!(self.advance(end_ms), "a client is never answered");
        }
        std::mem::take(&mut self.replies)
    }

    fn set_refill(&mut self, node: usize, refill: Refill) {
        let placement = Placement::clone(&self.membership.placement);
        let refills = BTreeMap::from([(self.nodes[node].id.clone(), refill)]);
        self.membership.placement = Arc::new(placement.with_refills(refills));
        self.gossip();
    }

    fn stop(&mut self, node: usize) {
        let unsynced = self.nodes[node].disk.borrow().unsynced();
        self.nodes[node].crash(unsynced);
        self.announce(node, false);
    }

    fn start(&mut self, node: usize) {
        let settings = RepairSettings {
            hedge_after_ms: self.rng.random_range(0..2) * 10,
            sign_of_life_ms: SIGN_OF_LIFE_MS,
            anti_entropy_interval_ms: 0,
            reap_interval_ms: 0,
            tombstone_horizon_ms: TOMBSTONE_HORIZON_MS_MIN,
            ..RepairSettings::default()
        };
        let reads = ReadSettings {
            cache_bytes: [0, 4_000][self.rng.random_range(0..2)],
            jobs_max: 16,
        };
        let view = (self.membership.placement.clone(), self.buckets.clone());
        let effects = self.nodes[node].start(
            self.rng.random(),
            view,
            (settings, Some(reads)),
            self.now_ms,
        );
        self.execute(node, effects);
        self.announce(node, true);
    }

    fn announce(&mut self, node: usize, is_connected: bool) {
        for other in (0..self.nodes.len()).filter(|other| *other != node) {
            let node = self.nodes[node].id.clone();
            self.schedule(
                0,
                other,
                Happening::Input(Event::Peer { node, is_connected }),
            );
        }
    }

    /// Lets the next thing happen, unless it is later than this.
    fn advance(&mut self, end_ms: u64) -> bool {
        let nodes = self.nodes.iter().enumerate();
        let alarm = nodes
            .filter_map(|(index, node)| Some((node.wakes_at()?, index)))
            .min();
        let due_ms = self.agenda.keys().next().map_or(u64::MAX, |(at, _)| *at);
        if let Some((at_ms, node)) = alarm.filter(|(at_ms, _)| *at_ms < due_ms.min(end_ms)) {
            self.now_ms = self.now_ms.max(at_ms);
            self.step(node, Event::Tick);
            return true;
        }
        if due_ms > end_ms {
            return false;
        }
        let (_, (node, life, happening)) = self.agenda.pop_first().expect("it is due");
        self.now_ms = due_ms;
        match happening {
            _ if !self.nodes[node].is_up() || self.nodes[node].life != life => {}
            Happening::Input(event) => self.step(node, event),
            Happening::Synced(batches, to, message) => {
                self.nodes[node].disk.borrow_mut().sync_to(batches);
                self.send(node, &to, message);
            }
            Happening::Look(since_ms) => {
                let sync_ms = self.now_ms - since_ms;
                self.step(
                    node,
                    Event::Disk(DiskReport {
                        spare_bytes: None,
                        sync_ms,
                    }),
                );
                if matches!(self.states[node], State::SyncsTake(ms) if sync_ms < ms) {
                    self.schedule(DISK_LOOK_MS, node, Happening::Look(since_ms));
                }
            }
        }
        true
    }

    fn schedule(&mut self, after_ms: u64, node: usize, happening: Happening) {
        self.scheduled += 1;
        let at = (self.now_ms + after_ms, self.scheduled);
        self.agenda
            .insert(at, (node, self.nodes[node].life, happening));
    }

    fn step(&mut self, node: usize, event: Event) {
        self.scheduled += 1;
        assert!(self.scheduled < 3_000_000, "n{node} never comes to rest");
        let mut now = self.nodes[node].now(self.now_ms);
        now.wall_ms += self.ahead_ms;
        let mut effects = Vec::new();
        let machine = self.nodes[node].machine.as_mut().expect("it runs");
        machine.step(now, event, &mut effects);
        self.nodes[node].disturb();
        self.nodes[node].disk.borrow_mut().take_log();
        self.execute(node, effects);
    }

    fn execute(&mut self, node: usize, effects: Vec<Effect>) {
        let id = self.nodes[node].id.clone();
        for effect in effects {
            match effect {
                Effect::Send { to, message } => self.send(node, &to, message),
                Effect::SendOnceSynced { to, message } => {
                    let batches = self.nodes[node].disk.borrow().batches();
                    let after_ms = self.sync(node);
                    self.schedule(after_ms, node, Happening::Synced(batches, to, message));
                }
                Effect::Read(job) => {
                    let disk = Handle(self.nodes[node].disk.clone());
                    let (job, after_ms) = match self.states[node] {
                        State::FailingReads => (job.run(&Unreadable), 1),
                        State::ReadsTake(ms) => (job.run(&disk), ms),
                        _ => (job.run(&disk), self.rng.random_range(0..3)),
                    };
                    self.schedule(after_ms, node, Happening::Input(Event::Read(job)));
                }
                Effect::Progress {
                    change,
                    partition,
                    stage,
                } => {
                    let is_new = self
                        .membership
                        .on_progress(id.clone(), change, partition, stage);
                    if is_new {
                        self.gossip();
                    }
                }
                Effect::Refilled(part) => {
                    let placement = &self.membership.placement;
                    let mut refill = placement.refills()[&id].clone();
                    refill.fill(placement.partitions(), part.partition, part.n);
                    if refill != placement.refills()[&id] {
                        self.set_refill(node, refill);
                    }
                }
                Effect::ReplyGet { .. }
                | Effect::ReplyPut { .. }
                | Effect::ReplyScan { .. }
                | Effect::ReplyFeed { .. } => self.replies.push(effect),
                _ => {}
            }
        }
    }

    /// Returns how long it takes.
    fn sync(&mut self, node: usize) -> u64 {
        let State::SyncsTake(ms) = self.states[node] else {
            return self.rng.random_range(1..6);
        };
        if self.sync_ends_ms[node] <= self.now_ms {
            self.sync_ends_ms[node] = self.now_ms + ms;
            self.schedule(DISK_LOOK_MS, node, Happening::Look(self.now_ms));
        }
        ms
    }

    fn send(&mut self, from: usize, to: &NodeId, mut message: Message) {
        (self.alter)(&mut message);
        let target = self
            .nodes
            .iter()
            .position(|node| node.id == *to)
            .expect("a member");
        let mut after_ms = self.rng.random_range(1..5);
        if from != target
            && [from, target]
                .iter()
                .any(|end| self.states[*end] == State::NarrowLinks)
        {
            after_ms += LANE_QUEUE_MS + self.squeeze(from, target, &message);
        }
        let (from, target, message) = match message.undelivered() {
            Some(refusal) if !self.nodes[target].is_up() || after_ms > MESSAGE_LIFE_MS_MAX => {
                (target, from, refusal)
            }
            _ => (from, target, message),
        };
        let from = self.nodes[from].id.clone();
        self.schedule(
            after_ms,
            target,
            Happening::Input(Event::Message { from, message }),
        );
    }

    /// Large messages cross a narrow link in turn, and whoever waits for one hears of its progress. Returns how long this one takes.
    fn squeeze(&mut self, from: usize, to: usize, message: &Message) -> u64 {
        if message.size_bytes() <= PEER_MESSAGE_SMALL_BYTES {
            return 0;
        }
        let free_ms = self.link_free_ms.entry((from, to)).or_default();
        *free_ms = self.now_ms.max(*free_ms) + message.size_bytes() as u64 / NARROW_BYTES_PER_MS;
        let takes_ms = *free_ms - self.now_ms;
        let (asker, peer) = match message {
            Message::Write { .. } | Message::Repair { .. } => (from, to),
            Message::Repaired { .. } => (to, from),
            _ => return takes_ms,
        };
        for after_ms in (LANE_LATE_MS..takes_ms).step_by(LANE_LATE_MS as usize) {
            let event = Event::InTransit {
                peer: self.nodes[peer].id.clone(),
                requests: vec![message.request_id()],
            };
            self.schedule(after_ms, asker, Happening::Input(event));
        }
        takes_ms
    }
}
