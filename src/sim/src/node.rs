//! One node: the machine while its process runs, and the disk that outlives it.
//!
//! Invariant: what was asked of a process that died is never answered to the next one.

use crate::clocks::{Clocks, WALL_MS};
use crate::disk::Handle;
use crate::weather::Sickness;
use bytes::Bytes;
use rejoin_core::bucket::BucketTable;
use rejoin_core::causality::dot::Incarnation;
use rejoin_core::machine::effect::Effect;
use rejoin_core::machine::event::Event;
use rejoin_core::machine::message::Message;
use rejoin_core::machine::router::Machine;
use rejoin_core::membership::node::MembershipNode;
use rejoin_core::names::{Millis, NodeId, Now};
use rejoin_core::repair::settings::RepairSettings;
use rejoin_core::replica::disk::ReadSettings;
use rejoin_core::replica::disk_space::DiskSpace;
use rejoin_core::ring::placement::Placement;
use std::cell::Cell;
use std::sync::Arc;

pub struct Node<Notes = ()> {
    pub id: NodeId,
    pub disk: Handle,
    pub machine: Option<Machine<Handle>>,
    /// None unless the cluster gossips.
    pub membership: Option<MembershipNode>,
    /// Counts the starts.
    pub life: u64,
    /// The name of its latest process in write tokens.
    pub process: u64,
    pub clocks: Clocks,
    pub sickness: Option<Sickness>,
    /// What the machine is told of the room on the disk.
    pub room: DiskSpace,
    /// Saved by a clean stop, for the next start.
    pub summary: Option<Bytes>,
    /// It keeps checkpoints, and reviews them this often.
    pub review_ms: Option<u64>,
    /// What the scenario keeps about this node.
    pub notes: Notes,
    pub(crate) held: Vec<Held>,
    pub(crate) is_syncing: bool,
    /// When it wants to be woken, in the cluster's time; none: that is to be found out.
    alarm: Cell<Option<Option<u64>>>,
}

/// What a process starts with.
pub struct Startup {
    pub incarnation: u64,
    pub placement: Arc<Placement>,
    /// None: it has not heard of any yet.
    pub buckets: Option<Arc<BucketTable>>,
    pub settings: RepairSettings,
    /// None: the engine is in memory, and is read within a step.
    pub reads: Option<ReadSettings>,
}

/// An acknowledgement that waits for the disk.
pub(crate) struct Held {
    pub batches: u64,
    pub to: NodeId,
    pub message: Message,
}

/// Most seeds read late, with no cache, a tiny one or one that holds everything.
pub fn read_settings(seed: u64) -> Option<ReadSettings> {
    let cache_bytes = *[0, 8_000, 0, 1 << 18, 8_000].get((seed % 7) as usize)?;
    Some(ReadSettings {
        cache_bytes,
        jobs_max: 4,
    })
}

impl<Notes: Default> Node<Notes> {
    /// With an empty disk, and without a process.
    pub fn new(id: NodeId, clocks: Clocks) -> Self {
        Self {
            id,
            disk: Handle::default(),
            machine: None,
            membership: None,
            life: 0,
            process: 0,
            clocks,
            sickness: None,
            room: DiskSpace::Ok,
            summary: None,
            review_ms: None,
            notes: Notes::default(),
            held: Vec::new(),
            is_syncing: false,
            alarm: Cell::new(None),
        }
    }
}

impl<Notes> Node<Notes> {
    pub fn is_up(&self) -> bool {
        self.machine.is_some()
    }

    /// The machine, for a call that may set another timer.
    #[track_caller]
    pub fn machine_mut(&mut self) -> &mut Machine<Handle> {
        self.disturb();
        self.machine.as_mut().expect("the node is up")
    }

    /// The process dies, and of the unsynced batches only the first `kept` are found again.
    pub fn crash(&mut self, kept: usize) {
        self.disk.borrow_mut().crash(kept);
        self.machine = None;
        self.membership = None;
        self.disturb();
    }

    /// The cluster's time as this node's clocks show it.
    pub fn now(&self, cluster_ms: u64) -> Now {
        Now {
            monotonic: Millis(cluster_ms + self.clocks.origin_ms),
            wall_ms: (WALL_MS + self.clocks.skew_ms + cluster_ms as i64) as u64,
        }
    }

    /// Something happened to it that may have set another timer.
    pub fn disturb(&self) {
        self.alarm.set(None);
    }

    /// Returns what the machine wants done at once.
    pub(crate) fn start(&mut self, startup: Startup, cluster_ms: u64) -> Vec<Effect> {
        let incarnation = Incarnation(startup.incarnation);
        let mut machine = Machine::new(
            self.id.clone(),
            incarnation,
            self.disk.clone(),
            startup.placement,
        );
        if let Some(summary) = self.summary.clone() {
            machine.resume_from(summary).expect("it is whole");
        }
        let now = self.now(cluster_ms);
        let mut effects = Vec::new();
        self.process = startup.incarnation;
        let settings = RepairSettings {
            process: self.process,
            ..startup.settings
        };
        machine.step(now, Event::Settings(settings), &mut effects);
        if let Some(review_ms) = self.review_ms {
            machine.keep_checkpoints(review_ms);
        }
        if let Some(reads) = startup.reads {
            machine.read_asynchronously(reads);
        }
        if self.room != DiskSpace::Ok {
            machine.step(now, Event::Room(self.room), &mut effects);
        }
        if let Some(buckets) = startup.buckets {
            machine.step(now, Event::Buckets(buckets), &mut effects);
        }
        self.machine = Some(machine);
        self.held.clear();
        self.is_syncing = false;
        self.disturb();
        self.life += 1;
        effects
    }

    /// When this node wants to be woken, in the cluster's time.
    pub(crate) fn wakes_at(&self) -> Option<u64> {
        let alarm = self.alarm.get().unwrap_or_else(|| self.next_alarm());
        self.alarm.set(Some(alarm));
        alarm
    }

    /// Whether it is the membership node that wants to be woken.
    pub(crate) fn wakes_membership(&self, cluster_ms: u64) -> bool {
        let now = self.now(cluster_ms).monotonic;
        self.membership_deadline().is_some_and(|at| at <= now)
    }

    fn membership_deadline(&self) -> Option<Millis> {
        self.membership.as_ref().map(MembershipNode::next_deadline)
    }

    fn next_alarm(&self) -> Option<u64> {
        let machine = self.machine.as_ref()?.next_deadline();
        let deadline = machine
            .into_iter()
            .chain(self.membership_deadline())
            .min()?;
        Some(deadline.0.saturating_sub(self.clocks.origin_ms))
    }
}
