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
}

/// An engine that keeps files.
#[derive(Debug, Clone, Copy, ValueEnum)]
pub enum EngineChoice {
    Sled,
    Redb,
}
