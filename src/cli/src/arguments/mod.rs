//! The commands and arguments of the command line.

pub mod author;
pub mod backup;
pub mod bench;
pub mod bucket;
pub mod certificate;
pub mod cluster;
mod combinations;
pub mod data;
pub mod deploy;
pub mod dev;
pub mod global;
pub mod help;
pub mod inbox;
pub mod init;
pub mod plugin;
pub mod quantity;
pub mod serve;
pub mod storage;
pub mod token;
pub mod top;

pub use author::{BuildPlugin, NewPlugin, TestPlugin};
use backup::Backup;
use bucket::name_and_value;
pub use bucket::{AckChoice, BucketProperties, CreateBucket, QuorumChoice, SetBucket};
use bytes::Bytes;
use certificate::Certificate;
use clap::error::ErrorKind;
use clap::{Args, CommandFactory as _, FromArgMatches as _, Parser, Subcommand};
use clap_complete::Shell;
pub use cluster::{ClusterCommand, Commit, KeyArgs, PolicyArgs};
use data::{ApplyArgs, ExportArgs, ImportArgs, ScanArgs, WriteArgs};
pub use dev::Dev;
pub use global::Server;
use help::CommandHelp as _;
use plugin::Versions;
use quantity::millis;
use rejoin_core::escape::unescape;
pub use serve::Serve;
use std::path::PathBuf;
use token::TokenCommand;

/// A replicated key-value store that stays writable, and merges concurrent writes with WebAssembly plugins.
#[derive(Debug, Parser)]
#[command(name = "rejoin", version, arg_required_else_help = true)]
#[command(example = "rejoin dev")]
#[command(example = "rejoin bucket create notes")]
#[command(example = "rejoin put notes hello world")]
#[command(example = "rejoin get notes hello")]
pub struct Arguments {
    #[command(subcommand)]
    pub command: Command,
    #[command(flatten)]
    pub server: Server,
}

impl Arguments {
    /// Parses this process's command line, or exits with a usage error.
    pub fn parse_checked() -> Self {
        let matches = Self::command().get_matches();
        if let Some(conflict) = combinations::conflict(&matches) {
            clap::Error::raw(ErrorKind::ArgumentConflict, conflict + "\n").exit();
        }
        Self::from_arg_matches(&matches).unwrap_or_else(|error| error.exit())
    }

    /// All commands with their global options, as completions, man pages and the reference show them.
    pub fn definition() -> clap::Command {
        let mut definition = Self::command().disable_help_subcommand(true);
        definition.build();
        definition
    }
}

