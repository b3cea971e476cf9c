//! Arguments of `rejoin inbox`.

use bytes::Bytes;
use clap::{Args, Subcommand};
use rejoin_core::escape::unescape;
use rejoin_core::limits::resolving::CLAIM_MS_DEFAULT;
use std::path::PathBuf;

#[derive(Debug, Subcommand)]
pub enum InboxCommand {
    /// Print the unresolved conflicts of a bucket, with their age and reason.
    List {
        bucket: String,
        /// Leave out younger conflicts.
        #[arg(long, value_name = "MS", default_value_t = 0)]
        age_ms_min: u64,
    },
    /// Print conflicts as they arise and are resolved, until interrupted.
    Watch {
        bucket: String,
        /// Exit after this many lines.
        #[arg(long, value_name = "COUNT")]
        limit: Option<u64>,
    },
    /// Tell other workers that a conflict is being worked on. Fails if one of them has claimed it.
    Claim {
        #[command(flatten)]
        conflict: ConflictArgs,
        /// The worker's name.
        #[arg(long, value_name = "NAME")]
        owner: String,
        /// How long the claim lasts, up to an hour; 0 gives it up.
        #[arg(long, value_name = "MS", default_value_t = CLAIM_MS_DEFAULT)]
        lease_ms: u64,
    },
    /// Replace the siblings by what a resolver makes of them. To choose the value yourself, use `rejoin put --context`.
    Resolve {
        #[command(flatten)]
        conflict: ConflictArgs,
        /// The resolver: its name, or the first digits of its digest. It need not be bound.
        #[arg(long)]
        plugin: String,
        /// File passed to the resolver.
        #[arg(long, value_name = "FILE")]
        params_file: Option<PathBuf>,
        /// Only print the result.
        #[arg(long)]
        dry_run: bool,
    },
}

#[derive(Debug, Args)]
pub struct ConflictArgs {
    pub bucket: String,
    /// `\xHH` stands for a byte, `\\` for a backslash, as in the output of `rejoin inbox list`.
    #[arg(value_parser = unescape)]
    pub key: Bytes,
}
