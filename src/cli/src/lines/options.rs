//! What a command knows of its input beforehand.

use super::notes::InputNotes;
use encoding_rs::Encoding;

/// The key field that stands for a record's name in its map, or its index in its array.
pub const MEMBER_NAME: &str = "@key";

/// Where an option is `None`, the content decides.
#[derive(Clone, Default)]
pub struct InputOptions {
    pub record_bytes_max: usize,
    pub encoding: Option<&'static Encoding>,
    /// The fields that each record has, the key first. Empty: the command takes no tables.
    pub columns: Vec<String>,
    /// The path of the array or the map that holds the records; `.` is the outermost value.
    pub records: Option<String>,
    /// Whether a table has further headers below its first.
    pub is_joined: Option<bool>,
    /// Whether quotes enclose the cells of a table.
    pub has_quotes: Option<bool>,
    /// Backslashes in cells begin escapes.
    pub has_escapes: bool,
    /// Whether the white space around a cell is removed.
    pub trims: Option<bool>,
    pub notes: InputNotes,
}