#[derive(Debug, Subcommand)]
pub enum Command {
    /// Start a three-node cluster on this machine, to try things out.
    #[command(offline())]
    #[command(example = "rejoin dev")]
    #[command(example = "rejoin dev --demo")]
    #[command(example = "rejoin dev --deploy buckets.toml")]
    #[command(example = "rejoin dev --nodes 5 --port 8001 --data /tmp/five")]
    Dev(Dev),
    /// Run one node.
    #[command(offline())]
    #[command(example = "rejoin serve --config n1.toml")]
    #[command(example = "rejoin serve --config n1.toml --check")]
    Serve(Serve),
    /// Print the value under a key, resolved by its bucket's policy.
    ///
    /// In a bucket that has a type, the value is the type's view. A pipe gets the exact bytes, and a terminal gets escaped
    /// text. The context goes to standard error; a terminal shows it only for siblings, or with --siblings.
    #[command(example = "rejoin get notes hello")]
    #[command(example = "rejoin get carts anna --siblings --r 3")]
    #[command(example = "rejoin get photos cat --out cat.jpg")]
    Get(GetArgs),
    /// Store a value.
    #[command(example = "rejoin put notes hello world --replace")]
    #[command(example = "rejoin put sessions anna token --ttl 30m")]
    #[command(example = "rejoin put photos cat - --content-type image/jpeg < cat.jpg")]
    Put(PutArgs),
    /// Delete a key.
    #[command(example = "rejoin delete notes hello")]
    Delete(DeleteArgs),
    /// Apply an operation to a key of a bucket that has a type, and print the new value.
    #[command(example = r#"rejoin apply likes post-1 '{"increment": 1}'"#)]
    #[command(example = r#"rejoin apply carts anna '{"add": {"milk": 2}}' --request-id order-17"#)]
    #[command(example = "rejoin apply likes --batch operations.jsonl")]
    Apply(ApplyArgs),
    /// Print keys in byte order, optionally with their values.
    #[command(example = "rejoin scan feed --prefix anna/ --reverse --limit 20 --values")]
    #[command(example = "rejoin scan events --start 2026-01 --end 2026-02 --json")]
    Scan(ScanArgs),
    /// Write the keys and values of a bucket as JSON Lines.
    #[command(example = "rejoin export carts --out carts.jsonl.gz")]
    #[command(example = "rejoin export feed --prefix anna/ > anna.jsonl")]
    #[command(example = "rejoin export posts --follow --cursor-file posts.cursor")]
    Export(ExportArgs),
    /// Store the records of a JSON or CSV file in a bucket. Safe to repeat.
    ///
    /// A line that cannot be stored is reported with its number, and the command then exits with status 8.
    #[command(example = "rejoin import carts carts.jsonl.gz")]
    #[command(example = "rejoin import users users.jsonl --key-field id")]
    #[command(example = "rejoin import likes likes.csv --key-field post --value-field count")]
    Import(ImportArgs),
    /// Print the keys of a bucket as they change on any node, until interrupted.
    #[command(example = "rejoin watch carts")]
    #[command(example = "rejoin watch carts --limit 1 --json")]
    Watch(WatchArgs),
    /// Print the keys of a bucket, in no particular order.
    #[command(example = "rejoin keys carts --prefix an --limit 10")]
    Keys(KeysArgs),
    /// Show the versions of a key on each of its nodes, and how the policy resolves them.
    #[command(example = "rejoin explain carts anna")]
    Explain(KeyArgs),
    /// List, watch, claim and resolve the conflicts that a bucket's policy leaves open.
    #[command(subcommand)]
    Inbox(inbox::InboxCommand),
    /// Make the cluster's buckets and rules match a file.
    ///
    /// It tests every new rule first, also on stored keys, and stops with status 9 if a change could lose or refuse data. It never
    /// removes a bucket. The file has a table for each bucket, with `rules` and the options of `rejoin bucket create`.
    #[command(example = "rejoin deploy buckets.toml --dry-run")]
    #[command(example = "rejoin deploy buckets.toml --accept")]
    #[command(example = "rejoin deploy --print > buckets.toml")]
    Deploy(deploy::Deploy),
    /// Create and show buckets.
    #[command(subcommand)]
    Bucket(BucketCommand),
    /// Write, build, upload and show resolvers and validators.
    #[command(subcommand)]
    Plugin(PluginCommand),
    /// Create, verify and restore backups of a cluster.
    #[command(subcommand)]
    Backup(Backup),
    /// Measure a cluster's throughput and latency, in a bucket of its own.
    #[command(example = "rejoin bench --workload put --clients 64")]
    #[command(example = "rejoin bench --workload read-mostly --distribution zipf --rate 2000")]
    #[command(
        example = "rejoin bench --workload get --conflicts 20 --resolver shopping-cart --merge-on-put false"
    )]
    #[command(example = "rejoin bench --workload increment --clients 64")]
    Bench(Box<bench::Bench>),
    /// Inspect nodes, the ring and replicas; add and remove members.
    #[command(subcommand)]
    Cluster(ClusterCommand),
    /// Show the load of all nodes, buckets and plugins, live; q quits.
    ///
    /// Rates and percentiles are those of the last interval. A node is `late` if it has not answered for an interval, and
    /// `down` if the request has failed. DISK is the used share of the file system. CONFLICTS is the number of keys with
    /// siblings, estimated from their replicas. MAX SIBLINGS and TRAPS count from the start of the nodes.
    #[command(example = "rejoin top")]
    #[command(example = "rejoin top --interval 10s --json")]
    Top(top::TopArgs),
    /// Create certificates for nodes and clients.
    #[command(subcommand, offline())]
    Cert(Certificate),
    /// Create tokens for callers, and check an access file.
    #[command(subcommand, offline())]
    Token(TokenCommand),
    /// Convert or recover the data folder of a stopped node.
    #[command(subcommand, offline())]
    Storage(storage::StorageCommand),
    /// Print the script with which a shell completes commands and options.
    #[command(offline())]
    #[command(
        example = "rejoin completions bash > ~/.local/share/bash-completion/completions/rejoin"
    )]
    #[command(example = "rejoin completions zsh > ~/.zfunc/_rejoin")]
    #[command(example = "rejoin completions fish > ~/.config/fish/completions/rejoin.fish")]
    Completions {
        /// The shell that reads the script.
        shell: Shell,
    },
    /// Write a man page for each command.
    #[command(offline())]
    #[command(example = "rejoin man --out ~/.local/share/man/man1")]
    Man {
        /// Folder for the pages; created if missing.
        #[arg(long, value_name = "FOLDER")]
        out: PathBuf,
    },
}

