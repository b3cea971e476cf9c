//! What can be typed.

pub mod author;
pub mod backup;
pub mod bucket;
pub mod certificate;
pub mod cluster;
pub mod dev;
pub mod plugin;
pub mod serve;
pub mod token;

pub use author::{BuildPlugin, NewPlugin, TestPlugin};
use backup::Backup;
use bucket::name_and_value;
pub use bucket::{AckChoice, BucketProperties, CreateBucket, SetBucket};
use bytes::Bytes;
use certificate::{Certificate, TlsArgs};
use clap::{Args, Parser, Subcommand};
pub use cluster::{ClusterCommand, Commit, PolicyArgs};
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

/// Which node is asked, and how the answer is printed.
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
    /// Show on standard error what becomes of a get, put or delete, step by step.
    #[arg(long, global = true)]
    pub trace: bool,
    /// Print JSON, for programs.
    #[arg(long, global = true)]
    pub json: bool,
    #[command(flatten)]
    pub trust: TlsArgs,
    #[command(flatten)]
    pub credential: Credential,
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
    /// Print the keys of a bucket as they change, at any node, until it is ended.
    Watch(WatchArgs),
    /// Print the keys of a bucket.
    Keys(KeysArgs),
    /// Say why a key reads as it does: what each of its nodes has, and what the policy makes of it.
    Explain {
        bucket: String,
        /// `\xHH` stands for a byte, `\\` for a backslash.
        #[arg(value_parser = unescape)]
        key: Bytes,
    },
    /// Create and show buckets.
    #[command(subcommand)]
    Bucket(BucketCommand),
    /// Write, build, upload and show resolvers and validators.
    #[command(subcommand)]
    Plugin(PluginCommand),
    /// Save all that a cluster stores, check what was saved, and bring it back.
    #[command(subcommand)]
    Backup(Backup),
    /// Look at nodes, the ring and single replicas.
    #[command(subcommand)]
    Cluster(ClusterCommand),
    /// Make certificates for nodes and clients.
    #[command(subcommand)]
    Cert(Certificate),
    /// Make tokens for callers, and check the file that says what they may do.
    #[command(subcommand)]
    Token(TokenCommand),
}

#[derive(Debug, Args)]
pub struct GetArgs {
    pub bucket: String,
    /// `\xHH` stands for a byte, `\\` for a backslash, as in what `rejoin keys` prints.
    #[arg(value_parser = unescape)]
    pub key: Bytes,
    /// Replicas to wait for, in place of the bucket's R.
    #[arg(long)]
    pub r: Option<u32>,
    /// Of those, how many must be among the key's N primaries.
    #[arg(long)]
    pub pr: Option<u32>,
    /// Also show every stored version, before any policy.
    #[arg(long)]
    pub siblings: bool,
    /// Print the bytes of the value as they are also on a terminal; an error if several values stand.
    #[arg(long, conflicts_with = "json")]
    pub raw: bool,
    /// Write the bytes of the value to this file; an error if several values stand.
    #[arg(long, value_name = "FILE", conflicts_with_all = ["json", "raw"])]
    pub out: Option<PathBuf>,
}

#[derive(Debug, Args)]
pub struct PutArgs {
    pub bucket: String,
    /// `\xHH` stands for a byte, `\\` for a backslash, as in what `rejoin keys` prints.
    #[arg(value_parser = unescape)]
    pub key: Bytes,
    /// The value; `-` reads it from standard input.
    pub value: String,
    /// Context of the get or put before, as printed. Without it the value stands beside what is there.
    #[arg(long, value_name = "HEX", conflicts_with = "replace")]
    pub context: Option<String>,
    /// Get first, and replace what that get shows.
    #[arg(long)]
    pub replace: bool,
    /// Store only if nothing is there. Best effort: two that do so at once may both succeed, as siblings.
    #[arg(long, conflicts_with_all = ["context", "replace", "if_context"])]
    pub if_absent: bool,
    /// Store only if nothing is there that --context or --replace did not see. Best effort, as --if-absent.
    #[arg(long)]
    pub if_context: bool,
    #[arg(long, default_value = "", value_name = "TYPE")]
    pub content_type: String,
    /// Metadata; may be given several times.
    #[arg(long = "meta", value_name = "NAME=VALUE", value_parser = name_and_value)]
    pub metadata: Vec<(String, String)>,
    /// How long the value lives, in milliseconds; 0: for good [default: as the bucket says].
    #[arg(long, value_name = "MS")]
    pub ttl_ms: Option<u64>,
    #[command(flatten)]
    pub write: WriteArgs,
}

