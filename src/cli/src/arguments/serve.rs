//! Arguments of `rejoin serve`.
//!
//! Invariant: these arguments override the environment, which overrides the configuration file.

use clap::Args;
use std::net::SocketAddr;
use std::path::PathBuf;

#[derive(Debug, Args)]
pub struct Serve {
    /// TOML file; see docs/configuration.md. Without it, REJOIN_... variables give all settings.
    #[arg(long, env = "REJOIN_CONFIG", value_name = "FILE")]
    pub config: Option<PathBuf>,
    /// Check the settings and the files that they name, print the effective configuration, and exit. Touches neither the
    /// data folder nor the network.
    #[arg(long)]
    pub check: bool,
    /// This node's name; overrides the configuration file.
    #[arg(long, env = "REJOIN_NODE", value_name = "NAME")]
    pub node: Option<String>,
    /// Data folder; overrides the configuration file.
    #[arg(long, env = "REJOIN_DATA", value_name = "FOLDER")]
    pub data: Option<PathBuf>,
    /// Where to listen for clients; overrides the configuration file.
    #[arg(long, env = "REJOIN_CLIENT", value_name = "ADDRESS")]
    pub client: Option<SocketAddr>,
    /// Where to listen for other nodes; overrides the configuration file.
    #[arg(long, env = "REJOIN_PEER", value_name = "ADDRESS")]
    pub peer: Option<SocketAddr>,
    /// Where to listen for /livez, /startupz, /readyz and /metrics.
    #[arg(long, env = "REJOIN_METRICS", value_name = "ADDRESS")]
    pub metrics: Option<SocketAddr>,
    /// Address at which clients reach this node, if it differs from the listen address.
    #[arg(long, env = "REJOIN_ADVERTISE_CLIENT", value_name = "HOST:PORT")]
    pub advertise_client: Option<String>,
    /// Address at which other nodes reach this node, if it differs from the listen address.
    #[arg(long, env = "REJOIN_ADVERTISE_PEER", value_name = "HOST:PORT")]
    pub advertise_peer: Option<String>,
    /// Peer address of a member, for a node that joins; may be given several times.
    #[arg(long = "seed", value_name = "HOST:PORT")]
    pub seeds: Vec<String>,
    /// File with the secret that admits nodes to the cluster.
    #[arg(long, env = "REJOIN_JOIN_TOKEN_FILE", value_name = "FILE")]
    pub join_token_file: Option<PathBuf>,
    /// Run without certificates: plain text, on loopback only.
    #[arg(long)]
    pub insecure: bool,
    /// Take over from a running process with the same node name: the other nodes disconnect from that process. Without
    /// this flag, they refuse the second process.
    #[arg(long)]
    pub take_over: bool,
    /// Exit when the parent process exits.
    #[arg(long, hide = true)]
    pub with_parent: bool,
}
