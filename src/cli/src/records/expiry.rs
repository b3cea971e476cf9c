//! The expiry of a plain record, from a field in which another database kept it.
//!
//! Invariant: a number that could be a duration is never taken for a time in 1970, which would drop its record.

use super::line::RecordExpiry;
use super::number::{is_null_marker, written_out};
use crate::lines::fields::{JsonFields, Scalar};
use jiff::civil::{DateTime, Time};
use jiff::fmt::temporal::Pieces;
use std::ops::Range;

/// From 1973 to beyond 9999, the usual way to write "never". As milliseconds, these would all be before 1980.
pub const EPOCH_SECONDS: Range<u64> = 100_000_000..300_000_000_000;
const EPOCH: DateTime = DateTime::constant(1970, 1, 1, 0, 0, 0, 0);
/// Reaches `Item.ttl` and `session.cookie.expires`.
const DEPTH_MAX: usize = 2;

/// What the JSON of a field says; None if it is not a time.
pub fn parse(json: &str, warn: &dyn Fn(&str)) -> Option<RecordExpiry> {
    let fields = JsonFields::parse(json).ok();
    let wrapper = fields
        .as_ref()
        .and_then(JsonFields::only)
        .map(|(name, _)| name);
    if json == "null" || wrapper == Some("NULL") {
        return Some(RecordExpiry::Never);
    }
    let value = scalar(json)?;
    let text = value.text.trim();
    if ["-infinity", "-inf"].contains(&text.to_lowercase().as_str()) {
        return Some(RecordExpiry::AtMs(0));
    }
    // MySQL has a date of zeros for none.
    if is_null_marker(text) || text.starts_with("0000-00-00") {
        return Some(RecordExpiry::Never);
    }
    let at_ms = match written_out(text).as_deref() {
        Some(ms) if wrapper == Some("$date") => ms.parse().ok()?,
        Some("0" | "-1") => return Some(RecordExpiry::Never),
        Some(number) => number_ms(number)?,
        None => date_ms(text, warn)?,
    };
    Some(RecordExpiry::AtMs(u64::try_from(at_ms.max(0)).ok()?))
}

/// The same for a field that holds the time that remains.
pub fn parse_lifetime(json: &str, unit_ms: u64, warn: &dyn Fn(&str)) -> Option<RecordExpiry> {
    let number = Scalar::parse(json).and_then(|it| written_out(it.text.trim()));
    if number.as_deref() == Some("0") {
        warn("records with a lifetime of 0 have expired, as in Redis; write -1 for never");
    } else if parse(json, &|_| {}) == Some(RecordExpiry::Never) {
        return Some(RecordExpiry::Never);
    }
    let number = number?;
    let ms = thousandths(&number)?.checked_mul(unit_ms.into())? / 1000;
    if ms <= 0 {
        return Some(RecordExpiry::AtMs(0));
    }
    Some(RecordExpiry::AfterMs(u64::try_from(ms).unwrap_or(u64::MAX)))
}

/// The path of a field whose name and value suggest an expiry.
pub fn likely_field(fields: &JsonFields<'_>, depth: usize) -> Option<String> {
    fields.iter().find_map(|(name, json)| {
        let word = name.to_lowercase().replace(['_', '-', ' '], "");
        let is_named = word.contains("expir")
            || word.ends_with("ttl")
            || [
                "exp",
                "timetolive",
                "validuntil",
                "validto",
                "deleteat",
                "deleteafter",
            ]
            .contains(&word.as_str());
        if is_named
            && scalar(json).is_some_and(|it| it.text.contains(|digit| ('1'..='9').contains(&digit)))
        {
            return Some(name.to_owned());
        }
        let inner = JsonFields::parse(json).ok().filter(|_| depth < DEPTH_MAX)?;
        Some(format!("{name}.{}", likely_field(&inner, depth + 1)?))
    })
}

/// Also the seconds of a timestamp of Firestore or protobuf.
fn scalar(json: &str) -> Option<Scalar> {
    Scalar::parse(json).or_else(|| {
        let fields = JsonFields::parse(json).ok()?;
        let mut seconds = fields
            .iter()
            .filter(|(name, _)| ["_seconds", "seconds"].contains(name));
        Scalar::parse(seconds.next()?.1)
    })
}

fn thousandths(number: &str) -> Option<i128> {
    let (whole, fraction) = number.split_once('.').unwrap_or((number, ""));
    format!("{whole}{fraction:0<3.3}").parse().ok()
}

/// The size tells seconds, milliseconds, microseconds and nanoseconds apart.
fn number_ms(number: &str) -> Option<i128> {
    let thousandths = thousandths(number)?;
    let mut readings = (0..4).map(|unit| thousandths / 1000_i128.pow(unit));
    readings.find(|ms| u64::try_from(ms / 1000).is_ok_and(|it| EPOCH_SECONDS.contains(&it)))
}

fn date_ms(text: &str, warn: &dyn Fn(&str)) -> Option<i128> {
    let text = text
        .replace(" UTC", "Z")
        .replace(" +", "+")
        .replace(" -", "-");
    let pieces = Pieces::parse(&text).ok()?;
    let offset = pieces.to_numeric_offset();
    if offset.is_none() {
        warn("an expiry without an offset from UTC is read as UTC");
    }
    let local = pieces
        .date()
        .to_datetime(pieces.time().unwrap_or(Time::midnight()));
    Some(
        local.duration_since(EPOCH).as_millis()
            - 1000 * i128::from(offset.map_or(0, |it| it.seconds())),
    )
}
