//! How a time in a key is written. Keys sort as text, which is the order of their times only if all have the same form.

use crate::lines::fields::JsonFields;

/// The start of an ISO 8601 time: `0` stands for any digit, and `T` also for a space.
const TO_THE_MINUTE: &[u8] = b"0000-00-00T00:00";

#[derive(PartialEq, Eq)]
pub enum TimeForm {
    Text {
        /// Between the date and the time.
        divider: u8,
        /// Of the seconds and their fraction. None if what follows sorts before any further digit.
        width: Option<usize>,
        zone: String,
    },
    /// A `$date` of MongoDB in milliseconds since 1970.
    Number { width: usize },
    /// The same before 1970, which sorts backwards.
    Negative,
}

impl TimeForm {
    /// `part` is made of the field's `json`, and `after` follows it in the key. None if it is not a time.
    pub fn new(json: &str, part: &str, after: &str) -> Option<Self> {
        Self::of_text(part, after).or_else(|| {
            let fields = json.starts_with('{').then(|| JsonFields::parse(json))?;
            let is_date = fields.ok()?.only()?.0 == "$date";
            is_date.then(|| match part.starts_with('-') {
                true => Self::Negative,
                false => Self::Number { width: part.len() },
            })
        })
    }

    fn of_text(part: &str, after: &str) -> Option<Self> {
        let (start, rest) = part.split_at_checked(TO_THE_MINUTE.len())?;
        let fits = |(byte, shape): (u8, &u8)| match *shape {
            b'0' => byte.is_ascii_digit(),
            b'T' => matches!(byte, b'T' | b' '),
            other => byte == other,
        };
        if !start.bytes().zip(TO_THE_MINUTE).all(fits) {
            return None;
        }
        let is_numeric = |it: char| it.is_ascii_digit() || matches!(it, ':' | '.');
        let end = rest.trim_start_matches(is_numeric);
        let is_offset = end
            .strip_prefix(['+', '-'])
            .is_some_and(|offset| offset.chars().all(is_numeric));
        let zone = match is_offset {
            true => end,
            false if end.starts_with('Z') => "Z",
            false => "",
        };
        let next = end.bytes().chain(after.bytes()).next();
        Some(Self::Text {
            divider: start.as_bytes()["0000-00-00".len()],
            width: (next > Some(b'.')).then_some(rest.len() - end.len()),
            zone: zone.to_owned(),
        })
    }
}
