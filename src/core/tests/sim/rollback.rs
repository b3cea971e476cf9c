//! Disks that are put back to an older copy while keys are deleted and their tombstones removed (invariant 9).
//!
//! Carries out the effects of each node's `RollbackGuard` as the server does. Two processes exchange their ledgers before
//! the first message between them, as in a handshake.
//!
//! Invariant: a run is reported if a deleted value is on a serving node again, or if a disk that never went backwards is accused.

use super::history::Check;
use super::mutant::Mutant;
use super::plan::{self, Fault, Plan};
use super::run::Report;
use super::world::World;
use bytes::Bytes;
use rand::RngExt;
use rand::seq::SliceRandom;
use rejoin_core::machine::event::Event;
use rejoin_core::membership::rollback::{
    DiskActivity, DiskAtStart, PeerLedger, RollbackEffect, RollbackGuard, is_trusted,
    ledger_for_handshake,
};
use rejoin_core::metadata::departure::DiskId;
use rejoin_core::metadata::ledger::{Ledger, Mark, Setback};
use rejoin_core::replica::storage::Batch;
use rejoin_core::replica::stored_ledger::{LEDGER_KEY, load_ledger};
use rejoin_core::ring::refill::RefillCause;
use rejoin_sim::gossip::GossipShell as _;
use rejoin_sim::network::Outage;
use rejoin_sim::shell::Shell as _;
use rejoin_sim::trace::Trace;
use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::{SystemTime, UNIX_EPOCH};

const SEEDS: u64 = 200;
/// Longer than any run takes.
const WORK_MS_MAX: u64 = 3_600_000;
/// Time to set a disk aside, to refill its node, and for several rounds of anti-entropy.
const AFTER_MS: u64 = 45_000;

/// What a node has for this feature, and what the oracle notes about it.
#[derive(Debug, Default)]
pub struct RollbackState {
    guard: Option<RollbackGuard>,
    /// The nodes, with their lives, with which this process has had a handshake.
    greeted: BTreeSet<(usize, u64)>,
    pub was_restored: bool,
    set_aside: u64,
    repaired: u64,
}

impl RollbackState {
    pub fn is_held(&self) -> bool {
        self.guard.as_ref().is_some_and(RollbackGuard::is_held)
    }
}

impl World {
    fn stored_ledger(&self, node: usize) -> Option<Ledger> {
        let disk = self.cluster.nodes[node].disk.clone();
        load_ledger(&disk).expect("reads work")
    }

    /// A process has started, and dials all others.
    pub fn start_guard(&mut self, node: usize) {
        if !self.setup.plan.guards_disks || self.mutant == Mutant::ForgetsDisks {
            return;
        }
        let disk = self
            .stored_ledger(node)
            .map_or(DiskAtStart::New, DiskAtStart::Known);
        let guard = RollbackGuard::new(self.cluster.nodes[node].id.clone(), disk);
        self.cluster.nodes[node].notes.rollback.guard = Some(guard);
        self.cluster.nodes[node].notes.rollback.greeted.clear();
        self.tick_guard(node);
    }

    /// Whether there is a stream between two nodes. Tries the handshake if there was none yet.
    pub fn has_stream(&mut self, one: usize, other: usize) -> bool {
        let pairs = [(one, other), (other, one)];
        if !self.cluster.nodes[one].is_up() || !self.cluster.nodes[other].is_up() {
            return false;
        }
        if pairs
            .iter()
            .any(|(node, _)| self.cluster.nodes[*node].notes.rollback.guard.is_none())
        {
            return true;
        }
        let is_open = |world: &Self| {
            pairs
                .iter()
                .all(|(node, _)| !world.cluster.nodes[*node].notes.rollback.is_held())
        };
        let life = self.cluster.nodes[other].life;
        if is_open(self)
            && self.cluster.nodes[one]
                .notes
                .rollback
                .greeted
                .contains(&(other, life))
        {
            return true;
        }
        if pairs
            .iter()
            .any(|(from, to)| self.cluster.network.outage(*from, *to).is_some())
        {
            return false;
        }
        for (from, to) in pairs {
            let sender = &self.cluster.nodes[from];
            let guard = sender.notes.rollback.guard.as_ref().expect("checked");
            let snapshot = sender.membership.as_ref().expect("it runs").snapshot();
            let ledger = Arc::new(ledger_for_handshake(guard.stored(), snapshot));
            let disk = snapshot.disk;
            let life = sender.life;
            self.on_ledger((from, disk), to, ledger, false);
            self.cluster.nodes[to]
                .notes
                .rollback
                .greeted
                .insert((from, life));
        }
        is_open(self)
    }

