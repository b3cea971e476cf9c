//! Arguments of `rejoin top`.

use super::quantity::millis_within;
use clap::Args;

#[derive(Debug, Args)]
pub struct TopArgs {
    /// Time between two samples, over which the rates are measured; 100ms to 1h.
    #[arg(long = "interval", value_name = "DURATION", default_value = "2s", value_parser = millis_within(100..=3_600_000))]
    pub interval_ms: u64,
    /// Measure for one interval, print the result, and exit. Implied by --json and by a pipe.
    #[arg(long)]
    pub once: bool,
}
