//! One run from its seed to the verdict: work under faults, heal, read everything, judge.
//!
//! Invariant: every loop here is bounded, so a run that does not settle is reported and not waited for.

use super::clients::Wish;
use super::history::{Check, Violation};
use super::mutant::Mutant;
use super::plan::{Fault, Plan};
use super::world::Node;
use super::world::World;
use rejoin_core::bucket::Ack;
use rejoin_core::causality::object::Object;
use rejoin_core::repair::hints::HintBacklog;
use rejoin_sim::disk::Defect;
use rejoin_sim::shell::Shell as _;
use rejoin_sim::trace::Trace;

/// Longer than any run takes: clients x requests x the longest timeout.
pub const WORK_MS_MAX: u64 = 3_600_000;
/// Longer than any request lives.
const SETTLE_MS: u64 = 30_000;
/// Rounds of reads after which the replicas have to be equal.
const ROUNDS_MAX: usize = 3;
/// Several rounds of anti-entropy, and what they wait for.
const UNREAD_MS: u64 = 60_000;
const UNREAD_STEP_MS: u64 = 2_000;
/// Longer than the shortest rounds of anti-entropy are apart.
const REST_MS: u64 = 12_000;
const READ_TIMEOUT_MS: u64 = 5_000;

/// What came of a run.
pub struct Report {
    pub violations: Vec<Violation>,
    pub trace: Trace,
}

impl Report {
    #[track_caller]
    pub fn assert_lawful(&self, seed: u64) {
        let shown: Vec<String> = self.violations.iter().map(Violation::to_string).collect();
        assert!(shown.is_empty(), "seed {seed}: {}", shown.join("\n"));
    }
}

pub fn run(seed: u64, mutant: Mutant, trace: Trace) -> Report {
    run_plan(Plan::of(seed), mutant, trace)
}

pub fn run_plan(plan: Plan, mutant: Mutant, trace: Trace) -> Report {
    let mut world = World::new(plan, mutant, trace);
    while !world.clients.are_done() && world.cluster.now_ms < WORK_MS_MAX && !world.is_idle() {
        world.run_to(world.cluster.now_ms + 1_000);
    }
    world.finish();
    Report {
        violations: world.history.violations,
        trace: world.cluster.trace,
    }
}

/// A run after which nobody reads: anti-entropy has to make the replicas equal, and then to leave them alone.
pub fn run_unread(plan: Plan, trace: Trace) -> Report {
    run_unread_with(plan, Mutant::None, trace)
}

pub fn run_unread_with(plan: Plan, mutant: Mutant, trace: Trace) -> Report {
    let mut world = World::new(plan, mutant, trace);
    while !world.clients.are_done() && world.cluster.now_ms < WORK_MS_MAX && !world.is_idle() {
        world.run_to(world.cluster.now_ms + 1_000);
    }
    world.make_peace();
    world.reunite();
    world.settle();
    world.run_to(world.cluster.now_ms + UNREAD_MS);
    world.check_equal();
    if world.setup.plan.has_clean_stops {
        world.check_counts();
    }
    let before = (world.storage_writes(), world.repairs());
    world.run_to(world.cluster.now_ms + UNREAD_MS);
    let after = (world.storage_writes(), world.repairs());
    if before != after {
        let what = format!("{before:?} writes and repairs became {after:?} between equal replicas");
        world.history.accuse(Check::ReadWrote, what);
    }
    let is_lawful =
        |key| world.setup.is_lawful(key) && world.setup.plan.properties(key).merge_on_put;
    if (0..world.setup.plan.keys.len()).all(is_lawful) {
        world.check_merges();
    }
    world.judge();
    Report {
        violations: world.history.violations,
        trace: world.cluster.trace,
    }
}

impl World {
    /// Heals the cluster, reads everything and judges it.
    pub fn finish(&mut self) {
        self.make_peace();
        self.reunite();
        self.settle();
        self.compare_unread();
        if self.mutant == Mutant::LosesDisks {
            let disks = self.cluster.nodes.iter().map(|node| &node.disk);
            disks.for_each(|disk| disk.borrow_mut().wipe());
        }
        if self.mutant == Mutant::SwallowsWrites {
            for node in &self.cluster.nodes {
                node.disk.borrow_mut().defect = Defect::Swallows;
            }
            self.cluster.nodes[0].disk.borrow_mut().wipe();
        }
        self.converge();
        self.rest();
        self.judge();
    }

