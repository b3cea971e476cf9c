//! Parsers of the options that take a duration or a size, in the syntax of `rejoin_system::units`.
//!
//! Invariant: nothing is rounded. A time to live of `500us` must not become 0, which means no expiry.

use rejoin_system::units::{format_duration, parse_bytes, parse_duration};
use std::fmt::{self, Display, Formatter};
use std::ops::RangeInclusive;
use std::time::Duration;

const DAY_MS: u64 = 86_400_000;

/// A duration in whole milliseconds, as the protocol carries it.
pub fn millis(text: &str) -> Result<u64, String> {
    let duration = parse_duration(text).map_err(|error| error.to_string())?;
    let millis = u64::try_from(duration.as_millis()).ok();
    let exact = millis.filter(|millis| Duration::from_millis(*millis) == duration);
    exact.ok_or_else(|| "give whole milliseconds".to_owned())
}

/// Like [`millis`], for an option with bounds.
pub fn millis_within(
    allowed: RangeInclusive<u64>,
) -> impl Fn(&str) -> Result<u64, String> + Clone + Send + Sync {
    let written = |ms: &u64| format_duration(Duration::from_millis(*ms));
    move |text| match millis(text)? {
        ms if allowed.contains(&ms) => Ok(ms),
        _ => Err(format!(
            "give {} to {}",
            written(allowed.start()),
            written(allowed.end())
        )),
    }
}

/// A size in bytes.
pub fn bytes(text: &str) -> Result<u64, String> {
    parse_bytes(text).map_err(|error| error.to_string())
}

/// A duration in whole days.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Days(pub u32);

impl Days {
    /// The parser of an option that takes 1 to `max` days.
    pub fn up_to(max: u32) -> impl Fn(&str) -> Result<Self, String> + Clone + Send + Sync {
        let within = millis_within(DAY_MS..=DAY_MS * u64::from(max));
        move |text| match within(text)? {
            ms if ms.is_multiple_of(DAY_MS) => Ok(Self((ms / DAY_MS) as u32)),
            _ => Err("give whole days, as in 90d".to_owned()),
        }
    }
}

impl Display for Days {
    fn fmt(&self, f: &mut Formatter<'_>) -> fmt::Result {
        write!(f, "{}d", self.0)
    }
}
