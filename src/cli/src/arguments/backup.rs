//! Arguments of `rejoin backup`.
//!
//! Invariant: anything that could make a backup incomplete needs an explicit flag.

use super::help::CommandHelp as _;
use clap::{Args, Subcommand};
use std::path::PathBuf;

#[derive(Debug, Subcommand)]
pub enum Backup {
    /// Write all data of a running cluster to a file.
    #[command(example = "rejoin backup create --out backups")]
    Create(Create),
    /// Check a whole backup file, without a cluster, and make its retained merges again.
    #[command(offline())]
    #[command(example = "rejoin backup verify monday.backup")]
    Verify {
        /// The backup.
        file: PathBuf,
        /// Check only that the file is whole; run no plugin.
        #[arg(long)]
        skip_merges: bool,
    },
    /// Merge a backup into a running cluster of any size. Safe to repeat.
    #[command(example = "rejoin backup restore monday.backup")]
    Restore {
        /// The backup.
        file: PathBuf,
    },
}

#[derive(Debug, Args)]
pub struct Create {
    /// The file to write, or a folder to create it in. An interrupted backup is resumed.
    #[arg(long, value_name = "FILE|FOLDER")]
    pub out: PathBuf,
    /// Only this bucket; may be given several times.
    #[arg(long = "bucket", value_name = "BUCKET")]
    pub buckets: Vec<String>,
    /// Skip this unreachable node; may be given several times. Data that only this node holds is not backed up.
    #[arg(long = "without", value_name = "NODE")]
    pub without: Vec<String>,
    /// Continue even while partitions move. Keys that move during the backup may be missing.
    #[arg(long)]
    pub while_members_change: bool,
    /// If partitions are moving, wait for them to finish before starting.
    #[arg(long, conflicts_with = "while_members_change")]
    pub wait: bool,
}
