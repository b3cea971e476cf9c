//! The commands and arguments of the command line.

pub mod author;
pub mod backup;
pub mod bucket;
pub mod certificate;
pub mod cluster;
pub mod dev;
pub mod inbox;
pub mod plugin;
pub mod serve;
pub mod token;

use crate::output::Format;
pub use author::{BuildPlugin, NewPlugin, TestPlugin};
use backup::Backup;
use bucket::name_and_value;
pub use bucket::{AckChoice, BucketProperties, CreateBucket, SetBucket};
use bytes::Bytes;
use certificate::{Certificate, TlsArgs};
use clap::{Args, Parser, Subcommand};
pub use cluster::{ClusterCommand, Commit, KeyArgs, PolicyArgs};
pub use dev::Dev;
use plugin::Versions;
use rejoin_core::escape::unescape;
pub use serve::Serve;
use std::path::PathBuf;
use token::{Credential, TokenCommand};

/// An always-writeable key-value store whose conflicts are resolved by WebAssembly that you upload.
#[derive(Debug, Parser)]
#[command(version, propagate_version = true, arg_required_else_help = true)]
pub struct Arguments {
    #[command(subcommand)]
    pub command: Command,
    #[command(flatten)]
    pub server: Server,
}

/// The node to contact, and the output format.
#[derive(Debug, Args)]
pub struct Server {
    /// Address of any node's client listener.
    #[arg(
        long,
        global = true,
        env = "REJOIN_SERVER",
        default_value = "http://127.0.0.1:7001",
        value_name = "URL"
    )]
    pub server: String,
    /// How long to wait for the answer, in milliseconds.
    #[arg(long, global = true, default_value_t = 5000, value_parser = clap::value_parser!(u64).range(1..=60_000), value_name = "MS")]
    pub timeout_ms: u64,
    /// Print the steps of a get, put or delete on standard error.
    #[arg(long, global = true)]
    pub trace: bool,
    /// Print JSON, for programs.
    #[arg(long, global = true)]
    json: bool,
    #[command(flatten)]
    pub trust: TlsArgs,
    #[command(flatten)]
    pub credential: Credential,
}

impl Server {
    /// How the answer is to be printed.
    pub fn format(&self) -> Format {
        match self.json {
            true => Format::Json,
            false => Format::Text,
        }
    }
}

#[derive(Debug, Subcommand)]
pub enum Command {
    /// Start a three-node cluster on this machine, to try things out.
    Dev(Dev),
    /// Run one node.
    Serve(Serve),
    /// Print the value under a key, resolved by its bucket's policy: its bytes, or safe text on a terminal.
    Get(GetArgs),
    /// Store a value.
    Put(PutArgs),
    /// Delete a key.
    Delete(DeleteArgs),
    /// Print the keys of a bucket as they change on any node, until interrupted.
    Watch(WatchArgs),
    /// Print the keys of a bucket.
    Keys(KeysArgs),
    /// Explain the result of a get: the versions on each of the key's nodes, and how the policy resolves them.
    Explain(KeyArgs),
    /// List, watch, claim and resolve the conflicts that a bucket's policy leaves open.
    #[command(subcommand)]
    Inbox(inbox::InboxCommand),
    /// Create and show buckets.
    #[command(subcommand)]
    Bucket(BucketCommand),
    /// Write, build, upload and show resolvers and validators.
    #[command(subcommand)]
    Plugin(PluginCommand),
    /// Create, verify and restore backups of a cluster.
    #[command(subcommand)]
    Backup(Backup),
    /// Inspect nodes, the ring and individual replicas.
    #[command(subcommand)]
    Cluster(ClusterCommand),
    /// Create certificates for nodes and clients.
    #[command(subcommand)]
    Cert(Certificate),
    /// Create tokens for callers, and check an access file.
    #[command(subcommand)]
    Token(TokenCommand),
}

#[derive(Debug, Args)]
pub struct GetArgs {
    pub bucket: String,
    /// `\xHH` stands for a byte, `\\` for a backslash, as in the output of `rejoin keys`.
    #[arg(value_parser = unescape)]
    pub key: Bytes,
    /// Replicas to wait for; overrides the bucket's R.
    #[arg(long)]
    pub r: Option<u32>,
    /// Replies that must come from the key's N primaries.
    #[arg(long)]
    pub pr: Option<u32>,
    /// Also show every stored version, before any policy is applied.
    #[arg(long)]
    pub siblings: bool,
    /// Print the raw bytes of the value, even on a terminal. Fails if there are unresolved siblings.
    #[arg(long, conflicts_with = "json")]
    pub raw: bool,
    /// Write the bytes of the value to this file. Fails if there are unresolved siblings.
    #[arg(long, value_name = "FILE", conflicts_with_all = ["json", "raw"])]
    pub out: Option<PathBuf>,
}

