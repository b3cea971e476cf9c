//! Finds out how an input is laid out, and splits it into records: JSON Lines, a JSON array or map, or a table.
//!
//! Invariant: it holds a bounded part of the input, and never returns one that a read error has cut short.

use super::backslashes::unescaped;
use super::cells::{filled_lines, is_line_end, trimmed};
use super::header::TableHeader;
use super::json_lines::LineReader;
use super::json_objects::JsonObjectReader;
use super::json_values::ValueReader;
use super::nesting::RecordNesting;
use super::options::InputOptions;
use super::record::{InputRecord, Unit};
use super::source::{self, Source, unreadable};
use super::table::TableReader;
use rejoin_core::limits::VALUE_BYTES_MAX;
use std::io;
use std::path::Path;

const COLUMNS_SHOWN_MAX: usize = 20;
/// More than a value may have, so that a record's own key is seen even if it follows an array of objects with that field.
const SURVEY_BYTES: usize = 4 * VALUE_BYTES_MAX;

pub enum RecordReader {
    Lines(JsonObjectReader),
    /// JSON that a database has escaped once more, as it does any cell.
    EscapedLines(LineReader),
    Values(ValueReader),
    Table(Box<TableReader>),
}

impl RecordReader {
    /// The content decides. The name only tells a table with a fault from JSON Lines whose first line has one.
    pub fn new(source: Source, name: &Path, options: &InputOptions) -> io::Result<Self> {
        match Self::for_layout(source, name, options)? {
            Self::Values(_) if options.has_escapes => Err(unreadable(
                "--quotes backslash needs a table, or one JSON record on each line; export other JSON with `psql -At` or `mysql --raw`",
            )),
            reader => Ok(reader),
        }
    }

    fn for_layout(source: Source, name: &Path, options: &InputOptions) -> io::Result<Self> {
        let source = source::text(source, options.encoding)?;
        if let Some(path) = &options.records {
            return Ok(Self::Values(ValueReader::new(source, Some(path), options)));
        }
        let wanted = &options.columns;
        let (mut start, mut source) = source::peek(source, |start| {
            let ended = &start[..start.iter().rposition(is_line_end).unwrap_or(0)];
            filled_lines(ended)
                .map(trimmed)
                .any(|line| wanted.is_empty() || line.starts_with('{'))
        })?;
        let line = filled_lines(&start).next().map(trimmed).unwrap_or_default();
        if line.starts_with('{') {
            return Self::of_objects(source, start, &line, options);
        }
        let (mut offset, mut header) = TableHeader::find(&start, wanted);
        if header.has(wanted) && !wanted.is_empty() && offset + header.bytes == start.len() {
            (start, source) = source::peek_far(source, options.record_bytes_max)?;
            (offset, header) = TableHeader::find(&start, wanted);
        }
        // A string in an array could pass for a header.
        let is_array = line
            .strip_prefix('[')
            .is_some_and(|rest| !rest.starts_with(char::is_alphanumeric));
        if header.has(wanted) && !wanted.is_empty() && !is_array {
            let table = TableReader::new(source, offset, header, options)?;
            return Ok(Self::Table(Box::new(table)));
        }
        if line.starts_with('[') {
            return Ok(Self::Values(ValueReader::new(source, None, options)));
        }
        if is_table_name(name) && !line.is_empty() {
            return Err(missing_columns(&header, wanted));
        }
        Ok(Self::of_lines(source, options))
    }

    /// For an input whose first `line` begins with `{`.
    fn of_objects(
        mut source: Source,
        mut start: Vec<u8>,
        line: &str,
        options: &InputOptions,
    ) -> io::Result<Self> {
        let mut spans_lines = line == "{";
        if let Some(key) = options.columns.first() {
            // JSON Lines from a pipe must not wait for more.
            let is_whole = serde_json::from_str::<serde::de::IgnoredAny>(line).is_ok();
            if !is_whole || matches!(RecordNesting::survey(&start, key), RecordNesting::Inside(_)) {
                (start, source) = source::peek_far(source, SURVEY_BYTES)?;
            }
            let first = Unit::Record.at(1);
            match RecordNesting::survey(&start, key) {
                RecordNesting::Inside(path) => {
                    let warning =
                        format!("only the records in \"{path}\" are read; choose with --records");
                    options.notes.warn(first, &warning);
                    return Ok(Self::Values(ValueReader::new(source, Some(&path), options)));
                }
                RecordNesting::Flat(Some(advice)) => {
                    options.notes.warn(first, &advice);
                    spans_lines |= line.ends_with(['[', '{']);
                }
                RecordNesting::Flat(None) => {}
            }
        }
        Ok(if spans_lines {
            Self::Values(ValueReader::new(source, None, options))
        } else {
            Self::of_lines(source, options)
        })
    }

    fn of_lines(source: Source, options: &InputOptions) -> Self {
        let lines = LineReader::new(source, options.record_bytes_max);
        if options.has_escapes {
            Self::EscapedLines(lines)
        } else {
            Self::Lines(JsonObjectReader::new(lines, options.record_bytes_max))
        }
    }

    pub fn read(&mut self) -> io::Result<Option<InputRecord>> {
        match self {
            Self::Lines(reader) => reader.read(),
            Self::EscapedLines(reader) => Ok(reader.read()?.map(|record| InputRecord {
                text: record.text.and_then(|line| {
                    unescaped(&line)?.ok_or_else(|| "the line is null".to_owned())
                }),
                ..record
            })),
            Self::Values(reader) => reader.read(),
            Self::Table(reader) => reader.read(),
        }
    }

    /// Whether the records so far should be handed over first. Only JSON Lines are written to a pipe one by one.
    pub fn may_wait(&self) -> bool {
        match self {
            Self::Lines(reader) => !reader.has_buffered_line(),
            Self::EscapedLines(reader) => !reader.has_buffered_line(),
            Self::Values(_) | Self::Table(_) => false,
        }
    }
}

fn is_table_name(path: &Path) -> bool {
    let name = path.to_string_lossy().to_lowercase();
    let name = name.strip_suffix(".gz").unwrap_or(&name);
    name.ends_with(".csv") || name.ends_with(".tsv")
}

fn missing_columns(header: &TableHeader, wanted: &[String]) -> io::Error {
    let found = Vec::from_iter(header.names().take(COLUMNS_SHOWN_MAX));
    let fault = match wanted
        .iter()
        .find(|name| header.names().all(|it| it != *name))
    {
        Some(name) => format!("it has no column \"{name}\""),
        None => "a table needs `rejoin import --key-field COLUMN`".to_owned(),
    };
    unreadable(format!("{fault}; its header has {found:?}"))
}
