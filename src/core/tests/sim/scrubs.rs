//! Nodes that verify their hash trees a key at a time, while clients write and nodes crash.

use super::mutant::Mutant;
use super::plan::{Fault, Plan};
use super::world::World;
use super::{MUTANT_SEEDS, suite, survey};
use rejoin_core::repair::hash_trees::Verification;
use rejoin_core::repair::key_ranges::KeySpan;
use rejoin_core::replica::layout::{object_at, object_partition_from};
use rejoin_core::ring::partition::PartitionId;
use rejoin_sim::shell::Shell as _;
use rejoin_sim::trace::Trace;
use std::collections::BTreeMap;

const STEP_MS: u64 = 50;
const RUN_MS: u64 = 15_000;

/// Spans of one key each, which together cover every partition that has keys.
fn spans(world: &World) -> Vec<(PartitionId, KeySpan)> {
    let mut by_partition = BTreeMap::<PartitionId, Vec<_>>::new();
    for place in world.setup.stored_at.keys() {
        if let Some(key) = object_at(place) {
            let partition = object_partition_from(place);
            by_partition.entry(partition).or_default().push(Some(key));
        }
    }
    let mut spans = Vec::new();
    for (partition, ends) in by_partition {
        let mut previous = None;
        for upto in ends.into_iter().chain([None]) {
            let after = std::mem::replace(&mut previous, upto.clone());
            spans.push((partition, KeySpan { after, upto }));
        }
    }
    spans
}

/// No disk loses a record behind its node's back, so every tree should be sound.
fn run(seed: u64, mutant: Mutant) -> Vec<Verification> {
    let mut plan = Plan::of(seed);
    plan.has_clean_stops = true;
    plan.faults.insert(Fault::Crash);
    plan.faults.remove(&Fault::Forget);
    plan.anti_entropy_interval_ms = 1_000;
    let mut world = World::new(plan, mutant, Trace::hashed());
    let spans = spans(&world);
    let mut outcomes = Vec::new();
    for (partition, span) in spans.iter().cycle().take((RUN_MS / STEP_MS) as usize) {
        world.run_to(world.cluster.now_ms + STEP_MS);
        for node in &mut world.cluster.nodes {
            if let Some(machine) = &mut node.machine {
                outcomes.extend(machine.verify_trees(*partition, span).ok());
            }
            node.disturb();
        }
    }
    outcomes
}

#[test]
fn scrubs_find_the_trees_sound_under_writes_and_faults() {
    let mut has_finished = false;
    for seed in survey(suite::size(MUTANT_SEEDS)) {
        let outcomes = run(seed, Mutant::None);
        assert!(!outcomes.contains(&Verification::Corrected), "seed {seed}");
        has_finished |= outcomes.contains(&Verification::Sound);
    }
    assert!(has_finished);
}

#[test]
fn scrub_corrects_trees_from_an_outdated_summary() {
    let mut outcomes = (0..MUTANT_SEEDS).flat_map(|seed| run(seed, Mutant::KeepsSummaries));
    assert!(outcomes.any(|outcome| outcome == Verification::Corrected));
}