    /// Everything that is under way comes to its end, and nothing else happens.
    pub fn settle(&mut self) {
        self.run_to(self.cluster.now_ms + SETTLE_MS);
        let end_ms = self.cluster.now_ms + SETTLE_MS;
        while self.cluster.now_ms < end_ms && !(self.is_idle() && self.hints().is_empty()) {
            self.run_to(self.cluster.now_ms + 100);
        }
        let open: usize = self
            .cluster
            .nodes
            .iter()
            .filter_map(|node| node.machine.as_ref())
            .map(|machine| machine.in_flight())
            .sum();
        if open > 0 || !self.is_idle() {
            let what = format!("{open} conversations are left after everything has settled");
            self.history.accuse(Check::Leaked, what);
        }
        let hints = self.hints();
        let has_lost_bucket = (0..self.setup.plan.keys.len()).any(|key| self.is_bucket_lost(key));
        if !hints.is_empty() && !has_lost_bucket {
            let what = format!("hints are left after everything has settled: {hints:?}");
            self.history.accuse(Check::Hints, what);
        }
        let unanswered = self.clients.pending.len();
        if unanswered > 0 {
            let what = format!("{unanswered} requests were never answered");
            self.history.accuse(Check::Replies, what);
            self.clients.pending.clear();
        }
    }

    /// What is kept for others by those who hand it over. A disk that has departed keeps what it holds for its operator.
    pub fn hints(&self) -> Vec<HintBacklog> {
        let has_departed = |node: &Node| {
            let membership = node.membership.as_ref();
            membership
                .is_some_and(|membership| membership.snapshot().placement.has_departed(&node.id))
        };
        let nodes = self.cluster.nodes.iter().filter(|node| !has_departed(node));
        let machines = nodes.filter_map(|node| node.machine.as_ref());
        machines.flat_map(|machine| machine.hints()).collect()
    }

    /// Reads every key from every node at R = N until a round of reads changes nothing.
    fn converge(&mut self) {
        let mut written = 1;
        for _ in 0..=ROUNDS_MAX {
            if written == 0 {
                break;
            }
            let before = self.storage_writes();
            self.read_everything();
            written = self.storage_writes() - before;
        }
        self.check_equal();
        if written > 0 {
            let what = format!("{written} storage writes by reads of equal replicas");
            self.history.accuse(Check::ReadWrote, what);
        }
    }

    fn read_everything(&mut self) {
        for key in 0..self.setup.plan.keys.len() {
            let r = Some(self.setup.replicas(key).len() as u8);
            for node in self.members() {
                let timeout_ms = READ_TIMEOUT_MS;
                let wish = Wish::Get {
                    key,
                    r,
                    pr: None,
                    timeout_ms,
                };
                self.ask(None, node, wish);
            }
        }
        self.settle();
    }

    /// Those who take part at the end.
    fn members(&self) -> Vec<usize> {
        let nodes = self.setup.placement.nodes().iter();
        nodes.map(|id| self.setup.place(id)).collect()
    }

    /// Where anti-entropy goes on by itself, replicas become equal although nobody reads.
    fn compare_unread(&mut self) {
        let interval_ms = self.setup.plan.anti_entropy_interval_ms;
        // A record that vanishes under a running process is found when its tree is built anew.
        if interval_ms == 0 || self.setup.plan.faults.contains(&Fault::Forget) {
            return;
        }
        let end_ms = self.cluster.now_ms + 2 * interval_ms + UNREAD_MS;
        while self.cluster.now_ms < end_ms && self.unequal().is_some() {
            self.run_to(self.cluster.now_ms + UNREAD_STEP_MS);
        }
        self.check_equal();
    }

