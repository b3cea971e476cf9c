//! Scale past this machine, by simulation: the ring and the gossip that nodes run, for up to a thousand of them.
//!
//! `cargo run --release --example scale` prints the tables. Dynamo 6.2 and 6.6. Runs no processes, moves no data and opens
//! no socket.
//!
//! Invariant: everything but the CPU times follows from the sizes and the seed.

use clap::Parser;

#[path = "../src/core/tests/protocol/gossip_network.rs"]
mod gossip_network;
#[path = "scale/layouts.rs"]
mod layouts;
#[path = "scale/rings.rs"]
mod rings;
#[path = "scale/spreading.rs"]
mod spreading;
#[path = "scale/tables.rs"]
mod tables;
#[path = "scale/town.rs"]
mod town;

use layouts::partitions;
use rejoin_core::ring::partition::Partitions;
use rings::{Measured, STRATEGIES, measure, positions};
use spreading::{rounds, state, whole};
use tables::Findings;

const KEYS: u32 = 1_000_000;

/// Measures how the ring and the gossip scale.
#[derive(Debug, Parser)]
struct Arguments {
    /// Of the gossip's random generator.
    #[arg(long, default_value_t = 1)]
    seed: u64,
    /// The most partitions where whole clusters gossip: every one of the nodes computes its own ring.
    #[arg(long, default_value_t = 512)]
    gossip_partitions: u16,
}

fn main() -> anyhow::Result<()> {
    let arguments = Arguments::parse();
    let seed = arguments.seed;
    let gossiping = |nodes: u16| {
        let most = partitions(usize::from(nodes)).count();
        Partitions::new(most.min(arguments.gossip_partitions))
    };
    let (mut idles, mut spreads, mut wholes) = (Vec::new(), Vec::new(), Vec::new());
    for nodes in [10, 100, 1_000] {
        eprintln!("gossip of {nodes} nodes");
        let (idle, spread) = rounds(nodes, gossiping(nodes)?, seed)?;
        idles.push(idle);
        spreads.extend(spread);
    }
    for nodes in [10, 30, 100] {
        eprintln!("a whole join among {nodes} nodes");
        wholes.push(whole(nodes, gossiping(nodes)?, seed)?);
    }
    let findings = Findings {
        rings: measure_rings(&[10, 30, 100, 1_000]),
        states: [10, 100, 1_000]
            .into_iter()
            .map(state)
            .collect::<Result<_, _>>()?,
        idles,
        spreads,
        wholes,
    };
    print!("{}", findings.tables());
    Ok(())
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
