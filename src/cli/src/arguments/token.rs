//! Arguments of `rejoin token`, and the token option of client commands.
//!
//! Invariant: the command line names the file that holds a secret, never the secret itself.

use clap::{Args, Subcommand};
use jiff::{Span, SpanRelativeTo};
use std::path::PathBuf;
use std::time::Duration;

/// The maximum lifetime of a token: ten years.
const LIFETIME_DAYS_MAX: u64 = 3_650;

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
        #[arg(long, value_name = "TIME", value_parser = lifetime)]
        expires: Option<Duration>,
        /// Write the token to this new file, readable only by its owner, instead of printing it.
        #[arg(long, value_name = "FILE")]
        out: Option<PathBuf>,
    },
    /// Check an access file as a node would.
    Check { file: PathBuf },
}

fn lifetime(text: &str) -> Result<Duration, String> {
    let duration = |span: Span| span.to_duration(SpanRelativeTo::days_are_24_hours());
    let lifetime = text.parse().and_then(duration).and_then(Duration::try_from);
    let allowed = Duration::from_hours(1)..=Duration::from_hours(24 * LIFETIME_DAYS_MAX);
    let lifetime = lifetime.ok().filter(|lifetime| allowed.contains(lifetime));
    lifetime.ok_or_else(|| format!("give 1h to {LIFETIME_DAYS_MAX}d"))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_lifetime_is_an_hour_to_ten_years() {
        for (text, hours) in [("1h", 1), ("1d12h", 36), ("3650d", 87_600)] {
            assert_eq!(lifetime(text), Ok(Duration::from_hours(hours)));
        }
        for text in ["", "90", "0d", "59m", "-1d", "3651d", "1mo"] {
            assert!(lifetime(text).is_err(), "{text}");
        }
    }
}
