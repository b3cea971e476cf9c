//! The faults: what goes wrong, drawn from the random generator at intervals until the heal.
//!
//! Only what the plan has switched on. Loss and duplicates are the network's, late reads and slow or failing syncs
//! the weather's.
//!
//! Invariant: whatever may cost a node something that it had acknowledged is noted in its `Harm`.

use super::mutant::Mutant;
use super::plan::{Fault, Manners};
use super::world::{Cue, World};
use rand::RngExt;
use rand::seq::IteratorRandom;
use rejoin_core::bucket::Ack;
use rejoin_core::machine::event::Event;
use rejoin_core::replica::disk_space::DiskSpace;
use rejoin_core::replica::record::Record;
use rejoin_core::replica::storage::Storage as _;
use rejoin_sim::disk::Health;
use rejoin_sim::network::Outage;
use rejoin_sim::scenario::Scenario as _;
use rejoin_sim::shell::Shell as _;
use rejoin_sim::weather::{Delay, Weather};
use std::collections::BTreeSet;

/// What a node may have lost of what it had acknowledged.
#[derive(Debug, Default)]
pub struct Harm {
    pub wiped: bool,
    pub keys: BTreeSet<usize>,
    /// A crash took writes that were not synced.
    pub tail: bool,
}

const QUICK_READ: Delay = |rng| {
    let _ = rng.random_range(0..400); // Both kinds of read draw twice, or the kept seeds would unfold to other runs.
    rng.random_range(0..=2)
};
/// A few reads outlast what waits for them.
const UNEVEN_READ: Delay = |rng| {
    let longest_ms = match rng.random_range(0..400) {
        0 => 5_000,
        1..20 => 100,
        _ => 2,
    };
    rng.random_range(0..=longest_ms)
};
const QUICK_SYNC: Delay = |rng| rng.random_range(0..5);
const UNEVEN_SYNC: Delay = |rng| {
    let longest_ms = if rng.random_bool(0.2) { 2_000 } else { 5 };
    rng.random_range(0..longest_ms)
};

impl Harm {
    pub fn touches(&self, key: usize, ack: Ack) -> bool {
        self.wiped || self.keys.contains(&key) || (ack == Ack::Buffered && self.tail)
    }
}

impl World {
    /// At peace the nemesis and the operators rest, and the disks are quick.
    pub fn set_peace(&mut self, is_at_peace: bool) {
        self.is_at_peace = is_at_peace;
        let plan = &self.setup.plan;
        let has = |fault| !is_at_peace && plan.faults.contains(&fault);
        // A polite client's get must not fail.
        let is_calm = is_at_peace || plan.faults.is_empty() || plan.manners == Manners::Polite;
        self.cluster.weather = Weather {
            read_ms: Some(if is_calm { QUICK_READ } else { UNEVEN_READ }),
            sync_ms: Some(if has(Fault::SlowSync) {
                UNEVEN_SYNC
            } else {
                QUICK_SYNC
            }),
            sync_failure: if has(Fault::FailedSync) { 0.02 } else { 0.0 },
            watches_syncs: false,
        };
    }

    /// One fault, or the end of some, and the time of the next.
    pub fn strike(&mut self) {
        let faults = self.setup.plan.faults.iter().copied();
        let node = self.cluster.rng.random_range(0..self.cluster.nodes.len());
        match faults.choose(&mut self.cluster.rng) {
            Some(Fault::Partition) => self.split(),
            Some(Fault::OneWay) => self.cut_one_way(node),
            Some(Fault::Crash) if self.cluster.rng.random_bool(0.5) => self.crash(node),
            Some(Fault::Wipe) if self.cluster.rng.random_bool(0.15) => self.wipe(node),
            Some(Fault::Forget) => self.forget(node),
            Some(Fault::FailedApply) if self.cluster.rng.random_bool(0.3) => {
                self.fail_next_writes(node)
            }
            Some(Fault::ReadOnly) => self.set_health(node, Health::ReadOnly),
            Some(Fault::Rollback) => self.roll_back(node),
            Some(Fault::Full) => self.fill(node),
            Some(Fault::SlowLink) => self.slow_down(node),
            Some(fault @ (Fault::ZoneCut | Fault::ZoneCrash | Fault::ZoneWipe)) => {
                self.strike_zone(fault, node)
            }
            _ => self.relent(),
        }
        let pause_ms = self.cluster.rng.random_range(20..600);
        self.cluster.cue(pause_ms, Cue::Strike);
    }

