//! One node as the world keeps it: the machine while its process runs, and the disk that outlives it.
//!
//! Invariant: what was asked of a process that died is never answered to the next one.

use super::disk::{Defect, Disk, Handle, Image};
use bytes::Bytes;
use rejoin_core::bucket::{Ack, BucketTable};
use rejoin_core::causality::dot::Incarnation;
use rejoin_core::causality::object::Object;
use rejoin_core::machine::effect::Effect;
use rejoin_core::machine::event::Event;
use rejoin_core::machine::message::Message;
use rejoin_core::machine::router::Machine;
use rejoin_core::names::{Millis, NodeId, Now, RequestId};
use rejoin_core::repair::settings::RepairSettings;
use rejoin_core::replica::disk::ReadSettings;
use rejoin_core::replica::disk_space::DiskSpace;
use rejoin_core::ring::placement::Placement;
use std::cell::{Cell, RefCell};
use std::collections::{BTreeMap, BTreeSet};
use std::rc::Rc;
use std::sync::Arc;

/// The wall clock at the start of every run, milliseconds since 1970.
pub const WALL_MS: i64 = 1_700_000_000_000;

/// Most seeds read late, with no cache, a tiny one or one that holds everything.
pub fn read_settings(seed: u64) -> Option<ReadSettings> {
    let cache_bytes = *[0, 8_000, 0, 1 << 18, 8_000].get((seed % 7) as usize)?;
    Some(ReadSettings {
        cache_bytes,
        jobs_max: 4,
    })
}

/// What a node may have lost of what it had acknowledged.
#[derive(Debug, Default)]
pub struct Harm {
    pub wiped: bool,
    pub keys: BTreeSet<usize>,
    /// A crash took writes that were not synced.
    pub tail: bool,
}

impl Harm {
    pub fn touches(&self, key: usize, ack: Ack) -> bool {
        self.wiped || self.keys.contains(&key) || (ack == Ack::Buffered && self.tail)
    }
}

/// An acknowledgement that waits for the disk.
#[derive(Debug)]
pub struct Held {
    pub batches: u64,
    pub to: NodeId,
    pub message: Message,
}

/// What gossips beside the machine, in a scenario that has gossip.
pub trait Gossiper: Default {
    fn next_deadline(&self) -> Option<Millis> {
        None
    }

    fn on_crash(&mut self) {}
}

impl Gossiper for () {}

pub struct Node<M = (), R = ()> {
    pub id: NodeId,
    pub disk: Rc<RefCell<Disk>>,
    pub machine: Option<Machine<Handle>>,
    /// Counts the starts.
    pub life: u64,
    pub process: Process,
    pub harm: Harm,
    pub member: M,
    pub rollback: R,
    /// What the machine is told of the room on the disk.
    pub room: DiskSpace,
    /// A copy of the disk from some earlier time.
    pub backup: Option<Image>,
    /// Saved by a clean stop, for the next start.
    pub summary: Option<Bytes>,
    /// It keeps checkpoints, and reviews them this often.
    pub review_ms: Option<u64>,
    clocks: (i64, u64),
    /// When it wants to be woken, in the world's time; none: that is to be found out.
    alarm: Cell<Option<Option<u64>>>,
}

/// What dies with the process.
#[derive(Debug, Default)]
pub struct Process {
    /// The put that a guest's answer, or the answer of whom it was passed on to, belongs to.
    pub asks: BTreeMap<RequestId, usize>,
    pub held: Vec<Held>,
    pub syncing: bool,
    /// The records that the disk lost last, by key. A put that was under way may still hold them.
    pub forgotten: BTreeMap<usize, Object>,
    /// Batches that the oracle has not been told to be durable.
    pub unsynced: Vec<(u64, usize, Object)>,
}

impl<M: Gossiper, R: Default> Node<M, R> {
    pub fn new(id: NodeId, clocks: (i64, u64), defect: Defect) -> Self {
        Self {
            id,
            disk: Rc::new(RefCell::new(Disk::new(defect))),
            machine: None,
            life: 0,
            process: Process::default(),
            harm: Harm::default(),
            member: M::default(),
            rollback: R::default(),
            room: DiskSpace::Ok,
            backup: None,
            summary: None,
            review_ms: None,
            clocks,
            alarm: Cell::new(None),
        }
    }

    pub fn is_up(&self) -> bool {
        self.machine.is_some()
    }

    /// What the machine wants done at once.
    pub fn start(
        &mut self,
        incarnation: u64,
        (placement, buckets): (Arc<Placement>, Arc<BucketTable>),
        (settings, reads): (RepairSettings, Option<ReadSettings>),
        world_ms: u64,
    ) -> Vec<Effect> {
        let storage = Handle(Rc::clone(&self.disk));
        let mut machine = Machine::new(
            self.id.clone(),
            Incarnation(incarnation),
            storage,
            placement,
        );
        if let Some(summary) = self.summary.clone() {
            machine.resume_from(summary).expect("it is whole");
        }
        let now = self.now(world_ms);
        let mut effects = Vec::new();
        machine.step(now, Event::Settings(settings), &mut effects);
        if let Some(review_ms) = self.review_ms {
            machine.keep_checkpoints(review_ms);
        }
        if let Some(reads) = reads {
            machine.read_asynchronously(reads);
        }
        if self.room != DiskSpace::Ok {
            machine.step(now, Event::Room(self.room), &mut effects);
        }
        machine.step(now, Event::Buckets(buckets), &mut effects);
        self.machine = Some(machine);
        self.disturb();
        self.life += 1;
        effects
    }

    /// The process dies, and of the unsynced batches only the first `kept` are found again.
    pub fn crash(&mut self, kept: usize) -> Process {
        let mut disk = self.disk.borrow_mut();
        self.harm.tail |= kept < disk.unsynced();
        disk.crash(kept);
        self.machine = None;
        self.disturb();
        self.member.on_crash();
        std::mem::take(&mut self.process)
    }

    /// The world's time as this node's clocks show it.
    pub fn now(&self, world_ms: u64) -> Now {
        let wall_ms = WALL_MS + self.clocks.0 + world_ms as i64;
        Now {
            monotonic: Millis(world_ms + self.clocks.1),
            wall_ms: wall_ms as u64,
        }
    }

    /// Something happened to it that may have set another timer.
    pub fn disturb(&self) {
        self.alarm.set(None);
    }

    /// When this node wants to be woken, in the world's time.
    pub fn wakes_at(&self) -> Option<u64> {
        let alarm = self.alarm.get().unwrap_or_else(|| self.next_alarm());
        self.alarm.set(Some(alarm));
        alarm
    }

    fn next_alarm(&self) -> Option<u64> {
        let machine = self.machine.as_ref()?.next_deadline();
        let membership = self.member.next_deadline();
        let deadline = machine.into_iter().chain(membership).min()?;
        Some(deadline.0.saturating_sub(self.clocks.1))
    }

    /// Whether it is the membership node who wants to be woken.
    pub fn wakes_membership(&self, world_ms: u64) -> bool {
        let now = self.now(world_ms).monotonic;
        self.member.next_deadline().is_some_and(|at| at <= now)
    }
}