#[derive(Debug, Args)]
pub struct DeleteArgs {
    pub bucket: String,
    /// `\xHH` stands for a byte, `\\` for a backslash, as in what `rejoin keys` prints.
    #[arg(value_parser = unescape)]
    pub key: Bytes,
    /// Context of the get or put before, as printed. Without it: get first, and delete what that get shows.
    #[arg(long, value_name = "HEX")]
    pub context: Option<String>,
    #[command(flatten)]
    pub write: WriteArgs,
}

#[derive(Debug, Args)]
pub struct WatchArgs {
    pub bucket: String,
    /// End after so many lines.
    #[arg(long, value_name = "COUNT")]
    pub limit: Option<u64>,
}

#[derive(Debug, Args)]
pub struct KeysArgs {
    pub bucket: String,
    /// Only keys that begin with it; `\xHH` stands for a byte, `\\` for a backslash.
    #[arg(long, default_value = "", value_name = "TEXT", value_parser = unescape)]
    pub prefix: Bytes,
    /// The most keys to print [default: all].
    #[arg(long, value_name = "COUNT")]
    pub limit: Option<u64>,
}

/// How a write is acknowledged.
#[derive(Debug, Args)]
pub struct WriteArgs {
    /// Acknowledgements to wait for, in place of the bucket's W.
    #[arg(long)]
    pub w: Option<u32>,
    /// Of those, how many must be among the key's N primaries.
    #[arg(long)]
    pub pw: Option<u32>,
    /// When a replica says that it has the write, in place of the bucket's choice.
    #[arg(long)]
    pub ack: Option<AckChoice>,
    /// Of the acknowledgements, how many must be from the disk, whatever --ack says.
    #[arg(long)]
    pub dw: Option<u32>,
}

#[derive(Debug, Subcommand)]
pub enum BucketCommand {
    /// Create a bucket.
    Create(Box<CreateBucket>),
    /// Change the properties of a bucket that are named, and print each as it was and is; all others stay.
    Set(Box<SetBucket>),
    /// Show the properties of a bucket.
    Describe { bucket: String },
    /// Show all buckets.
    List,
    /// Remove a bucket and all that it holds, for good. The name can be used again at once.
    Remove {
        bucket: String,
        /// Also if it still holds keys.
        #[arg(long)]
        force: bool,
    },
    /// Print the keys under which several values stand.
    Conflicts(bucket::Conflicts),
    /// Say which existing keys a validator would refuse, before it is bound. Changes nothing.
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
    /// Start a plugin: a small project that works as it is.
    New(NewPlugin),
    /// Build a plugin's project, and check it as a node would.
    Build(BuildPlugin),
    /// What plugins cost on the asked node, and how their calls ended.
    Stats { bucket: Option<String> },
    /// What a plugin has logged on the asked node, and why its calls failed.
    Logs {
        /// Its name, or the first digits of its digest.
        plugin: String,
        /// The latest so many lines [default: all that the node has].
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
    /// Say what an upload would say, without a server: form, samples, laws; and try the author's fixtures.
    Test(Box<TestPlugin>),
    /// Try a counterexample of a law check again.
    Replay {
        /// JSON file of `rejoin plugin test --evidence`, or of a node's `evidence` folder.
        evidence: PathBuf,
        /// The plugin, or a mended one [default: the one with the digest of the evidence, beside it or in build].
        #[arg(long, value_name = "FILE")]
        plugin: Option<PathBuf>,
        /// The bucket's validator, if the evidence names one.
        #[arg(long, value_name = "FILE")]
        validator: Option<PathBuf>,
    },
    /// Show one plugin: a file, or a name or digest of the cluster's.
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
