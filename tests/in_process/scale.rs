//! What the ring promises as clusters grow (Dynamo 6.2, 6.6), at sizes that take seconds.
//!
//! Measures with the code of `examples/scale.rs`, which does the same for a thousand nodes.
//! Runs no processes and moves no data.
//!
//! Invariant: bounds only; no number here depends on how fast the machine is.

#[path = "../../examples/scale/layouts.rs"]
mod layouts;
#[allow(dead_code, reason = "sizes and names are for the example's tables")]
#[path = "../../examples/scale/rings.rs"]
mod rings;

use rings::{STRATEGIES, Strategy, measure, positions};

/// So many that chance alone puts a node of a hundred 2 % off its mean.
const KEYS: u32 = 60_000;

#[test]
fn at_most_a_fifth_of_the_nodes_is_15_percent_off_the_mean() {
    let positions = positions(KEYS);
    for nodes in [10, 30, 100] {
        let rings = if nodes < 100 { 4 } else { 1 };
        let parts = measure(Strategy::Parts, nodes, rings, &positions);
        let (lengths, keys) = (parts.mean.off_share, parts.keys.off_share);
        assert!(
            lengths <= 0.2 && keys <= 0.2,
            "{nodes} nodes: {lengths} {keys}"
        );
    }
}

#[test]
fn random_tokens_load_the_fullest_node_the_more_the_more_nodes_there_are() {
    let [small, large] = [10, 1_000].map(|nodes| measure(Strategy::Tokens, nodes, 1, &[1]));
    let (few, many) = (small.mean.max_over_mean, large.mean.max_over_mean);
    assert!(many > few && many > 1.3, "{few} with 10, {many} with 1000");
}

#[test]
fn equal_partitions_with_random_tokens_are_no_better_balanced() {
    for nodes in [10, 30] {
        let tokens = measure(Strategy::Tokens, nodes, 4, &[1]);
        let both = measure(Strategy::PartsAndTokens, nodes, 4, &[1]);
        let difference = both.mean.max_over_mean - tokens.mean.max_over_mean;
        assert!(difference.abs() < 0.1, "{nodes} nodes: {difference}");
    }
}

#[test]
fn no_node_holds_more_than_1_3_times_the_mean() {
    let positions = positions(KEYS);
    for nodes in [10, 30, 100] {
        let rings = if nodes < 100 { 4 } else { 1 };
        let parts = measure(Strategy::Parts, nodes, rings, &positions);
        assert!(parts.worst <= 1.3, "{nodes} nodes: {}", parts.worst);
    }
}

#[test]
fn a_join_and_a_leave_move_at_most_half_more_than_the_share_of_one_node() {
    for nodes in [10, 30, 100] {
        let rings = if nodes < 100 { 4 } else { 1 };
        let parts = measure(Strategy::Parts, nodes, rings, &[1]);
        assert!(
            parts.join.worst <= 1.5,
            "{nodes} nodes: {}",
            parts.join.worst
        );
        assert!(
            parts.leave.worst <= 1.5,
            "{nodes} nodes: {}",
            parts.leave.worst
        );
    }
}

#[test]
fn keys_lie_as_the_lengths_of_the_ranges_say() {
    let positions = positions(KEYS);
    for strategy in STRATEGIES {
        let measured = measure(strategy, 10, 1, &positions);
        let difference = measured.mean.max_over_mean - measured.keys.max_over_mean;
        assert!(difference.abs() < 0.06, "{strategy:?}: {difference}");
    }
}
