//! One record of an input as JSON text, and its place in the file.

use rejoin_core::limits::{OBJECT_BYTES_MAX, VALUE_BYTES_MAX};
use std::fmt::{self, Display, Formatter};
use std::io;

/// What programs write for a missing id. `NA` is too often a real one.
pub const MISSING_IDS: [&str; 8] = [
    "NULL",
    "null",
    "None",
    "\\N",
    "N/A",
    "NaN",
    "undefined",
    "[object Object]",
];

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

/// Takes each record, and whether the next one may have to wait for a pipe. An error ends the reading.
pub type RecordSink<'a> = &'a mut dyn FnMut(InputRecord, bool) -> io::Result<()>;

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

/// The text of a record without the padding around it, or why it cannot be read.
pub fn record_text(bytes: &[u8], unit: Unit, bytes_max: usize) -> Result<String, String> {
    if bytes.len() > bytes_max {
        return Err(too_long(unit, bytes_max));
    }
    let text = str::from_utf8(bytes).map_err(|_| not_utf8(unit))?;
    Ok(text.trim_matches(is_padding).to_owned())
}

pub fn is_line_end(byte: &u8) -> bool {
    matches!(byte, b'\n' | b'\r')
}

/// Files that were joined have a byte order mark in the middle, and DOS tools end a file with Ctrl-Z.
pub fn is_padding(character: char) -> bool {
    character.is_whitespace() || matches!(character, '\u{feff}' | '\u{1a}')
}

pub fn too_long(unit: Unit, bytes_max: usize) -> String {
    format!("the {} is longer than {bytes_max} bytes", unit.noun())
}

pub fn not_utf8(unit: Unit) -> String {
    not_text(&format!("the {}", unit.noun()), "UTF-8")
}

pub fn not_text(what: &str, encoding: &str) -> String {
    format!(
        "{what} is not valid {encoding}; save the file as UTF-8, or name its encoding, as in `rejoin import --encoding windows-1252`"
    )
}
