//! Ordered writes under faults: operations on a model counter, and conditional puts.
//!
//! A scenario of its own. It draws from no random stream of the main simulation, whose kept seeds therefore replay as before.

mod calls;
mod cluster;
mod conditions;
mod counter;
mod increments;
mod repeating;
mod scripted;
mod sessions;
mod tokens;
mod votes;

use super::suite;
use counter::ActorChoice;

const SEEDS_DEFAULT: u64 = 600;
/// Runs in which a broken variant has to be caught.
const BROKEN_SEEDS: u64 = 400;

/// Runs fresh seeds, or the one in `REJOIN_SEED`.
pub fn survey<T>(name: &str, seeds: u64, run: impl Fn(u64) -> Result<T, String>) {
    let (base, count) = rejoin_sim::seeds::fresh(suite::size(seeds));
    println!("{name}: {count} seeds from {base} on");
    for seed in (0..count).map(|index| base.wrapping_add(index)) {
        if let Err(violation) = run(seed) {
            panic!("{violation}\nreplay: REJOIN_SEED={seed} cargo test --test sim {name}");
        }
    }
}

#[track_caller]
pub fn assert_caught<T>(wanted: &str, run: impl Fn(u64) -> Result<T, String>) {
    let is_caught = |seed| run(seed).is_err_and(|violation| violation.contains(wanted));
    assert!((0..BROKEN_SEEDS).any(is_caught), "no run says `{wanted}`");
}

#[test]
fn survey_loses_no_increment_and_doubles_no_exact_one() {
    survey("survey_loses_no_increment", SEEDS_DEFAULT, |seed| {
        increments::run(seed, ActorChoice::Given)
    });
}

#[test]
fn survey_finds_one_winner_for_each_condition() {
    survey("survey_finds_one_winner", SEEDS_DEFAULT, |seed| {
        conditions::run(seed, true)
    });
}

#[test]
fn nodes_leave_and_join_again_during_increments() {
    let changes = (0..40).map(|seed| increments::run(seed, ActorChoice::Given));
    let changes: Vec<usize> = changes.collect::<Result<_, _>>().expect("no violation");
    let with_both = changes.iter().filter(|count| **count >= 2).count();
    assert!(
        with_both >= 4,
        "changes that ended in each run: {changes:?}"
    );
}

#[test]
fn node_name_as_actor_is_caught() {
    assert_caught("is lost", |seed| {
        increments::run(seed, ActorChoice::NodeName)
    });
}

#[test]
fn actor_reused_after_a_delete_is_caught() {
    assert_caught("is lost", |seed| {
        increments::run(seed, ActorChoice::ReusedAfterDelete)
    });
}

#[test]
fn puts_without_their_condition_are_caught() {
    assert_caught("both won", |seed| conditions::run(seed, false));
}
