//! The variables that choose the seeds of a survey.
//!
//! `REJOIN_SEED` replays one run, `REJOIN_SEEDS` sets how many a survey tries, and `REJOIN_SEED_BASE` the first of them.

use std::time::{SystemTime, UNIX_EPOCH};

/// The value of a variable, if it is set.
pub fn number(variable: &str) -> Option<u64> {
    Some(std::env::var(variable).ok()?.parse().expect("a number"))
}

/// The first seed of a survey, and how many there are. Unless the variables say otherwise, every run tries new ones.
pub fn fresh(count_default: u64) -> (u64, u64) {
    if let Some(seed) = number("REJOIN_SEED") {
        return (seed, 1);
    }
    let since_1970 = SystemTime::now().duration_since(UNIX_EPOCH);
    let now = since_1970.expect("after 1970").as_nanos() as u64;
    (
        number("REJOIN_SEED_BASE").unwrap_or(now),
        number("REJOIN_SEEDS").unwrap_or(count_default),
    )
}