#[derive(Debug, Args)]
pub struct PutArgs {
    pub bucket: String,
    /// `\xHH` stands for a byte, `\\` for a backslash, as in the output of `rejoin keys`.
    #[arg(value_parser = unescape)]
    pub key: Bytes,
    /// The value; `-` reads it from standard input.
    pub value: String,
    /// Context printed by the previous get or put. Without it, the value becomes a sibling of the existing versions.
    #[arg(long, value_name = "HEX", conflicts_with = "replace")]
    pub context: Option<String>,
    /// Do a get first, and replace the versions that it returns.
    #[arg(long)]
    pub replace: bool,
    /// Store only if the key has no value. Best effort: two concurrent puts may both succeed, as siblings.
    #[arg(long, conflicts_with_all = ["context", "replace", "if_context"])]
    pub if_absent: bool,
    /// Store only if --context or --replace covers all existing values. Best effort, like --if-absent.
    #[arg(long)]
    pub if_context: bool,
    #[arg(long, default_value = "", value_name = "TYPE")]
    pub content_type: String,
    /// Metadata; may be given several times.
    #[arg(long = "meta", value_name = "NAME=VALUE", value_parser = name_and_value)]
    pub metadata: Vec<(String, String)>,
    /// Time to live in milliseconds; 0: no expiry [default: the bucket's setting].
    #[arg(long, value_name = "MS")]
    pub ttl_ms: Option<u64>,
    /// Only show what the put would do: whether it meets concurrent values, and the result of the merge.
    #[arg(long)]
    pub dry_run: bool,
    #[command(flatten)]
    pub write: WriteArgs,
}

#[derive(Debug, Args)]
pub struct DeleteArgs {
    pub bucket: String,
    /// `\xHH` stands for a byte, `\\` for a backslash, as in the output of `rejoin keys`.
    #[arg(value_parser = unescape)]
    pub key: Bytes,
    /// Context printed by the previous get or put. Without it, do a get first and delete the versions that it returns.
    #[arg(long, value_name = "HEX")]
    pub context: Option<String>,
    #[command(flatten)]
    pub write: WriteArgs,
}

#[derive(Debug, Args)]
pub struct WatchArgs {
    pub bucket: String,
    /// Exit after this many lines.
    #[arg(long, value_name = "COUNT")]
    pub limit: Option<u64>,
}

#[derive(Debug, Args)]
pub struct KeysArgs {
    pub bucket: String,
    /// Only keys with this prefix; `\xHH` stands for a byte, `\\` for a backslash.
    #[arg(long, default_value = "", value_name = "TEXT", value_parser = unescape)]
    pub prefix: Bytes,
    /// Maximum number of keys to print [default: all].
    #[arg(long, value_name = "COUNT")]
    pub limit: Option<u64>,
}

/// How a write is acknowledged.
#[derive(Debug, Args)]
pub struct WriteArgs {
    /// Acknowledgements to wait for; overrides the bucket's W.
    #[arg(long)]
    pub w: Option<u32>,
    /// Acknowledgements that must come from the key's N primaries.
    #[arg(long)]
    pub pw: Option<u32>,
    /// When a replica acknowledges the write; overrides the bucket's setting.
    #[arg(long)]
    pub ack: Option<AckChoice>,
    /// Acknowledgements that must be durable, regardless of --ack.
    #[arg(long)]
    pub dw: Option<u32>,
}

#[derive(Debug, Subcommand)]
pub enum BucketCommand {
    /// Create a bucket.
    Create(Box<CreateBucket>),
    /// Change only the given properties of a bucket, and print their old and new values.
    Set(Box<SetBucket>),
    /// Show the properties of a bucket.
    Describe { bucket: String },
    /// Show all buckets.
    List,
    /// Permanently remove a bucket and all its data. The name can be reused immediately.
    Remove {
        bucket: String,
        /// Remove the bucket even if it still holds keys.
        #[arg(long)]
        force: bool,
    },
    /// Print the keys that have several concurrent values.
    Conflicts(bucket::Conflicts),
    /// List the existing keys that a validator would refuse, before it is bound. Changes nothing.
    Validate(bucket::Validate),
}

#[derive(Debug, Subcommand)]
pub enum PluginCommand {
    /// Upload a WebAssembly component (or a core module with the contract's export names).
    Push { file: PathBuf },
    /// Show all plugins.
    List,
    /// Remove a plugin that no bucket needs from all nodes, as in `rejoin plugin remove my-list@0.1.0`.
    Remove {
        /// `name@version`, the name if it has one version, or the first digits of the digest.
        plugin: String,
    },
    /// Let a plugin merge again after an incident: a failed audit, or a law broken on live siblings.
    Release {
        /// Named as in `remove`.
        plugin: String,
    },
    /// Create a small, working plugin project.
    New(NewPlugin),
    /// Build a plugin's project, and check it as a node would.
    Build(BuildPlugin),
    /// Show the resource use of plugins on the node, and the outcomes of their calls.
    Stats { bucket: Option<String> },
    /// Show a plugin's log on the node, and why its calls failed.
    Logs {
        /// The plugin's name, or the first digits of its digest.
        plugin: String,
        /// Number of latest lines to show [default: all that the node has].
        #[arg(
            long,
            value_name = "COUNT",
            default_value_t = 0,
            hide_default_value = true
        )]
        lines: u32,
    },
    #[command(flatten)]
    Versions(Versions),
    /// Run the upload checks (form, samples, laws) and the author's fixtures, without a server.
    Test(Box<TestPlugin>),
    /// Replay a counterexample from a law check.
    Replay {
        /// JSON file from `rejoin plugin test --evidence`, or from a node's `evidence` folder.
        evidence: PathBuf,
        /// The plugin, or a fixed version
        /// [default: the plugin whose digest the evidence names, next to it or in build].
        #[arg(long, value_name = "FILE")]
        plugin: Option<PathBuf>,
        /// The bucket's validator, if the evidence names one.
        #[arg(long, value_name = "FILE")]
        validator: Option<PathBuf>,
    },
    /// Show one plugin: a file, or the name or digest of an uploaded plugin.
    Inspect { plugin: String },
}

#[cfg(test)]
mod tests {
    use super::*;
    use clap::CommandFactory as _;

    #[test]
    fn the_definition_is_sound() {
        Arguments::command().debug_assert();
    }
}