    /// The links are whole again and full disks have room.
    fn relent(&mut self) {
        self.cluster.network.heal();
        for node in &self.cluster.nodes {
            let mut disk = node.disk.borrow_mut();
            if disk.health == Health::ReadOnly {
                disk.health = Health::Good;
            }
        }
    }

    fn split(&mut self) {
        let sides: Vec<bool> = self
            .cluster
            .nodes
            .iter()
            .map(|_| self.cluster.rng.random())
            .collect();
        self.cluster.network.partition(&sides, Outage::Either);
    }

    fn cut_one_way(&mut self, node: usize) {
        let outward: bool = self.cluster.rng.random();
        for other in (0..self.cluster.nodes.len()).filter(|other| *other != node) {
            match outward {
                true => self.cluster.network.cut(node, other, Outage::Either),
                false => self.cluster.network.cut(other, node, Outage::Either),
            }
        }
    }

    /// The process of a node dies, with a part of what it had not synced.
    pub fn crash(&mut self, node: usize) {
        if !self.cluster.nodes[node].is_up() {
            return;
        }
        let is_clean = self.stops_cleanly(node);
        let unsynced = self.cluster.nodes[node].disk.borrow().unsynced();
        let kept = match self.mutant {
            _ if is_clean => unsynced,
            Mutant::ReusesIncarnation => 0,
            _ => self.cluster.rng.random_range(0..=unsynced),
        };
        let synced = self.cluster.nodes[node].disk.borrow().batches() - (unsynced - kept) as u64;
        self.cluster
            .trace
            .note(self.cluster.now_ms, &[b'c', node as u8], || {
                format!("n{node} crashes, keeping {kept} of {unsynced} unsynced batches")
            });
        self.cluster.nodes[node].crash(kept);
        self.on_synced(node, synced);
        let notes = &mut self.cluster.nodes[node].notes;
        notes.process = Default::default();
        notes.harm.tail |= kept < unsynced;
        self.break_connections(node);
        if self.setup.plan.tells_of_connections {
            self.announce(node, false);
        }
        let down_ms = self.cluster.rng.random_range(0..1_500);
        self.cluster.cue(down_ms, Cue::Start { node });
    }

    pub fn wipe(&mut self, node: usize) {
        self.crash(node);
        self.cluster
            .trace
            .note(self.cluster.now_ms, &[b'w', node as u8], || {
                format!("n{node} loses its disk")
            });
        self.cluster.nodes[node].disk.borrow_mut().wipe();
        self.cluster.nodes[node].notes.harm.wiped = true;
        self.cluster.nodes[node].summary = None;
    }

    /// One record is gone, or fails its checksum, under a running process.
    fn forget(&mut self, node: usize) {
        let key = self.cluster.rng.random_range(0..self.setup.plan.keys.len());
        let found = self
            .setup
            .stored_at
            .iter()
            .find(|(_, place)| **place == key);
        let (stored_at, _) = found.expect("every key has a place");
        let node_hit = &mut self.cluster.nodes[node];
        if self.setup.plan.reads.is_some()
            && let Ok(Some(bytes)) = node_hit.disk.get(stored_at)
            && let Ok(record) = Record::decode(bytes)
        {
            node_hit.notes.process.forgotten.insert(key, record.object);
        }
        match self.cluster.rng.random::<bool>() {
            true => node_hit.disk.borrow_mut().forget(stored_at),
            false => node_hit.disk.borrow_mut().corrupt(stored_at),
        }
        node_hit.notes.harm.keys.insert(key);
        if self.setup.plan.reads.is_some() {
            self.step(node, Event::Damaged(stored_at.clone()));
        }
        self.cluster
            .trace
            .note(self.cluster.now_ms, &[b'f', node as u8, key as u8], || {
                format!("n{node} forgets key {key}")
            });
    }

