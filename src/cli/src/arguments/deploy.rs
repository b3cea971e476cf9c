//! Arguments of `rejoin deploy`.

use clap::Args;
use rejoin_core::limits::versions::TRIAL_KEYS_DEFAULT;
use std::fmt::{self, Display, Formatter};
use std::path::PathBuf;
use std::str::FromStr;

/// The keys of a bucket on which a change is tried. None: all.
#[derive(Debug, Clone, Copy)]
pub struct KeyLimit(pub Option<u64>);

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
    /// Keys of each bucket on which a changed rule is tried, or `all`.
    #[arg(long, value_name = "COUNT", default_value_t)]
    pub keys: KeyLimit,
    /// A member that need not have the new rules yet, because it is down. May be given several times.
    #[arg(long, value_name = "NODE")]
    pub without: Vec<String>,
    /// Print the file that describes the cluster's buckets as they are.
    #[arg(long, conflicts_with_all = ["file", "dry_run", "check", "accept", "keys", "without", "json"])]
    pub print: bool,
}

impl Default for KeyLimit {
    fn default() -> Self {
        Self(Some(TRIAL_KEYS_DEFAULT))
    }
}

impl FromStr for KeyLimit {
    type Err = &'static str;

    fn from_str(text: &str) -> Result<Self, Self::Err> {
        let count = (text != "all").then(|| text.parse()).transpose();
        count.map(Self).map_err(|_| "give a whole number, or `all`")
    }
}

impl Display for KeyLimit {
    fn fmt(&self, f: &mut Formatter<'_>) -> fmt::Result {
        match self.0 {
            Some(count) => count.fmt(f),
            None => f.write_str("all"),
        }
    }
}
