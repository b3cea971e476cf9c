//! Arguments of `rejoin token`, and the token option of client commands.
//!
//! Invariant: the command line names the file that holds a secret, never the secret itself.

use clap::{Args, Subcommand};
use std::path::PathBuf;
use std::time::Duration;

const DAY_S: u64 = 24 * 60 * 60;
/// The maximum lifetime of a token: ten years.
const LIFE_DAYS_MAX: u64 = 3_650;

/// The caller's credentials.
#[derive(Debug, Clone, Default, Args)]
pub struct Credential {
    /// File with the caller's token, readable only by its owner. Alternatively, set REJOIN_TOKEN to the token itself.
    #[arg(long, global = true, env = "REJOIN_TOKEN_FILE", value_name = "FILE")]
    pub token_file: Option<PathBuf>,
}

#[derive(Debug, Subcommand)]
pub enum TokenCommand {
    /// Generate a token, and print its entry for the access file. The token is shown only once.
    New {
        /// Name of the caller; the access file defines its grants.
        name: String,
        /// Lifetime of the token in days (`90d`) or hours (`12h`) [default: until it is removed from the access file].
        #[arg(long, value_name = "TIME", value_parser = life)]
        expires: Option<Duration>,
        /// Write the token to this new file, readable only by its owner, instead of printing it.
        #[arg(long, value_name = "FILE")]
        out: Option<PathBuf>,
    },
    /// Check an access file as a node would.
    Check { file: PathBuf },
}

fn life(text: &str) -> Result<Duration, String> {
    let seconds = |digits: &str, unit: u64| digits.parse::<u64>().ok()?.checked_mul(unit);
    let found = match (text.strip_suffix('d'), text.strip_suffix('h')) {
        (Some(days), _) => seconds(days, DAY_S),
        (_, Some(hours)) => seconds(hours, 60 * 60),
        _ => None,
    };
    match found {
        Some(found @ 1..) if found <= LIFE_DAYS_MAX * DAY_S => Ok(Duration::from_secs(found)),
        _ => Err(format!("give 1h to {LIFE_DAYS_MAX}d")),
    }
}
