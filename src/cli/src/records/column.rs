//! Reads the values for a counter, `max` or `min` in the light of the others in their column.
//!
//! A table cannot say that a cell is a number, and an offer cannot be taken back.
//!
//! Invariant: unless the user asked for text, a value that would not be compared as it reads is refused.

use super::number::{
    ABBREVIATED_DIGITS_MIN, is_abbreviated, is_null_marker, localised, written_out,
};
use crate::lines::fields::{Scalar, is_json_number};
use crate::lines::record::RecordOrigin;
use serde_json::Value;

const CHOICE: &str = "choose with --numbers decimal-point, decimal-comma or text";
const MONTHS: &str =
    "january february march april may june july august september october november december";

/// What the user has said about numbers.
#[derive(Clone, Copy, Default, PartialEq, Eq)]
pub enum NumberStyle {
    #[default]
    Unknown,
    DecimalMark(char),
    Text,
}

/// What has been seen of a column.
#[derive(Default)]
pub struct ValueColumn {
    style: NumberStyle,
    numbers: u64,
    dates: u64,
    words: u64,
    /// Some value can only be read with this decimal mark.
    needs_point: bool,
    needs_comma: bool,
}

#[derive(PartialEq, Eq)]
enum ValueKind {
    Number,
    Missing,
    /// Or a time of day.
    Date,
    Word,
}

impl ValueColumn {
    pub fn new(style: NumberStyle) -> Self {
        Self {
            style,
            ..Self::default()
        }
    }

    pub fn observe(&mut self, value: &Scalar) {
        match ValueKind::new(&value.text) {
            ValueKind::Number => self.numbers += 1,
            ValueKind::Date => self.dates += 1,
            ValueKind::Word => self.words += 1,
            ValueKind::Missing => {}
        }
        let [point, comma] = ['.', ','].map(|mark| localised(&value.text, mark).is_some());
        self.needs_point |= point && !comma && !value.is_number && !is_abbreviated(&value.text);
        self.needs_comma |= comma && !point;
    }

    /// The JSON of a count.
    pub fn count(
        &self,
        value: &Scalar,
        origin: &RecordOrigin,
        warn: &dyn Fn(&str),
    ) -> Result<String, String> {
        let text = value.text.trim();
        if value.is_number {
            return Ok(text.to_owned());
        }
        if is_abbreviated(text) && self.style == NumberStyle::Unknown {
            return Err("a count such as 1.23E+15 may have lost digits; write it in full, or give --numbers decimal-point".to_owned());
        }
        match self.by_mark(text, origin, warn) {
            Some(number) => number,
            None if text.parse::<i64>().is_ok() => Ok(Value::from(text).to_string()),
            None if is_json_number(text) && !is_ambiguous(text) => Ok(text.to_owned()),
            None => Err("a counter takes an integer; for separators or a currency, give --numbers decimal-point or decimal-comma".to_owned()),
        }
    }

    /// The JSON of an offer.
    pub fn offer(
        &self,
        value: &Scalar,
        origin: &RecordOrigin,
        warn: &dyn Fn(&str),
    ) -> Result<String, String> {
        let text = value.text.trim();
        let string = Value::from(value.text.as_str()).to_string();
        let is_cell = matches!(origin, RecordOrigin::Table { .. });
        let is_open = self.style == NumberStyle::Unknown;
        // Of two kinds of values in one column, the rarer one is refused.
        let strings: u64 = self.dates + self.words;
        let is_mixed = is_open && self.numbers > 0 && strings > 0;
        let kind = ValueKind::new(text);
        let is_rarer = match kind {
            ValueKind::Number => self.numbers < strings,
            ValueKind::Date | ValueKind::Word => self.numbers >= strings,
            ValueKind::Missing => true,
        };
        if is_mixed && is_rarer {
            return Err(format!(
                "the values mix numbers and strings, which cannot be compared; {CHOICE}"
            ));
        }
        if value.is_number {
            return Ok(text.to_owned());
        }
        if self.style == NumberStyle::Text {
            return Ok(string);
        }
        if (is_cell || !is_open)
            && let Some(number) = self.by_mark(text, origin, warn)
        {
            return number;
        }
        if is_cell && is_json_number(text) {
            let has_commas = *origin == RecordOrigin::Table { delimiter: b',' };
            if is_ambiguous(text) && (self.needs_comma || !(has_commas || self.needs_point)) {
                return Err(format!(
                    "a number such as 1.200 may be 1.2 or 1200; {CHOICE}"
                ));
            }
            let is_long =
                |plain: String| plain.len() >= ABBREVIATED_DIGITS_MIN && !plain.contains('.');
            if is_abbreviated(text) && written_out(text).is_none_or(is_long) {
                return Err("a number such as 1.23E+15 may have lost digits; write it in full, or give --numbers decimal-point".to_owned());
            }
            return Ok(text.to_owned());
        }
        let fault = if matches!(kind, ValueKind::Number | ValueKind::Missing)
            || (is_cell && is_almost_number(text))
            || (kind == ValueKind::Word && has_unit(text))
        {
            "the value is not a number such as -1200.5, and would be compared as a string"
        } else if is_unsortable_date(text) {
            "dates and times are compared as strings, so they need the year first and all their digits, as in 2026-01-31 09:05"
        } else if self.dates >= self.words.max(1) && !text.contains(char::is_numeric) {
            "a word among dates would be later than all of them; remove it if it stands for no date"
        } else {
            return Ok(string);
        };
        Err(format!("{fault}; {CHOICE}"))
    }