    pub fn on_ledger(
        &mut self,
        (from, disk): (usize, DiskId),
        to: usize,
        ledger: Arc<Ledger>,
        wants_answer: bool,
    ) {
        let peer = PeerLedger {
            node: self.cluster.nodes[from].id.clone(),
            disk,
            ledger,
            wants_answer,
        };
        let node = &mut self.cluster.nodes[to];
        let now = node.now(self.cluster.now_ms).monotonic;
        let (Some(guard), Some(membership)) = (&mut node.notes.rollback.guard, &node.membership)
        else {
            return;
        };
        let mut effects = Vec::new();
        if is_trusted(membership.snapshot(), &node.id, &peer) {
            guard.on_ledger(now, membership.snapshot(), &peer, &mut effects);
        }
        self.obey_guard(to, effects);
    }

    pub fn tick_guard(&mut self, place: usize) {
        if self.cluster.nodes[place].notes.rollback.guard.is_none() {
            return;
        }
        for other in (0..self.cluster.nodes.len()).filter(|other| *other != place) {
            self.has_stream(place, other);
        }
        let node = &mut self.cluster.nodes[place];
        let now = node.now(self.cluster.now_ms).monotonic;
        let (Some(guard), Some(membership), Some(machine)) = (
            &mut node.notes.rollback.guard,
            &node.membership,
            &node.machine,
        ) else {
            return;
        };
        let counters = machine.activity();
        let activity = DiskActivity {
            writes: counters.copies.storage_writes,
            attestations: counters.attestations,
        };
        let mut effects = Vec::new();
        guard.tick(now, membership.snapshot(), activity, &mut effects);
        self.obey_guard(place, effects);
    }

    fn obey_guard(&mut self, node: usize, effects: Vec<RollbackEffect>) {
        for effect in effects {
            self.cluster
                .trace
                .note(self.cluster.now_ms, &[b'R', node as u8], || {
                    format!("n{node}: {effect:?}")
                });
            let is_accusation =
                matches!(effect, RollbackEffect::Repair(_) | RollbackEffect::Hold(_));
            if is_accusation && !self.cluster.nodes[node].notes.rollback.was_restored {
                self.history
                    .accuse(Check::Rollback, format!("n{node} is accused: {effect:?}"));
            }
            match effect {
                RollbackEffect::Store(ledger) => {
                    let item = (Bytes::from_static(LEDGER_KEY), Some(ledger.encode()));
                    if self.store(node, vec![item]).is_err() {
                        return self.crash(node);
                    }
                }
                RollbackEffect::Send { to, gossip } => self.send_gossip(node, &to, &gossip),
                RollbackEffect::Witnessed(time) => self.step(node, Event::Witnessed(time)),
                RollbackEffect::Repair(_) => {
                    self.cluster.nodes[node].notes.rollback.repaired += 1;
                    self.with_membership(node, |membership, now, effects| {
                        membership.on_lost_writes(now, RefillCause::Loss, effects)
                    });
                }
                RollbackEffect::Hold(_) | RollbackEffect::Release => {}
                RollbackEffect::SetAside(_) => {
                    self.cluster.nodes[node].notes.rollback.set_aside += 1;
                    return self.wipe(node);
                }
                RollbackEffect::Refuse(_, why) => self.history.accuse(Check::Rollback, why),
            }
        }
    }

    /// Time passes while nodes crash, and one at a time is cut off.
    fn run_roughly(&mut self, total_ms: u64, may_cut: bool) {
        let end_ms = self.cluster.now_ms + total_ms;
        while self.cluster.now_ms < end_ms {
            let node = self.cluster.rng.random_range(0..self.cluster.nodes.len());
            match self.cluster.rng.random_range(0..24) {
                0 => self.crash(node),
                1 if may_cut => self.cut_off(node),
                _ => self.cluster.network.heal(),
            }
            let pause_ms = self.cluster.rng.random_range(200..2_000);
            self.run_to(self.cluster.now_ms + pause_ms);
        }
        self.cluster.network.heal();
    }

    fn cut_off(&mut self, node: usize) {
        for other in (0..self.cluster.nodes.len()).filter(|other| *other != node) {
            self.cluster.network.separate(node, other, Outage::Either);
        }
    }

    /// Keys of which some replica holds a value.
    fn live_keys(&mut self) -> usize {
        let keys = 0..self.setup.plan.keys.len();
        keys.filter(|key| {
            self.copies(*key)
                .iter()
                .any(|copy| copy.values().next().is_some())
        })
        .count()
    }

    /// Deletes every key, and syncs the tombstones that have arrived within a second.
    fn begin_deletes(&mut self) {
        self.ask_to_delete_everything();
        self.run_to(self.cluster.now_ms + 1_000);
        self.sync_all();
    }

