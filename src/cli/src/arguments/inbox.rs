//! Arguments of `rejoin inbox`.

use super::help::CommandHelp as _;
use super::quantity::millis;
use bytes::Bytes;
use clap::{Args, Subcommand};
use rejoin_core::escape::unescape;
use std::path::PathBuf;

#[derive(Debug, Subcommand)]
pub enum InboxCommand {
    /// Print the unresolved conflicts of a bucket, with their age and reason, and the changes that its documents have lost.
    #[command(example = "rejoin inbox list carts --older-than 1m")]
    List {
        /// The bucket's name.
        bucket: String,
        /// Only conflicts that are at least this old.
        #[arg(long = "older-than", value_name = "DURATION", default_value = "0", value_parser = millis)]
        age_ms_min: u64,
        /// Only the changes that a removal has voided, or a rule has overruled. With --json, they are listed only this way.
        #[arg(long)]
        discarded: bool,
    },
    /// Print conflicts as they arise and are resolved, until interrupted.
    #[command(example = "rejoin inbox watch carts")]
    Watch {
        /// The bucket's name.
        bucket: String,
        /// Exit after this many lines.
        #[arg(long, value_name = "COUNT")]
        limit: Option<u64>,
    },
    /// Tell other workers that a conflict is being worked on. Fails if one of them has claimed it.
    #[command(example = "rejoin inbox claim carts anna --owner worker-1 --lease 10m")]
    Claim {
        #[command(flatten)]
        conflict: ConflictArgs,
        /// The worker's name.
        #[arg(long, value_name = "NAME")]
        owner: String,
        /// How long the claim lasts, up to 1h; 0 releases it [default: 5m].
        #[arg(long = "lease", value_name = "DURATION", value_parser = millis)]
        lease_ms: Option<u64>,
    },
    /// Merge the siblings with a resolver, and store the result.
    ///
    /// To choose the value yourself, use `rejoin put --context`.
    #[command(example = "rejoin inbox resolve carts anna --plugin shopping-cart --dry-run")]
    Resolve {
        #[command(flatten)]
        conflict: ConflictArgs,
        /// The resolver: its name, or the first digits of its digest. It need not be bound.
        #[arg(long)]
        plugin: String,
        /// File passed to the resolver.
        #[arg(long, value_name = "FILE")]
        params: Option<PathBuf>,
        /// Only print the result.
        #[arg(long)]
        dry_run: bool,
    },
}

#[derive(Debug, Args)]
pub struct ConflictArgs {
    /// The bucket's name.
    pub bucket: String,
    /// The key; `\xHH` stands for a byte, `\\` for a backslash, as in the output of `rejoin inbox list`.
    #[arg(value_parser = unescape)]
    pub key: Bytes,
}
