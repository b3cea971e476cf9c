//! Nodes that stop cleanly, and start from the summary that they saved (law 18).

use super::history::Check;
use super::mutant::Mutant;
use super::plan::{Fault, Manners, Plan};
use super::run::{Report, run_unread_with};
use super::world::World;
use super::{MUTANT_SEEDS, suite, survey};
use rand::RngExt;
use rejoin_core::replica::storage::Storage;
use rejoin_sim::disk::Health;
use rejoin_sim::trace::Trace;

impl World {
    /// Decides whether a node that goes down does so cleanly, and saves its summary if so.
    pub fn stops_cleanly(&mut self, place: usize) -> bool {
        let is_clean = self.setup.plan.has_clean_stops
            && self.cluster.nodes[place].disk.borrow().health == Health::Good
            && self.cluster.rng.random_bool(0.5);
        let node = &mut self.cluster.nodes[place];
        if is_clean {
            node.summary = node.machine.as_mut().map(|machine| machine.summary());
        } else if self.mutant != Mutant::KeepsSummaries {
            node.summary = None;
        }
        is_clean
    }

    /// Anti-entropy rebuilds a wrong tree, but nothing corrects a wrong count.
    pub fn check_counts(&mut self) {
        for node in &self.cluster.nodes {
            let Some(machine) = &node.machine else {
                continue;
            };
            let counted: u64 = machine.usage().values().map(|usage| usage.records).sum();
            let places = self.setup.stored_at.keys();
            let stored = places
                .filter(|place| matches!(machine.storage().get(place), Ok(Some(_))))
                .count();
            if counted != stored as u64 {
                self.history.accuse(
                    Check::Diverged,
                    format!("{} counts {counted} records, and has {stored}", node.id),
                );
            }
        }
    }
}

/// Nobody reads at the end, so only anti-entropy makes the replicas equal.
fn run(seed: u64, mutant: Mutant) -> Report {
    let mut plan = Plan::of(seed);
    plan.manners = Manners::Any;
    plan.has_clean_stops = true;
    plan.faults.insert(Fault::Crash);
    plan.faults.remove(&Fault::Forget);
    plan.anti_entropy_interval_ms = 1_000;
    run_unread_with(plan, mutant, Trace::hashed())
}

#[test]
fn replicas_become_equal_by_trees_that_were_saved() {
    for seed in survey(suite::size(MUTANT_SEEDS)) {
        run(seed, Mutant::None).assert_lawful(seed);
    }
}

#[test]
fn summary_that_outlives_later_writes_is_caught() {
    let mut violations =
        (0..MUTANT_SEEDS).flat_map(|seed| run(seed, Mutant::KeepsSummaries).violations);
    assert!(violations.any(|violation| violation.check == Check::Diverged));
}