    fn check_nobody_is_held(&mut self) {
        if let Some(node) = self
            .cluster
            .nodes
            .iter()
            .position(|node| node.notes.rollback.is_held())
        {
            self.history
                .accuse(Check::Rollback, format!("n{node} is still held"));
        }
    }
}

/// A cluster in which every key has at least two replicas.
fn plan(seed: u64) -> Plan {
    let plans = (0..).map(|attempt| Plan::of(seed.wrapping_mul(1_000).wrapping_add(attempt)));
    let mut plan = plans
        .filter(|plan| plan.manners == plan::Manners::Any && !plan.changes_members)
        .find(|plan| plan.buckets.values().all(|bucket| bucket.n >= 2))
        .expect("many are");
    plan.change_members(0);
    plan.guards_disks = true;
    plan.has_clean_stops = true;
    plan.rebinds = false;
    plan.faults.retain(|fault| {
        matches!(
            fault,
            Fault::Loss | Fault::Duplication | Fault::Partition | Fault::Crash | Fault::SlowSync
        )
    });
    plan.anti_entropy_interval_ms = 5_000;
    plan.reaping_ms = (2_000, 9_000);
    for bucket in plan.buckets.values_mut() {
        bucket.merge_on_put = false; // The merge log would keep the records.
        bucket.validator = None;
    }
    plan
}

/// Clients work under faults; the disks of `early` are copied in the middle of that. Then the replicas become equal.
fn work(world: &mut World, early: &[usize]) {
    world.is_scripted = true;
    let copy_ms = world.cluster.rng.random_range(0..6_000);
    world.run_to(copy_ms);
    early.iter().for_each(|node| world.roll_back(*node));
    while !world.clients.are_done() && world.cluster.now_ms < WORK_MS_MAX && !world.is_idle() {
        world.run_to(world.cluster.now_ms + 1_000);
    }
    world.make_peace();
    world.settle();
}

/// Fewer than N disks are copied before or while all keys are deleted, and put back before or after the tombstones are removed.
fn run(seed: u64, mutant: Mutant, trace: Trace) -> World {
    let mut world = World::new(plan(seed), mutant, trace);
    let n = world
        .setup
        .plan
        .buckets
        .values()
        .map(|bucket| bucket.n)
        .min();
    let mut victims: Vec<usize> = (0..world.cluster.nodes.len()).collect();
    victims.shuffle(&mut world.cluster.rng);
    victims.truncate(
        world
            .cluster
            .rng
            .random_range(1..usize::from(n.expect("a bucket"))),
    );
    let (early, late) = victims.split_at(world.cluster.rng.random_range(0..=victims.len()));
    work(&mut world, early);
    let (before, during) = late.split_at(world.cluster.rng.random_range(0..=late.len()));
    before.iter().for_each(|node| world.roll_back(*node));
    world.begin_deletes();
    during.iter().for_each(|node| world.roll_back(*node));
    let pause_ms = world.cluster.rng.random_range(0..40_000);
    world.run_roughly(pause_ms, true);
    // A delete that a replica has not stored yet can be lost with the disks that have it.
    let is_deleted = world.live_keys() == 0 && world.cluster.nodes.iter().all(|node| node.is_up());
    if !is_deleted {
        world.settle();
    }
    if world.live_keys() > 0 {
        world
            .history
            .accuse(Check::Unreaped, "the deletes did not reach all replicas");
    }
    world.sync_all();
    victims.iter().for_each(|node| world.roll_back(*node));
    // Two restored nodes could fill each other while nobody who remembers is reachable; the manual says so.
    if let [victim] = victims[..]
        && world.cluster.rng.random_bool(0.5)
    {
        world.cut_off(victim);
        world.run_to(world.cluster.now_ms + 15_000);
    }
    world.run_roughly(15_000, victims.len() == 1);
    world.run_to(world.cluster.now_ms + AFTER_MS);
    world.check_nobody_is_held();
    let live = world.live_keys();
    if live > 0 {
        let what = format!("{live} keys are back with the disks of {victims:?}");
        world.history.accuse(Check::Resurrected, what);
    }
    world
}

impl World {
    pub fn sync_all(&mut self) {
        for node in 0..self.cluster.nodes.len() {
            assert!(self.store(node, Vec::new()).is_ok(), "the disks are good");
        }
    }

    /// Leaves out the checks of the oracle that need to know what a deleting client has seen; the operator here sees all disks.
    fn report(mut self) -> Report {
        let checks = [
            Check::Resurrected,
            Check::Rollback,
            Check::DotReused,
            Check::Unreaped,
        ];
        self.history
            .violations
            .retain(|violation| checks.contains(&violation.check));
        Report {
            violations: self.history.violations,
            trace: self.cluster.trace,
        }
    }

