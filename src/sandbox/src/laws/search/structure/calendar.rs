//! Puts the turning points of the calendar where a sample has a date, a time or a Unix timestamp.
//!
//! Invariant: a moment is written in the sample's own format, without the parts that the format lacks.

use super::items::{replaced, words};
use super::probe::{Probe, Values};
use std::ops::Range;

/// What each byte of a moment means. `+` is the sign of the offset from UTC, and `z` and `w` are its hours and minutes.
const MOMENT: &[u8; 25] = b"YYYY-MM-DDThh:mm:ss+zz:ww";
/// Completes a moment that ends early.
const NOON: &[u8; 25] = b"2026-01-01T12:00:00+00:00";
const DATES: [&str; 8] = [
    "YYYY-MM-DD",
    "YYYY/MM/DD",
    "YYYY.MM.DD",
    "DD.MM.YYYY",
    "MM/DD/YYYY",
    "DD/MM/YYYY",
    "YYYYMMDD",
    "YYYY-MM",
];
const TIMES: [&str; 5] = ["Thh:mm:ss", " hh:mm:ss", "Thh:mm", " hh:mm", "Thhmmss"];
const FRACTIONS: [&str; 3] = [".fffffffff", ".ffffff", ".fff"];
const ZONES: [&str; 3] = ["Z", "+zz:ww", "+zzww"];
/// Dates of one value that are varied, such as a start and an end.
const PLACES_MAX: usize = 2;

#[rustfmt::skip]
const TURNING_POINTS: [[&str; 3]; 22] = [
    // Leap years, and centuries that are and are not.
    ["2028-02-28", "2028-02-29", "2028-03-01"],
    ["2028-12-30", "2028-12-31", "2029-01-01"],
    ["2100-02-28", "2100-03-01", "2100-03-02"],
    ["2000-02-29", "2000-03-01", "1999-12-31"],
    // Ends of months, and weeks that belong to another year.
    ["2026-07-30", "2026-07-31", "2026-08-01"],
    ["2026-01-31", "2026-02-28", "2026-03-31"],
    ["2026-12-31", "2027-01-03", "2027-01-04"],
    ["2024-01-01", "2024-12-29", "2024-12-30"],
    // Equal in some fields, or later in one and earlier in another.
    ["1926-05-14", "2026-05-14", "2126-05-14"],
    ["2025-09-20T08", "2026-05-10T23", "2027-01-30T16"],
    // The hours that daylight saving time skips and repeats, in Europe and North America.
    ["2026-03-29T01:30", "2026-03-29T02:30", "2026-03-29T03:30"],
    ["2026-03-08T01:30", "2026-03-08T02:30", "2026-03-08T03:30"],
    ["2026-10-25T02:30:00+02:00", "2026-10-25T02:15:00+01:00", "2026-10-25T02:30:00+01:00"],
    ["2026-11-01T01:30:00-04:00", "2026-11-01T01:15:00-05:00", "2026-11-01T01:30:00-05:00"],
    // Midnight and a leap second.
    ["2016-12-31T23:59:59", "2016-12-31T23:59:60", "2017-01-01T00:00:00"],
    ["2026-06-30T23:59:59", "2026-06-30T24:00:00", "2026-07-01T00:00:00"],
    // One instant on several dates, offsets that are no whole hours, and instants in the opposite order of their dates.
    ["2027-01-01T01:00:00+14:00", "2026-12-30T23:00:00-12:00", "2026-12-31T11:00:00"],
    ["2026-05-14T17:45:00+05:45", "2026-05-14T08:30:00-03:30", "2026-05-14T12:00:00"],
    ["2026-03-01T00:30:00+09:00", "2026-02-28T18:00:00", "2026-02-28T17:00:00-08:00"],
    // The ends of common ranges.
    ["1969-12-31T23:59:59", "1970-01-01T00:00:00", "1970-01-01T00:00:01"],
    ["2038-01-19T03:14:07", "2038-01-19T03:14:08", "2106-02-07T06:28:16"],
    ["0001-01-01", "2026-05-14", "9999-12-31"],
];

/// Each group of moments in copies of one value, and in the sample's own values if those differ elsewhere too.
pub fn probes(values: &Values) -> impl Iterator<Item = Probe> {
    let places = values.each_ref().map(|value| places(value));
    let mut layouts = Vec::new();
    for rank in 0..PLACES_MAX {
        let mut found = values
            .iter()
            .zip(&places)
            .filter_map(|(value, places)| Some((value, places.get(rank)?.clone())));
        let Some(first) = found.next() else {
            break;
        };
        layouts.push([(); 3].map(|()| first.clone()));
        if let Some((second, third)) = found.next().zip(found.next())
            && first.1.span.len() < first.0.len()
        {
            layouts.push([first, second, third]);
        }
    }
    layouts.into_iter().flat_map(|layout| {
        TURNING_POINTS.into_iter().map(move |moments| {
            Probe::from([0, 1, 2].map(|index| {
                let (value, place) = &layout[index];
                let moment = [moments[index].as_bytes(), &NOON[moments[index].len()..]].concat();
                replaced(value, &place.span, &place.format.write(&moment))
            }))
        })
    })
}

#[derive(Clone)]
struct Place {
    span: Range<usize>,
    format: Format,
}