#[derive(Debug, Args)]
pub struct GetArgs {
    /// The bucket's name.
    pub bucket: String,
    /// The key; `\xHH` stands for a byte, `\\` for a backslash, as in the output of `rejoin keys`.
    #[arg(value_parser = unescape)]
    pub key: Bytes,
    /// Replicas to wait for; overrides the bucket's R.
    #[arg(long, value_name = "COUNT")]
    pub r: Option<u32>,
    /// Replies that must come from the key's N primaries.
    #[arg(long, value_name = "COUNT")]
    pub pr: Option<u32>,
    /// Which replicas count towards R; overrides the bucket's setting.
    #[arg(long)]
    pub quorum: Option<QuorumChoice>,
    /// Report "not found", instead of failing, even if no owner can confirm that the key is absent.
    #[arg(long)]
    pub allow_partial: bool,
    /// Also show every stored version, before any policy is applied.
    #[arg(long)]
    pub siblings: bool,
    /// Print the stored bytes, even on a terminal: for a type, its state instead of its view. Without --json, fails if there
    /// are unresolved siblings.
    #[arg(long)]
    pub raw: bool,
    /// Print the type's answer to this query, such as '{"size": true}', instead of the view; `-` reads it from standard input.
    #[arg(long, value_name = "QUERY", conflicts_with = "raw")]
    pub query: Option<String>,
    /// Write the bytes of the value to this file. Fails if there are unresolved siblings.
    #[arg(long, value_name = "FILE")]
    pub out: Option<PathBuf>,
    /// Print the steps of the request on standard error.
    #[arg(long)]
    pub trace: bool,
}

#[derive(Debug, Args)]
pub struct PutArgs {
    /// The bucket's name.
    pub bucket: String,
    /// The key; `\xHH` stands for a byte, `\\` for a backslash, as in the output of `rejoin keys`.
    #[arg(value_parser = unescape)]
    pub key: Bytes,
    /// The value; `-` reads it from standard input.
    pub value: String,
    /// Context printed by the previous get or put. Without it, the value becomes a sibling of the existing versions.
    #[arg(long, value_name = "CONTEXT", conflicts_with = "replace")]
    pub context: Option<String>,
    /// Do a get first, and replace the versions that it returns.
    #[arg(long)]
    pub replace: bool,
    /// The output of an earlier `get --json`, in place of --context. A bucket that merges edits saves what you have changed since.
    #[arg(long, value_name = "FILE", conflicts_with_all = ["context", "replace", "if_absent", "if_present", "dry_run"])]
    pub from: Option<PathBuf>,
    /// Store only if the key has no value. Of two concurrent puts, at most one succeeds.
    #[arg(long, conflicts_with_all = ["context", "replace", "if_context"])]
    pub if_absent: bool,
    /// Store only if --context or --replace covers all existing values.
    #[arg(long)]
    pub if_context: bool,
    /// Store only if the key has a value, and replace it.
    #[arg(long, conflicts_with_all = ["if_absent", "if_context"])]
    pub if_present: bool,
    /// Media type of the value, such as application/json.
    #[arg(
        long,
        default_value = "",
        hide_default_value = true,
        value_name = "TYPE"
    )]
    pub content_type: String,
    /// Metadata; may be given several times.
    #[arg(long = "meta", value_name = "NAME=VALUE", value_parser = name_and_value)]
    pub metadata: Vec<(String, String)>,
    /// Time to live; 0: no expiry [default: the bucket's setting].
    #[arg(long = "ttl", value_name = "DURATION", value_parser = millis)]
    pub ttl_ms: Option<u64>,
    /// Do not fetch or print the result of a merge on put.
    #[arg(long)]
    pub omit_value: bool,
    /// Only show what the put would do: whether it conflicts with stored values, and the result of the merge.
    #[arg(long, conflicts_with_all = ["omit_value", "require_first_primary"])]
    pub dry_run: bool,
    #[command(flatten)]
    pub write: WriteArgs,
}

