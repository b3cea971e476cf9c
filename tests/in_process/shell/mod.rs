//! The asynchronous shell under a virtual executor and clock: the loops of real nodes, in an order that a seed draws.
//!
//! Shards, group commit, peer queues, guests and supervision are the code that a node runs; only threads, sockets, disks
//! and Wasm are left out. `REJOIN_SEED=<n>` repeats one run, `REJOIN_SEEDS=<count>` sets how many are tried.
//!
//! Invariant: whatever a run does follows from its seed. Each request that goes in comes out once or is failed by name, and
//! each message that was accepted is delivered or its stream is broken.

mod cluster;
mod executor;

use cluster::{RequestKind, RequestTally, ShellCluster, ShellFault};
use rejoin_core::limits::MESSAGE_LIFE_MS_MAX;
use std::time::Duration;

/// Of each kind of run.
const SEEDS: u64 = 12;

/// Runs with fresh seeds, or with the one that is asked for.
fn with_seeds(run: impl Fn(u64)) {
    let number = |name| std::env::var(name).ok().and_then(|text| text.parse().ok());
    let seeds = match number("REJOIN_SEED") {
        Some(seed) => seed..seed + 1,
        None => {
            let base: u64 = rand::random::<u32>().into();
            base..base + number("REJOIN_SEEDS").unwrap_or(SEEDS)
        }
    };
    for seed in seeds {
        println!("REJOIN_SEED={seed}"); // Shown if the run fails.
        run(seed);
    }
}

#[test]
fn a_shard_with_more_inputs_than_it_takes_in_a_turn_answers_each() {
    with_seeds(|seed| {
        let mut cluster = ShellCluster::of(1, 1, seed, ShellFault::None);
        let tally = cluster.ask_at_once(0, 1_000, RequestKind::Get);
        cluster.run_until_answered(&tally);
        assert_eq!(tally.answered(), 1_000, "{tally:?}");
    });
}

#[test]
fn without_faults_every_request_is_answered() {
    with_seeds(|seed| {
        let mut cluster = ShellCluster::of(3, 2, seed, ShellFault::None);
        let tallies: Vec<RequestTally> = (0..3)
            .flat_map(|node| {
                [
                    cluster.ask_at_once(node, 300, RequestKind::Put),
                    cluster.ask_at_once(node, 300, RequestKind::Get),
                ]
            })
            .collect();
        for tally in &tallies {
            cluster.run_until_answered(tally);
            assert_eq!(tally.answered(), tally.asked(), "{tally:?}");
        }
        cluster.settle();
        cluster.check_conserved();
    });
}

#[test]
fn while_streams_break_every_request_is_answered_or_failed_by_name() {
    with_seeds(|seed| {
        let mut cluster = ShellCluster::of(3, 2, seed, ShellFault::Cuts);
        let mut tallies = Vec::new();
        for _ in 0..4 {
            for node in 0..3 {
                tallies.push(cluster.ask_at_once(node, 60, RequestKind::Put));
                tallies.push(cluster.ask_at_once(node, 60, RequestKind::Get));
            }
            cluster.run_for(150);
        }
        cluster.heal();
        for tally in &tallies {
            cluster.run_until_answered(tally);
            assert_eq!(tally.lost(), 0, "nobody has stopped: {tally:?}");
        }
        cluster.settle();
        cluster.check_conserved();
        let after = cluster.ask_at_once(0, 200, RequestKind::Get);
        cluster.run_until_answered(&after);
        assert_eq!(after.answered(), 200, "all is as before: {after:?}");
    });
}

#[test]
fn what_came_before_a_stop_is_answered() {
    with_seeds(|seed| {
        let mut cluster = ShellCluster::of(1, 1, seed, ShellFault::None);
        // Waiting together when the shard looks: more than a turn, and the stop in the middle of the next.
        let before = cluster.ask_at_once(0, 300, RequestKind::Get);
        cluster.stop_shards(0);
        let after = cluster.ask_at_once(0, 50, RequestKind::Get);
        cluster.run_until_answered(&before);
        assert_eq!(before.answered(), 300, "{before:?}");
        cluster.run_until_answered(&after);
        assert_eq!(after.lost() + after.turned_away(), 50, "{after:?}");
        assert!(cluster.reasons(0).is_empty(), "it was asked to");
    });
}

#[test]
fn a_shard_that_dies_is_told_of_and_leaves_nobody_waiting() {
    with_seeds(|seed| {
        let mut cluster = ShellCluster::of(1, 2, seed, ShellFault::None);
        let before = cluster.ask_at_once(0, 400, RequestKind::Put);
        cluster.kill_shard(0, 1);
        cluster.run_until_answered(&before);
        cluster.run_for(1);
        let after = cluster.ask_at_once(0, 400, RequestKind::Put);
        cluster.run_until_answered(&after);
        assert!(
            after.turned_away() > 0,
            "some of the keys were its: {after:?}"
        );
        assert_eq!(after.overloaded(), 0, "dead is not busy: {after:?}");
        assert_eq!(after.answered() + after.turned_away(), 400, "{after:?}");
        assert_eq!(cluster.reasons(0), ["the task shard-1 panicked: killed"]);
    });
}

/// The horizon after which deletes are forgotten rests on it.
#[test]
fn a_write_that_has_been_under_way_for_longer_than_its_life_is_not_served() {
    let life = Duration::from_millis(MESSAGE_LIFE_MS_MAX);
    for (age, is_stored) in [(life / 2, true), (life + life / 10, false)] {
        let cluster = ShellCluster::of(2, 1, 7, ShellFault::None);
        assert_eq!(cluster.is_served(age), is_stored, "after {age:?}");
    }
}

#[test]
fn guests_that_panic_or_are_slow_answer_each_question_once() {
    with_seeds(|seed| {
        let mut cluster = ShellCluster::of(1, 2, seed, ShellFault::Guests);
        for _ in 0..3 {
            let puts = cluster.ask_at_once(0, 100, RequestKind::Sibling);
            cluster.run_until_answered(&puts);
            let gets = cluster.ask_at_once(0, 100, RequestKind::Resolve);
            cluster.run_until_answered(&gets);
            assert_eq!(puts.answered() + gets.answered(), 200, "{puts:?} {gets:?}");
        }
        cluster.settle();
        cluster.check_conserved();
        assert!(cluster.guest_calls() > 20, "{}", cluster.guest_calls());
    });
}

/// The checks see what they are made for.
#[test]
#[should_panic(expected = "answered")]
fn a_message_that_is_lost_on_a_stream_that_stands_is_caught() {
    let mut cluster = ShellCluster::of(3, 1, 7, ShellFault::LostMessages);
    let tally = cluster.ask_at_once(0, 300, RequestKind::Get);
    cluster.run_until_answered(&tally);
    cluster.settle();
    cluster.check_conserved();
}

#[test]
fn one_seed_is_one_run() {
    let run = |seed| {
        let mut cluster = ShellCluster::of(3, 2, seed, ShellFault::Cuts);
        let tally = cluster.ask_at_once(1, 200, RequestKind::Put);
        cluster.run_until_answered(&tally);
        (format!("{tally:?}"), cluster.steps())
    };
    assert_eq!(run(11), run(11));
    assert_ne!(run(11).1, run(12).1, "seeds differ");
}
