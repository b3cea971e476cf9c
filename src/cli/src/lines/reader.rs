//! Finds out how an input is laid out, and splits it into records: JSON Lines, a JSON array, or a table.
//!
//! Invariant: it holds one record at a time, and never returns one that a read error has cut short.

use super::json_lines::LineReader;
use super::json_values::ValueReader;
use super::record::{InputRecord, is_padding};
use super::source::{self, Source, unreadable};
use super::table::{TableHeader, TableReader};
use encoding_rs::Encoding;
use std::io;
use std::path::Path;

const COLUMNS_SHOWN_MAX: usize = 20;

/// What a command knows of its input beforehand.
pub struct InputOptions {
    pub record_bytes_max: usize,
    pub encoding: Option<&'static Encoding>,
    /// An input is a table if its first row has these. Empty: the command takes no tables.
    pub columns: Vec<String>,
}

pub enum RecordReader {
    Lines(LineReader),
    Values(ValueReader),
    Table(Box<TableReader>),
}

impl RecordReader {
    /// The content decides. The name only tells a table with a fault from JSON Lines whose first line has one.
    pub fn new(source: Source, name: &Path, options: &InputOptions) -> io::Result<Self> {
        let (start, source) = source::peek(source::text(source, options.encoding)?, |start| {
            first_line(start).is_some()
        })?;
        let bytes_max = options.record_bytes_max;
        let line = first_line(&start).unwrap_or_else(|| trimmed(&start));
        if line == "{" {
            return Ok(Self::Values(ValueReader::new(source, bytes_max)));
        }
        if line.is_empty() || line.starts_with('{') {
            return Ok(Self::Lines(LineReader::new(source, bytes_max)));
        }
        let header = TableHeader::guess(&start, &options.columns);
        if !options.columns.is_empty() && header.has(&options.columns) {
            let table = TableReader::new(source, &header, bytes_max)?;
            return Ok(Self::Table(Box::new(table)));
        }
        if line.starts_with('[') {
            return Ok(Self::Values(ValueReader::new(source, bytes_max)));
        }
        if is_table_name(name) {
            return Err(missing_columns(&header, &options.columns));
        }
        Ok(Self::Lines(LineReader::new(source, bytes_max)))
    }

    pub fn read(&mut self) -> io::Result<Option<InputRecord>> {
        match self {
            Self::Lines(reader) => reader.read(),
            Self::Values(reader) => reader.read(),
            Self::Table(reader) => reader.read(),
        }
    }

    /// Whether the records so far should be handed over first. Only JSON Lines are written to a pipe one by one.
    pub fn may_wait(&self) -> bool {
        matches!(self, Self::Lines(reader) if !reader.has_buffered_line())
    }
}

/// The first line with content, once it has ended. A line that only names a table's delimiter has none.
fn first_line(start: &[u8]) -> Option<String> {
    let is_end = |byte: &u8| matches!(byte, b'\n' | b'\r');
    let ended = &start[..start.iter().rposition(is_end)?];
    let mut lines = ended.split(is_end).map(trimmed);
    lines.find(|line| !line.is_empty() && !line.trim_start_matches('"').starts_with("sep="))
}

fn trimmed(bytes: &[u8]) -> String {
    String::from_utf8_lossy(bytes)
        .trim_matches(is_padding)
        .to_owned()
}

fn is_table_name(path: &Path) -> bool {
    let name = path.to_string_lossy().to_lowercase();
    let name = name.strip_suffix(".gz").unwrap_or(&name);
    name.ends_with(".csv") || name.ends_with(".tsv")
}

fn missing_columns(header: &TableHeader, wanted: &[String]) -> io::Error {
    let found = &header.columns[..header.columns.len().min(COLUMNS_SHOWN_MAX)];
    let fault = match wanted.iter().find(|name| !header.columns.contains(name)) {
        Some(name) => format!("it has no column \"{name}\""),
        None => "a table needs `rejoin import --key-field COLUMN`".to_owned(),
    };
    unreadable(format!("{fault}; its first row has {found:?}"))
}
