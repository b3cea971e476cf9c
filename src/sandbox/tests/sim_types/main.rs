//! The simulator with the shipped plugins, judged by `tests/checker`. It is here because the core must not depend on Wasmtime.
//!
//! `REJOIN_SEED`, `REJOIN_SEEDS` and `REJOIN_SEED_BASE` work as in the core's simulator.
//!
//! Invariant: whatever a run does follows from its seed.
#![allow(
    clippy::disallowed_methods,
    clippy::disallowed_types,
    clippy::print_stdout,
    reason = "these rules are for the library"
)]

#[path = "../../../../tests/checker/mod.rs"]
mod checker;
mod clients;
mod consumer;
mod documents;
mod guarded;
mod layouts;
mod lifelong;
mod plugins;
mod recipes;
mod run;
mod saves;
mod script;
mod shared_documents;
mod strangers;
mod survey;
mod totals;

use checker::combination::{Combination, Feature, Plugin, Quorums};
use checker::coverage::Coverage;
use checker::request::{Action, Change, Effect, Fact, Request, Slot};
use checker::rules::{Rule, judge};
use checker::shrinking::shrink;
use plugins::Compiled;
use rejoin_core::replica::disk_space::DiskSpace;
use rejoin_sim::suite;
use rejoin_sim::weather::Sickness;
use script::{Script, Step};
use std::collections::BTreeMap;
use std::sync::Arc;

const SEEDS_DEFAULT: u64 = 3_000;

fn breaks(script: &Script, plugin: &Arc<Compiled>, rule: Rule) -> bool {
    judge(&run::play(script, plugin))
        .iter()
        .any(|violation| violation.rule == rule)
}

/// The shortest script found that still breaks the rule.
fn shrunk(script: &Script, plugin: &Arc<Compiled>, rule: Rule) -> Script {
    let with = |steps: &[_]| Script {
        steps: steps.to_vec(),
        ..script.clone()
    };
    with(&shrink(script.steps.clone(), |steps| {
        breaks(&with(steps), plugin, rule)
    }))
}

/// Fails after all seeds have run, with one example for each broken rule.
fn survey(seeds: impl Iterator<Item = u64>) -> Coverage {
    let mut coverage = Coverage::default();
    let mut failed: BTreeMap<Rule, Vec<u64>> = BTreeMap::new();
    for seed in seeds {
        let script = Script::draw(seed);
        let history = run::play(&script, &plugins::shipped(script.combination.plugin));
        coverage.add(&history, &script.faults);
        for violation in judge(&history) {
            failed.entry(violation.rule).or_default().push(seed);
        }
    }
    println!("{coverage}");
    for (rule, seeds) in &mut failed {
        seeds.dedup();
        let script = Script::draw(seeds[0]);
        let plugin = plugins::shipped(script.combination.plugin);
        let script = Script {
            is_traced: true,
            ..shrunk(&script, &plugin, *rule)
        };
        let run = run::played(&script, &plugin);
        let history = run.history;
        println!("{}", run.service.cluster.trace.tail());
        println!(
            "\n{rule:?} in {} seeds, such as {:?}",
            seeds.len(),
            &seeds[..seeds.len().min(8)]
        );
        println!("{script}\n{history}{:?}", judge(&history));
    }
    assert!(
        failed.is_empty(),
        "replay one: REJOIN_SEED=SEED cargo test --test sim_types fresh_seeds"
    );
    coverage
}

#[test]
fn clients_get_right_answers_in_fresh_seeds() {
    let (base, count) = survey::seeds(SEEDS_DEFAULT);
    let coverage = survey((0..count).map(|index| base.wrapping_add(index)));
    assert!(
        count < 100 || coverage.replies > 10 * coverage.histories,
        "too few requests succeed"
    );
    assert!(
        count < 100
            || (coverage.copies_judged > coverage.feeds
                && 4 * coverage.copies_compared > 3 * coverage.feeds),
        "too few consumers catch up"
    );
    assert!(
        count < SEEDS_DEFAULT || coverage.counts()[0].0 > 0,
        "a pair of features never meets"
    );
}