#[derive(Debug, Args)]
pub struct DeleteArgs {
    /// The bucket's name.
    pub bucket: String,
    /// The key; `\xHH` stands for a byte, `\\` for a backslash, as in the output of `rejoin keys`.
    #[arg(value_parser = unescape)]
    pub key: Bytes,
    /// Context printed by the previous get or put. Without it, delete the key's current values.
    #[arg(long, value_name = "CONTEXT")]
    pub context: Option<String>,
    /// Delete only if the context covers all existing values.
    #[arg(long)]
    pub if_context: bool,
    /// Fail if the key has no value.
    #[arg(long, conflicts_with_all = ["context", "if_context"])]
    pub if_present: bool,
    /// Skip the bucket's validator. Only for administrators, and written to the audit log.
    #[arg(long)]
    pub force: bool,
    #[command(flatten)]
    pub write: WriteArgs,
}

#[derive(Debug, Args)]
pub struct WatchArgs {
    /// The bucket's name.
    pub bucket: String,
    /// Only keys with this prefix; `\xHH` stands for a byte, `\\` for a backslash.
    #[arg(long, value_name = "TEXT", value_parser = unescape)]
    pub prefix: Option<Bytes>,
    /// Exit after this many lines.
    #[arg(long, value_name = "COUNT")]
    pub limit: Option<u64>,
}

#[derive(Debug, Args)]
pub struct KeysArgs {
    /// The bucket's name.
    pub bucket: String,
    /// Only keys with this prefix; `\xHH` stands for a byte, `\\` for a backslash.
    #[arg(long, default_value = "", hide_default_value = true, value_name = "TEXT", value_parser = unescape)]
    pub prefix: Bytes,
    /// Maximum number of keys to print [default: all].
    #[arg(long, value_name = "COUNT")]
    pub limit: Option<u64>,
    /// Go on although a partition has no whole replica or no quorum, and warn that keys may be missing.
    #[arg(long)]
    pub allow_partial: bool,
}

#[derive(Debug, Subcommand)]
pub enum BucketCommand {
    /// Create a bucket.
    #[command(example = "rejoin bucket create notes")]
    #[command(example = "rejoin bucket create likes --type counter")]
    #[command(example = "rejoin bucket create feed --collection-separator /")]
    #[command(example = "rejoin bucket create carts --resolver shopping-cart --edits --w 1")]
    #[command(example = "rejoin bucket create sessions --last-write-wins --ttl 12h")]
    Create(Box<CreateBucket>),
    /// Change only the given properties of a bucket, and print their old and new values.
    #[command(example = "rejoin bucket set notes --ttl 1h --value-bytes-max 64KiB")]
    #[command(example = "rejoin bucket set carts --resolver-limit wall=500ms")]
    #[command(example = "rejoin bucket set notes --reset ttl")]
    Set(Box<SetBucket>),
    /// Show the properties of a bucket, and an estimate of its size.
    #[command(example = "rejoin bucket describe carts")]
    Describe {
        /// The bucket's name.
        bucket: String,
    },
    /// Show all buckets.
    #[command(example = "rejoin bucket list")]
    List,
    /// Permanently remove a bucket and all its data. The name can be reused immediately.
    #[command(example = "rejoin bucket remove notes --force")]
    Remove {
        /// The bucket's name.
        bucket: String,
        /// Remove the bucket even if it still holds keys.
        #[arg(long)]
        force: bool,
    },
    /// Print the keys that have several concurrent values.
    #[command(example = "rejoin bucket conflicts carts --limit 10")]
    Conflicts(bucket::Conflicts),
    /// List the existing keys that a validator would refuse, before it is bound. Changes nothing.
    #[command(example = "rejoin bucket validate carts --plugin cart-validator")]
    Validate(bucket::Validate),
    /// Pass all documents of a bucket with edits through its rule's `upgrade` and `finish`. If it is stopped, run it again to go on.
    #[command(example = "rejoin bucket upgrade lists")]
    Upgrade {
        /// The bucket's name.
        bucket: String,
    },
}