    /// A copy of the disk is made, or takes the place of the disk.
    pub fn roll_back(&mut self, node: usize) {
        let Some(image) = self.cluster.nodes[node].notes.backup.take() else {
            let image = self.cluster.nodes[node].disk.borrow().image();
            self.cluster.nodes[node].notes.backup = Some(image);
            return;
        };
        self.crash(node);
        self.cluster.nodes[node].notes.rollback.was_restored = true;
        self.cluster.nodes[node].summary = None;
        let differing = self.cluster.nodes[node].disk.borrow_mut().restore(image);
        self.cluster
            .trace
            .note(self.cluster.now_ms, &[b'r', node as u8], || {
                format!("n{node}'s disk is an older one, {differing:?} differ")
            });
        for place in differing {
            let home = self.setup.stored_at.get(&place).copied();
            let key = home.or_else(|| self.hinted_key(&place));
            self.cluster.nodes[node].notes.harm.keys.extend(key);
        }
    }

    /// There is little room for some seconds, also for the processes that start meanwhile: the disk refuses writes before
    /// anybody has noticed, or the node has noticed in time and takes no values, or nothing at all.
    fn fill(&mut self, node: usize) {
        let full_ms = self.cluster.rng.random_range(500..5_000);
        let room = match full_ms % 3 {
            0 => DiskSpace::Ok,
            1 => DiskSpace::Low,
            _ => DiskSpace::Exhausted,
        };
        self.cluster.nodes[node].disk.borrow_mut().is_full = room == DiskSpace::Ok;
        self.cluster.nodes[node].room = room;
        self.cluster.trace.note(self.cluster.now_ms, &[b'F', node as u8], || {
            format!(
                "n{node}'s disk is full for {full_ms} ms, and the node thinks that room is {room:?}"
            )
        });
        if self.mutant != Mutant::OverlooksDisks {
            self.step(node, Event::Room(room));
        }
        self.cluster.cue(full_ms, Cue::Emptied { node });
    }

    /// There is room again.
    pub fn empty(&mut self, node: usize) {
        self.cluster.nodes[node].disk.borrow_mut().is_full = false;
        self.set_room(node, DiskSpace::Ok);
    }

    fn slow_down(&mut self, node: usize) {
        let other = self.cluster.rng.random_range(0..self.cluster.nodes.len());
        self.cluster.network.slow_down(node, other);
    }

    /// The engine fails; its process notices and exits a little later, as it must.
    fn fail_next_writes(&mut self, node: usize) {
        let health = match self.cluster.rng.random_range(0..3) {
            0 => Health::FailsAndLoses,
            1 => Health::FailsAndApplies,
            _ => Health::FailsAndHides,
        };
        self.set_health(node, health);
        let life = self.cluster.nodes[node].life;
        let exit_ms = self.cluster.rng.random_range(0..300);
        self.cluster.cue(exit_ms, Cue::Crash { node, life });
    }

    fn set_health(&mut self, node: usize, health: Health) {
        self.cluster.nodes[node].disk.borrow_mut().health = health;
        self.cluster.trace.note(
            self.cluster.now_ms,
            &[b'h', node as u8, health as u8],
            || format!("n{node}'s disk is {health:?}"),
        );
    }

    /// A damaged record without a good copy holds its partition's move back until an operator deals with it.
    fn give_up_damaged(&mut self, node: usize) {
        let places = self.cluster.nodes[node].disk.borrow_mut().forget_corrupt();
        for place in places {
            self.step(node, Event::Damaged(place.clone()));
            let key = &self.setup.plan.keys[self.setup.stored_at[&place]];
            if let Some(machine) = &mut self.cluster.nodes[node].machine {
                drop(machine.inspect(key));
            }
        }
    }

    /// The end of all faults: links up, disks good, everyone started.
    pub fn make_peace(&mut self) {
        self.set_peace(true);
        self.cluster.network.heal();
        self.cluster.network.loss = 0.0;
        self.cluster.network.duplication = 0.0;
        self.cluster.network.delay_ms = 0..=self.setup.plan.delay_ms_max.min(20);
        for node in 0..self.cluster.nodes.len() {
            let health = self.cluster.nodes[node].disk.borrow().health;
            if !matches!(health, Health::Good | Health::ReadOnly) {
                self.crash(node);
            }
            let mut disk = self.cluster.nodes[node].disk.borrow_mut();
            disk.health = Health::Good;
            drop(disk);
            self.empty(node);
            self.start(node);
            self.give_up_damaged(node);
            if self.setup.plan.rebinds {
                self.hear(node);
            }
        }
    }
}
