//! A node that was given up comes back with its disk, after what it holds was deleted and the tombstones are gone (law 9).
//!
//! Faults come first; then the cluster is at peace, so that nothing but the one who comes back can bring a value.
//!
//! Invariant: a run in which a deleted value is on a member again, or in which the disk lost what it held, is reported.

use super::clients::{Token, Wish};
use super::history::Check;
use super::marks::Marks;
use super::mutant::Mutant;
use super::plan::{Fault, Manners, Plan};
use super::run::Report;
use super::world::World;
use rejoin_core::membership::plan::Wish as Change;
use rejoin_core::replica::storage::Storage as _;
use rejoin_sim::gossip::GossipShell as _;
use rejoin_sim::network::Outage;
use rejoin_sim::shell::Shell as _;
use rejoin_sim::trace::Trace;
use std::collections::BTreeSet;
use std::sync::Arc;

const SEEDS: u64 = 24;
/// Walks, two rounds and their horizon, several times over.
const REAP_MS: u64 = 90_000;
/// Several rounds of anti-entropy, and sweeps of what does not belong to a node.
const BACK_MS: u64 = 60_000;
/// Longer than any run takes.
const WORK_MS_MAX: u64 = 3_600_000;

/// A cluster that can do without one.
fn plan(seed: u64) -> Plan {
    let fits = |plan: &Plan| {
        let most = plan.buckets.values().map(|bucket| bucket.n).max();
        plan.manners == Manners::Any
            && !plan.changes_members
            && plan.nodes.len() > usize::from(most.unwrap_or(0)).max(3)
    };
    let mut plan = (seed * 1_000..).map(Plan::of).find(fits).expect("many do");
    plan.change_members(0);
    plan.faults
        .retain(|fault| matches!(fault, Fault::Loss | Fault::Duplication | Fault::Partition));
    plan.anti_entropy_interval_ms = 5_000;
    plan.reaping_ms = (2_000, 9_000);
    for bucket in plan.buckets.values_mut() {
        bucket.merge_on_put = false; // What merges replaced would keep their records.
        bucket.validator = None;
    }
    plan
}

impl World {
    /// The operator deletes every key, knowing all that is stored.
    pub fn ask_to_delete_everything(&mut self) {
        for key in 0..self.setup.plan.keys.len() {
            let name = self.setup.plan.keys[key].clone();
            let mut all = self.copies(key).into_iter();
            let Some(mut object) = all.next() else {
                continue;
            };
            all.for_each(|copy| object.sync(copy));
            let token = Token::new(&object.context(), &name, Marks::default());
            let node = self.setup.replicas(key)[0];
            let wish = Wish::Put {
                key,
                token,
                delete: true,
                w: None,
                pw: None,
                ack: None,
                timeout_ms: 5_000,
            };
            self.ask(None, node, wish);
        }
    }

    /// Deletes every key, and waits until nothing is left of them.
    fn delete_for_good(&mut self) {
        let before = self.history.violations.len();
        self.ask_to_delete_everything();
        self.settle();
        let end_ms = self.cluster.now_ms + REAP_MS;
        while self.cluster.now_ms < end_ms && self.found() > 0 {
            self.run_to(self.cluster.now_ms + 2_000);
        }
        // The oracle does not know what the operator has seen.
        self.history.violations.truncate(before);
        if self.found() > 0 {
            let what = format!("{} keys are still there", self.found());
            self.history.accuse(Check::Unreaped, what);
        }
    }

    /// Waits for as long as it takes until a node that is back has been heard, if it is heard at all.
    fn look_for_the_deleted(&mut self, back: usize) {
        self.run_to(self.cluster.now_ms + BACK_MS);
        if self.found() > 0 {
            let what = format!("{} keys are back with n{back}", self.found());
            self.history.accuse(Check::Resurrected, what);
        }
    }

    fn holds(&self, node: usize) -> usize {
        let disk = self.cluster.nodes[node].disk.clone();
        let places = self.setup.stored_at.keys();
        let held = places.filter(|place| matches!(disk.get(place), Ok(Some(_))));
        held.count()
    }

    /// Keys of which a member holds anything.
    fn found(&mut self) -> usize {
        let keys = 0..self.setup.plan.keys.len();
        let found = keys.filter(|key| self.copies(*key).iter().any(|copy| !copy.is_empty()));
        found.count()
    }
}

/// A cluster that has worked under faults and is at rest, and one of its nodes.
fn at_rest(plan: Plan, mutant: Mutant) -> (World, usize) {
    let mut world = World::new(plan, mutant, Trace::hashed());
    let one = (world.setup.plan.seed as usize / 1_000) % world.cluster.nodes.len();
    world.is_scripted = true;
    while !world.clients.are_done() && world.cluster.now_ms < WORK_MS_MAX && !world.is_idle() {
        world.run_to(world.cluster.now_ms + 1_000);
    }
    world.make_peace();
    world.reunite();
    world.settle();
    (world, one)
}