    fn count(&self, counter: impl Fn(&RollbackState) -> u64) -> u64 {
        self.cluster
            .nodes
            .iter()
            .map(|node| counter(&node.notes.rollback))
            .sum()
    }
}

#[test]
fn no_deleted_key_returns_with_a_restored_disk_in_fresh_seeds() {
    if let Some(seed) = super::number("REJOIN_SEED") {
        let report = run(seed, Mutant::None, Trace::kept()).report();
        println!("{}", report.trace.tail());
        return report.assert_lawful(seed);
    }
    let now = SystemTime::now()
        .duration_since(UNIX_EPOCH)
        .expect("after 1970");
    let base = super::number("REJOIN_SEED_BASE").unwrap_or(now.as_nanos() as u64);
    let (mut set_aside, mut repaired) = (0, 0);
    let seeds = super::survey(SEEDS);
    for seed in seeds.clone().map(|number| base.wrapping_add(number)) {
        let world = run(seed, Mutant::None, Trace::hashed());
        set_aside += world.count(|state| state.set_aside);
        repaired += world.count(|state| state.repaired);
        world.report().assert_lawful(seed);
    }
    println!(
        "{} seeds from {base}: {set_aside} disks were set aside, {repaired} repaired",
        seeds.end
    );
    assert!(set_aside > 0, "no disk was older than a proof");
}

#[test]
fn nodes_that_do_not_remember_disks_are_caught() {
    let mut violations = (0..super::MUTANT_SEEDS).flat_map(|seed| {
        run(seed, Mutant::ForgetsDisks, Trace::hashed())
            .history
            .violations
    });
    assert!(violations.any(|violation| violation.check == Check::Resurrected));
}

#[test]
fn a_handshake_does_not_accuse_a_disk_that_has_just_departed() {
    let world = (0..SEEDS)
        .map(|seed| run(seed, Mutant::None, Trace::hashed()))
        .find(|world| world.count(|state| state.set_aside) > 0)
        .expect("a run sets a disk aside");
    let member = &world.cluster.nodes[0];
    let snapshot = member.membership.as_ref().expect("it runs").snapshot();
    let mut departures = snapshot.catalog.departures();
    let (node, departed, _) = departures.next().expect("that disk has departed");
    let later = Mark {
        proofs: 1,
        writes: 0,
    };
    let mut before_the_tick = Ledger::default();
    before_the_tick.raise(node, departed, later);
    before_the_tick.raise(&member.id, snapshot.disk, later);
    let shown = ledger_for_handshake(&before_the_tick, snapshot);
    let old_copy = Ledger::default();
    assert_eq!(old_copy.setback(&shown, node, departed), None);
    assert_eq!(
        old_copy.setback(&shown, &member.id, snapshot.disk),
        Some(Setback::Proof)
    );
}

/// All disks are copied seconds apart while tombstones are attested, and are put back together.
fn restore_everything(seed: u64, is_accepted: bool) -> World {
    let mut world = World::new(plan(seed), Mutant::None, Trace::hashed());
    work(&mut world, &[]);
    for node in 0..world.cluster.nodes.len() {
        world.roll_back(node);
        world.begin_deletes();
        world.run_to(world.cluster.now_ms + 4_000);
    }
    // All stop at the same moment, so no restored node meets one of before.
    for node in 0..world.cluster.nodes.len() {
        world.roll_back(node);
    }
    if is_accepted {
        let ledger = world.stored_ledger(0).unwrap_or_default().next_era(1);
        let mut batch = Batch::default();
        batch.put(Bytes::from_static(LEDGER_KEY), ledger.encode());
        world.cluster.nodes[0].disk.borrow_mut().place(&batch);
        world.start(0);
    }
    world.run_to(world.cluster.now_ms + AFTER_MS);
    world
}

#[test]
fn an_accepted_restore_of_the_whole_cluster_sets_no_disk_aside() {
    let mut otherwise = 0;
    for seed in super::survey(30) {
        let mut world = restore_everything(seed, true);
        world.check_nobody_is_held();
        assert_eq!(world.count(|state| state.set_aside), 0, "seed {seed}");
        world.report().assert_lawful(seed);
        otherwise += restore_everything(seed, false).count(|state| state.set_aside);
    }
    assert!(
        otherwise > 0,
        "the copies were not far enough apart to prove anything"
    );
}

#[test]
fn a_restore_that_nobody_accepts_leaves_a_replica_of_every_key() {
    for seed in super::survey(30) {
        let world = restore_everything(seed, false);
        for key in 0..world.setup.plan.keys.len() {
            let replicas = world.setup.replicas(key);
            let is_kept = replicas
                .iter()
                .any(|node| world.cluster.nodes[*node].notes.rollback.set_aside == 0);
            assert!(
                is_kept,
                "seed {seed}: all replicas of key {key} were set aside"
            );
        }
    }
}
