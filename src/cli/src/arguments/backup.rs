//! Arguments of `rejoin backup`.
//!
//! Invariant: anything that could make a backup incomplete needs an explicit flag.

use super::help::CommandHelp as _;
use super::quantity::bytes;
use clap::{Args, Subcommand, value_parser};
use rejoin_core::limits::N_MAX;
use std::num::NonZeroUsize;

/// A full backup and its increments: all are open at the same time when the last one is read.
pub const CHAIN_FILES_MAX: u16 = 100;

#[derive(Debug, Subcommand)]
pub enum Backup {
    /// Write all data of a running cluster to a file, an object store or standard output.
    #[command(example = "rejoin backup create --out monday.backup")]
    #[command(example = "rejoin backup create --out s3://backups/rejoin --incremental --keep 14")]
    #[command(example = "rejoin backup create --out - | gzip > monday.backup.gz")]
    Create(Create),
    /// Show the backups in a folder or an object store.
    #[command(offline())]
    #[command(example = "rejoin backup list s3://backups/rejoin")]
    List {
        /// A path, or a URL (s3://, gs://, az://).
        folder: String,
    },
    /// Check a backup without a cluster, and replay its retained merges.
    #[command(offline())]
    #[command(example = "rejoin backup verify monday.backup")]
    #[command(example = "rejoin backup verify s3://backups/rejoin")]
    Verify(VerifyArgs),
    /// Merge a backup into a running cluster of any size. Safe to repeat.
    #[command(example = "rejoin backup restore monday.backup")]
    #[command(example = "rejoin backup restore s3://backups/rejoin --n 1")]
    Restore(RestoreArgs),
}

#[derive(Debug, Args)]
pub struct Create {
    /// A file; a folder or a URL (s3://, gs://, az://), in which the backup gets a dated name; or `-` for standard output.
    #[arg(long, value_name = "LOCATION")]
    pub out: String,
    /// Write only what has changed since the newest backup in the folder.
    #[arg(long)]
    pub incremental: bool,
    /// With --incremental: if a bucket has a feed, read only the index of the earlier backups. Damage to their records then goes unnoticed.
    #[arg(long, requires = "incremental")]
    pub skip_base_check: bool,
    /// With --incremental: make a full backup once in this many runs.
    #[arg(long, value_name = "COUNT", default_value_t = 7, requires = "incremental", value_parser = value_parser!(u16).range(1..=i64::from(CHAIN_FILES_MAX)))]
    pub full_every: u16,
    /// Afterwards remove this cluster's backups from the folder, except for the newest COUNT and those that they are based on.
    #[arg(long, value_name = "COUNT")]
    pub keep: Option<NonZeroUsize>,
    /// With --keep: remove old backups even if the cluster seems to have lost data that they hold.
    #[arg(long, requires = "keep")]
    pub accept_loss: bool,
    /// Read this node at another address than the one that it advertises; may be given several times.
    #[arg(long = "address", value_name = "NODE=HOST:PORT", value_parser = node_and_address)]
    pub addresses: Vec<(String, String)>,
    /// Only this bucket; may be given several times.
    #[arg(long = "bucket", value_name = "BUCKET")]
    pub buckets: Vec<String>,
    /// Skip this unreachable node; may be given several times. Data that only this node holds is not backed up.
    #[arg(long = "without", value_name = "NODE")]
    pub without: Vec<String>,
    /// Continue although some partitions have no whole copy on the nodes that are read. The backup names the nodes that it lacks.
    #[arg(long, conflicts_with_all = ["keep", "incremental"])]
    pub allow_partial: bool,
    /// Continue even while partitions move. Keys that move during the backup may be missing.
    #[arg(long)]
    pub while_members_change: bool,
    /// If partitions are moving, wait for them to finish before starting.
    #[arg(long, conflicts_with = "while_members_change")]
    pub wait: bool,
    /// Continue the interrupted backup to this local file. It then lacks some of what was written since the first attempt.
    #[arg(long)]
    pub resume: bool,
    /// The size of each part of an upload to an object store. A backup has at most 10,000 parts.
    #[arg(long, value_name = "SIZE", default_value = "16MiB", value_parser = part_size)]
    pub part_size: u64,
}

#[derive(Debug, Args)]
pub struct VerifyArgs {
    /// A file or URL; a folder, for its newest backup; or `-` for standard input.
    pub location: String,
    /// Check only that the backup is intact, without running plugins.
    #[arg(long)]
    pub skip_merges: bool,
}

#[derive(Debug, Args)]
pub struct RestoreArgs {
    /// A file or URL; a folder, for its newest backup; or `-` for standard input.
    pub location: String,
    /// Replicas of each key in the buckets that are created, per zone where a bucket has replicas per zone; quorums are adjusted
    /// [default: as in the backup].
    #[arg(long, value_name = "COUNT", value_parser = value_parser!(u8).range(1..=i64::from(N_MAX)))]
    pub n: Option<u8>,
    /// Create the buckets without their zone settings, as a cluster without zones needs.
    #[arg(long)]
    pub without_zones: bool,
    /// Merge a document even if the cluster has one under its key that does not follow from it. Removed items may come back.
    #[arg(long)]
    pub merge_documents: bool,
}

fn node_and_address(text: &str) -> Result<(String, String), String> {
    match text.split_once('=') {
        Some((node, address)) if !node.is_empty() && !address.is_empty() => {
            Ok((node.to_owned(), address.to_owned()))
        }
        _ => Err("give NODE=HOST:PORT".to_owned()),
    }
}

/// Within the limits of S3, which the other stores accept too.
fn part_size(text: &str) -> Result<u64, String> {
    let size = Some(bytes(text)?).filter(|size| (5 << 20..=2 << 30).contains(size));
    size.ok_or_else(|| "give 5MiB to 2GiB".to_owned())
}