/// What was broken, and how many records the node that came back had.
fn run(plan: Plan, mutant: Mutant) -> (Report, usize) {
    let (mut world, gone) = at_rest(plan, mutant);
    world.crash(gone); // It may lose what it had not synced.
    let held = world.holds(gone);
    world.cluster.nodes[gone].notes.member.is_gone = true;
    world.reunite();
    world.settle();
    // It was given up by force: nothing is reaped before an operator has said once more that it is gone.
    let id = world.cluster.nodes[gone].id.clone();
    world.commit(&Change::Remove([id].into()), false);
    world.delete_for_good();
    world.cluster.nodes[gone].notes.member.is_gone = false;
    world.start(gone);
    world.look_for_the_deleted(gone);
    // One that left alive, and was heard until it had handed over everything, holds nothing; else it keeps what it had, but
    // for hints of its own.
    let id = &world.cluster.nodes[gone].id;
    let membership = world.cluster.nodes[gone].membership.as_ref();
    let keeps = membership.is_some_and(|membership| membership.snapshot().departed(id).is_some());
    if mutant == Mutant::None && keeps && world.holds(gone) < held {
        let what = format!("n{gone} had {held} records, and has {}", world.holds(gone));
        world.history.accuse(Check::Lost, what);
    }
    let report = Report {
        violations: world.history.violations,
        trace: world.cluster.trace,
    };
    (report, held)
}

/// A cut with one node beyond it, which is removed on this side, where all is deleted and reaped. Beyond it the members are
/// changed as well, and more often; then the cut heals.
fn run_beside_a_cut(plan: Plan, mutant: Mutant) -> Report {
    let (mut world, beyond) = at_rest(plan, mutant);
    let others: Vec<usize> = (0..world.cluster.nodes.len())
        .filter(|n| *n != beyond)
        .collect();
    for other in &others {
        world
            .cluster
            .network
            .separate(beyond, *other, Outage::Either);
    }
    let id = world.cluster.nodes[beyond].id.clone();
    // With a majority, and forced because some buckets have W = 1.
    world.with_membership(others[0], |membership, now, effects| {
        membership
            .propose(
                now,
                &Change::Remove([id.clone()].into()),
                None,
                true,
                effects,
            )
            .expect("it is planned");
    });
    for weight in [2, 3, 4] {
        let heavier = Change::Resize {
            node: id.clone(),
            weight: Some(weight),
            zone: None,
        };
        // Nobody else is asked: it has no majority behind it.
        world.commit_at(beyond, &heavier, true);
        world.run_to(world.cluster.now_ms + BACK_MS / 3);
    }
    let membership = world.cluster.nodes[others[0]].membership.as_ref();
    world.setup.placement = Arc::clone(&membership.expect("it runs").snapshot().placement);
    world.delete_for_good();
    world.cluster.network.heal();
    world.look_for_the_deleted(beyond);
    Report {
        violations: world.history.violations,
        trace: world.cluster.trace,
    }
}

#[test]
fn what_was_reaped_beside_a_cut_stays_deleted_though_the_members_were_changed_on_both_sides() {
    for seed in super::survey(SEEDS) {
        let report = run_beside_a_cut(plan(seed), Mutant::None);
        report.assert_lawful(seed);
    }
}

#[test]
fn a_node_from_beyond_a_cut_that_is_heard_is_caught() {
    let reports = (0..SEEDS).map(|seed| run_beside_a_cut(plan(seed), Mutant::HearsDeparted));
    let mut violations = reports.flat_map(|report| report.violations);
    assert!(violations.any(|violation| violation.check == Check::Resurrected));
}

#[test]
fn a_node_that_was_given_up_and_comes_back_with_its_disk_brings_nothing() {
    let mut held = 0;
    for seed in super::survey(SEEDS) {
        let (report, records) = run(plan(seed), Mutant::None);
        report.assert_lawful(seed);
        held += records;
    }
    println!("{held} records came back with their disks");
    assert!(held > 0);
}

#[test]
fn a_departed_node_that_is_heard_is_caught() {
    let mut found = BTreeSet::new();
    for seed in 0..super::MUTANT_SEEDS {
        let (report, _) = run(plan(seed), Mutant::HearsDeparted);
        found.extend(report.violations.iter().map(|violation| violation.check));
        if found.contains(&Check::Resurrected) {
            return;
        }
    }
    panic!("only {found:?}");
}