    /// Nothing is stored and nothing repaired while nobody asks for anything.
    fn rest(&mut self) {
        if self.setup.plan.faults.contains(&Fault::Forget) {
            // Reads have repaired a record that a disk forgot; the inputs of its merges come with the next comparison.
            self.run_to(self.cluster.now_ms + 2 * self.setup.plan.anti_entropy_interval_ms);
        }
        // A cluster that still has a tombstone to reap is not at rest yet. Each key has one at most.
        for _ in 0..=self.setup.plan.keys.len() {
            let (before, reaped) = ((self.batches(), self.repairs()), self.reaped());
            self.run_to(self.cluster.now_ms + REST_MS);
            let after = (self.batches(), self.repairs());
            if before == after {
                return;
            } else if reaped == self.reaped() {
                let what = format!("{before:?} batches and repairs became {after:?} while at rest");
                return self.history.accuse(Check::Restless, what);
            }
        }
        self.history
            .accuse(Check::Restless, "tombstones are reaped without end");
    }

    fn batches(&self) -> u64 {
        let disks = self
            .cluster
            .nodes
            .iter()
            .map(|node| node.disk.borrow().batches());
        disks.sum()
    }

    fn storage_writes(&self) -> u64 {
        let machines = self
            .cluster
            .nodes
            .iter()
            .filter_map(|node| node.machine.as_ref());
        machines
            .map(|machine| machine.activity().copies.storage_writes)
            .sum()
    }

    fn repairs(&self) -> u64 {
        let machines = self
            .cluster
            .nodes
            .iter()
            .filter_map(|node| node.machine.as_ref());
        machines
            .map(|machine| machine.anti_entropy().keys_repaired)
            .sum()
    }

    /// What the replicas of a key hold at the end.
    pub fn copies(&mut self, key: usize) -> Vec<Object> {
        let name = self.setup.plan.keys[key].clone();
        let replicas = self.setup.replicas(key);
        let mut copies = Vec::new();
        for node in replicas {
            let Some(machine) = self.cluster.nodes[node].machine.as_mut() else {
                continue; // Reported when the members were looked at.
            };
            let (record, _) = machine.inspect(&name).expect("all disks are good");
            copies.push(record.object);
        }
        copies
    }

    /// A key whose replicas differ.
    fn unequal(&mut self) -> Option<usize> {
        (0..self.setup.plan.keys.len()).find(|key| {
            let copies = self.copies(*key);
            copies.iter().any(|copy| *copy != copies[0])
        })
    }

    /// Whether the bucket of a key went with the disks of all founders. Its records can be neither read nor repaired.
    pub fn is_bucket_lost(&self, key: usize) -> bool {
        let plan = &self.setup.plan;
        let bucket = &plan.keys[key].bucket().of(0);
        plan.changes_members
            && self.cluster.nodes[..plan.founders]
                .iter()
                .all(|node| node.notes.harm.wiped)
            && self
                .memberships()
                .all(|node| node.snapshot().catalog.bucket(&bucket.of(0)).is_none())
    }

    pub fn check_equal(&mut self) {
        for key in 0..self.setup.plan.keys.len() {
            let copies = self.copies(key);
            let Some(first) = copies.first().map(Object::encode) else {
                continue; // As above.
            };
            self.cluster.trace.note(self.cluster.now_ms, &first, || {
                format!("key {key} ends as {:?}", copies[0])
            });
            if copies.iter().any(|copy| copy.encode() != first) && !self.is_bucket_lost(key) {
                let replicas = self.setup.replicas(key);
                let what = format!("key {key} on nodes {replicas:?} is {copies:?}");
                self.history.accuse(Check::Diverged, what);
            }
        }
    }

    pub fn judge(&mut self) {
        self.check_siblings();
        let finals: Vec<Vec<Object>> = (0..self.setup.plan.keys.len())
            .map(|key| self.copies(key))
            .collect();
        let (nodes, plan) = (&self.cluster.nodes, &self.setup.plan);
        let destroyed = |key: usize, ack: Ack| {
            let harmed = nodes
                .iter()
                .filter(|node| node.notes.harm.touches(key, ack));
            let harmed = harmed.count();
            // Lowering N drops the copies beyond it, however many had acknowledged: losing N disks then loses all.
            match plan.least_n.get(plan.keys[key].bucket()) {
                Some(n) if harmed >= usize::from(*n) => usize::MAX,
                _ => harmed,
            }
        };
        self.history.judge(&finals, destroyed);
        for attempt in 0..self.history.attempts.len() {
            if self.has_intact_zone(attempt) {
                let key = self.history.attempts[attempt].key;
                self.history.check_survives(attempt, &finals[key]);
            }
        }
    }
}
