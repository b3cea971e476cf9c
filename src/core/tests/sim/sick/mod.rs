//! Invariant 19: what a cluster achieves with some nodes dead, it achieves with those nodes sick.
//!
//! Each seed runs one script twice, with the timings of a real node, and compares the two while the faults last.

mod script;

use crate::ordered::{assert_caught, survey};
use rejoin_core::coordinator::replica_slot::Standing;
use rejoin_core::health::Health;
use rejoin_core::machine::message::Message;
use script::Case;

const SEEDS_DEFAULT: u64 = 100;

fn compare(seed: u64, alter: fn(&mut Message)) -> Result<(), String> {
    let case = Case::draw(seed);
    let named = |what: String| format!("{what}\n{case:?}");
    let dead = script::run(&case.with_the_sick_dead(), alter)
        .map_err(|what| named(format!("beside dead nodes: {what}")))?;
    let sick = script::run(&case, alter).map_err(named)?;
    for (goal, _) in dead.iter().filter(|(_, outcome)| outcome.is_ok()) {
        if let Some(Err(why)) = sick.get(goal) {
            return Err(named(format!("worse than dead: {goal}: {why}")));
        }
    }
    Ok(())
}

#[test]
fn survey_finds_no_sick_node_worse_than_a_dead_one() {
    survey("survey_finds_no_sick_node", SEEDS_DEFAULT, |seed| {
        compare(seed, |_| {})
    });
}

#[test]
fn full_replica_that_answers_as_whole_is_caught() {
    assert_caught("denies", |seed| {
        compare(seed, |message| {
            if let Message::ReadReply {
                standing: standing @ Standing::Behind,
                ..
            } = message
            {
                *standing = Standing::Asked;
            }
        })
    });
}

#[test]
fn node_that_hides_its_ailments_is_caught() {
    assert_caught("worse than dead", |seed| {
        compare(seed, |message| {
            if let Message::Pong { health, .. } = message {
                *health = Health::default();
            }
        })
    });
}