#[derive(Debug, Subcommand)]
pub enum PluginCommand {
    /// Upload a JavaScript file, a WebAssembly component, or a core module with the contract's export names.
    #[command(example = "rejoin plugin push tags.js")]
    #[command(example = "rejoin plugin push my-list/build/my-list.wasm")]
    Push {
        /// The .js or .wasm file.
        file: PathBuf,
    },
    /// Show all plugins.
    #[command(example = "rejoin plugin list")]
    List,
    /// Remove a plugin that no bucket needs from all nodes.
    #[command(example = "rejoin plugin remove my-list@0.1.0")]
    Remove {
        /// `name@version`, the name if it has one version, or the first digits of the digest.
        plugin: String,
    },
    /// Allow a plugin to merge again after an incident: a failed audit, or a law broken on live siblings.
    #[command(example = "rejoin plugin release my-list")]
    Release {
        /// `name@version`, the name if it has one version, or the first digits of the digest.
        plugin: String,
    },
    /// Create a small, working plugin project.
    #[command(offline())]
    #[command(example = "rejoin plugin new my-list --lang rust")]
    New(NewPlugin),
    /// Build a plugin's project, and check it as a node would.
    #[command(offline())]
    #[command(example = "rejoin plugin build my-list")]
    Build(BuildPlugin),
    /// Show the resource use of plugins on the node, and the outcomes of their calls.
    #[command(example = "rejoin plugin stats carts")]
    Stats {
        /// Only the plugins of this bucket.
        bucket: Option<String>,
    },
    /// Show a plugin's log on the node, and why its calls failed.
    #[command(example = "rejoin plugin logs shopping-cart --limit 20")]
    Logs {
        /// The plugin's name, or the first digits of its digest.
        plugin: String,
        /// Number of latest lines to show [default: all that the node has].
        #[arg(long, value_name = "COUNT")]
        limit: Option<u32>,
    },
    #[command(flatten)]
    Versions(Versions),
    /// Run the upload checks (form, cases, samples, laws) and the author's fixtures, without a server.
    #[command(offline())]
    #[command(example = "rejoin plugin test my-list")]
    #[command(example = "rejoin plugin test my-list.wasm --evidence evidence")]
    #[command(example = "rejoin plugin test tags.js --watch")]
    Test(Box<TestPlugin>),
    /// Replay a counterexample from a law check.
    #[command(offline())]
    #[command(example = "rejoin plugin replay evidence/commutative.json --plugin fixed.wasm")]
    Replay {
        /// JSON file from `rejoin plugin test --evidence`, or from a node's `evidence` folder.
        evidence: PathBuf,
        /// The plugin, or a fixed version
        /// [default: the plugin whose digest the evidence names, next to it or in build].
        #[arg(long, value_name = "FILE")]
        plugin: Option<PathBuf>,
    },
    /// Show one plugin: a file, or an uploaded plugin.
    ///
    /// An uploaded script is shown with its source: that of the newest version in use, unless you name a version.
    #[command(example = "rejoin plugin inspect shopping-cart")]
    #[command(example = "rejoin plugin inspect my-list/build/my-list.wasm")]
    #[command(example = "rejoin plugin inspect tags --source")]
    Inspect {
        /// A .js or .wasm file, or an uploaded plugin: its name, `name@version`, or the first digits of its digest.
        plugin: String,
        /// Print only the source of a script.
        #[arg(long)]
        source: bool,
    },
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_definition_is_sound() {
        Arguments::command().debug_assert();
    }
}
