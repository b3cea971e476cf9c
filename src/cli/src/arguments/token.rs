//! Arguments of `rejoin token`.

use super::help::CommandHelp as _;
use super::quantity::millis_within;
use clap::Subcommand;
use std::ops::RangeInclusive;
use std::path::PathBuf;

const HOUR_MS: u64 = 3_600_000;
/// The lifetime of a token: an hour to ten years.
const LIFETIME_MS: RangeInclusive<u64> = HOUR_MS..=3_650 * 24 * HOUR_MS;

#[derive(Debug, Subcommand)]
pub enum TokenCommand {
    /// Generate a token, and print its entry for the access file. The token is shown only once.
    #[command(example = "rejoin token new shop --expires 90d --out shop.token")]
    New {
        /// Name of the caller; the access file defines its grants.
        name: String,
        /// Lifetime of the token, 1h to 3650d [default: until it is removed from the access file].
        #[arg(long = "expires", value_name = "DURATION", value_parser = millis_within(LIFETIME_MS))]
        lifetime_ms: Option<u64>,
        /// Write the token to this new file, readable only by its owner, instead of printing it.
        #[arg(long, value_name = "FILE")]
        out: Option<PathBuf>,
    },
    /// Check an access file as a node would.
    #[command(example = "rejoin token check access.toml")]
    Check {
        /// The access file.
        file: PathBuf,
    },
}