#[derive(Clone)]
enum Format {
    /// In the letters of `MOMENT`, with `f` for a digit of a fraction and `Z` for UTC.
    Pattern(String),
    /// Unix time, with so many units in a second.
    Unix(i64),
}

impl Format {
    /// The format of the date or time at the start of a text, and its length.
    fn read(text: &[u8]) -> Option<(Self, usize)> {
        let digits = text.iter().take_while(|byte| byte.is_ascii_digit()).count();
        if text.starts_with(b"1") && [10, 13].contains(&digits) {
            return Some((Self::Unix(10_i64.pow(digits as u32 - 10)), digits));
        }
        let mut starts = DATES.into_iter().chain(["hh:mm:ss", "hh:mm"]);
        let mut pattern = starts.find(|start| matches(text, start))?.to_owned();
        for parts in [&TIMES[..], &FRACTIONS, &ZONES] {
            let rest = &text[pattern.len()..];
            pattern.extend(parts.iter().find(|part| matches(rest, part)).copied());
            if !pattern.contains('h') {
                break;
            }
        }
        let length = pattern.len();
        Some((Self::Pattern(pattern), length))
    }

    fn write(&self, moment: &[u8]) -> Vec<u8> {
        let pattern = match self {
            Self::Unix(units) => return (unix_seconds(moment) * units).to_string().into_bytes(),
            Self::Pattern(pattern) if moment.ends_with(b"+00:00") => pattern.clone(),
            Self::Pattern(pattern) => pattern.replace('Z', "+zz:ww"),
        };
        let parts = pattern.as_bytes().chunk_by(|a, b| a == b);
        parts
            .flat_map(|part| match part[0] {
                b'f' => vec![b'0'; part.len()],
                letter if is_digit_letter(letter) || letter == b'+' => {
                    field(moment, MOMENT, letter)
                }
                _ => part.to_vec(),
            })
            .collect()
    }
}

fn places(value: &[u8]) -> Vec<Place> {
    let mut places: Vec<Place> = Vec::new();
    for Range { start, .. } in words(value) {
        if places.last().is_none_or(|last| last.span.end <= start)
            && let Some((format, length)) = Format::read(&value[start..])
        {
            let span = start..start + length;
            places.push(Place { span, format });
        }
    }
    places
}

/// Whether a text starts with this pattern, with a year and a month that a sample would have.
fn matches(text: &[u8], pattern: &str) -> bool {
    let pattern = pattern.as_bytes();
    let fits = |(byte, letter): (&u8, &u8)| match letter {
        b'+' => b"+-".contains(byte),
        _ if is_digit_letter(*letter) => byte.is_ascii_digit(),
        _ => byte == letter,
    };
    let is_within = |letter: u8, range: Range<i64>| {
        !pattern.contains(&letter) || range.contains(&number(text, pattern, letter))
    };
    text.len() >= pattern.len()
        && text.iter().zip(pattern).all(fits)
        && !text.get(pattern.len()).is_some_and(u8::is_ascii_digit)
        && is_within(b'Y', 1_900..2_100)
        && is_within(b'M', 1..13)
        && is_within(b'D', 1..32)
}

fn is_digit_letter(letter: u8) -> bool {
    b"YMDhmsfzw".contains(&letter)
}

/// The bytes of a text that this letter of its pattern stands for.
fn field(text: &[u8], pattern: &[u8], letter: u8) -> Vec<u8> {
    let own = text.iter().zip(pattern).filter(|(_, own)| **own == letter);
    own.map(|(byte, _)| *byte).collect()
}

fn number(text: &[u8], pattern: &[u8], letter: u8) -> i64 {
    let digits = field(text, pattern, letter).into_iter();
    digits.fold(0, |number, digit| number * 10 + i64::from(digit - b'0'))
}

fn unix_seconds(moment: &[u8]) -> i64 {
    /// From 1 March of the year 0 to 1 January 1970.
    const EPOCH_DAYS: i64 = 719_468;
    let part = |letter: u8| number(moment, MOMENT, letter);
    // Years start in March, so that a leap day is the last day.
    let year = part(b'Y') - i64::from(part(b'M') <= 2);
    let day_of_year = (153 * ((part(b'M') + 9) % 12) + 2) / 5 + part(b'D') - 1;
    let days = year * 365 + year / 4 - year / 100 + year / 400 + day_of_year - EPOCH_DAYS;
    let sign = if field(moment, MOMENT, b'+') == b"-" {
        -1
    } else {
        1
    };
    let offset = sign * (part(b'z') * 60 + part(b'w'));
    ((days * 24 + part(b'h')) * 60 + part(b'm') - offset) * 60 + part(b's')
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_moment_is_written_in_the_format_of_the_sample() {
        for (sample, expected) in [
            ("due=2026-05-14", "2038-01-19"),
            ("14.05.2026 09:30", "19.01.2038 04:14"),
            ("2026-05-14T09:30:00.250Z", "2038-01-19T04:14:08.000+01:00"),
            ("[1700000000000]", "2147483648000"),
        ] {
            let format = &places(sample.as_bytes())[0].format;
            assert_eq!(
                format.write(b"2038-01-19T04:14:08+01:00"),
                expected.as_bytes()
            );
        }
        assert!(places(b"10.0.0.1 1007-12 12345678").is_empty());
    }
}
