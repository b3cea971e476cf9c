//! Arguments of `rejoin deploy`.

use clap::Args;
use std::path::PathBuf;

/// The keys of a bucket on which a changed rule is tried, unless the user chooses otherwise.
pub const KEYS_DEFAULT: u64 = 1000;

#[derive(Debug, Args)]
pub struct Deploy {
    /// The TOML file. Paths in it are relative to its folder.
    #[arg(required_unless_present = "print")]
    pub file: Option<PathBuf>,
    /// Test the rules and show the changes, but make none.
    #[arg(long)]
    pub dry_run: bool,
    /// Like --dry-run, but exit with status 10 if the cluster differs from the file.
    #[arg(long, conflicts_with = "dry_run")]
    pub check: bool,
    /// Go on despite findings, such as stored values that a new rule would refuse.
    #[arg(long)]
    pub accept: bool,
    /// Keys of each bucket on which a changed rule is tried.
    #[arg(long, value_name = "COUNT", default_value_t = KEYS_DEFAULT)]
    pub keys: u64,
    /// A member that need not have the new rules yet, because it is down. May be given several times.
    #[arg(long, value_name = "NODE")]
    pub without: Vec<String>,
    /// Print the file that describes the cluster's buckets as they are.
    #[arg(long, conflicts_with_all = ["file", "dry_run", "check", "accept", "keys", "without", "json"])]
    pub print: bool,
}
