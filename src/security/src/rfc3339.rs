//! Wall-clock times as text: `2027-01-31T12:00:00Z` (RFC 3339).
//!
//! For expiry dates and the lines of logs; decides nothing about causality. Knows no leap seconds.
//!
//! Invariant: what is written here is read back as the same second.

use jiff::civil::DateTime;
use std::time::{Duration, SystemTime, UNIX_EPOCH};

const EPOCH: DateTime = DateTime::constant(1970, 1, 1, 0, 0, 0, 0);

/// Milliseconds since 1970, now. A clock before that counts as 1970.
pub fn now_ms() -> u64 {
    let since = SystemTime::now().duration_since(UNIX_EPOCH);
    since.map_or(0, |since| since.as_millis() as u64)
}

/// To the millisecond, in UTC.
pub fn written(at_ms: u64) -> String {
    format!("{:.3}Z", in_utc(at_ms))
}

/// To the second, in UTC.
pub fn written_to_the_second(at_ms: u64) -> String {
    format!("{:.0}Z", in_utc(at_ms))
}

/// Reads a date and a time with its offset, to the second. `None` for any other text, and before 1970.
pub fn parse(text: &str) -> Option<u64> {
    // Not through `Timestamp`, which ends a day before 9999-12-31, the usual way to write "never".
    let pieces = jiff::fmt::temporal::Pieces::parse(text).ok()?;
    let local = pieces
        .date()
        .to_datetime(pieces.time()?)
        .duration_since(EPOCH)
        .as_secs();
    let seconds = local - i64::from(pieces.to_numeric_offset()?.seconds());
    Some(u64::try_from(seconds).ok()? * 1_000)
}

fn in_utc(at_ms: u64) -> DateTime {
    EPOCH.saturating_add(Duration::from_millis(at_ms))
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;

    #[test]
    fn well_known_moments_are_read_and_written() {
        assert_eq!(parse("1970-01-01T00:00:00Z"), Some(0));
        assert_eq!(parse("2000-02-29T12:00:00Z"), Some(951_825_600_000));
        assert_eq!(
            parse("2027-01-31T01:30:00.25+01:30"),
            parse("2027-01-31T00:00:00Z")
        );
        assert_eq!(written(951_825_600_007), "2000-02-29T12:00:00.007Z");
    }

    #[test]
    fn what_is_no_moment_is_refused() {
        let bad = [
            "",
            "2027",
            "2027-02-29T00:00:00Z",
            "2027-01-31",
            "2027-01-31T00:00:00",
            "1969-12-31T23:59:59Z",
            "2027-13-01T00:00:00Z",
            "2027-01-31T24:00:00Z",
            "2027-01-31T00:00:00.Z",
            "2027-01-31T00:00:00+1:00",
            "+027-01-31T00:00:00Z",
            "2027-01-31T00:00:00Zé",
        ];
        for text in bad {
            assert_eq!(parse(text), None, "{text}");
        }
    }

    proptest! {
        #[test]
        fn what_is_written_is_read_back(seconds in 0u64..253_402_300_800) {
            prop_assert_eq!(parse(&written(seconds * 1000)), Some(seconds * 1000));
            prop_assert_eq!(parse(&written_to_the_second(seconds * 1000)), Some(seconds * 1000));
        }

        #[test]
        fn any_text_is_read_or_refused(text in ".{0,40}") {
            let _ = parse(&text);
        }
    }
}
