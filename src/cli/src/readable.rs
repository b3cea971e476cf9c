//! Measurements as people read them: rounded, with units. JSON has the exact numbers.
//!
//! A setting is not written here but by `rejoin_system::units`, exactly and as its option takes it.

use bytesize::ByteSize;
use rejoin_security::rfc3339;
use unicode_width::UnicodeWidthStr as _;

/// A duration in at most two units: `250 ms`, `12 s`, `3 min`, `2 h 5 min`, `4 d 1 h`.
pub fn duration(ms: u64) -> String {
    let (seconds, minutes, hours) = (ms / 1000, ms / 60_000, ms / 3_600_000);
    match (hours / 24, hours % 24, minutes % 60) {
        _ if seconds == 0 => format!("{ms} ms"),
        (0, 0, 0) => format!("{seconds} s"),
        (0, 0, minutes) => format!("{minutes} min"),
        (0, hours, 0) => format!("{hours} h"),
        (0, hours, minutes) => format!("{hours} h {minutes} min"),
        (days, 0, _) => format!("{days} d"),
        (days, hours, _) => format!("{days} d {hours} h"),
    }
}

/// The time of a request or a call: `850 µs`, `1.4 ms`, `2.5 s`.
pub fn latency(micros: u64) -> String {
    match micros {
        0..1000 => format!("{micros} µs"),
        1000..999_500 => format!("{} ms", rounded(micros as f64 / 1e3)),
        _ => format!("{} s", rounded(micros as f64 / 1e6)),
    }
}

/// How long ago a time was, by this machine's clock: `3 min ago`.
pub fn ago(at_ms: u64) -> String {
    match rfc3339::now_ms().saturating_sub(at_ms) {
        0..1000 => "just now".to_owned(),
        ms => format!("{} ago", duration(ms)),
    }
}

/// A size in binary units: `512 B`, `86.2 KiB`.
pub fn size(bytes: u64) -> String {
    ByteSize(bytes).display().iec().to_string()
}

/// A rate or a large amount in two or three digits: `0.5`, `42`, `17k`, `1.2M`.
pub fn amount(value: f64) -> String {
    let units = [(1e12, "T"), (1e9, "G"), (1e6, "M"), (1e3, "k")];
    match units.iter().find(|(unit, _)| value >= unit * 0.9995) {
        Some((unit, name)) => format!("{}{name}", rounded(value / unit)),
        None => rounded(value),
    }
}

/// A number and a noun whose plural ends in s: `1 key`, `2 keys`.
pub fn count(number: impl Into<u64>, noun: &str) -> String {
    match number.into() {
        1 => format!("1 {noun}"),
        number => format!("{number} {noun}s"),
    }
}

/// Breaks lines between words, since a terminal would break them anywhere. A command in backticks is kept in one line if it
/// fits, so that it can be copied.
pub fn wrapped(text: &str, width: usize) -> String {
    const INDENT: &str = "  ";
    let mut lines = Vec::new();
    for paragraph in text.lines() {
        let mut words: Vec<String> = Vec::new();
        for word in paragraph.split(' ') {
            let joins = |last: &String| {
                last.matches('`').count() % 2 == 1
                    && INDENT.len() + last.width() + word.width() < width
            };
            match words.last_mut() {
                Some(last) if joins(last) => *last += &format!(" {word}"),
                _ => words.push(word.to_owned()),
            }
        }
        let mut words = words.into_iter();
        let mut line = words.next().unwrap_or_default();
        for word in words {
            if line.width() + word.width() < width {
                line += &format!(" {word}");
            } else {
                lines.push(std::mem::replace(&mut line, format!("{INDENT}{word}")));
            }
        }
        lines.push(line);
    }
    lines.join("\n")
}

/// With one decimal below 10.
fn rounded(value: f64) -> String {
    match value < 10.0 {
        true => format!("{}", (value * 10.0).round() / 10.0),
        false => format!("{value:.0}"),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_duration_has_at_most_two_units() {
        let times = [999, 59_999, 200_000, 3_600_000, 7_500_000, 349_260_000];
        let written = ["999 ms", "59 s", "3 min", "1 h", "2 h 5 min", "4 d 1 h"];
        assert_eq!(times.map(duration), written);
    }

    #[test]
    fn rounding_up_moves_to_the_next_unit() {
        let written = ["850 µs", "1.4 ms", "999 ms", "1 s"];
        assert_eq!([850, 1400, 999_499, 999_500].map(latency), written);
        let written = ["0", "0.5", "10", "1k", "17k", "1.2M"];
        assert_eq!(
            [0.0, 0.5, 9.96, 999.6, 17_384.0, 1.2e6].map(amount),
            written
        );
    }

    #[test]
    fn a_time_of_a_clock_that_is_ahead_is_now() {
        assert_eq!(ago(u64::MAX), "just now");
    }
}
