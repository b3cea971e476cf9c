//! One record of an input as JSON text, and its place in the file.

use rejoin_core::limits::{OBJECT_BYTES_MAX, VALUE_BYTES_MAX};
use std::fmt::{self, Display, Formatter};

/// Room for the largest key with all its siblings, even if every byte is escaped.
pub const KEY_RECORD_BYTES_MAX: usize = 3 * OBJECT_BYTES_MAX;
/// Room for one value, even if every byte is escaped and other fields surround it.
pub const VALUE_RECORD_BYTES_MAX: usize = 18 * VALUE_BYTES_MAX;

/// What the numbers of an input count.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Unit {
    Line,
    /// Of a JSON array, or of objects that span lines.
    Record,
    /// Of a table, whose header is the first.
    Row,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Place {
    pub unit: Unit,
    /// Counted from 1.
    pub number: u64,
}

/// What a record's text does not show.
#[derive(Debug, PartialEq, Eq)]
pub enum RecordOrigin {
    Json,
    /// Of a map.
    Member {
        name_json: String,
    },
    Table {
        delimiter: u8,
    },
}

/// A record that is not blank.
#[derive(Debug, PartialEq, Eq)]
pub struct InputRecord {
    pub place: Place,
    pub origin: RecordOrigin,
    /// Without the white space around it; or why it cannot be read.
    pub text: Result<String, String>,
}

/// The bytes of a record while it is read. Those beyond the limit are dropped.
pub struct RecordBytes {
    bytes: Vec<u8>,
    bytes_max: usize,
}

impl Unit {
    pub fn noun(self) -> &'static str {
        match self {
            Self::Line => "line",
            Self::Record => "record",
            Self::Row => "row",
        }
    }

    pub fn at(self, number: u64) -> Place {
        Place { unit: self, number }
    }
}

impl Display for Place {
    fn fmt(&self, f: &mut Formatter<'_>) -> fmt::Result {
        write!(f, "{} {}", self.unit.noun(), self.number)
    }
}

impl InputRecord {
    pub fn bytes(&self) -> usize {
        let name = match &self.origin {
            RecordOrigin::Member { name_json } => name_json.len(),
            _ => 0,
        };
        name + self.text.as_ref().map_or(0, String::len)
    }
}

impl RecordBytes {
    pub fn new(bytes_max: usize) -> Self {
        Self {
            bytes: Vec::new(),
            bytes_max,
        }
    }

    pub fn starts_with(&self, start: &[u8]) -> bool {
        self.bytes.starts_with(start)
    }

    pub fn last(&self) -> Option<u8> {
        self.bytes.last().copied()
    }

    pub fn push(&mut self, more: &[u8]) {
        let room = self.bytes_max + 1 - self.bytes.len();
        let more = &more[..more.len().min(room)];
        if self.bytes.capacity() - self.bytes.len() < more.len() {
            let doubling = self.bytes.len().max(more.len());
            self.bytes.reserve_exact(doubling.min(room));
        }
        self.bytes.extend_from_slice(more);
    }

    /// None if it is blank.
    pub fn finish(self, place: Place) -> Option<InputRecord> {
        let text = self.into_text(place.unit);
        (text.as_deref() != Ok("")).then_some(InputRecord {
            place,
            origin: RecordOrigin::Json,
            text,
        })
    }

    pub fn into_text(self, unit: Unit) -> Result<String, String> {
        if self.bytes.len() > self.bytes_max {
            return Err(too_long(unit, self.bytes_max));
        }
        let mut text = String::from_utf8(self.bytes).map_err(|_| not_utf8(unit))?;
        text.truncate(text.trim_end_matches(is_padding).len());
        text.drain(..text.len() - text.trim_start_matches(is_padding).len());
        Ok(text)
    }
}

/// Files that were joined have a byte order mark in the middle, and DOS tools end a file with Ctrl-Z.
pub fn is_padding(character: char) -> bool {
    character.is_whitespace() || matches!(character, '\u{feff}' | '\u{1a}')
}

pub fn too_long(unit: Unit, bytes_max: usize) -> String {
    format!("the {} is longer than {bytes_max} bytes", unit.noun())
}

pub fn not_utf8(unit: Unit) -> String {
    let advice = match unit {
        Unit::Row => ", or name its encoding, as in --encoding windows-1252",
        Unit::Line | Unit::Record => "",
    };
    format!(
        "the {} is not valid UTF-8; save the file as UTF-8{advice}",
        unit.noun()
    )
}
