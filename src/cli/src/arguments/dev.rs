//! Arguments of `rejoin dev`.
//!
//! Invariant: without arguments it starts the cluster that the README shows.

use clap::Args;
use std::path::PathBuf;

#[derive(Debug, Args)]
pub struct Dev {
    /// Run a demo and exit: a counter and a shopping cart stay writable during a partition, and are merged afterwards.
    #[arg(long, conflicts_with_all = ["nodes", "port"])]
    pub demo: bool,
    /// Read `isolate NODE` and `heal` from standard input, to cut the links between nodes and restore them. Uses free ports.
    #[arg(long, conflicts_with_all = ["demo", "port"])]
    pub faults: bool,
    /// Deploy this file of buckets at the start, and whenever it or one of its rules is saved. Findings are shown, and accepted.
    #[arg(long, value_name = "FILE", conflicts_with = "demo")]
    pub deploy: Option<PathBuf>,
    /// Folder for the nodes' data; created if missing, reused if it exists.
    /// [default: ./rejoin-dev, or with --demo a temporary one]
    #[arg(long, value_name = "FOLDER")]
    pub data: Option<PathBuf>,
    /// Client port of the first node; the other nodes use the next ports. Peer ports are 100 higher. 0: any free ports.
    #[arg(long, default_value_t = 7001, value_name = "PORT")]
    pub port: u16,
    /// Number of nodes; additional nodes join an existing cluster. With one node, new buckets get R = W = 1
    /// [default: the size of the cluster in the folder, or 3].
    #[arg(long, value_parser = clap::value_parser!(u16).range(1..=9), value_name = "COUNT")]
    pub nodes: Option<u16>,
    /// Put new nodes into this many zones, z1, z2 and so on, in rotation. Existing nodes keep their zones.
    #[arg(long, value_parser = clap::value_parser!(u16).range(1..=9), value_name = "COUNT", conflicts_with = "demo")]
    pub zones: Option<u16>,
}
