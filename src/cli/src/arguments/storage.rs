//! Arguments of `rejoin storage`.

use super::help::CommandHelp as _;
use clap::{Subcommand, ValueEnum};
use std::path::PathBuf;

#[derive(Debug, Subcommand)]
pub enum StorageCommand {
    /// Convert the database of a stopped node to another engine, and verify the copy.
    ///
    /// Needs free space for a second copy. The node keeps its identity and its data. If the command is interrupted, run it again.
    #[command(example = "rejoin storage convert --data /var/lib/rejoin --to redb")]
    Convert {
        /// The node's data folder.
        #[arg(long, value_name = "FOLDER")]
        data: PathBuf,
        /// The engine to convert to.
        #[arg(long, value_name = "ENGINE")]
        to: EngineChoice,
    },
    /// Return the space that deletes have freed in a stopped node's database to the file system.
    ///
    /// redb shrinks in place, and RocksDB does so while it runs. sled needs free space for a copy of what is left. The command can be interrupted at any time; run it
    /// again to remove the unfinished copy.
    #[command(example = "rejoin storage compact --data /var/lib/rejoin")]
    Compact {
        /// The node's data folder.
        #[arg(long, value_name = "FOLDER")]
        data: PathBuf,
    },
    /// Accept a stopped node's rolled-back data folder, or the restore of a whole cluster.
    ///
    /// If the node has refused to run, it keeps what it has of the buckets with one copy, and is refilled with the others.
    /// A folder that looks intact needs --whole-cluster.
    /// A database that does not open is moved aside, and the node starts empty.
    #[command(example = "rejoin storage accept-rollback --data /var/lib/rejoin")]
    AcceptRollback {
        /// The node's data folder.
        #[arg(long, value_name = "FOLDER")]
        data: PathBuf,
        /// All nodes were restored from snapshots; start this one first. All nodes then reset their records of each other's disks.
        /// Writes that no disk has are lost, and keys that were deleted after a snapshot may return.
        #[arg(long)]
        whole_cluster: bool,
    },
}

/// An engine that keeps files.
#[derive(Debug, Clone, Copy, ValueEnum)]
pub enum EngineChoice {
    Sled,
    Redb,
    Rocksdb,
}
