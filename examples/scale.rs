//! How evenly the ring spreads data, and how much a change moves, for up to a thousand nodes.
//!
//! `cargo run --release --example scale` prints the tables. Dynamo 6.2 and 6.6. Runs no processes, moves no data and opens
//! no socket.
//!
//! Invariant: every number follows from the sizes.

#[path = "scale/layouts.rs"]
mod layouts;
#[path = "scale/rings.rs"]
mod rings;
#[path = "scale/tables.rs"]
mod tables;

use rings::{Measured, STRATEGIES, measure, positions};

const KEYS: u32 = 1_000_000;

fn main() {
    print!("{}", tables::tables(&measure_rings(&[10, 30, 100, 1_000])));
}

fn measure_rings(sizes: &[u16]) -> Vec<Measured> {
    let positions = positions(KEYS);
    let mut measured = Vec::new();
    for nodes in sizes {
        for strategy in STRATEGIES {
            eprintln!("ring of {nodes} nodes, strategy {}", strategy.number());
            measured.push(measure(strategy, *nodes, rings_of(*nodes), &positions));
        }
    }
    measured
}

/// Rings that are measured: fewer where each takes long.
fn rings_of(nodes: u16) -> u64 {
    if nodes < 1_000 { 20 } else { 5 }
}