    /// None unless the user has given a decimal mark, or the column shows one that matters to this text.
    fn by_mark(
        &self,
        text: &str,
        origin: &RecordOrigin,
        warn: &dyn Fn(&str),
    ) -> Option<Result<String, String>> {
        if let NumberStyle::DecimalMark(mark) = self.style {
            let plain = || {
                (is_json_number(text) && (mark == '.' || !text.contains('.')))
                    .then(|| text.to_owned())
            };
            let number = localised(text, mark).or_else(plain);
            return Some(
                number.ok_or_else(|| format!("the value is not a number such as -1200{mark}5")),
            );
        }
        // One mistyped cell must not scale a column, so the delimiter has to agree.
        let has_semicolons = *origin == RecordOrigin::Table { delimiter: b';' };
        if self.needs_point == self.needs_comma
            || self.needs_comma != has_semicolons
            || !is_almost_number(text)
            || !text.contains(['.', ','])
        {
            return None;
        }
        let mark = if self.needs_comma { ',' } else { '.' };
        let number = localised(text, mark)?;
        if self.needs_comma || !is_json_number(text) || (is_ambiguous(text) && text.ends_with("00"))
        {
            warn(&format!(
                "the column is read with the decimal mark \"{mark}\"; {CHOICE}"
            ));
        }
        Some(Ok(number))
    }
}

impl ValueKind {
    fn new(text: &str) -> Self {
        let text = text.trim();
        let amount = text.trim_end_matches('%');
        if is_json_number(text)
            || ['.', ',']
                .iter()
                .any(|mark| localised(amount, *mark).is_some())
        {
            Self::Number
        } else if is_null_marker(text) {
            Self::Missing
        } else if text.starts_with(|it: char| it.is_ascii_digit()) && text.contains(['-', '/', ':'])
        {
            Self::Date
        } else {
            Self::Word
        }
    }
}

/// As `1.200` is.
fn is_ambiguous(text: &str) -> bool {
    matches!((localised(text, '.'), localised(text, ',')), (Some(one), Some(other)) if one != other)
}

fn is_almost_number(text: &str) -> bool {
    let is_numeric = |it: char| it.is_ascii_digit() || it.is_whitespace() || ",.'+".contains(it);
    text.trim_start_matches('-').chars().all(is_numeric)
}

/// As `31-01-2026`, `2026-1-5`, `Jan 5 2026` and `9:05` are.
fn is_unsortable_date(text: &str) -> bool {
    let mut words = text.split(|it: char| !it.is_alphabetic());
    let is_month = |word: &str| {
        word.len() >= 3
            && MONTHS
                .split(' ')
                .any(|it| it.starts_with(&word.to_lowercase()))
    };
    if words.any(is_month) {
        return text.contains(char::is_numeric);
    }
    let digits = text.bytes().take_while(u8::is_ascii_digit).count();
    matches!(
        (digits, &text.as_bytes()[digits..]),
        (1 | 2, [b'-' | b'/', ..]) | (1, [b':', ..]) | (4, [b'-' | b'/', _, b'-' | b'/', ..])
    )
}

/// As `12 kg` and `USD 12` have.
fn has_unit(text: &str) -> bool {
    ValueKind::new(text.trim_matches(char::is_alphabetic)) == ValueKind::Number
}
