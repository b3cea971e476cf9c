//! What it costs that conflicts are resolved by uploaded code, on real nodes of this machine.
//!
//! ```text
//! cargo build --release --bin rejoin --example resolving && target/release/examples/resolving
//! ```
//!
//! Starts three nodes and measures in turns, so that what else the machine does meets both sides of each ratio: a get
//! that resolves against one that returns siblings and against the same merge as native Rust, and the way from the start of
//! an upload to an active resolver. Nodes and clients share the machine, so absolute figures are worth little, ratios more.
//!
//! Invariant: a figure is printed only if every answer that went into it was the right one.

// The plugin's own merge, and the crate that it is made of, compiled for this machine.
extern crate self as mergeable;
#[allow(dead_code)]
#[path = "../plugins/shopping-cart/src/cart.rs"]
mod cart;
#[allow(dead_code, unused_imports)]
#[path = "../plugins/mergeable/src/json/mod.rs"]
pub mod json;
#[allow(dead_code)]
#[path = "../plugins/mergeable/src/siblings.rs"]
pub mod siblings;
#[allow(dead_code)]
#[path = "../plugins/mergeable/src/three_way.rs"]
pub mod three_way;

#[path = "resolving/costs.rs"]
mod costs;
#[path = "resolving/town.rs"]
mod town;

use clap::{Parser, ValueEnum};
use std::path::PathBuf;
use town::Town;

/// Measures what resolving costs, and prints tables.
#[derive(Debug, Clone, Parser)]
struct Arguments {
    /// The tables to print [default: all].
    parts: Vec<Part>,
    /// The nodes take this port and those after it, and the ones 100 higher.
    #[arg(long, default_value_t = 17_001)]
    port: u16,
    /// The `rejoin` binary [default: the one beside this example].
    #[arg(long)]
    binary: Option<PathBuf>,
    /// Keys of each number of siblings.
    #[arg(long, default_value_t = 300)]
    keys: usize,
    /// Uploads.
    #[arg(long, default_value_t = 20, value_parser = clap::value_parser!(u32).range(1..=90))]
    uploads: u32,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, ValueEnum)]
enum Part {
    Call,
    Get,
    Upload,
}

#[tokio::main]
async fn main() -> anyhow::Result<()> {
    let arguments = Arguments::parse();
    let town = Town::start(arguments.port, arguments.binary.clone()).await?;
    let parts = match arguments.parts.is_empty() {
        true => Part::value_variants(),
        false => &arguments.parts,
    };
    for part in parts {
        match part {
            Part::Call => costs::of_calling()?,
            Part::Get => costs::of_merging(&town, arguments.keys).await?,
            Part::Upload => costs::of_uploading(&town, arguments.uploads).await?,
        }
    }
    town.end().await
}
