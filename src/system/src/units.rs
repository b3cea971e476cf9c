//! Durations and sizes as people write them: `30s`, `1h30m`, `64MiB`. The configuration and the command line share this syntax.
//!
//! Invariant: what `format_duration` and `format_bytes` write is parsed to the same value, and a duration needs its unit.

use bytesize::ByteSize;
use jiff::{Span, SpanRelativeTo};
use std::time::Duration;

/// Text that is no quantity of the expected kind.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum UnitError {
    #[error("`{0}` is not a duration; write a number and a unit, as in 250ms, 30s, 1h30m or 7d")]
    Duration(String),
    #[error(
        "`{0}` is not a size; write bytes, or a number and a unit, as in 4096, 512KiB or 64MiB"
    )]
    Bytes(String),
}

/// Parses `250ms`, `1.5s`, `1h30m` or `7d`. A day has 24 hours. Only `0` needs no unit.
pub fn parse_duration(text: &str) -> Result<Duration, UnitError> {
    if text == "0" {
        return Ok(Duration::ZERO);
    }
    let exact = |span: Span| span.to_duration(SpanRelativeTo::days_are_24_hours());
    let duration = text.parse().and_then(exact).and_then(Duration::try_from);
    duration.map_err(|_| UnitError::Duration(text.to_owned()))
}

/// Parses `4096`, `512KiB` or `1.5GB`. `KiB` is 1,024 bytes and `KB` is 1,000.
pub fn parse_bytes(text: &str) -> Result<u64, UnitError> {
    let size = text.parse().map(|size: ByteSize| size.as_u64());
    size.map_err(|_| UnitError::Bytes(text.to_owned()))
}

/// Writes whole milliseconds exactly, in the largest unit that divides them: `1500ms`, `90s`, `7d`.
pub fn format_duration(duration: Duration) -> String {
    let units = [
        (86_400_000, "d"),
        (3_600_000, "h"),
        (60_000, "m"),
        (1000, "s"),
    ];
    in_largest_unit(duration.as_millis(), &units, "ms")
}

/// Writes a size exactly, in the largest binary unit that divides it: `1000B`, `64MiB`.
pub fn format_bytes(bytes: u64) -> String {
    let units = [
        (1 << 40, "TiB"),
        (1 << 30, "GiB"),
        (1 << 20, "MiB"),
        (1 << 10, "KiB"),
    ];
    in_largest_unit(bytes.into(), &units, "B")
}

fn in_largest_unit(amount: u128, units: &[(u128, &str)], smallest: &str) -> String {
    if amount == 0 {
        return "0".to_owned();
    }
    match units.iter().find(|(size, _)| amount.is_multiple_of(*size)) {
        Some((size, unit)) => format!("{}{unit}", amount / size),
        None => format!("{amount}{smallest}"),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_duration_needs_its_unit_and_is_never_negative() {
        for (text, ms) in [
            ("0", 0),
            ("250ms", 250),
            ("1.5s", 1500),
            ("1d12h", 129_600_000),
        ] {
            assert_eq!(parse_duration(text), Ok(Duration::from_millis(ms)));
        }
        for text in ["", "30", "-1s", "1 month", "soon", "99999999999999999999d"] {
            assert!(parse_duration(text).is_err(), "{text}");
        }
    }

    #[test]
    fn a_size_is_bytes_or_has_a_unit() {
        for (text, bytes) in [("4096", 4096), ("64MiB", 64 << 20), ("1.5KB", 1500)] {
            assert_eq!(parse_bytes(text), Ok(bytes));
        }
        for text in ["", "-1", "64 apples"] {
            assert!(parse_bytes(text).is_err(), "{text}");
        }
    }

    #[test]
    fn what_is_written_is_parsed_to_the_same_value() {
        for amount in [0, 1, 1000, 1024, 1500, 90_000, 64 << 20, 315_360_000_000] {
            let duration = Duration::from_millis(amount);
            assert_eq!(parse_duration(&format_duration(duration)), Ok(duration));
            assert_eq!(parse_bytes(&format_bytes(amount)), Ok(amount));
        }
    }
}