/// A change that is refused would leave the survey with nothing to find.
#[test]
fn members_change_beside_sick_nodes_with_and_without_zones_and_gossip() {
    let set = plugins::shipped(Plugin::Set);
    for quorums in [Quorums::Strict, Quorums::AllZones, Quorums::OwnZone] {
        let combination = Combination {
            plugin: Plugin::Set,
            quorums,
            features: [Feature::Deletes, Feature::RequestIds].into(),
        };
        for gossips in [false, true] {
            let scripts = (0..200).map(|seed| Script::draw_for(combination.clone(), seed));
            let run = scripts
                .filter(|script| script.faults.contains("SickMembers"))
                .map(|script| run::played(&Script { gossips, ..script }, &set))
                .find(|run| run.changes_beside_sickness > 0)
                .unwrap_or_else(|| panic!("no change with {quorums:?}, gossips: {gossips}"));
            assert_eq!(judge(&run.history), [], "{}", run.history);
        }
    }
}

/// The fallback has a hint with an expired value, and the primary that has just been cured a later one.
#[test]
fn fallback_beside_a_cured_primary_does_not_confirm_that_a_key_is_missing() {
    let combination = Combination {
        plugin: Plugin::Resolver,
        quorums: Quorums::OwnZone,
        features: [Feature::BucketTtl, Feature::Collections].into(),
    };
    let resolver = plugins::shipped(Plugin::Resolver);
    let start = Script {
        steps: Vec::new(),
        gossips: false,
        ..Script::draw_for(combination, 0)
    };
    let mut run = run::played(&start, &resolver);
    let send = |call, action, node| Step::Send {
        request: Request {
            change: Change {
                removes: None,
                adds: (action == Action::Put)
                    .then_some((Effect::Add, Fact(Slot::Member(call as u32), 0))),
            },
            ..Request::new(call, action)
        },
        node,
        loses_reply: false,
        waits: true,
    };
    let steps = [
        Step::Afflict(2, Sickness::Room(DiskSpace::Exhausted)),
        send(1, Action::Put, 2),
        Step::Wait(14_121),
        Step::Afflict(2, Sickness::FailingReads),
        send(2, Action::Put, 1),
    ];
    steps.iter().for_each(|step| run.take(step));
    run.service.cure(2);
    run.take(&Step::Wait(700));
    run.take(&send(3, Action::Get, 3));
    let early = run.history.attempts[2].reply();
    assert!(early.is_none(), "{}", run.history);
    assert_eq!(judge(&run.history), []);
}

#[test]
fn the_set_of_0_2_0_is_found_to_lose_retried_members() {
    let released = Compiled::read("tests/golden-plugins/set.wasm");
    let combination = Combination {
        plugin: Plugin::Set,
        quorums: Quorums::One,
        features: [Feature::Exact, Feature::RequestIds].into(),
    };
    let script = (0..10_000)
        .map(|seed| Script::draw_for(combination.clone(), seed))
        .filter(|script| script.faults.iter().eq(["Partition"]))
        .find(|script| breaks(script, &released, Rule::Lost))
        .expect("a loss");
    let script = shrunk(&script, &released, Rule::Lost);
    println!("seed {}: {script}", script.seed);
    assert!(script.steps.len() <= 12, "{script}");
    assert!(
        !breaks(&script, &plugins::shipped(Plugin::Set), Rule::Lost),
        "{script}"
    );
}

/// Plays scripts under one rule for the expiry of a put, and judges them by both.
#[test]
fn puts_that_extend_the_expiry_are_told_from_puts_that_keep_it() {
    let extending = Combination {
        plugin: Plugin::Counter,
        quorums: Quorums::Strict,
        features: [Feature::BucketTtl, Feature::RawPuts, Feature::Ttl].into(),
    };
    let mut keeping = extending.clone();
    keeping.features.insert(Feature::KeepExpiry);
    let counter = plugins::shipped(Plugin::Counter);
    for (played, other) in [(&extending, &keeping), (&keeping, &extending)] {
        let mut is_told_apart = false;
        for seed in 0..suite::size(300) {
            let mut history = run::play(&Script::draw_for(played.clone(), seed), &counter);
            assert_eq!(judge(&history), [], "seed {seed}: {history}");
            history.combination = other.clone();
            is_told_apart |= judge(&history)
                .iter()
                .any(|violation| violation.rule == Rule::WrongExpiry);
        }
        assert!(is_told_apart, "{played:?} passes for {other:?}");
    }
}
